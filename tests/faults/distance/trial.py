"""What the cases share: clusters on links of the harness, loads, and the check that nothing happens to a healthy cluster."""

import contextlib
import itertools
import json
import os
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from harness import Failed
from harness.cluster import Etcd, KuberaftAsEtcd, KuberaftServe
from harness.commands import output
from harness.links import Links, Network, private_network
from harness.net import etcd_json, request
from harness.wait import repeating, until

# The test is not on the members' loopback, and transfers the leadership.
ADMIN = "--admin-access=network"
TIMINGS = {
    "default": lambda program: KuberaftServe(program, [ADMIN]),
    # docs/repair/sick.md: a heartbeat interval of more than twice the round trip. docs/operate/tuning.md: a fifth of the timeout.
    "distance": lambda program: KuberaftServe(program, [ADMIN, "--heartbeat-interval=100ms", "--election-timeout=500ms"]),
    "etcd": KuberaftAsEtcd,
}
SLOW = {"slow_cpu", "slow_disk", "slow_network"}
WRITE_PAUSE_S = 0.1
WRITE_TIMEOUT_S = 5
TURN_PAUSE_S = 0.2
TURN_TIMEOUT_S = 2


@dataclass
class Cluster:
    """Three members, which are named by their index."""

    system: Etcd
    links: Links
    patience_s: int

    def get(self, member: int, path: str) -> dict[str, Any]:
        """Returns an empty document if the member does not respond."""
        return request(self.system.clients[member], "GET", path, timeout_s=5).json()

    def leader(self) -> int:
        """Waits until all members are healthy."""
        return self.system.wait_for_leader()

    def move_leader(self, member: int) -> None:
        if (leader := self.leader()) != member:
            output(self.system.binary, "transfer-leader", f"--endpoints={self.system.clients[leader]}", f"--to={member + 1}")
        until("the chosen member leads", lambda: self.leader() == member, self.patience_s)

    def elections(self) -> str:
        """Returns the record of the member that knows the latest term."""
        records = [self.get(member, "/v1/elections").get("elections", []) for member in range(self.system.count)]
        latest = max(records, key=lambda record: record[-1]["term"] if record else 0)
        return "; ".join(f"term {each['term']}: {each['to']} won, cause: {each['cause']}" for each in latest) or "unknown"

    def load(self, seconds: int, *flags: str, may_fail: bool = False) -> str:
        """Runs `kuberaft bench` at all members, and returns a line with its figures. Some writes must succeed."""
        command = [self.system.binary, "bench", f"--endpoints={','.join(self.system.clients)}", "--protocol=etcd",
                   f"--duration={seconds}s", "--output=json", *flags]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if not done.stdout:
            raise Failed(f"the load did not run: {done.stderr}")
        report = json.loads(done.stdout)
        writes = report["writes"]
        if not (writes and writes["count"]) or (report["errors"] and not may_fail):
            raise Failed(f"the load failed: {report}")
        return f"{writes['per_second']:.1f} writes/s, median {writes['latency_ms']['p50']:.0f} ms, errors: {report['errors']}"

    @contextlib.contextmanager
    def writing(self, members: list[int]) -> Iterator[list[float]]:
        """Gives the times at which writes succeeded. None waits for an earlier one, so a stuck write does not lengthen a gap."""
        served: list[float] = []

        def write(member: int) -> None:
            body = etcd_json(key=b"probe", value=os.urandom(1024))
            if request(self.system.clients[member], "POST", "/v3/kv/put", body, timeout_s=WRITE_TIMEOUT_S).status == 200:
                served.append(time.monotonic())

        threads = len(members) * round(WRITE_TIMEOUT_S / WRITE_PAUSE_S + 1)
        with ThreadPoolExecutor(threads) as pool, repeating(lambda: pool.map(write, members), WRITE_PAUSE_S):
            until("a write succeeds", lambda: served, self.patience_s)
            yield served

    @contextlib.contextmanager
    def taking_turns(self, members: list[int]) -> Iterator[list[float]]:
        """Gives the times at which `members` served a write and a read. Every member has one client, which waits for each."""
        served: list[float] = []

        def call(member: int, method: str, **fields: bytes) -> bool:
            body = etcd_json(key=b"probe", **fields)
            response = request(self.system.clients[member], "POST", f"/v3/kv/{method}", body, timeout_s=TURN_TIMEOUT_S)
            return response.status == 200

        def work(member: int) -> None:
            # A read alone would hide that no write gets through.
            if call(member, "put", value=os.urandom(2048)) and call(member, "range") and member in members:
                served.append(time.monotonic())

        with contextlib.ExitStack() as clients:
            for member in range(self.system.count):
                clients.enter_context(repeating(partial(work, member), TURN_PAUSE_S))
            until("a request succeeds", lambda: served, self.patience_s)
            yield served

    @contextlib.contextmanager
    def undisturbed(self, findings: set[str]) -> Iterator[None]:
        """Fails if the term changes within the block, or if a member reports one of these findings at any time."""
        leader = self.leader()
        term = self.get(leader, "/v1/status")["term"]
        began = time.monotonic()
        # When each problem was first seen.
        seen: dict[str, float] = {}

        def observe() -> None:
            for member in range(self.system.count):
                if status := self.get(member, "/v1/status"):
                    problems = [each["summary"] for each in status["health"]["findings"] if each["code"] in findings]
                    if status["term"] != term:
                        problems.append(f"An election began term {status['term']}.")
                    if member == leader and status["role"] != "leader":
                        problems.append("The leader has stepped down.")
                else:
                    problems = [f"Member {member + 1} does not respond."]
                for problem in problems:
                    seen.setdefault(problem, time.monotonic() - began)

        try:
            with repeating(observe, 0.5):
                yield
            observe()
        finally:
            # Also if the load has failed, since this is the likely cause.
            if seen:
                lines = [f"after {at_s:.0f} s: {problem}" for problem, at_s in seen.items()]
                raise Failed("\n".join([f"member {leader + 1} led in term {term}, but", *lines]))


def longest_gap_s(served: list[float], began: float, ended: float) -> float:
    times = [began, *sorted(at for at in served if began < at < ended), ended]
    return max(later - earlier for earlier, later in itertools.pairwise(times))


@dataclass
class Trial:
    """One run of a case."""

    program: Path
    patience_s: int
    cleanup: contextlib.ExitStack
    clusters: list[Cluster] = field(default_factory=list)

    @cached_property
    def network(self) -> Network:
        return self.cleanup.enter_context(private_network())

    def start(self, timing: str, round_trip_ms: int, congestion: str = "cubic", *, seed: int = 0,
              near: tuple[int, ...] = ()) -> Cluster:
        """Starts another cluster, on links that lose nothing yet. The two members in `near` are only 1 ms apart."""
        system = TIMINGS[timing](self.program)
        links = self.cleanup.enter_context(self.network.linking(system, congestion, seed))
        links.set(round_trip_ms=round_trip_ms)
        if near:
            links.set(*near, round_trip_ms=1)
        self.cleanup.enter_context(system.running())
        self.clusters.append(Cluster(system, links, self.patience_s))
        return self.clusters[-1]

    def stop_all(self) -> None:
        while self.clusters:
            self.clusters.pop().system.stop()

    def logs(self) -> str:
        parts = []
        for cluster in self.clusters:
            parts.append(f"--- elections: {cluster.elections()}\n")
            parts += [f"--- {path.name}\n{path.read_text(errors='replace')[-2000:]}" for path in cluster.system.log_paths]
        return "".join(parts)
