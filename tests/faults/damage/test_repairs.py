"""Damage that requests, snapshots, starts, the scrub and collection meet."""

import errno
import json
import os
import time

import pytest
from harness import Failed, damage
from harness.wait import poll, until

from .trial import COLD, DISK_FAILED, OTHER_COLD, SCRUBBING, SMALL, Trial, equal, mentions


def test_damaged_leader_sends_snapshot(t: Trial) -> None:
    """A member catches up by a snapshot from a leader that has a bad value."""
    leader, _, away = t.begin()
    away.stop()
    t.leave_behind()
    t.flip_value(leader, COLD)
    away.start()
    t.settle()
    equal(away.metric("raft_snapshots_received_total") > 0, True)
    t.expect_repair(leader, "value")
    t.finish()


@pytest.mark.long
def test_failed_snapshots_back_off(t: Trial) -> None:
    """A leader that cannot complete a snapshot does not retry at full speed."""
    leader, other, away = t.begin()
    away.stop()
    t.fill("only", 100)
    t.leave_behind()
    for member in (leader, other):
        t.flip_value(member, "only/0001")
    away.start()

    def attempts() -> int:
        return (leader.output() + other.output()).count("sending a snapshot")

    t.until("three snapshots have failed", lambda: attempts() > 3)
    # A slow machine can only lower this count.
    before = attempts()
    time.sleep(20)
    if (count := attempts() - before) > 6:
        raise Failed(f"{count} more snapshots in 20 s")
    t.write({"only/0001": b"again"})
    t.compact()
    t.check_sound()


def test_two_flipped_bits(t: Trial) -> None:
    """Transactions compare two values, each of which is bad on one follower. With peer TLS."""
    t.use_tls()
    _, first, second = t.begin()
    t.flip_value(first, COLD)
    t.flip_value(second, OTHER_COLD)
    t.compare(COLD)
    t.compare(OTHER_COLD)
    t.expect_repair(first, "value")
    t.expect_repair(second, "value")
    t.finish()


def test_deleted_value_file(t: Trial) -> None:
    """Reads succeed, the file is rebuilt, and a finding says so."""
    *_, victim = t.begin()
    victim.files(damage.VALUES)[0].unlink()
    t.check_values(victim)
    t.expect_repair(victim, "value_file")
    t.expect_finding("repaired", victim)
    mentions(t.cli("status", "--advice").decode(), "repaired")
    t.finish()


def test_old_log_record(t: Trial) -> None:
    """A start drops a bad record that the checkpoint covers."""
    *_, victim = t.begin()
    victim.stop()
    damage.flip_content(victim.files(damage.SEGMENTS), b"large/012")
    victim.start()
    t.expect_repair(victim, "log")
    equal(victim.set_aside(), [])
    t.finish()


def test_new_log_record(t: Trial) -> None:
    """A bad record after the checkpoint leads to a replacement. With --wal-dir."""
    t.use_wal_dir()
    *_, victim = t.begin()
    victim.stop()
    victim.start(checkpoint_interval="1h")
    t.settle()
    t.fill("promised", 3, 16, batch=1)
    t.check_values(victim)
    victim.kill()
    damage.flip_content(victim.files(damage.SEGMENTS), b"promised/")
    victim.start()
    t.expect_repair(victim, "replacement")
    equal(victim.set_aside(), ["data.damaged"])
    t.finish(replaced=victim)


def test_bad_bit_in_sled(t: Trial) -> None:
    """A start with a damaged state fetches the leader's. With peer TLS."""
    t.use_tls()
    *_, victim = t.begin()
    victim.stop()
    damage.flip_content(victim.files(damage.STATE), t.values[SMALL])
    victim.start()
    t.expect_repair(victim, "snapshot")
    equal(victim.set_aside(), ["data.damaged-state"])
    t.finish()


