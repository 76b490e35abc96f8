"""Runs `kuberaft dev --scripted` for the benchmarks and the tests in Python. docs/cli.md describes its commands."""

import json
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Self


class DevError(Exception):
    """A command has failed."""


class Dev:
    """A cluster whose nodes run from `send("start")` until `close`, or until this process ends."""

    def __init__(self, program: str | Path, folder: str | Path, count: int, flags: Iterable[str] = ()) -> None:
        command = [str(program), "dev", "--scripted", f"--nodes={count}", f"--data-dir={folder}", "--", *flags]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.nodes: list[dict[str, Any]] = []
        self.receive()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def send(self, command: str, **fields: object) -> None:
        """Returns when the command is done, with `nodes` up to date."""
        assert self.process.stdin
        self.process.stdin.write(json.dumps({"command": command, **fields}).encode() + b"\n")
        self.receive()

    def receive(self) -> None:
        assert self.process.stdout
        response = json.loads(self.process.stdout.readline() or '{"error": "kuberaft dev has exited"}')
        if "error" in response:
            raise DevError(response["error"])
        self.nodes = response["nodes"]

    def close(self) -> None:
        """Kills all nodes, and waits until they are gone."""
        self.process.terminate()
        self.process.wait()
