"""Requests within all limits that would each take a member of 1 GiB over its memory, if what they hold were not counted."""

import asyncio
import contextlib
import functools
import itertools
import json
import resource

import pytest
from harness.tenants import wire
from harness.tenants.protocols import GATEWAY, GRPC, HTTP1, fields
from harness.tenants.wire import Refused, Request
from harness.wait import until

from .client import Client, campaign, get, grant, grpc, permit, puts, span, value, watch, widen
from .members import Members, running

pytestmark = pytest.mark.long
PATIENCE_S = 180
# The numbers of these fields in a WatchResponse.
COMPACT_REVISION, EVENTS = 5, 11
DELETE_ALL = Request("DELETE", "/v1/kv?prefix=k/&timeout=60s", {})


def survived(case):
    """Runs a case against one member, which must never be killed, and must start again with the same keys."""

    def test(program, pytestconfig):
        with running(program, 1, pytestconfig.option.other) as members:
            try:
                asyncio.run(asyncio.wait_for(with_client(case, members), PATIENCE_S))
            finally:
                members.check()
            peak, keys = members.peak_mib(), members.status()["usage"]["keys"]
            members.kill_node(0)
            restart(members)
            assert members.status()["usage"]["keys"] == keys
            print(f"{peak} MiB at most, and {members.peak_mib()} MiB at the next start")

    test.__name__ = case.__name__
    return test


async def with_client(case, members: Members):
    with contextlib.closing(Client(members.ports[0])) as client:
        return await case(client)


def restart(members: Members) -> None:
    members.start_node(0)
    ready = functools.partial(members.node_is_ready, members.clients[0])
    until("the member is ready", ready, PATIENCE_S, retry=(OSError,), check=members.check)


async def count(client: Client, prefix: str = "k/") -> int:
    return json.loads(await client.call(get(f"/v1/kv?prefix={prefix}&count_only=true")))["count"]


async def next_message(stream) -> dict:
    while len(stream.received) < 5 or len(stream.received) < (end := 5 + int.from_bytes(stream.received[1:5])):
        await stream.change()
    message, stream.received = bytes(stream.received[5:end]), stream.received[end:]
    return fields(message)


async def delete_all(client: Client) -> None:
    keys = await count(client)
    assert json.loads(await client.call(DELETE_ALL))["deleted"] == keys > 0


async def grant_permissions(client: Client) -> None:
    await client.call(grpc("Auth/RoleAdd", [(1, "name", "reader")]))
    assert await client.send(permit("reader", number) for number in range(20_000)) == 20_000


async def delete_a_full_store(client: Client) -> None:
    await client.send(puts(b"k/", 16, value(4)))
    await delete_all(client)


test_permissions_of_one_role = survived(grant_permissions)
test_prefix_delete = survived(delete_a_full_store)


@survived
async def test_expiry_of_a_lease_with_all_keys(client):
    await client.call(grant(1, 5))
    renew = grpc("Lease/LeaseKeepAlive", [(1, "ID", 1)])
    filling = asyncio.create_task(client.send(puts(b"k/", 16, [(3, "lease", 1)])))
    while not filling.done():
        await client.call(renew)
        await asyncio.sleep(0.5)
    assert await count(client) > 500_000
    while await count(client):
        await asyncio.sleep(0.5)


@survived
async def test_survivors_of_deletes_with_rows_of_other_sizes(client):
    """The keys that stay are scattered over the memory of those that go, which rows of another size cannot use."""
    sizes = [(30, 500), (30, 380), (30, 290), (30, 200), (1_000, 8), (2_000, 8), (4_000, 8), (700, 8), (1_500, 8)]
    for generation, (key_bytes, value_bytes) in enumerate(sizes):
        prefix = b"k/%d/" % generation
        await client.send(puts(prefix, key_bytes, value(value_bytes)))
        key, last = prefix + b"%%0%dd" % (key_bytes - len(prefix)), await count(client, prefix.decode())
        deletes = ([(3, "request_delete_range", [(1, "key", key % (first + 1)), (2, "range_end", key % (first + 16))])]
                   for first in range(0, last, 16))
        await client.send(grpc("KV/Txn", [(2, "success", batch)]) for batch in itertools.batched(deletes, 100, strict=False))
        revision = GRPC.api.revision(await client.call(GRPC.api.get("none")))
        with contextlib.suppress(Refused):
            await client.call(grpc("KV/Compact", [(1, "revision", revision)]))
        assert 0 < await count(client, prefix.decode()) < last / 8


