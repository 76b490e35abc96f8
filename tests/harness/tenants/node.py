"""A node with two tenants and two administrators, and what it reports about its limits."""

import contextlib
import http.client
import json
import os
import re
import subprocess
import tempfile
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from ..cluster import Dev
from ..net import free_ports
from ..process import memory_bytes
from .audit import AuditReader
from .protocols import HTTP1, bearer
from .wire import HOST, Refused, Request

KIB, MIB = 1 << 10, 1 << 20
PASSWORD = "sesame"
GREEDY, GREEDY_ROOT, NEIGHBOUR = "greedy", "greedy-root", "neighbour"
# Only tells a hang from a slow machine.
PATIENCE_SECONDS = 60


class Budgets(NamedTuple):
    request: int
    answer: int
    stream: int
    quota: int
    tenant_quota: int
    connections: int
    ports: int

    @property
    def descriptors(self) -> int:
        """The RLIMIT_NOFILE that gives clients these connections; see docs/troubleshooting.md."""
        return 128 + self.connections * 8 // 5


SMALL = Budgets(8 * MIB, 8 * MIB, 8 * MIB, quota=64 * MIB, tenant_quota=4 * MIB, connections=400, ports=1)
# Those of a member with the chart's memory limit.
CHART = Budgets(16 * MIB, 32 * MIB, 128 * MIB, quota=256 * MIB, tenant_quota=192 * MIB, connections=10_000, ports=2)


class Node:
    def __init__(self, dev: Dev, budgets: Budgets, etcd_ports: list[int], audit: AuditReader | None) -> None:
        described = dev.nodes[0]
        self.budgets, self.audit, self.pid = budgets, audit, described["pid"]
        client_port, self.ops_port = (int(described[name].rpartition(":")[2]) for name in ("client_addr", "ops_addr"))
        self.ports: list[int] = [client_port, *etcd_ports]
        self.tokens: dict[str, str] = {}
        self.lease = 0

    def call(self, request: Request, user: str | None = None, port: int | None = None) -> bytes:
        with contextlib.closing(http.client.HTTPConnection(HOST, port or self.ports[0], timeout=PATIENCE_SECONDS)) as connection:
            headers = request.headers | (bearer(self.tokens[user]) if user else {})
            connection.request(request.method, request.path, request.body, headers)
            try:
                response = connection.getresponse()
            except TimeoutError:
                descriptors = len(list(Path(f"/proc/{self.pid}/fd").iterdir()))
                raise TimeoutError(f"no response to {request.path}; the node has {descriptors} of "
                                   f"{self.budgets.descriptors} file descriptors open") from None
            if response.status >= 300:
                raise Refused(str(response.status), f"{request.path}: {response.read().decode()}")
            return response.read()

    def declare_users(self, program: Path, folder: Path) -> None:
        roles = {"root": "root", GREEDY_ROOT: "root", GREEDY: GREEDY, NEIGHBOUR: NEIGHBOUR}
        (folder / "password").write_text(PASSWORD)
        (folder / "access.json").write_text(json.dumps({
            "enabled": True,
            "roles": [{"name": name, "permissions": [{"prefix": f"{name}/", "access": "readwrite"}]}
                      for name in (GREEDY, NEIGHBOUR)],
            "users": [{"name": name, "roles": [role], "passwordFile": "password"} for name, role in roles.items()],
            "quotas": [{"name": GREEDY, "prefix": f"{GREEDY}/quota/", "maxBytes": self.budgets.tenant_quota}]}))
        command = [program, "auth", "apply", folder / "access.json", f"--endpoints={HOST}:{self.ports[0]}"]
        subprocess.run(command, env={}, check=True, stdout=subprocess.DEVNULL)
        # The others first log in under load, so their passwords are not cached.
        for user in (GREEDY, GREEDY_ROOT):
            self.tokens[user] = HTTP1.api.token(self.call(HTTP1.api.login(user, PASSWORD)))
        self.lease = HTTP1.api.lease(self.call(HTTP1.api.grant(), GREEDY))

    def put(self, key: str, size: int) -> int:
        return HTTP1.api.revision(self.call(HTTP1.api.put(key, os.urandom(size)), GREEDY_ROOT))

    def limits(self) -> dict[str, Counter[str]]:
        """The `used`, `max`, `capacity` and `refusals_total` of each resource."""
        text = self.call(Request("GET", "/metrics", {}), port=self.ops_port).decode()
        found: dict[str, Counter[str]] = defaultdict(Counter)
        for figure, resource, value in re.findall(r'^kuberaft_limit_(\w+)\{.*resource="(\w+)".*\} (\S+)$', text, re.MULTILINE):
            found[resource][figure] += int(float(value))
        return dict(found)

    def memory(self, figure: str) -> int:
        return memory_bytes(self.pid, figure)


@contextlib.contextmanager
def running(program: Path, budgets: Budgets, resources: set[str], parent: str | None = None) -> Iterator[Node]:
    """Runs a node that is set up for loads on these resources."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kuberaft-tenants-", dir=parent)))
        if resources == {"leases"}:
            # The limit of leases follows the quota.
            budgets = budgets._replace(quota=2 * MIB)
        etcd_ports = list(free_ports(budgets.ports - 1))
        flags = [f"--request-memory={budgets.request}", f"--answer-memory={budgets.answer}", f"--stream-memory={budgets.stream}",
                 f"--quota-bytes={budgets.quota}", "--auth-token-ttl=1h", *(f"--etcd-addr={HOST}:{port}" for port in etcd_ports)]
        if resources == {"disk_reads"}:
            flags.append("--value-memory=0")
        if resources == {"compacted_rows"}:
            flags.append("--memory-quota-bytes=8MiB")
        if "password_checks" not in resources:
            flags.append("--bcrypt-cost=4")
        audit = None
        if "audit_queue" in resources:
            audit = stack.enter_context(contextlib.closing(AuditReader(folder / "audit")))
            flags += [f"--audit-log={audit.path}", "--audit-level=writes"]
        dev = stack.enter_context(Dev(program, folder / "data", 1, flags))
        dev.send("start", program=["sh", "-c", f'ulimit -n {budgets.descriptors} && exec "$@"', "sh", str(program)])
        dev.send("wait")
        node = Node(dev, budgets, etcd_ports, audit)
        node.declare_users(program, folder)
        yield node
