"""One machine: its flags, its volume, its process and its HTTP port."""

import base64
import json
import subprocess
import time
from enum import Enum
from pathlib import Path
from typing import Any, NamedTuple

from harness.net import Response, request
from harness.node import NodeProcess

from .volume import MIB, RESERVE_BYTES, Volume

PASSWORD = "lifecycle"
ROOT = {"Authorization": "Basic " + base64.b64encode(f"root:{PASSWORD}".encode()).decode()}
ELECTION_TIMEOUT_MS = 150
HEARTBEAT_INTERVAL_MS = 30
QUOTA_BYTES = 32 * MIB
# Small limits, so that a few writes lead to checkpoints, trimmed logs and snapshots. Both modes read these variables.
TUNING = {
    "KUBERAFT_CHECKPOINT_INTERVAL": "500ms",
    "KUBERAFT_DISK_RESERVE": str(RESERVE_BYTES),
    "KUBERAFT_LOG_SEGMENT_BYTES": "1MiB",
    "KUBERAFT_REPLACE_AFTER": "1s",
    "KUBERAFT_TRAILING_ENTRIES": "20",
    "KUBERAFT_VALUE_MEMORY": "64KiB",
}


class Mode(Enum):
    SERVE = "serve"
    ETCD = "etcd"


class Flags(NamedTuple):
    # The members of --initial-cluster.
    listed: tuple[Node, ...]
    # Whether the node was set up to join an existing cluster.
    joins: bool = False
    # The variables that make it follow another cluster.
    following: dict[str, str] | None = None


class Node(NodeProcess):
    def __init__(self, name: str, port: int, mode: Mode, program: str) -> None:
        super().__init__(name, f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}", Path(f"{name}.log"))
        self.mode = mode
        self.program = program
        self.flags = Flags((self,))
        self.volume = Volume(Path(name))
        self.scrubs_often = False
        self.started_at = 0.0

        # The rest is what the oracle knows. This is its ID when it was last a voter.
        self.node_id: str | None = None
        # The last acknowledged revision when the process started, and when the node last served a read.
        self.revision_at_start = 0
        self.revision_served = 0
        self.was_ready = False
        # Whether it started on a blank directory, and has not been seen ready since.
        self.is_new = False
        self.was_full = False
        self.has_served_values = False

    def lists_only_itself(self) -> bool:
        return self.flags.listed == (self,)

    def arguments(self, quota_bytes: int) -> list[str]:
        shared = [self.mode.value, f"--name={self.name}", f"--data-dir={self.volume.data_dir}", "--bcrypt-cost=4",
                  f"--election-timeout={ELECTION_TIMEOUT_MS}ms", f"--heartbeat-interval={HEARTBEAT_INTERVAL_MS}ms"]
        if self.mode is Mode.SERVE:
            addresses = self.serve_flags(() if self.lists_only_itself() else self.flags.listed)
            return [*shared, *addresses, f"--quota-bytes={quota_bytes}", *(["--join=auto"] if self.flags.joins else [])]
        return [*shared, *self.etcd_flags(self.flags.listed), f"--quota-backend-bytes={quota_bytes}",
                f"--initial-cluster-state={'existing' if self.flags.joins else 'new'}",
                # The check would add five seconds to each change of members.
                "--strict-reconfig-check=false"]

    def start(self, quota_bytes: int, *more: str) -> subprocess.Popen[bytes]:
        command = [self.program, *self.arguments(quota_bytes), *more]
        environment = TUNING | (self.flags.following or {})
        if self.scrubs_often:
            environment["KUBERAFT_LOG_SCRUB_INTERVAL"] = "1s"
        self.started_at = time.monotonic()
        self.was_ready = False
        self.has_served_values = False
        return self.launch(command, environment)

    def request(self, method: str, path: str, body: bytes | None = None, headers: dict[str, str] = ROOT,
                timeout_s: float = 30) -> Response:
        return request(self.client_addr, method, path, body, headers, timeout_s)

    def get(self, path: str) -> Response:
        """Requests a path that needs no credentials."""
        return self.request("GET", path, headers={})

    def status(self) -> dict[str, Any]:
        return self.get("/v1/status").json()

    def last_words(self) -> str:
        return "".join(f"\n      {line[:400]}" for line in self.output().splitlines()[-3:])

    def describe(self) -> str:
        if not self.responds():
            return f"  {self}: {'paused' if self.is_paused else f'exit code {self.exit_code()}'}{self.last_words()}"
        status = self.status()
        shown = {key: status.get(key) for key in ("cluster_id", "node_id", "role", "term", "revision", "reasons")}
        members = {kind: [member["name"] for member in status.get(kind, [])] for kind in ("voters", "learners")}
        return f"  {self}: {json.dumps(shown | members)}{self.last_words()}"
