"""Actions with the archive: archivers come and go, the store is damaged, and the past is read and restored."""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from random import Random

from . import backups, disks, points
from .archiver import Archiver, Claim, Window
from .cluster import Backup, Cluster
from .command import kill_soon
from .history import SECOND_US, now_us
from .store import BASE, LOG
from .verdict import Promise, Violation, note


def launch(cluster: Cluster, archiver: Archiver, random: Random, interval: str = "300ms", base_interval: str = "24h") -> None:
    endpoints = random.sample(cluster.members, len(cluster.members))
    schedule = [f"--interval={interval}", f"--base-interval={base_interval}"]
    note(f"  start {archiver} for {endpoints}, with {' '.join(schedule)}")
    archiver.start(cluster.program, endpoints, f"--to={cluster.archive.store.url}", *schedule)


def pick(cluster: Cluster, random: Random) -> Archiver:
    """Returns a running archiver that knows a sound member."""
    archiver = random.choice(cluster.archive.running() or cluster.archive.archivers[:1])
    if not set(archiver.endpoints) & set(cluster.sound()):
        archiver.kill()
    if not archiver.process:
        launch(cluster, archiver, random)
    return archiver


def catch_up(cluster: Cluster, archiver: Archiver) -> Claim:
    """Waits until an archiver's window includes the last write."""
    archive = cluster.archive

    def current_window() -> Window | None:
        if not (window := archiver.window()):
            return None
        last = cluster.history.writes[-1]
        if last.sent_us < window.since_us <= now_us():
            for _ in range(3):
                cluster.client.put_new_key()
        return window if window.covers(last.sent_us, last.acknowledged_us) else None

    window = cluster.until(f"{archiver} reports that the last write can be restored", current_window)
    # Not from the gauge: the window may rest on a timeline that the other archiver has just begun.
    names = " ".join(archive.store.names(cluster.history.cluster_id, LOG))
    claim = Claim(cluster.client.eras[-1], max(map(int, re.findall(r"-t(\d+)\.", names)), default=1), window)
    note(f"  {archiver} vouches for {(window.until_us - window.since_us) // SECOND_US} s of timeline {claim.timeline}")
    if not archiver.may_be_stale:
        archive.claims.append(claim)
    archive.store.copy()
    return claim


def lasting_claim(cluster: Cluster, random: Random) -> Claim:
    """Catches up with an archiver that has started after the last damage."""
    for archiver in cluster.archive.running():
        if archiver.may_be_stale:
            archiver.kill()
    return catch_up(cluster, pick(cluster, random))


def check_window(cluster: Cluster, archiver: Archiver, random: Random) -> None:
    """Reads both ends of an archiver's window."""

    def is_true() -> bool:
        claim = catch_up(cluster, archiver)
        writes = points.claimed_writes(claim)
        for write in (writes[-1], writes[0]):
            point = random.choice(points.claimed(cluster, claim, write))
            if not archiver.may_be_stale:
                points.demand(cluster, point, Promise.METRICS)
            elif points.read(cluster, point):
                return False
        return True

    cluster.until(f"{archiver} has noticed the damage, and repaired it", is_true)


def check_past(cluster: Cluster, random: Random) -> None:
    """Reads points that were vouched for, last and at any time, and points anywhere."""
    claims = cluster.archive.claims
    for claim in dict.fromkeys([claims[-1], random.choice(claims)] if claims else []):
        for point in points.claimed(cluster, claim, random.choice(points.claimed_writes(claim))):
            points.demand(cluster, point, Promise.METRICS)
    eras = cluster.client.eras
    for era in (eras[-1], random.choice(eras)):
        points.read(cluster, points.anywhere(cluster, era, random))


def start(cluster: Cluster, random: Random) -> None:
    check_window(cluster, pick(cluster, random), random)


def start_second(cluster: Cluster, random: Random) -> None:
    first = pick(cluster, random)
    second = next(archiver for archiver in cluster.archive.archivers if archiver is not first)
    with cluster.client.writing():
        second.kill()
        launch(cluster, second, random)
        cluster.until(f"{second} uploads", lambda: second.metrics().get("log_bytes_total"))
    check_window(cluster, random.choice([first, second]), random)


