"""One node. The test starts it itself, because its settings, its disk and its exit code are under test."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import Failed, damage
from harness.faults import FOREVER_MS, build_slow_disk
from harness.net import Response, etcd_json, free_addresses, metrics, request
from harness.node import NodeProcess

# With these, half a megabyte of values overflows the cache and trims the log. Both `serve` and `etcd` read them as variables.
SETTINGS = {"checkpoint_interval": "300ms", "disk_reserve": "16MiB", "log_segment_bytes": "64KiB", "trailing_entries": "8",
            "value_memory": "64KiB", "request_timeout": "30s", "disk_stall_timeout": "30s"}
# A busy machine must not cause an election.
TIMING = ["--election-timeout=1500ms", "--heartbeat-interval=300ms"]


class Member(NodeProcess):
    def __init__(self, name: str, program: Path, folder: Path, patience_s: int) -> None:
        super().__init__(name, *free_addresses(2), folder / f"{name}.log")
        self.program = program
        self.patience_s = patience_s
        self.volume = folder / name
        self.volume.mkdir()
        self.dir = self.volume / "kuberaft"
        self.rule = folder / f"{name}.rule"

        self.listed = [self]
        self.settings = dict(SETTINGS)
        self.is_etcd = False
        self.flags: list[str] = []
        self.wrapper: list[str] = []

    def arguments(self) -> list[str]:
        shared = [f"--name={self.name}", f"--data-dir={self.dir}", *TIMING, *self.flags]
        if not self.is_etcd:
            return ["serve", *shared, *self.serve_flags(self.listed)]
        return ["etcd", *shared, *self.etcd_flags(self.listed)]

    def start(self, **settings: str) -> None:
        """Starts the node. These settings apply to this process only."""
        environment = {f"KUBERAFT_{name.upper()}": value for name, value in (self.settings | settings).items()}
        self.launch([*self.wrapper, self.program, *self.arguments()], environment, has_session=True)

    def stop(self) -> None:
        assert self.process
        self.process.terminate()
        self.exits_with(0)

    def exits_with(self, code: int) -> str:
        """Waits for the exit, and returns the last line of the log."""
        assert self.process
        try:
            found = self.process.wait(self.patience_s)
        except subprocess.TimeoutExpired:
            raise Failed(f"{self} keeps running, instead of exiting with {code}") from None
        if found != code:
            raise Failed(f"{self} has exited with {found} instead of {code}")
        self.process = None
        return self.output().splitlines()[-1]

    def request(self, method: str, path: str, body: bytes | None = None) -> Response:
        return request(self.client_addr, method, path, body, timeout_s=self.patience_s)

    def get(self, key: str) -> Response:
        return self.request("GET", f"/v1/kv/{key}")

    def call(self, path: str, **fields: object) -> dict[str, Any]:
        """Makes a call of the etcd API that must succeed."""
        if (response := self.request("POST", f"/v3/{path}", etcd_json(**fields))).status != 200:
            raise Failed(f"{path} fails at {self}: {response}")
        return response.json()

    def is_ready(self) -> bool:
        return self.request("GET", "/readyz").status == 200

    def status(self) -> dict[str, Any]:
        if (response := self.request("GET", "/v1/status")).status != 200:
            raise Failed(f"{self} has no status: {response}")
        return response.json()

    def findings(self) -> set[tuple[str, str | None]]:
        """Returns the code and the subject of each finding."""
        return {(each["code"], each.get("subject")) for each in self.status().get("health", {}).get("findings", [])}

    def metric(self, name: str) -> float:
        return metrics(self.client_addr).get(f"kuberaft_{name}", 0)

    def repairs(self) -> set[str]:
        return damage.repairs(self.client_addr)

    def files(self, pattern: str) -> list[Path]:
        return damage.files(self.dir, pattern)

    def set_aside(self) -> list[str]:
        return sorted(path.name for path in self.dir.glob("data.*"))

    def lose_state(self) -> None:
        for path in self.files(damage.STATE):
            path.unlink()

    def lose_log_end(self) -> None:
        self.files(damage.SEGMENTS)[-1].unlink()

    def intercept_disk(self) -> None:
        """Enables `failing` and `hanging`, from the next start on."""
        self.wrapper = [build_slow_disk(self.rule.parent, "-DWRITES"), str(self.rule)]

    def failing(self, kind: str, pattern: str, error: int) -> contextlib.AbstractContextManager[Path]:
        """Fails a kind of call on matching files. Yields a path that exists once that has happened."""
        return self._under(f"{kind} 0 */{pattern} {error}")

    def hanging(self, spared_flushes: int) -> contextlib.AbstractContextManager[Path]:
        return self._under(f"flush {FOREVER_MS} !(*/scrub*) 0 {spared_flushes}")

    @contextlib.contextmanager
    def _under(self, rule: str) -> Iterator[Path]:
        hit = Path(f"{self.rule}.hit")
        hit.unlink(missing_ok=True)
        self.rule.write_text(rule)
        try:
            yield hit
        finally:
            self.rule.unlink()
