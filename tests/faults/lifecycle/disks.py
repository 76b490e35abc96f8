"""Actions on disks: they are copied, put back, wiped and filled."""

import time
from random import Random

from harness.wait import poll

from . import members, oracle
from .client import LARGE_BYTES_MAX
from .cluster import Cluster, ClusterCopy, Copy
from .node import Node
from .verdict import Promise, Violation, note
from .volume import MIB, RESERVE_BYTES

DATA_DAMAGED = 3


def copy(cluster: Cluster, random: Random) -> None:
    """Copies all disks at one instant, as a group snapshot of the volumes does."""
    is_cold = random.random() < 0.3
    note(f"  copy the disks of {cluster.members}, which are {'stopped' if is_cold else 'running'}")
    running = [node for node in cluster.members if node.responds()]
    for node in running:
        if is_cold:
            cluster.stop(node)
        else:
            node.pause()
    copies = {}
    for node in cluster.members:
        path = cluster.new_path(node.name)
        node.volume.copy_to(path)
        copies[node] = Copy(path, node.node_id, cluster.history.cluster_id, node.flags, was_alone=len(cluster.members) == 1,
                            had_only_grown=cluster.has_only_grown())
    cluster.copies += copies.items()
    cluster.cluster_copies.append(ClusterCopy(copies, cluster.history.until(cluster.history.revision)))
    for node in running:
        node.resume()
        if not node.process:
            cluster.start(node)
    cluster.converge()


def lose_disk(cluster: Cluster, node: Node) -> None:
    """Kills a member while all others have every write, so that no single disk holds anything that was acknowledged."""
    if cluster.impaired is not node:
        cluster.heal()
    cluster.settle()
    cluster.kill(node)
    cluster.impaired = None
    cluster.suspects.add(node)


def disturb(cluster: Cluster, random: Random) -> None:
    """Sometimes restarts a sound member, which makes the others look for a leader while a suspect is around."""
    if random.random() < 0.4:
        node = random.choice(cluster.sound())
        note(f"  restart {node} meanwhile")
        cluster.stop(node)
        time.sleep(random.random() * 0.5)
        cluster.start(node)


def reinstate(cluster: Cluster, node: Node, may_be_alone: bool, must_decide: bool) -> None:
    """Waits until a suspect rejoins or exits, and replaces its data in the second case.

    `may_be_alone`: its directory may make it the only voter, so that it could serve without the others.
    """

    def has_decided() -> bool:
        cluster.watch()
        if node.exit_code() is not None:
            return True
        if not may_be_alone:
            oracle.check_linearizable_read(node)
            return cluster.probe(node) is not None
        # With nobody to ask, it cannot know better until the others reach it.
        if not node.lists_only_itself():
            oracle.check_outdated(node, cluster.history)
        status = oracle.ready_status(node)
        return bool(status and status["cluster_id"] == cluster.history.cluster_id and len(status["voters"]) > 1)

    if must_decide:
        cluster.waiter.until(f"{node} rejoins or exits", has_decided)
    # The manual lets a node with the data of a former member stay up, as long as it does not serve.
    elif not poll(has_decided, 1):
        cluster.waiter.until(f"{node} stops serving", lambda: has_decided() or not oracle.ready_status(node))
        note(f"  {node} stays out; empty its directory")
        members.start_empty(cluster, node)
    if node.exit_code() is not None:
        note(f"  {node} exits with {node.exit_code()}; empty its directory")
        if must_decide:
            if node.exit_code() == DATA_DAMAGED:
                raise Violation(Promise.NEVER_STUCK, f"{node} does not replace itself, although all others are sound")
            oracle.check_refusal(node)
        members.start_empty(cluster, node)
    cluster.suspects.remove(node)
    cluster.converge()
    node.volume.remove_set_aside("data.damaged*")


def wipe(cluster: Cluster, random: Random) -> None:
    members.grow(cluster, random, 3)
    node = cluster.impaired or members.pick(cluster, random)
    note(f"  wipe {node}, which lists {list(node.flags.listed)}")
    lose_disk(cluster, node)
    node.volume.wipe()
    members.start_unsteadily(cluster, node, random)
    disturb(cluster, random)
    if node.lists_only_itself():
        reinstate(cluster, node, may_be_alone=True, must_decide=True)
    else:
        cluster.suspects.remove(node)
        with cluster.client.writing():
            cluster.converge()


