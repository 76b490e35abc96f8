"""The jobs on a release with the default values, with each tool that installs it."""

import contextlib
import json
import re
import time

import pytest
from harness.commands import tool

from .application import MAX_KEYS, NAME, PREFIX, Application, decoded
from .cluster import MEMBERS, RELEASE, SET, command, names, pod_name
from .environment import binary
from .installers import Helm, Rendered
from .rows import expect
from .test_helm import load_image
from .test_outside import command as with_kube
from .test_upgrade import is_rolled_out

ARCHIVER = f"deployment/{SET}-archive"


def stranger(cluster, *words):
    """Runs a command in a pod that has no Secret. Returns its exit code and what it has printed."""
    container = {"name": "stranger", "image": cluster.image, "args": [*words, f"--endpoints={SET}.{cluster.namespace}:7001"]}
    return cluster.run_pod({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "stranger"},
                            "spec": {"restartPolicy": "Never", "containers": [container]}})


def expect_open(cluster):
    code, said = stranger(cluster, "put", "anybody", "writes")
    expect(code == 0, f"the release is not open: {said}")


def expect_closed(cluster):
    code, said = stranger(cluster, "get", "--prefix", "")
    expect(code != 0 and "credentials" in said, f"a pod without credentials gets {code}: {said}")


def secret(cluster, suffix):
    return decoded(cluster.api(f"/api/v1/namespaces/{cluster.namespace}/secrets/{SET}-{suffix}"))


def expect_no_leak(application, printed):
    """The application's namespace has only its own password, and nothing that people read has any."""
    cluster = application.cluster
    foreign = [secret(cluster, "app")["password"], secret(cluster, "administrator")["secret"].strip(), "PRIVATE KEY"]
    found = json.loads(application.kubectl("get", "secrets,configmaps", "--output=json"))["items"]
    held = json.dumps([decoded(one) if one["kind"] == "Secret" else one for one in found])
    expect(not any(text in held for text in foreign), "the application's namespace holds a credential of somebody else")
    shown = printed + cluster.kubectl("get", "events,configmaps", "--output=json")
    shown += cluster.kubectl("logs", f"--selector=app.kubernetes.io/instance={RELEASE}", "--tail=-1")
    credentials = [*foreign, application.secret()["password"]]
    expect(not any(text in shown for text in credentials), "a log, Event or note holds a credential")


def await_archived(cluster):
    """Waits until the archive has the cluster's last write."""
    cluster.exec(pod_name(0), "put", "archived", mark := str(time.time_ns()))
    read = ["exec", ARCHIVER, "--", "kuberaft", "get", "archived", "--from=/archive", f"--cluster={cluster.cluster_id()}"]
    cluster.wait_for("the archive", lambda: cluster.kubectl(*read, check=False).strip() == mark)


@pytest.mark.quick
def test_application(test):
    """A stranger gets no key. An application gets its prefix by one value and one Secret, and is named when it is full."""
    cluster = test.cluster
    expect_closed(cluster)
    starts = cluster.starts()
    with Application(cluster) as application:
        use(application, Helm(cluster, "helm"))
        cluster.upgrade("--reset-values")
    expect(cluster.starts() == starts, "a member was restarted")
    return "closed to a stranger; a prefix and a quota without a restart"


def use(application, installer):
    printed = installer.apply(application.values)
    application.start()
    expect("forbidden" in application.refusal("get", "hello"), "the application reads outside its prefix")
    expect_no_leak(application, printed)
    # Its lock and its order are keys too.
    for number in range(MAX_KEYS - 2):
        application.exec("put", f"{PREFIX}item-{number}", "first")
    expect("quota" in application.refusal("put", f"{PREFIX}more", "x"), "the quota does not hold")
    status = application.cluster.exec(pod_name(0), "status", "--output=table")
    expect(f"Tenant {NAME}" in status, f"status does not name the full tenant: {status}")


def undo_delete(application):
    """The keys come back from the archive, and a value that was written since stays."""
    cluster = application.cluster
    await_archived(cluster)
    revision = cluster.status(pod_name(0))["revision"]
    application.exec("del", "--prefix", f"{PREFIX}item-")
    application.exec("put", f"{PREFIX}item-1", "newer")
    in_archiver = ["exec", "--stdin", ARCHIVER, "--", "kuberaft"]
    rows = cluster.kubectl(*in_archiver, "export", "--from=/archive", f"--to-revision={revision}", f"{PREFIX}item-", input="")
    cluster.kubectl("exec", "--stdin", pod_name(0), "--", "kuberaft", "import", "--missing", "-", input=rows)
    values = [application.exec("get", f"{PREFIX}item-{number}").strip() for number in (0, 1)]
    expect(values == ["first", "newer"], f"after the import, the keys hold {values}")


def rotate(test, application):
    """Under load. The pod's files change only a minute later, so it first goes on with the old ones."""
    cluster = test.cluster
    before = application.secret()
    with test.measured("rotation") as measured:
        with_kube(test, "rotate", "password", NAME)
        application.expect_undisturbed()
        with_kube(test, "rotate", "ca")
        application.expect_undisturbed()
    expect(not measured.round.failures(), f"requests failed: {measured.round.failures()}")
    after = application.secret()
    expect(all(before[key] != after[key] for key in ("password", "ca.crt")), "the Secret has not changed")
    application.run(cluster.image, "get", f"{PREFIX}order")
    test.load.finish()


