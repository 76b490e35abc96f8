"""Measures the memory of a server, and takes its files out of the page cache."""

import contextlib
import ctypes
import os
from pathlib import Path

from harness import Failed
from harness.process import memory_bytes

PROCESS_MADVISE, MADV_PAGEOUT = 440, 21


def peak_mib(pid: int) -> float:
    """Returns the peak resident memory since the previous call."""
    peak = memory_bytes(pid, "VmHWM")
    Path(f"/proc/{pid}/clear_refs").write_text("5")
    return peak / 2**20


def evict(folder: str) -> None:
    """Evicts the files from the page cache."""
    for path in filter(Path.is_file, Path(folder).rglob("*")):
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            os.fdatasync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def page_out(pid: int, folder: str) -> None:
    """As `evict`, and also what the process has mapped of the files, as etcd does. Needs CAP_SYS_NICE."""
    libc = ctypes.CDLL(None, use_errno=True)
    with os.fdopen(os.pidfd_open(pid)) as process:
        for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
            start, end = (int(address, 16) for address in line.split()[0].split("-"))
            for at in range(start, end, 2**30) if folder in line else ():
                part = (ctypes.c_size_t * 2)(at, min(2**30, end - at))
                if libc.syscall(PROCESS_MADVISE, process.fileno(), part, ctypes.c_size_t(1), MADV_PAGEOUT, 0) < 0:
                    raise Failed(f"cannot page out the server's files: {os.strerror(ctypes.get_errno())}")
    evict(folder)
