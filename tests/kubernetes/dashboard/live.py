#!/usr/bin/env python3
"""Asserts the values of every panel, and the alerts' conditions, in a real Prometheus that scrapes a real cluster through
elections, the loss of its quorum and a total outage.

usage: tests/kubernetes/dashboard/live.py KUBERAFT

KUBERAFT is the binary. The members and Prometheus (from PATH) run on free loopback ports, with their data in a temporary
folder, and end with this script.
"""

import json
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import cases
import expectations
import metrics_page
from cluster import ELECTION_TIMEOUT_S, FLAGS, FULLNAME, NAMESPACE, PODS, RELEASE, Cluster, Election
from expectations import DURATION, ETCD_READS, LEASES, PUTS, Between, about, findings
from harness import ROOT, Failed
from harness.cluster import Dev
from harness.net import request
from harness.process import Processes, script
from harness.wait import until
from prometheus import DASHBOARD, PANELS, Json, Prometheus, View, render
from screen import Screen, Text

IS_LONG = bool(os.environ.get("KUBERAFT_TEST_LONG"))
SCRAPE_S = 10 if IS_LONG else 2
# The freeze comes last. Its member is sick for a while, and if it led again, its hand-over would count as one for health.
FAULTS = ["hand_over", "crash", "hand_over", "crash", "hand_over", "timeout"]
# What `helm template` puts into the alerts' files.
PLACEHOLDERS = {"RUNBOOKS": "https://example.org", "NAMESPACE": NAMESPACE, "RELEASE": RELEASE, "FULLNAME": FULLNAME,
                "BACKUP": f"{FULLNAME}-backup"}
DEPEND_ON_MACHINE = {"KuberaftSlowFlush", "KuberaftSlowPeer", "KuberaftMemberSick", "KuberaftArchiveErrors"}
# Its condition ends five minutes after the refusals, so it counts only in the first check after them.
FADING = {"KuberaftTenantRefused"}


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failed(f"{what}: {found}, but expected {wanted}")


def await_values(view: View, wanted: Callable[[], dict[str, Json]]) -> None:
    def differences() -> str:
        return "\n".join(f"{title}: {found}, but expected {values}" for title, values in wanted().items()
                         if (found := view.latest(title)) != values)

    until("the panels have their values", lambda: not differences(), 60, pause_s=1, why=differences)


def expect_rates(view: View, window: tuple[float, float], wanted: dict[str, Json]) -> None:
    """A window from one scrape of a member to another leaves rate() nothing to extrapolate."""
    for title, values in wanted.items():
        expect(title, view.latest(title, window), values)


def await_alerts(prometheus: Prometheus, *names: str) -> None:
    """Waits until the conditions of just these alerts hold, however briefly."""
    wanted = {f"Kuberaft{name}" for name in names}
    ignored = DEPEND_ON_MACHINE | (FADING - wanted)

    def holding() -> set[str]:
        return {rule["name"] for rule in prometheus.rules() if prometheus.instant(rule["query"])} - ignored

    until(f"the alerts are {names}", lambda: holding() == wanted, 60, pause_s=1, why=holding)


def elect(cluster: Cluster, view: View) -> list[Election]:
    """Freezes Prometheus during the faults, so that all fall between two scrapes on a machine of any speed."""
    server = cluster.processes.running["prometheus"]
    server.send_signal(signal.SIGSTOP)
    elections = [cluster.depose(cause) for cause in FAULTS]
    server.send_signal(signal.SIGCONT)
    await_values(view, lambda: {"Elections": {"elections": len(FAULTS)}, "Leader": {cluster.leader: 1}, "Health": {"health": 3}})
    view.prometheus.await_scrape(*PODS)

    rows = []
    for labels, earliest, latest in elections:
        # The time without a leader counts from the last contact, which precedes the fault.
        shortest = ELECTION_TIMEOUT_S / 2 if labels["cause"] == "timeout" else 0
        rows.append(labels | {"when": Between(earliest * 1000 - 1, latest * 1000),
                              "leaderless": Between(shortest, latest - earliest + ELECTION_TIMEOUT_S)})
    expect("the history", view.history(), rows)
    [annotation] = DASHBOARD["annotations"]["list"]
    marks = {(float(value), render(annotation["titleFormat"], series["metric"]))
             for series in view.query(annotation["target"]) for _, value in series["values"] if float(value) > view.start * 1000}
    expect("the marks", sorted(marks), [(row["when"], f"{row['to']} was elected") for row in rows])
    print(f"ok: {len(FAULTS)} elections between two scrapes are counted, listed and marked")
    return elections


