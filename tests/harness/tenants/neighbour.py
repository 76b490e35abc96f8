"""What the other tenant and root do next to a load. Nothing is retried."""

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator

from .node import MIB, NEIGHBOUR, PASSWORD, PATIENCE_SECONDS, Node
from .protocols import GATEWAY, GRPC, H2C, HTTP1, WEBSOCKET, Grpc, Protocol, basic, bearer
from .wire import CLOSED, Connection, Exchange, Refused, Request, call

PROTOCOLS = (HTTP1, H2C, GRPC, GATEWAY)


class Wrong(Exception):
    """A response is successful, but not what was asked for."""


async def read_until(exchange: Exchange, wanted: bytes) -> None:
    received = b""
    while wanted not in received:
        if not (piece := await exchange.read()):
            raise Wrong(f"the stream ended with {received[-300:]!r}")
        received += piece


class Session:
    """The other tenant on one connection."""

    def __init__(self, protocol: Protocol, connection: Connection, revisions: list[int]) -> None:
        self.api, self.connection, self.revisions = protocol.api, connection, revisions
        self.key, self.value, self.lease = f"{NEIGHBOUR}/{protocol.name}", b"", 0
        self.credentials: dict[str, str] = {}

    async def call(self, request: Request) -> bytes:
        return await call(self.connection, request.having(self.credentials))

    async def log_in(self) -> None:
        self.credentials = bearer(self.api.token(await self.call(self.api.login(NEIGHBOUR, PASSWORD))))

    async def write(self, size: int = 128) -> None:
        self.value = secrets.token_urlsafe(size)[:size].encode()
        self.revisions.append(self.api.revision(await self.call(self.api.put(self.key, self.value))))

    async def read(self) -> None:
        if self.api.shown(self.value) not in await self.call(self.api.get(self.key)):
            raise Wrong("the response lacks the value")

    async def grant(self) -> None:
        self.lease = self.api.lease(await self.call(self.api.grant()))

    async def renew(self) -> None:
        if self.api.ttl(await self.call(self.api.renew(self.lease))) <= 0:
            raise Wrong("the lease has expired")

    async def watch(self, protocol: Protocol, port: int) -> None:
        with contextlib.closing(await protocol.connect(port)) as connection:
            watch = await connection.open(self.api.watch(self.key).having(self.credentials))
            await watch.accepted()
            if isinstance(self.api, Grpc):
                # etcd's API confirms a watcher in its first message, or cancels it there.
                first = await watch.read()
                if reason := self.api.field(first, (6, "cancel_reason")):
                    raise Refused("cancelled", reason)
            await self.write()
            await read_until(watch, self.api.shown(self.value))


class Neighbour:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.failures: list[str] = []
        self.revisions: list[int] = []
        self.doing = ""
        self.has_hung = False

    @contextlib.asynccontextmanager
    async def connected(self, who: str, protocol: Protocol, port: int) -> AsyncIterator[Connection]:
        """A new connection. The first failure on it is recorded, and ends the block."""
        with contextlib.closing(await protocol.connect(port)) as connection:
            try:
                async with asyncio.timeout(PATIENCE_SECONDS):
                    yield connection
            except (Refused, Wrong, TimeoutError, *CLOSED) as error:
                self.has_hung |= isinstance(error, TimeoutError)
                self.failures.append(f"{who} cannot {self.doing} over {protocol.name}: {error!r:.400}")

    async def use(self, protocol: Protocol, port: int) -> None:
        async with self.connected("the other tenant", protocol, port) as connection:
            session = Session(protocol, connection, self.revisions)
            steps = {"log in": session.log_in, "write": session.write, "read": session.read,
                     "write 1 MiB": lambda: session.write(MIB), "read 1 MiB": session.read,
                     "watch": lambda: session.watch(protocol, port), "grant a lease": session.grant, "renew": session.renew}
            if protocol is GATEWAY:
                steps["watch by WebSocket"] = lambda: session.watch(WEBSOCKET, port)
            for name, step in steps.items():
                self.doing = name
                await step()

    async def back_up(self, port: int) -> None:
        self.doing = "take a backup"
        async with self.connected("root", HTTP1, port) as connection:
            if not await call(connection, HTTP1.api.snapshot().having(basic("root", PASSWORD))):
                raise Wrong("the backup is empty")

    def visit(self) -> None:
        """Does everything once, with each protocol at each port. Stops at a hang, so that a failing case ends soon."""
        for port in self.node.ports:
            for protocol in PROTOCOLS:
                asyncio.run(self.use(protocol, port))
                if self.has_hung:
                    return
            asyncio.run(self.back_up(port))

    def write_once(self) -> bytes:
        """Sends a write that always has the same Idempotency-Key, and returns the response."""
        headers = basic(NEIGHBOUR, PASSWORD) | {"idempotency-key": "once"}
        return self.node.call(HTTP1.api.put(f"{NEIGHBOUR}/once", b"v").having(headers))

    async def latencies(self, seconds: float) -> list[float]:
        """Times small writes, reads and renewals, one at a time, with each protocol for its part of `seconds`."""
        found = []
        for protocol in PROTOCOLS:
            async with self.connected("the other tenant", protocol, self.node.ports[0]) as connection:
                session = Session(protocol, connection, self.revisions)
                self.doing = "log in and grant a lease"
                await session.log_in()
                await session.grant()
                end = time.monotonic() + seconds / len(PROTOCOLS)
                while time.monotonic() < end:
                    for step in (session.write, session.read, session.renew):
                        self.doing, began = step.__name__, time.monotonic()
                        await step()
                        found.append(time.monotonic() - began)
        return found
