"""Damage to the files of a data directory, and what a member reports about its repair."""

import os
import re
from pathlib import Path

from . import Failed
from .net import labelled

# Patterns below a data directory.
IDENTITY = "data/sled/db"
STATE = "data/state-*/db"
VALUES = "data/values/*"
SEGMENTS = "data/wal/" + "?" * 16

# Offsets of a byte that a checksum covers.
IN_VALUE_INDEX = 9
IN_SEGMENT_HEADER = 20
IN_FIRST_RECORD = 4096 + 20


def files(data_dir: Path, pattern: str) -> list[Path]:
    """Returns the matching files, the lowest number first. Fails if there is none."""
    if not (found := sorted(data_dir.glob(pattern), key=lambda path: (len(str(path)), path))):
        raise Failed(f"{data_dir} has no {pattern}")
    return found


def flip(path: Path, offset: int) -> None:
    with path.open("r+b", buffering=0) as file:
        [byte] = os.pread(file.fileno(), 1, offset)
        os.pwrite(file.fileno(), bytes([byte ^ 4]), offset)
        os.fsync(file.fileno())


def flip_content(paths: list[Path], content: bytes) -> None:
    """Flips a bit in each copy of `content`, because only one of them may be in use. Fails if there is none."""
    places = [(path, found.start()) for path in paths for found in re.finditer(re.escape(content[:32]), path.read_bytes())]
    if not places:
        raise Failed(f"{content[:32]!r} is not in {', '.join(map(str, paths))}")
    for path, offset in places:
        flip(path, offset)


def truncate(path: Path) -> None:
    """Cuts off half of what was written. Preallocated zeros do not count."""
    os.truncate(path, len(path.read_bytes().rstrip(b"\0")) // 2)


def repairs(address: str) -> set[str]:
    """Returns the kinds of repair that a process has completed."""
    return {labels["kind"] for labels, count in labelled(address, "kuberaft_storage_repairs_total") if count}