def serve(cluster: Cluster, view: View) -> None:
    """Sends a known number of requests to both APIs, and then gives the other panels something to show."""
    address = cluster.node(cluster.leader)["client_addr"]
    bench = "bench --protocol etcd --keys 1 --clients 1 --duration 0s"
    cluster.run(f"{bench} --op put --requests 1")
    cluster.run("quota set tenant --prefix tenant/ --max-bytes 1MiB --max-keys 1")
    cluster.run("put tenant/a 1")
    # The series of a client's own mistakes, such as 403, begin with the first one.
    request(address, "PUT", "/v1/kv/tenant/refused", b"x")
    before = view.prometheus.await_scrape(cluster.leader)
    request(address, "PUT", "/v1/kv/tenant/refused", b"x")
    for number in range(PUTS):
        expect("a put", request(address, "PUT", f"/v1/kv/{number}", b"x").status, 200)
    cluster.run(f"{bench} --op get --no-fill --requests {ETCD_READS}")
    after = view.prometheus.await_scrape(cluster.leader)
    expect_rates(view, (before, after), expectations.of_requests(after - before))
    print("ok: the requests of both APIs are counted")

    archive = cluster.command(f"archive --interval 1s --metrics-addr {cluster.archiver}")
    cluster.processes.start("archiver", *archive, "--to", cluster.processes.folder / "archive")
    until("the archiver listens", lambda: request(cluster.archiver, "GET", "/metrics").status == 200)
    cluster.processes.start("watcher", *cluster.command("watch quiet"))
    for _ in range(LEASES):
        cluster.run("lease grant 1h")


def check_names(expositions: list[str], prometheus: Prometheus) -> None:
    queries = json.dumps([DASHBOARD, [rule["query"] for rule in prometheus.rules()]])
    found = [*metrics_page.differences(expositions), *metrics_page.unknown(queries)]
    expect("differences between docs/metrics.md and the members", found, [])
    print("ok: docs/metrics.md names every metric that a member shows, and no other")


