"""A node's disk: a tmpfs that can be wiped, copied and filled."""

import errno
import os
import shutil
import subprocess
from pathlib import Path

MIB = 1 << 20
VOLUME_BYTES = 256 * MIB
RESERVE_BYTES = 32 * MIB
# For copies and backups.
SCRATCH = Path("scratch")


def mount_tmpfs(path: Path, size_bytes: int) -> None:
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size_bytes}", "lifecycle", path], check=True)


class Volume:
    def __init__(self, root: Path) -> None:
        mount_tmpfs(root, VOLUME_BYTES)
        self.root = root
        self.data_dir = root / "kuberaft"
        self.filler = root / "filler"

    def wipe(self) -> None:
        self.free()
        if self.data_dir.exists():
            shutil.rmtree(self.data_dir)

    def remove_set_aside(self, pattern: str) -> None:
        for path in self.data_dir.glob(pattern):
            shutil.rmtree(path)

    def forget_repairs(self) -> None:
        """Resets the daily limits on repairs, as if a day had passed."""
        (self.data_dir / "data/repairs").unlink(missing_ok=True)

    def copy_to(self, target: Path) -> None:
        """Copies the data directory, which nothing may write to meanwhile."""
        copy_tree(self.data_dir, target)

    def put_back(self, source: Path) -> None:
        self.wipe()
        copy_tree(source, self.data_dir)

    def fill(self, left_bytes: int) -> None:
        """Takes all free space but `left_bytes`, as another program's files would."""
        with self.filler.open("ab") as filler:
            while (excess := shutil.disk_usage(self.root).free - left_bytes) > 0:
                try:
                    # In pieces, because an allocation that does not fit is undone as a whole.
                    os.posix_fallocate(filler.fileno(), self.filler.stat().st_size, min(excess, 4 * MIB))
                except OSError as error:
                    # The node wrote in the meantime.
                    if error.errno != errno.ENOSPC:
                        raise

    def free(self) -> None:
        self.filler.unlink(missing_ok=True)

    def is_filled(self) -> bool:
        return self.filler.exists()

    def paths(self) -> set[str]:
        """Lists everything in the data directory."""
        return {os.path.join(folder, name) for folder, folders, files in os.walk(self.data_dir) for name in folders + files}

    def is_blank(self) -> bool:
        """Returns whether nothing shows that a command has begun to write here. Taking the lock must come before that."""
        return self.paths() <= {str(self.data_dir / "lock")}


def copy_tree(source: Path, target: Path) -> None:
    if source.exists():
        subprocess.run(["cp", "-a", source, target], check=True)
