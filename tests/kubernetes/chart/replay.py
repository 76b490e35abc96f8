#!/usr/bin/env python3
"""Tests that this chart accepts what the chart of each release has accepted, from the same users and with the same result.

The recordings are tests/fixtures/VERSION/COMMIT-chart.tsv. Each use is replayed with Helm 3 and 4, and from each origin: on a
release that this chart has made, and on one that a recorded chart has made. A difference fails unless uses.py excuses it, and so
does an excuse without a difference. The API server runs on a loopback port, without controllers; see stage.py.
"""

import argparse
import itertools
import os
import re
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple, TypeVar

from harness import ROOT, Failed
from harness.commands import output, tool
from harness.process import script
from stage import Outcome, Scene, Stage, running
from uses import EXCUSES, REGRESSIONS, THEN, USES

FIXTURES = ROOT / "tests/fixtures"
HELMS = ("helm", "helm4")
TODAY = "today"
EXCUSED = {use: origins for excuse in EXCUSES for use, origins in excuse.uses.items()}
T = TypeVar("T")
R = TypeVar("R")


class Run(NamedTuple):
    use: str
    helm: str
    origin: str


# The steps up to the first that is refused, by use and Helm.
Recording = dict[tuple[str, str], list[tuple[str, Outcome]]]


def in_parallel(work: Callable[[T], R], items: Iterable[T]) -> list[R]:
    # Helm often waits for the API server.
    pool = ThreadPoolExecutor(2 * len(os.sched_getaffinity(0)))
    try:
        return list(pool.map(work, items))
    finally:
        pool.shutdown(cancel_futures=True)


def recorded_commits() -> dict[str, str]:
    return {path.parent.name: path.name.removesuffix("-chart.tsv") for path in sorted(FIXTURES.glob("*/*-chart.tsv"))}


def archive(commit: str) -> str:
    """Returns the path of a commit's chart, which it puts into the current directory."""
    path = Path(f"{commit}.tgz").resolve()
    output("git", "-C", ROOT, "archive", f"--output={path}", f"{commit}:charts")
    return str(path)


def perform(stage: Stage, helm: str, steps: list[str], charts: dict[str, str], origin: str) -> list[tuple[str, Outcome]]:
    """Takes the steps until one is refused: those before THEN with the chart `origin`, and the others with `charts[TODAY]`."""
    scene = Scene(stage, helm)
    chart = charts[origin]
    taken = []
    for step in steps:
        if step == THEN:
            chart = charts[TODAY]
        outcome = Outcome(True, "") if step == THEN else scene.take(step, charts | {"": chart})
        taken.append((step, outcome))
        if not outcome.is_accepted:
            break
    return taken


def record(stage: Stage, commit: str, only: str) -> None:
    found = re.search(r"(?m)^version: (.+)$", output("git", "-C", ROOT, "show", f"{commit}:charts/kuberaft/Chart.yaml"))
    if not found:
        raise Failed(f"the chart of {commit} has no version")
    charts = {version: archive(each) for version, each in (recorded_commits() | {found[1]: commit}).items()}
    charts[TODAY] = charts[found[1]]
    helms = {name: tool(name) for name in HELMS}
    path = FIXTURES / found[1] / f"{commit}-chart.tsv"
    recording = read(path) if only else {}
    keys = [(use, helm) for use in filter(re.compile(only).search, USES) for helm in HELMS]
    results = in_parallel(lambda key: perform(stage, helms[key[1]], USES[key[0]], charts, TODAY), keys)
    recording.update(zip(keys, results, strict=True))
    lines = [f"# Written by tests/kubernetes/chart/replay.py --record {commit}. Columns: use, Helm, step, outcome, detail."]
    for use, helm in itertools.product(USES, HELMS):
        for step, outcome in recording[use, helm]:
            verdict = "accepted" if outcome.is_accepted else "refused"
            lines.append("\t".join([use, helm, step, verdict, outcome.detail[:240].strip() or "-"]))
    path.parent.mkdir(exist_ok=True)
    path.write_text("\n".join(lines) + "\n")
    print(f"wrote {path.relative_to(ROOT)}")


def read(path: Path) -> Recording:
    recording: Recording = defaultdict(list)
    for line in path.read_text().splitlines()[1:]:
        use, helm, step, verdict, detail = line.split("\t")
        recording[use, helm].append((step, Outcome(verdict == "accepted", "" if detail == "-" else detail)))
    return recording


def read_checked(version: str, commit: str) -> Recording:
    """No use can be added, changed or dropped without a new recording, which shows in the diff."""
    recording = read(FIXTURES / version / f"{commit}-chart.tsv")
    for use in sorted(USES.keys() | {use for use, _ in recording}):
        for helm in HELMS:
            taken = recording[use, helm]
            is_complete = taken and (len(taken) == len(USES.get(use, [])) or not taken[-1][1].is_accepted)
            if not is_complete or [step for step, _ in taken] != USES.get(use, [])[:len(taken)]:
                raise Failed(f"uses.py and the recording of {version} differ in '{use}'; run with --record {commit}")
    return recording


