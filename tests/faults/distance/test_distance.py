"""The cases. They depend on time, so the machine must be otherwise idle."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from harness import Failed
from harness.wait import timed

from .trial import SLOW, Cluster, Trial, longest_gap_s

pytestmark = pytest.mark.long

CONGESTION = ("cubic", "bbr")
ROUND_TRIP_MS = 40
# Members first measure each other.
SETTLE_S = 3
TRIALS = 10
SIDE_BY_SIDE = 5
HEAVY_LOSS_S = 30
GAP_S_MAX = 5
LIGHT_LOSS_S = 60
# Twice the 8 s of a diagnosis.
PHASE_S = 16


def cases(name: str, *combinations: tuple[str, ...]) -> list[object]:
    return [pytest.param(*each, id="/".join([name, *each])) for each in combinations]


def expect_losses(cluster: Cluster) -> None:
    if not cluster.links.traffic().dropped_packets:
        raise Failed("the fault had no effect: no packet was lost")


def test_links(t: Trial) -> None:
    """The harness itself: a link has its round trip and its bandwidth, and only between members"""
    cluster = t.start("etcd", 200)
    leader = cluster.leader()
    assert 0.2 <= min(timed(lambda: cluster.get(leader, "/v1/kv/absent")) for _ in range(5)) < 0.4
    assert min(timed(lambda: cluster.get(leader, "/v1/kv/absent?consistency=stale")) for _ in range(5)) < 0.1

    cluster.links.set(round_trip_ms=10, mbit_per_s=4)
    before = cluster.links.traffic(leader)
    took_s = timed(lambda: cluster.load(3, "--clients=6", "--value-bytes=16KiB", may_fail=True))
    mbit_per_s = (cluster.links.traffic(leader).carried_bytes - before.carried_bytes) * 8 / 1e6 / took_s
    # The leader has two links, with two directions each.
    assert 2 < mbit_per_s <= 4 * 4


def gap_of_lossy_leader(cluster: Cluster, load: str) -> float:
    sick = cluster.leader()
    healthy = [member for member in range(3) if member != sick]
    with (cluster.writing(healthy) if load == "open" else cluster.taking_turns(healthy)) as served:
        time.sleep(SETTLE_S)
        if cluster.leader() != sick:
            raise Failed("the leader changed before the fault")
        with cluster.links.changed(sick, loss=0.25):
            began = time.monotonic()
            time.sleep(HEAVY_LOSS_S)
            ended = time.monotonic()
    cluster.system.check()
    expect_losses(cluster)
    return longest_gap_s(served, began, ended)


HEAVY = [(load, ms, congestion) for load in ("open", "turns") for ms in ("0ms", "40ms") for congestion in CONGESTION]


@pytest.mark.parametrize("load,round_trip,congestion", cases("heavy_loss", *HEAVY))
def test_heavy_loss(t: Trial, load: str, round_trip: str, congestion: str) -> None:
    """The leader alone loses a quarter of its packets: in nine of ten trials, the others serve with gaps of at most 5 s"""
    gaps_s: list[float] = []
    for first in range(0, TRIALS, SIDE_BY_SIDE):
        t.stop_all()
        seeds = range(first, first + SIDE_BY_SIDE)
        clusters = [t.start("etcd", int(round_trip.removesuffix("ms")), congestion, seed=seed) for seed in seeds]
        with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
            gaps_s += pool.map(partial(gap_of_lossy_leader, load=load), clusters)
        for seed, cluster in zip(seeds, clusters, strict=True):
            print(f"trial {seed}: gap {gaps_s[seed]:4.1f} s; elections: {cluster.elections()}")
    if sum(gap_s > GAP_S_MAX for gap_s in gaps_s) > TRIALS // 10:
        raise Failed(f"too many gaps exceed {GAP_S_MAX} s: {', '.join(f'{gap_s:.1f}' for gap_s in sorted(gaps_s))}")


LOSSY = [(congestion, timing) for congestion in CONGESTION for timing in ("default", "etcd")]


@pytest.mark.parametrize("congestion,timing", cases("light_loss", *LOSSY))
def test_light_loss(t: Trial, congestion: str, timing: str) -> None:
    """Every link loses 1% at 40 ms, under 100 writes and reads a second: there is no election, and no member is called slow"""
    cluster = t.start(timing, ROUND_TRIP_MS, congestion)
    with cluster.undisturbed(SLOW), cluster.links.changed(loss=0.01):
        print(cluster.load(LIGHT_LOSS_S, "--op=mixed", "--rate=200", "--keys=100"))
    expect_losses(cluster)


def random_values(folder: Path, count: int, size: int) -> list[str]:
    """Returns the flags for clients that each have a value of their own, so that a batch does not compress either."""
    folder.mkdir()
    for number in range(count):
        (folder / str(number)).write_bytes(os.urandom(size))
    return [f"--values={folder}", f"--clients={count}", "--keys=100"]


@pytest.mark.parametrize("congestion,timing", cases("bursts", *LOSSY))
def test_bursts(t: Trial, congestion: str, timing: str, tmp_path: Path) -> None:
    """Every link loses 1% at 40 ms, and clients write more than it carries: there is no election"""
    small = random_values(tmp_path / "small", 64, 4 << 10)
    large = random_values(tmp_path / "large", 3, 256 << 10)
    cluster = t.start(timing, ROUND_TRIP_MS, congestion)
    with cluster.undisturbed(set()), cluster.links.changed(loss=0.01), ThreadPoolExecutor(1) as pool:
        # Writes may time out in the queue that they cause.
        occasional = pool.submit(cluster.load, LIGHT_LOSS_S, *large, "--rate=0.5", may_fail=True)
        print(f"4 KiB: {cluster.load(LIGHT_LOSS_S, *small, may_fail=True)}")
        print(f"256 KiB: {occasional.result()}")
    expect_losses(cluster)


# The members that are near each other. Member 0 leads.
LAYOUTS = {"equidistant": (), "leader_near": (0, 1), "leader_far": (1, 2)}


@pytest.mark.parametrize("layout,timing", cases("no_loss", *((at, by) for at in LAYOUTS for by in ("default", "distance"))))
def test_no_loss(t: Trial, layout: str, timing: str) -> None:
    """Members are 40 ms apart, idle and under load: none is called slow, and the leadership stays where it was put"""
    cluster = t.start(timing, ROUND_TRIP_MS, near=LAYOUTS[layout])
    cluster.move_leader(0)
    with cluster.undisturbed(SLOW):
        time.sleep(PHASE_S)
        print(f"paced: {cluster.load(PHASE_S, '--op=mixed', '--rate=1000', '--clients=128', '--keys=100')}")
        print(f"64 clients: {cluster.load(PHASE_S, '--clients=64')}")
