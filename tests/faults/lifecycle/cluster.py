"""The cluster as its operator sees it: which nodes should be members, and the basic procedures of the manual."""

from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any, NamedTuple, TypeVar

from . import oracle
from .archiver import Archive
from .client import ANCHOR, Client
from .command import Command, Result, kill_soon
from .history import History, now_us
from .node import PASSWORD, QUOTA_BYTES, Flags, Mode, Node
from .verdict import Promise, Violation, Waiter, note
from .volume import SCRATCH

T = TypeVar("T")
DISK_FAILED = 4
# The feature level from which the log has the time of each write.
TIMED_LEVEL = 5


class Copy(NamedTuple):
    """A copy of one node's data directory."""

    path: Path
    node_id: str | None
    cluster_id: str | None
    flags: Flags
    # Whether the node was the only member.
    was_alone: bool
    # Whether its cluster had never been recovered or restored, and had removed no member.
    had_only_grown: bool = False


class ClusterCopy(NamedTuple):
    """Copies of all members' directories from the same instant."""

    copies: dict[Node, Copy]
    history: History


class Backup(NamedTuple):
    # A file, or the place of the archive.
    source: str
    history: History
    # The command that makes a data directory of it.
    restore: tuple[str, ...]
    options: tuple[str, ...] = ()


