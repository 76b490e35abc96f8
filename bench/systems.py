"""Three servers on loopback, of kuberaft or of etcd: how they are built, started, asked and counted."""

import argparse
import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from dev import Dev, DevError

ROOT = Path(__file__).resolve().parent.parent
NODES = 3
READY_TIMEOUT_S = 30
TICKS_PER_S = os.sysconf("SC_CLK_TCK")


class Failed(Exception):
    """Something that the user must hear about; the message says what."""


def progress(text):
    print(text, file=sys.stderr, flush=True)


class System:
    """Three servers of one kind. A subclass has `start`, `stop`, `leader`, `add_member`, `clients` and `pids`."""

    def __init__(self, binary):
        self.binary = str(binary)
        self.folder = None

    @contextlib.contextmanager
    def running(self, parent):
        """Within it the servers run, on fresh data below `parent`."""
        self.folder = Path(tempfile.mkdtemp(prefix="kuberaft-bench-", dir=parent))
        try:
            self.start()
            yield self
        finally:
            with uninterrupted():
                self.stop()
                shutil.rmtree(self.folder, ignore_errors=True)

    def mib(self):
        """Resident memory of the largest node."""
        return max(resident_mib(pid) for pid in self.pids)

    def written_bytes(self):
        """Bytes that the servers have sent to the disk so far."""
        counts = (Path(f"/proc/{pid}/io").read_text() for pid in self.pids)
        return sum(int(re.search(r"^write_bytes: (\d+)", text, re.MULTILINE)[1]) for text in counts)

    def cpu_s(self):
        """Seconds of CPU, user and system, that the servers have used so far."""
        total = 0
        for pid in self.pids:
            # The name, in parentheses, may hold spaces; utime and stime are fields 14 and 15.
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            total += int(fields[11]) + int(fields[12])
        return total / TICKS_PER_S


class Kuberaft(System):
    """Nodes of `binary`'s `kuberaft dev`. They run `other` instead if that is given, which may be any release."""

    name = "kuberaft"

    def __init__(self, binary, flags=(), other=None):
        super().__init__(binary)
        self.flags = list(flags)
        # A session for each node, as for etcd's: Linux shares the processors out among sessions first (autogroup).
        self.program = ["setsid", str(other or binary)]
        self.cleanup = contextlib.ExitStack()

    @property
    def clients(self):
        return [node["client_addr"] for node in self.dev.nodes]

    @property
    def pids(self):
        return [node["pid"] for node in self.dev.nodes if node["pid"]]

    def start(self):
        # No TLS between the members, as with etcd.
        flags = ["--insecure-peers", "--log-level", "warn", *self.flags]
        self.dev = self.cleanup.enter_context(Dev(self.binary, self.folder, NODES, flags))
        self.prepare()
        self.dev.send("start", program=self.program)
        self.dev.send("wait")

    def prepare(self):
        """Runs when the nodes have their addresses, before they start."""

    def stop(self):
        self.cleanup.close()

    def start_node(self, i):
        self.dev.send("start", node=self.dev.nodes[i]["name"], program=self.program)

    def stop_node(self, i):
        self.dev.send("stop", node=self.dev.nodes[i]["name"])

    def node_is_ready(self, client):
        with fetch(f"http://{client}/readyz") as answer:
            return answer.status == 200

    def leader(self):
        for client in self.clients:
            with fetch(f"http://{client}/v1/status") as answer:
                if json.load(answer)["role"] == "leader":
                    return client
        return None

    def add_member(self):
        """Starts a fourth server. It joins by itself."""
        self.dev.send("add")
        self.start_node(-1)


