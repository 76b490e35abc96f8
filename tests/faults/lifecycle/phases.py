"""A primary and its standby in each phase of following: how they get there, what must hold, and how they go on."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import Any, NamedTuple, TypeVar

from . import oracle, settings, standbys
from .cluster import Cluster
from .command import Result
from .history import History, difference
from .link import Link
from .node import ROOT, Flags, Node
from .standbys import PROMOTE, Site, phase
from .verdict import Promise, Violation, note

T = TypeVar("T")
FORCE = [*PROMOTE, "--force"]
# A follower retries until the deadline of a request that it cannot serve.
BRIEFLY = "timeout=300ms"
# A promotion is given up after this long without its source, which a slow machine may need for an event.
GIVE_UP_S = 20
JSON = ROOT | {"Content-Type": "application/json"}


class Scene:
    """Two clusters. The client uses the primary until another cluster has taken over."""

    def __init__(self, cluster: Cluster, random: Random, standby_size: int) -> None:
        self.cluster = cluster
        self.random = random
        self.primary = list(cluster.members)
        self.link = Link(self.primary)
        self.lease = self.until("a lease is granted", self.grant)
        self.standby = self.spare(standby_size)
        standbys.follow(cluster, self.standby, self.link.addresses)
        self.second: list[Node] = []
        self.promotion_began = 0.0
        # What the standby had copied when the phase began. Behind a fence, the primary has the same.
        self.held = self.history_so_far()

    def grant(self) -> str | None:
        return self.primary[0].request("POST", "/v1/leases", b'{"ttl_seconds": 100000}', JSON).json().get("lease")

    def spare(self, count: int) -> list[Node]:
        """Returns empty nodes that are set up as one cluster."""
        nodes = [node for node in self.cluster.nodes if not node.process][:count]
        for node in nodes:
            node.volume.wipe()
            node.program = self.cluster.program
            node.flags = Flags(tuple(nodes))
        return nodes

    def history_so_far(self) -> History:
        return self.cluster.history.until(self.cluster.history.revision)

    def until(self, what: str, attempt: Callable[[], T | None]) -> T:
        def check_and_attempt() -> T | None:
            for node in self.cluster.nodes:
                self.cluster.check_exit(node)
            return attempt()

        return self.cluster.waiter.until(what, check_and_attempt)

    def run(self, nodes: list[Node], arguments: list[str]) -> Result:
        return self.cluster.run(*arguments, "--endpoints=" + ",".join(node.client_addr for node in nodes))

    def insist(self, nodes: list[Node], arguments: list[str]) -> None:
        text = f"`{' '.join(arguments)}` at {nodes}"
        note(f"  {text}")
        self.until(f"{text} succeeds", lambda: self.run(nodes, arguments).code == 0)

    def check_fails(self, nodes: list[Node], arguments: list[str], naming: str = "") -> None:
        """The command never succeeds. It is repeated until it gives this reason, since an election may be another."""
        text = f"`{' '.join(arguments)}` at {nodes}"
        note(f"  {text} must fail")

        def fails() -> bool:
            result = self.run(nodes, arguments)
            if result.code != 1:
                raise Violation(Promise.EXIT_CODE, f"{text} exits with {result.code}: {result.stdout}{result.stderr}")
            return naming in result.stderr

        self.until(f"{text} names `{naming}`", fails)

    def await_phase(self, nodes: list[Node], *wanted: str) -> str:
        def common() -> str | None:
            found = set(map(phase, nodes))
            return found.pop() if len(found) == 1 and found <= set(wanted) else None

        return self.until(f"{nodes} are {' or '.join(wanted)}", common)

    def check_phase(self, nodes: list[Node], *allowed: str) -> None:
        for node in nodes:
            if (found := self.until(f"{node} reports its phase", lambda node=node: phase(node))) not in allowed:
                raise Violation(Promise.ONE_CURRENT, f"{node} is in the phase {found}, not {' or '.join(allowed)}")

    def await_problem(self, nodes: list[Node], naming: str) -> None:
        self.until(f"{nodes} report a problem with `{naming}`", lambda: naming in (report(nodes[0]).get("problem") or ""))
        self.check_fails(nodes, ["follow", "status"], naming)

    def verify(self, nodes: list[Node]) -> None:
        for node in nodes:
            self.cluster.verify(node)

    def check_holds(self, nodes: list[Node], history: History) -> None:
        """Nodes that serve no linearizable read still have exactly this history's keys."""
        for node in nodes:
            # The status needs a read barrier, so the stale read that follows it is not behind the node's own cluster.
            self.until(f"{node} reports its phase", lambda node=node: phase(node))
            state = self.until(f"{node} serves stale reads", lambda node=node: oracle.read_state(node, query="consistency=stale"))
            if state[0] != history.state():
                raise Violation(Promise.NOTHING_LOST, f"{node} has {difference(history.state(), state[0])}")

    def check_not_current(self, nodes: list[Node], code: str | None = None) -> None:
        """The nodes confirm no write, linearizable read or renewal. With `code`, they must come to give that reason."""

        def refuses(node: Node) -> bool:
            codes = set()
            for method, path in (("PUT", "kv/refused"), ("GET", "kv/anchor"), ("POST", f"leases/{self.lease}/keepalive")):
                response = node.request(method, f"/v1/{path}?{BRIEFLY}", None if method == "GET" else b"")
                if response.status in (200, 201):
                    raise Violation(Promise.ONE_CURRENT, f"{node} serves {method} {path} in the phase {phase(node)}")
                codes.add(response.json().get("code"))
            return code is None or codes == {code}

        self.until(f"{nodes} refuse requests with {code}", lambda: all(map(refuses, nodes)))

    def check_fenced(self, nodes: list[Node], history: History) -> None:
        self.check_phase(nodes, "fenced")
        self.check_not_current(nodes, "read_only")
        self.check_holds(nodes, history)

    def check_current(self) -> None:
        """The client's cluster takes writes, has all earlier ones, and renews the lease."""
        self.cluster.client.write_some()
        self.cluster.settle()
        node = self.cluster.members[0]
        self.until(f"{node} renews the lease",
                   lambda: node.request("POST", f"/v1/leases/{self.lease}/keepalive", b"").status == 200)

    def move_client(self, nodes: list[Node]) -> None:
        cluster_id = self.until(f"{nodes} report their cluster", lambda: nodes[0].status().get("cluster_id"))
        standbys.move_client(self.cluster, Site(list(nodes), cluster_id))

    def write_through(self, nodes: list[Node]) -> None:
        client = self.cluster.client
        client.endpoints = lambda: nodes
        client.create_new_key()
        client.endpoints = self.cluster.serving

    def hold(self) -> None:
        self.verify(self.standby)
        self.held = self.history_so_far()

    def close(self) -> None:
        """Leaves only the client's cluster running."""
        self.link.cut()
        for node in self.cluster.nodes:
            if node not in self.cluster.members:
                self.cluster.stop(node)
            node.flags = node.flags._replace(following=None)