class Cluster:
    def __init__(self, mode: Mode, program: str, previous: str | None, archive: Archive, waiter: Waiter, random: Random) -> None:
        self.mode = mode
        self.program = program
        self.previous = previous
        self.archive = archive
        self.waiter = waiter
        self.nodes = [Node(name, 7000 + 2 * index, mode, program) for index, name in enumerate("abcdefgh")]
        self.members: list[Node] = []
        # A member that stays stopped, paused or full during the next steps, until `heal`. The others are a quorum.
        self.impaired: Node | None = None
        # Members whose data is in doubt. They may exit, and the action that made them so deals with that.
        self.suspects: set[Node] = set()
        self.quota_bytes = QUOTA_BYTES
        self.client = Client(self.serving, waiter, random)
        self.copies: list[tuple[Node, Copy]] = []
        self.cluster_copies: list[ClusterCopy] = []
        self.backups: list[Backup] = []
        self.files_made = 0
        self.founding_id: str | None = None
        self.has_removed = False

    @property
    def history(self) -> History:
        return self.client.history

    def has_only_grown(self) -> bool:
        return self.history.cluster_id == self.founding_id and not self.has_removed

    def new_path(self, name: str) -> Path:
        self.files_made += 1
        return SCRATCH / f"{self.files_made}-{name}"

    def sound(self) -> list[Node]:
        return [node for node in self.members if node is not self.impaired and node not in self.suspects]

    def serving(self) -> list[Node]:
        return [node for node in self.members if node.responds() and node not in self.suspects]

    def found(self, size: int, on_previous: bool) -> None:
        self.members = self.nodes[:size]
        for node in self.members:
            node.flags = Flags(tuple(self.members))
            node.program = self.previous if on_previous and self.previous else self.program
            self.start(node)
        status = self.waiter.until("the cluster has formed", lambda: oracle.ready_status(self.members[0]))
        self.history.cluster_id = self.founding_id = status["cluster_id"]
        self.waiter.until("all founders are ready", lambda: all(map(oracle.ready_status, self.members)))
        self.client.put(ANCHOR)
        password = self.new_path("password")
        password.write_text(PASSWORD)

        def has_root() -> bool:
            return b'"root"' in self.members[0].request("GET", "/v1/auth/users").body

        self.insist(["user", "add", "root", "--new-password-file", str(password)], has_root)
        self.insist(["user", "grant", "root", "root"])
        self.client.write_some()
        self.settle()

    def start(self, node: Node, *more: str) -> None:
        node.revision_at_start = self.history.revision
        node.is_new |= node.volume.is_blank()
        node.was_full = node.volume.is_filled()
        node.start(self.quota_bytes, *more)

    def stop(self, node: Node) -> None:
        """Stops a node with SIGTERM."""
        if not node.process:
            return
        node.resume()
        node.process.terminate()
        self.waiter.until(f"{node} exits after SIGTERM", lambda: node.exit_code() is not None)
        # A process that has only just started has no signal handler yet.
        is_excused = not node.was_ready or (node.was_full and node.exit_code() == DISK_FAILED)
        if node.exit_code() != 0 and not is_excused:
            raise Violation(Promise.EXIT_CODE, f"{node} exits with {node.exit_code()} after SIGTERM")
        node.kill()

    def kill(self, node: Node) -> None:
        """Kills a member, unless it has exited by itself, which must not go unnoticed."""
        self.check_exit(node)
        node.kill()

    def check_exit(self, node: Node) -> None:
        code = node.exit_code()
        if code is not None and node not in self.suspects and not (code == DISK_FAILED and node.was_full):
            raise Violation(Promise.NEVER_STUCK, f"{node} has the cluster's data, but exits with code {code}")

    def probe(self, node: Node) -> dict[str, Any] | None:
        """Checks what a running node claims, and returns its status if it is ready."""
        is_under_test = node.program == self.program
        # Other stale reads may be arbitrarily old. A founder has had the cluster's state when that was empty.
        must_wait = node.is_new or (self.mode is Mode.ETCD and not node.was_ready)
        if is_under_test and must_wait and node.revision_at_start > 0:
            oracle.check_stale_read(node)
        status = oracle.ready_status(node)
        if status and is_under_test:
            oracle.check_ready(node, status, self.history)
        if status:
            node.was_ready = True
            node.is_new = False
            era = self.client.eras[-1]
            if era.timed_since_us is None and status["cluster_feature_level"] >= TIMED_LEVEL:
                era.timed_since_us = now_us()
        return status

    def watch(self) -> dict[Node, dict[str, Any] | None]:
        """Probes the members, and restarts one that a full disk has stopped."""
        for node in self.members:
            self.check_exit(node)
        for archiver in self.archive.archivers:
            archiver.check_exit()
        for node in self.sound():
            if node.exit_code() == DISK_FAILED and node.was_full and not node.volume.is_filled():
                note(f"  {node} has exited on its full disk; start it")
                node.kill()
                self.start(node)
        return {node: self.probe(node) for node in self.serving()}

    def until(self, what: str, attempt: Callable[[], T | None]) -> T:
        """Waits, and watches the members meanwhile."""

        def watch_and_attempt() -> T | None:
            self.watch()
            return attempt()

        return self.waiter.until(what, watch_and_attempt)

    def converge(self) -> None:
        """Waits until the sound members are ready, and agree that the voters are exactly the members."""

        def has_converged() -> bool:
            watched = self.watch()
            for node in self.sound():
                if not (status := watched.get(node)):
                    return False
                node.node_id = status["node_id"]
            wanted = {node.node_id for node in self.members}
            statuses = [watched[node] or {} for node in self.sound()]
            return all({voter["node_id"] for voter in each["voters"]} == wanted and not each["learners"] for each in statuses)

        self.waiter.until(f"{self.sound()} are ready, and the voters are {self.members}", has_converged)

    def settle(self) -> None:
        """Waits until every sound member serves all that was acknowledged."""
        self.converge()
        for node in self.sound():
            self.verify(node)

    def verify(self, node: Node) -> None:
        def serves() -> bool:
            if oracle.serves_everything(node, self.history):
                return True
            self.watch()
            return False

        self.waiter.until(f"{node} serves reads", serves)

    def heal(self) -> None:
        """Ends the fault that an earlier step has left."""
        if not (node := self.impaired):
            return
        note(f"  bring {node} back")
        node.volume.free()
        node.resume()
        if not node.process:
            self.start(node)
        self.impaired = None
        self.settle()

    def run(self, *arguments: str | Path) -> Result:
        return Command(self.program, *arguments).finish(self.waiter.patience_s)

    def endpoints(self) -> str:
        return "--endpoints=" + ",".join(node.client_addr for node in self.sound() if node.responds())

    def insist(self, arguments: list[str], is_done: Callable[[], bool] | None = None, random: Random | None = None) -> None:
        """Repeats a client command until it succeeds or `is_done`. With `random`, the first attempt may be killed."""
        text = " ".join(arguments)
        note(f"  {text}")
        if random and random.random() < 0.3:
            first = Command(self.program, *arguments, self.endpoints())
            kill_soon(first.process, random)
            first.finish(self.waiter.patience_s)
        # An attempt that failed or was killed may have taken effect, and then the next one is refused.
        self.until(f"`{text}` succeeds", lambda: self.run(*arguments, self.endpoints()).code == 0 or (is_done and is_done()))
