"""Three real members and an archiver on loopback addresses, and the faults of their leader."""

import os
import signal
import time
from typing import NamedTuple

from harness.cluster import Dev
from harness.commands import output
from harness.net import free_addresses, request
from harness.process import Processes
from harness.wait import until
from prometheus import Json

NAMESPACE = "default"
RELEASE = "kv"
FULLNAME = "kv-kuberaft"
# As in the chart, a pod and its member have the same name.
PODS = ["1", "2", "3"]
QUOTA_BYTES = 64 * 2**20
# Long enough that a busy machine causes no elections of its own.
ELECTION_TIMEOUT_S = 3
FLAGS = [f"--election-timeout={ELECTION_TIMEOUT_S}s", f"--quota-bytes={QUOTA_BYTES}"]


class Election(NamedTuple):
    labels: dict[str, str]
    earliest: float
    latest: float


class Cluster:
    def __init__(self, processes: Processes, binary: str, dev: Dev) -> None:
        self.processes = processes
        self.binary = binary
        self.dev = dev
        self.archiver = free_addresses(1)[0]
        self.leader = ""
        self.start()

    def node(self, pod: str) -> Json:
        return self.dev.nodes[PODS.index(pod)]

    def followers(self) -> list[str]:
        return [pod for pod in PODS if pod != self.leader]

    def start(self) -> None:
        """Starts the members that are down, and waits until all follow one leader."""
        self.dev.send("start")
        self.leader = self.dev.send("wait")["leader"]

    def status(self, pod: str) -> Json:
        return request(self.node(pod)["ops_addr"], "GET", "/v1/status").json()

    def metrics(self) -> list[str]:
        return [request(node["ops_addr"], "GET", "/metrics").body.decode() for node in self.dev.nodes]

    def command(self, line: str) -> list[str]:
        return [self.binary, *line.split(), "--endpoints", self.node(self.leader)["client_addr"]]

    def run(self, line: str) -> str:
        return output(*self.command(line))

    def depose(self, cause: str) -> Election:
        """Stops, kills or freezes the leader until another is elected, and brings it back."""
        old = self.leader
        began = time.time()
        if cause == "timeout":
            os.kill(self.node(old)["pid"], signal.SIGSTOP)
        else:
            self.dev.send({"hand_over": "stop", "crash": "kill"}[cause], node=old)
        until("another member leads", lambda: any(self.status(pod).get("role") == "leader" for pod in self.followers()))
        if cause == "timeout":
            os.kill(self.node(old)["pid"], signal.SIGCONT)
        self.start()
        labels = {"term": str(self.status(self.leader)["term"]), "from": old, "to": self.leader, "cause": cause}
        return Election(labels, began, time.time())

    def scrape_job(self) -> Json:
        """Labels the targets as the chart's ServiceMonitors do."""
        targets = [(self.node(pod)["ops_addr"], pod, "peers") for pod in PODS] + [(self.archiver, "archiver", "archive")]
        common = {"namespace": NAMESPACE, "release": RELEASE}
        return {"static_configs": [{"targets": [address], "labels": common | {"pod": pod, "service": f"{FULLNAME}-{service}"}}
                                   for address, pod, service in targets]}