class Etcd(System):
    name = "etcd"

    def __init__(self, binary):
        super().__init__(binary)
        self.servers = []
        self.clients = []
        self.peers = []

    @property
    def pids(self):
        return [server.pid for server in self.servers]

    def spawn(self, i, state):
        cluster = ",".join(f"n{n}=http://{peer}" for n, peer in enumerate(self.peers))
        client, peer = f"http://{self.clients[i]}", f"http://{self.peers[i]}"
        command = [self.binary, "--name", f"n{i}", "--data-dir", str(self.folder / f"{i}.data"), "--log-level", "error",
                   "--listen-client-urls", client, "--advertise-client-urls", client,
                   "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                   "--initial-cluster", cluster, "--initial-cluster-state", state]  # fmt: skip
        with open(self.folder / f"{i}.log", "ab") as log:
            # A session of its own, so that Ctrl-C reaches only this script, which then stops the server.
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def start(self):
        self.clients = free_addresses(NODES)
        self.peers = free_addresses(NODES, self.clients)
        for i in range(NODES):
            self.servers.append(self.spawn(i, "new"))
        deadline = time.monotonic() + READY_TIMEOUT_S
        while not self.is_ready():
            for i, server in enumerate(self.servers):
                if server.poll() is not None:
                    end = (self.folder / f"{i}.log").read_text(errors="replace")[-2000:]
                    raise Failed(f"{self.name} node {i} ended with {server.returncode}:\n{end}")
            if time.monotonic() > deadline:
                raise Failed(f"{self.name} is not ready after {READY_TIMEOUT_S} s")
            time.sleep(0.1)

    def stop(self):
        # Nobody needs their data, and the last etcd of three would wait for a next leader.
        for server in self.servers:
            server.kill()
            server.wait()
        self.servers = []

    def is_ready(self):
        try:
            return all(self.node_is_ready(client) for client in self.clients) and self.leader() is not None
        except (OSError, http.client.HTTPException, ValueError):
            return False

    def node_is_ready(self, client):
        with fetch(f"http://{client}/health") as answer:
            return json.load(answer)["health"] == "true"

    def leader(self):
        for client in self.clients:
            with fetch(f"http://{client}/v3/maintenance/status", b"{}") as answer:
                status = json.load(answer)
                if status["leader"] == status["header"]["member_id"]:
                    return client
        return None

    def add_member(self):
        client, peer = free_addresses(2)
        call(self.leader(), "cluster/member/add", peerURLs=[f"http://{peer}"], isLearner=True)
        self.clients.append(client)
        self.peers.append(peer)
        self.servers.append(self.spawn(len(self.peers) - 1, "existing"))


def call(client, path, **request):
    """A call of the etcd v3 API as JSON, which both systems serve."""
    with fetch(f"http://{client}/v3/{path}", json.dumps(request).encode()) as answer:
        return json.load(answer)


def load_command(generator, endpoints, seconds, *flags):
    if None in endpoints:
        raise Failed("the servers have no leader")
    return [str(generator), "bench", "--endpoints", ",".join(endpoints), "--duration", f"{seconds}s", "-o", "json",
            *map(str, flags)]  # fmt: skip


def load(generator, endpoints, seconds, *flags):
    """One run of the load generator; its report. No operation may fail."""
    command = load_command(generator, endpoints, seconds, *flags)
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        raise Failed(f"the load ended with {done.returncode}: {done.stderr[-2000:]}")
    return checked_report(done.stdout)


def checked_report(text):
    report = json.loads(text)
    if report["errors"]:
        raise Failed(f"the load had errors: {report['errors']}")
    return report


def resident_mib(pid):
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) / 1024
    raise Failed(f"server {pid} has ended")


def fetch(url, body=None, content_type="application/x-www-form-urlencoded"):
    request = urllib.request.Request(url, data=body, headers={"content-type": content_type})
    return urllib.request.urlopen(request, timeout=60)


def metrics(client):
    """The unlabelled samples of a server's /metrics."""
    with fetch(f"http://{client}/metrics") as answer:
        text = answer.read().decode()
    return {name: float(value) for name, value in re.findall(r"^(\w+) (\S+)$", text, re.MULTILINE)}


