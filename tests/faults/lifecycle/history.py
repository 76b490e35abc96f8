"""What clients were told by one cluster, and the state that follows from it at each revision."""

import time
import zlib
from dataclasses import dataclass, field
from typing import NamedTuple

SECOND_US = 1_000_000


class Row(NamedTuple):
    mod_revision: int
    checksum: int


State = dict[str, Row]


class Write(NamedTuple):
    revision: int
    key: str
    # None deletes all keys that begin with `key`.
    checksum: int | None
    # When its first attempt began, and its last one ended.
    sent_us: int
    acknowledged_us: int


def now_us() -> int:
    """Reads the wall clock, which the members and archivers share with the test."""
    return time.time_ns() // 1000


def checksum_of(value: bytes) -> int:
    return zlib.crc32(value)


@dataclass
class History:
    cluster_id: str | None = None
    writes: list[Write] = field(default_factory=list)
    # Whether authentication is enabled, by the revision after which it was set. Setting it takes no revision.
    auth: dict[int, bool] = field(default_factory=lambda: {0: False})
    # The clusters that this one was recovered or restored from, directly or through others.
    ancestors: frozenset[str | None] = frozenset()

    @property
    def revision(self) -> int:
        return self.writes[-1].revision if self.writes else 0

    @property
    def has_auth(self) -> bool:
        return self.auth[max(self.auth)]

    def state(self) -> State:
        state: State = {}
        for write in self.writes:
            apply(state, write)
        return state

    def until(self, revision: int) -> History:
        """Returns a copy that ends at this revision."""
        writes = [write for write in self.writes if write.revision <= revision]
        auth = {after: on for after, on in self.auth.items() if after <= revision}
        return History(self.cluster_id, writes, auth, self.ancestors)

    def possible_at(self, time_us: int) -> list[History]:
        """Returns a copy with what was acknowledged by this time, and another if a write was under way."""
        acknowledged = max((write.revision for write in self.writes if write.acknowledged_us <= time_us), default=0)
        under_way = [write.revision for write in self.writes if write.sent_us < time_us < write.acknowledged_us]
        return [self.until(revision) for revision in (acknowledged, *under_way)]

    def revision_of(self, found: State) -> int | None:
        """Returns the last revision at which the cluster had exactly this state."""
        state: State = {}
        revision = None
        for write in self.writes:
            apply(state, write)
            if state == found:
                revision = write.revision
        return revision


@dataclass(eq=False)
class Era:
    """The period in which one history grows. A restore, a recovery or a rollback of all volumes begins the next."""

    history: History
    began_us: int = field(default_factory=now_us)
    # When the cluster was first seen at a feature level that puts times in the log.
    timed_since_us: int | None = None

    def is_timed(self, write: Write) -> bool:
        return self.timed_since_us is not None and self.timed_since_us <= write.sent_us


def apply(state: State, write: Write) -> None:
    if write.checksum is not None:
        state[write.key] = Row(write.revision, write.checksum)
        return
    for key in [key for key in state if key.startswith(write.key)]:
        del state[key]


def difference(expected: State, found: State) -> str:
    kinds = {
        "missing": expected.keys() - found.keys(),
        "unexpected": found.keys() - expected.keys(),
        "different": {key for key in expected.keys() & found.keys() if expected[key] != found[key]},
    }
    return "; ".join(f"{len(keys)} of {len(expected)} keys {kind}, such as {min(keys)}" for kind, keys in kinds.items() if keys)
