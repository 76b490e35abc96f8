"""The table of actions, and the steps that a seed draws from it.

Every action establishes its own preconditions, such as a third member or a backup. So any action can follow any other,
and a plan depends on its seed alone.
"""

import json
from collections.abc import Callable
from random import Random
from typing import NamedTuple

import backups
import disks
import members
import recoveries
import settings
from cluster import Cluster


class Action(NamedTuple):
    run: Callable[[Cluster, Random], None]
    weight: int
    # Whether members may still run the previous release. If not, they are upgraded first: its faults are not under test.
    allows_previous: bool = True


NOTHING = "none"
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
    "recover": Action(recoveries.recover, 3, allows_previous=False),
    "save": Action(backups.save, 2),
    "restore": Action(backups.restore, 3, allows_previous=False),
    "auth": Action(settings.toggle_auth, 2),
    "quota": Action(settings.change_quota, 1),
    "compact": Action(settings.compact, 2),
    "overwrite": Action(settings.overwrite, 2),
    "outgrow": Action(settings.outgrow_disks, 1, allows_previous=False),
}


class Plan(NamedTuple):
    seed: int
    actions: list[str]
    program: str
    previous: str | None
    patience_s: int

    def to_json(self) -> str:
        return json.dumps(self)

    @classmethod
    def from_json(cls, text: str) -> "Plan":
        return cls(*json.loads(text))


def draw_actions(seed: int, steps: int) -> list[str]:
    return Random(seed).choices(list(ACTIONS), [action.weight for action in ACTIONS.values()], k=steps)
