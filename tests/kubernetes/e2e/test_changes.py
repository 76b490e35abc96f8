"""Changed values: each rolls out, or is refused with steps that work."""

import contextlib
import json
import re

import pytest

from .cluster import CHART, RELEASE, SET, Failed, command, pod_name
from .rows import expect
from .test_overlaps import start_afresh
from .test_upgrade import is_rolled_out


def wait_for_event(cluster, reason, text):
    listing = ["get", "events", f"--field-selector=reason={reason},reportingComponent=kuberaft"]
    cluster.wait_for(f"an Event {reason} with '{text}'", lambda: text in cluster.kubectl(*listing))


def wait_for_rollout(cluster, members=3):
    return cluster.wait_for("the rollout", lambda: is_rolled_out(cluster, members))


def stop(cluster):
    cluster.scale(0)
    cluster.wait_for("the pods to go", lambda: not cluster.pods())


def change_each_class(test, program):
    cluster = test.cluster

    def helm(*words):
        return command(program, "-n", cluster.namespace, "--kube-as-user=tenant", *words)

    def upgrade(*values):
        return helm("upgrade", "--install", RELEASE, CHART, *cluster.values(), *(f"--set={value}" for value in values))

    def refusal(value):
        revisions = helm("history", RELEASE)
        try:
            upgrade(value)
        except Failed as error:
            expect(helm("history", RELEASE) == revisions, f"{value} fails only halfway: {error}")
            return str(error)
        raise Failed(f"{value} is accepted")

    upgrade()
    cluster.settle(3)
    wait_for_event(cluster, "LeaderElected", SET)
    with test.measured(f"{program}-classes"):
        starts = cluster.starts()
        for values, sources in ((["networkPolicy.opsFrom[0].ipBlock.cidr=0.0.0.0/0", "backup.enabled=true"], True), ([], False)):
            upgrade(*values)
            expect(("0.0.0.0/0" in cluster.kubectl("get", "networkpolicy", SET, "-o=json")) == sources, f"{values} has no effect")
            wait_for_rollout(cluster)
        expect("cannot change" in refusal("fullnameOverride=other"), "the refusal does not name the cause")
        expect(re.findall(r"--replicas=(\d)", refusal("ports.peer=7100")) == ["0", "3"], "the refusal does not have the steps")
        expect(cluster.starts() == starts, "a member was restarted")
        for values in (["serviceAccount.name=store", "ports.etcd=2479"], []):
            upgrade(*values)
            wait_for_rollout(cluster)
        for values in (["ports.peer=7100"], []):
            stop(cluster)
            upgrade(*values)
            cluster.kubectl("--as=tenant", "scale", "statefulset", SET, "--replicas=3")
            wait_for_rollout(cluster)


@pytest.mark.fresh
def test_value_classes(test):
    """The administrator of one namespace changes a value of each class under load, and back, with Helm 3 and 4."""
    cluster = test.cluster
    start_afresh(test)
    cluster.kubectl("create", "rolebinding", "tenant", "--clusterrole=admin", "--user=tenant")
    for program in ("helm", "helm4"):
        cluster.kubectl("delete", "events", "--field-selector=reason=LeaderElected")
        change_each_class(test, program)
        start_afresh(test)
    cluster.kubectl("delete", "rolebinding", "tenant")
    return "at once, by a rollout, by the advised steps, and refused"


@pytest.mark.fresh
def test_account_rolled_back(test):
    """A new service account rolls out, and so does the rollback to the first revision. An uninstall leaves neither behind."""
    cluster = test.cluster
    start_afresh(test)
    test.prepare()
    with test.measured("account") as measured:
        cluster.upgrade("--set=serviceAccount.name=store")
        wait_for_rollout(cluster)
        cluster.helm("rollback", RELEASE, "1")
        wait_for_rollout(cluster)
    test.load.finish()
    cluster.helm("uninstall", RELEASE)
    left = ["get", "pods,serviceaccounts,rolebindings", f"--selector=app.kubernetes.io/instance={RELEASE}", "--output=name"]
    took = cluster.wait_for("the release to go", lambda: not cluster.kubectl(*left))
    start_afresh(test)
    return f"{measured.round}; uninstalled in {took:.0f} s"


@pytest.mark.fresh
def test_rendered_offline(test):
    """Without the cluster, the chart can neither refuse a peer port nor keep an account. The members name both causes."""
    cluster = test.cluster
    start_afresh(test)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(cluster.purge)

        def sync(*values):
            settings = [f"--set={each}" for each in values]
            rendered = cluster.helm("template", RELEASE, CHART, "--skip-tests", *cluster.values(), *settings)
            cleanup.callback(cluster.kubectl, "delete", "--ignore-not-found", "--filename=-", input=rendered)
            cluster.kubectl("apply", "--filename=-", input=rendered)

        sync()
        cluster.settle(3)
        with test.measured("offline") as measured:
            starts = cluster.starts()
            sync("ports.peer=7100")
            wait_for_event(cluster, "PodStuck", "another ports.peer")
            expect(len(starts.items() - cluster.starts().items()) == 1, "the port has reached more than one pod")
            sync()
            wait_for_rollout(cluster)
            sync("serviceAccount.name=store")
            cluster.wait_for("the finding", lambda: "kubernetes_denied" in json.dumps(cluster.status(pod_name(0))))
            sync("serviceAccount.name=store", "repairJob.mode=always")
            wait_for_rollout(cluster)
        test.load.finish()
    return str(measured.round)


@pytest.mark.fresh
def test_stuck_backup(test):
    """A run that cannot start does not block the next one, once the values are corrected."""
    cluster = test.cluster
    start_afresh(test)
    values = "--set=replicaCount=1,backup.enabled=true,backup.schedule=* * * * *"
    status = ["get", "cronjob", f"{SET}-backup", "--output=jsonpath={.status}"]
    cluster.install(values, "--set=backupEncryption.secretName=absent")
    cluster.wait_for("a run", lambda: "active" in cluster.kubectl(*status))
    cluster.upgrade(values)
    took = cluster.wait_for("a backup", lambda: "lastSuccessfulTime" in cluster.kubectl(*status))
    wait_for_event(cluster, "BackupJobDeleted", f"{SET}-backup")
    start_afresh(test)
    return f"a backup {took:.0f} s after the correction"
