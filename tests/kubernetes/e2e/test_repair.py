"""Releases that cannot help themselves, and the one action that repairs each."""

import subprocess
import time

import pytest

from .cluster import SET, names, pod_name
from .environment import binary
from .rows import expect
from .test_upgrade import is_rolled_out, revision

ZONE = "topology.kubernetes.io/zone"


def wait_until_all_wait(cluster, reasons):
    def all_wait():
        found = [pod.container().get("waiting", {}).get("reason") for pod in cluster.pods().values()]
        return len(found) == 3 and all(reason in reasons for reason in found)

    cluster.wait_for(f"three pods in {' or '.join(reasons)}", all_wait)


def repaired(cluster):
    cluster.upgrade("--set", f"podAnnotations.e2e=repaired-{int(time.time())}")
    return cluster.wait_for("the repaired release", lambda: is_rolled_out(cluster))


def break_all_and_repair(test, values, reason):
    """A rollout stops at the first broken pod, so all pods are deleted to give each the broken template."""
    cluster = test.cluster
    with test.measured("before-breaking"):
        test.sleep(2)
    before, good = cluster.cluster_id(), revision(cluster)
    cluster.upgrade("--set", values)
    cluster.wait_for("the template to be seen", lambda: revision(cluster) not in (None, good))
    cluster.delete(*names(3))

    def all_ended():
        statuses = [pod.found["status"].get("containerStatuses", [{}])[0] for pod in cluster.pods().values()]
        return [status.get("lastState", {}).get("terminated", {}).get("reason") for status in statuses] == [reason] * 3

    cluster.wait_for(f"all members to end with {reason}", all_ended)
    took = repaired(cluster)
    expect(cluster.cluster_id() == before, "it is another cluster")
    return f"repaired {took:.0f} s after the upgrade; {test.load.finish()['found_writes']} writes found again, none lost"


@pytest.mark.fresh
def test_repair_wrong_image(test):
    """An installation with an image that does not exist; one `helm upgrade` repairs it."""
    cluster = test.cluster
    cluster.purge()
    cluster.install("--set", "image.tag=is-not-there")
    wait_until_all_wait(cluster, ("ErrImagePull", "ImagePullBackOff"))
    return f"three voters {repaired(cluster):.0f} s after the upgrade"


def test_repair_crashing(test):
    """A setting crashes all members; one `helm upgrade` repairs them."""
    return break_all_and_repair(test, "config.KUBERAFT_ELECTION_TIMEOUT=soon", "Error")


def test_repair_out_of_memory(test):
    """All members run out of memory while they load their data; one `helm upgrade` repairs them."""
    test.cluster.exec(pod_name(0), "bench", "--op=put", "--clients=2", "--requests=300", "--keys=1000", "--value-bytes=256KiB")
    return break_all_and_repair(test, "resources.limits.memory=40Mi,resources.requests.memory=40Mi", "OOMKilled")


def test_rollout_above_max_members(test):
    """A replica above `maxMembers` uses up the disruption budget; the members are updated nevertheless."""
    cluster = test.cluster
    cluster.upgrade("--set", "maxMembers=3")
    cluster.wait_for("the first rollout", lambda: is_rolled_out(cluster))
    cluster.scale(4)
    before = revision(cluster)
    with test.measured("above-max") as measured:
        cluster.upgrade("--set", "maxMembers=3,podAnnotations.e2e=above-max")

        def are_updated():
            newest, pods = revision(cluster), cluster.pods()
            updated = {name for name, pod in pods.items() if pod.revision == newest and pod.is_ready}
            return newest != before and updated >= set(names(3))

        took = cluster.wait_for("the members to be updated", are_updated)
        cluster.scale(3)
        measured.whole()
    cluster.upgrade()
    cluster.wait_for("the default values", lambda: is_rolled_out(cluster))
    return f"{took:.0f} s; {measured.round}"


def test_rollout_with_two_down(test):
    """Two of five pods crash, and use up the disruption budget; the next upgrade completes nevertheless."""
    cluster = test.cluster
    cluster.scale(5)
    cluster.settle(5)
    good = revision(cluster)
    with test.measured("two-down") as measured:
        cluster.upgrade("--set", "config.KUBERAFT_ELECTION_TIMEOUT=soon")

        def broken():
            return [name for name, pod in cluster.pods().items() if pod.revision != good]

        cluster.wait_for("one broken pod", broken)
        cluster.delete(next(name for name in cluster.followers() if name not in broken()))
        cluster.wait_for("two broken pods", lambda: len(broken()) == 2)
        cluster.upgrade("--set", "podAnnotations.e2e=two-down")
        took = cluster.wait_for("the fixed template everywhere", lambda: is_rolled_out(cluster, 5))
        measured.whole(5)
    return f"{took:.0f} s; {measured.round}"


