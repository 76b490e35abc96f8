"""A cluster of real nodes, a load on it, and a Prometheus that scrapes it, all on loopback addresses."""

import contextlib
import json
import os
import re
import signal
import subprocess
import time
import urllib.parse
from pathlib import Path

from harness import Failed
from harness.cluster import Dev
from harness.commands import output
from harness.net import NO_RESPONSE, call, free_addresses, request
from harness.wait import until

NAMESPACE = "default"
RELEASE = "kv"
# As in the chart, a pod and its node have the same name.
PODS = ["1", "2", "3"]
SCRAPE_S = 1


class Cluster:
    """Three nodes of `kuberaft dev`, which end with the `with` block."""

    def __init__(self, processes, binary, folder):
        self.processes, self.binary = processes, binary
        # What fails without a majority fails soon.
        self.dev = Dev(binary, folder, len(PODS), ["--request-timeout", "2s"])
        self.nodes = {node["name"]: node for node in self.dev.nodes}

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        self.dev.close()
        if kind is Failed:
            for name in self.processes.running:
                print(f"-- the end of {name}'s log:\n{self.processes.log(name)[-2000:]}")
            for pod, node in self.nodes.items():
                with contextlib.suppress(FileNotFoundError):
                    print(f"-- the end of node {pod}'s log:\n{Path(node['log']).read_text(errors='replace')[-2000:]}")

    def start(self):
        """Starts the nodes that are down, and waits until all are ready."""
        self.dev.send("start")
        self.dev.send("wait")
        self.processes.check()

    def kill(self, pod):
        self.dev.send("kill", node=pod)

    def ops(self, pod, path):
        return request(self.nodes[pod]["ops_addr"], "GET", path).body.decode()

    def status(self):
        """The status of each node."""
        return [json.loads(self.ops(pod, "/v1/status")) for pod in PODS]

    def endpoints(self):
        return ",".join(self.nodes[pod]["client_addr"] for pod in PODS)

    def transfer(self, to):
        command = [self.binary, "transfer-leader", "--to", to, "--endpoints", self.endpoints()]
        # On a busy machine the leader's first attempt may fail.
        until(f"{to} is made leader", lambda: [output(*command)], retry=(Failed,))

    def load(self):
        """Reads and writes from here on, slow enough that the machine has room for the rest."""
        # Writing all keys first does not outlive a change of leaders.
        flags = "--op mixed --no-fill --clients 8 --rate 100 --keys 100 --duration 1h"
        self.processes.start("bench", self.binary, "bench", "--endpoints", self.endpoints(), *flags.split())

    def end_load(self):
        self.processes.end("bench", signal.SIGTERM)

    def request_fails(self, pod):
        """A write and a read at a node without a majority."""
        for method, body in (("PUT", b"x"), ("GET", None)):
            request(self.nodes[pod]["client_addr"], method, "/v1/kv/refused", body)

    def exceed_quota(self):
        """The metrics of tenants and of refusals appear with the first quota and the first refusal."""
        lines = ["quota set tenant --prefix tenant/ --max-bytes 1MiB --max-keys 1", "put tenant/a 1", "put tenant/b 1"]

        def shown():
            for line in lines:
                subprocess.run([self.binary, *line.split(), "--endpoints", self.endpoints()], capture_output=True, check=False)
            text = "".join(self.metrics())
            return "kuberaft_tenant_keys{" in text and 'reason="over_quota"' in text

        until("a tenant exceeds its quota", shown)

    def read_through_etcd_api(self) -> None:
        """The durations of etcd's requests appear with the first one."""
        until("a Range succeeds", lambda: call(self.nodes[PODS[0]]["client_addr"], "kv/range", key="YQ=="), retry=NO_RESPONSE)

    def metrics(self):
        """What each node shows."""
        return [self.ops(pod, "/metrics") for pod in PODS]


class Prometheus:
    """Scrapes each node with the labels that the chart's ServiceMonitor gives to its pod."""

    def __init__(self, processes, folder, cluster, rule_files):
        self.processes, self.folder, self.cluster = processes, folder, cluster
        self.rule_files = rule_files
        self.address = free_addresses(1)[0]

    def start(self):
        targets = [
            {
                "targets": [self.cluster.nodes[pod]["ops_addr"]],
                "labels": {
                    "namespace": NAMESPACE,
                    "service": f"{RELEASE}-kuberaft-peers",
                    "pod": pod,
                    "container": "kuberaft",
                    "endpoint": "ops",
                    # The Service's label app.kubernetes.io/name, by `jobLabel`.
                    "job": "kuberaft",
                    # By the ServiceMonitor's relabeling.
                    "release": RELEASE,
                },
            }
            for pod in PODS
        ]
        config = {
            "global": {"scrape_interval": f"{SCRAPE_S}s", "evaluation_interval": "1s"},
            "rule_files": self.rule_files,
            "scrape_configs": [{"job_name": "kuberaft", "static_configs": targets}],
        }
        path = os.path.join(self.folder, "prometheus.json")
        with open(path, "w", encoding="utf-8") as out:
            # JSON is YAML.
            json.dump(config, out)
        data = os.path.join(self.folder, "prometheus")
        flags = [f"--config.file={path}", f"--storage.tsdb.path={data}", f"--web.listen-address={self.address}"]
        self.processes.start("prometheus", "prometheus", *flags)

        def scrapes():
            self.processes.check()
            return request(self.address, "GET", "/-/ready").status == 200 and len(self.instant("up == 1")) == len(PODS)

        until("Prometheus scrapes all nodes", scrapes)

    def ask(self, path, **parameters):
        status, text = request(self.address, "GET", f"/api/v1/{path}?{urllib.parse.urlencode(parameters, doseq=True)}")
        if status != 200:
            raise Failed(f"Prometheus refuses {path} {parameters}: {status} {text.decode()}")
        return json.loads(text)["data"]

    def instant(self, expression):
        return self.ask("query", query=expression)["result"]

    def panel(self, target, start):
        """The series of a panel's query over the time since `start`, as Grafana would ask for them."""
        from dashboard import substitute

        now = time.time()
        values = {
            "datasource": "prometheus",
            "namespace": NAMESPACE,
            "release": RELEASE,
            "__interval": f"{SCRAPE_S}s",
            # Grafana: the larger of four scrapes, and one more than the interval.
            "__rate_interval": f"{max(4 * SCRAPE_S, SCRAPE_S + SCRAPE_S)}s",
            "__range": f"{max(1, int(now - start))}s",
        }
        expression = substitute(target["expr"], values)
        if target.get("instant"):
            result = self.ask("query", query=expression, time=now)["result"]
            return [{"metric": series["metric"], "values": [series["value"]]} for series in result]
        return self.ask("query_range", query=expression, start=start, end=now, step=SCRAPE_S)["result"]

    def label_values(self, query):
        """Grafana's `label_values(selector, label)`."""
        found = re.fullmatch(r"label_values\((.+),\s*(\w+)\)", query)
        if not found:
            raise Failed(f"not a query for a label's values: {query}")
        return self.ask(f"label/{found.group(2)}/values", **{"match[]": found.group(1)})

    def rules(self):
        return [rule for group in self.ask("rules", type="alert")["groups"] for rule in group["rules"]]
