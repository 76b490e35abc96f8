"""Disks that are full, or that fail a call."""

import contextlib
import ctypes
import errno
import itertools
import os
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import damage
from harness.commands import output
from harness.faults import Unsupported, require
from harness.wait import poll, repeating, until

from .member import Member
from .test_guards import HARMS, expect_refusal
from .trial import COLD, DATA_DAMAGED, DISK_FAILED, SCRUBBING, Trial, equal, mentions

MIB = 1 << 20
CLONE_NEWNS = 0x20000


def mount_tmpfs(t: Trial, path: Path, options: str = "size=256M") -> None:
    """Mounts a disk that only this thread and the processes that it starts later can see."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise Unsupported(f"needs root, for a mount namespace: {os.strerror(ctypes.get_errno())}")
    output("mount", "--make-rprivate", "/")
    output("mount", "-t", "tmpfs", "-o", options, "damage", path)
    t.cleanup.callback(output, "umount", "--lazy", path)


def fill(disk: Path, left_bytes: int = 0) -> Path:
    """Takes the free space, and returns the file that has it."""
    filler = disk / "filler"
    with filler.open("ab", buffering=0) as file:
        while (excess := shutil.disk_usage(disk).free - left_bytes) > 0:
            try:
                file.write(bytes(min(excess, MIB)))
            except OSError as error:
                equal(error.errno, errno.ENOSPC)
    return filler


def write_until_disk_fails(t: Trial, victim: Member) -> None:
    # Out of the trial's sight, since it is meant to exit.
    t.members.remove(victim)
    rounds = itertools.count()
    t.until(f"{victim} exits", lambda: t.fill(f"round-{next(rounds)}", 300, 300, batch=100) or victim.exit_code() is not None)
    victim.exits_with(DISK_FAILED)
    t.members.append(victim)


@pytest.mark.long
def test_failed_flush(t: Trial) -> None:
    """A flush of sled fails, the member restarts, and later the page cache is lost."""
    t.use_wal_dir()
    victim = t.members[-1]
    pool = t.folder / "pool"
    pool.mkdir()
    mount_tmpfs(t, pool, "size=300M")
    image = pool / "image"
    output("truncate", "--size=256M", image)
    require("mkfs.ext4", "mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", image)
    output("fallocate", "--length=256M", image)
    require("a loop device", "mount", "-o", "loop", image, victim.volume)
    t.cleanup.callback(output, "umount", "--lazy", victim.volume)
    t.begin()
    # A snapshot would replace the state, and hide the damage.
    for member in t.members[:-1]:
        member.stop()
        member.start(trailing_entries="10000")
        t.settle()
    # The volume becomes thin. Its metadata keeps its blocks, so only new data fails when the pool is full.
    require("fstrim", "fstrim", victim.volume)
    filler = fill(pool)
    write_until_disk_fails(t, victim)
    filler.unlink()
    victim.start()
    t.check_sound()
    t.fill("later", 2000, 300, batch=100)
    t.checkpoint()
    victim.stop()
    output("umount", victim.volume)
    output("mount", "-o", "loop", image, victim.volume)
    t.cli("debug", "verify", victim.dir)
    victim.start()
    t.finish()


def test_failed_write_in_sled(t: Trial) -> None:
    """A write error in sled ends the process, instead of leaving a flush waiting."""
    victim = t.members[-1]
    victim.intercept_disk()
    t.begin()
    with victim.failing("write", damage.STATE, errno.EIO):
        write_until_disk_fails(t, victim)
    victim.start()
    t.finish()


def test_failed_checkpoint_at_needed_voter(t: Trial) -> None:
    """A member that the quorum needs keeps voting, and uses its state again once the errors end."""
    _, absent, victim = t.members
    victim.intercept_disk()
    t.begin()
    absent.stop()
    with victim.failing("write", "data/state-*", errno.EIO):
        t.fill("first", 20, 300)
        t.expect_finding("repair_blocked", victim)
        t.fill("meanwhile", 20, 300)
    t.checkpoint()
    absent.start()
    t.finish()
    equal(victim.set_aside(), [])


def test_failed_snapshot_at_needed_voter(t: Trial) -> None:
    """The same for a snapshot that cannot be written. Meanwhile the member sends its clients away."""
    _, absent, victim = t.begin()
    absent.stop()
    victim.stop()
    victim.lose_state()
    victim.intercept_disk()
    with victim.failing("write", "data/fetched/values/*", errno.EIO):
        victim.start()
        t.expect_finding("repair_blocked", victim)
        t.fill("meanwhile", 20, 300)
        mentions(victim.request("PUT", "/v1/kv/refused", b"").body.decode(), "member_unfit")
    t.expect_repair(victim, "snapshot")
    absent.start()
    t.finish()


def test_failed_flushes_across_a_restart(t: Trial) -> None:
    """sled panics if it is closed while flushes fail. The member still exits with its code, then votes, and keeps its state."""
    _, absent, victim = t.members
    victim.intercept_disk()
    t.begin()
    absent.stop()
    with victim.failing("flush", "data/state-*", errno.EIO):
        t.fill("first", 20, 300)
        t.expect_finding("repair_blocked", victim)
        victim.process.terminate()
        victim.exits_with(DISK_FAILED)
        victim.start()
        t.until("a snapshot is refused", lambda: "is discarded" in victim.output())
        t.fill("meanwhile", 20, 300)
        equal(victim.set_aside(), [])
    absent.start()
    t.check_sound()


def test_user_quota(t: Trial) -> None:
    """A disk that refuses allocations is low, although it shows free space."""
    victim = t.members[-1]
    victim.intercept_disk()
    t.begin()
    with victim.failing("allocate", "data/values/*", errno.EDQUOT):
        t.fill("first", 8, MIB // 4, batch=1)
        t.expect_finding("disk_low", victim)
        t.fill("meanwhile", 20)
        equal(victim.status()["last_log_index"] < t.members[0].status()["last_log_index"], True)
    t.finish()


def test_no_fallocate(t: Trial) -> None:
    """A member works where fallocate returns ENOSYS."""
    member = t.use_one_member()
    member.intercept_disk()
    member.settings["log_segment_bytes"] = "1MiB"
    with member.failing("allocate", "data/wal/*", errno.ENOSYS) as hit:
        member.start()
        # Only segments for large records are allocated.
        t.until("a segment is allocated", lambda: t.fill("large", 4, MIB // 8, batch=1) or hit.exists())
        t.fill("large", 16, MIB // 8, batch=1)
        t.finish()
    equal(os.strerror(errno.ENOSYS) in member.output(), False)


def test_no_rename_exchange(t: Trial) -> None:
    """A member rewrites its identity where directories cannot be exchanged, as on NFS."""
    require("strace", "strace", "--output=/dev/null", "true")
    member = t.use_one_member()
    member.settings |= SCRUBBING
    # With -D, the member stays the child that the trial signals.
    member.wrapper = ["strace", "-D", "-f", "-qq", "--seccomp-bpf", "--output=/dev/null",
                      "--trace=renameat2", "--inject=renameat2:error=EINVAL"]
    t.begin()
    identity = member.dir / "data/sled"
    (identity / "conf").unlink()
    t.until("the identity is written again", (identity / "conf").exists)
    t.check_sound()
    # This is what a crash between the two renames leaves.
    member.stop()
    shutil.copytree(identity, identity.with_suffix(".whole"))
    identity.rename(identity.with_suffix(".new"))
    member.start()
    t.finish()


def test_unreadable_state_at_start(t: Trial) -> None:
    """A block that gives EIO at every read, as a changed one does on ZFS, is damage."""
    *_, victim = t.begin()
    victim.stop()
    victim.intercept_disk()
    [state] = victim.files(damage.STATE)
    with victim.failing("read", str(state.relative_to(victim.dir)), errno.EIO):
        victim.start()
        t.expect_repair(victim, "snapshot")
        t.finish()


@contextlib.contextmanager
def all_started_unreadable(t: Trial) -> Iterator[None]:
    for member in t.begin():
        member.kill()
        member.intercept_disk()
    with contextlib.ExitStack() as errors:
        for member in t.members:
            errors.enter_context(member.failing("read", damage.STATE, errno.EIO))
            member.start()
        t.until("all run without a state", lambda: all(("state_damaged", each.name) in each.findings() for each in t.members))
        yield


def test_read_errors_at_all_starts(t: Trial) -> None:
    """Shared storage fails while all members start. Each uses its state once it works again."""
    # A member that hears of another's state first takes a snapshot instead, so only one runs at a time.
    with all_started_unreadable(t):
        for member in t.members:
            member.pause()
    for member in t.members:
        member.resume()
        t.until(f"{member} starts with its state", lambda member=member: "can be read again" in member.output())
        member.pause()
    for member in t.members:
        member.resume()
    t.finish()
    equal([member.set_aside() for member in t.members], [[], [], []])


def test_read_errors_end_for_all(t: Trial) -> None:
    """The same, but the members race: the first uses its state, and the others theirs or its snapshot."""
    with all_started_unreadable(t):
        pass
    t.finish()


@pytest.mark.long
def test_no_free_inodes(t: Trial) -> None:
    """A disk without inodes counts as low, and the member goes on when some are free."""
    victim = t.members[-1]
    mount_tmpfs(t, victim.volume, "size=256M,nr_inodes=5000")
    t.begin()
    hoard = victim.volume / "hoard"
    hoard.mkdir()
    numbers = itertools.count()

    def take_inodes() -> None:
        with contextlib.suppress(OSError):
            for number in numbers:
                (hoard / str(number)).touch()

    # The member frees some by trimming its log.
    with repeating(take_inodes, 0.1):
        time.sleep(3)
        t.expect_finding("disk_low", victim)
        t.fill("meanwhile", 100)
        time.sleep(3)
    shutil.rmtree(hoard)
    t.finish()


@pytest.mark.long
def test_snapshot_does_not_fit(t: Trial) -> None:
    """A lagging member has room for the leader's state, but not next to its own."""
    victim = t.members[-1]
    mount_tmpfs(t, victim.volume)
    t.begin()
    t.fill_bulk(40)
    t.checkpoint()
    victim.stop()
    t.leave_behind()
    fill(victim.volume, 36 * MIB)
    victim.start()
    t.settle()
    t.expect_repair(victim, "snapshot")
    t.finish()


