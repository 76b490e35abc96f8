"""The alerts' files: what promtool does not say of them."""

import os
import re

from dashboard import ROOT

ALERTS = os.path.join(ROOT, "charts", "kuberaft", "alerts")
MONITOR = os.path.join(ROOT, "charts", "kuberaft", "templates", "monitoring.yaml")
RUNBOOKS = os.path.join(ROOT, "charts", "kuberaft", "runbooks.sed")
TESTS = os.path.join(ROOT, "tests", "kubernetes", "chart", "alerts_test.yaml")
# How the ServiceMonitor labels what is scraped; tests/kubernetes/dashboard/cluster.py does the same.
LABELLED_BY = ["jobLabel: app.kubernetes.io/name", "port: ops", "targetLabel: release", "kuberaft.releaseLabel"]


def read(path):
    with open(path, encoding="utf-8") as file:
        return file.read()


def names():
    """The alerts, each with the name of its runbook page."""
    found = {}
    for name in sorted(os.listdir(ALERTS)):
        for rule in read(os.path.join(ALERTS, name)).split("- alert: ")[1:]:
            page = re.search(r"runbook_url: RUNBOOKS/(\S+)", rule)
            found[rule.split()[0]] = page and page.group(1)
    return found


def problems():
    """In words: alerts without a runbook or a test, runbooks without an alert."""
    alerts, tests = names(), read(TESTS)
    sections = dict(re.findall(r"RUNBOOKS/(.+)\|.+/docs/(.+)\|", read(RUNBOOKS)))
    for alert, page in alerts.items():
        if page not in sections:
            yield f"{alert}: runbooks.sed has no section for {page}"
        elif f"[{alert}]({sections[page]})" not in read(os.path.join(ROOT, "docs", "alerts.md")):
            yield f"{alert}: docs/alerts.md does not list it"
        cases = [case.split("eval_time")[0] for case in re.split(rf"alertname: {alert}\b", tests)[1:]]
        if not any("exp_alerts" in case for case in cases):
            yield f"{alert}: no test in which it fires"
        if all("exp_alerts" in case for case in cases):
            yield f"{alert}: no test in which it does not fire"
    for page in sorted(sections.keys() - alerts.values()):
        yield f"runbooks.sed: no alert has {page}"
    for part in LABELLED_BY:
        if part not in read(MONITOR):
            yield f"the ServiceMonitor no longer has {part!r}: label the targets of tests/kubernetes/dashboard/cluster.py like it"