def lose_members(cluster: Cluster, view: View, screen: Screen) -> None:
    prometheus = view.prometheus
    first, last = cluster.followers()
    cluster.dev.send("kill", node=first)
    cluster.run("put missed 1")
    await_values(view, lambda: {"Health": {"health": 2}, "Failure tolerance": {"tolerance": 0}, "Members": {"up": 2, "voters": 3},
                                "Follower lag": {first: Between(1), last: 0},
                                "Findings": findings(cluster.status(cluster.leader)) | {f"Node {first} is not responding.": 2}})
    screen.await_texts(view, {"Health": ["Degraded"], "Failure tolerance": ["0"], "Members": ["up 2", "voters 3"]})
    await_alerts(prometheus, "LeaderChangesOften", "TenantNearQuota", "MemberDown", "FailureToleranceZero")

    cluster.processes.end("archiver")
    cluster.processes.end("watcher")
    cluster.dev.send("kill", node=cluster.leader)
    await_values(view, lambda: {"Health": {"health": 1}, "Failure tolerance": {"tolerance": -1}, "Leader": {"No leader": 0},
                                "Leader by pod": {first: 0, cluster.leader: 0, last: 1},
                                "Findings": findings(cluster.status(last))})
    screen.await_texts(view, {"Health": ["No quorum"], "Failure tolerance": ["NO QUORUM"], "Leader": ["No leader"],
                              "Spread": ["Unknown"]})
    address = cluster.node(last)["client_addr"]
    before = prometheus.await_scrape(last)
    for _ in range(5):
        request(address, "POST", "/v3/kv/range", b'{"key": "YQ=="}', {"Grpc-Timeout": "100m"})
    request(address, "GET", "/v1/kv/0")
    request(address, "GET", "/readyz")
    after = prometheus.await_scrape(last)
    expect_rates(view, (before, after), {
        "Request errors": {"etcd DeadlineExceeded": about(5 / (after - before)), "HTTP 503": about(1 / (after - before))},
        "Request latency": {"etcd Range": Between(0.1), "HTTP /v1/kv/{key}": DURATION},
        "Failed requests": {"failed": about(1)}})
    await_alerts(prometheus, "LeaderChangesOften", "TenantNearQuota", "NoLeader", "RequestsFailing", "ArchiveStale")

    cluster.dev.send("kill", node=last)
    await_values(view, lambda: {"Health": {"health": 0}, "Members": {"up": 0}, "Elections": {"elections": len(FAULTS)}})
    screen.await_texts(view, {"Health": ["All down"], "Members": ["up 0"], "Findings": ["No findings reported"]})
    # The alert is pending for a minute; only a long run waits for that.
    state = "firing" if IS_LONG else "pending|firing"
    alert = f'ALERTS{{alertname="KuberaftAllMembersDown", alertstate=~"{state}"}}'
    until("the alert on a total outage is raised", lambda: prometheus.instant(alert), pause_s=0.5)
    expect("alerts that cannot be evaluated", [rule for rule in prometheus.rules() if rule["health"] != "ok"], [])
    print("ok: one, two and three lost members look different, and requests that time out count as failed")


def alert_files(folder: Path) -> list[str]:
    for source in (ROOT / "charts/kuberaft/alerts").iterdir():
        text = source.read_text()
        for placeholder, value in PLACEHOLDERS.items():
            text = text.replace(placeholder, value)
        (folder / source.name).write_text(text)
    return [str(folder / "*.yaml")]


def run(processes: Processes, binary: str, dev: Dev) -> None:
    began = time.time()
    cluster = Cluster(processes, binary, dev)
    prometheus = Prometheus(processes, SCRAPE_S, cluster.scrape_job(), alert_files(processes.folder))
    prometheus.await_scrape(*PODS)
    view = View(prometheus)
    prometheus.await_scrape(*PODS)
    elections = elect(cluster, view)
    serve(cluster, view)

    def at_rest() -> dict[str, Json]:
        return expectations.at_rest(cluster, elections, began, SCRAPE_S)

    prometheus.await_scrape(*PODS)
    expect("panels without an expectation", PANELS.keys() - {*at_rest(), *expectations.of_requests(1), "Election history"}, set())
    await_values(view, at_rest)
    await_alerts(prometheus, "LeaderChangesOften", "TenantNearQuota", "TenantRefused")
    print(f"ok: {len(PANELS)} panels have the right values")
    expositions = cluster.metrics()
    with closing(Screen()) as screen:
        age = [Text(r"[\d.]+ (ms|s|mins?)")]
        screen.await_texts(view, {"Health": ["Needs attention"], "Keys": [str(PUTS + 2)], "Archive lag": age,
                                  "Oldest restore point": age, "Base backup": age})
        lose_members(cluster, view, screen)
    check_names(expositions, prometheus)
    print(f"ok: the dashboard on a real cluster and a real Prometheus, in {time.time() - began:.0f} s")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    binary = os.path.abspath(sys.argv[1])
    with (tempfile.TemporaryDirectory(prefix="kuberaft-dashboard-") as folder, closing(Processes(folder)) as processes,
          Dev(binary, folder, len(PODS), FLAGS) as dev):
        cases.check(Path(folder))
        try:
            run(processes, binary, dev)
        except Failed:
            for log in sorted(Path(folder).rglob("*.log")):
                print(f"-- the end of {log.relative_to(folder)}:\n{log.read_text(errors='replace')[-2000:]}")
            raise


if __name__ == "__main__":
    with script():
        main()
