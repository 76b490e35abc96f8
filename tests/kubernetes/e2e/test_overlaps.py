"""Operations that overlap, and pods that need a person. `kuberaft sim --kubernetes` tries many more on its model."""

import contextlib
import json
import re
import shlex
from collections.abc import Iterator

import pytest

from .cluster import RELEASE, SET, Cluster, command, names, pod_name
from .environment import binary
from .rows import Test, expect
from .test_repair import recover

ZONE = "topology.kubernetes.io/zone"
FIRST = pod_name(0)


def event(cluster: Cluster, reason: str, *parts: str) -> str:
    """Waits for an Event of this reason whose message has all these parts, and returns the message."""

    def find() -> str | None:
        found = cluster.api(f"/api/v1/namespaces/{cluster.namespace}/events?fieldSelector=reason%3D{reason}")["items"]
        return next((each["message"] for each in found if all(part in each["message"] for part in parts)), None)

    return cluster.until(f"the Event {reason} with {parts}", find)


def forget_events(cluster: Cluster) -> None:
    cluster.kubectl("delete", "events", "--field-selector=reportingComponent=kuberaft")


def follow(message: str, *verbs: str) -> None:
    """Runs the commands of an Event that begin with one of these verbs, as they are printed."""
    printed = [line for line in re.findall(r"`kubectl ([^`]+)`", message) if line.startswith(verbs)]
    expect(printed, f"no command to {verbs}: {message}")
    for line in printed:
        command("kubectl", *shlex.split(line))


def findings(cluster: Cluster, pod: str) -> dict[tuple[str, str], str]:
    """The advice of each finding, by its code and subject."""
    status = json.loads(cluster.ask(pod, "/v1/status") or "{}")
    return {(each["code"], each.get("subject", "")): each["advice"] for each in status.get("health", {}).get("findings", [])}


def start_afresh(test: Test) -> None:
    """For rows that leave two members on one node, or Helm revisions of their own."""
    test.load.finish()
    test.load.remove()
    test.cluster.purge()


@contextlib.contextmanager
def first_pod_pending(cluster: Cluster) -> Iterator[None]:
    """Its volume is local, so it cannot leave its node."""
    node = cluster.pods()[FIRST].node
    cluster.kubectl("cordon", node)
    try:
        cluster.kubectl("delete", "pod", FIRST)
        yield
    finally:
        cluster.kubectl("uncordon", node)


def test_wiped_and_scaled_down(test: Test) -> str:
    """Pod 0's volume is replaced, and a second later only that pod is wanted: it gets the data, and then the others go."""
    cluster = test.cluster
    before = cluster.status(FIRST)
    with test.measured("wiped-and-scaled") as measured:
        cluster.kubectl("delete", "pvc", f"data-{FIRST}", "--wait=false")
        cluster.delete(FIRST)
        test.sleep(1)
        cluster.scale(1)
        measured.whole(1)
    after = cluster.status(FIRST)
    expect(after["cluster_id"] == before["cluster_id"] and after["node_id"] != before["node_id"], f"no new member: {after}")
    test.load.finish()
    return str(measured.round)


def test_claim_deleted_and_scaled_down(test: Test) -> str:
    """Only pod 0's claim is deleted, and the pod runs on: the scale-down to it waits, and the Event's command lets it finish."""
    cluster = test.cluster
    forget_events(cluster)
    with test.measured("claim-and-scaled") as measured:
        cluster.kubectl("delete", "pvc", f"data-{FIRST}", "--wait=false")
        cluster.scale(1)
        advice = event(cluster, "PodStuck", f"claim of pod {FIRST}")
        voters = sorted(voter["name"] for voter in cluster.status(FIRST)["voters"])
        expect(voters == names(3), f"members were removed in favour of a deleted volume: {voters}")
        follow(advice, "delete pod")
        measured.whole(1)
    test.load.finish()
    return str(measured.round)