def test_truncated_value_file(t: Trial) -> None:
    """All members start at once, and two have a short value file."""
    _, *victims = t.begin()
    for member in t.members:
        member.kill()
    for member in victims:
        damage.truncate(member.files(damage.VALUES)[0])
    for member in t.members:
        member.start()
    for member in victims:
        t.expect_repair(member, "value_file")
    t.finish()


def test_compacted_elsewhere(t: Trial) -> None:
    """An entry needs a bad value that the others have compacted."""
    *others, victim = t.begin()
    victim.stop()
    t.flip_value(victim, COLD)
    for member in others:
        member.stop()
        member.start(trailing_entries="1000")
    t.write({"quorum": b"is back"})
    t.compare(COLD)
    t.write({COLD: b"overwritten"})
    t.compact()
    t.checkpoint()
    victim.start()
    t.expect_repair(victim, "snapshot")
    t.finish()


def test_passing_read_error(t: Trial) -> None:
    """Reads fail with EIO for a second, while an entry needs a value."""
    victim = t.members[-1]
    victim.intercept_disk()
    t.begin()
    with victim.failing("read", damage.VALUES, errno.EIO) as hit:
        t.compare(COLD)
        t.until("a read fails", hit.exists)
        equal(victim.get(OTHER_COLD), (200, t.values[OTHER_COLD]))
        time.sleep(1)
    t.finish()


@pytest.mark.long
def test_lasting_read_error(t: Trial) -> None:
    """EIO that lasts is a failed disk, and not damage."""
    victim = t.members[-1]
    victim.intercept_disk()
    t.begin()
    with victim.failing("read", damage.VALUES, errno.EIO):
        equal(victim.get(COLD), (200, t.values[COLD]))
        until("the member exits", lambda: victim.get(COLD) and victim.get(OTHER_COLD) and victim.exit_code() is not None,
              30 + t.patience_s, pause_s=1)
        victim.exits_with(DISK_FAILED)
    victim.start()
    t.finish()


def test_scrub_finds_all(t: Trial) -> None:
    """The scrub finds a bad index, a bad state and a bad open segment, one on each member."""
    for member in t.members:
        member.settings |= SCRUBBING
    first, second, third = t.begin()
    damage.flip(first.files(damage.VALUES)[0], damage.IN_VALUE_INDEX)
    damage.flip_content(second.files(damage.STATE), t.values[SMALL])
    damage.flip(third.files(damage.SEGMENTS)[-1], damage.IN_FIRST_RECORD)
    t.expect_repair(first, "value_file")
    t.expect_repair(second, "state")
    t.expect_repair(third, "log")
    t.finish()


def test_scrub_survives_restarts(t: Trial) -> None:
    """A member that never runs for a whole interval still scrubs."""
    *_, victim = t.begin()
    victim.stop()
    t.flip_value(victim, COLD)

    def is_repaired_in_a_short_run() -> bool:
        victim.kill()
        victim.start(log_scrub_interval="10s")
        t.settle()
        # The log of all runs, not the counter: a repair between the last poll and the kill would never be counted again.
        return bool(poll(lambda: "repaired damaged values" in victim.log.read_text(errors="replace"), 3, pause_s=0.5))

    until("the scrub finds the value", is_repaired_in_a_short_run, t.patience_s)
    t.finish()


def test_sole_voter(t: Trial) -> None:
    """The state and the log are repaired without another member."""
    member = t.use_one_member()
    member.settings |= SCRUBBING
    t.begin()
    damage.flip_content(member.files(damage.STATE), t.values[SMALL])
    member.lose_log_end()
    t.expect_repair(member, "state")
    t.expect_repair(member, "log")
    member.kill()
    member.start()
    t.finish()


