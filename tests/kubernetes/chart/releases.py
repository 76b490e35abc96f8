#!/usr/bin/env python3
"""Tests that releases which share a Prometheus alert independently, in one namespace and in two.

usage: tests/kubernetes/chart/releases.py

Loads the rendered rules of three releases into promtool, and repeats each case of alerts_test.yaml twice. First the
fault is in one release while the others are healthy, and only that one may alert. Then it is in all three, and each
must alert once, with its own `namespace` and `release` labels for Alertmanager to route by.
"""

import copy
import json
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml
from rendered import CHART, HERE, KUBE_RENDERED, load

RUNBOOKS = "https://example.org/RELEASE-1"
# As (namespace, name). Unless they are quoted, YAML reads "1" as a number and "on" as a boolean.
RELEASES = [("shop", "on"), ("shop", "on-call"), ("1", "on")]


def rules(namespace, name):
    settings = "backup.enabled=true,archive.enabled=true,"
    settings += f"metrics.prometheusRule.enabled=true,metrics.prometheusRule.runbookUrl={RUNBOOKS}"
    command = ["helm", "template", name, CHART, "--namespace", namespace, "--kube-version", KUBE_RENDERED, "--set", settings]
    command += ["--show-only", "templates/monitoring.yaml"]
    spec = yaml.safe_load(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)["spec"]
    return [rule for group in spec["groups"] for rule in group["rules"]]


def of(releases, items):
    """Returns a copy of the items for each release, with the placeholders filled in."""
    copies = []
    for namespace, name in releases:
        text = json.dumps(items)
        words = {"NAMESPACE": namespace, "RELEASE": name, "FULLNAME": f"{name}-kuberaft", "BACKUP": f"{name}-kuberaft-backup"}
        for word, value in {**words, "RUNBOOKS": RUNBOOKS}.items():
            text = text.replace(word, value)
        copies += json.loads(text)
    return copies


def with_fault_in(faulty, case, healthy):
    case = copy.deepcopy(case)
    case["name"] += f", in {len(faulty)} of {len(RELEASES)} releases"
    others = [release for release in RELEASES if release not in faulty]
    series = of(faulty, case["input_series"]) + of(others, healthy["input_series"])
    # Series of other programs in the same namespace would be there twice.
    case["input_series"] = list({one["series"]: one for one in series}.values())
    for check in case["alert_rule_test"]:
        check["exp_alerts"] = of(faulty, check.get("exp_alerts", []))
    return case


def write_suite(folder, number, case, healthy, rendered):
    """Writes the tests of one case and the rules that it checks; evaluating the others would take minutes."""
    checked = {check["alertname"] for check in case["alert_rule_test"]}
    groups = [{"name": str(release), "rules": [rule for rule in all_rules if rule["alert"] in checked]}
              for release, all_rules in rendered.items()]
    suite = {
        "rule_files": [f"rules-{number}.json"],
        "evaluation_interval": case["interval"],
        "tests": [with_fault_in(faulty, case, healthy) for faulty in (RELEASES[:1], RELEASES)],
    }
    Path(folder, f"rules-{number}.json").write_text(json.dumps({"groups": groups}), encoding="utf-8")
    Path(folder, f"case-{number}.json").write_text(json.dumps(suite), encoding="utf-8")
    return f"case-{number}.json"


def check_dashboards():
    """Grafana's sidecar puts all dashboards into one folder, where file names, uids and titles must differ."""
    identities = []
    for namespace, name in RELEASES:
        command = ["helm", "template", name, CHART, "--namespace", namespace, "--kube-version", KUBE_RENDERED,
                   "--set", "metrics.dashboards.enabled=true", "--show-only", "templates/monitoring.yaml"]
        found = yaml.safe_load_all(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
        [labelled] = (each for each in found if "grafana_dashboard" in each["metadata"]["labels"])
        if labelled["metadata"]["labels"]["app.kubernetes.io/instance"] != name:
            sys.exit(f"FAILED: the label of the release {name} is not a string")
        [(file, text)] = labelled["data"].items()
        identities += [file, json.loads(text)["uid"], json.loads(text)["title"]]
    if len(set(identities)) < len(identities):
        sys.exit(f"FAILED: the dashboards of releases collide: {identities}")


def main():
    check_dashboards()
    cases = load(Path(HERE, "alerts_test.yaml"))["tests"]
    rendered = {release: rules(*release) for release in RELEASES}
    with tempfile.TemporaryDirectory() as folder:
        suites = [write_suite(folder, number, case, cases[0], rendered) for number, case in enumerate(cases)]
        done = subprocess.run(["promtool", "test", "rules", *suites], cwd=folder, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{done.stdout}FAILED: releases do not alert independently")
    print(f"ok: {len(RELEASES)} releases alert independently in {len(cases)} cases")


if __name__ == "__main__":
    main()