def accepted(recording: Recording, run: Run) -> list[Outcome]:
    return [outcome for _, outcome in recording[run.use, run.helm] if outcome.is_accepted]


def promised_steps(run: Run, recordings: dict[str, Recording]) -> list[str]:
    return USES[run.use][:max(len(accepted(recording, run)) for recording in recordings.values())]


def possible_runs(use: str, recordings: dict[str, Recording]) -> list[Run]:
    """Leaves out the origins that cannot set the use's scene, and all but today's if there is none to set."""
    scene = USES[use].index(THEN)
    runs = [Run(use, helm, origin) for helm in HELMS for origin in [TODAY, *recordings]]
    runs = [run for run in runs if len(promised_steps(run, recordings)) > scene + 1]
    return [run for run in runs if run.origin == TODAY or 0 < scene <= len(accepted(recordings[run.origin], run))]


def is_excused(run: Run) -> bool:
    return run.use in EXCUSED and run.origin in (EXCUSED[run.use] or [run.origin])


def sample(runs: list[Run]) -> list[Run]:
    """Picks among a use's runs by its name, so that another use changes nothing. An excuse must show that it is needed."""
    use = runs[0].use
    number = zlib.crc32(use.encode())
    if use in REGRESSIONS:
        return [run for run in runs if run.helm == HELMS[number % len(HELMS)]]
    runs = [run for run in runs if is_excused(run)] or runs
    return [runs[number % len(runs)]]


def difference(run: Run, taken: list[tuple[str, Outcome]], recordings: dict[str, Recording]) -> tuple[int, str] | None:
    """Returns the place of the first step that does less than with some release, and how."""
    for place, (step, now) in enumerate(taken):
        for version, recording in recordings.items():
            for then in accepted(recording, run)[place:place + 1]:
                # More claims may be left than before: chart 0.1.2 creates none with --no-hooks.
                if not now.is_accepted or not set(then.detail.split()) <= set(now.detail.split()):
                    result = f"leaves '{now.detail}' instead of '{then.detail}'" if now.is_accepted else f"fails: {now.detail}"
                    return place, f"{version} accepts `{step}`, which {result}"
    return None


def replay(stage: Stage, arguments: argparse.Namespace) -> None:
    commits = recorded_commits()
    if not commits:
        raise Failed(f"{FIXTURES} has no recording")
    recordings = {version: read_checked(version, commit) for version, commit in commits.items()}
    charts = {version: archive(commit) for version, commit in commits.items()}
    charts[TODAY] = archive(arguments.chart) if arguments.chart else str(ROOT / "charts/kuberaft")
    helms = {name: tool(name) for name in HELMS}
    problems = [f"'{use}' is no use" for use in sorted((EXCUSED.keys() | REGRESSIONS) - USES.keys())]
    runs = []
    for use in filter(re.compile(arguments.only).search, USES):
        possible = possible_runs(use, recordings)
        if use in EXCUSED and not any(map(is_excused, possible)):
            problems.append(f"{use}: its excuse applies to no origin")
        runs += sample(possible) if arguments.sample and possible else possible
    if not runs:
        raise Failed(f"no use matches '{arguments.only}'")

    def check(run: Run) -> str | None:
        steps = promised_steps(run, recordings)
        found = difference(run, perform(stage, helms[run.helm], steps, charts, run.origin), recordings)
        if is_excused(run) and not found:
            return "its excuse is not needed"
        return None if not found or (is_excused(run) and found[0] == len(steps) - 1) else found[1]

    for run, problem in zip(runs, in_parallel(check, runs), strict=True):
        if problem:
            problems.append(f"{run.use} ({run.helm}, from {run.origin}): {problem}")
    if problems:
        raise Failed("\n".join([f"{len(problems)} problems", *problems]))
    excused = sum(map(is_excused, runs))
    print(f"ok: {len(runs) - excused} runs do what {' and '.join(commits)} did, and {excused} are excused")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--record", metavar="COMMIT", help="record what the chart of this release does")
    parser.add_argument("--sample", action="store_true", help="replay most uses with only one Helm, and from one origin")
    parser.add_argument("--only", metavar="REGEX", default="", help="replay or record only the uses with such a name")
    parser.add_argument("--chart", metavar="COMMIT", help="replay with this commit's chart, instead of the working tree's")
    arguments = parser.parse_args()
    with running() as stage:
        if arguments.record:
            record(stage, arguments.record, arguments.only)
        else:
            replay(stage, arguments)


if __name__ == "__main__":
    with script():
        main()
