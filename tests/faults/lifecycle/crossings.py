"""Actions that cross each phase of following with an event, such as `fenced+restore`."""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import NamedTuple

from . import members, oracle, recoveries, settings, standbys
from .client import EXCESS, LARGE_BYTES_MAX
from .cluster import Cluster
from .command import Result
from .node import QUOTA_BYTES, Flags, Node
from .phases import BRIEFLY, FENCED, FORCE, FORWARDING, PHASES, PROMOTED, SHADOW, Phase, Scene, report
from .settings import SMALL_QUOTA_BYTES
from .standbys import PROMOTE
from .verdict import Promise, Violation, note
from .volume import MIB

ABORT = ["follow", "abort"]
LIFT = ["follow", "fence", "--lift", "--yes"]
# This many large values exceed the small quota by more than the fifth at which a follower pauses.
EXCESS_VALUES = 10


def keep_one(scene: Scene, nodes: list[Node]) -> Node:
    """Kills a cluster, and returns the node that is to succeed it. It replaces the others in `nodes`."""
    for node in nodes:
        scene.cluster.kill(node)
    node = scene.random.choice(nodes)
    node.flags = Flags((node,), following=node.flags.following)
    nodes[:] = [node]
    return node


def recover(scene: Scene, phase: Phase) -> None:
    if phase is PROMOTED:
        # Any member may be the survivor, so each must have every write. In the other phases, `Scene.hold` has seen to that.
        scene.cluster.settle()
    node = keep_one(scene, phase.nodes(scene))
    note(f"  lose all but {node}, and run recover")
    start_successor(scene, phase, scene.cluster.run("recover", "--data-dir", node.volume.data_dir, "--yes"))
    if phase is FENCED:
        scene.check_current()
        scene.check_fenced(scene.primary, scene.held)
    else:
        succeed_standby(scene, phase)


def restore(scene: Scene, phase: Phase) -> None:
    path = scene.cluster.new_path("backup")
    scene.insist(phase.nodes(scene), ["snapshot", "save", str(path)])
    node = keep_one(scene, phase.nodes(scene))
    note(f"  lose all, and restore {node}")
    node.volume.wipe()
    result = scene.cluster.run("snapshot", "restore", path, "--data-dir", node.volume.data_dir, "--name", node.name)
    start_successor(scene, phase, result)
    if phase is FENCED:
        # The one case in which two clusters take writes, as the warning has said.
        scene.check_holds([node], scene.held)
        scene.until(f"{node} takes writes", lambda: node.request("PUT", "/v1/kv/diverged", b"").status in (200, 201))
        scene.check_current()
    else:
        succeed_standby(scene, phase)


def start_successor(scene: Scene, phase: Phase, result: Result) -> None:
    said = result.stdout + result.stderr
    if result.code != 0:
        raise Violation(Promise.NEVER_STUCK, f"the command exits with {result.code}: {said}")
    # A promoted cluster's fence is at the old primary, and stays there.
    is_about_fence = phase.has_fence and phase is not PROMOTED
    if ("fenced" in said) != is_about_fence:
        raise Violation(Promise.ONE_CURRENT, f"the command {'does not warn' if is_about_fence else 'warns'} of a fence: {said}")
    standbys.start_lagging(scene.cluster, phase.nodes(scene)[0])


def succeed_standby(scene: Scene, phase: Phase) -> None:
    """Checks a recovered or restored standby, and makes it the current cluster."""
    cluster = scene.cluster
    if phase is PROMOTED:
        cluster.members = list(scene.standby)
        recoveries.continue_with(cluster, scene.standby[0], scene.history_so_far())
        phase.leave(scene)
        return
    scene.check_phase(scene.standby, "stopped")
    scene.check_not_current(scene.standby)
    scene.check_holds(scene.standby, scene.held)
    if phase.has_fence:
        check_left_fence(scene)
    # Otherwise the promotion is forced while the earlier fence stands.
    if not phase.has_fence or scene.random.random() < 0.5:
        if phase.has_fence:
            scene.insist(scene.primary, LIFT)
        scene.check_current()
        scene.insist(scene.standby, ABORT)
        if "CORRUPT" in (problem := scene.until("a problem is reported", lambda: report(scene.standby[0]).get("problem"))):
            raise Violation(Promise.ONE_CURRENT, f"the primary has no fence, but the standby reports: {problem}")
    scene.check_fails(scene.standby, PROMOTE, "restored or recovered")
    force(scene)


def check_left_fence(scene: Scene) -> None:
    """The successor no longer knows the fence as its own. It must neither lift it nor deny it."""
    scene.check_fails(scene.standby, ABORT, "cannot be asked")
    scene.link.mend()
    scene.await_problem(scene.standby, "alarm CORRUPT")
    scene.check_fails(scene.standby, ABORT, "follow fence --lift")
    scene.check_fenced(scene.primary, scene.held)