def lose_volumes(cluster):
    cluster.kubectl("delete", "pvc", f"--selector={MEMBERS}", "--wait=false")
    cluster.delete(*names(3), force=True)


def restore(test, installer, application):
    """All volumes are lost: the pods name a command, which brings back the last write. So does a value, for a new release."""
    cluster = test.cluster
    last = application.write()
    await_archived(cluster)
    lose_volumes(cluster)
    named = cluster.until("the pods to name a command",
                          lambda: re.search("`kuberaft (restore-release .*?)`", cluster.reasons(pod_name(0))))

    installer.apply({"restore": {"claim": f"{SET}-archive"}, "replicaCount": 1}, release="next")
    read = ["exec", "next-kuberaft-0", "--", "kuberaft", "get", f"{PREFIX}order"]
    cluster.wait_for("the new release to have the data", lambda: cluster.kubectl(*read, check=False).strip() == last)
    installer.uninstall("next")
    cluster.wait_for("its pod to go", lambda: "next-kuberaft-0" not in cluster.pods())

    began = time.monotonic()
    command(binary(), *named.group(1).split(), "--yes")
    cluster.wait_for("a member that serves", lambda: any(pod.is_ready for pod in cluster.pods().values()))
    took = time.monotonic() - began
    cluster.settle(3)
    expect(application.run(cluster.image, "get", f"{PREFIX}order").strip() == last, "the last write is lost")
    expect_closed(cluster)
    installer.uninstall()
    return took


def do_jobs(test, installer):
    cluster = test.cluster
    etcdctl = load_image(test, tool("etcdctl"), "etcdctl")
    cluster.purge()
    began = time.monotonic()
    installer.apply()
    cluster.settle(3)
    cluster.kubectl("rollout", "status", ARCHIVER)
    installed = time.monotonic() - began
    cluster.exec(pod_name(0), "put", "hello", "world")
    expect(with_kube(test, "get", "hello").strip() == "world", "--kube does not read the key")
    expect_closed(cluster)
    with Application(cluster) as application:
        use(application, installer)
        expect("first" in application.run(etcdctl, "get", f"{PREFIX}item-0"), "etcdctl does not read the key")
        reached = application.run(etcdctl, "endpoint", "status", "--cluster")
        expect(reached.count("https://") == 3, f"etcdctl does not reach each member: {reached}")
        undo_delete(application)
        rotate(test, application)
        restored = restore(test, installer, application)
    cluster.purge()
    return f"{installer.name}: ready with its archiver after {installed:.1f} s; restored in {restored:.1f} s"


@pytest.mark.fresh
def test_plain_helm3(test):
    """Each job, with Helm 3."""
    return do_jobs(test, Helm(test.cluster, "helm"))


@pytest.mark.fresh
def test_plain_helm4(test):
    """Each job, with Helm 4."""
    return do_jobs(test, Helm(test.cluster, "helm4"))


@pytest.mark.fresh
def test_plain_rendered(test):
    """Each job, with `helm template` and `kubectl apply`."""
    return do_jobs(test, Rendered(test.cluster))


@contextlib.contextmanager
def undisturbed(test, application, name):
    """Around a change that replaces the pods. No client that has the release's credentials may be refused."""
    cluster = test.cluster
    before = {name: pod.uid for name, pod in cluster.pods().items()}
    with test.measured(name) as measured:
        yield
        cluster.wait_replaced(before)
        cluster.wait_for("the rollout", lambda: is_rolled_out(cluster))
    expect(not measured.round.refusals(), f"{name}: requests failed: {measured.round.refusals()}")
    application.expect_undisturbed()


def close_and_reopen(test, installer):
    cluster = test.cluster
    cluster.purge()
    with Application(cluster) as application:
        installer.apply({**application.values, "auth": {"enabled": False}})
        cluster.settle(3)
        application.start()
        expect_open(cluster)
        cluster.wait_for("the stranger in status", lambda: "Anonymous clients" in with_kube(test, "status", "--output=table"))
        with undisturbed(test, application, "closing"):
            installer.apply({**application.values, "auth": {"enabled": True}, "tls": {"enabled": True}})
        expect(stranger(cluster, "get", "anybody")[0] != 0, "the release is still open")
        with undisturbed(test, application, "reopening"):
            installer.roll_back()
        expect_open(cluster)
        test.load.finish()
        installer.uninstall()
    cluster.purge()


@pytest.mark.fresh
def test_closing(test):
    """An open release gets authentication and TLS without a failed request, and a rollback opens it again. With each tool."""
    installers = [Helm(test.cluster, "helm"), Helm(test.cluster, "helm4"), Rendered(test.cluster)]
    for installer in installers:
        close_and_reopen(test, installer)
    return f"no failed request with {', '.join(installer.name for installer in installers)}"
