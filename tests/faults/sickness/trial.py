"""What the rows share: requests to a member, which is named by its index, and checks of what docs/health.md promises."""

import contextlib
import http.client
import os
import random
import re
import subprocess
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from harness import ROOT, Failed
from harness.cluster import Kuberaft, KuberaftServe
from harness.faults import Disks, faulty_disks
from harness.links import Links, private_network
from harness.net import NO_RESPONSE, Response, etcd_json, labelled, request
from harness.wait import repeating, until

# A busy machine must not cause an election, fail a request or make a member slow. The bound for that is half a heartbeat.
SETTINGS = {"--election-timeout": "1500ms", "--heartbeat-interval": "500ms", "--request-timeout": "30s"}
GRPC_UNAVAILABLE = 14


def equal(found: object, wanted: object) -> None:
    if found != wanted:
        raise Failed(f"expected {wanted!r:.1000}, found {found!r:.1000}")


def contains(whole: Any, part: object) -> None:
    if part not in whole:
        raise Failed(f"expected {part!r} in {whole!r:.2000}")


def documented(code: str, member: int | None) -> dict[str, str]:
    """Returns a finding as the manual's table has it."""
    [(severity, sentence)] = re.findall(rf"(?m)^\| \[`{code}`\]\S+ \| (\w+) \| (.*) \|$", (ROOT / "docs/health.md").read_text())
    subject = "" if member is None else str(member + 1)
    return {"code": code, "severity": severity, "subject": subject, "summary": re.sub(r"\bN\b", subject, sentence)}


class Stream:
    """A streamed response, which is read in the background until the server ends it."""

    def __init__(self, client: str, path: str, headers: dict[str, str], body: bytes | None = None) -> None:
        link = http.client.HTTPConnection(client, timeout=600)
        link.request("POST" if body else "GET", path, body, headers)
        self.response = link.getresponse()
        equal(self.response.status, 200)
        self.text = ""
        self.has_ended = False
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        with contextlib.suppress(*NO_RESPONSE):
            for line in self.response:
                self.text += line.decode()
        self.has_ended = True

    def revisions(self) -> list[int]:
        return [int(revision) for revision in re.findall(r"event: changes\nid: (\d+)", self.text)]


