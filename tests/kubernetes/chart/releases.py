#!/usr/bin/env python3
"""Tests that releases which share a Prometheus alert independently, in one namespace, in two, and in two Kubernetes clusters.

usage: tests/kubernetes/chart/releases.py

Runs each case of alerts_test.yaml in promtool, and repeats it twice with the rendered rules of three releases. First the
fault is in one release while the others are healthy, and only that one may alert. Then it is in all three, and each
must alert once, with its own `namespace` and `release` labels for Alertmanager to route by.
The same goes for releases of one name that differ only in `metrics.cluster`.
"""

import copy
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import yaml
from rendered import CHART, HERE, KUBE_RENDERED, load


class Release(NamedTuple):
    namespace: str
    name: str
    cluster: str = ""


RUNBOOKS = "https://example.org/RELEASE-1"
# Unless they are quoted, YAML reads "1" as a number and "on" as a boolean.
RELEASES = [Release("shop", "on"), Release("shop", "on-call"), Release("1", "on")]
# As a regular expression, the first would match the second.
NAMESAKES = [Release("shop", "on", "eu.1"), Release("shop", "on", "eu-1")]
# These detect that series are missing, so they cannot take the cluster from a series.
NEED_THE_VALUE = {"KuberaftAllMembersDown", "KuberaftNotScraped", "KuberaftArchiveStale"}


def rules(namespace, name, cluster):
    settings = f"backup.enabled=true,archive.enabled=true,metrics.cluster={cluster},"
    settings += f"metrics.prometheusRule.enabled=true,metrics.prometheusRule.runbookUrl={RUNBOOKS}"
    command = ["helm", "template", name, CHART, "--namespace", namespace, "--kube-version", KUBE_RENDERED, "--set", settings]
    command += ["--show-only", "templates/monitoring.yaml"]
    spec = yaml.safe_load(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)["spec"]
    return [rule for group in spec["groups"] for rule in group["rules"]]


def of(releases, items):
    """Returns a copy of the items for each release, with the placeholders filled in."""
    copies = []
    for namespace, name, cluster in releases:
        text = json.dumps(items)
        if cluster:
            text = re.sub(r'("series": "\w+\{)', rf'\1cluster=\\"{cluster}\\",', text)
            text = text.replace('"exp_labels": {', f'"exp_labels": {{"cluster": "{cluster}", ')
        words = {"NAMESPACE": namespace, "RELEASE": name, "FULLNAME": f"{name}-kuberaft", "BACKUP": f"{name}-kuberaft-backup"}
        for word, value in {**words, "RUNBOOKS": RUNBOOKS}.items():
            text = text.replace(word, value)
        copies += json.loads(text)
    return copies


def with_fault_in(faulty, releases, case, healthy):
    case = copy.deepcopy(case)
    case["name"] += f", in {faulty} of {releases}"
    others = [release for release in releases if release not in faulty]
    series = of(faulty, case["input_series"]) + of(others, healthy["input_series"])
    # Series of other programs in the same namespace would be there twice.
    case["input_series"] = list({one["series"]: one for one in series}.values())
    for check in case["alert_rule_test"]:
        check["exp_alerts"] = of(faulty, check.get("exp_alerts", []))
    return case


def with_local_kubernetes(case):
    """Returns the case as a Prometheus sees it whose label `cluster` is an external one: only the chart's targets have it."""
    series = [one | {"series": re.sub(r'^(kube(let)?_\w+\{)cluster="[^"]*",', r"\1", one["series"])}
              for one in case["input_series"]]
    return case | {"input_series": series}


def write_suite(folder, tests, rendered):
    """Writes variants of one case and the rules that it checks; evaluating the others would take minutes."""
    checked = {check["alertname"] for check in tests[0]["alert_rule_test"]}
    groups = [{"name": str(release), "rules": [rule for rule in all_rules if rule["alert"] in checked]}
              for release, all_rules in rendered.items()]
    number = len(list(Path(folder).iterdir()))
    suite = {"rule_files": [f"rules-{number}.json"], "evaluation_interval": tests[0]["interval"], "tests": tests}
    Path(folder, f"rules-{number}.json").write_text(json.dumps({"groups": groups}), encoding="utf-8")
    Path(folder, f"case-{number}.json").write_text(json.dumps(suite), encoding="utf-8")
    return f"case-{number}.json"


def write_suites(folder, cases):
    healthy = cases[0]
    rendered = {release: rules(*release) for release in RELEASES + NAMESAKES}
    first = NAMESAKES[:1]
    groups = [group for path in sorted(Path(CHART, "alerts").glob("*.yaml")) for group in load(path)["groups"]]
    unrendered = {"unrendered": [rule for group in groups for rule in group["rules"]]}
    for case in cases:
        yield write_suite(folder, [case], unrendered)

        tests = [with_fault_in(faulty, RELEASES, case, healthy) for faulty in (RELEASES[:1], RELEASES)]
        yield write_suite(folder, tests, {release: rendered[release] for release in RELEASES})

        in_one = with_fault_in(first, NAMESAKES, case, healthy)
        yield write_suite(folder, [in_one], {release: rendered[release] for release in NAMESAKES})
        if any(one["series"].startswith(("kube_", "kubelet_")) for one in case["input_series"]):
            local = with_local_kubernetes(with_fault_in(first, first, case, healthy))
            yield write_suite(folder, [local], {release: rendered[release] for release in first})
        # One copy of the rules, rendered without the value, serves both clusters.
        if checks := [check for check in in_one["alert_rule_test"] if check["alertname"] not in NEED_THE_VALUE]:
            yield write_suite(folder, [in_one | {"alert_rule_test": checks}], {RELEASES[0]: rendered[RELEASES[0]]})


def check_dashboards():
    """Grafana's sidecar puts all dashboards into one folder, where file names, uids and titles must differ."""
    identities = []
    for namespace, name, _ in RELEASES:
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
    with tempfile.TemporaryDirectory() as folder:
        suites = list(write_suites(folder, cases))
        done = subprocess.run(["promtool", "test", "rules", *suites], cwd=folder, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{done.stdout}FAILED: releases do not alert independently")
    print(f"ok: {len(RELEASES)} releases, and {len(NAMESAKES)} of one name, alert independently in {len(cases)} cases")


if __name__ == "__main__":
    main()