def kill(cluster: Cluster, random: Random) -> None:
    """Kills an archiver at work, and its successor as that starts. It may stay away for the next steps."""
    archiver = pick(cluster, random)
    with cluster.client.writing():
        time.sleep(random.random() * 0.3)
        note(f"  kill {archiver}")
        archiver.kill()
        launch(cluster, archiver, random)
        process = archiver.release()
        kill_soon(process, random)
        process.wait()
    check_past(cluster, random)
    if random.random() < 0.5:
        launch(cluster, archiver, random)


def terminate(cluster: Cluster, archiver: Archiver, loses_member: bool = False) -> bool:
    """Sends SIGTERM just after a write. Returns whether the exit code is 0, and then that write must be restorable."""
    # A process that has only just started has no signal handler yet.
    cluster.until(f"{archiver} has reached the cluster", lambda: archiver.metrics().get("timeline"))
    cluster.client.put_new_key()
    lost = [node for node in archiver.endpoints if node in cluster.sound()][:1] if loses_member else []
    note(f"  stop {archiver}{f' just after killing {lost}' if lost else ''}")
    for node in lost:
        cluster.kill(node)
    process = archiver.release()
    process.terminate()
    cluster.waiter.until(f"{archiver} exits after SIGTERM", lambda: process.poll() is not None)
    note(f"  it exits with {process.returncode}")
    if process.returncode == 0:
        points.demand(cluster, points.at_end(cluster.client.eras[-1]), Promise.EXIT_CODE)
    elif process.returncode != 1:
        raise Violation(Promise.EXIT_CODE, f"{archiver} exits with {process.returncode} after SIGTERM")
    for node in lost:
        cluster.start(node)
    cluster.converge()
    return process.returncode == 0


def stop_cleanly(cluster: Cluster, random: Random) -> None:
    """An archiver gives up ten seconds after SIGTERM, so a slow machine may need several attempts."""
    if terminate(cluster, pick(cluster, random)):
        return

    def catch_up_and_terminate() -> bool:
        archiver = pick(cluster, random)
        catch_up(cluster, archiver)
        return terminate(cluster, archiver)

    cluster.until("an archiver exits with 0 after SIGTERM", catch_up_and_terminate)


def stop(cluster: Cluster, random: Random) -> None:
    archiver = pick(cluster, random)
    if random.random() < 0.5:
        # So that nothing but the stop uploads the last write.
        cluster.archive.kill_archivers()
        launch(cluster, archiver, random, interval="1m")
    if not terminate(cluster, archiver, loses_member=random.random() < 0.5):
        stop_cleanly(cluster, random)


@contextmanager
def damaging(cluster: Cluster, random: Random) -> Iterator[None]:
    """Surrounds a fault of the store, which a running archiver or the next one must repair.

    The block must drop the claims that its fault voids.
    """
    archive = cluster.archive
    claim = catch_up(cluster, pick(cluster, random))
    if random.random() < 0.5:
        note("  kill the archivers")
        archive.kill_archivers()
    stops = random.random() < 0.3
    yield
    archive.last_damage_us = now_us()
    for archiver in archive.running():
        archiver.may_be_stale = True
    if stops and archive.running():
        terminate(cluster, pick(cluster, random))
    last = points.claimed_writes(claim)[-1]
    if claim in archive.claims:
        points.demand(cluster, random.choice(points.claimed(cluster, claim, last)), Promise.METRICS)
    else:
        points.read(cluster, points.at_revision(points.branches(cluster, claim.era), last.revision))
        if claim.era.is_timed(last):
            points.read(cluster, points.at_time([claim.era], last.acknowledged_us))
    check_past(cluster, random)
    check_window(cluster, pick(cluster, random), random)


def damage(cluster: Cluster, suffix: str, random: Random) -> str:
    """Damages an object of the current cluster, most often the newest, and returns its name."""
    store = cluster.archive.store
    verb = random.choice(["remove", "truncate", "flip a bit of"])
    names = [name for name in store.names(cluster.history.cluster_id, suffix) if store.get(name)]
    name = names[-1] if random.random() < 0.6 else random.choice(names)
    content = bytearray(store.get(name))
    offset = int(random.random() * len(content))
    note(f"  {verb} {name}{'' if verb == 'remove' else f' at byte {offset} of {len(content)}'}")
    if verb == "remove":
        store.remove(name)
    elif verb == "truncate":
        store.put(name, bytes(content[:offset]))
    else:
        content[offset] ^= 1 << random.randrange(8)
        store.put(name, bytes(content))
    return name