def free_addresses(count, taken=()):
    """Loopback addresses that are free now; held open together, so that they differ."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count + len(taken))]
        for each in sockets:
            each.bind(("127.0.0.1", 0))
        addresses = [f"127.0.0.1:{each.getsockname()[1]}" for each in sockets]
    return [address for address in addresses if address not in taken][:count]


# --- binaries -----------------------------------------------------------------------------------


def build_kuberaft():
    if named := os.environ.get("KUBERAFT"):
        return Path(named)
    progress("building kuberaft (release)")
    command = ["cargo", "build", "--release", "--locked", "--message-format=json-render-diagnostics"]
    try:
        built = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True)
    except subprocess.CalledProcessError as error:
        raise Failed("kuberaft does not build") from error
    for line in reversed(built.stdout.splitlines()):
        message = json.loads(line)
        if message.get("executable") and message["target"]["name"] == "kuberaft":
            return Path(message["executable"])
    raise Failed("cargo built no binary called kuberaft")


def build_etcd():
    """The release that bench/etcd/go.mod names, built once and kept in the user's cache; or the one that ETCD names."""
    try:
        built = subprocess.run([ROOT / "scripts" / "etcd"], check=True, stdout=subprocess.PIPE, text=True)
    except subprocess.CalledProcessError as error:
        raise Failed("etcd does not build; a built one can be named with ETCD=/path/to/etcd") from error
    return Path(built.stdout.strip())


def version(binary):
    """What the binary says its version is: `etcd Version: 3.7.3`, `kuberaft 0.1.0`."""
    try:
        output = subprocess.run([str(binary), "--version"], capture_output=True, text=True, check=True).stdout
        return re.match(r"(?:etcd Version:|kuberaft) (\S+)", output)[1]
    except (OSError, subprocess.CalledProcessError, TypeError) as error:
        raise Failed(f"{binary} does not tell its version: {error}") from error


def cpu_model():
    found = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return found[1] if found else os.uname().machine


def file_system(folder):
    """The type of the file system that holds `folder`."""
    folder, best = os.path.realpath(folder), ("", "unknown file system")
    for line in Path("/proc/mounts").read_text().splitlines():
        _, point, kind = line.split()[:3]
        if os.path.commonpath([folder, point]) == point and len(point) >= len(best[0]):
            best = (point, kind)
    return best[1]


# --- what the scripts share ---------------------------------------------------------------------


def alternating(rounds, sides):
    """Each side once in each round. The first one meets the machine in another state, so they take turns."""
    for number in range(rounds):
        yield from sides if number % 2 == 0 else sides[::-1]


def spread(ratios):
    """The median, with the least and the most."""
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"


def cost(ratios: list[float]) -> str:
    """Like `spread`, but gives no median if the rounds disagree on which side is faster."""
    if min(ratios) <= 1 <= max(ratios):
        return f"no measurable cost ({min(ratios):.2f}–{max(ratios):.2f})"
    return spread(ratios)


def machine(folder):
    return f"{os.cpu_count()} cores, {cpu_model()}, Linux {os.uname().release.split('-')[0]}, {file_system(folder)}"


def write_page(name, lines):
    page = ROOT / "docs" / "measured" / name
    page.write_text("\n".join([*lines, ""]))
    progress(f"written to {page.relative_to(ROOT)}")


def positive(text):
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"'{text}' is not a whole number above zero")
    return int(text)


def argument_parser(description, has_rounds=True):
    epilog = "Environment: KUBERAFT names a built kuberaft, ETCD a built etcd. Leave the machine alone meanwhile."
    parser = argparse.ArgumentParser(description=description, epilog=epilog)
    if has_rounds:
        parser.add_argument("--rounds", type=positive, default=5, help="alternating rounds (5)")
    parser.add_argument("--dir", default=os.environ.get("TMPDIR") or "/var/tmp",
                        help="where fresh data is put; a real disk, not tmpfs (TMPDIR or /var/tmp)")  # fmt: skip
    return parser


def run(parser, measure):
    """Calls `measure` with the options, and turns its failure into a message."""
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, interrupted)
    try:
        if file_system(options.dir) in ("tmpfs", "ramfs"):
            raise Failed(f"{options.dir} is in memory, where a flush costs nothing; name a disk with --dir")
        measure(options)
    except (Failed, DevError) as error:
        sys.exit(f"bench/{parser.prog}: {error}")
    except KeyboardInterrupt:
        sys.exit(f"bench/{parser.prog}: interrupted; all servers stopped")


def interrupted(_signal, _frame):
    raise KeyboardInterrupt


@contextlib.contextmanager
def uninterrupted():
    """Keeps Ctrl-C and SIGTERM waiting, so that cleaning up is not left half done."""
    waiting = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT, signal.SIGTERM])
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, waiting)
