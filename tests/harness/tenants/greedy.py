"""Runs loads in a process of low priority, so that they take little time from the node and the other tenant."""

import asyncio
import json
import os
import resource
import subprocess
import sys
from collections import Counter
from typing import NamedTuple

from .. import ROOT
from .cases import Case
from .crowd import Crowd, Target
from .loads import LOADS
from .node import Budgets, Node


class Report(NamedTuple):
    """What a case's requests have got so far."""

    has_started: bool
    outcomes: dict[str, int]
    last_refusal: str
    revisions: list[int]


class Greedy:
    """The process. It reports when it gets a line, and ends with its input."""

    def __init__(self, node: Node, cases: list[Case], processes: int = 1, sharers: int = 1) -> None:
        self.cases = cases
        plan = {
            "ports": node.ports, "budgets": node.budgets, "lease": node.lease, "sharers": sharers,
            "crowds": processes * sum(len(case.protocols) for case in cases),
            "cases": [(case.load.name, node.tokens.get(case.user), [each.name for each in case.protocols]) for case in cases],
        }
        self.process = subprocess.Popen([sys.executable, "-B", "-m", __name__, json.dumps(plan)], cwd=ROOT / "tests",
                                        text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def reports(self) -> list[Report]:
        print(file=self.process.stdin, flush=True)
        if not (line := self.process.stdout.readline()):
            raise ChildProcessError("the load has crashed")
        return [Report(*each) for each in json.loads(line)]

    def close(self) -> None:
        if self.process.returncode is None:
            self.process.kill()
            self.process.communicate()


def report(crowds: list[Crowd]) -> Report:
    return Report(all(crowd.has_started for crowd in crowds), sum((crowd.outcomes for crowd in crowds), Counter()),
                  max(crowd.last_refusal for crowd in crowds)[:300], [each for crowd in crowds for each in crowd.revisions])


async def main(plan: dict) -> None:
    target = Target(plan["ports"], Budgets(*plan["budgets"]), plan["lease"])
    commands = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
    cases = []
    async with asyncio.TaskGroup() as group:
        for name, token, protocols in plan["cases"]:
            load = next(each for each in LOADS if each.name == name)
            sharers = plan["sharers"] * len(protocols)
            crowds = [Crowd(target, each, token, sharers, plan["crowds"]) for each in load.protocols if each.name in protocols]
            cases.append(crowds)
            for crowd in crowds:
                group.create_task(load.run(crowd))
        while await commands.readline():
            print(json.dumps([report(crowds) for crowds in cases]), flush=True)
        os._exit(0)


if __name__ == "__main__":
    os.nice(5)
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    asyncio.run(main(json.loads(sys.argv[1])))
