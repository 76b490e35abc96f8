"""The rows. Each starts a cluster, and raises `Failed` if the product does not behave."""

import contextlib
import os
import re
import shutil
from collections.abc import Iterator
from functools import partial

import pytest
from harness import Failed
from harness.commands import UNSHARE, output, tool
from harness.faults import ColdValues, Stage, require, throttled, wrapped
from harness.net import call, etcd_json, metrics
from harness.wait import repeating

from .trial import GRPC_UNAVAILABLE, Stream, Trial, contains, documented, equal

MIB = 1 << 20


def test_stalled_checkpoint(t: Trial) -> None:
    """The leader's checkpoint hangs: it hands over, and leases still expire"""
    sick, well, other = t.start("--checkpoint-interval=1s", disks=True)
    with t.writing(well), t.disks.stalled(sick, Stage.CHECKPOINT):
        t.put(well, "before?ttl=8s")
        t.expect_hand_over(sick, [well, other])
        t.expect_finding("checkpoint_stalled", sick, "degraded", at=[well, other, sick])
        t.put(well, "after?ttl=1s")
        t.until("the leases of both leaders expire", lambda: t.get(well, "before").status == t.get(well, "after").status == 404)
    t.expect_recovery()


@pytest.mark.long
def test_checkpoint_backlog(t: Trial) -> None:
    """The others take 130 MiB while the first leader's checkpoint hangs"""
    sick, well, other = t.start("--log-segment-bytes=8MiB", disks=True)
    value = os.urandom(MIB)
    with t.disks.stalled(sick, Stage.CHECKPOINT):
        for written in range(130):
            t.eventually(f"a write succeeds after {written} MiB", partial(t.put, well, "bulk", value))
        t.expect_hand_over(sick, [well, other])
        t.expect_unfit(sick, well, "the disk has stalled: a checkpoint does not complete")
        t.expect_finding("checkpoint_stalled", sick, "degraded", at=[well, other, sick])
    t.expect_recovery()
    equal(t.get(sick, "bulk"), (200, value))


def test_stalled_reads(t: Trial) -> None:
    """The leader's reads hang in apply: it is unready with that reason, and hands over"""
    sick, well, other = t.start(*ColdValues.FLAGS, disks=True)
    values = ColdValues(t.cluster)
    with t.disks.stalled(sick, Stage.READS):
        with repeating(lambda: values.compare_next(t.cluster.clients[well]), 0.2):
            t.until("a read hangs", lambda: t.disks.is_hit(sick))
        t.until("the member is unready", lambda: t.request(sick, "GET", "/readyz").status == 503)
        t.expect_hand_over(sick, [well, other])
        t.expect_unfit(sick, well, "the disk has stalled: a read of values does not complete")
        t.expect_finding("reads_stalled", sick, "degraded", at=[well, other, sick])
    t.expect_recovery()


@contextlib.contextmanager
def ending_watches(t: Trial, sick: int, well: int, fault: contextlib.AbstractContextManager[None]) -> Iterator[None]:
    """Checks a follower's watches during and after the fault. The block runs once those that require a leader have ended."""
    client = t.cluster.clients[sick]
    path = f"/v1/watch?key=load&since={t.status(sick)['revision']}"
    plain = Stream(client, path, {"hasleader": "false"})
    strict = Stream(client, path, {})
    etcd = Stream(client, "/v3/watch", {"Grpc-Metadata-hasleader": "true"}, etcd_json(create_request={"key": b"load"}))
    with t.writing(well):
        t.until("the watches deliver", lambda: plain.revisions() and strict.revisions() and '"events"' in etcd.text)
        equal((strict.has_ended, etcd.has_ended), (False, False))
        with fault:
            t.until("the watches that require a leader end", lambda: strict.has_ended and etcd.has_ended)
            contains(strict.text, "event: no_leader")
            contains(etcd.text.splitlines()[-1], f'code":{GRPC_UNAVAILABLE}')
            resumed = Stream(t.cluster.clients[well], f"/v1/watch?key=load&since={strict.revisions()[-1]}", {"hasleader": "true"})
            t.until("the watch goes on elsewhere", resumed.revisions)
            equal(t.get(sick, "first?consistency=stale"), (200, b"value"))
            yield
    t.expect_recovery()
    t.put(well, "load", b"recovered")
    t.until("the other watch is still open", lambda: "recovered" in plain.text and "recovered" in resumed.text)
    equal(strict.revisions() + resumed.revisions(), plain.revisions())


def test_stalled_log(t: Trial) -> None:
    """A follower's flush hangs: its watches end, and it turns clients away"""
    leader, other, sick = t.start(disks=True)
    with ending_watches(t, sick, leader, t.disks.stalled(sick, Stage.LOG)):
        t.expect_unfit(sick, leader, "the disk has stalled: a flush of the log does not complete")
        t.expect_finding("log_stalled", sick, "degraded", at=[leader, other, sick])


