"""A bad change reaches one member, and the others go on serving."""

import pytest

from .cluster import RELEASE, SET, command, pod_name
from .environment import binary
from .rows import expect
from .test_changes import wait_for_event, wait_for_rollout
from .test_overlaps import start_afresh
from .test_upgrade import revision


def updated(cluster):
    newest = revision(cluster)
    return [name for name, pod in cluster.pods().items() if pod.revision == newest]


def test_late_crash(test):
    """With `minReadySeconds`, a template whose member dies after a minute reaches one of three, and is undone at once."""
    cluster = test.cluster
    # A liveness probe that cannot pass, from the 60th second on.
    patch = '[{"op": "replace", "path": "/spec/template/spec/containers/0/livenessProbe", "value": %s}]'
    probe = '{"tcpSocket": {"port": 1}, "initialDelaySeconds": 60, "periodSeconds": 1, "failureThreshold": 1}'
    cluster.upgrade("--set=upgrade.minReadySeconds=90")
    wait_for_rollout(cluster)
    with test.measured("late-crash") as measured:
        cluster.kubectl("patch", "statefulset", SET, "--type=json", "--patch", patch % probe)
        wait_for_event(cluster, "PodStuck", "keeps restarting")
        expect(len(updated(cluster)) == 1, f"the template has reached {updated(cluster)}")
        cluster.kubectl("rollout", "undo", "statefulset", SET)
        wait_for_rollout(cluster)
    cluster.upgrade()
    return str(measured.round)


def test_canary(test):
    """A partition holds a rollout at one member. The status says so, and waiting, scaling and a rollback work meanwhile."""
    cluster = test.cluster
    with test.measured("canary") as measured:
        cluster.upgrade("--set=upgrade.partition=2,podAnnotations.e2e=canary,waitJob.enabled=true")
        status = [binary(), "status", "--output=table", f"--kube={cluster.namespace}/{SET}"]
        cluster.wait_for("the status", lambda: "held at partition 2" in command(*status, check=False))
        for members in (4, 3):
            cluster.scale(members)
            cluster.settle(members)
        expect(updated(cluster) == [pod_name(2)], f"the template has reached {updated(cluster)}")
        cluster.helm("rollback", RELEASE)
        wait_for_rollout(cluster)
    return str(measured.round)


@pytest.mark.fresh
def test_less_memory(test):
    """A memory limit whose quota is below the stored data reaches one member, and the cluster still takes writes."""
    cluster = test.cluster
    start_afresh(test)
    test.prepare()
    # Keys stay in memory whatever their size, and these are about 70 MiB. The pod has no room to check them first.
    lines = "".join(f'{{"key": "{number:04000}", "value": ""}}\n' for number in range(18_000))
    cluster.kubectl("exec", "--stdin", pod_name(0), "--", "kuberaft", "import", "-", "--yes", input=lines)
    cluster.upgrade("--set=resources.limits.memory=256Mi")
    wait_for_event(cluster, "RolloutWaits", "exceeds a quota")
    expect(len(updated(cluster)) == 1, f"the template has reached {updated(cluster)}")
    cluster.exec(pod_name(0), "put", "still", "writable")
    cluster.upgrade()
    wait_for_rollout(cluster)
    start_afresh(test)
    return "stopped at the first pod"


@pytest.mark.fresh
def test_shrunk_with_bad_image(test):
    """One upgrade has two replicas and a missing image. Writes work beyond the grace period, and a rollback repairs it."""
    cluster = test.cluster
    start_afresh(test)
    cluster.install("--set=terminationGracePeriodSeconds=90")
    cluster.settle(3)
    with test.measured("shrunk") as measured:
        cluster.upgrade("--reuse-values", "--set=replicaCount=2,image.tag=is-not-there,image.pullPolicy=Never")
        cluster.wait_for("the surplus pod to go", lambda: pod_name(2) not in cluster.pods())
        wait_for_event(cluster, "PodStuck", "helm rollback")
        cluster.exec(cluster.leader(), "put", "still", "writable")
        cluster.helm("rollback", RELEASE, "1")
        wait_for_rollout(cluster)
    start_afresh(test)
    return str(measured.round)
