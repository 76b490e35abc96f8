"""Actions on members: restarts, pauses, changes of membership and of the release."""

import json
import re
import time
from random import Random

from harness.wait import poll

from . import oracle
from .cluster import Cluster, Copy
from .command import kill_soon, kill_while_writing
from .node import ELECTION_TIMEOUT_MS, PASSWORD, Flags, Mode, Node
from .verdict import Promise, Violation, note

MEMBERS_MAX = 5


def lead(cluster: Cluster, node: Node, random: Random | None = None) -> None:
    def leads() -> bool:
        return node.status().get("role") == "leader"

    if random or not leads():
        cluster.insist(["transfer-leader", "--to", node.name], leads, random)


def pick(cluster: Cluster, random: Random) -> Node:
    """Returns a sound member. Half of the time it is made the leader, as picking the leader would depend on timing."""
    node = random.choice(cluster.sound())
    if random.random() < 0.5:
        lead(cluster, node)
    return node


def start_unsteadily(cluster: Cluster, node: Node, random: Random) -> None:
    """Starts a node, sometimes after a start that is killed."""
    if random.random() < 0.3:
        note(f"  start {node}")
        cluster.start(node)
        assert node.process
        if random.random() < 0.5:
            kill_soon(node.process, random)
        else:
            kill_while_writing(node.process, node.volume, random)
        node.kill()
    cluster.start(node)


def take_down(cluster: Cluster, random: Random, verb: str) -> None:
    """Stops, kills or pauses one member or all. One that the quorum can spare may stay down for the next steps."""
    down = {"stop": cluster.stop, "kill": cluster.kill, "pause": Node.pause}[verb]
    nodes = cluster.sound() if random.random() < 0.3 else [pick(cluster, random)]
    stays_down = random.random() < 0.6 and len(nodes) == 1 and len(cluster.members) >= 3 and not cluster.impaired
    note(f"  {verb} {nodes}{', and leave it so' if stays_down else ''}")
    with cluster.client.writing():
        time.sleep(random.random() * 0.05)
        for node in nodes:
            down(node)
        if stays_down:
            cluster.impaired = nodes[0]
            return
        # Shorter or longer than an election.
        time.sleep(random.random() * 3 * ELECTION_TIMEOUT_MS / 1000)
        for node in random.sample(nodes, len(nodes)):
            node.resume()
            if not node.process:
                start_unsteadily(cluster, node, random)
        cluster.converge()


def restart(cluster: Cluster, random: Random) -> None:
    take_down(cluster, random, "stop")


def kill(cluster: Cluster, random: Random) -> None:
    take_down(cluster, random, "kill")


def pause(cluster: Cluster, random: Random) -> None:
    take_down(cluster, random, "pause")


def transfer(cluster: Cluster, random: Random) -> None:
    grow(cluster, random, 2)
    with cluster.client.writing():
        lead(cluster, random.choice(cluster.sound()), random)


def add(cluster: Cluster, random: Random) -> None:
    if len(cluster.members) == MEMBERS_MAX:
        remove(cluster, random)
    grow(cluster, random, len(cluster.members) + 1)


def grow(cluster: Cluster, random: Random, size: int) -> None:
    while len(cluster.members) < size:
        cluster.heal()
        with cluster.client.writing():
            join(cluster, next(node for node in cluster.nodes if node not in cluster.members), random)
        cluster.settle()


def join(cluster: Cluster, node: Node, random: Random) -> None:
    """Adds an empty node, as docs/members.md describes it for the cluster's mode."""
    note(f"  add {node}")
    node.volume.wipe()
    node.program = cluster.program
    if cluster.mode is Mode.ETCD:
        node.flags = Flags((*cluster.members, node), joins=True)
        cluster.until(f"an ID is reserved for {node}", lambda: reserve(cluster.sound()[0], node))
    else:
        node.flags = Flags(tuple(cluster.members), joins=True)
    cluster.members.append(node)
    start_unsteadily(cluster, node, random)
    # Volume snapshots are taken at any moment of a member's life, also at its very beginning.
    early_copy = cluster.new_path(node.name)
    time.sleep(random.random() * 0.3)
    node.pause()
    node.volume.copy_to(early_copy)
    node.resume()

    def shown_id() -> str | None:
        """Returns the ID in the `member add` that a waiting node shows, or that of a node that needed none."""
        reasons, status = node.get("/readyz").body, node.status()
        # docs/security.md: a cluster of one with authentication does not hear the request, and refers to the status.
        if b"`kuberaft member add` with the node ID in the new node's status" in reasons:
            return status.get("node_id")
        shown = re.search(rb"member add \S+ --id ([0-9a-f]{16})", reasons)
        return shown[1].decode() if shown else status.get("cluster_id") and status["node_id"]

    if cluster.mode is Mode.SERVE:
        node_id = cluster.until(f"{node} shows the command that adds it", shown_id)
        command = ["member", "add", node.name, "--id", node_id, "--peer-addr", node.peer_addr]
        cluster.insist(command, lambda: node_id in member_ids(cluster.sound()[0]), random)
    node.node_id = cluster.until(f"{node} votes", lambda: voter_id(node))
    cluster.copies.append((node, Copy(early_copy, node.node_id, cluster.history.cluster_id, node.flags, was_alone=False)))


