#!/usr/bin/env python3
"""Tests that this chart accepts what the chart of the last release has accepted, from the same users and with the same result.

The recording is tests/fixtures/VERSION/COMMIT-chart.tsv. Each use is replayed with Helm 3 and 4, and from both origins: on a
release that this chart has made, and on one that the recorded chart has made. A difference fails unless
tests/replay/excuses.toml allows it, and so does an excuse without a difference. The API server runs on a loopback port, without
controllers; see stage.py.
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
from typing import NamedTuple

from harness import ROOT, Failed
from harness.commands import output, tool
from harness.excuses import read_excuses
from harness.process import script
from stage import Outcome, Scene, Stage, running
from uses import REGRESSIONS, THEN, USES

FIXTURES = ROOT / "tests/fixtures"
HELMS = ("helm", "helm4")
TODAY = "today"
RELEASED = "released"
RECORDING = "*/*-chart.tsv"


class Run(NamedTuple):
    use: str
    helm: str
    origin: str


# The steps up to the first that is refused, by use and Helm.
Recording = dict[tuple[str, str], list[tuple[str, Outcome]]]


def in_parallel[T, R](work: Callable[[T], R], items: Iterable[T]) -> list[R]:
    # Helm often waits for the API server.
    pool = ThreadPoolExecutor(2 * len(os.sched_getaffinity(0)))
    try:
        return list(pool.map(work, items))
    finally:
        pool.shutdown(cancel_futures=True)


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
        outcome = Outcome(True, "") if step == THEN else scene.take(step, chart)
        taken.append((step, outcome))
        if not outcome.is_accepted:
            break
    return taken


def record(stage: Stage, commit: str, only: str) -> None:
    found = re.search(r"(?m)^version: (.+)$", output("git", "-C", ROOT, "show", f"{commit}:charts/kuberaft/Chart.yaml"))
    if not found:
        raise Failed(f"the chart of {commit} has no version")
    charts = {TODAY: archive(commit)}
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
    for earlier in FIXTURES.glob(RECORDING):
        earlier.unlink()
    path.parent.mkdir(exist_ok=True)
    path.write_text("\n".join(lines) + "\n")
    print(f"wrote {path.relative_to(ROOT)}")


def read(path: Path) -> Recording:
    recording: Recording = defaultdict(list)
    for line in path.read_text().splitlines()[1:]:
        use, helm, step, verdict, detail = line.split("\t")
        recording[use, helm].append((step, Outcome(verdict == "accepted", "" if detail == "-" else detail)))
    return recording


def read_checked(path: Path, commit: str) -> Recording:
    """No use can be added, changed or dropped without a new recording, which shows in the diff."""
    recording = read(path)
    for use in sorted(USES.keys() | {use for use, _ in recording}):
        for helm in HELMS:
            taken = recording[use, helm]
            is_complete = taken and (len(taken) == len(USES.get(use, [])) or not taken[-1][1].is_accepted)
            if not is_complete or [step for step, _ in taken] != USES.get(use, [])[:len(taken)]:
                raise Failed(f"uses.py and the recording differ in '{use}'; run with --record {commit}")
    return recording


def accepted(recording: Recording, run: Run) -> list[Outcome]:
    return [outcome for _, outcome in recording[run.use, run.helm] if outcome.is_accepted]


def possible_runs(use: str, recording: Recording) -> list[Run]:
    """Leaves out the runs in which the release accepted no step after the scene, and its origin if there is no scene to set."""
    scene = USES[use].index(THEN)
    runs = [Run(use, helm, origin) for helm in HELMS for origin in ([TODAY, RELEASED] if scene else [TODAY])]
    return [run for run in runs if len(accepted(recording, run)) > scene + 1]


def sample(runs: list[Run]) -> list[Run]:
    """Returns a regression's runs with one Helm. Its name picks that, so that another use changes nothing."""
    return [run for run in runs if run.use in REGRESSIONS and run.helm == HELMS[zlib.crc32(run.use.encode()) % len(HELMS)]]


def difference(taken: list[tuple[str, Outcome]], promised: list[Outcome]) -> tuple[int, str] | None:
    """Returns the place of the first step that does less than with the release, and how."""
    for place, ((step, now), then) in enumerate(zip(taken, promised, strict=False)):
        # More claims may be left than before.
        if not now.is_accepted or not set(then.detail.split()) <= set(now.detail.split()):
            result = f"leaves '{now.detail}' instead of '{then.detail}'" if now.is_accepted else f"fails: {now.detail}"
            return place, f"the release accepts `{step}`, which {result}"
    return None


def replay(stage: Stage, arguments: argparse.Namespace) -> None:
    [path] = FIXTURES.glob(RECORDING)
    commit = path.name.removesuffix("-chart.tsv")
    recording = read_checked(path, commit)
    today = archive(arguments.chart) if arguments.chart else str(ROOT / "charts/kuberaft")
    charts = {RELEASED: archive(commit), TODAY: today}
    helms = {name: tool(name) for name in HELMS}
    possible = {use: possible_runs(use, recording) for use in USES}
    excuses = read_excuses("chart")
    excused = {Run(use, helm, origin) for use, origins in excuses.items() for origin in origins for helm in HELMS}
    problems = [f"'{use}' is no use" for use in sorted(REGRESSIONS - USES.keys())]
    for use, origins in excuses.items():
        if not origins or set(origins) - {run.origin for run in possible.get(use, [])}:
            problems.append(f"'{use}' is excused, but is not replayed from {origins}")
    runs = []
    for use in filter(re.compile(arguments.only).search, USES):
        runs += sample(possible[use]) if arguments.sample else possible[use]
    if not runs:
        raise Failed(f"no use matches '{arguments.only}'")

    def check(run: Run) -> str | None:
        promised = accepted(recording, run)
        found = difference(perform(stage, helms[run.helm], USES[run.use][:len(promised)], charts, run.origin), promised)
        if not found:
            return "its excuse is not needed" if run in excused else None
        place, how = found
        # An excuse covers only the last step. An earlier refusal would leave the later steps untested.
        if place < len(promised) - 1:
            return how
        return None if run in excused else f'{how}\n    to excuse it: chart."{run.use}" = ["{run.origin}"]'

    for run, problem in zip(runs, in_parallel(check, runs), strict=True):
        if problem:
            problems.append(f"{run.use} ({run.helm}, from {run.origin}): {problem}")
    if problems:
        raise Failed("\n".join([f"{len(problems)} problems", *problems]))
    count = len(excused.intersection(runs))
    print(f"ok: {len(runs) - count} runs do what {path.parent.name} did, and {count} are excused")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--record", metavar="COMMIT", help="record what the chart of this release does")
    parser.add_argument("--sample", action="store_true", help="replay only the uses that have broken once, with one Helm")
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
