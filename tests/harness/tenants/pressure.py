"""Starts loads on a node, and follows its metrics to know when they have taken all that they can."""

import time
from collections import Counter

from ..wait import poll
from .cases import Case
from .greedy import Greedy, Report
from .loads import Load
from .node import Node

# A load takes a resource in pieces, so a rest stays free.
FULL = 0.85
STALL_SECONDS = 1
PAUSE_SECONDS = 0.05


class Pressure:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.processes: list[Greedy] = []
        self.before = self.limits = node.limits()
        self.peaks: Counter[str] = Counter()
        self.grown_at: dict[str, float] = {}
        self.filled: set[str] = set()
        self.exceeded: dict[str, str] = {}

    def sample(self) -> None:
        self.limits = self.node.limits()
        for resource, now in self.limits.items():
            if now["used"] > self.peaks[resource]:
                self.peaks[resource], self.grown_at[resource] = now["used"], time.monotonic()
            if now["used"] >= FULL * now["max"] or now["refusals_total"] > self.before[resource]["refusals_total"]:
                self.filled.add(resource)
            if now["used"] > now["capacity"]:
                self.exceeded[resource] = f"{now['used']:,} of `{resource}` are used, above its capacity of {now['capacity']:,}"

    def has_stalled(self, load: Load) -> bool:
        if load.stalls_above is None or load.resource not in self.grown_at:
            return False
        least = max(load.stalls_above * self.limits[load.resource]["max"], self.before[load.resource]["used"])
        return self.peaks[load.resource] > least and time.monotonic() > self.grown_at[load.resource] + STALL_SECONDS

    def is_saturated(self, case: Case, report: Report) -> bool:
        load = case.load
        is_full = not self.filled.isdisjoint([load.resource, *load.or_fills]) or self.has_stalled(load)
        if not report.has_started:
            return False
        if not case.is_entitled:
            return is_full or any(outcome != "ok" for outcome in report.outcomes)
        if load.until:
            count, outcomes = load.until
            return sum(report.outcomes.get(outcome, 0) for outcome in outcomes) >= count
        return is_full

    def unsaturated(self, greedy: Greedy) -> list[str]:
        reports = greedy.reports()
        self.sample()
        return [f"{case.name} has not filled its resource: at most {self.peaks[case.load.resource]:,} were used, and it got "
                f"{report.outcomes} {report.last_refusal}"
                for case, report in zip(greedy.cases, reports, strict=True) if not self.is_saturated(case, report)]

    def add(self, cases: list[Case], seconds: float, processes: int = 1, sharers: int = 1) -> list[str]:
        """Starts cases of one load, and waits until they are saturated. Describes those that are not after `seconds`."""
        load = cases[0].load
        if self.node.audit and load.resource == "audit_queue":
            self.node.audit.is_slow = True
        greedy = Greedy(self.node, cases, processes, sharers)
        self.processes.append(greedy)
        if load.trigger:
            poll(lambda: all(report.has_started and report.outcomes for report in greedy.reports()), seconds, PAUSE_SECONDS)
            load.trigger(self.node)
        return [] if poll(lambda: not self.unsaturated(greedy), seconds, PAUSE_SECONDS) else self.unsaturated(greedy)

    def revisions(self) -> list[int]:
        """Of the loads' recorded writes. Also fails if a load has crashed."""
        return [revision for greedy in self.processes for report in greedy.reports() for revision in report.revisions]

    def held(self) -> dict[str, int]:
        """What is in use beyond what was before the loads."""
        return {name: now["used"] for name, now in self.node.limits().items() if now["used"] > self.before[name]["used"]}

    def close(self) -> None:
        for greedy in self.processes:
            greedy.close()
        if self.node.audit:
            self.node.audit.is_slow = False