def test_leader_zone(test):
    """`leaderZone`: the leadership moves to that zone without a restart, and stays there."""
    cluster = test.cluster
    follower = cluster.followers()[0]
    node = cluster.pods()[follower].node
    was = cluster.api(f"/api/v1/nodes/{node}")["metadata"]["labels"].get(ZONE)
    cluster.kubectl("label", "--overwrite", "node", node, f"{ZONE}=preferred")
    try:
        # Endpoints get their node's zone when their pod changes.
        old = {follower: cluster.pods()[follower].uid}
        cluster.delete(follower)
        cluster.wait_replaced(old)
        cluster.settle(3)
        cluster.upgrade()
        cluster.wait_for("the default values", lambda: is_rolled_out(cluster))
        inside = [name for name, pod in cluster.pods().items() if pod.node == node]
        cluster.transfer_leadership(next(name for name in names(3) if name not in inside))
        starts = cluster.starts()
        cluster.upgrade("--set", "leaderZone=preferred")
        took = cluster.wait_for("the leader to move", lambda: any(cluster.roles()[name] == "leader" for name in inside))
        term = cluster.status(cluster.leader())["term"]
        test.sleep(45)
        expect(cluster.status(cluster.leader())["term"] == term, "the leadership moved again")
        expect(cluster.starts() == starts, "a pod restarted")
    finally:
        cluster.kubectl("label", "--overwrite", "node", node, f"{ZONE}={was}" if was else f"{ZONE}-")
        cluster.upgrade()
    return f"moved after {took:.0f} s"


def recover(cluster, *flags):
    words = [binary(), "recover", f"--kube={cluster.namespace}/{SET}", *flags]
    done = subprocess.run(words, check=False, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=600)
    return done.returncode, done.stdout + done.stderr


def lose_quorum(test):
    """Deletes two of three volumes. Returns the survivor, which has all acknowledged writes, and the cluster's id."""
    cluster = test.cluster
    with test.measured("before-loss"):
        test.sleep(2)
    survivor, before = cluster.leader(), cluster.cluster_id()
    lost = {name: pod.uid for name, pod in cluster.pods().items() if name != survivor}
    cluster.kubectl("delete", "pvc", *(f"data-{name}" for name in lost), "--wait=false")
    cluster.delete(*lost, force=True)
    cluster.wait_replaced(lost)
    cluster.wait_for("no pod to be ready", lambda: not any(pod.is_ready for pod in cluster.pods().values()))
    return survivor, before


def recovered(test, before, began):
    cluster = test.cluster
    cluster.wait_for("a new cluster", lambda: cluster.latch() != before)
    cluster.settle(3)
    took = time.monotonic() - began
    expect(cluster.cluster_id() == cluster.latch(), "the latch names another cluster")
    return f"three voters after {took:.0f} s; {test.load.finish()['found_writes']} writes found again, none lost"


def test_recover_by_command(test):
    """Two of three volumes are deleted; `kuberaft recover --kube`, which refuses a healthy or merely stopped cluster."""
    cluster = test.cluster
    code, told = recover(cluster, "--yes")
    expect(code == 1 and "a majority may be running" in told, f"a healthy cluster: {code}, {told}")
    cluster.scale(0)
    cluster.wait_for("the pods to go", lambda: not cluster.pods())
    code, told = recover(cluster, "--yes")
    expect(code == 1 and "3 of 3 voters have their data" in told, f"a stopped cluster: {code}, {told}")
    test.prepare()
    survivor, before = lose_quorum(test)
    code, told = recover(cluster)
    expect(code == 1 and f"{survivor} has the latest log" in told and "scaled back to 3" in told, f"unconfirmed: {code}, {told}")
    expect(cluster.latch() == before, "the latch was changed without a confirmation")
    began = time.monotonic()
    code, told = recover(cluster, "--yes")
    expect(code == 0, f"confirmed: {code}, {told}")
    return recovered(test, before, began)


def test_recover_by_value(test):
    """Two of three volumes are deleted; `recover.cluster` names the cluster, and has no effect a second time."""
    cluster = test.cluster
    _, before = lose_quorum(test)
    began = time.monotonic()
    cluster.upgrade("--set-string", f"recover.cluster={before}")
    told = recovered(test, before, began)
    code, again = recover(cluster, f"--cluster={before}", "--yes")
    expect(code == 0 and "already recovered" in again, f"a second time: {code}, {again}")
    cluster.upgrade()
    return told