def voter_id(node: Node) -> str | None:
    status = node.status()
    return next((voter["node_id"] for voter in status.get("voters", []) if voter["node_id"] == status["node_id"]), None)


def member_ids(node: Node) -> list[str]:
    status = node.status()
    return [member["node_id"] for member in status.get("voters", []) + status.get("learners", [])]


def etcd_credentials(node: Node) -> dict[str, str]:
    login = json.dumps({"name": "root", "password": PASSWORD}).encode()
    token = node.request("POST", "/v3/auth/authenticate", login, headers={}).json().get("token")
    return {"Authorization": token} if token else {}


def reserve(member: Node, node: Node) -> bool:
    """Makes the call of `etcdctl member add`, and returns whether the address is reserved."""
    request = json.dumps({"peerURLs": [f"http://{node.peer_addr}"]}).encode()
    if member.request("POST", "/v3/cluster/member/add", request, etcd_credentials(member)).status == 200:
        return True
    return any(learner["peer_addr"] == node.peer_addr for learner in member.get("/v1/members").json().get("learners", []))


def expel(cluster: Cluster, node: Node, random: Random) -> None:
    """Removes a member, which may be running or not."""
    assert node.node_id
    node_id = node.node_id
    witness = next(other for other in cluster.sound() if other is not node)
    cluster.suspects.add(node)
    cluster.has_removed = True

    def is_removed() -> bool:
        ids = member_ids(witness)
        return bool(ids) and node_id not in ids

    cluster.insist(["member", "remove", node_id], is_removed, random)
    cluster.until(f"{witness} knows that {node} is removed", is_removed)
    if node.responds():
        cluster.until(f"the removed {node} is not ready", lambda: not oracle.ready_status(node))
        # Time to set its data aside, or to be killed while it does.
        poll(node.exit_code, random.random() * 0.3)
    node.kill()
    cluster.members.remove(node)
    cluster.suspects.remove(node)
    if cluster.impaired is node:
        cluster.impaired = None


def remove(cluster: Cluster, random: Random) -> None:
    grow(cluster, random, 2)
    node = cluster.impaired or pick(cluster, random)
    note(f"  remove {node}")
    with cluster.client.writing():
        expel(cluster, node, random)
    # A node is not ready while its cluster lacks a majority of its list, so the lists must follow.
    for member in cluster.members:
        if node in member.flags.listed:
            member.flags = Flags(tuple(cluster.members), member.flags.joins and len(cluster.members) > 1)
            cluster.stop(member)
            cluster.start(member)


def replace(cluster: Cluster, random: Random) -> None:
    """Removes a member, and adds an empty node with its name and address."""
    grow(cluster, random, 3)
    node = cluster.impaired or pick(cluster, random)
    note(f"  replace {node}")
    with cluster.client.writing():
        if random.random() < 0.5:
            cluster.stop(node)
        expel(cluster, node, random)
        join(cluster, node, random)


def on_previous(cluster: Cluster) -> list[Node]:
    return [node for node in cluster.members if node.program != cluster.program]


def upgrade(cluster: Cluster, node: Node, random: Random) -> None:
    cluster.heal()
    note(f"  upgrade {node}")
    with cluster.client.writing():
        cluster.stop(node)
        node.program = cluster.program
        start_unsteadily(cluster, node, random)
        cluster.converge()
    cluster.settle()


def finish_upgrade(cluster: Cluster, random: Random) -> None:
    for node in on_previous(cluster):
        upgrade(cluster, node, random)


def change_release(cluster: Cluster, random: Random) -> None:
    """Upgrades a member, or rolls one back while another keeps the feature level from rising. Otherwise, restarts."""
    old = on_previous(cluster)
    new = [node for node in cluster.members if node not in old]
    if not old:
        restart(cluster, random)
    elif new and len(cluster.members) >= 3 and random.random() < 0.5:
        roll_back(cluster, random.choice(new), old[0].program)
    else:
        upgrade(cluster, random.choice(old), random)


def roll_back(cluster: Cluster, node: Node, previous: str) -> None:
    cluster.heal()
    note(f"  roll {node} back to the previous release")
    cluster.stop(node)
    node.program = previous
    cluster.suspects.add(node)
    cluster.start(node)
    cluster.until(f"{node} is ready or exits", lambda: node.exit_code() is not None or oracle.ready_status(node))
    if (code := node.exit_code()) is not None:
        raise Violation(Promise.EXIT_CODE, f"the previous release exits with {code} on the data of {node}")
    cluster.suspects.remove(node)
    cluster.converge()


def start_empty(cluster: Cluster, node: Node) -> None:
    """Replaces a member's data, as the manual says for a directory that a node refuses."""
    node.kill()
    node.volume.wipe()
    if node.lists_only_itself():
        node.flags = Flags(tuple(cluster.members))
    cluster.start(node)