def is_of_other_cluster(cluster: Cluster, claim: Claim) -> bool:
    return claim.era.history.cluster_id != cluster.history.cluster_id


def add_base(cluster: Cluster, random: Random) -> None:
    """Has an archiver take another base, and kills it: its schedule would hide whether damage is repaired."""
    archiver = pick(cluster, random)
    window = catch_up(cluster, archiver).window
    archiver.kill()
    launch(cluster, archiver, random, base_interval="1s")
    cluster.until(f"{archiver} has taken another base",
                  lambda: archiver.metrics().get("base_timestamp_seconds", 0) * SECOND_US >= window.since_us)
    archiver.kill()
    cluster.client.write_some()


def taken_us(base: str) -> float:
    """When a base was saved, rounded down to the second."""
    return datetime.fromisoformat(base.removesuffix(BASE).rpartition("-")[2]).timestamp() * SECOND_US


def damage_base(cluster: Cluster, random: Random) -> None:
    archive = cluster.archive
    if random.random() < 0.6:
        add_base(cluster, random)
    with damaging(cluster, random):
        name = damage(cluster, BASE, random)
        bases = archive.store.names(name.rsplit("-", 2)[1], BASE)
        previous_us = max((taken_us(base) for base in bases if base < name), default=0)
        # Names are rounded down. But after damage, a window that begins within that second may rest on the base that repaired it.
        if archive.last_damage_us < previous_us:
            previous_us += SECOND_US
        # A window needs only its first base: a restore must go around a later one. It begins with that base's last
        # entry, which can be older than the base's name.
        archive.claims = [claim for claim in archive.claims
                          if is_of_other_cluster(cluster, claim) or claim.window.since_us <= previous_us]


def damage_log(cluster: Cluster, random: Random) -> None:
    archive = cluster.archive
    with damaging(cluster, random):
        damage(cluster, LOG, random)
        archive.claims = [claim for claim in archive.claims if is_of_other_cluster(cluster, claim)]


def put_store_back(cluster: Cluster, random: Random) -> None:
    archive = cluster.archive
    if not archive.store.copies:
        catch_up(cluster, pick(cluster, random))
        cluster.client.write_some()
    copy = random.choice(archive.store.copies)
    with damaging(cluster, random):
        note(f"  put the store back to {copy}")
        archive.store.put_back(copy)
        archive.claims.clear()


def read(cluster: Cluster, random: Random) -> None:
    era = cluster.client.eras[-1]
    eras = points.branches(cluster, era)
    # First what the archive may not have yet, and what it cannot have.
    if era.is_timed(era.history.writes[-1]):
        points.read(cluster, points.at_time([era], now_us()))
    points.read(cluster, points.at_time([era], now_us() + 86_400 * SECOND_US)._replace(outcomes=[]))
    points.read(cluster, points.at_revision(eras, max(each.history.revision for each in eras) + 1))
    check_window(cluster, pick(cluster, random), random)
    check_past(cluster, random)


def branch(cluster: Cluster, random: Random) -> None:
    """Puts all volumes back to before a write that is archived. Both histories must be restorable."""
    disks.copy(cluster, random)
    cluster.client.write_some()
    abandoned = lasting_claim(cluster, random)
    if random.random() < 0.3:
        note("  kill the archivers")
        cluster.archive.kill_archivers()
    disks.put_all_back_to(cluster, len(cluster.cluster_copies) - 1)
    cluster.client.write_some()
    read(cluster, random)
    for point in points.claimed(cluster, abandoned, points.claimed_writes(abandoned)[-1]):
        points.demand(cluster, point, Promise.METRICS)


def restore(cluster: Cluster, random: Random) -> None:
    """Replaces the cluster with the end of its archive, or with any point that was vouched for."""
    archive = cluster.archive
    if random.random() < 0.3:
        stop_cleanly(cluster, random)
        point = points.at_end(cluster.client.eras[-1])
    else:
        lasting_claim(cluster, random)
        point = random.choice([point for claim in archive.claims
                               for point in points.claimed(cluster, claim, random.choice(points.claimed_writes(claim)))])
    backups.restore_from(cluster, Backup(archive.store.url, point.outcomes[0], backups.RESTORE, point.options), random)