def put_back(cluster: Cluster, random: Random) -> None:
    # A sole voter of a cluster that this one does not descend from cannot know that it is unwanted, as the manual says.
    related = {None, cluster.history.cluster_id, *cluster.history.ancestors}

    def candidates() -> list[tuple[Node, Copy]]:
        return [(node, earlier) for node, earlier in cluster.copies
                if node in cluster.members and (earlier.cluster_id in related or not earlier.was_alone)]

    if not candidates():
        copy(cluster, random)
    members.grow(cluster, random, 3)
    node, earlier = random.choice(candidates())
    cluster.client.write_some()
    if random.random() < 0.5:
        members.lead(cluster, random.choice(cluster.sound()))
    is_same_member = (earlier.cluster_id, earlier.node_id) == (cluster.history.cluster_id, node.node_id)
    note(f"  put {node} back to {earlier.path.name}, a copy of {'this' if is_same_member else 'a former'} member"
         f"{' when it was alone' if earlier.was_alone else ''}; it lists {list(node.flags.listed)}")
    lose_disk(cluster, node)
    if earlier.was_alone:
        # It may serve as a clone of the cluster for a moment, and the manual forbids archiving a clone to the same place.
        cluster.archive.kill_archivers()
    node.volume.put_back(earlier.path)
    node.volume.forget_repairs()
    node.is_new = False
    cluster.start(node)
    disturb(cluster, random)
    # An early copy of a joining node may be as good as empty, and then its flags decide what it does.
    may_be_alone = earlier.was_alone or (earlier.flags.joins and node.lists_only_itself())
    # Such a sole voter waits for a node that it lists, however long that takes.
    if earlier.had_only_grown and is_same_member and not node.lists_only_itself():
        may_be_alone = False
    reinstate(cluster, node, may_be_alone, must_decide=is_same_member)


def put_all_back(cluster: Cluster, random: Random) -> None:
    """Puts every disk back to the same instant. Nothing can detect that, so later writes are lost and revisions repeat."""
    if not cluster.cluster_copies:
        copy(cluster, random)
        cluster.client.write_some()
    put_all_back_to(cluster, random.randrange(len(cluster.cluster_copies)))


def put_all_back_to(cluster: Cluster, index: int) -> None:
    earlier = cluster.cluster_copies[index]
    note(f"  put all back to {[each.path.name for each in earlier.copies.values()]}")
    for node in cluster.members:
        cluster.kill(node)
    cluster.impaired = None
    cluster.members = list(earlier.copies)
    cluster.client.continue_with(earlier.history.until(earlier.history.revision))
    cluster.client.revision_seen = earlier.history.revision
    # Later copies belong to a future that did not happen, under the same IDs and terms.
    del cluster.cluster_copies[index + 1:]
    del cluster.copies[max(map(cluster.copies.index, earlier.copies.items())) + 1:]
    for node, each in earlier.copies.items():
        node.volume.put_back(each.path)
        node.is_new = False
        node.flags = each.flags
        node.program = cluster.program
        cluster.start(node)
    cluster.settle()


def fill(cluster: Cluster, random: Random) -> None:
    """Fills one disk or all, to the last byte or to below the reserve."""
    cluster.heal()
    nodes = cluster.sound() if random.random() < 0.3 else [members.pick(cluster, random)]
    left_bytes = random.choice([0, MIB, RESERVE_BYTES // 2])
    restarts = random.random() < 0.4
    stays_full = len(nodes) == 1 and len(cluster.members) >= 3
    note(f"  fill {nodes} up to the last {left_bytes} bytes{', restart' if restarts else ''}"
         f"{', and leave it so' if stays_full else ', and free again'}")
    with cluster.client.writing():
        for node in nodes:
            node.was_full = True
            node.volume.fill(left_bytes)
        time.sleep(random.random())
        for node in nodes if restarts else []:
            cluster.kill(node)
            cluster.start(node)
        if stays_full:
            cluster.impaired = nodes[0]
        else:
            time.sleep(random.random() * 0.5)
            for node in nodes:
                node.volume.free()
        cluster.converge()
    cluster.client.put_large(LARGE_BYTES_MAX)
