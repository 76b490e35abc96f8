"""For each resource of docs/limits.md, the ways in which one client takes all that it can."""

import asyncio
import contextlib
import os
import uuid
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from .crowd import Crowd
from .node import GREEDY, GREEDY_ROOT, KIB, MIB, Node
from .protocols import GATEWAY, GATEWAY_H2C, GRPC, H2C, HTTP1, WEBSOCKET, Protocol, basic, post
from .wire import Connection, Exchange, Refused, Request, call, head

HTTP = (HTTP1, H2C)
UNARY = (*HTTP, GRPC, GATEWAY)
MULTIPLEXED = (H2C, GRPC, GATEWAY_H2C)
JSON_STREAMING = (GATEWAY, WEBSOCKET)
STREAMING = (GRPC, *JSON_STREAMING)
ANONYMOUS = "anonymous"
KEY, SMALL_KEY, LARGE, ROWS = (f"{GREEDY}/{name}" for name in ("key", "small", "large/", "rows/"))
LONG_KEY = KEY.ljust(4 * KIB, "k")


class Load(NamedTuple):
    resource: str
    run: Callable[[Crowd], Awaitable[None]]
    protocols: tuple[Protocol, ...]
    # The first of them can take the resource. The others are expected to be refused.
    users: tuple[str, ...] = (GREEDY, ANONYMOUS)
    # Whether a client without credentials can take it too.
    is_public: bool = False
    # Resources that may run out before this one.
    or_fills: tuple[str, ...] = ()
    # Where no metric shows that the resource is full: how often the load must have had one of these outcomes.
    until: tuple[int, tuple[str, ...]] | None = None
    # Where the node makes the load wait short of the limit: the fraction of it above which a use that stops growing is full.
    stalls_above: float | None = None
    prepare: Callable[[Node], object] | None = None
    # Runs once the node has accepted the load.
    trigger: Callable[[Node], None] | None = None
    # Left to --long and its release build: the whole load, or the protocols on which a debug build needs tens of seconds.
    is_long: bool = False
    slow: tuple[Protocol, ...] = ()

    @property
    def name(self) -> str:
        return f"{self.resource}/{self.run.__name__}"


# In the order in which they start when they all run at once: a load comes before those that would keep it out.
LOADS: list[Load] = []


def load(resource: str, protocols: tuple[Protocol, ...], **options):
    def register(run):
        LOADS.append(Load(resource, run, protocols, **options))
        return run

    return register


def unique() -> str:
    return uuid.uuid4().hex


def put_small(node: Node) -> None:
    node.put(SMALL_KEY, 15 * KIB)


def change_small(node: Node) -> None:
    for _ in range(20):
        put_small(node)


def change_translated(node: Node) -> None:
    """Only a message above 16 KiB is charged as a translation."""
    for _ in range(8):
        node.put(SMALL_KEY, 64 * KIB)


def put_large(node: Node) -> int:
    return max(node.put(f"{LARGE}{number}", 500 * KIB) for number in range(4))


def put_rows(node: Node) -> None:
    for batch in range(20):
        node.call(HTTP1.api.put_all([f"{ROWS}{batch}-{number}" for number in range(128)]), GREEDY_ROOT)


def overwrite_long_keys(node: Node) -> None:
    """Makes several times as much history as a small memory quota keeps."""
    # With HTTP/1.1, a watcher falls behind only once the kernel's buffers are full.
    for _ in range(32):
        node.put(LONG_KEY, 256 * KIB)
    keys = [LONG_KEY, *(f"{LONG_KEY[:-3]}{number:03}" for number in range(99))]
    for _ in range(80):
        node.call(HTTP1.api.put_all(keys), GREEDY_ROOT)


def unfinished(crowd: Crowd, request: Request, sent: int) -> Request:
    """Announces the whole body, and sends its beginning."""
    announced = {} if crowd.protocol is GRPC else {"content-length": str(len(request.body))}
    return request.having(announced)._replace(body=request.body[:sent], is_open=True)


def upload(crowd: Crowd) -> Request:
    return crowd.api.put(KEY, os.urandom(MIB))


def sending(data: bytes, pause: float = 0) -> Callable[[Exchange], Awaitable[None]]:
    async def feed(exchange: Exchange) -> None:
        while True:
            await exchange.send(data)
            await asyncio.sleep(pause)

    return feed


