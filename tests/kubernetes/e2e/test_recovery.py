"""What is done once a majority is lost, as docs/repair/recovery.md and docs/backup.md say it; and backups."""

import json
import time

import pytest

from .cluster import RELEASE, SET, LATCH, Failed, command, names, pod_name
from .documented import manifests
from .environment import binary
from .object_store import BUCKET, PASSWORD, USER, ObjectStore
from .rows import expect

BACKUP = f"{SET}-backup"
BACKUPS_ON = ("--set", "backup.enabled=true,backup.persistence.size=1Gi,backup.keep=2,archive.enabled=false")
KEYS = 1000


def start_backup(cluster, job):
    cluster.kubectl("create", "job", f"--from=cronjob/{BACKUP}", job)


def job_counts(cluster, job):
    """How many of a job's pods succeeded, and how many failed."""
    status = cluster.api(f"/apis/batch/v1/namespaces/{cluster.namespace}/jobs/{job}")["status"]
    return status.get("succeeded", 0), status.get("failed", 0)


def back_up(cluster, job):
    """Runs the CronJob at once; returns what it says of the backup."""
    start_backup(cluster, job)
    cluster.wait_for(f"job {job}", lambda: job_counts(cluster, job)[0] == 1)
    return json.loads(cluster.kubectl("logs", f"job/{job}"))


def look_at_backups(cluster, verb):
    """What `snapshot list` or `snapshot inspect` say, in a pod with the backups' claim."""
    container = {"name": verb, "image": cluster.image, "args": ["snapshot", verb, "/backups"],
                 "volumeMounts": [{"name": "backups", "mountPath": "/backups"}]}
    spec = {"restartPolicy": "Never", "containers": [container],
            "volumes": [{"name": "backups", "persistentVolumeClaim": {"claimName": BACKUP}}]}
    code, told = cluster.run_pod({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"e2e-{verb}"}, "spec": spec})
    expect(code == 0, f"snapshot {verb} ended with {code}: {told}")
    return json.loads(told)


def stop_all(cluster):
    cluster.scale(0)
    cluster.wait_for("no pods", lambda: not cluster.pods())


def restore_steps(cluster):
    """From the loss of the volumes to the full number of members. Returns what the restore says."""
    cluster.kubectl("delete", "pvc", *(f"data-{name}" for name in names(3)))
    cluster.scale(3)
    told = command(binary(), "restore-release", f"--kube={cluster.namespace}/{SET}", "--yes")
    cluster.settle(3)
    return told


@pytest.mark.fresh
def test_backup_and_restore(test):
    """A backup by the CronJob, at once; all volumes lost; the restore of docs/backup.md; a failed backup; what
    `helm uninstall` leaves."""
    cluster = test.cluster
    cluster.purge()
    cluster.install(*BACKUPS_ON)
    cluster.settle(3)
    cluster.exec(pod_name(0), "bench", f"--requests={KEYS}", "--duration=0s", f"--keys={KEYS}")
    cluster.exec(pod_name(0), "put", "before", "backup")
    began = time.monotonic()
    backup = back_up(cluster, "e2e-backup")
    backed_up = time.monotonic() - began
    cluster.exec(pod_name(0), "put", "after", "backup")
    listed, inspected = (look_at_backups(cluster, verb) for verb in ("list", "inspect"))
    expect([found["file"] for found in listed] == [backup["file"]] == [inspected["file"]], f"not one backup: {listed}")

    stop_all(cluster)
    # Nobody to ask: the run fails and says why; its next try, with the cluster back, succeeds.
    start_backup(cluster, "e2e-backup-fails")
    cluster.wait_for("the backup to fail", lambda: job_counts(cluster, "e2e-backup-fails")[1] > 0)
    why = cluster.kubectl("logs", "job/e2e-backup-fails").strip().splitlines()
    expect(why[0].startswith("error: no node provided a snapshot"), f"it does not say why it failed: {why}")
    began = time.monotonic()
    restored = restore_steps(cluster)
    took = time.monotonic() - began
    source = f"{backup['keys']} keys of cluster {backup['cluster_id']}, at revision {backup['revision']}"
    expect(source in restored, f"another state: {restored}, backup {backup}")
    new = cluster.cluster_id()
    expect(f"as cluster {new}" in restored and cluster.latch() == new != backup["cluster_id"], f"{restored}: {cluster.picture()}")
    expect(cluster.exec(pod_name(2), "get", "before").strip() == "backup", "a key of the backup is not there")
    expect("there is no key" in lacks(cluster, "after"), "a write after the backup is there")
    cluster.wait_for("the failed backup's next try", lambda: job_counts(cluster, "e2e-backup-fails")[0] == 1)
    again = back_up(cluster, "e2e-backup-again")
    # A restore raises the revision, so that no condition from before it can hold by chance.
    is_same = again["keys"] == backup["keys"] and again["revision"] > backup["revision"]
    expect(is_same, f"another state: {again}, backup {backup}")
    left = uninstalled(cluster)
    expect(left == sorted([BACKUP, *(f"data-{name}" for name in names(3))]), f"uninstalling leaves {left}")
    cluster.purge()
    return (f"backup of {backup['keys']} keys in {backed_up:.1f} s; restored to three members in {took:.1f} s, the same "
            f"state; a backup without members fails, its next try succeeds; uninstalling leaves the four claims only")


