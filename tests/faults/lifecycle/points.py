"""Points in the clusters' past, and the check that the archive gives exactly the state there, or an error."""

import json
from datetime import UTC, datetime, timedelta
from random import Random
from typing import NamedTuple

from .archiver import Claim
from .client import EXCESS
from .cluster import Cluster
from .history import Era, History, Row, State, Write, checksum_of, difference
from .verdict import Promise, Violation, note

EPOCH = datetime.fromtimestamp(0, UTC)


class Point(NamedTuple):
    # What selects it in `export` and `snapshot restore`.
    options: tuple[str, ...]
    # The histories whose last state is right. There are several if a write was under way, and none if only an error is.
    outcomes: list[History]

    def __str__(self) -> str:
        return " ".join(self.options)


def select(era: Era, *options: str) -> tuple[str, ...]:
    return (f"--cluster={era.history.cluster_id}", *options)


def at_end(era: Era) -> Point:
    return Point(select(era), [era.history.until(era.history.revision)])


def at_revision(eras: list[Era], revision: int, *options: str) -> Point:
    outcomes = [era.history.until(revision) for era in eras if revision <= era.history.revision]
    return Point(select(eras[0], f"--to-revision={revision}", *options), outcomes)


def at_time(eras: list[Era], time_us: int) -> Point:
    option = f"--to-time={EPOCH + timedelta(microseconds=time_us):%Y-%m-%dT%H:%M:%S.%fZ}"
    return Point(select(eras[0], option), [outcome for era in eras for outcome in era.history.possible_at(time_us)])


def branches(cluster: Cluster, era: Era) -> list[Era]:
    """Returns all eras with the same cluster ID, oldest first. There are several if all volumes were put back."""
    return [each for each in cluster.client.eras if each.history.cluster_id == era.history.cluster_id]


def own_writes(era: Era) -> list[Write]:
    """Returns the writes that can be targets. A cluster that is restored with keys below EXCESS may be unable to write."""
    return [write for write in era.history.writes if write.sent_us >= era.began_us and not write.key.startswith(EXCESS)]


def claimed_writes(claim: Claim) -> list[Write]:
    return [write for write in own_writes(claim.era) if claim.window.covers(write.sent_us, write.acknowledged_us)]


def claimed(cluster: Cluster, claim: Claim, write: Write) -> list[Point]:
    """Returns the ways to ask for the state after a claimed write. Each must succeed, and has one outcome."""
    era = claim.era
    eras = branches(cluster, era)
    found = [at_time([era], write.acknowledged_us)] if era.is_timed(write) else []
    # A rollback that coincides with a gap starts no timeline, and then nothing selects the abandoned revision.
    branched = [other.era for other in cluster.archive.claims if other.timeline > claim.timeline]
    if len(eras) == 1:
        found.append(at_revision([era], write.revision))
    elif era is eras[-1] or eras[eras.index(era) + 1] in branched:
        found.append(at_revision([era], write.revision, f"--timeline={claim.timeline}"))
    return found


def anywhere(cluster: Cluster, era: Era, random: Random) -> Point:
    """Draws a point that the archive need not reach.

    Writes that were rolled back may have left no trace in it, so the history that has replaced them is right too.
    """
    eras = branches(cluster, era)
    writes = own_writes(era)
    index = random.randrange(len(writes))
    write = writes[index]
    if random.random() < 0.4 or not era.is_timed(write):
        return at_revision(eras, write.revision)
    following = writes[min(index + 1, len(writes) - 1)]
    return at_time(eras[eras.index(era):], random.randint(write.sent_us, following.acknowledged_us))


def comparable(state: State) -> State:
    """Drops the revisions, which an export lacks, and the keys below EXCESS, whose last write stays in doubt."""
    return {key: Row(0, row.checksum) for key, row in state.items() if not key.startswith(EXCESS)}


def read(cluster: Cluster, point: Point) -> str | None:
    """Exports a point from the archive and checks the result. Returns the error, if there is one."""
    result = cluster.run("export", f"--from={cluster.archive.store.url}", *point.options)
    note(f"  export {point}: exit code {result.code}")
    if result.code != 0:
        if result.code not in (1, 2) or result.stdout:
            raise Violation(Promise.EXIT_CODE, f"export {point} exits with {result.code}, after {len(result.stdout)} bytes")
        return result.stderr
    rows = map(json.loads, result.stdout.splitlines())
    found = comparable({row["key"]: Row(0, checksum_of(row["value"].encode())) for row in rows})
    expected = [comparable(outcome.state()) for outcome in point.outcomes]
    if found not in expected:
        what = difference(expected[0], found) if expected else "a state, but the cluster has not reached that point"
        raise Violation(Promise.EXIT_CODE, f"export {point} gives {what}: {result.stderr}")
    return None


def demand(cluster: Cluster, point: Point, promise: Promise) -> None:
    if error := read(cluster, point):
        raise Violation(promise, f"an archiver has vouched for {point}, but the export fails: {error}")