@pytest.mark.long
def test_large_packets_lost(t: Trial) -> None:
    """A follower gets only small packets: its watches end, and it turns clients away"""
    leader, other, sick = t.start(network=True)
    with ending_watches(t, sick, leader, t.links.changed(sick, packet_bytes_max=1400)):
        t.expect_unfit(sick, leader, "this node has not caught up with the leader")
        t.expect_finding("not_caught_up", sick, "degraded", at=[leader, other])


@pytest.mark.long
def test_lossy_leader(t: Trial) -> None:
    """The leader loses 15% of its packets: it hands over"""
    # A retransmission must count as slow, and a series of them must not cause an ordinary election.
    sick, well, other = t.start("--heartbeat-interval=60ms", "--election-timeout=10s", network=True)
    with t.writing(well), t.links.changed(sick, loss=0.15):
        t.expect_hand_over(sick, [well, other])
        t.expect_finding("slow_network", sick, "needs_attention", at=[well, other])
    t.expect_recovery()


def test_hidden_disk(t: Trial) -> None:
    """A follower, then a leader, serves while its flush is held, is killed there, and loses nothing"""
    t.start("--disk-stall-timeout=1h", disks=True)
    for role, position in (("follower", 1), ("leader", 0)):
        sick = t.by_role()[position]
        identity = t.status(sick)["node_id"]
        with t.disks.stalled(sick, Stage.LOG):
            t.put(sick, role, b"held")
            t.until("the flush is held", partial(t.disks.is_hit, sick))
            # This entry queues behind the flush, so the kill loses the member's copy.
            t.put(sick, role, b"queued")
            equal(t.get(sick, role), (200, b"queued"))
            t.cluster.kill_node(sick)
        t.cluster.start_node(sick)
        t.expect_recovery()
        equal(t.status(sick)["node_id"], identity)
        equal(t.get(sick, f"{role}?consistency=stale"), (200, b"queued"))


@pytest.mark.early
def test_slow_leader_disk(t: Trial) -> None:
    """The leader's flushes take 500 ms: it is named, and hands over"""
    sick, well, other = t.start(disks=True)
    with t.writing(well), t.disks.slow(sick, Stage.LOG, 500):
        t.expect_hand_over(sick, [well, other])
        t.expect_finding("slow_disk", sick, "needs_attention", at=[well, other, sick])
    t.expect_recovery()


@pytest.mark.early
def test_equally_slow_disks(t: Trial) -> None:
    """All flushes take 500 ms: nobody is named as slow, hands over or becomes unready"""
    members = t.start(disks=True)
    term = t.status(members[0])["term"]
    with contextlib.ExitStack() as faults:
        for member in members:
            faults.enter_context(t.disks.slow(member, Stage.FLUSHES, 500))
        # Each write waits for a flush, so together they take over twice the 8 s of a diagnosis.
        for writer in members * 12:
            t.put(writer, "slow")
            for member in members:
                status = t.status(member)
                equal((status["term"], status["healthy"], status["reasons"]), (term, True, []))
                equal(t.codes(member) & {"slow_disk", "slow_cpu", "slow_network"}, set())
    t.expect_recovery()


@pytest.mark.early
def test_frozen_follower(t: Trial) -> None:
    """A follower is frozen for 90% of the time: it is named as slow"""
    leader, other, sick = t.start()
    with throttled(t.cluster, sick, period_s=1):
        t.expect_finding("slow_cpu", sick, "needs_attention", at=[leader, other])
    t.expect_recovery()


def test_dead_voter(t: Trial) -> None:
    """`status` through any one address names a dead voter, and so does the log"""
    leader, other, dead = t.start()
    t.cluster.kill_node(dead)

    def check(member: int) -> None:
        table = t.cli([member], "status", "-o", "table")
        contains(table, "2 of 3 voters are responding; one more failure would stop writes.")
        contains(table, "It refuses connections, so its process is probably not running.")

    for member in (leader, other):
        t.eventually("status explains the outage", partial(check, member))
    t.expect_finding("member_down", dead, "degraded", at=[other, leader])
    t.until("the finding is logged", lambda: documented("member_down", dead)["summary"] in t.log_paths[leader].read_text())
    t.cluster.start_node(dead)
    t.expect_recovery()


