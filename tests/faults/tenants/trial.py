"""Runs loads next to the other tenant on a new node, and checks what must hold."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import NamedTuple

from harness.tenants.cases import IN_BYTES, REPLICATED, Case, combined
from harness.tenants.loads import Load
from harness.tenants.neighbour import Neighbour
from harness.tenants.node import CHART, GREEDY, KIB, MIB, NEIGHBOUR, SMALL, Node, running
from harness.tenants.pressure import Pressure
from harness.wait import poll

CONNECTION_BYTES = 64 * KIB
OUTCOMES_BYTES = 64_000_000
MEMORY_LIMIT = 1024 * MIB
# With all loads at once: how long one on a member's resource has before the next starts, and how long all then run.
STAGE_SECONDS, TOGETHER_SECONDS = 10, 30


class Result(NamedTuple):
    summary: str
    failures: list[str]


class Trial:
    def __init__(self, node: Node, loads: list[Load], patience: float) -> None:
        self.node, self.patience = node, patience
        self.resources = {load.resource for load in loads}
        for prepare in {load.prepare for load in loads if load.prepare}:
            prepare(node)
        self.neighbour = Neighbour(node)
        self.outcome = self.neighbour.write_once() if "outcomes" in self.resources else None
        self.resident = node.memory("VmRSS")
        self.pressure = Pressure(node)

    def visit(self) -> None:
        with ThreadPoolExecutor(1) as pool:
            visit = pool.submit(self.neighbour.visit)
            while wait([visit], timeout=0.2).not_done:
                self.pressure.sample()
            visit.result()
        self.pressure.sample()

    def finish(self) -> list[str]:
        """Ends the loads, and returns all failures but those of memory."""
        pressure, audit = self.pressure, self.node.audit
        writes = {(GREEDY, each) for each in pressure.revisions()} | {(NEIGHBOUR, each) for each in self.neighbour.revisions}
        pressure.close()
        failures = [*self.neighbour.failures, *pressure.exceeded.values()]
        if missing := sorted({*self.resources, *IN_BYTES} - {*REPLICATED, *pressure.limits}):
            failures.append(f"/metrics has no limit for {', '.join(missing)}")
        if audit and not poll(lambda: writes <= audit.writes, self.patience):
            lost = writes - audit.writes
            failures.append(f"the audit log lacks {len(lost)} of {len(writes)} writes, such as (user, revision) {max(lost)}")
        if self.outcome and self.neighbour.write_once() != self.outcome:
            failures.append("the other tenant's write with an Idempotency-Key was applied twice")
        return failures

    def allowed_growth(self) -> int:
        capacities = sum(now["capacity"] for name, now in self.pressure.limits.items() if name in IN_BYTES)
        replicated = {"keys": self.node.budgets.tenant_quota, "outcomes": OUTCOMES_BYTES}
        capacities += sum(size for name, size in replicated.items() if name in self.resources)
        return capacities + CONNECTION_BYTES * self.pressure.peaks["connections"]


def alone(program: Path, case: Case, patience: float) -> Result:
    with running(program, SMALL, {case.load.resource}) as node:
        trial = Trial(node, [case.load], patience)
        with contextlib.closing(trial.pressure) as pressure:
            failures = pressure.add([case], patience)
            trial.visit()
            failures += trial.finish()
        growth, allowed = node.memory("VmHWM") - trial.resident, trial.allowed_growth()
        if pressure.limits and growth > allowed:
            failures.append(f"memory grew by {growth // MIB} MiB, and the limits add up to {allowed // MIB} MiB")
        return Result(f"+{growth // MIB} MiB, full: {', '.join(sorted(pressure.filled)) or 'no limit of the member'}", failures)


def together(program: Path, loads: list[Load], patience: float) -> Result:
    with running(program, CHART, {load.resource for load in loads}) as node:
        trial = Trial(node, loads, patience)
        with contextlib.closing(trial.pressure) as pressure:
            for load in loads:
                # The loads compete, so not each can fill its resource.
                sharers = sum(other.resource == load.resource for other in loads)
                seconds = patience if load.resource in REPLICATED else STAGE_SECONDS
                is_short = pressure.add(combined(load), seconds, len(loads), sharers)
                print(f"  with {load.name}: {node.memory('VmRSS') // MIB} MiB{' (not full)' if is_short else ''}", flush=True)
                if node.memory("VmHWM") > 2 * MEMORY_LIMIT:
                    return Result(f"stopped at {load.name}", ["resident memory is above twice the limit"])
            end = time.monotonic() + TOGETHER_SECONDS
            while time.monotonic() < end:
                trial.visit()
            failures = trial.finish()
        for name, now in pressure.limits.items():
            print(f"  {name}: at most {pressure.peaks[name]:,} of {now['capacity']:,}, {now['refusals_total']:,} refusals")
        if (peak := node.memory("VmHWM")) >= MEMORY_LIMIT:
            failures.append(f"resident memory reached the limit of {MEMORY_LIMIT // MIB} MiB")
        return Result(f"peak resident memory {peak // MIB} MiB", failures)
