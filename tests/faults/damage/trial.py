"""What the rows share: a small cluster, the values that it must hold, and the checks of a repair."""

import base64
import contextlib
import os
import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from harness import Failed, damage
from harness.net import NO_RESPONSE
from harness.wait import until

from .member import Member

DATA_DAMAGED = 3
DISK_FAILED = 4
SCRUBBING = {"log_scrub_interval": "2s"}
# Keys of `Trial.begin`: two whose values have left the cache and the log, and one whose value is in sled.
COLD = "large/0011"
OTHER_COLD = "large/0033"
SMALL = "small/0005"
DAMAGE_FINDINGS = {"value_damaged", "log_damaged", "state_damaged", "repair_blocked"}


def equal(found: object, wanted: object) -> None:
    if found != wanted:
        raise Failed(f"expected {wanted!r:.100}, found {found!r:.500}")


def mentions(text: str, *patterns: str) -> None:
    for pattern in patterns:
        if not re.search(pattern, text):
            raise Failed(f"expected {pattern!r} in {text!r:.1000}")


class Trial:
    """One run of a row. Nothing restarts a member, and an exit that the row does not wait for fails it."""

    def __init__(self, program: Path, folder: Path, patience_s: int, stride: int, cleanup: contextlib.ExitStack) -> None:
        self.program = program
        self.folder = folder
        self.patience_s = patience_s
        self.stride = stride
        self.cleanup = cleanup
        self.members = [self.new_node(f"member-{letter}") for letter in "abc"]
        for member in self.members:
            member.listed = list(self.members)
        self.values: dict[str, bytes] = {}
        self.bulk: dict[str, bytes] = {}
        self.ids: dict[Member, str] = {}

    def new_node(self, name: str) -> Member:
        node = Member(name, self.program, self.folder, self.patience_s)
        self.cleanup.callback(node.kill)
        return node

    def use_tls(self) -> None:
        secret = self.folder / "peer-secret"
        secret.touch(0o600)
        secret.write_text(os.urandom(32).hex())
        for member in self.members:
            member.settings["peer_secret_file"] = str(secret)

    def use_etcd(self) -> None:
        for member in self.members:
            member.is_etcd = True

    def use_wal_dir(self) -> None:
        self.use_etcd()
        for member in self.members:
            member.flags.append(f"--wal-dir={member.volume}-wal")

    def use_one_member(self) -> Member:
        del self.members[1:]
        del self.members[0].listed[1:]
        return self.members[0]

    def begin(self) -> list[Member]:
        """Starts and fills the cluster, and returns its members. The first one leads."""
        for member in self.members:
            member.start()
        self.settle()
        self.ids = {member: member.status()["node_id"] for member in self.members}
        self.lead(self.members[0])
        self.fill("small", 20, 40)
        self.fill("large", 140)
        self.checkpoint()
        self.until("the logs are trimmed", lambda: all(int(each.files(damage.SEGMENTS)[0].name, 16) > 1 for each in self.members))
        return self.members

    def logs(self) -> str:
        tails = {path: path.read_text(errors="replace").splitlines()[-6:] for path in sorted(self.folder.glob("*.log"))}
        return "\n".join("\n    ".join([f"--- {path}", *lines]) for path, lines in tails.items())

    def running(self) -> list[Member]:
        return [member for member in self.members if member.process]

    def check_alive(self) -> None:
        for member in self.members:
            if (code := member.exit_code()) is not None:
                raise Failed(f"{member} has exited with {code}")

    def until(self, what: str, condition: Callable[[], object]) -> None:
        until(what, condition, self.patience_s, pause_s=0.25, retry=(Failed, *NO_RESPONSE), check=self.check_alive)

    def cli(self, *words: str | Path, at: list[Member] | None = None, code: int = 0) -> bytes:
        environment = {"HOME": str(self.folder), "KUBERAFT_TIMEOUT": f"{self.patience_s}s",
                       "KUBERAFT_ENDPOINTS": ",".join(member.client_addr for member in at or self.running() or self.members)}
        done = subprocess.run([self.program, *words], env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if done.returncode != code:
            raise Failed(f"`{' '.join(map(str, words))}` exits with {done.returncode}: {(done.stdout + done.stderr)[-600:]!r}")
        return done.stdout

    def lead(self, member: Member) -> None:
        def leads() -> bool:
            if member.status()["role"] != "leader":
                self.cli("transfer-leader", "--to", member.name)
            return member.status()["role"] == "leader"

        self.until(f"{member} leads", leads)

    def write(self, values: dict[str, bytes]) -> None:
        puts = [{"request_put": {"key": key.encode(), "value": value}} for key, value in values.items()]
        self.until("a write succeeds", lambda: self.running()[0].call("kv/txn", success=puts))
        self.values |= values

    def fill(self, prefix: str, count: int, size_bytes: int = 4096, batch: int = 10) -> None:
        for first in range(0, count, batch):
            self.write({f"{prefix}/{number:04}": os.urandom(size_bytes) for number in range(first, min(first + batch, count))})

    def fill_bulk(self, mebibytes: int) -> None:
        """Writes values that would take too long as JSON. Their keys come after all others."""
        self.bulk = {f"~{number}": os.urandom(1 << 20) for number in range(mebibytes)}
        for key, value in self.bulk.items():
            equal(self.running()[0].request("PUT", f"/v1/kv/{key}", value).status, 200)

    def compare(self, key: str) -> None:
        """Sends, only once, a write that every member must read this value to apply."""
        comparison = {"key": key.encode(), "target": "VALUE", "result": "EQUAL", "value": self.values[key]}
        put = {"request_put": {"key": f"compared/{key}".encode(), "value": b"equal"}}
        equal(self.running()[0].call("kv/txn", compare=[comparison], success=[put]).get("succeeded"), True)
        self.values[f"compared/{key}"] = b"equal"

    def compact(self) -> None:
        self.write({"compacted": b"here"})
        self.cli("compact", str(self.running()[0].status()["revision"]))

    def checkpoint(self) -> None:
        last = max(member.status()["commit_index"] for member in self.running())
        self.until("checkpoints have all writes", lambda: all(each.status()["snapshot_index"] >= last for each in self.running()))

    def leave_behind(self) -> None:
        """Writes until the running members have dropped the entries that a stopped one needs next."""
        # The stopped member's last entry may end a segment, and the loss of that segment would take nothing that it lacks.
        self.write({"missed/first": b"value"})
        newest = [member.files(damage.SEGMENTS)[-1] for member in self.running()]

        def is_trimmed() -> bool:
            self.fill("missed", 1, 20_000)
            return not any(path.exists() for path in newest)

        self.until("the logs are trimmed", is_trimmed)

    def flip_value(self, member: Member, key: str) -> None:
        damage.flip_content(member.files(damage.VALUES), self.values[key])

    def expect_repair(self, member: Member, *kinds: str) -> None:
        self.until(f"{member} counts a repair of the kind {' or '.join(kinds)}", lambda: member.repairs() & set(kinds))

    def expect_finding(self, code: str, subject: Member) -> None:
        self.until(f"all report {code} of {subject}", lambda: all((code, subject.name) in at.findings() for at in self.running()))

    def expect_scrub(self, member: Member) -> None:
        # The first pass that ends may have begun before the damage.
        for _ in range(2):
            now = time.time()
            self.until(f"{member} completes a scrub", lambda now=now: member.metric("storage_scrub_end_seconds") > now)

    def settle(self) -> None:
        """Waits until all members are ready, and agree that exactly they are the voters."""

        def is_settled() -> bool:
            statuses = [member.status() for member in self.members]
            for status in statuses:
                if not status["healthy"]:
                    raise Failed(f"{status['name']} is not ready: {status['reasons']}")
                equal({voter["node_id"] for voter in status["voters"]}, {each["node_id"] for each in statuses})
                equal(status["learners"], [])
            return all(member.is_ready() for member in self.members)

        self.until("all members are ready and vote", is_settled)

    def check_values(self, member: Member) -> None:
        """Reads everything, without a retry."""
        rows: list[dict[str, str]] = []
        page = {"more": True}
        while page.get("more"):
            last = base64.b64decode(rows[-1]["key"]) if rows else b""
            page = member.call("kv/range", key=last + b"\0", range_end=b"~", limit=64)
            rows += page.get("kvs", [])
        found = {base64.b64decode(each["key"]).decode(): base64.b64decode(each.get("value", "")) for each in rows}
        found |= {key: member.get(key).body for key in self.bulk}
        if wrong := sorted({key for key, _ in found.items() ^ (self.values | self.bulk).items()}):
            raise Failed(f"{member} has {len(wrong)} wrong or missing values, such as {wrong[:3]}")

    def check_sound(self) -> None:
        self.settle()
        self.write({"latest": os.urandom(16)})
        for member in self.members:
            self.check_values(member)

        def has_no_damage() -> bool:
            for member in self.members:
                equal({code for code, _ in member.findings()} & DAMAGE_FINDINGS, set())
                equal(member.metric("storage_damaged_values"), 0)
            return True

        self.until("no member reports damage", has_no_damage)

    def replaced(self) -> list[Member]:
        return [member for member, before in self.ids.items() if member.status()["node_id"] != before]

    def finish(self, replaced: Member | None = None) -> None:
        """Checks that all are sound voters with all values, that only `replaced` has a new ID, and that all files verify."""
        self.check_sound()
        equal(self.replaced(), [replaced] if replaced else [])
        self.check_alive()
        # Unlike a clean stop, this gives a member no chance to write what its repair has left out.
        for member in self.members:
            member.kill()
        for member in self.members:
            self.cli("debug", "verify", member.dir)
            equal(re.findall(".*panicked.*", member.log.read_text(errors="replace")), [])
