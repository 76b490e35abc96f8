"""One node. The test starts it itself, because its settings, its disk and its exit code are under test."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import Failed, damage
from harness.faults import FOREVER_MS, build_slow_disk
from harness.net import Response, etcd_json, free_addresses, metrics, request
from harness.process import spawn, uninterrupted

# With these, half a megabyte of values overflows the cache and trims the log. Both `serve` and `etcd` read them as variables.
SETTINGS = {"checkpoint_interval": "300ms", "disk_reserve": "16MiB", "log_segment_bytes": "64KiB", "trailing_entries": "8",
            "value_memory": "64KiB", "request_timeout": "30s", "disk_stall_timeout": "30s"}
# A busy machine must not cause an election.
TIMING = ["--election-timeout=1500ms", "--heartbeat-interval=300ms"]


class Member:
    def __init__(self, name: str, program: Path, folder: Path, patience_s: int) -> None:
        self.name = name
        self.program = program
        self.patience_s = patience_s
        self.client, self.peer = free_addresses(2)
        self.volume = folder / name
        self.volume.mkdir()
        self.dir = self.volume / "kuberaft"
        self.log = folder / f"{name}.log"
        self.log_offset = 0
        self.rule = folder / f"{name}.rule"
        self.process: subprocess.Popen[bytes] | None = None

        self.listed = [self]
        self.settings = dict(SETTINGS)
        self.is_etcd = False
        self.flags: list[str] = []
        self.wrapper: list[str] = []

    def __repr__(self) -> str:
        return self.name

    def arguments(self) -> list[str]:
        shared = [f"--name={self.name}", f"--data-dir={self.dir}", *TIMING, *self.flags]
        if not self.is_etcd:
            listed = ",".join(f"{each.name}/{each.peer}" for each in self.listed)
            return ["serve", *shared, f"--client-addr={self.client}", f"--peer-addr={self.peer}", f"--initial-cluster={listed}"]
        listed = ",".join(f"{each.name}=http://{each.peer}" for each in self.listed)
        return ["etcd", *shared, f"--initial-cluster={listed}", "--log-format=console",
                f"--listen-client-urls=http://{self.client}", f"--advertise-client-urls=http://{self.client}",
                f"--listen-peer-urls=http://{self.peer}", f"--initial-advertise-peer-urls=http://{self.peer}"]

    def start(self, **settings: str) -> None:
        """Starts the node. These settings apply to this process only."""
        assert not self.process, f"{self} is running"
        environment = {f"KUBERAFT_{name.upper()}": value for name, value in (self.settings | settings).items()}
        self.log_offset = self.log.stat().st_size if self.log.exists() else 0
        with uninterrupted():
            # A session for each node, as in `harness.cluster.System`.
            command = [*self.wrapper, self.program, *self.arguments()]
            self.process = spawn(command, self.log, env=environment, start_new_session=True)

    def stop(self) -> None:
        assert self.process
        self.process.terminate()
        self.exits_with(0)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None

    def pause(self) -> None:
        """Returns once all threads have stopped, which the signal alone does not ensure."""
        assert self.process
        self.process.send_signal(signal.SIGSTOP)
        # WNOWAIT leaves an exit for `exit_code` to find.
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        assert self.process
        self.process.send_signal(signal.SIGCONT)

    def exit_code(self) -> int | None:
        return self.process.poll() if self.process else None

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

    def output(self) -> str:
        """Returns what the latest process has logged."""
        return self.log.read_bytes()[self.log_offset:].decode(errors="replace")

    def request(self, method: str, path: str, body: bytes | None = None) -> Response:
        return request(self.client, method, path, body, timeout_s=self.patience_s)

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
        return metrics(self.client).get(f"kuberaft_{name}", 0)

    def repairs(self) -> set[str]:
        return damage.repairs(self.client)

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
