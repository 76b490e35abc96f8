"""Whatever members accept, none is killed for its memory, and each responds to its liveness probe within a second."""

import asyncio
import contextlib
import functools
import multiprocessing
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.net import NO_RESPONSE, request
from harness.wait import until

from .members import Members, running
from .mix import Mix

pytestmark = [pytest.mark.long, pytest.mark.alone]
FIRST_SEED = int(os.environ.get("KUBERAFT_MEMORY_SEED", "0"))
SEEDS = 20
FILL_SECONDS, MIX_SECONDS, DOWN_SECONDS = 20, 30, 6
PROBE_SECONDS = 1
PATIENCE_S = 120


def probe(clients: list[str], slowest) -> None:
    """Runs in a process of its own, because the load keeps Python busy."""
    for client in iter(functools.partial(random.choice, clients), None):
        started = time.monotonic()
        # A member that is down refuses at once, and that is not the probe's to judge.
        with contextlib.suppress(*NO_RESPONSE):
            request(client, "GET", "/livez")
        slowest.value = max(slowest.value, time.monotonic() - started)
        time.sleep(0.03)


def restart_one(members: Members, rng: random.Random) -> None:
    """It misses so much that it may need a snapshot."""
    time.sleep(rng.uniform(2, MIX_SECONDS - 2 * DOWN_SECONDS))
    members.check()
    members.kill_node(number := rng.randrange(members.count))
    time.sleep(DOWN_SECONDS)
    members.start_node(number)


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS), ids="mix/{}".format)
def test_mix(program, pytestconfig, seed):
    slowest = multiprocessing.Value("d", 0)
    with running(program, 3, pytestconfig.option.other) as members, contextlib.ExitStack() as stack:
        prober = multiprocessing.Process(target=probe, args=(members.clients, slowest))
        prober.start()
        stack.callback(prober.join)
        stack.callback(prober.kill)
        mix = Mix(members, seed)
        asyncio.run(mix.prepare(FILL_SECONDS))
        with ThreadPoolExecutor(1) as pool:
            restarted = pool.submit(restart_one, members, random.Random(seed))
            asyncio.run(mix.run(MIX_SECONDS))
            restarted.result()
        until("all are ready", lambda: all(map(members.node_is_ready, members.clients)), PATIENCE_S, retry=NO_RESPONSE,
              check=members.check)
        members.check()
        print(f"keys and values of {mix.shape}: {members.peak_mib()} MiB at most, /livez in {slowest.value:.2f} s")
        print(dict(mix.steps))
    assert slowest.value <= PROBE_SECONDS, f"repeat it with KUBERAFT_MEMORY_SEED={seed} and --cases=mix/{seed}"