def report(node: Node) -> dict[str, Any]:
    return node.request("GET", "/v1/follow").json()


def enter_forwarding(scene: Scene) -> None:
    scene.insist(scene.standby, ["follow", "forward"])
    scene.write_through(scene.standby)
    scene.hold()


def enter_promoting(scene: Scene) -> None:
    """Cuts the link when the fence stands, before the standby learns of it."""
    enter_forwarding(scene)
    note("  begin a promotion, and cut the link behind the fence")
    witness = scene.standby[0]
    scene.promotion_began = time.monotonic()
    # A member that does not respond may be fenced, so it is asked again.
    scene.link.cut_when(lambda node: scene.cluster.waiter.until(f"{node} reports its phase", lambda: phase(node)) == "fenced")

    def is_held() -> bool:
        if phase(witness) == "forwarding":
            standbys.send(witness, "promote")
        return scene.link.is_cut

    scene.until("the primary is fenced", is_held)


def enter_aborting(scene: Scene) -> None:
    enter_promoting(scene)
    scene.until("the abort begins", lambda: standbys.send(scene.standby[0], "abort"))


def enter_promoted(scene: Scene) -> None:
    enter_forwarding(scene)
    scene.insist(scene.standby, PROMOTE)
    scene.move_client(scene.standby)
    scene.cluster.client.write_some()


def enter_stopped(scene: Scene) -> None:
    scene.hold()
    note("  cut the link, and compact what the standby lacks")
    scene.link.cut()
    for _ in range(3):
        scene.cluster.client.put_new_key()
    settings.compact(scene.cluster, scene.random)
    # Each member must have compacted, whichever the standby asks.
    scene.verify(scene.primary)
    scene.link.mend()
    scene.await_phase(scene.standby, "stopped")


def leave_shadow(scene: Scene) -> None:
    scene.check_phase(scene.standby, "shadow")
    standbys.check_read_only(scene.cluster, scene.standby)
    scene.check_current()
    take_over(scene)


def leave_forwarding(scene: Scene) -> None:
    scene.check_phase(scene.standby, "forwarding")
    scene.write_through(scene.standby)
    scene.check_current()
    take_over(scene)


