"""The reader of a node's audit log, which is a FIFO."""

import json
import os
import threading
import time
from pathlib import Path

SLOW_BYTES_PER_SECOND = 64 << 10


class AuditReader:
    def __init__(self, path: Path) -> None:
        os.mkfifo(path)
        self.path = path
        self.is_slow = False
        # The user and the revision of each successful write.
        self.writes: set[tuple[str, int]] = set()
        # Also open for writing, so that it neither waits for the node nor ends when the node reopens its log.
        self.descriptor = os.open(path, os.O_RDWR)
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def read(self) -> None:
        with open(self.descriptor, "rb", closefd=False) as log:
            while b"\0" not in (line := log.readline()):
                entry = json.loads(line)
                if entry.get("outcome") == "ok" and any(each["access"] != "read" for each in entry.get("ranges", [])):
                    self.writes.add((entry.get("user"), entry.get("revision")))
                if self.is_slow:
                    time.sleep(len(line) / SLOW_BYTES_PER_SECOND)

    def close(self) -> None:
        """Call this after the node has ended."""
        self.is_slow = False
        if self.thread.is_alive():
            os.write(self.descriptor, b"\0\n")
            self.thread.join()
        os.close(self.descriptor)
