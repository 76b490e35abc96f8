"""Members with the chart's defaults, each in a memory cgroup of its own."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from harness import Failed
from harness.cluster import Kuberaft
from harness.faults import Unsupported
from harness.net import request
from harness.wait import poll

MIB = 1 << 20
MEMORY_LIMIT = 1024 * MIB
# What the chart derives from that limit and from a volume of 10 GiB.
QUOTAS = ("--quota-bytes=2816MiB", "--memory-quota-bytes=256MiB")


class Cgroup:
    def __init__(self, name: str) -> None:
        groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
        self.is_v1 = "memory" in groups
        # In version 2, a group with processes cannot have children with limits, so these go next to the top ones.
        self.path = Path(f"/sys/fs/cgroup/memory{groups['memory']}" if self.is_v1 else "/sys/fs/cgroup", name)
        try:
            self.path.mkdir()
        except OSError as error:
            raise Unsupported(f"a memory cgroup needs root: {error}") from None
        (self.path / ("memory.limit_in_bytes" if self.is_v1 else "memory.max")).write_text(str(MEMORY_LIMIT))
        if (swap := self.path / ("memory.swappiness" if self.is_v1 else "memory.swap.max")).exists():
            swap.write_text("0")

    @property
    def wrapper(self) -> list[str]:
        return ["sh", "-c", f'echo 0 > {self.path}/cgroup.procs && exec "$@"', "sh"]

    def kills(self) -> int:
        events = (self.path / ("memory.oom_control" if self.is_v1 else "memory.events")).read_text()
        return int(re.findall(r"^oom_kill (\d+)", events, re.MULTILINE)[0])

    def close(self) -> None:
        poll(lambda: not (self.path / "cgroup.procs").read_text(), 30, 0.1)
        self.path.rmdir()


class Members(Kuberaft):
    def __init__(self, program: Path, groups: list[Cgroup], other: Path | None) -> None:
        super().__init__(program, QUOTAS, other, count=len(groups))
        self.groups = groups
        self.wrappers = {number: group.wrapper for number, group in enumerate(groups)}

    @property
    def ports(self) -> list[int]:
        return [int(client.rpartition(":")[2]) for client in self.clients]

    def kills(self) -> int:
        return sum(group.kills() for group in self.groups)

    def check(self) -> None:
        if kills := self.kills():
            raise Failed(f"the kernel has killed {kills} members for their memory")
        super().check()

    def status(self, number: int = 0) -> dict:
        return request(self.clients[number], "GET", "/v1/status").json()

    def peak_mib(self) -> int:
        self.dev.send("describe")
        return round(self.mib("VmHWM"))


@contextlib.contextmanager
def running(program: Path, count: int, other: Path | None = None) -> Iterator[Members]:
    """The members run `other`, if that is given."""
    with contextlib.ExitStack() as stack:
        names = (f"kuberaft-memory-{os.getpid()}-{number}" for number in range(count))
        groups = [stack.enter_context(contextlib.closing(Cgroup(name))) for name in names]
        yield stack.enter_context(Members(program, groups, other).running())