def take_over(scene: Scene) -> None:
    scene.hold()
    scene.insist(scene.standby, PROMOTE)
    scene.move_client(scene.standby)
    leave_promoted(scene)


def check_behind_fence(scene: Scene, *allowed: str) -> None:
    scene.check_phase(scene.standby, *allowed)
    scene.check_not_current(scene.standby)
    scene.check_fenced(scene.primary, scene.held)
    note("  mend the link")
    scene.link.mend()


def leave_promoting(scene: Scene) -> None:
    check_behind_fence(scene, "promoting", "aborting")
    if scene.await_phase(scene.standby, "promoted", "forwarding") == "promoted":
        scene.move_client(scene.standby)
    elif time.monotonic() < scene.promotion_began + GIVE_UP_S:
        raise Violation(Promise.NEVER_STUCK, f"the promotion is given up early: {report(scene.standby[0]).get('abort_reason')}")
    else:
        note("  the promotion was given up")
        scene.check_phase(scene.primary, "none", "promoted")


def leave_aborting(scene: Scene) -> None:
    check_behind_fence(scene, "aborting")
    scene.await_phase(scene.standby, "forwarding")
    scene.check_phase(scene.primary, "none", "promoted")


def leave_promoted(scene: Scene) -> None:
    scene.check_phase(scene.standby, "promoted")
    scene.check_current()
    scene.check_fenced(scene.primary, scene.held)


def leave_stopped(scene: Scene) -> None:
    scene.check_phase(scene.standby, "stopped")
    scene.check_not_current(scene.standby)
    scene.check_holds(scene.standby, scene.held)
    scene.check_fails(scene.standby, FORCE, "following has stopped")
    note("  seed it again")
    for node in scene.standby:
        scene.cluster.stop(node)
        node.volume.wipe()
    standbys.follow(scene.cluster, scene.standby)


def leave_fenced(scene: Scene) -> None:
    leave_promoted(scene)
    node = scene.random.choice(scene.primary)
    revision = scene.held.revision
    state = scene.until(f"{node} serves revision {revision}", lambda: oracle.read_state(node, query=f"revision={revision}"))
    if state[0] != scene.held.state():
        raise Violation(Promise.NOTHING_LOST, f"revision {revision} of {node} has {difference(scene.held.state(), state[0])}")
    check_watch_ends(scene, node)
    cluster_id = node.status().get("cluster_id")
    for each in scene.primary:
        scene.cluster.stop(each)
    standbys.follow(scene.cluster, scene.primary)
    if node.status().get("cluster_id") != cluster_id:
        raise Violation(Promise.NOTHING_LOST, f"{node} was seeded again, instead of following with its data")


def check_watch_ends(scene: Scene, node: Node) -> None:
    """A watch that requires a leader is refused or ended."""
    # The stream's keep-alives defeat the timeout of the socket.
    watch = ThreadPoolExecutor(1).submit(node.request, "GET", "/v1/watch?prefix=", None, ROOT | {"hasleader": "true"},
                                         scene.cluster.waiter.patience_s)
    try:
        scene.until(f"{node} ends a watch that requires a leader", watch.done)
    except Violation:
        # The thread would keep the sequence from exiting.
        node.kill()
        raise
    if b"no_leader" not in watch.result().body:
        raise Violation(Promise.ONE_CURRENT, f"{node} ends a watch that requires a leader with {watch.result()}")


class Phase(NamedTuple):
    name: str
    enter: Callable[[Scene], None]
    # Checks that the phase has survived an event, and takes the manual's next step.
    leave: Callable[[Scene], None]
    has_fence: bool = False
    has_switched: bool = False

    def nodes(self, scene: Scene) -> list[Node]:
        """Returns the members of the cluster that is in this phase."""
        return scene.primary if self is FENCED else scene.standby


SHADOW = Phase("shadow", Scene.hold, leave_shadow)
FORWARDING = Phase("forwarding", enter_forwarding, leave_forwarding)
PROMOTING = Phase("promoting", enter_promoting, leave_promoting, has_fence=True)
ABORTING = Phase("aborting", enter_aborting, leave_aborting, has_fence=True)
PROMOTED = Phase("promoted", enter_promoted, leave_promoted, has_fence=True, has_switched=True)
STOPPED = Phase("stopped", enter_stopped, leave_stopped)
FENCED = Phase("fenced", enter_promoted, leave_fenced, has_fence=True, has_switched=True)
PHASES = [SHADOW, FORWARDING, PROMOTING, ABORTING, PROMOTED, STOPPED, FENCED]