def store_values(store, below):
    return "--set", (f"{below}.url=s3://{BUCKET}/kv,{below}.env.AWS_ENDPOINT_URL={store.endpoint},"
                     f"{below}.env.AWS_ACCESS_KEY_ID={USER},{below}.env.AWS_SECRET_ACCESS_KEY={PASSWORD}")


@pytest.mark.fresh
def test_object_store(test):
    """By values alone: a backup to an S3 server under load, its check, and a new release that begins with it, only once."""
    cluster = test.cluster
    cluster.purge()
    with ObjectStore(test) as store:
        cluster.install("--set", "backup.enabled=true,backup.check.schedule=@yearly", *store_values(store, "backup.objectStore"))
        cluster.settle(3)
        # Enough for an upload in several parts.
        cluster.exec(pod_name(0), "bench", "--op=put", f"--requests={KEYS}", "--duration=0s", f"--keys={KEYS}", "--value-bytes=32KiB")
        with test.measured("backup") as measured:
            backup = back_up(cluster, "e2e-save")
        test.load.finish()
        expect(store.size(backup["file"]) == backup["file_bytes"], f"the server has another size than {backup}")
        cluster.kubectl("create", "job", f"--from=cronjob/{BACKUP}-check", "e2e-check")
        cluster.wait_for("the check", lambda: job_counts(cluster, "e2e-check")[0] == 1)
        checked = json.loads(cluster.kubectl("logs", "job/e2e-check"))
        expect(checked == backup, f"the check finds {checked}, not {backup}")
        cluster.purge()

        cluster.install(*store_values(store, "restore"))
        took = cluster.settle(3)
        restored = json.loads(cluster.kubectl("logs", pod_name(0), "-c", "restore"))
        expect(restored["state_hash"] == backup["state_hash"], f"another state: {restored}, backup {backup}")
        cluster.wait_for("all keys", lambda: {cluster.metric(pod, "kuberaft_kv_keys ") for pod in names(3)} == {backup["keys"]})
        # The value stays set. A first pod that loses its volume must join the others, and restore nothing.
        cluster.exec(pod_name(0), "put", "after", "restore")
        uid = cluster.pods()[pod_name(0)].uid
        cluster.kubectl("delete", "pvc", f"data-{pod_name(0)}", "--wait=false")
        cluster.delete(pod_name(0))
        cluster.wait_replaced({pod_name(0): uid})
        cluster.settle(3)
        cluster.exec(pod_name(0), "get", "after", "--expect", "restore")
    cluster.purge()
    return (f"{backup['file_bytes'] / 2 ** 20:.0f} MiB saved under load, {measured.round}; same size and digest in the store; "
            f"restored to three members in {took:.1f} s, the same state; not again after the loss of a volume")


def lacks(cluster, key):
    try:
        return cluster.exec(pod_name(1), "get", key)
    except Failed as error:
        return str(error)


def uninstalled(cluster):
    """Names of what there still is of the release after `helm uninstall`."""
    cluster.kubectl("delete", "jobs", "--all")
    cluster.helm("uninstall", RELEASE)
    cluster.wait_for("no pods", lambda: not cluster.pods())
    kinds = ("all,configmaps,secrets,serviceaccounts,roles,rolebindings,persistentvolumeclaims,poddisruptionbudgets,"
             "networkpolicies,leases,endpointslices,controllerrevisions")

    def found():
        text = cluster.kubectl("get", kinds, "-o", "json")
        kept = [item["metadata"]["name"] for item in json.loads(text)["items"]]
        return sorted(name for name in kept if RELEASE in name)

    # What belongs to what was deleted goes a moment later.
    cluster.wait_for("only claims", lambda: all(name.startswith("data-") or name == BACKUP for name in found()))
    return found()


def test_quorum_lost(test):
    """Two of three volumes are lost for good at once; `kuberaft recover` in the pod that docs/repair/recovery.md prints."""
    cluster = test.cluster
    with test.measured("before-loss"):
        # What is to be found again.
        test.sleep(3)
    # It has all that was acknowledged.
    survivor, before = cluster.leader(), cluster.cluster_id()
    lost = [name for name in names(3) if name != survivor]
    uids = {name: pod.uid for name, pod in cluster.pods().items() if name in lost}
    cluster.kubectl("delete", "pvc", *(f"data-{name}" for name in lost), "--wait=false")
    cluster.delete(*lost, force=True)
    cluster.wait_replaced(uids)
    cluster.wait_for("the survivor to have no leader", lambda: "no leader" in cluster.reasons(survivor))
    began = time.monotonic()
    stop_all(cluster)
    (pod,) = manifests(cluster, "repair/recovery.md", "name: kv-recover")
    pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"] = f"data-{survivor}"
    code, told = cluster.run_pod(pod)
    expect(code == 1 and "nothing was changed" in told, f"without --yes it ended with {code}: {told}")
    pod["spec"]["containers"][0]["args"].append("--yes")
    code, told = cluster.run_pod(pod)
    expect(code == 0 and f"ConfigMap {LATCH} now records this cluster" in told, f"recover ended with {code}: {told}")
    cluster.kubectl("delete", "pvc", *(f"data-{name}" for name in lost))
    cluster.scale(3)
    cluster.settle(3)
    took = time.monotonic() - began
    expect(cluster.cluster_id() == cluster.latch() != before, "not the new cluster")
    # Reads all that was acknowledged before.
    found = test.load.finish()["found_writes"]
    return f"{took:.1f} s from the first command to three voters; {found} writes of their own keys found again, none lost"
