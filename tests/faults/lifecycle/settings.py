"""Actions on settings and on the size of the store."""

from random import Random

from . import oracle
from .client import EXCESS, LARGE_BYTES_MAX
from .cluster import Cluster
from .node import QUOTA_BYTES
from .verdict import Promise, Violation, note
from .volume import MIB, RESERVE_BYTES

# Above what the client's keys ever take, so that only the keys below EXCESS can reach it.
SMALL_QUOTA_BYTES = 4 * MIB
ROOM_BYTES = 24 * MIB


def toggle_auth(cluster: Cluster, random: Random) -> None:
    enables = not cluster.history.has_auth
    cluster.insist(["auth", "enable" if enables else "disable"], lambda: oracle.read_auth(cluster.sound()[0]) == enables, random)
    cluster.history.auth[cluster.history.revision] = enables


def change_quota(cluster: Cluster, random: Random) -> None:
    """Changes the quota in a rolling restart. A small one is then exceeded, and deleting keys must be enough to go on."""
    cluster.heal()
    cluster.quota_bytes = SMALL_QUOTA_BYTES if cluster.quota_bytes == QUOTA_BYTES else QUOTA_BYTES
    note(f"  set the quota to {cluster.quota_bytes // MIB} MiB")
    with cluster.client.writing():
        for node in cluster.members:
            cluster.stop(node)
            cluster.start(node)
            cluster.converge()
    if cluster.quota_bytes != SMALL_QUOTA_BYTES:
        return
    note("  exceed it, and delete keys")
    cluster.client.exhaust(keys=10, total_bytes=2 * SMALL_QUOTA_BYTES)
    delete_excess(cluster, random)


def delete_excess(cluster: Cluster, random: Random) -> None:
    if random.random() < 0.5:
        note("  after killing all members")
        for node in cluster.members:
            cluster.kill(node)
        for node in cluster.members:
            cluster.start(node)
    cluster.client.delete(EXCESS)


def outgrow_disks(cluster: Cluster, random: Random) -> None:
    """Overwrites more than the disks can hold. Deleting and compacting must be enough to go on, on the same disks."""
    cluster.heal()
    note(f"  leave {ROOM_BYTES // MIB} MiB above the reserve on every disk, write more than that, and delete it")
    for node in cluster.members:
        node.volume.fill(RESERVE_BYTES + ROOM_BYTES)
    cluster.client.exhaust(keys=random.choice([2, 30]), total_bytes=2 * ROOM_BYTES)
    delete_excess(cluster, random)
    compact(cluster, random)
    cluster.client.put_large(LARGE_BYTES_MAX)
    cluster.settle()
    for node in cluster.members:
        node.volume.free()


def compact(cluster: Cluster, random: Random) -> None:
    revision = cluster.history.revision
    node = cluster.sound()[0]

    def read_before() -> int:
        return node.request("GET", f"/v1/kv?prefix=&count_only&revision={revision - 1}").status

    cluster.insist(["compact", str(revision)], lambda: read_before() == 410, random)
    # A linearizable read first, so that the node has applied the compaction.
    cluster.verify(node)
    if read_before() == 200:
        raise Violation(Promise.EXIT_CODE, f"{node} serves revision {revision - 1} after a compaction at {revision}")


def overwrite(cluster: Cluster, random: Random) -> None:
    """Overwrites large values, which trims the log past a member that is down and leaves garbage to collect."""
    count = random.choice([6, 12, 24])
    note(f"  {count} values of {LARGE_BYTES_MAX} bytes")
    for _ in range(count):
        cluster.client.put_large(LARGE_BYTES_MAX)
