#!/usr/bin/env python3
"""Runs every query of the dashboard and of the alerts against a real Prometheus, which scrapes a real cluster through
elections, the loss of its majority and a total outage.

usage: tests/dashboard/live.py KUBERAFT

KUBERAFT is the binary. Three nodes and Prometheus (from PATH) run on free ports of the loopback address, with their data
in a temporary folder; all of them end with this, however it ends.
"""

import json
import os
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import dashboard as file
import expectations
import metrics_page
from cluster import NAMESPACE, PODS, RELEASE, SCRAPE_S, Cluster, Prometheus
from harness import Failed
from harness.process import Processes, script
from harness.wait import until

CHART = os.path.join(file.ROOT, "charts", "kuberaft")
# What `helm template` puts into the alerts' files.
PLACEHOLDERS = {
    "RUNBOOKS": "https://example.org",
    "NAMESPACE": NAMESPACE,
    "RELEASE": RELEASE,
    "FULLNAME": f"{RELEASE}-kuberaft",
    "BACKUP": f"{RELEASE}-kuberaft-backup",
}
# These look back at what this test does to the cluster, or at how fast the machine is: they may wait, and not fire.
LOOK_BACK = {"KuberaftLeaderChangesOften", "KuberaftProposalsFailing", "KuberaftSlowFlush", "KuberaftSlowPeer"}
# Alerts whose condition holds while one and while two of three members are down.
WITHOUT_ONE = {"KuberaftMemberDown", "KuberaftFailureToleranceZero"}
WITHOUT_MAJORITY = {"KuberaftNoLeader"}
# No archiver runs here, which this alert must notice.
WITHOUT_ARCHIVER = {"KuberaftArchiveStale"}


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="kuberaft-dashboard-") as folder, closing(Processes(folder)) as processes:
        with Cluster(processes, os.path.abspath(sys.argv[1]), folder) as cluster:
            run(cluster, Prometheus(processes, folder, cluster, alert_files(folder)))
    print(f"ok: the dashboard on a real cluster and a real Prometheus, in {time.monotonic() - began:.0f} s")


def run(cluster, prometheus):
    cluster.start()
    prometheus.start()
    start = time.time()
    cluster.load()
    until("the load is seen", lambda: positive(prometheus, "sum(rate(kuberaft_http_requests_total[4s]))"))
    elections(cluster, prometheus, start)
    majority_lost(cluster, prometheus, start)
    cluster.load()
    until("the load is seen again", lambda: positive(prometheus, "sum(rate(kuberaft_http_requests_total[4s]))"))
    dashboard = file.load()
    variables(dashboard, prometheus)
    panels(dashboard, prometheus, cluster, start)
    annotations(dashboard, prometheus, start)
    alerts(prometheus)
    names(cluster, dashboard, prometheus)
    outage(cluster, prometheus)


def positive(prometheus, expression):
    return any(float(series["value"][1]) > 0 for series in prometheus.instant(expression))


def leader_seen(prometheus, start):
    """The pod that alone leads, as the panels since `start` show it, and the highest term.

    It leads at the last two of a panel's points: one that led between two points only would be on no panel, and the last
    point alone may still change by a scrape that is under way.
    """
    leading = prometheus.panel({"expr": "kuberaft_raft_is_leader == 1"}, start)
    times = sorted({at for series in leading for at, _ in series["values"]})[-2:]
    led = {(at, series["metric"]["pod"]) for series in leading for at, _ in series["values"] if at in times}
    pods = {pod for _, pod in led}
    terms = [float(series["value"][1]) for series in prometheus.instant("kuberaft_raft_term")]
    if len(led) != 2 or len(pods) != 1 or not terms or times[-1] < time.time() - 2 * SCRAPE_S:
        return None
    return pods.pop(), max(terms)


def lag(cluster, prometheus, pod):
    """Stops a follower until its lag is scraped. At this load, a scrape catches a running one behind only by luck."""
    cluster.kill(pod)
    until(f"Prometheus sees that {pod} lags", lambda: prometheus.instant(f'kuberaft_raft_peer_lag_entries{{peer="{pod}"}} > 10'))
    cluster.start()


def elections(cluster, prometheus, start):
    first, term = until("Prometheus sees one leader", lambda: leader_seen(prometheus, start))
    to = next(pod for pod in PODS if pod != first)
    lag(cluster, prometheus, next(pod for pod in PODS if pod not in (first, to)))
    cluster.transfer(to)

    def follows():
        seen = leader_seen(prometheus, start)
        return seen if seen and seen[0] == to and seen[1] > term else None

    _, term = until(f"Prometheus sees that {to} leads", follows)
    print(f"election 1: leadership handed from {first} to {to}, term {term:.0f}")
    lag(cluster, prometheus, first)
    cluster.kill(to)

    def elected():
        seen = leader_seen(prometheus, start)
        return seen if seen and seen[0] != to and seen[1] > term else None

    leader, term = until("Prometheus sees another leader", elected)
    until("the alerts see that a member is down", lambda: WITHOUT_ONE <= holding(prometheus), why=lambda: holding(prometheus))
    cluster.start()
    print(f"election 2: {to} killed, {leader} elected, term {term:.0f}")