def test_memory_quota(t: Trial) -> None:
    """The memory quota is 90% full: `status` shows it, with its flag"""
    [node] = t.start("--memory-quota-bytes=1MiB", count=1)
    [client] = t.cluster.clients
    while metrics(client)["kuberaft_kv_memory_bytes"] < 0.9 * MIB:
        puts = [{"request_put": {"key": b"fill/" + os.urandom(8), "value": bytes(400)}} for _ in range(50)]
        call(client, "kv/txn", success=puts)
    line = r"of the 1.00 MiB memory quota \(9\d%\), set by --memory-quota-bytes"
    t.until("status shows the memory quota", lambda: re.search(line, t.cli([node], "status", "-o", "table")))
    quota = t.status(node)["quota"]
    equal((quota["flag"], quota["quota_bytes"]), ("--memory-quota-bytes", MIB))
    t.expect_finding("near_memory_quota", None, "needs_attention", at=[node])
    call(client, "kv/deleterange", key=b"fill/", range_end=b"fill0")
    t.expect_recovery()


@pytest.mark.early
def test_backup_without_quorum(t: Trial) -> None:
    """`snapshot save` and etcdctl fail, and name the cause and a flag; the backup with that flag can be restored"""
    etcdctl = tool("etcdctl")
    # The first member survives, so that it can be restored under its own name.
    t.start("--request-timeout=5s")
    t.put(0, "kept", b"precious")
    t.cluster.kill_node(1)
    t.cluster.kill_node(2)
    t.until("the survivor has no leader", lambda: not t.status(0)["leader"])

    stale = t.cluster.folder / "stale.snapshot"
    refusal = t.cli([0], "snapshot", "save", stale, succeeds=False)
    contains(refusal, "there is no quorum")
    contains(refusal, "--consistency stale")
    equal(("--endpoints" in refusal, stale.exists()), (False, False))
    t.eventually("the status agrees", lambda: contains(t.codes(0), "no_quorum"))
    contains(t.cli([0], "snapshot", "save", stale, "--consistency=stale"), "no quorum has confirmed this backup")
    of_etcdctl = t.cluster.folder / "etcdctl.snapshot"
    with pytest.raises(Failed, match="--consistency stale"):
        output(etcdctl, f"--endpoints={t.cluster.clients[0]}", f"--dial-timeout={t.patience_s}s",
               f"--command-timeout={t.patience_s}s", "snapshot", "save", of_etcdctl)
    equal(of_etcdctl.exists(), False)

    data = t.cluster.dev.nodes[0]["data_dir"]
    t.cluster.kill_node(0)
    shutil.rmtree(data)
    t.cli([0], "snapshot", "restore", stale, "--name=1", "--data-dir", data)
    t.cluster.start_node(0)
    t.eventually("the restored cluster takes writes", lambda: t.put(0, "restored"))
    equal(t.get(0, "kept"), (200, b"precious"))


def test_memory_high(t: Trial) -> None:
    """The cache follows the lesser of memory.high and memory.max; the quotas ignore the former"""
    # The node sees made-up cgroup files, in a mount namespace of its own.
    shell = [UNSHARE, "--mount", "sh", "-ec"]
    mount = "mount -t tmpfs none /sys/fs/cgroup"
    require("a mount namespace", *shell, mount)
    [node] = t.start(count=1)

    def restart(max_mib: int, high_mib: int, cache_mib: int, quota_mib: int) -> None:
        limits = f"echo {max_mib * MIB} >/sys/fs/cgroup/memory.max; echo {high_mib * MIB} >/sys/fs/cgroup/memory.high"
        t.cluster.stop_node(node)
        with wrapped(t.cluster, lambda _: [*shell, f'{mount}; {limits}; exec "$@"', "sh"]):
            t.cluster.start_node(node)
        t.by_role()

        def check() -> None:
            samples = metrics(t.cluster.clients[node])
            equal(samples["kuberaft_storage_value_cache_max_bytes"] / MIB, cache_mib)
            equal(samples["kuberaft_kv_memory_quota_bytes"] / MIB, quota_mib)

        t.eventually(f"the sizes fit a memory.max of {max_mib} MiB and a memory.high of {high_mib} MiB", check)

    restart(max_mib=1024, high_mib=2048, cache_mib=128, quota_mib=256)
    restart(max_mib=1024, high_mib=256, cache_mib=32, quota_mib=256)
    # An unchanged quota could be one that the leader has yet to lower. This one must be computed anew.
    restart(max_mib=1536, high_mib=256, cache_mib=32, quota_mib=384)


def test_advice(t: Trial) -> None:
    """Only `status --advice` lists what is unwise, and a backup at one member counts at all"""
    members = t.start(count=2)
    for code in ("no_authentication", "no_client_tls", "no_recent_backup", "even_voters", "majority_on_one_machine"):
        t.expect_finding(code, None, "healthy", at=members)
    table = t.cli(members, "status", "-o", "table")
    contains(table, "--advice lists")
    equal("advice:" in table, False)

    t.cli(members[1:], "snapshot", "save", t.cluster.folder / "backup")
    t.until("all members know of the backup", lambda: all("no_recent_backup" not in t.codes(member) for member in members))
    table = t.cli(members[:1], "status", "-o", "table", "--advice")
    equal(documented("no_recent_backup", None)["summary"] in table, False)
