#!/usr/bin/env python3
"""Tests that each upgrade gets its own repair Job, and that Flux leaves an expired one alone.

usage: tests/kubernetes/chart/repair_job.py

`helm template` cannot set the revision, so a copy of the chart reads it from a file.
"""

import shutil
import sys
import tempfile
from pathlib import Path

from rendered import CHART, helm_template, helms, problem, problems


def job_of(helm, chart, revision):
    (chart / "revision").write_text(str(revision))
    return next(each["metadata"] for each in helm_template(helm, "--is-upgrade", chart=str(chart)) if each["kind"] == "Job")


def main():
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(CHART, Path(folder, "kuberaft"))
        template = chart / "templates/repair.yaml"
        template.write_text(template.read_text().replace(".Release.Revision", '(.Files.Get "revision")'))
        for helm in helms():
            first, repeated = (job_of(helm, chart, revision) for revision in (2, 3))
            if first["name"] == repeated["name"]:
                problem(f"{helm}: a repeated upgrade keeps the Job {first['name']}")
            if first.get("annotations", {}).get("helm.toolkit.fluxcd.io/driftDetection") != "disabled":
                problem(f"{helm}: Flux would create the Job again after its TTL")
    if problems:
        sys.exit(1)
    print("ok: each upgrade runs the repair Job once")


if __name__ == "__main__":
    main()