def majority_lost(cluster, prometheus, start):
    """Two of three members die: requests fail, and the alerts' conditions hold."""
    cluster.end_load()
    leader, _ = until("Prometheus sees one leader", lambda: leader_seen(prometheus, start))
    others = [pod for pod in PODS if pod != leader]
    for pod in (leader, others[0]):
        cluster.kill(pod)

    def failing():
        cluster.request_fails(others[1])
        rate = 'sum(increase(kuberaft_http_requests_total{code="503"}[1m]))'
        return positive(prometheus, rate) and WITHOUT_MAJORITY <= holding(prometheus)

    until("Prometheus sees refused requests and no leader", failing)
    cluster.start()
    until("Prometheus sees one leader", lambda: leader_seen(prometheus, start))
    print("majority lost and found again: requests were refused meanwhile")


def outage(cluster, prometheus):
    """All members die. The alert is pending for a minute before it fires; only a long run waits for that."""
    cluster.end_load()
    for pod in PODS:
        cluster.kill(pod)
    wanted = {"firing"} if os.environ.get("KUBERAFT_TEST_LONG") else {"pending", "firing"}

    def state():
        return next(rule["state"] for rule in prometheus.rules() if rule["name"] == "KuberaftAllMembersDown")

    until("the alert on a total outage is raised", lambda: state() in wanted, why=state)
    print(f"ok: with all members down, KuberaftAllMembersDown is {state()}")


def holding(prometheus):
    """The alerts whose condition holds now, whether or not it did long enough."""
    return {rule["name"] for rule in prometheus.rules() if prometheus.instant(rule["query"])}


def variables(dashboard, prometheus):
    values = {"datasource": "prometheus"}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] != "query":
            continue
        query = file.substitute(variable["query"]["query"], values)
        wanted = {"namespace": NAMESPACE, "release": RELEASE}[variable["name"]]
        found = prometheus.label_values(query)
        if found != [wanted]:
            raise Failed(f"variable {variable['name']}: {query} gives {found} and not {[wanted]}")
        values[variable["name"]] = wanted
    print("ok: the variables offer the namespace and the release")


def panels(dashboard, prometheus, cluster, start):
    """Each query of each panel; while one's data is not yet as it should be, it is asked again."""
    left = set(expectations.QUERIES)
    for panel in file.graphs(dashboard):
        for target in panel["targets"]:
            key = (panel["title"], panel["type"], target["refId"])
            expect = expectations.QUERIES.get(key)
            if expect is None:
                raise Failed(f"nothing is expected of {key}: enter it into tests/dashboard/expectations.py")
            left.discard(key)

            def holds(target=target, expect=expect):
                series = prometheus.panel(target, start)
                expectations.legend(target, series)
                expect(series, cluster)
                return True

            until(f"panel {key} shows what it should", holds, retry=(expectations.Unexpected,))
    if left:
        raise Failed(f"expected, and not on the dashboard: {sorted(left)}")
    print(f"ok: {len(expectations.QUERIES)} queries of {len(file.graphs(dashboard))} panels return what they should")


def annotations(dashboard, prometheus, start):
    for annotation in dashboard["annotations"]["list"]:
        points = [value for series in prometheus.panel(annotation["target"], start) for value in series["values"]]
        if not points:
            raise Failed(f"annotation {annotation['name']!r} marks nothing, though there were elections")
    print("ok: the elections are marked")


def alert_files(folder):
    """The alerts' files with the chart's placeholders filled in; their paths."""
    paths = []
    for name in sorted(os.listdir(os.path.join(CHART, "alerts"))):
        with open(os.path.join(CHART, "alerts", name), encoding="utf-8") as source:
            text = source.read()
        for placeholder, value in PLACEHOLDERS.items():
            text = text.replace(placeholder, value)
        paths.append(os.path.join(folder, name))
        with open(paths[-1], "w", encoding="utf-8") as out:
            out.write(text)
    return paths


def alerts(prometheus):
    evaluated = until(
        "each alert has been evaluated",
        lambda: (rules := prometheus.rules()) and all(rule["health"] != "unknown" for rule in rules) and rules,
    )
    bad = [f"{rule['name']}: {rule.get('lastError')}" for rule in evaluated if rule["health"] != "ok"]
    if bad:
        raise Failed("alerts that cannot be evaluated: " + "; ".join(bad))
    until(
        "no alert's condition holds, except that the archiver is absent",
        lambda: holding(prometheus) - LOOK_BACK == WITHOUT_ARCHIVER,
        why=lambda: holding(prometheus),
    )
    firing = {rule["name"] for rule in prometheus.rules() if rule["state"] == "firing"} - WITHOUT_ARCHIVER
    if firing:
        raise Failed(f"alerts fire on a healthy cluster: {firing}")
    looking_back = sorted(holding(prometheus) & LOOK_BACK)
    print(f"ok: {len(evaluated)} alerts are evaluated, and none fires for the members; still looking back: {looking_back or 'none'}")


def names(cluster, dashboard, prometheus):
    cluster.exceed_quota()
    cluster.read_through_etcd_api()
    found = list(metrics_page.differences(cluster.metrics()))
    asked = json.dumps(dashboard) + json.dumps([rule["query"] for rule in prometheus.rules()])
    found += metrics_page.unknown(asked)
    if found:
        raise Failed("docs/metrics.md and what the nodes show differ:\n  " + "\n  ".join(found))
    print("ok: docs/metrics.md names every metric that a node shows, and no other")


if __name__ == "__main__":
    with script():
        main()