@survived
async def test_leaked_leases(client):
    granted = await client.send((grant(lease) for lease in range(1, 3_000_000)), width=256)
    assert granted == (256 << 20) // 512 + 1
    await client.stall(get("/v1/leases"), 20, HTTP1)
    await client.stall(grpc("Lease/LeaseLeases", []), 20, GRPC)
    assert json.loads(await client.call(Request("DELETE", "/v1/leases?empty&timeout=60s", {})))["revoked"] == granted


@survived
async def test_stalled_http_watchers(client):
    await client.send(puts(b"k/", 16, value(32), 1_000_000))
    watchers = await client.stall(get("/v1/watch?prefix=k/"), 60, HTTP1)
    for watcher in watchers:
        await watcher.accepted()
    await delete_all(client)
    # One of them reads after all, and gets the whole revision as one event.
    pieces = []
    while not (pieces and pieces[-1].endswith(b"]}\n\n")):
        pieces.append(await watchers[0].read())
    assert len(json.loads(b"".join(pieces).rpartition(b"data: ")[2])["changes"]) == 1_000_000


@survived
async def test_stalled_watchers_and_a_reload(client):
    await client.send(puts(b"k/", 60, value(128)))
    watchers = await client.stall(watch(b"k/"), 100, GRPC)
    for watcher in watchers:
        await next_message(watcher)
    revision = json.loads(await client.call(DELETE_ALL))["revision"]
    await client.send(puts(b"new/", 60, value(128)))
    widen(watchers[0], wire.WIDE_WINDOW)
    try:
        last = await next_message(watchers[0])
    except ConnectionResetError:
        # In the middle of a message, a stream can only be reset. Its client resumes, and then hears why.
        resumed = await (await client.connect()).open(watch(b"k/", (3, "start_revision", revision)))
        await next_message(resumed)
        last = await next_message(resumed)
    assert last[COMPACT_REVISION] > revision


@survived
async def test_stalled_watchers_of_large_values(client):
    stalled = await client.stall(watch(b"k/"), 90, GRPC)
    for watcher in [*stalled, reader := await (await client.connect()).open(watch(b"other/"))]:
        await next_message(watcher)
    await client.send(puts(b"k/", 8, value(1_000_000), 1))
    await client.send(puts(b"other/", 8, value(1_000_000), 1))
    assert EVENTS in await next_message(reader)


@survived
async def test_stalled_backups_and_lists_and_reloads(client):
    for generation in (b"a/", b"b/", b"c/", b"k/"):
        await client.send(puts(generation, 60, value(500)))
        await client.stall(get("/v1/snapshot"), 1, HTTP1)
        for exchange in await client.stall(grpc("KV/Range", span(generation)), 2, GRPC):
            await exchange.accepted()
        await client.call(DELETE_ALL._replace(path=DELETE_ALL.path.replace("k/", generation.decode())))


@survived
async def test_waiting_candidates(client):
    await client.send(grant(lease) for lease in range(1, 101))
    connections = [await client.connect() for _ in range(100)]
    for number in range(8_700):
        await connections[number % 100].open(campaign(f"shard-{number // 4}", number % 100 + 1, b"v" * 4_000))
        if number % 100 == 99:
            while await count(client, "shard") <= number:
                await asyncio.sleep(0.02)
    for size in (100, 4_000, 100_000):
        await client.call(HTTP1.api.put("other", b"x" * size))
    await client.send(grpc("Lease/LeaseRevoke", [(1, "ID", lease)]) for lease in range(1, 101))


