"""What Helm does with the chart as a whole: a rollback to the previous release, and an install by a parent chart."""

import contextlib
import json
import os
import shutil
import tempfile
from pathlib import Path

import pytest
from harness.commands import tool

from .cluster import CHART, RELEASE, ROOT, SET, STUCK_S, Failed, command, pod_name
from .documented import block
from .environment import Missing
from .load import ANONYMOUS, judge
from .rows import expect
from .test_pods import wipe
from .test_upgrade import images, is_rolled_out

RELEASED = "93a10ea7"
RELEASED_LEVEL = 11
TEST_LEVEL = 1000
HERE = Path(__file__).parent


def load_image(test, program, name):
    """Puts an image on the nodes whose entry point is this program, and returns its name."""
    image = f"localhost/kuberaft-e2e:{name}"
    with tempfile.NamedTemporaryFile(suffix=".tar") as archive:
        command(str(HERE / "image"), program, archive.name, image)
        context = command("kubectl", "config", "current-context").strip()
        if context.startswith("kind-"):
            command("kind", "load", "image-archive", archive.name, "--name", context.removeprefix("kind-"))
        else:
            test.environment.run("load", archive.name)
    return image


def image_values(image, prefix=""):
    repository, tag = image.rsplit(":", 1)
    return "--set-string", f"{prefix}image.repository={repository},{prefix}image.tag={tag}"


def claim_size(cluster, name):
    return cluster.kubectl("get", "pvc", name, "-o", "jsonpath={.spec.resources.requests.storage}")


def install_released(test, *more):
    """Installs the previous release's chart with its program, and returns the image."""
    program = os.environ.get("KUBERAFT_RELEASED")
    if not program:
        raise Missing(f"needs KUBERAFT_RELEASED=$(scripts/released {RELEASED})")
    image = load_image(test, program, RELEASED)
    cluster = test.cluster
    cluster.purge()
    with tempfile.TemporaryDirectory() as folder:
        command("git", "-C", ROOT, "archive", f"--output={folder}/chart.tgz", f"{RELEASED}:charts")
        cluster.helm("install", RELEASE, f"{folder}/chart.tgz", *image_values(image), *more)
    cluster.settle(3)
    return image


def roll(test, name, image, *helm):
    """Runs a Helm command under load, until every member has this image."""
    cluster = test.cluster
    with test.measured(name):
        cluster.helm(*helm)
        cluster.wait_for(f"the {name}", lambda: images(cluster) == {image} and is_rolled_out(cluster))


def rollback_states(cluster):
    return [(status or {}).get("rollback", {}) for status in cluster.statuses(cluster.pods())]


def refusal(cluster):
    """The pod whose member has exited with code 5 more than once, and the message in its status."""
    for pod in cluster.pods().values():
        for container in pod.found["status"].get("containerStatuses", []):
            ended = container["lastState"].get("terminated", {})
            if ended.get("exitCode") == 5 and container["restartCount"] >= 2:
                return pod.name, ended.get("message", "")
    return None


def names_levels(text):
    return any(f"level {TEST_LEVEL}" in line and f"level {RELEASED_LEVEL}" in line for line in text.splitlines())


def roll_back_too_late(test):
    cluster = test.cluster
    before = cluster.starts()
    with test.measured("too-late") as measured:
        cluster.helm("rollback", RELEASE, "1")
        pod, message = cluster.until("the old version's refusal", lambda: refusal(cluster))
        cluster.wait_for("the reason in the log", lambda: names_levels(cluster.kubectl("logs", pod, check=False)))
        expect(names_levels(message), f"the status does not name both levels: {message}")
        hit = [name for name, start in cluster.starts().items() if start != before[name]]
        expect(hit == [pod], f"the late rollback reached {hit}")
        cluster.exec(cluster.leader(), "put", "still", "serving")
    return f"stops at {pod}, {measured.round}"


def read_back(load):
    """Finishes the load, with time to read and delete the writes of several rollouts on a busy machine."""
    status, body = load.request("POST", "/finish", timeout=3 * STUCK_S)
    expect(status == 200, f"the load does not finish: {status} {body[:500]!r}")
    judge(json.loads(body))
    load.remove()