def force(scene: Scene) -> None:
    """Forces the promotion while the primary is out of reach. Once it is back, it must be fenced with what it has."""
    scene.link.cut()
    scene.insist(scene.standby, FORCE)
    abandoned = scene.history_so_far()
    scene.cluster.client.continue_with(scene.held)
    scene.move_client(scene.standby)
    scene.check_current()
    note("  mend the link")
    scene.link.mend()
    scene.await_problem(scene.standby, "has been fenced")
    scene.check_fenced(scene.primary, abandoned)
    scene.check_current()


def write_excess(scene: Scene, keys: int = EXCESS_VALUES) -> None:
    for number in range(EXCESS_VALUES):
        scene.cluster.client.put(f"{EXCESS}{number % keys}", LARGE_BYTES_MAX)


def set_quota(scene: Scene, nodes: list[Node], quota_bytes: int) -> None:
    cluster = scene.cluster
    note(f"  restart {nodes} with a quota of {quota_bytes // MIB} MiB")
    for node in nodes:
        cluster.stop(node)
    usual_bytes = cluster.quota_bytes
    cluster.quota_bytes = quota_bytes
    for node in nodes:
        standbys.start_lagging(cluster, node)
    cluster.quota_bytes = usual_bytes
    scene.until(f"{nodes} have the quota",
                lambda: all((node.status().get("usage") or {}).get("quota_bytes") == quota_bytes for node in nodes))


def exceed_quota(scene: Scene, phase: Phase) -> None:
    """Lowers the quota of the cluster in the phase below what its keys take."""
    cluster = scene.cluster
    nodes = phase.nodes(scene)
    set_quota(scene, nodes, SMALL_QUOTA_BYTES)
    if phase in (SHADOW, FORWARDING):
        check_pause(scene)
        scene.check_fails(nodes, PROMOTE)
        set_quota(scene, nodes, QUOTA_BYTES)
        scene.verify(nodes)
        clean_full_primary(scene)
        outgrow_with_history(scene)
    elif phase is PROMOTED:
        check_full(scene)
        cluster.client.delete(EXCESS)
    elif phase is FENCED:
        # A full cluster allows deletes, but a fenced one must not. The keys are compared below.
        nodes[0].request("DELETE", f"/v1/kv?prefix={EXCESS}&{BRIEFLY}")
        scene.check_fenced(nodes, scene.held)
        set_quota(scene, nodes, QUOTA_BYTES)
    phase.leave(scene)
    # A promotion that was behind its fence may have completed above the quota.
    cluster.client.delete(EXCESS)
    scene.check_current()
    if cluster.members == nodes:
        set_quota(scene, nodes, cluster.quota_bytes)


def check_pause(scene: Scene) -> None:
    """A standby that has outgrown its quota says so, and serves no read that lacks the primary's writes."""

    def has_paused() -> bool:
        scene.cluster.client.put_new_key()
        return "paused" in (report(scene.standby[0]).get("problem") or "")

    scene.until(f"{scene.standby} pause", has_paused)
    scene.cluster.client.put_new_key()
    for node in scene.standby:
        node.revision_at_start = scene.cluster.history.revision
        oracle.check_linearizable_read(node)
        node.revision_at_start = 0


def check_full(scene: Scene) -> None:
    node = scene.cluster.members[0]

    def is_full() -> bool:
        response = node.request("PUT", "/v1/kv/refused", b"")
        if response.status in (200, 201):
            raise Violation(Promise.READY, f"{node} takes a write above its quota")
        return response.json().get("code") == "no_space"

    scene.until(f"{node} is full", is_full)


def clean_full_primary(scene: Scene) -> None:
    """Deletes what fills the primary, which compacts that revision at once. A connected standby must still get it."""
    set_quota(scene, scene.primary, SMALL_QUOTA_BYTES)
    check_full(scene)
    # When this has arrived, the standby's watch is open again.
    scene.cluster.client.delete(f"{EXCESS}0")
    scene.verify(scene.standby)
    note("  delete what fills the primary")
    scene.cluster.client.delete(EXCESS)
    scene.check_current()
    scene.verify(scene.standby)
    set_quota(scene, scene.primary, QUOTA_BYTES)


def outgrow_with_history(scene: Scene) -> None:
    """The standby pauses with its watch open, so it goes on when the primary compacts even what it has not yet applied."""
    settings.compact(scene.cluster, scene.random)
    set_quota(scene, scene.standby, SMALL_QUOTA_BYTES)
    scene.cluster.client.put_new_key()
    scene.verify(scene.standby)
    note("  outgrow it with history")
    write_excess(scene, keys=1)
    check_pause(scene)
    settings.compact(scene.cluster, scene.random)
    scene.verify(scene.standby)
    set_quota(scene, scene.standby, QUOTA_BYTES)


