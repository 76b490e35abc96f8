"""Free loopback ports, and HTTP requests that bypass any proxy."""

import base64
import contextlib
import http.client
import json
import random
import re
import socket
import sys
import urllib.request
from collections import deque
from typing import Any, NamedTuple

from .wait import until

NO_RESPONSE = (OSError, http.client.HTTPException)
_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# Only Linux lets a server listen on a port to which another socket is bound.
_reserved: deque[socket.socket] = deque(maxlen=128 if sys.platform == "linux" else 0)


def free_ports(count: int) -> range:
    """Returns consecutive ports below those of outgoing connections. The latest ones stay reserved against other suites."""

    def reserve() -> range:
        first = random.randrange(10_000, 30_000)
        for port in range(first, first + count):
            holder = socket.socket()
            holder.bind(("127.0.0.1", port))
            # Set after the bind, it lets a server share the port, but not another caller of this function.
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            _reserved.append(holder)
        return range(first, first + count)

    return until("ports are free", reserve, retry=(OSError,)) if count else range(0)


def free_addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{port}" for port in free_ports(count)]


class Response(NamedTuple):
    # 0 if there was no response.
    status: int
    body: bytes

    def json(self) -> dict[str, Any]:
        document: dict[str, Any] = json.loads(self.body) if self.body.startswith(b"{") else {}
        return document


def request(address: str, method: str, path: str, body: bytes | None = None, headers: dict[str, str] | None = None,
            timeout_s: float = 30) -> Response:
    """Sends a request that may fail."""
    with contextlib.suppress(*NO_RESPONSE), contextlib.closing(http.client.HTTPConnection(address, timeout=timeout_s)) as link:
        link.request(method, path, body, headers or {})
        response = link.getresponse()
        return Response(response.status, response.read())
    return Response(0, b"")


def fetch(url: str, body: bytes | None = None, content_type: str = "application/x-www-form-urlencoded") -> Any:
    """Sends a request that must succeed, and returns the response as a stream."""
    return _opener.open(urllib.request.Request(url, body, {"content-type": content_type}), timeout=60)


def etcd_json(**fields: object) -> bytes:
    """Encodes a request of the etcd v3 API, with bytes as Base64."""
    return json.dumps(fields, default=lambda data: base64.b64encode(data).decode()).encode()


def call(client: str, path: str, **fields: object) -> Any:
    """Calls the etcd v3 API as JSON."""
    with fetch(f"http://{client}/v3/{path}", etcd_json(**fields)) as response:
        return json.load(response)


def metrics(address: str) -> dict[str, float]:
    """Returns the samples of a server's /metrics. A name includes its labels."""
    with fetch(f"http://{address}/metrics") as response:
        return {name: float(value) for name, value in re.findall(r"^(\w.*) (\S+)$", response.read().decode(), re.MULTILINE)}


def labelled(address: str, name: str) -> list[tuple[dict[str, str], float]]:
    """Returns the labels and the value of each sample of one metric."""
    samples = metrics(address).items()
    return [(dict(re.findall(r'(\w+)="([^"]*)"', sample)), value) for sample, value in samples if sample.startswith(name + "{")]