@survived
async def test_more_waiters_than_there_is_memory_for_streams(client):
    await client.send(grant(lease) for lease in range(1, 51))
    connections = [await client.connect() for _ in range(50)]
    calls = []
    for number in range(22_000):
        calls.append(await connections[number % 50].open(campaign(f"shard-{number // 8}", number % 50 + 1, b"")))
        if number % 500 == 499:
            await count(client, "shard")
    with pytest.raises(Refused, match="too many requests"):
        await asyncio.gather(*(call.accepted() for call in calls))
    # A connection's first stream is free, so it takes more to show that requests have room.
    other = await client.connect()
    for _ in range(8):
        await next_message(await other.open(watch(b"other/")))
    await wire.call(other, GRPC.api.put("other/key", b"value"))
    await client.send(grpc("Lease/LeaseRevoke", [(1, "ID", lease)]) for lease in range(1, 51))


@survived
async def test_watchers_and_connections_beside_a_delete(client):
    await client.send(puts(b"large/", 60, value(4_000), 40_000))
    await client.send(puts(b"k/", 60, value(500)))
    one = watch(b"w/")
    for _ in range(10):
        await (await client.connect()).open(one._replace(body=one.body * 50_000))
    for _ in range(100):
        connection = await client.connect()
        for _ in range(100):
            await connection.open(one)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    await client.stall(get("/v1/kv?prefix=k/"), 9_500, HTTP1)
    await delete_all(client)


@survived
async def test_large_json_responses_of_writes(client):
    await client.send(puts(b"k/", 8, value(100_000), 400))
    both = ([(1, "request_range", span(b"k/"))], [(2, "request_put", [(1, "key", b"other")])])
    with pytest.raises(Refused, match="500.*the request was applied"):
        await client.call(GATEWAY.api.request("", "kv/txn", [(2, "success", both)]))
    with pytest.raises(Refused, match="429"):
        await client.call(GATEWAY.api.request("", "kv/txn", [(2, "success", both[:1])]))
    response = json.loads(await client.call(GATEWAY.api.request("", "kv/deleterange", [*span(b"k/"), (3, "prev_kv", True)])))
    assert (len(response["prev_kvs"]), response["deleted"]) == (400, "400")


@survived
async def test_puts_that_keep_large_values(client):
    await client.send(puts(b"k/", 8, value(1_000_000), 128))
    keep = [(5, "ignore_value", 1)]
    with pytest.raises(Refused, match="keep more than 16 MiB"):
        await client.call(next(puts(b"k/", 8, keep, 128)))
    assert await client.send([next(puts(b"k/", 8, keep, 16))] * 100, width=100) > 0


@survived
async def test_sorts_and_writes_with_large_ranges(client):
    await client.send(puts(b"k/", 16, value(4), 1_000_000))
    sort = grpc("KV/Range", [*span(b"k/"), (5, "sort_order", 2), (6, "sort_target", 4)])
    write = grpc("KV/Txn", [(2, "success", ([(1, "request_range", span(b"k/"))], [(2, "request_put", [(1, "key", b"x")])]))])
    for request in (sort, write):
        for exchange in await client.stall(request, 200, GRPC):
            with contextlib.suppress(Refused):
                await exchange.accepted()


@pytest.mark.parametrize("case", [grant_permissions, delete_a_full_store], ids=["loop/permissions", "loop/delete"])
def test_crash_loop_of_the_last_release(program, pytestconfig, case):
    if not (previous := pytestconfig.option.previous):
        pytest.skip("it needs --previous")
    with running(program, 1, previous) as members:
        # The request can time out before the release has used up its memory.
        with contextlib.suppress(OSError, EOFError, Refused):
            asyncio.run(with_client(case, members))
        until("the release is killed", members.kills, PATIENCE_S)
        before = members.kills()
        members.kill_node(0)
        members.program[-1] = str(program)
        members.start_node(0)
        ready = functools.partial(members.node_is_ready, members.clients[0])
        until("it starts, or is killed", lambda: members.kills() > before or ready(), PATIENCE_S, retry=(OSError,))
        assert members.kills() == before
        assert asyncio.run(with_client(count, members)) == 0
        print(f"opened in {members.peak_mib()} MiB")