@dataclass
class Trial:
    """One run of a row."""

    program: Path
    other: Path | None
    patience_s: int
    cleanup: contextlib.ExitStack
    cluster: Kuberaft | KuberaftServe = field(init=False)
    disks: Disks = field(init=False)
    links: Links = field(init=False)
    log_paths: list[Path] = field(default_factory=list)
    settings: dict[str, str] = field(default_factory=SETTINGS.copy)

    def start(self, *flags: str, count: int = 3, disks: bool = False, network: bool = False) -> list[int]:
        """Starts the cluster, ready for those kinds of faults, and returns `by_role`. Flags have the form `--name=value`."""
        settings = self.settings | dict(flag.split("=") for flag in flags)
        arguments = map("=".join, settings.items())
        if network:
            self.cluster = KuberaftServe(self.other or self.program, arguments, count=count)
            self.links = self.cleanup.enter_context(self.cleanup.enter_context(private_network()).linking(self.cluster))
        else:
            self.cluster = Kuberaft(self.program, arguments, self.other, count=count)
        if disks:
            self.disks = self.cleanup.enter_context(faulty_disks(self.cluster))
        self.cleanup.enter_context(self.cluster.running())
        self.log_paths = self.cluster.log_paths
        return self.by_role()

    def by_role(self) -> list[int]:
        """Waits until each member has applied a write, and returns the members with the leader first."""
        members = range(self.cluster.count)
        self.cluster.wait_for_leader()
        for member in members:
            self.eventually("the member takes writes", partial(self.put, member, "first"))
        leader = self.cluster.wait_for_leader()
        return sorted(members, key=lambda member: member != leader)

    def logs(self) -> str:
        return "".join(f"--- {path.name}\n{path.read_text(errors='replace')[-2000:]}" for path in self.log_paths)

    def until(self, what: str, condition: Callable[[], object]) -> None:
        until(what, condition, self.patience_s, pause_s=0.25, retry=(Failed,))

    def eventually(self, what: str, check: Callable[[], object]) -> None:
        """Waits until `check` no longer raises `Failed`."""

        def passes() -> bool:
            check()
            return True

        self.until(what, passes)

    def request(self, member: int, method: str, path: str, body: bytes | None = None) -> Response:
        return request(self.cluster.clients[member], method, path, body, timeout_s=self.patience_s)

    def put(self, member: int, key: str, value: bytes = b"value") -> None:
        if (response := self.request(member, "PUT", f"/v1/kv/{key}", value)).status not in range(200, 300):
            raise Failed(f"node {member + 1} did not write {key}: {response}")

    def get(self, member: int, key: str) -> Response:
        return self.request(member, "GET", f"/v1/kv/{key}")

    def writing(self, member: int) -> contextlib.AbstractContextManager[None]:
        """Keeps the disks and links in use, with values that need more than one packet. These writes may fail."""
        # Compression would fit a repeated letter into one.
        value = random.Random(1).randbytes(2048).hex().encode()
        return repeating(lambda: self.request(member, "PUT", "/v1/kv/load?timeout=2s", value), 0.2)

    def status(self, member: int) -> dict[str, Any]:
        response = self.request(member, "GET", "/v1/status")
        equal(response.status, 200)
        return response.json()

    def codes(self, member: int) -> set[str]:
        return {finding["code"] for finding in self.status(member)["health"]["findings"]}

    def cli(self, members: list[int], *words: str | Path, succeeds: bool = True) -> str:
        """Runs a command with these members as its endpoints, and returns all that it prints."""
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.cluster.folder),
            "KUBERAFT_ENDPOINTS": ",".join(self.cluster.clients[member] for member in members),
            "KUBERAFT_TIMEOUT": f"{self.patience_s}s",
        }
        done = subprocess.run([self.other or self.program, *words], env=environment, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        if (done.returncode == 0) != succeeds:
            raise Failed(f"{words[0]} exited with {done.returncode}: {done.stdout}")
        return done.stdout

    def expect_finding(self, code: str, subject: int | None, state: str, at: list[int]) -> None:
        """Waits until the status and the metrics of these members have the finding, and `status` prints it at the first."""
        wanted = documented(code, subject)

        def check() -> None:
            for member in at:
                health = self.status(member).get("health", {})
                contains([{name: finding[name] for name in wanted} for finding in health.get("findings", [])], wanted)
                equal(health["state"], state)
                contains(labelled(self.cluster.clients[member], "kuberaft_health_finding"), (wanted, 1))
                contains(labelled(self.cluster.clients[member], "kuberaft_health_state"), ({"state": state}, 1))
            table = self.cli(at[:1], "status", "-o", "table", *["--advice"] * (wanted["severity"] == "advice"))
            contains(table, "{severity}: {summary}".format(**wanted))
            contains(table, "{headline}: {summary}".format(**health))

        self.eventually(f"every tool reports {code}", check)

    def expect_hand_over(self, sick: int, others: list[int]) -> None:
        self.until("another member leads", lambda: any(self.status(member)["role"] == "leader" for member in others))

        def check_cause() -> None:
            for client in (self.cluster.clients[member] for member in others):
                elections = labelled(client, "kuberaft_election_timestamp_seconds")
                contains([(labels["from"], labels["cause"]) for labels, _ in elections], (str(sick + 1), "health"))
                counts = labelled(client, "kuberaft_cluster_elections_total")
                contains([labels["cause"] for labels, count in counts if count], "health")

        self.eventually("the election's cause is health", check_cause)
        for member in others:
            self.eventually("the member takes writes", partial(self.put, member, "handed-over"))

    def expect_unfit(self, sick: int, well: int, reason: str) -> None:
        def check_probes() -> None:
            for path in ("/readyz", "/readyz/linearizable_read", "/health"):
                response = self.request(sick, "GET", path)
                equal((path, response.status), (path, 503))
                contains(response.body.decode(), reason)

        def check_refusal(response: Response) -> None:
            equal((response.status, response.json().get("code"), response.json().get("reason")),
                  (503, "no_leader", "member_unfit"))

        self.eventually("the probes fail with the reason", check_probes)
        contains((200, 503), self.request(sick, "GET", "/livez").status)
        contains(self.status(sick)["reasons"], reason)
        self.eventually("reads are turned away", lambda: check_refusal(self.get(sick, "first?timeout=1s")))
        check_refusal(self.request(sick, "PUT", "/v1/kv/refused", b"value"))
        error = self.request(sick, "POST", "/v3/kv/put", etcd_json(key=b"refused")).json()
        equal((error.get("code"), error.get("message")), (GRPC_UNAVAILABLE, "there is no connection available"))
        self.cli([sick, well], "put", "elsewhere", "value")
        equal(self.get(well, "elsewhere"), (200, b"value"))
        equal(self.get(well, "refused").status, 404)

    def expect_recovery(self) -> None:
        """Waits until all members serve, have the same state, and report nothing but advice."""
        members = self.by_role()

        def check() -> None:
            statuses = [self.status(member) for member in members]
            for status in statuses:
                equal([each["summary"] for each in status["health"]["findings"] if each["severity"] != "advice"], [])
                equal((status["healthy"], status["health"]["state"]), (True, "healthy"))
                equal(status["state_hash"], statuses[0]["state_hash"])
            for client in self.cluster.clients:
                equal({labels["severity"] for labels, value in labelled(client, "kuberaft_health_finding") if value}, {"advice"})

        self.eventually("the cluster is healthy", check)
