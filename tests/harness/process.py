"""Processes in the background, which end with the script that started them."""

import contextlib
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from . import Failed

# Without those that the caller ignores, as nohup does.
STOP_SIGNALS = [each for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP) if signal.getsignal(each) != signal.SIG_IGN]


@contextlib.contextmanager
def script() -> Iterator[None]:
    """Wraps a script's work: a signal unwinds it, so that it cleans up, and `Failed` becomes its exit message."""
    for each in STOP_SIGNALS:
        signal.signal(each, lambda number, _: sys.exit(128 + number))
    try:
        yield
    except Failed as error:
        sys.exit(f"FAILED: {sys.argv[0]}: {error}")


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """Defers signals, so that no process is left behind. It uses handlers because children would inherit a mask."""
    pending: list[int] = []
    handlers = {each: signal.signal(each, lambda number, _: pending.append(number)) for each in STOP_SIGNALS}
    try:
        yield
    finally:
        for each, handler in handlers.items():
            signal.signal(each, handler)
        for number in pending:
            signal.raise_signal(number)


def spawn(command: Sequence[str | Path], log: Path, **options: Any) -> subprocess.Popen[bytes]:
    """Starts a process that appends to `log`. The options are those of `Popen`."""
    with log.open("ab") as file:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, **options)


class Processes:
    """Named processes that log to a folder, and run until `close` at the latest. The options are those of `Popen`."""

    def __init__(self, folder: str | Path, **options: Any) -> None:
        self.folder = Path(folder)
        self.options = options
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, *command: str | Path) -> None:
        with uninterrupted():
            self.running[name] = spawn(command, self.folder / f"{name}.log", **self.options)

    def end(self, name: str, number: int = signal.SIGKILL) -> None:
        if process := self.running.get(name):
            process.send_signal(number)
            process.wait()
            del self.running[name]

    def close(self) -> None:
        with uninterrupted():
            for name in reversed(list(self.running)):
                self.end(name)

    def check(self) -> None:
        """Fails if a process has ended by itself."""
        for name, process in self.running.items():
            if process.poll() is not None:
                raise Failed(f"{name} ended with {process.returncode}:\n{self.log(name)[-2000:]}")

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(errors="replace")


def memory_bytes(pid: int, figure: str) -> int:
    """Returns VmRSS, or its peak VmHWM."""
    if not (found := re.search(rf"^{figure}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)):
        raise Failed(f"process {pid} has exited")
    return int(found[1]) * 1024
