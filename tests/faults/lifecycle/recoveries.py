"""The loss of the quorum, and the procedures that make a new cluster of one node."""

from random import Random

from . import members, oracle
from .cluster import Cluster
from .command import Command, kill_while_writing
from .history import History, State, difference
from .node import Flags, Mode, Node
from .verdict import Promise, Violation, note

FORCE = "--force-new-cluster"


def stop_all(cluster: Cluster, survivor: Node) -> list[Node]:
    """Ends the cluster, and returns the other members."""
    others = [node for node in cluster.members if node is not survivor]
    for node in cluster.members:
        cluster.kill(node)
        node.volume.free()
    cluster.impaired = None
    cluster.members = [survivor]
    return others


def served_state(cluster: Cluster, node: Node) -> State | None:
    """Waits until a node that has just started serves, and returns its keys, or None if it exits."""
    cluster.waiter.until(f"{node} serves or exits", lambda: node.exit_code() is not None or oracle.read_auth(node) is not None)
    if node.exit_code() is not None:
        return None
    return cluster.waiter.until(f"{node} serves reads", lambda: oracle.read_state(node))[0]


def continue_with(cluster: Cluster, node: Node, history: History) -> None:
    """Makes a node's new cluster the one under test, with this much of the history."""
    cluster_id = cluster.waiter.until(f"{node} reports its cluster", lambda: node.status().get("cluster_id"))
    if cluster_id in (history.cluster_id, cluster.history.cluster_id):
        raise Violation(Promise.EXIT_CODE, f"the new cluster of {node} has the old ID {cluster_id}")
    history.ancestors |= {history.cluster_id}
    history.cluster_id = cluster_id
    if history.revision in history.auth:
        # Authentication was changed after the last write, and the revision does not show whether that is included.
        history.auth[history.revision] = cluster.waiter.until(
            f"{node} serves", lambda: None if (found := oracle.read_auth(node)) is None else [found])[0]
    cluster.client.continue_with(history)
    node.revision_at_start = history.revision
    cluster.verify(node)
    cluster.client.write_some()


def regrow(cluster: Cluster, others: list[Node], random: Random) -> None:
    """Empties the other nodes, and has them join the only member."""
    survivor = cluster.members[0]
    if cluster.mode is Mode.ETCD and random.random() < 0.5:
        for node in others:
            members.join(cluster, node, random)
        return
    everyone = [node for node in cluster.nodes if node is survivor or node in others]
    note(f"  empty {others}, and start all with the full list")
    if set(survivor.flags.listed) != set(everyone):
        survivor.flags = Flags(tuple(everyone))
        cluster.stop(survivor)
        cluster.start(survivor)
    cluster.members = everyone
    for node in others:
        node.volume.wipe()
        node.flags = Flags(tuple(everyone))
        cluster.start(node)
    cluster.converge()


def begin_recovery(cluster: Cluster, survivor: Node, is_forced: bool) -> Command | None:
    if is_forced:
        cluster.start(survivor, FORCE)
        return None
    return Command(cluster.program, "recover", "--data-dir", survivor.volume.data_dir, "--yes")


def interrupt_recovery(cluster: Cluster, survivor: Node, is_forced: bool, random: Random) -> bool:
    """Kills a recovery, and may start the node as usual. Returns whether it runs as the new cluster."""
    command = begin_recovery(cluster, survivor, is_forced)
    process = command.process if command else survivor.process
    assert process
    kill_while_writing(process, survivor.volume, random)
    if command:
        command.finish(cluster.waiter.patience_s)
    survivor.kill()
    if random.random() < 0.5:
        return False
    note(f"  start {survivor} as usual")
    cluster.start(survivor)
    cluster.waiter.until(f"{survivor} starts or exits", lambda: survivor.exit_code() is not None or members.member_ids(survivor))
    if survivor.status().get("cluster_id") not in (None, cluster.history.cluster_id):
        return True
    if survivor.exit_code() is not None:
        oracle.check_refusal(survivor, naming=FORCE if is_forced else "recover")
    survivor.kill()
    return False


def recover(cluster: Cluster, random: Random) -> None:
    members.grow(cluster, random, random.choice([2, 3, 3]))
    # The impaired member lags, so a recovery from it gives up writes.
    survivor = random.choice(cluster.members)
    is_forced = cluster.mode is Mode.ETCD and random.random() < 0.7
    note(f"  lose all but {survivor}, and {f'start it with {FORCE}' if is_forced else 'run recover'}")
    lost = stop_all(cluster, survivor)
    if not (random.random() < 0.4 and interrupt_recovery(cluster, survivor, is_forced, random)):
        note("  recover to the end")
        if command := begin_recovery(cluster, survivor, is_forced):
            if (result := command.finish(cluster.waiter.patience_s)).code != 0:
                raise Violation(Promise.NEVER_STUCK, f"recover exits with {result.code}: {result.stderr}")
            cluster.start(survivor)
    state = served_state(cluster, survivor)
    if state is None:
        raise Violation(Promise.EXIT_CODE, f"{survivor} exits with {survivor.exit_code()} after its recovery")
    # Only writes that the survivor never received may be lost.
    revision = cluster.history.revision_of(state)
    if revision is None or revision < survivor.revision_served:
        expected = cluster.history.until(survivor.revision_served).state()
        raise Violation(Promise.NOTHING_LOST, f"the recovered {survivor} has {difference(expected, state)}")
    # The manual has the operator keep the old data only until the new is checked. Three copies would fill the volume.
    survivor.volume.remove_set_aside("data.before-recovery.*")
    continue_with(cluster, survivor, cluster.history.until(revision))
    if random.random() < 0.6:
        return_lost(cluster, lost)
    regrow(cluster, lost, random)


def return_lost(cluster: Cluster, lost: list[Node]) -> None:
    """Starts the lost members with their data. They must stop without serving, and their successor must stay."""
    note(f"  {lost} return with their data")
    for node in lost:
        cluster.start(node)

    def have_stopped() -> bool:
        running = [node for node in lost if node.responds()]
        for node in running:
            oracle.check_outdated(node, cluster.history)
        return not running

    cluster.until(f"{lost} stop", have_stopped)
    for node in lost:
        oracle.check_refusal(node)
        node.kill()
    cluster.client.write_some()
