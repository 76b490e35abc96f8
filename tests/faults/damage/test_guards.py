"""Repairs that must not happen, and repairs that are killed."""

import itertools
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from harness import Failed, damage

from .member import Member
from .trial import COLD, DATA_DAMAGED, SCRUBBING, SMALL, Trial, equal, mentions

WAY_OUT = "repair-blocked|recover|[Rr]eplace|[Mm]ove "


def contents(member: Member) -> dict[Path, bytes]:
    """Returns the log and the values. sled's files change whenever they are opened."""
    return {path: path.read_bytes() for path in member.files(damage.SEGMENTS) + member.files(damage.VALUES)}


def expect_refusal(members: list[Member], *patterns: str) -> None:
    """Starts these members. Each must exit with code 3 and such a message, and leave its data as it was."""
    before = {member: (member.set_aside(), contents(member)) for member in members}
    for member in members:
        member.start()
    for member in members:
        mentions(member.exits_with(DATA_DAMAGED), *patterns)
        if (member.set_aside(), contents(member)) != before[member]:
            raise Failed(f"{member} has changed or moved its data")


def voter_ids(member: Member) -> set[str]:
    return {voter["node_id"] for voter in member.status()["voters"]}


def test_two_damaged_logs(t: Trial) -> None:
    """Nothing is moved, and the message says what to do. A recovery then keeps all values."""
    survivor, *victims = t.begin()
    for member in victims:
        member.kill()
        member.lose_log_end()
    expect_refusal(victims, "majority", "recover")
    equal(voter_ids(survivor), set(t.ids.values()))
    survivor.kill()
    t.cli("recover", "--data-dir", survivor.dir, "--yes")
    survivor.start()
    t.until("the survivor serves without the nodes that it lists", lambda: survivor.get(COLD).status == 200)
    for member in victims:
        shutil.rmtree(member.dir)
        member.start()
    t.check_sound()


@pytest.mark.long
def test_other_member_down(t: Trial) -> None:
    """A member without a state completes the quorum while another is down, and gets a snapshot."""
    _, absent, victim = t.begin()
    absent.stop()
    victim.stop()
    victim.lose_state()
    victim.start()
    t.write({"quorum": b"is back"})
    t.expect_repair(victim, "snapshot")
    absent.start()
    t.finish()


@pytest.mark.long
def test_wal_dir_missing(t: Trial) -> None:
    """A log whose disk is not mounted is no reason for a replacement."""
    t.use_wal_dir()
    *_, victim = t.begin()
    victim.stop()
    log = (victim.dir / "data/wal").resolve()
    unmounted = log.rename(t.folder / "unmounted")
    victim.start()
    victim.exits_with(DATA_DAMAGED)
    unmounted.rename(log)
    victim.start()
    t.finish()


def exceed_limit(t: Trial, harm: Callable[[Member], None], allowed: int) -> None:
    """Harms the last member once more than it may be repaired, and leaves it stopped."""
    *_, victim = t.begin()
    for _ in range(allowed):
        victim.stop()
        harm(victim)
        victim.start()
        t.check_sound()
        t.fill("more", 30)
        t.checkpoint()
    victim.stop()
    harm(victim)


def test_one_replacement_a_day(t: Trial) -> None:
    """A second replacement is refused, and the others report that."""
    exceed_limit(t, Member.lose_log_end, 1)
    leader, _, victim = t.members
    voters = voter_ids(leader)
    expect_refusal([victim], "already", WAY_OUT)
    t.expect_finding("repair_blocked", victim)
    equal(voter_ids(leader), voters)


@pytest.mark.long
def test_three_snapshots_a_day(t: Trial) -> None:
    """A fourth snapshot is refused, and all report that. The member still votes."""
    exceed_limit(t, Member.lose_state, 3)
    _, absent, victim = t.members
    victim.start()
    t.expect_finding("repair_blocked", victim)
    absent.stop()
    t.write({"quorum": b"is kept"})
    equal(victim.is_ready(), False)
    t.expect_finding("repair_blocked", victim)


