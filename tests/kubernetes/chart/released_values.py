#!/usr/bin/env python3
"""Tests this chart with the values files of the released chart, and with each way of installing it.

usage: tests/kubernetes/chart/released_values.py

Each file is rendered with today's defaults, and with the release's, which `--reuse-values` passes on. The installs use an API
server without controllers, like scaled.py.
"""

import json
import re
import shutil
from pathlib import Path

from scaled import CHART, ROOT, Failed, Release, api_server, output, script, tool

RELEASED = "93a10ea7"
TESTS = "tests/kubernetes/chart"
WAYS = {"plain": [], "bare": ["--no-hooks"]}
# The upgrade step for a release without authentication, and for adminAccess=network.
OPEN = "--set=auth.enabled=false"
UPGRADES = ("--reuse-values", "--reset-then-reuse-values")


def check_values(helm, folder):
    reused = shutil.copytree(CHART, folder / "reused/kuberaft")
    shutil.copy(folder / "charts/kuberaft/values.yaml", reused)
    options = folder / TESTS / "options"
    files = [folder / "charts/kuberaft/values.yaml", *folder.glob(f"{TESTS}/every-option.yaml"), *sorted(options.glob("*"))]
    for file in files:
        below = re.match(r"# On top of: (.*)", file.read_text())
        given = [options / f"{name}.yaml" for name in below[1].split(", ")] if below else []
        flags = ["--kube-version=1.34.0", *(f"--values={each}" for each in [*given, file])]
        if any(re.search(r"(?m)^adminAccess: network", each.read_text()) for each in [*given, file]):
            flags.append(OPEN)
        output(helm, "template", "kv", CHART, *flags)
        output(helm, "template", "kv", reused, "--is-upgrade", *flags)
    return len(files)


def expect_event_groups(release, expected):
    rules = json.loads(output(release.kubectl, "get", "role", f"{release.name}-kuberaft", "--output=json"))["rules"]
    found = [group for rule in rules if "events" in rule["resources"] for group in rule["apiGroups"]]
    if found != expected:
        raise Failed(f"the members of {release.name} may publish Events in {found}; expected {expected}")


def check_helm(helm, kubectl, folder):
    for (way, flags), upgrade in zip(WAYS.items(), UPGRADES, strict=True):
        name = f"{Path(helm).name}-{folder.name}-{way}"
        release = Release(helm, kubectl, name, "--set=backup.enabled=true", *flags, chart=str(folder / "charts/kuberaft"))
        release.expect(release.upgrade(upgrade, "--set=image.tag=new", OPEN, *flags), 3, "new")
        output(kubectl, "get", "pvc", f"{name}-kuberaft-backup")
        output(kubectl, "get", "secret", f"{name}-kuberaft-app")
        # The role `admin` can grant only the core group.
        expect_event_groups(release, [""])
        release.expect([*release.rollback(1), *flags], 3, "good")


def check_applied(helm, kubectl, folder):
    """As Argo CD and `kubectl apply` do it."""
    for chart in (folder / "charts/kuberaft", CHART):
        flags = ["--kube-version=1.34.0", "--skip-tests", "--set=backup.enabled=true"]
        Path("all.yaml").write_text(output(helm, "template", f"applied-{folder.name}", chart, *flags))
        output(kubectl, "apply", "--filename=all.yaml")


def main():
    kubectl = tool("kubectl")
    helms = [tool(name) for name in ("helm", "helm4")]
    with api_server(kubectl):
        folder = Path(RELEASED).resolve()
        folder.mkdir()
        output("git", "-C", ROOT, "archive", f"--output={folder}.tar", RELEASED, "charts", TESTS)
        output("tar", "--extract", f"--file={folder}.tar", f"--directory={folder}")
        count = check_values(helms[0], folder)
        check_applied(helms[0], kubectl, folder)
        for helm in helms:
            check_helm(helm, kubectl, folder)
        print(f"ok: {count} values files of {RELEASED} render, and its releases upgrade and roll back", flush=True)


if __name__ == "__main__":
    with script():
        main()
