"""Gives the pods of a cluster on this machine the CPU before that cluster's own components.

A real node does not share its cores with the control plane and the other nodes. Here, the deletion of a pod wakes all of them
at once, and all pods of a node together have the weight of one of their threads. A gap in the writes is then mostly the wait
for a core.
"""

import contextlib
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
# A hundred times the default, in the first and the second version of cgroups.
WEIGHTS = {CGROUPS / "cpu": ("cpu.shares", "102400"), CGROUPS: ("cpu.weight", "10000")}


def weights_of_nodes(pod_uids):
    """The files that weigh the nodes of these pods, each with its raised value.

    Only a top-level group that holds `kubepods` directly is a node's own. Any other may hold programs that are not the test's.
    """
    return {node / file: raised
            for root, (file, raised) in WEIGHTS.items()
            for uid in pod_uids
            for pod in root.glob(f"*/kubepods/*/pod{uid}")
            if ((node := pod.parents[2]) / file).exists()}


@contextlib.contextmanager
def pods_first(cluster):
    """Yields the number of nodes whose weight is raised, which is 0 if they are elsewhere."""
    weights = weights_of_nodes([pod.uid for pod in cluster.pods().values()])
    with contextlib.ExitStack() as undo:
        for file, raised in weights.items():
            before = file.read_text()
            file.write_text(raised)
            undo.callback(file.write_text, before)
        yield len(weights)
