"""Volumes with the limits of a cloud disk, and the pods that benchmarks write to them."""

import contextlib
import lzma
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from harness import ROOT, Failed
from harness.cluster import NODES, Etcd
from harness.commands import output
from harness.process import uninterrupted

CGROUPS = Path("/sys/fs/cgroup")
IMAGE_BYTES = 5 << 30


class Volume(NamedTuple):
    """A loop device with ext4. Its limits hold for the processes of `group`."""

    mount: Path
    device: Path
    group: Path

    def written_bytes(self) -> int:
        return int((self.device / "stat").read_text().split()[6]) * 512


def limit(stack: contextlib.ExitStack, device: Path, bytes_per_s: int, iops: int) -> Path:
    """Returns a new cgroup with these limits for reads, and the same for writes."""
    number, name = (device / "dev").read_text().strip(), f"kuberaft-bench-{os.getpid()}-{device.name}"
    if (CGROUPS / "blkio").is_dir():
        group = CGROUPS / "blkio" / name
        limits = {f"blkio.throttle.{way}_{unit}_device": f"{number} {most}"
                  for way in ("read", "write") for unit, most in (("bps", bytes_per_s), ("iops", iops))}  # fmt: skip
    else:
        group = CGROUPS / name
        limits = {"io.max": f"{number} rbps={bytes_per_s} wbps={bytes_per_s} riops={iops} wiops={iops}"}
    group.mkdir()
    stack.callback(group.rmdir)
    for file, line in limits.items():
        if not (group / file).exists():
            raise Failed(f"{group} has no {file}: enable the cgroup controller for block devices")
        (group / file).write_text(line)
    return group


def make_volume(stack: contextlib.ExitStack, mount: Path, bytes_per_s: int, iops: int) -> Volume:
    image = mount.with_suffix(".img")
    output("fallocate", "--length", str(IMAGE_BYTES), image)
    # Without direct I/O, the image's own page cache would take the writes.
    loop = output("losetup", "--find", "--show", "--direct-io=on", image).strip()
    stack.callback(output, "losetup", "--detach", loop)
    # Otherwise ext4 would initialize itself in the background, during the first rounds.
    output("mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0", loop)
    mount.mkdir()
    output("mount", loop, mount)
    stack.callback(output, "umount", mount)
    device = Path("/sys/block", Path(loop).name)
    return Volume(mount, device, limit(stack, device, bytes_per_s, iops))


@contextlib.contextmanager
def volumes(parent: str, bytes_per_s: int, iops: int) -> Iterator[list[Volume]]:
    """Within it, each member has a volume below `parent`."""
    if os.geteuid() != 0:
        raise Failed("loop devices and cgroups need root")
    stack = contextlib.ExitStack()
    try:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kuberaft-volumes-", dir=parent)))
        yield [make_volume(stack, folder / str(i), bytes_per_s, iops) for i in range(NODES)]
    finally:
        with uninterrupted():
            stack.close()


def empty(volume: Volume) -> None:
    subprocess.run(["rm", "-rf", volume.mount / "data"], check=True)
    (volume.mount / "data").mkdir(mode=0o700)
    os.sync()


class OnVolumes(Etcd):
    """Members of etcd or of `kuberaft etcd`, each with its data on one of the volumes and under its limits."""

    def __init__(self, binary: str | Path, disks: list[Volume], flags: list[str], *, is_kuberaft: bool) -> None:
        super().__init__(binary, flags)
        self.disks = disks
        if is_kuberaft:
            self.name, self.subcommand = "kuberaft", ("etcd",)
        self.wrappers = {i: ["sh", "-c", 'echo 0 > "$0" && exec "$@"', str(disk.group / "cgroup.procs")]
                         for i, disk in enumerate(disks)}  # fmt: skip

    def start(self) -> None:
        for i, disk in enumerate(self.disks):
            empty(disk)
            (self.folder / f"{i}.data").symlink_to(disk.mount / "data")
        super().start()

    def wipe(self, i: int) -> None:
        empty(self.disks[i])


@contextlib.contextmanager
def pods() -> Iterator[tuple[Path, float]]:
    """Gives a directory for `kuberaft bench --values`, and the mean size of the 64 files in it.

    pods.xz has 128 versions of twelve made-up pods of 8 to 19 KB, as kube-apiserver stored them, each behind its length in four
    bytes. They are enough because every value is compressed by itself.
    """
    rest, objects = lzma.decompress((ROOT / "bench" / "pods.xz").read_bytes()), []
    while rest:
        end = 4 + int.from_bytes(rest[:4], "big")
        objects.append(rest[4:end])
        rest = rest[end:]
    # One for each client.
    chosen = objects[::2]
    with tempfile.TemporaryDirectory(prefix="kuberaft-pods-") as folder:
        for number, pod in enumerate(chosen):
            Path(folder, f"{number:03}").write_bytes(pod)
        yield Path(folder), sum(map(len, chosen)) / len(chosen)
