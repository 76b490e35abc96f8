"""The action that damages a file. The member must repair itself, without an exit and without the operator."""

from pathlib import Path
from random import Random

from harness import damage

from . import members, oracle
from .cluster import Cluster
from .node import Node
from .verdict import Promise, Violation, note

# For each kind of file, the offset of a bit that is in use.
PLACES = {damage.VALUES: damage.IN_VALUE_INDEX, damage.STATE: 4, damage.IDENTITY: 4, damage.SEGMENTS: damage.IN_SEGMENT_HEADER}


def harm(path: Path, offset: int, random: Random) -> None:
    verb = random.choice(["flip", "truncate", "delete"])
    note(f"  {verb} {path}")
    if verb == "delete":
        path.unlink()
    elif verb == "flip" and path.stat().st_size > offset:
        damage.flip(path, offset)
    else:
        damage.truncate(path)


def await_clean_scrub(cluster: Cluster, node: Node) -> None:
    """Leaves no damage for the next steps, which may take the good copies away."""
    ends: set[float] = set()

    def has_passed() -> bool:
        lines = node.get("/metrics").body.splitlines()
        ends.update(float(line.split()[1]) for line in lines if line.startswith(b"kuberaft_storage_scrub_end_seconds"))
        # The first is the pass before the damage, and the second may have begun before it.
        if len(ends) < 3 or not (status := oracle.ready_status(node)):
            return False
        return not any(finding["code"].endswith("_damaged") for finding in status["health"]["findings"])

    cluster.until(f"a scrub finds {node} intact", has_passed)


def corrupt(cluster: Cluster, random: Random) -> None:
    members.grow(cluster, random, 3)
    cluster.heal()
    node = random.choice(cluster.members)
    pattern = random.choice(list(PLACES))
    is_running = random.random() < 0.4
    note(f"  damage {node}, which is {'running' if is_running else 'killed'}")
    cluster.stop(node)
    node.volume.forget_repairs()
    node.scrubs_often = True
    cluster.start(node)
    cluster.client.put_large(4096)
    cluster.settle()
    if random.random() < 0.5:
        members.lead(cluster, node)
    index = node.status()["applied_index"]
    cluster.until(f"a checkpoint of {node} has the value", lambda: node.status().get("snapshot_index", 0) >= index)

    before = node.node_id
    node.pause()
    harm(random.choice(damage.files(node.volume.data_dir, pattern)), PLACES[pattern], random)
    if is_running:
        node.resume()
    else:
        cluster.kill(node)
        members.start_unsteadily(cluster, node, random)
    with cluster.client.writing():
        await_clean_scrub(cluster, node)
        cluster.converge()
    if node.node_id != before and (is_running or pattern in (damage.VALUES, damage.STATE)):
        raise Violation(Promise.NOTHING_LOST, f"{node} has a new ID, although it had forgotten no promise")

    cluster.stop(node)
    if (result := cluster.run("debug", "verify", node.volume.data_dir)).code != 0:
        raise Violation(Promise.NOTHING_LOST, f"{node} is still damaged after its repair: {result.stderr}")
    node.volume.remove_set_aside("data.damaged*")
    node.scrubs_often = False
    cluster.start(node)
