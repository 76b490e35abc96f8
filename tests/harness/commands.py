"""Finding the program under test and the tools, and running commands to their end."""

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

from . import ROOT, Failed

UNSHARE = str(ROOT / "tests/harness/unshare")


def find_program(given: str | None = None, profile: str = "debug") -> Path:
    """Returns the given program, or $KUBERAFT, or Cargo's build. Exits if it does not exist."""
    done = subprocess.run([ROOT / "tests/harness/program", given or "", profile], stdout=subprocess.PIPE, text=True, check=False)
    return Path(done.stdout.strip() or sys.exit(2))


def output(*command: str | Path) -> str:
    """Runs a command that must succeed, and returns what it prints, stripped."""
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    except OSError as error:
        raise Failed(str(error)) from error
    if done.returncode != 0:
        raise Failed(f"{' '.join(map(str, command))}: exit code {done.returncode}: {(done.stderr or done.stdout).strip()}")
    return done.stdout.strip()


def tool(name: str) -> str:
    """Returns the path of a tool, which scripts/tool may first install. $ETCD overrides that of etcd."""
    if name in ("etcdctl", "etcdutl"):
        return shutil.which(name) or go(ROOT / "tests/etcd/clients", "tool", "-n", name)
    command = [f"{ROOT}/scripts/etcd"] if name == "etcd" else [f"{ROOT}/scripts/tool", name]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise Failed(f"{name} is not available")
    return done.stdout.strip()


def go(folder: Path, *arguments: str | Path) -> str:
    # The flags of scripts/etcd and tests/etcd/clients/run, so that all share compiled packages.
    return output("env", "CGO_ENABLED=0", f"GOFLAGS={os.environ.get('GOFLAGS', '')} -trimpath", "go", "-C", folder, *arguments)


def skip(test: str, reason: object) -> int:
    """Reports a skipped test. Returns 0 if skipping is allowed."""
    return subprocess.call([ROOT / "scripts/skip", test, " ".join(str(reason).split())])


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"'{text}' is not a whole number above zero")
    return int(text)
