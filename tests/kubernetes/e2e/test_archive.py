"""The archive, and restores to a point in time."""

import json
import time
from datetime import UTC, datetime

import pytest

from .cluster import SET, Pod, pod_name
from .object_store import POD, ObjectStore
from .rows import expect
from .test_recovery import lacks, store_values

SECRET = "e2e-backup-key"
# The example key of the age specification.
KEY = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"
ENCRYPTED = ("--set", f"backupEncryption.secretName={SECRET}")


def archiver_metric(cluster, name):
    """Returns 0 while no archiver answers."""
    selector = "app.kubernetes.io/component%3Darchive"
    found = cluster.api(f"/api/v1/namespaces/{cluster.namespace}/pods?labelSelector={selector}")["items"]
    ready = [pod.name for pod in map(Pod, found) if pod.is_ready]
    return (ready and cluster.metric(ready[0], f"kuberaft_archive_{name} ")) or 0


def wait_for_metric(cluster, name, least):
    cluster.wait_for(f"the archiver's {name} to reach {least}", lambda: archiver_metric(cluster, name) >= least)


def write_archived(cluster, *words):
    """Runs a command that writes, waits until the archive has it, and returns the revision after it."""
    leader = cluster.leader()
    cluster.exec(leader, *words)
    status = cluster.status(leader)
    wait_for_metric(cluster, "last_index", status["applied_index"])
    return status["revision"]


def restore(cluster, store, revision, *values):
    """Destroys the release and installs one that must restore this revision. Returns the seconds that took."""
    cluster.purge()
    began = time.monotonic()
    cluster.install(*store_values(store, "restore"), *ENCRYPTED, *values)
    cluster.settle(3)
    took = time.monotonic() - began
    # Notes on the replay surround the report.
    log = cluster.kubectl("logs", pod_name(0), "-c", "restore")
    restored, _ = json.JSONDecoder().raw_decode(log, log.index("{"))
    expect(restored["revision"] == revision, f"not revision {revision}: {log}")
    return took


@pytest.mark.fresh
def test_point_in_time(test):
    """By values alone: an encrypted archive on an S3 server, a restore to the time before a mistake, and a restore of that
    second cluster to a revision."""
    cluster = test.cluster
    cluster.purge()
    cluster.kubectl("delete", "secret", SECRET, "--ignore-not-found")
    cluster.kubectl("create", "secret", "generic", SECRET, f"--from-literal=key={KEY}")
    with ObjectStore(test) as store:
        archive = ("--set", "archive.enabled=true,archive.interval=500ms", *store_values(store, "archive.objectStore"))
        cluster.install(*archive, *ENCRYPTED)
        cluster.settle(3)
        # All writes follow the base backup, so only the log has them.
        wait_for_metric(cluster, "base_timestamp_seconds", 1)
        selected = cluster.kubectl("get", "endpointslices", "-l", f"kubernetes.io/service-name in ({SET},{SET}-peers)",
                                   "-o", "jsonpath={..targetRef.name}")
        expect("archive" not in selected, f"a Service of the members selects the archiver: {selected}")
        revision = write_archived(cluster, "put", "greeting", "hello")
        # By the cluster's clock. The archive knows times to a second, so the moment keeps its distance from both writes.
        wait_for_metric(cluster, "success_timestamp_seconds", 1)
        moment = archiver_metric(cluster, "success_timestamp_seconds") + 3
        wait_for_metric(cluster, "success_timestamp_seconds", moment + 2)
        write_archived(cluster, "put", "greeting", "mistake")
        plain = test.environment.sh(POD, "grep -rl greeting /store || true").strip()
        expect(not plain, f"not encrypted: {plain}")

        when = datetime.fromtimestamp(moment, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        to_time = restore(cluster, store, revision, *archive, "--set", f"restore.toTime={when}")
        cluster.exec(pod_name(2), "get", "greeting", "--expect", "hello")
        wait_for_metric(cluster, "base_timestamp_seconds", 1)
        second, revision = cluster.cluster_id(), write_archived(cluster, "put", "greeting", "again")
        write_archived(cluster, "put", "after", "revision")

        # The place now holds two clusters. --set-json makes the long revision a float, as a values file does.
        to_revision = restore(cluster, store, revision, "--set-json", f"restore.toRevision={revision}",
                              "--set-string", f"restore.cluster={second}")
        cluster.exec(pod_name(2), "get", "greeting", "--expect", "again")
        expect("there is no key" in lacks(cluster, "after"), "a write after the revision is there")
    cluster.purge()
    cluster.kubectl("delete", "secret", SECRET)
    return f"three members restored to a time in {to_time:.1f} s, and to revision {revision} in {to_revision:.1f} s"
