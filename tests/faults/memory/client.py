"""Requests that are as large as the limits allow, and clients that do not read their responses."""

import asyncio
import contextlib
from collections.abc import Iterable, Iterator

from harness.tenants import wire
from harness.tenants.protocols import GRPC, HTTP1, Message, Protocol, protobuf
from harness.tenants.wire import Exchange, Refused, Request

# How a request can end when a member refuses it, sheds load or restarts.
FAILURES = (Refused, OSError, EOFError, TimeoutError)
TXN_OPS = 128
REQUEST_BYTES = 1 << 20
GRPC_HEADERS = {"content-type": "application/grpc", "te": "trailers"}


def grpc(method: str, message: Message | bytes, is_open: bool = False) -> Request:
    body = message if isinstance(message, bytes) else protobuf(message)
    path = method if method.startswith("/") else f"/etcdserverpb.{method}"
    return Request("POST", path, GRPC_HEADERS, len(body).to_bytes(5) + body, is_open)


def get(target: str) -> Request:
    return Request("GET", target, {})


def span(prefix: bytes) -> Message:
    return [(1, "key", prefix), (2, "range_end", prefix[:-1] + bytes([prefix[-1] + 1]))]


def watch(prefix: bytes, *more: tuple[int, str, int]) -> Request:
    return grpc("Watch/Watch", [(1, "create_request", [*span(prefix), (6, "prev_kv", 1), *more])], is_open=True)


def grant(lease: int, seconds: int = 3600) -> Request:
    return grpc("Lease/LeaseGrant", [(1, "TTL", seconds), (2, "ID", lease)])


def permit(role: str, number: int) -> Request:
    permission = [(2, "key", b"/tenants/%06d/" % number), (3, "range_end", b"/tenants/%06d0" % number)]
    return grpc("Auth/RoleGrantPermission", [(1, "name", role), (2, "perm", permission)])


def campaign(name: str, lease: int, value: bytes) -> Request:
    return grpc("/v3electionpb.Election/Campaign", [(1, "name", name), (2, "lease", lease), (3, "value", value)])


def puts(prefix: bytes, key_bytes: int, fields: Message, count: int = 1 << 40) -> Iterator[Request]:
    """Transactions that put numbered keys. `fields` are the other fields of each put, and must have no percent sign."""
    digits = key_bytes - len(prefix)
    first = prefix + b"0" * digits
    operation = protobuf([(2, "success", [(2, "request_put", [(1, "key", first), *fields])])])
    # Python encodes a million keys quickly enough only by formatting.
    pattern = operation.replace(b"%", b"%%").replace(first, prefix + b"%%0%dd" % digits, 1)
    batch = min(TXN_OPS, REQUEST_BYTES // len(operation))
    for start in range(0, count, batch):
        yield grpc("KV/Txn", b"".join([pattern % number for number in range(start, min(start + batch, count))]))


def value(size: int) -> Message:
    return [(2, "value", b"v" * size)]


class Client:
    """Its connections stay open until it is closed."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.connections: list[wire.Connection] = []

    async def connect(self, protocol: Protocol = GRPC, reads: bool = True) -> wire.Connection:
        self.connections.append(connection := await protocol.connect(self.port, reads))
        return connection

    async def call(self, request: Request) -> bytes:
        with contextlib.closing(await (GRPC if "te" in request.headers else HTTP1).connect(self.port)) as connection:
            return await wire.call(connection, request)

    async def send(self, requests: Iterable[Request], width: int = 8) -> int:
        """Sends so many at a time, until the store is full. Returns how many have succeeded."""
        connection, rest, succeeded = await self.connect(), iter(requests), 0

        async def work() -> None:
            nonlocal succeeded
            for request in rest:
                try:
                    await wire.call(connection, request)
                    succeeded += 1
                except Refused as refusal:
                    if "space exceeded" in refusal.args[1]:
                        return

        await asyncio.gather(*(work() for _ in range(width)))
        return succeeded

    async def stall(self, request: Request, count: int, protocol: Protocol) -> list[Exchange]:
        """Opens calls, each on its own connection, which take the first 64 KiB of their responses and no more."""
        exchanges = []
        for _ in range(count):
            connection = await self.connect(protocol, reads=False)
            exchanges.append(exchange := await connection.open(request))
            if isinstance(exchange, wire.Stream):
                widen(exchange, wire.DEFAULT_WINDOW)
        return exchanges

    def close(self) -> None:
        for connection in self.connections:
            connection.close()


def widen(stream: wire.Stream, size: int) -> None:
    stream.connection.write(wire.WINDOW_UPDATE, 0, stream.number, size.to_bytes(4))
