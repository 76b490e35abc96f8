"""Actions with backups: save one, and restore one in place of the cluster."""

import base64
import json
from pathlib import Path
from random import Random

from . import members, oracle, recoveries
from .cluster import Backup, Cluster
from .command import Command, kill_soon, kill_while_writing
from .history import difference
from .node import Flags, Mode, Node
from .verdict import Promise, Violation, note
from .volume import MIB

RESTORE = ("snapshot", "restore")
IMPORT = ("import-etcd",)


def inspect(cluster: Cluster, path: Path) -> int:
    """Verifies a backup, and returns its revision."""
    result = cluster.run("snapshot", "inspect", path, "-o", "json")
    if result.code != 0:
        raise Violation(Promise.EXIT_CODE, f"{path} has its final name, but is no valid backup: {result.stderr}")
    return int(json.loads(result.stdout)["revision"])


def download_etcd_snapshot(node: Node, path: Path) -> bool:
    """Makes the call of `etcdctl snapshot save`."""
    response = node.request("POST", "/v3/maintenance/snapshot", b"{}", members.etcd_credentials(node))
    messages = [json.loads(line) for line in response.body.splitlines()]
    if response.status != 200 or not all("result" in message for message in messages):
        return False
    path.write_bytes(b"".join(base64.b64decode(message["result"].get("blob", "")) for message in messages))
    return True


def save(cluster: Cluster, random: Random) -> None:
    path = cluster.new_path("backup")
    acknowledged = cluster.history.revision
    is_etcd_snapshot = cluster.mode is Mode.ETCD and random.random() < 0.5
    with cluster.client.writing():
        if is_etcd_snapshot:
            node = random.choice(cluster.sound())
            note(f"  download an etcd snapshot from {node} to {path}")
            cluster.until("the snapshot is downloaded", lambda: download_etcd_snapshot(node, path))
        else:
            if random.random() < 0.4:
                note(f"  snapshot save {path}")
                killed = Command(cluster.program, "snapshot", "save", path, cluster.endpoints())
                kill_soon(killed.process, random)
                killed.finish(cluster.waiter.patience_s)
                if path.exists():
                    inspect(cluster, path)
            cluster.insist(["snapshot", "save", str(path)])
    revision = inspect(cluster, path)
    if revision < acknowledged:
        raise Violation(Promise.EXIT_CODE, f"{path} ends at revision {revision}, but {acknowledged} was acknowledged before")
    cluster.backups.append(Backup(str(path), cluster.history.until(revision), IMPORT if is_etcd_snapshot else RESTORE))


def serves_backup(cluster: Cluster, node: Node, backup: Backup) -> bool:
    """Starts the node. Returns False if it refuses its directory; otherwise it must serve exactly the backup."""
    cluster.start(node)
    state = recoveries.served_state(cluster, node)
    if state is None:
        return False
    if state != (expected := backup.history.state()):
        raise Violation(Promise.EXIT_CODE, f"{node} starts on the restored directory with {difference(expected, state)}")
    return True


def interrupt_restore(cluster: Cluster, node: Node, backup: Backup, arguments: list[str], random: Random) -> bool:
    """Kills a restore or lets it run out of space, and may start the node. Returns whether that serves the backup."""
    if random.random() < 0.25:
        note("  on a disk that is nearly full")
        node.volume.fill(random.choice([0, MIB // 16, MIB, 4 * MIB]))
        result = cluster.run(*arguments)
        node.volume.free()
    else:
        command = Command(cluster.program, *arguments)
        kill_while_writing(command.process, node.volume, random)
        result = command.finish(cluster.waiter.patience_s)
    # A node founds a cluster on a blank directory, and is right to.
    if random.random() < 0.3 or (result.code != 0 and node.volume.is_blank()):
        return False
    note(f"  start {node} as usual")
    if serves_backup(cluster, node, backup):
        return True
    if result.code == 0:
        raise Violation(Promise.EXIT_CODE, f"the restore succeeded, but {node} exits with {node.exit_code()}")
    oracle.check_refusal(node, naming=" ".join(backup.restore))
    node.kill()
    return False


def restore(cluster: Cluster, random: Random) -> None:
    if not cluster.backups:
        save(cluster, random)
        cluster.client.write_some()
    restore_from(cluster, random.choice(cluster.backups), random)


def restore_from(cluster: Cluster, backup: Backup, random: Random) -> None:
    node = random.choice(cluster.members)
    others = recoveries.stop_all(cluster, node)
    node.volume.wipe()
    node.flags = Flags((node,))
    arguments = [*backup.restore, backup.source, *backup.options, "--data-dir", str(node.volume.data_dir), "--name", node.name]
    note(f"  lose all; {' '.join(arguments)}")
    is_interrupted = random.random() < 0.6
    if not (is_interrupted and interrupt_restore(cluster, node, backup, arguments, random)):
        note("  restore to the end")
        result = cluster.run(*arguments)
        # The interrupted attempt may have been complete, and then the directory is refused as not empty.
        may_have_worked = result.code == 0 or (is_interrupted and not node.volume.is_blank())
        if not may_have_worked or not serves_backup(cluster, node, backup):
            promise = Promise.NEVER_STUCK if result.code else Promise.EXIT_CODE
            raise Violation(promise, f"the restore exits with {result.code}, and {node} cannot start: {result.stderr}")
    # Only kuberaft's own backups name their cluster, which the new one then succeeds.
    is_successor = backup.restore == RESTORE and backup.history.cluster_id == cluster.history.cluster_id
    recoveries.continue_with(cluster, node, backup.history.until(backup.history.revision))
    if others and is_successor and random.random() < 0.4:
        recoveries.return_lost(cluster, others)
    if others and random.random() < 0.7:
        recoveries.regrow(cluster, others, random)
