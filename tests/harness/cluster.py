"""Clusters of kuberaft or of etcd, on loopback or on the links of `links.py`."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Self

from . import Failed
from .net import NO_RESPONSE, call, fetch, free_addresses, request
from .process import Processes, memory_bytes, uninterrupted
from .wait import until

NODES = 3


class Dev:
    """`kuberaft dev --scripted` (docs/cli.md). Its nodes run from `send("start")` until `close`, or until this process ends."""

    def __init__(self, program: str | Path, folder: str | Path, count: int, flags: Iterable[str] = ()) -> None:
        command = [str(program), "dev", "--scripted", f"--nodes={count}", f"--data-dir={folder}", "--", *flags]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.nodes: list[dict[str, Any]] = []
        self.receive()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def send(self, command: str, **fields: object) -> Any:
        """Returns the response when the command is done, with `nodes` up to date."""
        assert self.process.stdin
        self.process.stdin.write(json.dumps({"command": command, **fields}).encode() + b"\n")
        return self.receive()

    def receive(self) -> Any:
        assert self.process.stdout
        response = json.loads(self.process.stdout.readline() or '{"error": "kuberaft dev has exited"}')
        if "error" in response:
            raise Failed(response["error"])
        self.nodes = response["nodes"]
        return response

    def close(self) -> None:
        """Kills all nodes, and waits until they are gone."""
        self.process.terminate()
        self.process.wait()


class System(ABC):
    """Servers of one kind.

    With `has_sessions`, each has a session of its own: Linux shares the processors out among sessions first (autogroup).
    """

    name: str
    folder: Path
    clients: list[str]
    peers: list[str]

    def __init__(self, binary: str | Path, flags: Iterable[str] = (), count: int = NODES, *, has_sessions: bool = True) -> None:
        self.binary = str(binary)
        self.flags = list(flags)
        self.count = count
        self.has_sessions = has_sessions
        # By a server's index: a command that goes in front of its own, and replaces itself with it.
        self.wrappers: dict[int, list[str]] = {}
        self.cleanup = contextlib.ExitStack()

    @contextlib.contextmanager
    def running(self, parent: str | None = None) -> Iterator[Self]:
        """Within it the servers run, on fresh data below `parent`."""
        self.folder = Path(tempfile.mkdtemp(prefix="kuberaft-cluster-", dir=parent))
        try:
            self.start()
            yield self
        finally:
            with uninterrupted():
                self.stop()
                shutil.rmtree(self.folder, ignore_errors=True)

    def stop(self) -> None:
        self.cleanup.close()

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def leads(self, client: str) -> bool: ...

    @property
    @abstractmethod
    def pids(self) -> list[int]: ...

    @property
    @abstractmethod
    def log_paths(self) -> list[Path]: ...

    @abstractmethod
    def wait_for_leader(self) -> int:
        """Waits until the servers are ready, and returns the leader's index."""

    def leader(self) -> str:
        if not (found := next(filter(self.leads, self.clients), None)):
            raise Failed("the servers have no leader")
        return found

    def mib(self, figure: str = "VmRSS") -> float:
        """Returns the resident memory of the largest node."""
        return max(memory_bytes(pid, figure) for pid in self.pids) / 2**20

    def written_bytes(self) -> int:
        """Returns what the servers have sent to the disk so far."""
        counts = (Path(f"/proc/{pid}/io").read_text() for pid in self.pids)
        return sum(int(re.findall(r"^write_bytes: (\d+)", text, re.MULTILINE)[0]) for text in counts)

    def cpu_s(self, *, with_kernel: bool = True) -> float:
        """Returns the CPU time that the servers have used so far."""
        # The name, in parentheses, may hold spaces; utime and stime are fields 14 and 15.
        stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in self.pids)
        return sum(int(fields[11]) + with_kernel * int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


class Kuberaft(System):
    """Nodes of `binary`'s `kuberaft dev`. They run `other` instead if that is given, which may be any release."""

    name = "kuberaft"

    def __init__(self, binary: str | Path, flags: Iterable[str] = (), other: Path | None = None, **options: Any) -> None:
        super().__init__(binary, flags, **options)
        self.program = [*(["setsid"] if self.has_sessions else []), str(other or binary)]

    @property
    def pids(self) -> list[int]:
        return [node["pid"] for node in self.dev.nodes if node["pid"]]

    @property
    def log_paths(self) -> list[Path]:
        return [Path(node["log"]) for node in self.dev.nodes]

    def wait_for_leader(self) -> int:
        return int(self.dev.send("wait")["leader"]) - 1

    def start(self) -> None:
        # No TLS between the members, as with etcd.
        flags = ["--insecure-peers", "--log-level", "warn", *self.flags]
        self.dev = self.cleanup.enter_context(Dev(self.binary, self.folder, self.count, flags))
        self.clients = [node["client_addr"] for node in self.dev.nodes]
        self.peers = [node["peer_addr"] for node in self.dev.nodes]
        self.prepare()
        for i in self.wrappers:
            self.start_node(i)
        self.dev.send("start", program=self.program)
        self.dev.send("wait")

    def prepare(self) -> None:
        """Runs when the nodes have their addresses, before they start."""

    def start_node(self, i: int) -> None:
        self.dev.send("start", node=self.dev.nodes[i]["name"], program=[*self.wrappers.get(i, []), *self.program])

    def stop_node(self, i: int) -> None:
        self.dev.send("stop", node=self.dev.nodes[i]["name"])

    def kill_node(self, i: int) -> None:
        self.dev.send("kill", node=self.dev.nodes[i]["name"])

    def check(self) -> None:
        """Fails if a node is down."""
        for node in self.dev.send("describe")["nodes"]:
            if not node["pid"]:
                raise Failed(f"node {node['name']} has ended:\n{Path(node['log']).read_text(errors='replace')[-2000:]}")

    def node_is_ready(self, client: str) -> bool:
        return request(client, "GET", "/readyz").status == 200

    def leads(self, client: str) -> bool:
        with fetch(f"http://{client}/v1/status") as response:
            return bool(json.load(response)["role"] == "leader")

    def add_member(self) -> None:
        """Starts another server. It joins by itself."""
        self.clients.append(self.dev.send("add")["nodes"][-1]["client_addr"])
        self.peers.append(self.dev.nodes[-1]["peer_addr"])
        self.start_node(-1)


class Etcd(System):
    name = "etcd"
    subcommand: tuple[str, ...] = ()
    # The servers' IP addresses, if each has a network namespace of its own.
    hosts: list[str] | None = None

    @property
    def pids(self) -> list[int]:
        return [process.pid for _, process in sorted(self.processes.running.items())]

    @property
    def log_paths(self) -> list[Path]:
        return [self.folder / f"n{i}.log" for i in range(len(self.peers))]

    def wait_for_leader(self) -> int:
        return self.clients.index(until(f"{self.name} is ready", self.ready_leader, check=self.check))

    def start(self) -> None:
        self.processes = Processes(self.folder, start_new_session=self.has_sessions)
        self.cleanup.callback(self.processes.close)
        self.clients = [f"{host}:2379" for host in self.hosts] if self.hosts else free_addresses(self.count)
        self.peers = [f"{host}:2380" for host in self.hosts] if self.hosts else free_addresses(self.count)
        for i in range(self.count):
            self.start_node(i, "new")
        self.wait_for_leader()

    def start_node(self, i: int, state: str = "existing") -> None:
        cluster = ",".join(f"n{n}=http://{peer}" for n, peer in enumerate(self.peers))
        client, peer = f"http://{self.clients[i]}", f"http://{self.peers[i]}"
        program = [*self.wrappers.get(i, []), self.binary, *self.subcommand]
        self.processes.start(f"n{i}", *program, "--name", f"n{i}", "--data-dir", self.folder / f"{i}.data",
                             "--listen-client-urls", client, "--advertise-client-urls", client,
                             "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                             "--initial-cluster", cluster, "--initial-cluster-state", state, "--log-level", "error", *self.flags)

    def kill_node(self, i: int) -> None:
        self.processes.end(f"n{i}")

    def check(self) -> None:
        self.processes.check()

    def ready_leader(self) -> str | None:
        """Returns the leader if all members are healthy."""
        with contextlib.suppress(*NO_RESPONSE, ValueError, Failed):
            if all(request(client, "GET", "/health").json().get("health") == "true" for client in self.clients):
                return self.leader()
        return None

    def leads(self, client: str) -> bool:
        status = call(client, "maintenance/status")
        return bool(status.get("leader") == status["header"]["member_id"])

    def add_member(self) -> None:
        client, peer = free_addresses(2)
        call(self.leader(), "cluster/member/add", peerURLs=[f"http://{peer}"], isLearner=True)
        self.clients.append(client)
        self.peers.append(peer)
        self.start_node(len(self.peers) - 1)

    def wipe(self, i: int) -> None:
        shutil.rmtree(self.folder / f"{i}.data")

    def replace_follower(self, i: int, timeout_s: float) -> None:
        """Replaces it by an empty member, as etcd's operators do, and returns when that votes."""
        leader, old = self.leader(), call(self.clients[i], "maintenance/status")["header"]["member_id"]
        self.kill_node(i)
        call(leader, "cluster/member/remove", ID=old)
        self.wipe(i)
        new = call(leader, "cluster/member/add", peerURLs=[f"http://{self.peers[i]}"], isLearner=True)["member"]["ID"]
        self.start_node(i)
        until("the new member is promoted", lambda: call(leader, "cluster/member/promote", ID=new), timeout_s,
              pause_s=1, retry=(OSError,), check=self.check)  # fmt: skip


class KuberaftAsEtcd(Etcd):
    name = "kuberaft"
    subcommand = ("etcd",)


class KuberaftServe(Etcd):
    """Nodes with the names and defaults of those of `Kuberaft`, for `links.py`: `kuberaft dev` has only loopback addresses."""

    name = "kuberaft"

    def start_node(self, i: int, state: str = "existing") -> None:
        cluster = ",".join(f"{n + 1}/{peer}" for n, peer in enumerate(self.peers))
        self.processes.start(f"n{i}", *self.wrappers.get(i, []), self.binary, "serve", f"--name={i + 1}",
                             f"--data-dir={self.folder}/{i}.data", f"--client-addr={self.clients[i]}",
                             f"--peer-addr={self.peers[i]}", f"--initial-cluster={cluster}", "--insecure-peers",
                             "--auth-required=false",
                             f"--form-cluster={'true' if state == 'new' else 'false'}", "--log-level=warn", *self.flags)
