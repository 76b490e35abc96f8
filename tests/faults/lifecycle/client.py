"""The only writer. It repeats each write under its idempotency key until it is acknowledged, so at most one is in doubt."""

import itertools
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random

from harness.net import Response

from .history import Era, History, Write, checksum_of, now_us
from .node import ROOT, Node
from .verdict import Promise, Violation, Waiter, note

# The first key of every cluster. It is never deleted.
ANCHOR = "anchor"
EXCESS = "excess/"
LARGE_KEYS = 4
LARGE_BYTES_MAX = 600_000
RETRIED = {0, 429, 500, 503, 504}


class Client:
    def __init__(self, endpoints: Callable[[], list[Node]], waiter: Waiter, random: Random) -> None:
        self.endpoints = endpoints
        self.waiter = waiter
        self.random = random
        self.eras = [Era(History())]
        # The highest revision of any cluster so far: a restore or a recovery must continue above it.
        self.revision_seen = 0
        self.numbers = itertools.count()

    @property
    def history(self) -> History:
        return self.eras[-1].history

    def continue_with(self, history: History) -> None:
        self.eras.append(Era(history))

    def new_value(self, size_bytes: int) -> bytes:
        return self.random.randbytes(size_bytes // 2).hex().encode()

    def put(self, key: str, size_bytes: int = 16) -> None:
        self.write("PUT", f"/v1/kv/{key}?timeout=2s", key, self.new_value(size_bytes))

    def delete(self, prefix: str) -> None:
        if any(key.startswith(prefix) for key in self.history.state()):
            self.write("DELETE", f"/v1/kv?prefix={prefix}&timeout=2s", prefix, None)

    def write(self, method: str, path: str, key: str, value: bytes | None) -> None:
        headers = ROOT | {"Idempotency-Key": f"write-{next(self.numbers)}"}
        sent_us = now_us()
        is_in_doubt = False
        last = Response(0, b"")

        def attempt() -> Node | None:
            nonlocal is_in_doubt, last
            if not (nodes := self.endpoints()):
                return None
            node = self.random.choice(nodes)
            last = node.request(method, path, value, headers, timeout_s=3)
            if last.status not in RETRIED:
                return node
            is_in_doubt |= last.status != 429 and last.json().get("outcome") != "not_applied"
            if not is_in_doubt:
                # The refusal itself may be the outcome that the cluster remembers for this key.
                headers["Idempotency-Key"] = f"write-{next(self.numbers)}"
            return None

        try:
            node = self.waiter.until(f"{method} {key} succeeds", attempt)
        except Violation as violation:
            violation.args = (f"{violation}; the last response is {last}",)
            raise
        if last.status not in (200, 201):
            raise Violation(Promise.NEVER_STUCK, f"{node} rejects {method} {key}: {last}")
        self.record(node, last, key, value, sent_us)

    def record(self, node: Node, response: Response, key: str, value: bytes | None, sent_us: int) -> None:
        revision = response.json()["revision"]
        if revision <= self.revision_seen:
            raise Violation(Promise.READY, f"{node} acknowledges {key} at revision {revision}, after {self.revision_seen}")
        self.revision_seen = revision
        self.history.writes.append(Write(revision, key, None if value is None else checksum_of(value), sent_us, now_us()))

    def exhaust(self, keys: int, total_bytes: int) -> None:
        """Overwrites keys below EXCESS with large values until a write fails. The caller must delete them next."""
        for number in range(keys):
            self.put(f"{EXCESS}{number}")
        for number in range(total_bytes // LARGE_BYTES_MAX):
            key = f"{EXCESS}{number % keys}"
            node = self.random.choice(self.endpoints())
            value = self.new_value(LARGE_BYTES_MAX)
            sent_us = now_us()
            # This write is never repeated. Its condition keeps it from taking effect after the deletion.
            response = node.request("PUT", f"/v1/kv/{key}", value, ROOT | {"If-Match": "*"})
            if response.status != 200:
                note(f"  write {number + 1} fails with {response.status} {response.json().get('code')}")
                return
            self.record(node, response, key, value, sent_us)

    def put_new_key(self) -> None:
        """Writes a key that no other write has, so that a state shows at which point it was taken."""
        self.put(f"key/{next(self.numbers):06}")

    def create_new_key(self) -> None:
        """Does the same with a condition instead of an idempotency key, whose outcome a follower may never learn."""
        key = f"key/{next(self.numbers):06}"
        value = self.new_value(16)
        sent_us = now_us()

        def attempt() -> bool:
            if not (nodes := self.endpoints()):
                return False
            node = self.random.choice(nodes)
            response = node.request("PUT", f"/v1/kv/{key}?timeout=2s", value, ROOT | {"If-None-Match": "*"}, timeout_s=3)
            if response.status == 412:
                # An earlier attempt has taken effect. Nobody else writes, so the store is still at its revision.
                response = node.request("GET", f"/v1/kv?prefix={key}&count_only")
            if response.status in RETRIED:
                return False
            if response.status not in (200, 201):
                raise Violation(Promise.NEVER_STUCK, f"{node} rejects PUT {key}: {response}")
            self.record(node, response, key, value, sent_us)
            return True

        self.waiter.until(f"PUT {key} succeeds", attempt)

    def put_large(self, size_bytes: int) -> None:
        self.put(f"large/{self.random.randrange(LARGE_KEYS)}", size_bytes)

    def write_some(self) -> None:
        if self.random.random() < 0.5:
            self.put_large(self.random.choice([600, 4096, 70_000, LARGE_BYTES_MAX]))
        if self.random.random() < 0.15:
            self.delete(f"large/{self.random.randrange(LARGE_KEYS)}")
        for _ in range(self.random.choice([1, 2, 3, 25])):
            self.put_new_key()

    @contextmanager
    def writing(self, is_forwarded: bool = False) -> Iterator[None]:
        """Keeps writing in the background. The block must not write, and must end with a quorum."""
        done = threading.Event()
        write = self.create_new_key if is_forwarded else self.put_new_key

        def keep_writing() -> None:
            while not done.is_set():
                write()
                done.wait(0.04)

        pool = ThreadPoolExecutor(max_workers=1)
        writer = pool.submit(keep_writing)
        try:
            yield
        finally:
            done.set()
            pool.shutdown(wait=False)
        writer.result()
