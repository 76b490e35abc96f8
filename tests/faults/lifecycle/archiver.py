"""The archivers' processes, and what their metrics have promised."""

import subprocess
from pathlib import Path
from typing import NamedTuple

from harness.net import NO_RESPONSE, metrics

from .command import ENVIRONMENT
from .history import SECOND_US, Era
from .node import Node
from .store import Store
from .verdict import Promise, Violation


class Window(NamedTuple):
    """A period in which every state can be restored."""

    since_us: int
    until_us: int

    def covers(self, first_us: int, last_us: int) -> bool:
        return self.since_us <= first_us and last_us <= self.until_us


class Claim(NamedTuple):
    """A window that an archiver has reported. It holds until the store is damaged, whatever happens to the cluster."""

    era: Era
    timeline: int
    window: Window


class Archiver:
    def __init__(self, name: str, port: int) -> None:
        self.name = name
        self.metrics_addr = f"127.0.0.1:{port}"
        self.process: subprocess.Popen[bytes] | None = None
        self.endpoints: list[Node] = []
        # Whether the store was damaged while this process ran. Its metrics are wrong until it has listed the store again.
        self.may_be_stale = False

    def __repr__(self) -> str:
        return self.name

    def start(self, program: str, endpoints: list[Node], *more: str) -> None:
        assert self.process is None, f"{self} is running"
        command = [program, "archive", f"--endpoints={','.join(node.client_addr for node in endpoints)}",
                   f"--metrics-addr={self.metrics_addr}", *more]
        with Path(f"{self.name}.log").open("ab", buffering=0) as log:
            log.write(f"\n$ {' '.join(command)}\n".encode())
            self.process = subprocess.Popen(command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.endpoints = endpoints
        self.may_be_stale = False

    def check_exit(self) -> None:
        if self.process and (code := self.process.poll()) is not None:
            raise Violation(Promise.NEVER_STUCK, f"{self} exits with code {code}, although it should retry after every failure")

    def release(self) -> subprocess.Popen[bytes]:
        """Returns the process, which the caller must end."""
        self.check_exit()
        process = self.process
        assert process, f"{self} is not running"
        self.process = None
        return process

    def kill(self) -> None:
        if self.process:
            process = self.release()
            process.kill()
            process.wait()

    def metrics(self) -> dict[str, float]:
        """Returns the metrics without their prefix, or none if the process does not serve them yet."""
        self.check_exit()
        try:
            return {name.removeprefix("kuberaft_archive_"): value for name, value in metrics(self.metrics_addr).items()}
        except NO_RESPONSE:
            return {}

    def window(self) -> Window | None:
        metrics = self.metrics()
        if not (until_s := metrics.get("success_timestamp_seconds")):
            return None
        since_s = metrics["restorable_from_timestamp_seconds"]
        return Window(int(since_s * SECOND_US), int(until_s * SECOND_US))


class Archive:
    """The one place to which all clusters of a sequence are archived."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self.archivers = [Archiver("archiver-1", 7101), Archiver("archiver-2", 7102)]
        self.claims: list[Claim] = []
        self.last_damage_us = 0

    def running(self) -> list[Archiver]:
        return [archiver for archiver in self.archivers if archiver.process]

    def kill_archivers(self) -> None:
        for archiver in self.archivers:
            archiver.kill()