@pytest.mark.fresh
def test_helm_rollback(test):
    """From the previous release: upgrade, lose a volume, `helm rollback`, upgrade; then finalize, and roll back too late."""
    with test.load.as_client(ANONYMOUS):
        return upgrade_and_roll_back(test)


def upgrade_and_roll_back(test):
    cluster = test.cluster
    old = install_released(test, "--set", "backup.enabled=true,backup.suspend=true")
    size = claim_size(cluster, f"{SET}-backup")
    upgrade = ("upgrade", RELEASE, CHART, *image_values(cluster.image), "--set", f"config.KUBERAFT_FEATURE_LEVEL={TEST_LEVEL}",
               "--set", "auth.enabled=false")
    roll(test, "upgrade", cluster.image, *upgrade, "--reuse-values")
    cluster.wait_for("the countdown", lambda: any(each.get("finalizes_in_s") for each in rollback_states(cluster)))
    wipe(test, pod_name(1))
    roll(test, "rollback", old, "rollback", RELEASE, "1")
    # This time with the new chart's defaults.
    upgrade += ("--reset-then-reuse-values", "--set", "upgrade.finalizeAfter=manual")
    roll(test, "second-upgrade", cluster.image, *upgrade)
    expect(claim_size(cluster, f"{SET}-backup") == size, "the backups' claim was resized")
    cluster.wait_for("a possible rollback without a deadline",
                     lambda: all(each.get("possible") and "finalizes_in_s" not in each for each in rollback_states(cluster)))

    def is_finalized():
        # Refused until the leader has heard of every member's version.
        with contextlib.suppress(Failed):
            cluster.exec(pod_name(0), "member", "finalize-upgrade")
        return all(each.get("possible") is False for each in rollback_states(cluster))

    cluster.wait_for("the finalization", is_finalized)
    late = roll_back_too_late(test)
    roll(test, "third-upgrade", cluster.image, *upgrade)
    read_back(test.load)
    cluster.purge()
    return f"back to {RELEASED} with a replaced volume, and forward again; after finalizing, a rollback {late}"


def expect_error(cluster, pod, reason, *flags):
    try:
        found = cluster.exec(pod, "get", "greeting", *flags)
    except Failed as error:
        found = str(error)
    expect(reason in found, f"{pod} should respond with '{reason}': {found}")


@pytest.mark.fresh
def test_parent_chart(test):
    """`helm install --wait` of a chart that depends on this one twice; its hook writes with etcdctl and root's password."""
    cluster = test.cluster
    etcdctl = load_image(test, tool("etcdctl"), "etcdctl")
    helms = [helm for helm in ("helm", "helm4") if shutil.which(helm)]
    with tempfile.TemporaryDirectory() as folder:
        parent = shutil.copytree(HERE / "parent", f"{folder}/parent")
        shutil.copytree(CHART, f"{parent}/charts/kuberaft")
        for helm in helms:
            cluster.purge()
            command(helm, "-n", cluster.namespace, "install", RELEASE, parent, "--wait", f"--timeout={STUCK_S}s", "--values=-",
                    *image_values(cluster.image, "etcd."), *image_values(cluster.image, "eventStore."),
                    f"--set=etcdctlImage={etcdctl}", input=block(cluster, "helm-dependency.md", "roles: [root]"))
            expect([pod.is_ready for pod in cluster.pods().values()] == [True] * 4, f"{helm} did not wait: {cluster.picture()}")
            value = cluster.exec(f"{RELEASE}-etcd-2", "get", "greeting", "--user=root:open-sesame")
            expect(value.strip() == "hello", f"the hook wrote {value}")
            expect_error(cluster, f"{RELEASE}-etcd-2", "password", "--user=root:wrong")
            expect_error(cluster, f"{RELEASE}-eventstore-0", "there is no key")
            expect(claim_size(cluster, f"{RELEASE}-eventstore-backup") == "27Gi", "a new claim does not fit the backups")
            cluster.kubectl("delete", "pod", "app-writer")
    cluster.purge()
    return f"with {' and '.join(helms)}: two separate clusters, and the hook's write at its first try"
