"""Runs the program's commands, and kills processes at a random moment."""

import subprocess
import time
from pathlib import Path
from random import Random
from typing import NamedTuple

from .node import PASSWORD
from .verdict import Promise, Violation, note
from .volume import Volume

LOG = Path("commands.log")
S3_ADDR = "127.0.0.1:7100"
S3_REGION = "us-east-1"
S3_USER = "user"
S3_SECRET = "correct horse"
ENVIRONMENT = {
    "KUBERAFT_USER": "root",
    "KUBERAFT_PASSWORD": PASSWORD,
    "XDG_CONFIG_HOME": "/nonexistent",
    # For every command, so that none looks for a store or for credentials elsewhere.
    "AWS_ENDPOINT_URL": f"http://{S3_ADDR}",
    "AWS_REGION": S3_REGION,
    "AWS_ACCESS_KEY_ID": S3_USER,
    "AWS_SECRET_ACCESS_KEY": S3_SECRET,
}


class Result(NamedTuple):
    code: int
    stdout: str
    stderr: str


class Command:
    """A command that has been started."""

    def __init__(self, program: str, *arguments: str | Path) -> None:
        self.text = " ".join(map(str, arguments))
        self.process = subprocess.Popen([program, *arguments], env=ENVIRONMENT, stdin=subprocess.DEVNULL,
                                        stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def finish(self, patience_s: float) -> Result:
        try:
            stdout, stderr = self.process.communicate(timeout=patience_s)
        except subprocess.TimeoutExpired:
            raise Violation(Promise.NEVER_STUCK, f"`{self.text}` has not ended after {patience_s} s") from None
        result = Result(self.process.returncode, stdout.decode(errors="replace"), stderr.decode(errors="replace"))
        with LOG.open("a") as log:
            log.write(f"$ {self.text}\n{result.stdout}{result.stderr}exit code {result.code}\n")
        if result.code > 0 and not (result.stdout + result.stderr).strip():
            raise Violation(Promise.EXIT_CODE, f"`{self.text}` exits with {result.code}, and names no cause")
        return result


def kill_soon(process: subprocess.Popen[bytes], random: Random) -> None:
    """Kills a process after 2 to 250 ms. Each order of magnitude is equally likely, which suits fast and slow builds."""
    delay_s = 0.002 * 125 ** random.random()
    note(f"  kill it after {delay_s * 1000:.0f} ms")
    try:
        process.wait(delay_s)
    except subprocess.TimeoutExpired:
        process.kill()


def kill_while_writing(process: subprocess.Popen[bytes], volume: Volume, random: Random) -> None:
    """Kills a process once it has created or removed some files, which hits its work on a machine of any speed."""
    changes = random.choice([1, 2, 3, 4, 6, 8, 12, 16, 24])
    note(f"  kill it after {changes} changes to its directory")
    before = volume.paths()
    # A server does not end by itself, and may make fewer changes.
    end = time.monotonic() + 2
    while changes > 0 and process.poll() is None and time.monotonic() < end:
        time.sleep(0.0005)
        now = volume.paths()
        changes -= len(now ^ before)
        before = now
    process.kill()