def make_garbage(t: Trial, mebibytes: int) -> None:
    for _ in range(mebibytes):
        equal(t.members[0].request("PUT", "/v1/kv/garbage", os.urandom(1 << 20)).status // 100, 2)
    t.checkpoint()
    t.write({"garbage": b"gone"})
    t.compact()
    t.checkpoint()


@pytest.mark.long
def test_collection_repairs(t: Trial) -> None:
    """Collection meets a bad value, and completes with a good copy."""
    *_, victim = t.begin()
    t.flip_value(victim, COLD)
    damaged = victim.files(damage.VALUES)[0]
    t.until("the file is collected", lambda: make_garbage(t, 8) or not damaged.exists())
    t.expect_repair(victim, "value", "value_file")
    t.finish()


@pytest.mark.long
def test_collection_leaves_out(t: Trial) -> None:
    """Without a good copy, collection does not copy the file again in every round."""
    member = t.use_one_member()
    # The scrub would count failed reads too.
    member.settings["log_scrub_interval"] = "0"
    t.begin()
    t.flip_value(member, COLD)
    t.until("collection meets the value", lambda: make_garbage(t, 8) or member.metric("storage_value_read_failures_total"))
    for _ in range(12):
        make_garbage(t, 8)
        time.sleep(1)
    if (failures := member.metric("storage_value_read_failures_total")) > 3:
        raise Failed(f"the bad value was read {failures:.0f} times")
    equal(member.get(OTHER_COLD), (200, t.values[OTHER_COLD]))


def test_one_percent_everywhere(t: Trial) -> None:
    """1% of the values are bad on every member, each on two. All reads succeed, and all files heal."""
    t.use_etcd()
    t.begin()
    t.fill("many", 1060, 600, batch=100)
    t.checkpoint()
    large = [key for key, value in t.values.items() if len(value) >= 600]
    chosen = large[::60][:len(large) * 3 // 200]
    for number, key in enumerate(chosen):
        t.flip_value(t.members[number % 3], key)
        t.flip_value(t.members[number % 3 - 1], key)
    for member in t.members:
        for key in chosen[:6]:
            equal(member.get(key), (200, t.values[key]))
        t.check_values(member)
    t.finish()


def test_backup_repairs(t: Trial) -> None:
    """A backup from a member with a bad value has the good one."""
    *_, victim = t.begin()
    t.flip_value(victim, COLD)
    t.cli("snapshot", "save", t.folder / "backup", at=[victim])
    copy = t.new_node("copy")
    t.cli("snapshot", "restore", t.folder / "backup", "--data-dir", copy.dir, "--name", copy.name)
    copy.start()
    t.until("the copy is ready", copy.is_ready)
    t.check_values(copy)
    t.finish()


def test_no_good_copy(t: Trial) -> None:
    """Only that key fails. The error names it and the way out, which works."""
    for member in t.begin():
        t.flip_value(member, COLD)
    for member in t.members:
        response = member.get(COLD)
        equal(response.status // 100, 5)
        mentions(response.body.decode(), COLD, "backup|[Ww]rite .*again")
        equal(member.get(OTHER_COLD), (200, t.values[OTHER_COLD]))
        t.expect_finding("value_damaged", member)
        equal(member.metric("storage_damaged_values"), 1)
    t.settle()
    t.write({COLD: os.urandom(4096)})
    t.compact()
    # Not `finish`: `debug verify` reports the compacted value until its file is collected.
    t.check_sound()
    equal(t.replaced(), [])
    t.cli("snapshot", "save", t.folder / "backup")


def test_next_endpoint(t: Trial) -> None:
    """`get`, `list` and `snapshot save` try the next endpoint when a member fails them."""
    victim = t.members[0]
    victim.settings["auto_repair"] = "false"
    t.begin()
    # Late in the order of keys, so that the failure comes after some output.
    key = "large/0100"
    t.flip_value(victim, key)
    equal(victim.get(key).status // 100, 5)
    equal(t.cli("get", key), t.values[key])
    equal([json.loads(line)["key"] for line in t.cli("list", "-o", "json").splitlines()], sorted(t.values))
    t.cli("snapshot", "save", t.folder / "backup")
    t.cli("snapshot", "inspect", t.folder / "backup")
