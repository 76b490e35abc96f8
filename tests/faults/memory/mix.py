"""A seeded mix of all kinds of requests, each near its limits, against three members."""

import asyncio
import contextlib
import itertools
import random
import time
from collections import Counter

from harness.tenants.protocols import GATEWAY, GRPC, H2C, HTTP1, post
from harness.tenants.wire import Request

from .client import FAILURES, Client, campaign, get, grant, grpc, permit, puts, span, value, watch
from .members import Members

# The bytes of a key and of its value.
SHAPES = [(16, 4), (16, 4), (60, 128), (60, 511), (4096, 0), (60, 512), (60, 4096)]
PREFIXES = [b"k/a", b"k/b"]
ALL = b"k/"
LEASE = 1
WORKERS = 5
STEP_SECONDS = 12


class Mix:
    def __init__(self, members: Members, seed: int) -> None:
        self.members, self.seed = members, seed
        self.shape = random.Random(seed).choice(SHAPES)
        self.leases = itertools.count(LEASE + 1)
        self.permissions = itertools.count()
        self.steps: Counter[str] = Counter()
        # Those who do not read stay until the end.
        self.lasting = [Client(port) for port in members.ports]

    async def fill(self, client: Client, rng: random.Random) -> None:
        key_bytes, value_bytes = self.shape if rng.random() < 0.7 else rng.choice(SHAPES)
        with contextlib.suppress(*FAILURES):
            await client.call(grant(LEASE))
        lease = [(3, "lease", LEASE)] if rng.random() < 0.3 else []
        await client.send(puts(rng.choice(PREFIXES), key_bytes, value(value_bytes) + lease))

    async def delete(self, client: Client, rng: random.Random) -> None:
        prefix = rng.choice([ALL, *PREFIXES])
        shown = [*span(prefix), (3, "prev_kv", True)]
        await client.call(rng.choice([
            Request("DELETE", f"/v1/kv?prefix={prefix.decode()}", {}), grpc("KV/DeleteRange", shown),
            GATEWAY.api.request("", "kv/deleterange", shown), grpc("Lease/LeaseRevoke", [(1, "ID", LEASE)]),
            Request("DELETE", "/v1/leases?empty", {})]))
        await self.fill(client, rng)

    async def compact(self, client: Client, _: random.Random) -> None:
        revision = GRPC.api.revision(await client.call(GRPC.api.get("none")))
        await client.call(grpc("KV/Compact", [(1, "revision", revision)]))

    async def leak_leases(self, client: Client, _: random.Random) -> None:
        await client.send((grant(lease) for lease in self.leases), width=128)

    async def grant_permissions(self, client: Client, _: random.Random) -> None:
        with contextlib.suppress(*FAILURES):
            await client.call(grpc("Auth/RoleAdd", [(1, "name", "reader")]))
        await client.send((permit("reader", next(self.permissions)) for _ in range(4_000)), width=64)

    async def copy_values(self, client: Client, _: random.Random) -> None:
        await client.send(puts(b"large/", 10, value(1_000_000), 16))
        await client.send([next(puts(b"large/", 10, [(5, "ignore_value", 1)], 16))] * 30, width=30)

    async def keep_outcomes(self, client: Client, rng: random.Random) -> None:
        nested = post("/v1/txn", {"then": [{"put": {"key": "x", "value": ""}}, *[{"txn": {"then": [{"txn": {}}] * 50}}] * 60]})
        for _ in range(80):
            await client.call(nested.having({"idempotency-key": f"{rng.getrandbits(64):x}"}))

    async def scan(self, client: Client, rng: random.Random) -> None:
        whole = [(1, "request_range", span(ALL))]
        request = rng.choice([
            grpc("KV/Range", [*span(ALL), (5, "sort_order", 2), (6, "sort_target", rng.randrange(5))]),
            grpc("KV/Txn", [(2, "success", (whole, [(3, "request_delete_range", [(1, "key", b"x")])]))]),
            grpc("Maintenance/HashKV", []), get("/v1/sizes?prefix=k/&history=true"), get("/v1/changes?prefix=k/"),
            get("/v1/folders?prefix=k/"), get("/v1/leases"), get("/v1/auth/roles")])
        await client.stall(request, 40, GRPC if "te" in request.headers else HTTP1)
        await asyncio.sleep(3)

    async def stall(self, client: Client, rng: random.Random) -> None:
        request, count, protocol = rng.choice([
            (watch(ALL), 100, GRPC), (watch(ALL, (8, "fragment", 1)), 100, GRPC), (get("/v1/watch?prefix=k/"), 100, HTTP1),
            (get("/v1/watch?prefix=k/"), 100, H2C),
            (GATEWAY.api.request("", "watch", [(1, "create_request", span(ALL))]), 20, HTTP1),
            (grpc("KV/Range", span(ALL)), 10, GRPC), (grpc("KV/RangeStream", span(ALL)), 10, GRPC),
            (GATEWAY.api.request("", "kv/range", span(ALL)), 10, HTTP1), (get("/v1/kv?prefix=k/&limit=10000"), 50, HTTP1),
            (grpc("Lease/LeaseTimeToLive", [(1, "ID", LEASE), (2, "keys", 1)]), 10, GRPC),
            (grpc("Lease/LeaseLeases", []), 20, GRPC),
            (grpc("/v3electionpb.Election/Observe", [(1, "name", "k")]), 10, GRPC),
            (get("/v1/snapshot"), 2, HTTP1), (grpc("Maintenance/Snapshot", []), 2, GRPC)])
        await self.lasting[self.members.ports.index(client.port)].stall(request, count, protocol)
        await asyncio.sleep(1)

    async def wait_in_elections(self, client: Client, rng: random.Random) -> None:
        count, size = rng.choice([(2_000, 4_000), (100, 1_000_000)])
        for _ in range(count // 100):
            connection = await client.connect()
            for number in range(100):
                await connection.open(campaign(f"shard-{number // 4}", 0, b"v" * size))
        await asyncio.sleep(3)

    async def back_up(self, client: Client, _: random.Random) -> None:
        exchange = await (await client.connect(HTTP1)).open(get("/v1/snapshot"))
        await exchange.accepted()
        while await exchange.read():
            pass

    async def step(self, step, rng: random.Random, seconds: float) -> None:
        self.steps[step.__name__] += 1
        with contextlib.closing(Client(rng.choice(self.members.ports))) as client, contextlib.suppress(*FAILURES):
            await asyncio.wait_for(step(client, rng), seconds)

    async def work(self, rng: random.Random, end: float) -> None:
        steps = [self.fill, self.delete, self.compact, self.leak_leases, self.grant_permissions, self.copy_values,
                 self.keep_outcomes, self.scan, self.scan, self.stall, self.stall, self.stall, self.wait_in_elections,
                 self.back_up]
        while (left := end - time.monotonic()) > 0:
            await self.step(rng.choice(steps), rng, min(left, STEP_SECONDS))

    async def replace_the_data(self, rng: random.Random, end: float) -> None:
        """Every seed does this, because old state arises only when the store changes under those who hold it."""
        for _ in range(3):
            await self.step(self.stall, rng, STEP_SECONDS)
        while (left := end - time.monotonic()) > 0:
            await self.step(self.delete, rng, min(left, STEP_SECONDS))

    async def prepare(self, seconds: float) -> None:
        with contextlib.closing(Client(self.members.ports[0])) as client, contextlib.suppress(TimeoutError):
            await asyncio.wait_for(client.send(puts(PREFIXES[0], self.shape[0], value(self.shape[1]))), seconds)

    async def run(self, seconds: float) -> None:
        end, rngs = time.monotonic() + seconds, [random.Random(f"{self.seed}/{number}") for number in range(WORKERS)]
        try:
            await asyncio.gather(self.replace_the_data(rngs[0], end), *(self.work(rng, end) for rng in rngs[1:]))
        finally:
            for client in self.lasting:
                client.close()
