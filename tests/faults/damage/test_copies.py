"""Earlier copies of a directory, and restored copies of the cluster."""

import shutil
import time
from pathlib import Path

from harness import Failed
from harness.wait import poll

from .member import Member
from .trial import COLD, Trial, equal

# Longer than a node's inquiry at its start and an election.
OBSERVATION_S = 6


def stop_and_copy(t: Trial, member: Member) -> Path:
    member.stop()
    return shutil.copytree(member.dir, t.folder / "copy")


def put_back(member: Member, copy: Path) -> None:
    shutil.rmtree(member.dir)
    copy.rename(member.dir)


def test_old_copy_waits(t: Trial) -> None:
    """A cluster of one grows. A copy from before that starts first, and waits for a listed member."""
    first, *others = t.members
    t.use_one_member()
    t.begin()
    copy = stop_and_copy(t, first)
    t.members += others
    first.listed += others
    for member in t.members:
        member.start()
    t.settle()
    t.write({COLD: b"new"})
    t.checkpoint()
    for member in t.members:
        member.kill()

    put_back(first, copy)
    first.start()
    t.until("the copy responds", first.status)
    if poll(first.is_ready, OBSERVATION_S):
        raise Failed("the old copy is ready")
    equal(first.request("GET", f"/v1/kv/{COLD}?timeout=1s").status // 100, 5)
    equal(first.request("PUT", "/v1/kv/lost?timeout=1s", b"value").status // 100, 5)
    # Another node under a member's name waits for --replace-after.
    for member in others:
        member.start(replace_after="2s")
    t.finish(replaced=first)


def test_restored_copy_asks_first(t: Trial) -> None:
    """A restored sole voter grows. An earlier copy of it waits for a listed member that is up, and slow to answer."""
    first, slow, absent = t.members
    t.use_one_member()
    t.begin()
    t.cli("snapshot", "save", t.folder / "backup")
    first.stop()
    shutil.rmtree(first.dir)
    t.cli("snapshot", "restore", t.folder / "backup", "--data-dir", first.dir, "--name", first.name)
    first.listed += [slow, absent]
    first.start()
    t.settle()
    copy = stop_and_copy(t, first)
    t.members += [slow, absent]
    for member in t.members:
        member.start()
    t.settle()
    t.ids = {member: member.status()["node_id"] for member in t.members}
    t.write({COLD: b"new"})
    t.checkpoint()
    first.kill()
    absent.kill()

    put_back(first, copy)
    slow.pause()
    first.start()
    t.until("the copy responds", first.status)
    if poll(lambda: first.request("GET", f"/v1/kv/{COLD}?timeout=1s").status == 200, OBSERVATION_S):
        raise Failed("the old copy serves")
    slow.resume()
    absent.start()
    t.until("the copy has made way", t.replaced)
    t.finish(replaced=first)


def test_earlier_copy_is_replaced(t: Trial) -> None:
    """A member that has forgotten acknowledged entries rejoins under a new ID."""
    *_, victim = t.begin()
    copy = stop_and_copy(t, victim)
    victim.start()
    t.fill("later", 20)
    t.check_sound()
    victim.stop()
    put_back(victim, copy)
    victim.start()
    t.expect_repair(victim, "replacement")
    t.finish(replaced=victim)


def test_restore_drill(t: Trial) -> None:
    """A restored copy at a removed member's address, which is still listed, does not stop the cluster."""
    _, follower, drill = t.begin()
    t.cli("snapshot", "save", t.folder / "backup")
    drill.stop()
    t.members.remove(drill)
    t.cli("member", "remove", t.ids.pop(drill))
    t.settle()
    shutil.rmtree(drill.dir)
    t.cli("snapshot", "restore", t.folder / "backup", "--data-dir", drill.dir, "--name", drill.name)
    drill.listed = [drill]
    drill.start()
    t.until("the copy is ready", drill.is_ready)
    time.sleep(OBSERVATION_S)
    t.check_sound()
    follower.stop()
    follower.start()
    t.finish()
    equal(drill.get(COLD), (200, t.values[COLD]))