@pytest.mark.long
def test_no_room_for_two_copies(t: Trial) -> None:
    """Damaged data is not deleted to make room for its replacement."""
    victim = t.members[-1]
    mount_tmpfs(t, victim.volume)
    t.begin()
    t.fill_bulk(40)
    t.checkpoint()
    victim.stop()
    victim.lose_log_end()
    filler = fill(victim.volume, 30 * MIB)
    expect_refusal([victim], "space|room")
    t.expect_finding("repair_blocked", victim)
    filler.unlink()
    victim.start()
    t.finish(replaced=victim)


@pytest.mark.long
def test_no_room_for_a_new_log(t: Trial) -> None:
    """A replacement that has room for the state, but not for the log too, changes nothing."""
    victim = t.members[-1]
    mount_tmpfs(t, victim.volume)
    t.begin()
    victim.stop()
    victim.lose_log_end()
    victim.settings |= {"log_segment_bytes": "16MiB", "disk_reserve": "48MiB"}
    filler = fill(victim.volume, 60 * MIB)
    expect_refusal([victim], "space|room")
    filler.unlink()
    victim.start()
    t.finish(replaced=victim)


@pytest.mark.long
@pytest.mark.parametrize("kind", HARMS, ids="full_disk/{}".format)
def test_full_disk(kind: str, t: Trial) -> None:
    """A repair meets a full disk, and ends when there is room."""
    victim = t.members[-1]
    victim.settings |= SCRUBBING
    mount_tmpfs(t, victim.volume)
    t.begin()
    if kind in ("snapshot", "replacement"):
        victim.stop()
        HARMS[kind](victim)
        victim.start()
        # The disk fills after the guards have seen room.
        until("the data is set aside", victim.set_aside, t.patience_s, pause_s=0.001, check=t.check_alive)
        filler = fill(victim.volume)
    else:
        fill(victim.volume)
        # A member on a full disk drops its older segments anyway.
        (HARMS | {"log": Member.lose_log_end})[kind](victim)
        filler = fill(victim.volume)
        equal(victim.get(COLD), (200, t.values[COLD]))
    poll(victim.exit_code, 10)
    filler.unlink()
    # A disk that is full to the last byte may end the process.
    if poll(victim.exit_code, 2) in (DATA_DAMAGED, DISK_FAILED):
        victim.kill()
        victim.start()
    t.expect_scrub(victim)
    t.finish(replaced=victim if kind == "replacement" else None)
