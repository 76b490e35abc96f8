"""The table of actions, and the steps that a seed draws from it.

Every action establishes its own preconditions, such as a third member or a backup. So any action can follow any other,
and a plan depends on its seed alone.
"""

import itertools
import json
from collections.abc import Callable
from random import Random
from typing import NamedTuple

from . import archives, backups, corruption, crossings, disks, members, recoveries, settings, standbys
from .cluster import Cluster


class Action(NamedTuple):
    run: Callable[[Cluster, Random], None]
    weight: int
    # Whether members may still run the previous release. If not, they are upgraded first: its faults are not under test.
    allows_previous: bool = True


NOTHING = "none"
# These are dealt like cards instead of drawn by weight, so that two short sequences have them all.
ARCHIVE_ACTIONS = {
    "second-archiver": Action(archives.start_second, 0),
    "kill-archiver": Action(archives.kill, 0),
    "stop-archiver": Action(archives.stop, 0),
    "damage-base": Action(archives.damage_base, 0),
    "damage-log": Action(archives.damage_log, 0),
    "put-store-back": Action(archives.put_store_back, 0),
    "branch-archive": Action(archives.branch, 0, allows_previous=False),
    "restore-archive": Action(archives.restore, 0, allows_previous=False),
}
# Sequences without an archive get these in turn, one for every few steps.
STANDBY_ACTIONS = {
    "switch": Action(standbys.switch, 0, allows_previous=False),
    "interrupt-switch": Action(standbys.interrupt, 0, allows_previous=False),
    "switch-back": Action(standbys.switch_back, 0, allows_previous=False),
    "abort-switch": Action(standbys.abort, 0, allows_previous=False),
}
STEPS_PER_STANDBY = 8
# No seed draws these: `test_crossing` gives each a sequence of its own.
CROSSING_ACTIONS = {name: Action(run, 0, allows_previous=False) for name, run in crossings.CROSSINGS.items()}
ACTIONS = {
    NOTHING: Action(lambda _cluster, _random: None, 0),
    "restart": Action(members.restart, 3),
    "kill": Action(members.kill, 3),
    "pause": Action(members.pause, 2),
    "add": Action(members.add, 3),
    "remove": Action(members.remove, 3),
    "replace": Action(members.replace, 2),
    "transfer": Action(members.transfer, 2),
    "release": Action(members.change_release, 3),
    "copy": Action(disks.copy, 3),
    "wipe": Action(disks.wipe, 3, allows_previous=False),
    "put-back": Action(disks.put_back, 4, allows_previous=False),
    "put-all-back": Action(disks.put_all_back, 1, allows_previous=False),
    "fill": Action(disks.fill, 3, allows_previous=False),
    "damage": Action(corruption.corrupt, 4, allows_previous=False),
    "recover": Action(recoveries.recover, 3, allows_previous=False),
    "save": Action(backups.save, 2),
    "restore": Action(backups.restore, 3, allows_previous=False),
    "auth": Action(settings.toggle_auth, 2),
    "quota": Action(settings.change_quota, 1),
    "compact": Action(settings.compact, 2),
    "overwrite": Action(settings.overwrite, 2),
    "outgrow": Action(settings.outgrow_disks, 1, allows_previous=False),
    "archive": Action(archives.start, 0),
    "read-archive": Action(archives.read, 0),
    **ARCHIVE_ACTIONS,
    **STANDBY_ACTIONS,
    **CROSSING_ACTIONS,
}


class Plan(NamedTuple):
    seed: int
    actions: list[str]
    program: str
    previous: str | None
    patience_s: int
    # Without a server, the archive is in a directory.
    s3_server: str | None = None

    def to_json(self) -> str:
        return json.dumps(self)

    @classmethod
    def from_json(cls, text: str) -> Plan:
        return cls(*json.loads(text))


def has_archive(seed: int) -> bool:
    return seed % 8 >= 4


def wants_s3(seed: int) -> bool:
    return seed % 8 in (5, 6)


def draw_actions(seed: int, steps: int) -> list[str]:
    drawn = Random(seed).choices(list(ACTIONS), [action.weight for action in ACTIONS.values()], k=steps)
    if not has_archive(seed):
        places = Random(f"{seed}/standby")
        names = list(STANDBY_ACTIONS)
        for turn in range(steps // STEPS_PER_STANDBY):
            drawn.insert(places.randrange(len(drawn)), names[(seed + seed // 8 + turn) % len(names)])
        return drawn
    # An even seed and the next deal the same deck from opposite ends.
    deck = Random(f"{seed // 2}/archive").sample(list(ARCHIVE_ACTIONS), len(ARCHIVE_ACTIONS))
    dealt = itertools.cycle(reversed(deck) if seed % 2 else deck)
    mixed = [name for each in drawn for name in (each, next(dealt))]
    return ["archive", *mixed[:steps], "read-archive"]
