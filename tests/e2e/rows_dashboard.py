"""The dashboard's queries, in a Prometheus on this machine that finds and scrapes the pods through the API server."""

import shutil
import tempfile
from contextlib import closing

from cluster import MEMBERS, OPS_PORT, RELEASE, SET, Cluster, names
from dashboard.prometheus import Json, Prometheus, View
from environment import Missing
from harness.process import Processes
from rows import Test, expect, row

DELETIONS = 10
SCRAPE_S = 30


def scrape_job(cluster: Cluster) -> Json:
    """Labels the pods as the ServiceMonitor does, so a replaced pod has new series."""
    proxy = f"127.0.0.1:{cluster.proxy.port}"
    fixed = {"__address__": proxy, "namespace": cluster.namespace, "release": RELEASE, "service": f"{SET}-peers"}
    return {
        "kubernetes_sd_configs": [{"role": "pod", "api_server": f"http://{proxy}", "namespaces": {"names": [cluster.namespace]},
                                   "selectors": [{"role": "pod", "label": MEMBERS}]}],
        "relabel_configs": [
            {"source_labels": ["__meta_kubernetes_pod_container_port_number"], "regex": str(OPS_PORT), "action": "keep"},
            {"source_labels": ["__address__"], "target_label": "instance"},
            {"source_labels": ["__meta_kubernetes_pod_name"], "target_label": "pod"},
            {"source_labels": ["pod"], "target_label": "__metrics_path__",
             "replacement": f"/api/v1/namespaces/{cluster.namespace}/pods/$1:{OPS_PORT}/proxy/metrics"},
            *({"target_label": label, "replacement": value} for label, value in fixed.items()),
        ],
    }


def term(cluster: Cluster) -> int:
    return cluster.until("the leader's status", lambda: cluster.status(cluster.leader()))["term"]


@row()
def elections_counted(test: Test) -> str:
    """The leader's pod is deleted ten times, with a scrape every 30 s: the dashboard counts and lists ten elections."""
    if not shutil.which("prometheus"):
        raise Missing("needs prometheus on PATH")
    cluster = test.cluster
    with tempfile.TemporaryDirectory(prefix="kuberaft-dashboard-") as folder, closing(Processes(folder)) as processes:
        prometheus = Prometheus(processes, SCRAPE_S, scrape_job(cluster))
        prometheus.await_scrape(*names(3))
        first_term = term(cluster)
        view = View(prometheus)
        deleted = []
        for _ in range(DELETIONS):
            leader = cluster.pods()[cluster.leader()]
            deleted.append(leader.name)
            cluster.delete(leader.name)
            cluster.wait_replaced({leader.name: leader.uid})
            cluster.settle(3)
        prometheus.await_scrape(*names(3))
        cluster.until("the dashboard to name the leader", lambda: view.latest("Leader") == {cluster.leader(): 1})
        history = view.history()
        count = view.latest("Elections").get("elections", 0)
        causes = view.latest("Elections by cause")
    # A busy machine can cause further elections, each in a term of its own. Without them, both bounds are ten.
    terms = term(cluster) - first_term
    expect(DELETIONS <= count <= terms and count == len(history), f"{count} elections in {terms} terms: {history}")
    predecessors = (election.get("from") for election in history)
    expect(all(name in predecessors for name in deleted), f"{deleted} were deleted, but the history is {history}")
    by_cause = ", ".join(f"{number:.0f} {cause}" for cause, number in causes.items() if number)
    return f"{DELETIONS} deletions, {terms} terms, {count:.0f} elections on the dashboard: {by_cause}"
