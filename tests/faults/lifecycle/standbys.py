"""Actions with a standby, as docs/protect-data/standby.md describes them.

The cluster under test is the one that the client uses.
"""

import time
from random import Random
from typing import NamedTuple

from . import oracle
from .cluster import Cluster
from .command import Command, kill_soon
from .node import PASSWORD, ROOT, Flags, Node
from .verdict import Promise, Violation, note

PROMOTE = ["follow", "promote", "--yes"]


class Site(NamedTuple):
    members: list[Node]
    cluster_id: str | None
    ancestors: frozenset[str | None] = frozenset()


def phase(node: Node) -> str | None:
    return node.request("GET", "/v1/follow").json().get("phase")


def send(node: Node, action: str) -> bool:
    """Requests a step and, unlike the command, does not wait for its result."""
    body = f'{{"action": "{action}"}}'.encode()
    return node.request("POST", "/v1/follow", body, ROOT | {"Content-Type": "application/json"}).status == 200


def start_lagging(cluster: Cluster, node: Node) -> None:
    cluster.start(node)
    # A follower is ready even if it is behind its source.
    node.revision_at_start = 0


def check_read_only(cluster: Cluster, nodes: list[Node]) -> None:
    def refuses(node: Node) -> bool:
        cluster.check_exit(node)
        response = node.request("PUT", "/v1/kv/refused", b"")
        if response.status in (200, 201):
            raise Violation(Promise.NOTHING_LOST, f"{node} takes a write in the phase {phase(node)}")
        return response.json().get("code") == "read_only"

    cluster.until(f"{nodes} refuse writes", lambda: all(map(refuses, nodes)))


def follow_variables(cluster: Cluster, addresses: list[str]) -> dict[str, str]:
    variables = {"KUBERAFT_FOLLOW": ",".join(addresses)}
    if cluster.history.has_auth:
        password = cluster.new_path("password")
        password.write_text(PASSWORD)
        variables |= {"KUBERAFT_FOLLOW_USER": "root", "KUBERAFT_FOLLOW_PASSWORD_FILE": str(password)}
    return variables


def follow(cluster: Cluster, nodes: list[Node], relays: list[str] | None = None) -> None:
    """Starts the nodes as a shadow of the cluster."""
    note(f"  {nodes} follow {cluster.members}")
    variables = follow_variables(cluster, relays or [node.client_addr for node in cluster.members])

    def is_shadow(node: Node) -> bool:
        cluster.check_exit(node)
        return bool(oracle.ready_status(node)) and phase(node) == "shadow"

    with cluster.client.writing():
        for node in nodes:
            node.flags = node.flags._replace(following=variables)
            start_lagging(cluster, node)
        cluster.until(f"{nodes} are a shadow", lambda: all(map(is_shadow, nodes)))
    cluster.client.write_some()
    check_read_only(cluster, nodes)
    for node in nodes:
        cluster.verify(node)


def seed(cluster: Cluster, random: Random) -> Site:
    cluster.heal()
    nodes = [node for node in cluster.nodes if node not in cluster.members][:random.choice([1, 3, 3])]
    for node in nodes:
        node.volume.wipe()
        node.program = cluster.program
        node.flags = Flags(tuple(nodes))
    follow(cluster, nodes)
    return Site(nodes, nodes[0].status()["cluster_id"])


def move_client(cluster: Cluster, site: Site) -> Site:
    """Makes a site the cluster under test, and returns the previous one."""
    previous = Site(cluster.members, cluster.history.cluster_id, cluster.history.ancestors)
    history = cluster.history.until(cluster.history.revision)
    history.cluster_id = site.cluster_id
    history.ancestors = site.ancestors
    cluster.members = site.members
    cluster.client.continue_with(history)
    cluster.converge()
    return previous


def forward(cluster: Cluster, standby: Site) -> Site:
    """Moves the client to the standby, and returns the primary."""
    primary = move_client(cluster, standby)
    cluster.insist(["follow", "forward"])
    cluster.client.create_new_key()
    return primary


def retire(cluster: Cluster, site: Site) -> None:
    """Stops the site that the client has left, which must refuse writes."""
    check_read_only(cluster, site.members)
    for node in site.members:
        cluster.stop(node)
    for node in cluster.nodes:
        node.flags = node.flags._replace(following=None)


def promote(cluster: Cluster, primary: Site) -> None:
    with cluster.client.writing(is_forwarded=True):
        cluster.insist(PROMOTE)
    retire(cluster, primary)


def switch(cluster: Cluster, random: Random) -> None:
    promote(cluster, forward(cluster, seed(cluster, random)))


def switch_back(cluster: Cluster, random: Random) -> None:
    first = forward(cluster, seed(cluster, random))
    promote(cluster, first)
    cluster.client.write_some()
    follow(cluster, first.members)
    # Its members must keep their cluster ID, which shows that they were not seeded again.
    promote(cluster, forward(cluster, first))


def interrupt(cluster: Cluster, random: Random) -> None:
    primary = forward(cluster, seed(cluster, random))
    victims = random.choice([cluster.members, primary.members])
    if random.random() < 0.6:
        victims = [node for node in victims if node.status().get("role") == "leader"]
    with cluster.client.writing(is_forwarded=True):
        note(f"  begin the promotion, and kill {victims} with the command")
        command = Command(cluster.program, *PROMOTE, cluster.endpoints())
        cluster.waiter.until("the promotion begins",
                             lambda: phase(cluster.members[0]) != "forwarding" or command.process.poll() is not None)
        kill_soon(command.process, random)
        for node in victims:
            cluster.kill(node)
        command.finish(cluster.waiter.patience_s)
        time.sleep(random.random() * 0.5)
        for node in victims:
            start_lagging(cluster, node)
        cluster.converge()
    promote(cluster, primary)


def abort(cluster: Cluster, random: Random) -> None:
    """Holds a promotion by pausing the primary soon after its beginning, and aborts it."""
    primary = forward(cluster, seed(cluster, random))
    witness = cluster.members[0]
    delay_s = random.choice([0, random.random() * 0.05])
    with cluster.client.writing(is_forwarded=True):
        note(f"  pause {primary.members} {delay_s * 1000:.0f} ms into a promotion, and abort it")
        cluster.waiter.until("the promotion begins", lambda: send(witness, "promote"))
        time.sleep(delay_s)
        for node in primary.members:
            node.pause()
        cluster.until("the abort begins, or is too late", lambda: send(witness, "abort") or phase(witness) == "promoted")
        for node in primary.members:
            node.resume()
        cluster.until("the fence is lifted", lambda: phase(witness) in ("forwarding", "promoted"))
    if cluster.until(f"{witness} reports its phase", lambda: phase(witness)) == "promoted":
        note("  the promotion was faster")
        retire(cluster, primary)
        return
    cluster.client.create_new_key()
    cluster.insist(["follow", "abort"], lambda: phase(witness) == "shadow")
    retire(cluster, move_client(cluster, primary))
