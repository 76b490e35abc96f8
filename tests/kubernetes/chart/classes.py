#!/usr/bin/env python3
"""Tests the class of each value against what the chart renders, and against the manual.

usage: tests/kubernetes/chart/classes.py

scripts/chart-readme refuses a value without a class.
"""

import json
import re
import runpy
import sys
import tempfile
from pathlib import Path

from rendered import CHART, OPTIONS, ROOT, base, helm_template, load, named, problem, problems, values

READ_VALUES = runpy.run_path(f"{ROOT}/scripts/chart-readme")["values"]
CLASSES = {name: change for name, _, change, _ in READ_VALUES(Path(CHART, "values.yaml").read_text()) if change}


def without_immediate(given, path=""):
    """Returns the values that may restart members."""
    kept = {}
    for key, value in given.items():
        name = path + key
        if name not in CLASSES and isinstance(value, dict):
            kept[key] = without_immediate(value, name + ".")
        # The first switches on what other values depend on, and the second is required by one.
        elif CLASSES.get(name) != "at once" or name in ("backup.enabled", "httpRoute.parentRefs"):
            kept[key] = value
    return kept


def pod_template(*arguments):
    return named(helm_template("helm", *arguments))["StatefulSet *"]["spec"]["template"]


def check_immediate():
    for file in sorted(Path(OPTIONS).iterdir()):
        given = load(file)
        if (rest := without_immediate(given)) == given:
            continue
        with tempfile.NamedTemporaryFile("w") as reduced:
            json.dump(rest, reduced)
            reduced.flush()
            below = values(base(file.stem))
            if pod_template(*below, f"--values={file}") != pod_template(*below, f"--values={reduced.name}"):
                problem(f"a value in options/{file.name} has the class 'at once', but changes the members' pods")
    if pod_template("--set=backup.enabled=true") != pod_template():
        problem("backup.enabled has the class 'at once', but changes the members' pods")


def check_manual():
    quoted = re.findall(r"`([\w.]+)`", Path(ROOT, "docs/changing-values.md").read_text())
    for name, change in CLASSES.items():
        if change in ("steps", "fixed") and not any(f"{name}.".startswith(f"{each}.") for each in quoted):
            problem(f"docs/changing-values.md does not say how to change {name}")


def main():
    check_immediate()
    check_manual()
    if problems:
        sys.exit(1)
    print(f"ok: {len(CLASSES)} values have a class")


if __name__ == "__main__":
    main()
