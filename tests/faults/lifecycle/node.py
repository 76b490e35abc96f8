"""One machine: its flags, its volume, its process and its HTTP port."""

import base64
import json
import os
import signal
import subprocess
import time
from enum import Enum
from pathlib import Path
from typing import Any, NamedTuple

from harness.net import Response, request
from harness.process import spawn
from volume import MIB, RESERVE_BYTES, Volume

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
    listed: tuple["Node", ...]
    # Whether the node was set up to join an existing cluster.
    joins: bool = False
    # The variables that make it follow another cluster.
    following: dict[str, str] | None = None


class Node:
    def __init__(self, name: str, port: int, mode: Mode, program: str) -> None:
        self.name = name
        self.client_addr = f"127.0.0.1:{port}"
        self.peer_addr = f"127.0.0.1:{port + 1}"
        self.mode = mode
        self.program = program
        self.flags = Flags((self,))
        self.volume = Volume(Path(name))
        self.log = Path(f"{name}.log")
        self.process: subprocess.Popen[bytes] | None = None
        self.is_paused = False
        self.scrubs_often = False
        self.log_offset = 0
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

    def __repr__(self) -> str:
        return self.name

    def lists_only_itself(self) -> bool:
        return self.flags.listed == (self,)

    def arguments(self, quota_bytes: int) -> list[str]:
        shared = [self.mode.value, f"--name={self.name}", f"--data-dir={self.volume.data_dir}", "--bcrypt-cost=4",
                  f"--election-timeout={ELECTION_TIMEOUT_MS}ms", f"--heartbeat-interval={HEARTBEAT_INTERVAL_MS}ms"]
        if self.mode is Mode.SERVE:
            listed = ",".join(f"{node.name}/{node.peer_addr}" for node in self.flags.listed)
            return [*shared, f"--client-addr={self.client_addr}", f"--peer-addr={self.peer_addr}", f"--quota-bytes={quota_bytes}",
                    *([] if self.lists_only_itself() else [f"--initial-cluster={listed}"]),
                    *(["--join=auto"] if self.flags.joins else [])]
        listed = ",".join(f"{node.name}=http://{node.peer_addr}" for node in self.flags.listed)
        return [*shared, f"--listen-client-urls=http://{self.client_addr}", f"--advertise-client-urls=http://{self.client_addr}",
                f"--listen-peer-urls=http://{self.peer_addr}", f"--initial-advertise-peer-urls=http://{self.peer_addr}",
                f"--initial-cluster={listed}", f"--initial-cluster-state={'existing' if self.flags.joins else 'new'}",
                f"--quota-backend-bytes={quota_bytes}", "--log-format=console",
                # The check would add five seconds to each change of members.
                "--strict-reconfig-check=false"]

    def start(self, quota_bytes: int, *more: str) -> subprocess.Popen[bytes]:
        assert self.process is None, f"{self} is running"
        command = [self.program, *self.arguments(quota_bytes), *more]
        environment = TUNING | (self.flags.following or {})
        if self.scrubs_often:
            environment["KUBERAFT_LOG_SCRUB_INTERVAL"] = "1s"
        with self.log.open("ab", buffering=0) as log:
            log.write(f"\n$ {' '.join(command)}\n".encode())
            self.log_offset = log.tell()
        self.started_at = time.monotonic()
        self.process = spawn(command, self.log, env=environment)
        self.was_ready = False
        self.has_served_values = False
        return self.process

    def exit_code(self) -> int | None:
        """Returns the exit code of a process that has ended by itself."""
        return self.process.poll() if self.process else None

    def responds(self) -> bool:
        return self.process is not None and self.exit_code() is None and not self.is_paused

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None
        self.is_paused = False

    def pause(self) -> None:
        if self.process and self.responds():
            self.process.send_signal(signal.SIGSTOP)
            # The signal is asynchronous, and a copy of the disk needs every thread stopped.
            if self.process.returncode is None:
                os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
                self.is_paused = True

    def resume(self) -> None:
        if self.process and self.is_paused:
            self.process.send_signal(signal.SIGCONT)
        self.is_paused = False

    def request(self, method: str, path: str, body: bytes | None = None, headers: dict[str, str] = ROOT,
                timeout_s: float = 30) -> Response:
        return request(self.client_addr, method, path, body, headers, timeout_s)

    def get(self, path: str) -> Response:
        """Requests a path that needs no credentials."""
        return self.request("GET", path, headers={})

    def status(self) -> dict[str, Any]:
        return self.get("/v1/status").json()

    def output(self) -> str:
        """Returns what the latest process has logged."""
        return self.log.read_bytes()[self.log_offset:].decode(errors="replace")

    def last_words(self) -> str:
        return "".join(f"\n      {line[:400]}" for line in self.output().splitlines()[-3:])

    def describe(self) -> str:
        if not self.responds():
            return f"  {self}: {'paused' if self.is_paused else f'exit code {self.exit_code()}'}{self.last_words()}"
        status = self.status()
        shown = {key: status.get(key) for key in ("cluster_id", "node_id", "role", "term", "revision", "reasons")}
        members = {kind: [member["name"] for member in status.get(kind, [])] for kind in ("voters", "learners")}
        return f"  {self}: {json.dumps(shown | members)}{self.last_words()}"