def test_repair_turned_off(t: Trial) -> None:
    """With --auto-repair=false, damage is only reported, until an entry or a start needs the data."""
    victim = t.members[-1]
    victim.settings |= SCRUBBING
    victim.flags.append("--auto-repair=false")
    t.begin()
    t.flip_value(victim, COLD)
    equal(victim.get(COLD).status // 100, 5)
    t.expect_finding("value_damaged", victim)
    damage.flip(victim.files(damage.SEGMENTS)[-1], damage.IN_FIRST_RECORD)
    t.expect_finding("log_damaged", victim)
    damage.flip_content(victim.files(damage.STATE), t.values[SMALL])
    t.expect_finding("state_damaged", victim)
    equal(victim.repairs(), set())
    t.compare(COLD)
    victim.exits_with(DATA_DAMAGED)
    expect_refusal([victim])
    equal(victim.set_aside(), [])


def flip_old_record(member: Member) -> None:
    damage.flip(member.files(damage.SEGMENTS)[-2], damage.IN_FIRST_RECORD)


def truncate_value_files(member: Member) -> None:
    """A killed repair can leave a file that holds nothing in use, so harming only the first may need no repair."""
    for path in member.files(damage.VALUES):
        damage.truncate(path)


HARMS: dict[str, Callable[[Member], None]] = {
    "replacement": Member.lose_log_end,
    "snapshot": Member.lose_state,
    "state": Member.lose_state,
    "value_file": truncate_value_files,
    "log": flip_old_record,
}


def kill_at_flush(t: Trial, victim: Member, number: int, begin: Callable[[], None], is_done: Callable[[], object]) -> bool:
    """Kills the member at that flush after `begin`. Returns False if it was done before."""
    with victim.hanging(number) as hit:
        begin()
        t.until(f"the repair ends or reaches flush {number}", lambda: hit.exists() or is_done())
        victim.kill()
        return hit.exists()


@pytest.mark.parametrize("kind", ["replacement", "snapshot"], ids="crash_loop/{}".format)
def test_killed_again_and_again(kind: str, t: Trial) -> None:
    """One repair is killed later at each start."""
    *_, victim = t.begin()
    victim.stop()
    victim.intercept_disk()
    HARMS[kind](victim)
    for number in itertools.count(0, 3):
        t.write({f"meanwhile/{number}": b"written"})
        if not kill_at_flush(t, victim, number, victim.start, victim.is_ready):
            break
    victim.start()
    t.finish(replaced=victim if kind == "replacement" else None)


@pytest.mark.long
@pytest.mark.parametrize("kind", HARMS, ids="killed/{}".format)
def test_killed_at_each_flush(kind: str, t: Trial) -> None:
    """For each of its flushes, a repair is killed there."""
    victim = t.members[-1]
    victim.intercept_disk()
    t.begin()
    harm = partial(HARMS[kind], victim)
    for number in itertools.count(0, t.stride):
        victim.stop()
        t.cli("debug", "verify", victim.dir)
        # Resets the daily limits.
        (victim.dir / "data/repairs").unlink(missing_ok=True)
        for name in victim.set_aside():
            shutil.rmtree(victim.dir / name)
        if kind == "state":
            victim.start(**SCRUBBING)
            t.settle()
        else:
            harm()
        begin = harm if kind == "state" else victim.start
        was_killed = kill_at_flush(t, victim, number, begin, lambda: victim.is_ready() and kind in victim.repairs())
        victim.start()
        t.check_sound()
        if kind == "replacement":
            equal(t.replaced(), [victim])
            victim.files("data.damaged/values/*")
            t.ids[victim] = victim.status()["node_id"]
        if not was_killed:
            break
        # The next round needs two segments. Small values keep the value files small.
        t.fill("more", 300, 400, batch=100)
        t.compact()
        t.checkpoint()
    print(f"killed/{kind}: {number // t.stride} points", flush=True)
    t.finish()
