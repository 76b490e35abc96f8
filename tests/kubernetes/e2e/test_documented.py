"""The commands of README.md and the Kubernetes guide, in their order, as a reader gives them."""

import contextlib
import json
import os
import re
import tempfile

import pytest

from docs.pages import ON_KUBERNETES, WALK, blocks, guide_blocks

from .cluster import ROOT, RELEASE, command, pod_name
from .environment import Missing, binary
from .object_store import BUCKET, PASSWORD, USER, ObjectStore
from .rows import expect
from .test_plain import await_archived
from .test_recovery import back_up, stop_all

MONITORING = "monitoring.coreos.com"


class Reader:
    """A shell with the chart, `kuberaft`, and the test's namespace as its default. `cleanup` removes its folder."""

    def __init__(self, cluster, cleanup):
        self.cluster, self.count = cluster, 0
        self.folder = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="kuberaft-e2e-"))
        os.symlink(os.path.join(ROOT, "charts"), os.path.join(self.folder, "charts"))
        os.symlink(os.path.abspath(binary()), os.path.join(self.folder, "kuberaft"))
        config = self.write("kubeconfig", command("kubectl", "config", "view", "--minify", "--flatten"))
        self.shell = {"cwd": self.folder,
                      "env": {**os.environ, "KUBECONFIG": config, "PATH": f"{self.folder}:{os.environ['PATH']}"}}
        command("kubectl", "config", "set-context", "--current", f"--namespace={cluster.namespace}", **self.shell)
        # What a reader puts in the place of the page's examples, by regular expression.
        self.own = {r"image\.repository=registry\.example\S+": cluster.values()[1]}

    def write(self, name, text):
        with open(os.path.join(self.folder, name), "w", encoding="utf-8") as file:
            file.write(text)
        return file.name

    def type(self, line):
        self.count += 1
        for example, own in self.own.items():
            line = re.sub(example, own, line)
        printed = command("sh", "-c", line, **self.shell)
        expect("get greeting" not in line or printed.strip() == "hello", f"{line} prints {printed}")

    def settle(self):
        """A reader continues with the next block once the pods have done what the previous one asked for."""
        if replicas := self.cluster.stateful_set()["spec"]["replicas"]:
            self.cluster.wait_for("the rollout", self.is_rolled_out)
            self.cluster.settle(replicas)

    def is_rolled_out(self):
        found = self.cluster.stateful_set()
        is_observed = found["status"]["observedGeneration"] == found["metadata"]["generation"]
        return is_observed and all(pod.revision == found["status"]["updateRevision"] for pod in self.cluster.pods().values())


def walk_commands():
    return [line for section, lines in blocks("README.md") if section == WALK for line in lines]


@pytest.mark.fresh
def test_readme(test):
    """The README's commands for Kubernetes. The image under test takes the place of `docker build`."""
    test.cluster.purge()
    with contextlib.ExitStack() as cleanup:
        reader = Reader(test.cluster, cleanup)
        for section, lines in blocks("README.md"):
            for line in lines:
                if section == ON_KUBERNETES and not line.startswith("docker build"):
                    reader.type(line)
        test.cluster.settle(5)
    test.cluster.purge()
    return f"{reader.count} commands, five members"


def monitoring_types(cluster, cleanup):
    """The guide expects the Prometheus operator. Where it is missing, definitions that accept any object take its place.

    The suite `chart` checks the objects' fields against the operator's schemas.
    """
    if f"{MONITORING}/v1" in cluster.kubectl("api-versions").split():
        return
    any_object = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind in ("ServiceMonitor", "PrometheusRule"):
        plural = f"{kind.lower()}s"
        name = f"{plural}.{MONITORING}"
        spec = {"group": MONITORING, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": True, "storage": True, "schema": any_object}]}
        definition = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": name},
                      "spec": spec}
        cluster.kubectl("create", "-f", "-", input=json.dumps(definition))
        cleanup.callback(cluster.kubectl, "delete", "customresourcedefinition", name)


def expandable_class(cluster, cleanup):
    """A copy of the default storage class whose claims may ask for more. Whether volumes then grow is not checked."""
    for found in cluster.api("/apis/storage.k8s.io/v1/storageclasses")["items"]:
        if found["metadata"].get("annotations", {}).get("storageclass.kubernetes.io/is-default-class") == "true":
            found.update(apiVersion="storage.k8s.io/v1", kind="StorageClass", metadata={"name": cluster.namespace},
                         allowVolumeExpansion=True)
            cluster.kubectl("create", "-f", "-", input=json.dumps(found))
            cleanup.callback(cluster.kubectl, "delete", "storageclass", cluster.namespace)
            return cluster.namespace
    raise Missing("needs a default storage class")


def lose_volumes(cluster):
    stop_all(cluster)
    cluster.kubectl("delete", "pvc", "-l", "app.kubernetes.io/component=member")


def lose_cluster(cluster):
    lose_volumes(cluster)
    cluster.scale(3)
    cluster.wait_for("the latch's refusal", lambda: "says that cluster" in cluster.reasons(pod_name(0)))


def lose_release(cluster):
    back_up(cluster, "to-object-store")
    lose_volumes(cluster)
    cluster.helm("uninstall", RELEASE)


# The situation that the text assumes at the beginning of a section.
BEFORE = {
    "The latch": lose_cluster,
    "Scheduled backups": lambda cluster: cluster.exec(pod_name(0), "put", "greeting", "hello"),
    "Restoring a release": lose_release,
    "Into an existing release": await_archived,
}


@pytest.mark.fresh
def test_guide(test):
    """Every command of the Kubernetes guide, from the first to the last."""
    cluster, before = test.cluster, dict(BEFORE)
    cluster.purge()
    with ObjectStore(test) as store, contextlib.ExitStack() as cleanup:
        reader = Reader(cluster, cleanup)
        monitoring_types(cluster, cleanup)
        reader.own.update({
            "^helm install .*": rf"\g<0> --set persistence.storageClassName={expandable_class(cluster, cleanup)}",
            "BUCKET": BUCKET, "KEY_ID=…": f"KEY_ID={USER}", "ACCESS_KEY=…": f"ACCESS_KEY={PASSWORD}",
            "AWS_REGION=eu-west-1": f"AWS_ENDPOINT_URL={store.endpoint}",
        })
        cleanup.callback(cluster.purge)
        cleanup.callback(cluster.kubectl, "delete", "--ignore-not-found", "secret/backup-credentials",
                         "job/backup-now", "job/to-object-store")
        for section, lines in guide_blocks():
            if step := before.pop(section, None):
                step(cluster)
            for line in lines:
                reader.type(line)
            reader.settle()
        expect(not before, f"the page has no commands under {list(before)}")
    return f"{reader.count} commands; the first key is there after each of two restores"
