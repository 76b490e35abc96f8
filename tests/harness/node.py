"""The launcher of a node whose flags, disk or exit code are under test. `cluster.py` leaves those to `kuberaft dev`."""

import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from .process import spawn, uninterrupted


class NodeProcess:
    """A node's addresses, its log and its latest process. Nothing restarts it."""

    def __init__(self, name: str, client_addr: str, peer_addr: str, log: Path) -> None:
        self.name = name
        self.client_addr = client_addr
        self.peer_addr = peer_addr
        self.log = log
        self.log_offset = 0
        self.process: subprocess.Popen[bytes] | None = None
        self.is_paused = False

    def __repr__(self) -> str:
        return self.name

    def serve_flags(self, listed: Sequence[NodeProcess]) -> list[str]:
        """Returns the addresses for `kuberaft serve`, with an initial cluster unless `listed` is empty."""
        flags = [f"--client-addr={self.client_addr}", f"--peer-addr={self.peer_addr}"]
        cluster = ",".join(f"{node.name}/{node.peer_addr}" for node in listed)
        return [*flags, f"--initial-cluster={cluster}"] if listed else flags

    def etcd_flags(self, listed: Sequence[NodeProcess]) -> list[str]:
        """Returns the addresses and the initial cluster for `kuberaft etcd`, and the flag for a readable log."""
        cluster = ",".join(f"{node.name}=http://{node.peer_addr}" for node in listed)
        return [f"--listen-client-urls=http://{self.client_addr}", f"--advertise-client-urls=http://{self.client_addr}",
                f"--listen-peer-urls=http://{self.peer_addr}", f"--initial-advertise-peer-urls=http://{self.peer_addr}",
                f"--initial-cluster={cluster}", "--log-format=console"]

    def launch(self, command: Sequence[str | Path], environment: dict[str, str], *,
               has_session: bool = False) -> subprocess.Popen[bytes]:
        """Logs the command, and starts it with only these variables. `cluster.System` explains sessions."""
        assert self.process is None, f"{self} is running"
        with self.log.open("ab", buffering=0) as log:
            log.write(f"\n$ {' '.join(map(str, command))}\n".encode())
            self.log_offset = log.tell()
        with uninterrupted():
            self.process = spawn(command, self.log, env=environment, start_new_session=has_session)
        self.is_paused = False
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

    def output(self) -> str:
        """Returns what the latest process has logged."""
        return self.log.read_bytes()[self.log_offset:].decode(errors="replace")