def lose_disk(scene: Scene, phase: Phase) -> None:
    """The empty member must rejoin its cluster and learn the phase, instead of seeding or founding another."""
    nodes = phase.nodes(scene)
    wanted_role = scene.random.choice(["leader", "follower"])
    node = scene.until(f"{nodes} have a {wanted_role}",
                       lambda: next((each for each in nodes if each.status().get("role") == wanted_role), None))
    # Each member's read barrier shows that it has all entries, so that none is only on the lost disk.
    scene.until(f"{nodes} report their phase", lambda: all(map(standbys.phase, nodes)))
    cluster_id = node.status()["cluster_id"]
    note(f"  wipe the {wanted_role} {node}")
    scene.cluster.kill(node)
    node.volume.wipe()
    standbys.start_lagging(scene.cluster, node)

    def has_rejoined() -> bool:
        status = node.status()
        if status.get("cluster_id") not in (None, cluster_id):
            raise Violation(Promise.ONE_CURRENT, f"{node} is in cluster {status['cluster_id']}, not {cluster_id}")
        if phase.has_fence and phase is not PROMOTED:
            scene.check_not_current([node])
        return bool(members.voter_id(node)) and len(status.get("voters", [])) == len(nodes) and not status["learners"]

    scene.until(f"{node} votes again", has_rejoined)
    # The leader does the work of following, so the new member must be able to.
    transfer = ["transfer-leader", "--to", node.name]
    scene.until(f"{node} leads", lambda: node.status().get("role") == "leader" or scene.run(nodes, transfer).code == 0)
    phase.leave(scene)


def start_second(scene: Scene) -> None:
    scene.second = scene.spare(1)
    standbys.follow(scene.cluster, scene.second)


def compete(scene: Scene, phase: Phase) -> None:
    """Of two standbys, only the one that has fenced the primary can take over, and the other stops passing for current."""
    if not phase.has_fence:
        scene.verify(scene.second)
        scene.insist(scene.second, PROMOTE)
        last = scene.history_so_far()
        scene.move_client(scene.second)
        scene.check_current()
        check_outrun(scene, scene.standby, naming="CORRUPT" if phase in (SHADOW, FORWARDING) else "compacted")
        scene.check_fenced(scene.primary, last)
        return
    check_outrun(scene, scene.second)
    if phase is FENCED:
        late = scene.spare(1)
        note(f"  seed {late} from the fenced primary")
        late[0].flags = late[0].flags._replace(following=scene.second[0].flags.following)
        standbys.start_lagging(scene.cluster, late[0])
        check_outrun(scene, late)
        scene.check_holds(late, scene.held)
    phase.leave(scene)
    if phase is PROMOTED:
        switch_again(scene)
    elif scene.cluster.members == scene.primary:
        # The fence is gone, so the second standby is current again.
        scene.check_current()
        scene.verify(scene.second)
    elif phase is not FENCED:
        PROMOTED.leave(scene)
        scene.check_not_current(scene.second)


def check_outrun(scene: Scene, nodes: list[Node], naming: str = "CORRUPT") -> None:
    """Checks a standby whose source has another cluster's fence. It needs a moment to notice that."""

    def refuses_reads(node: Node) -> bool:
        return node.request("GET", f"/v1/kv/anchor?{BRIEFLY}").json().get("code") == "no_source"

    scene.await_problem(nodes, naming)
    scene.until(f"{nodes} refuse linearizable reads", lambda: all(map(refuses_reads, nodes)))
    scene.check_fails(nodes, PROMOTE, naming)
    scene.check_not_current(nodes)


def switch_again(scene: Scene) -> None:
    """Seeds the second standby from the promoted cluster, and promotes it. Both earlier primaries must stay fenced."""
    scene.cluster.stop(scene.second[0])
    start_second(scene)
    scene.insist(scene.second, PROMOTE)
    last = scene.history_so_far()
    scene.move_client(scene.second)
    scene.check_current()
    scene.check_fenced(scene.standby, last)
    scene.check_fenced(scene.primary, scene.held)


class Event(NamedTuple):
    happen: Callable[[Scene, Phase], None]
    # Runs while the primary still takes writes.
    prepare: Callable[[Scene], None] = lambda _scene: None
    needs_three: bool = False


EVENTS = {
    "recover": Event(recover, needs_three=True),
    "restore": Event(restore),
    "quota": Event(exceed_quota, write_excess),
    "lost-disk": Event(lose_disk, needs_three=True),
    "second-standby": Event(compete, start_second),
}


def cross(phase: Phase, event: Event, cluster: Cluster, random: Random) -> None:
    cluster.heal()
    if event.needs_three and phase is FENCED:
        members.grow(cluster, random, 3)
        # A founder that lists only itself would found a new cluster on an empty disk.
        for node in cluster.members:
            node.flags = Flags(tuple(cluster.members))
    if random.random() < 0.3:
        settings.toggle_auth(cluster, random)
    scene = Scene(cluster, random, 3 if event.needs_three and phase is not FENCED else random.choice([1, 3]))
    event.prepare(scene)
    phase.enter(scene)
    note(f"  {phase.nodes(scene)} are in the phase {scene.await_phase(phase.nodes(scene), phase.name)}")
    event.happen(scene, phase)
    scene.close()


CROSSINGS = {f"{phase.name}+{name}": partial(cross, phase, event) for phase in PHASES for name, event in EVENTS.items()}