@pytest.mark.fresh
def test_rolled_back_to_fewer(test: Test) -> str:
    """A bad image stops at pod 0, and `helm rollback` goes back to one replica: that pod is replaced before the scale-down."""
    cluster = test.cluster
    start_afresh(test)
    cluster.install("--set", "replicaCount=1")
    cluster.scale(3)
    cluster.settle(3)
    cluster.transfer_leadership(pod_name(1))
    with test.measured("rolled-back") as measured:
        cluster.upgrade("--set", "replicaCount=1,image.tag=is-not-there,image.pullPolicy=Never")
        cluster.wait_for("the broken pod", lambda: "ErrImageNeverPull" in cluster.kubectl("get", "pods"))
        cluster.helm("rollback", RELEASE, "1")
        measured.whole(1)
    start_afresh(test)
    return str(measured.round)


@pytest.mark.fresh
def test_max_members_lowered(test: Test) -> str:
    """One upgrade lowers `maxMembers` with the replica count. The surplus members are still removed."""
    cluster = test.cluster
    start_afresh(test)
    cluster.install()
    cluster.settle(3)
    cluster.exec(FIRST, "put", "before", "kept")
    cluster.upgrade("--set", "replicaCount=1,maxMembers=1")
    cluster.settle(1)
    expect(cluster.exec(FIRST, "get", "before").strip() == "kept", "the key is gone")
    start_afresh(test)
    return "one member is left"


@pytest.mark.fresh
def test_repaired_to_fewer(test: Test) -> str:
    """A bad image stops one of two pods, so nobody leads. An upgrade to one replica replaces it, past the surplus pod."""
    cluster = test.cluster
    start_afresh(test)
    cluster.install("--set", "replicaCount=2")
    cluster.settle(2)
    cluster.exec(FIRST, "put", "before", "kept")
    cluster.transfer_leadership(pod_name(1))
    cluster.upgrade("--set", "replicaCount=2,image.tag=is-not-there,image.pullPolicy=Never")
    cluster.wait_for("the broken pod", lambda: "ErrImageNeverPull" in cluster.kubectl("get", "pods"))
    cluster.upgrade("--set", "replicaCount=1,podAnnotations.e2e=repaired")
    took = cluster.settle(1)
    expect(cluster.exec(FIRST, "get", "before").strip() == "kept", "the key is gone")
    start_afresh(test)
    return f"one voter after {took:.1f} s"


def test_scale_down_waits(test: Test) -> str:
    """The pod that stays is Pending. The surplus pods take the Service's clients, and wait through an API server outage."""
    cluster, environment = test.cluster, test.environment
    environment.need_program()
    forget_events(cluster)
    with test.measured("scale-down-waits") as measured:
        with first_pod_pending(cluster):
            cluster.scale(1)
            event(cluster, "PodStuck", f"Pod {FIRST} is not scheduled")
            serving = cluster.kubectl("get", "endpointslices", f"--selector=kubernetes.io/service-name={SET}",
                                      "--output=jsonpath={.items[*].endpoints[*].conditions.serving}")
            expect(serving.split() == ["true", "true"], f"the surplus pods do not serve: {serving}")
            environment.stop_api()
            test.sleep(10)
            environment.start_api()
            cluster.wait_for("the API server", cluster.nodes)
        measured.whole(1)
    test.load.finish()
    return str(measured.round)


def replace_member_of_dead_node(test: Test, is_object_deleted: bool) -> str:
    cluster, environment = test.cluster, test.environment
    environment.need_program()
    forget_events(cluster)
    with test.measured("dead-node") as measured:
        pod, node = test.leader_away_from_load()
        other = next(name for name in names(3) if name != pod)
        environment.crash(node)
        advice = event(cluster, "PodStuck", f"Pod {pod} is silent on node {node}")
        cluster.wait_for("the finding", lambda: "--force" in findings(cluster, other).get(("pod_stuck", pod), ""))
        try:
            if is_object_deleted:
                cluster.kubectl("delete", "node", node)
            else:
                follow(advice, "taint")
            unscheduled = event(cluster, "PodStuck", f"Pod {pod} is not scheduled")
            status = command(binary(), "status", "--output=table", f"--kube={cluster.namespace}/{SET}")
            expect(f"pod {pod}: " in status and "--endpoints" not in status, f"status does not name the pod: {status}")
            follow(unscheduled, "delete")
            measured.whole()
        finally:
            cluster.kubectl("taint", "node", node, "node.kubernetes.io/out-of-service-", check=False)
            environment.boot(node)
        cluster.wait_for("the node", lambda: re.search(r"\bReady", cluster.kubectl("get", "node", node, check=False)))
        cluster.settle(3)
    start_afresh(test)
    return str(measured.round)