async def send_messages(crowd: Crowd, count: int, request: Request, *, reads: bool, body_bytes: int) -> None:
    """Repeats the message of a streaming call: without end, or for `body_bytes` in the body of a POST to the gateway."""
    if crowd.protocol in (GRPC, WEBSOCKET):
        batch = request.body * (16 * KIB // len(request.body))
        await crowd.hold(count, request._replace(is_open=True), reads=reads, feed=sending(batch))
    else:
        await crowd.hold(count, request._replace(body=request.body * (body_bytes // len(request.body))), reads=reads)


@load("keys", UNARY, until=(1, ("403", "429", "grpc-8")))
async def values(crowd: Crowd) -> None:
    await crowd.repeat(4, lambda: crowd.api.put(f"{GREEDY}/quota/{unique()}", os.urandom(64 * KIB)))


@load("leases", UNARY, until=(1, ("403", "429", "503", "grpc-8")), slow=(H2C, GATEWAY))
async def grants(crowd: Crowd) -> None:
    await crowd.repeat(128, crowd.api.grant)


# Each outcome counts as 0.9 MB, so these are more than all users together may keep.
@load("outcomes", HTTP, until=(80, ("ok", "429")), slow=(H2C,))
async def nested(crowd: Crowd) -> None:
    request = post("/v1/txn", {"then": [{"txn": {"then": [{"txn": {"then": [{"txn": {}}] * 16}}] * 16}}] * 17})
    await crowd.repeat(2, lambda: request.having({"idempotency-key": unique()}))


@load("outcomes", HTTP, until=(101_000, ("ok", "429")), is_long=True)
async def many(crowd: Crowd) -> None:
    await crowd.repeat(64, lambda: crowd.api.put(KEY, b"v").having({"idempotency-key": unique()}))


@load("watchers", (GRPC, WEBSOCKET), slow=(WEBSOCKET,))
async def long_keys(crowd: Crowd) -> None:
    await send_messages(crowd, 6, crowd.api.watch(KEY.ljust(4 * KIB, "k")), reads=True, body_bytes=0)


# A call of the gateway is charged for its body until it ends, and that has all the keys once more.
@load("watchers", (GATEWAY,), or_fills=("streams",), slow=(GATEWAY,))
async def long_bodies(crowd: Crowd) -> None:
    await send_messages(crowd, 200, crowd.api.watch(KEY.ljust(4 * KIB, "k")), reads=True, body_bytes=MIB)


@load("watchers", STREAMING, is_long=True)
async def short_keys(crowd: Crowd) -> None:
    count = 200 if crowd.protocol is GATEWAY else 6
    await send_messages(crowd, count, crowd.api.watch(KEY), reads=True, body_bytes=256 * KIB)


@load("watchers", HTTP, or_fills=("streams", "connections", "stream_messages"))
async def one_per_stream(crowd: Crowd) -> None:
    await crowd.hold(stream_count(crowd), crowd.api.watch(KEY.ljust(4 * KIB, "k")), reads=True)


@load("snapshots", (*UNARY, WEBSOCKET), users=(GREEDY_ROOT, GREEDY, ANONYMOUS), prepare=put_large)
async def unread_backups(crowd: Crowd) -> None:
    await crowd.hold(8, crowd.api.snapshot())


@load("compacted_rows", HTTP, trigger=overwrite_long_keys)
async def unread_history(crowd: Crowd) -> None:
    await crowd.hold(4, crowd.api.watch(LONG_KEY))


@load("translations", (GATEWAY, GATEWAY_H2C), stalls_above=0.5, prepare=put_large)
async def unread_json(crowd: Crowd) -> None:
    await crowd.hold(16 * crowd.budgets.answer // MIB, crowd.api.get_prefix(LARGE))


@load("responses", (*HTTP, GRPC), prepare=put_large)
async def unread_lists(crowd: Crowd) -> None:
    await crowd.hold(16 * crowd.budgets.answer // MIB, crowd.api.get_prefix(LARGE))


@load("long_reads", UNARY, prepare=put_rows)
async def scans(crowd: Crowd) -> None:
    request = crowd.api.scan(ROWS)
    await crowd.repeat(128, lambda: request)


@load("disk_reads", UNARY, until=(200, ("ok",)), prepare=put_small)
async def cold_values(crowd: Crowd) -> None:
    await crowd.repeat(64, lambda: crowd.api.get(SMALL_KEY))


@load("renewals", (GRPC,))
async def batches(crowd: Crowd) -> None:
    await send_messages(crowd, 200, crowd.api.renew(crowd.lease), reads=True, body_bytes=0)


@load("renewals", JSON_STREAMING, until=(32, ("ok",)), slow=JSON_STREAMING)
async def json_batches(crowd: Crowd) -> None:
    await send_messages(crowd, 32, crowd.api.renew(crowd.lease), reads=True, body_bytes=16 * KIB)


# With one renewal in a request, the queue has more places than a client has streams.
@load("renewals", HTTP, until=(1000, ("ok",)))
async def single(crowd: Crowd) -> None:
    await crowd.repeat(200, lambda: crowd.api.renew(crowd.lease))


def guess(crowd: Crowd, user: str, attempt: int) -> Request:
    """A wrong password: in a login, and in the HTTP API every other time as Basic credentials."""
    if crowd.protocol in HTTP and attempt % 2:
        return crowd.api.get(KEY).having(basic(user, unique()))
    return crowd.api.login(user, unique()).having(crowd.credentials)


async def guess_passwords(crowd: Crowd, user: Callable[[], str]) -> None:
    """Half of the clients wait for the result, and the others hang up."""

    async def job(member: int) -> None:
        async with crowd.connection(member, reads=True) as connection:
            with contextlib.closing(await connection.open(guess(crowd, user(), member))) as exchange:
                await (exchange.accepted() if member % 4 < 2 else asyncio.sleep(0.005))

    await crowd.run(256, job)


@load("password_checks", UNARY, is_public=True, or_fills=("connections", "streams"))
async def own_name(crowd: Crowd) -> None:
    await guess_passwords(crowd, lambda: GREEDY)


@load("password_checks", UNARY, is_public=True, or_fills=("connections", "streams"))
async def unknown_names(crowd: Crowd) -> None:
    await guess_passwords(crowd, unique)


@load("event_streams", (*HTTP, WEBSOCKET), is_public=True, or_fills=("connections", "streams"))
async def events(crowd: Crowd) -> None:
    if crowd.protocol is WEBSOCKET:
        await crowd.hold(1500, crowd.api.watch(KEY), reads=True)
    else:
        await asyncio.gather(crowd.hold(1400, Request("GET", "/v1/events", {}), reads=True),
                             crowd.hold(100, Request("GET", "/v1/cluster/events", {}), reads=True))


@load("audit_queue", UNARY)
async def long_lines(crowd: Crowd) -> None:
    request = crowd.api.put_all([f"{GREEDY}/audit/{number}".ljust(256, "k") for number in range(128)])
    await crowd.repeat(8, lambda: request, records_writes=True)


@load("audit_queue", UNARY, users=(ANONYMOUS,), stalls_above=0.1, slow=(H2C, GRPC, GATEWAY))
async def refusals(crowd: Crowd) -> None:
    request = crowd.api.put(KEY.ljust(KIB, "k"), b"")

    async def job(member: int) -> None:
        async with crowd.connection(member, reads=True) as connection:
            while True:
                with contextlib.suppress(Refused):
                    await call(connection, request)

    await crowd.run(16, job)


@load("request_bodies", UNARY)
async def announced(crowd: Crowd) -> None:
    # A gRPC call reserves nothing for its first 64 KiB.
    sent = 65 * KIB if crowd.protocol is GRPC else 0
    await crowd.hold(4 * crowd.budgets.request // MIB, unfinished(crowd, upload(crowd), sent), reads=True)


@load("request_bodies", UNARY)
async def trickled(crowd: Crowd) -> None:
    request = unfinished(crowd, upload(crowd), 512 * KIB)
    await crowd.hold(4 * crowd.budgets.request // MIB, request, reads=True, feed=sending(b"v" * 8 * KIB, pause=0.5))


# The one body that a node must read before it knows the client.
@load("request_bodies", UNARY, users=(ANONYMOUS,), until=(0, ()))
async def logins(crowd: Crowd) -> None:
    requests = [unfinished(crowd, crowd.api.login(GREEDY, "p" * size), 20) for size in (72, 2 * KIB, 15 * KIB, MIB)]
    await asyncio.gather(*(crowd.hold(64, request, reads=True) for request in requests))


def stream_count(crowd: Crowd) -> int:
    """More quiet streams than a client can have."""
    budgets = crowd.budgets
    return budgets.ports * budgets.stream // (4 * KIB) if crowd.protocol.is_multiplexed else budgets.connections * 3 // 2


# Over HTTP/1, TCP stops these three before a client's connections can fill the budget.
@load("stream_messages", STREAMING, stalls_above=0, slow=JSON_STREAMING)
async def unread_renewals(crowd: Crowd) -> None:
    count = crowd.budgets.stream // (8 * KIB if crowd.protocol is GRPC else 128 * KIB)
    await send_messages(crowd, count, crowd.api.renew(crowd.lease), reads=False, body_bytes=256 * KIB)


@load("stream_messages", STREAMING, stalls_above=0, slow=JSON_STREAMING)
async def unread_progress(crowd: Crowd) -> None:
    count = crowd.budgets.stream // (8 * KIB if crowd.protocol is GRPC else 128 * KIB)
    await send_messages(crowd, count, crowd.api.progress(), reads=False, body_bytes=256 * KIB)


@load("translations", (WEBSOCKET,), stalls_above=0.5, trigger=change_translated)
async def unread_messages(crowd: Crowd) -> None:
    """A WebSocket has no buffer of its own, and sends each message from its translation."""
    # Without credentials a socket gets no events, so that load opens sockets until it is refused.
    await crowd.hold(stream_count(crowd) // (3 if crowd.credentials else 1), crowd.api.watch(SMALL_KEY))


@load("stream_messages", UNARY, stalls_above=0, trigger=change_small)
async def unread_events(crowd: Crowd) -> None:
    await crowd.hold(stream_count(crowd) // 3, crowd.api.watch(SMALL_KEY))


@load("stream_messages", (H2C, GRPC), stalls_above=0, trigger=change_small)
async def unread_sockets(crowd: Crowd) -> None:
    """The streams have wide windows, and it is the socket that is not read."""
    request = crowd.api.watch(SMALL_KEY).having(crowd.credentials)

    async def job(member: int) -> None:
        async with crowd.connection(member, reads=True, is_own=True) as connection:
            for watch in [await connection.open(request) for _ in range(200)]:
                await watch.accepted()
            connection.writer.transport.pause_reading()
            crowd.outcomes["ok"] += 1
            await connection.receiving

    await crowd.run(stream_count(crowd) // 500, job)


@load("stream_messages", (H2C,), is_public=True, or_fills=("responses", "streams"))
async def unread_metrics(crowd: Crowd) -> None:
    await crowd.hold(stream_count(crowd), Request("GET", "/metrics", {}))


@load("stream_messages", MULTIPLEXED, or_fills=("responses", "translations", "streams"), prepare=put_small)
async def small_responses(crowd: Crowd) -> None:
    await crowd.hold(2 * stream_count(crowd), crowd.api.get(SMALL_KEY))


@load("stream_messages", (HTTP1,), is_public=True)
async def long_heads(crowd: Crowd) -> None:
    request = crowd.api.put(KEY, b"").having(crowd.credentials)
    long_head = head(request.having({"x-padding": "p" * 120 * KIB}))[:-4]

    async def job(member: int) -> None:
        async with crowd.connection(member, reads=True) as connection:
            if crowd.credentials:
                await identify(crowd, connection)
            await connection.send(long_head)
            await connection.accepted()

    await crowd.run(crowd.budgets.connections * 9 // 10, job)


@load("streams", MULTIPLEXED, or_fills=("stream_messages",))
async def long_headers(crowd: Crowd) -> None:
    await crowd.hold(stream_count(crowd) // 8, crowd.api.watch(KEY).having({"x-padding": "p" * 60 * KIB}), reads=True)


@load("streams", MULTIPLEXED, or_fills=("stream_messages",))
async def queued_bodies(crowd: Crowd) -> None:
    await crowd.hold(stream_count(crowd) // 8, unfinished(crowd, upload(crowd), 128 * KIB), reads=True)


@load("watch_streams", (*UNARY, WEBSOCKET), or_fills=("streams", "connections", "event_streams"))
async def quiet(crowd: Crowd) -> None:
    await crowd.hold(max(stream_count(crowd), 1200 if crowd.protocol is WEBSOCKET else 0), crowd.api.watch(KEY), reads=True)


async def identify(crowd: Crowd, connection: Connection) -> None:
    """Makes a request, so that the connection is the user's."""
    await call(connection, crowd.api.get_prefix(f"{GREEDY}/none/").having(crowd.credentials))


@load("connections", UNARY, is_public=True)
async def idle(crowd: Crowd) -> None:
    async def job(member: int) -> None:
        async with crowd.connection(member, reads=True, is_own=True) as connection:
            if crowd.credentials:
                await identify(crowd, connection)
            await (connection.receiving if crowd.protocol.is_multiplexed else connection.accepted())

    await crowd.run(crowd.budgets.connections * 3 // 2, job)


# Without multiplexing, `watch_streams/quiet` is the same load.
@load("connections", (H2C, GRPC))
async def watching(crowd: Crowd) -> None:
    await crowd.hold(crowd.budgets.connections * 3 // 2, crowd.api.watch(KEY), reads=True, is_own=True)


@load("connections", UNARY, is_public=True)
async def half_sent(crowd: Crowd) -> None:
    request = crowd.api.put(KEY, b"v" * 100) if crowd.credentials else crowd.api.login(GREEDY, "wrong")
    await crowd.hold(crowd.budgets.connections * 3 // 2, unfinished(crowd, request, 8), reads=True, is_own=True)
