"""Runs one plan. test_lifecycle.py starts it in new namespaces, in the folder for its logs."""

import fcntl
import socket
import struct
import sys
from pathlib import Path
from random import Random

from . import members, oracle
from .archiver import Archive
from .cluster import Cluster
from .node import Mode
from .plan import ACTIONS, Plan
from .store import Bucket, Store
from .verdict import Violation, Waiter, note
from .volume import SCRATCH, mount_tmpfs

SIOCSIFFLAGS = 0x8914
IFF_UP = 1


def enable_loopback() -> None:
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


def run_steps(plan: Plan, cluster: Cluster) -> None:
    # The seed's remainders choose the beginning, so that a few consecutive seeds cover every kind.
    size = 1 if plan.seed % 4 >= 2 else 3
    on_previous = plan.previous is not None and plan.seed % 3 == 0
    note(f"begin: `kuberaft {cluster.mode.value}`, {size} of them{', on the previous release' if on_previous else ''}")
    cluster.found(size, on_previous)
    for number, name in enumerate(plan.actions, start=1):
        note(f"step {number}: {name}")
        # A generator for each step, so that replacing one step leaves the draws of the others alone.
        random = Random(f"{plan.seed}/{number}")
        heals = random.random() < 0.5
        action = ACTIONS[name]
        if not action.allows_previous:
            members.finish_upgrade(cluster, random)
        action.run(cluster, random)
        cluster.client.write_some()
        if heals:
            cluster.heal()
        cluster.settle()
        oracle.check_no_panic()
    note("end")
    cluster.heal()
    cluster.client.write_some()
    cluster.settle()
    for node in cluster.members:
        cluster.stop(node)
    oracle.check_no_panic()


def main(plan: Plan) -> int:
    enable_loopback()
    mount_tmpfs(SCRATCH, 4 << 30)
    mode = Mode.ETCD if plan.seed % 2 else Mode.SERVE
    waiter = Waiter(plan.patience_s)
    archive = Archive(Bucket(plan.s3_server, waiter) if plan.s3_server else Store())
    cluster = Cluster(mode, plan.program, plan.previous, archive, waiter, Random(f"{plan.seed}/client"))
    try:
        run_steps(plan, cluster)
    except Violation as violation:
        note(f"VIOLATED: {violation}")
        # A panic is the likely cause of whatever else went wrong.
        for panic in oracle.panics():
            print(panic)
        started = [node for node in cluster.nodes if node.process]
        for node in started:
            print(node.describe())
        for node in started:
            node.pause()
        for node in started:
            node.volume.copy_to(Path(f"{node.name}.data"))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(Plan.from_json(sys.argv[1])))