def test_dead_node(test: Test) -> str:
    """A node is powered off, and its object stays. The Events' commands restore three voters; then the node returns after all."""
    return replace_member_of_dead_node(test, is_object_deleted=False)


def test_dead_node_deleted(test: Test) -> str:
    """The same, but the Node object is deleted."""
    return replace_member_of_dead_node(test, is_object_deleted=True)


@pytest.mark.fresh
def test_zones(test: Test) -> str:
    """Two of three nodes share a zone. A majority in one zone is named; `strictSpread` allows no fourth pod."""
    cluster = test.cluster
    start_afresh(test)
    nodes = cluster.nodes()
    with contextlib.ExitStack() as cleanup:
        for node in nodes:
            cleanup.callback(cluster.kubectl, "label", "node", node, f"{ZONE}-")
            cluster.kubectl("label", "node", node, f"{ZONE}={'b' if node == nodes[-1] else 'a'}")
        cleanup.callback(cluster.purge)
        # All in one zone, which only the list of nodes shows to be a choice. Then in both.
        for values in (("--set-json", f'nodeSelector={{"{ZONE}": "a"}}', "--set", "readNodeZones=true"),
                       ("--set", "strictSpread=true")):
            cluster.purge()
            forget_events(cluster)
            cluster.install(*values)
            cluster.settle(3)
            event(cluster, "MajorityInOneZone", "zone a")
            cluster.wait_for("the advice", lambda: ("majority_in_one_zone", "") in findings(cluster, FIRST))
        cluster.scale(len(nodes) + 1)
        return event(cluster, "PodStuck", "is not scheduled", "anti-affinity")


def test_pods_over_quota(test: Test) -> str:
    """A ResourceQuota keeps two more pods from being created. The Event names them, and its command goes back."""
    cluster = test.cluster
    forget_events(cluster)
    # Three members and the archiver.
    cluster.kubectl("create", "quota", "pods", "--hard=pods=4")
    try:
        cluster.wait_for("the quota", lambda: cluster.kubectl("get", "quota", "pods", "--output=jsonpath={.status.used}"))
        cluster.scale(5)
        advice = event(cluster, "PodStuck", f"{pod_name(3)}, {pod_name(4)}", "ResourceQuota")
        follow(advice, "scale")
        cluster.wait_for("the finding's end", lambda: all(code != "pod_stuck" for code, _ in findings(cluster, FIRST)))
    finally:
        cluster.kubectl("delete", "quota", "pods")
    cluster.settle(3)
    return advice


def test_recover_removed_copy(test: Test) -> str:
    """After a scale-down to one, the last volume is lost. `kuberaft recover --kube` takes a removed member's copy."""
    cluster = test.cluster
    test.load.finish()
    cluster.exec(FIRST, "put", "before", "kept")
    cluster.scale(1)
    cluster.settle(1)
    cluster.kubectl("delete", "pvc", f"data-{FIRST}", "--wait=false")
    cluster.kubectl("delete", "pod", FIRST)
    cluster.wait_for("the latch's refusal", lambda: "says that cluster" in cluster.reasons(FIRST))
    code, told = recover(cluster, "--yes")
    expect(code == 0 and "lacks all that the remaining members wrote" in told, f"{code}, {told}")
    cluster.settle(cluster.stateful_set()["spec"]["replicas"])
    expect(cluster.exec(FIRST, "get", "before").strip() == "kept", "the copy lacks a write from before its removal")
    start_afresh(test)
    return told.strip().splitlines()[-1]
