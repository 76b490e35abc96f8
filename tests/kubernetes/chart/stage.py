"""An API server without controllers, on which users with different rights take the steps of uses.py, each use in a namespace."""

import base64
import contextlib
import http.client
import itertools
import json
import os
import shlex
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from harness import Failed
from harness.api_server import ApiServer
from harness.cluster import Etcd
from harness.commands import tool
from harness.wait import until
from peer_secrets import peer_secrets

RBAC = "/apis/rbac.authorization.k8s.io/v1"
NAME = "kv-kuberaft"


def rule(group: str, resources: str, verbs: str = "*") -> dict[str, list[str]]:
    return {"apiGroups": [group], "resources": resources.split(), "verbs": verbs.split()}


HELM_READS = rule("", "secrets", "get list")
# The kinds of a release without volumes, and what the members' Role grants.
DEPLOYS = [
    rule("", "secrets configmaps services serviceaccounts pods pods/eviction"), rule("apps", "statefulsets"),
    rule("batch", "cronjobs jobs"), rule("policy", "poddisruptionbudgets"), rule("networking.k8s.io", "networkpolicies"),
    rule("rbac.authorization.k8s.io", "roles rolebindings", "get create patch delete"),
    rule("discovery.k8s.io", "endpointslices"), rule("events.k8s.io", "events")]
# Their rights in one namespace: Kubernetes' default roles, and further rules. `root` administers the cluster.
USERS = {
    "tenant": (["admin", "edit", "view"], []),
    "planner": (["view"], [HELM_READS]),
    # The least with which a release can be planned.
    "pipeline": ([], [HELM_READS, rule("apps", "statefulsets", "get"), rule("batch", "jobs", "get")]),
    "deployer": ([], [*DEPLOYS, rule("", "events")]),
    "old-deployer": ([], DEPLOYS),
}


class Outcome(NamedTuple):
    """`detail` is the release's state after an accepted step, and Helm's error after a refused one."""

    is_accepted: bool
    detail: str


class Stage:
    def __init__(self, server: ApiServer) -> None:
        self.server = server
        self.tls = ssl.create_default_context(cafile=server.certificate)
        self.numbers = itertools.count()
        self.secrets = peer_secrets()

    def call(self, method: str, path: str, body: object = None) -> Any:
        headers = {"Authorization": f"Bearer {self.server.token}",
                   "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        with contextlib.closing(http.client.HTTPSConnection(self.server.address, context=self.tls)) as connection:
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise Failed(f"{method} {path}: {response.status} {text}")
        return json.loads(text) if text.startswith("{") else text

    def create_roles(self) -> None:
        """A controller would aggregate the default roles from these parts."""
        for user, (defaults, rules) in USERS.items():
            parts = [self.call("GET", f"{RBAC}/clusterroles/system:aggregate-to-{each}")["rules"] for each in defaults]
            self.call("POST", f"{RBAC}/clusterroles", {"metadata": {"name": user}, "rules": sum(parts, rules)})
        self.call("POST", "/apis/storage.k8s.io/v1/storageclasses", {
            "metadata": {"name": "elastic"}, "provisioner": "example.org/none", "allowVolumeExpansion": True})


class Scene:
    """The release `kv` in a new namespace."""

    def __init__(self, stage: Stage, helm: str) -> None:
        self.call = stage.call
        self.helm = helm
        self.namespace = f"use-{next(stage.numbers)}"
        self.core = f"/api/v1/namespaces/{self.namespace}"
        self.sets = f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets"
        self.users = {"root"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": self.namespace}})
        self.call("POST", f"{self.core}/serviceaccounts", {"metadata": {"name": "own"}})
        for name, files in stage.secrets.items():
            data = {key: base64.b64encode(text.encode()).decode() for key, text in files.items()}
            self.call("POST", f"{self.core}/secrets", {"metadata": {"name": name}, "data": data})

    def take(self, step: str, chart: str) -> Outcome:
        """Takes a step."""
        user, _, command = step.partition(": ")
        if not command:
            {"run": self.run, "stall": self.stall, "grow": self.grow}[step]()
            return Outcome(True, "")
        verb, *arguments = shlex.split(command)
        names = {"install": ["kv", chart], "upgrade": ["kv", chart], "rollback": ["kv"]}.get(verb, [])
        words = [self.helm, f"--namespace={self.namespace}", *self.become(user), verb, *names, *arguments]
        done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode == 0:
            return Outcome(True, self.state())
        error = done.stderr[max(done.stderr.find("Error: "), 0):]
        return Outcome(False, " ".join(error.replace(self.namespace, "NAMESPACE").split()))

    def become(self, user: str) -> list[str]:
        if user not in self.users:
            self.users.add(user)
            self.call("POST", f"{RBAC}/namespaces/{self.namespace}/rolebindings", {
                "metadata": {"name": user}, "subjects": [{"kind": "User", "name": user}],
                "roleRef": {"kind": "ClusterRole", "name": user}})
            reading = {"namespace": self.namespace, "verb": "get", "resource": "secrets"}
            review = {"spec": {"user": user, "resourceAttributes": reading}}
            # The authorizer reads from a cache.
            until(f"{user} has a role",
                  lambda: self.call("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", review)["status"]["allowed"])
        return [] if user == "root" else [f"--kube-as-user={user}"]

    def claims(self) -> list[dict[str, Any]]:
        return self.call("GET", f"{self.core}/persistentvolumeclaims")["items"]

    def state(self) -> str:
        """Returns each StatefulSet's name, replicas and image tag, and the claims that Helm would keep."""
        words = []
        for each in self.call("GET", self.sets)["items"]:
            tag = each["spec"]["template"]["spec"]["containers"][0]["image"].rpartition(":")[2]
            words.append(f"{each['metadata']['name']}:{each['spec']['replicas']}:{tag}")
        for claim in self.claims():
            about = claim["metadata"]
            if about["annotations"].get("helm.sh/resource-policy") == "keep" and "deletionTimestamp" not in about:
                words.append(about["name"])
        return " ".join(words)

    def bind(self, claim: dict[str, Any], size: str) -> None:
        path = f"{self.core}/persistentvolumeclaims/{claim['metadata']['name']}"
        self.call("PATCH", path, {"spec": {"resources": {"requests": {"storage": size}}}})
        self.call("PATCH", f"{path}/status", {"status": {"phase": "Bound", "capacity": {"storage": size}}})

    def grow(self) -> None:
        for claim in self.claims():
            self.bind(claim, "500Gi")

    def run(self) -> None:
        for claim in self.claims():
            self.bind(claim, claim["spec"]["resources"]["requests"]["storage"])
        self.call("DELETE", f"{self.core}/pods")
        found = self.call("GET", f"{self.sets}/{NAME}")
        replicas = found["spec"]["replicas"]
        for ordinal in range(replicas):
            self.start_pod(found, ordinal, is_ready=True)
        self.report(found, updated=replicas, ready=replicas)

    def stall(self) -> None:
        found = self.call("GET", f"{self.sets}/{NAME}")
        last = found["spec"]["replicas"] - 1
        self.call("DELETE", f"{self.core}/pods/{NAME}-{last}")
        self.start_pod(found, last, is_ready=False)
        self.report(found, updated=1, ready=last)

    def start_pod(self, stateful_set: dict[str, Any], ordinal: int, is_ready: bool) -> None:
        spec = stateful_set["spec"]["template"]["spec"]
        volumes = [each for each in spec.get("volumes", []) if each["name"] != "data"] + [{"name": "data", "emptyDir": {}}]
        name = f"{NAME}-{ordinal}"
        self.call("POST", f"{self.core}/pods", {"metadata": {"name": name}, "spec": spec | {"volumes": volumes}})
        container = {"name": "kuberaft", "ready": is_ready, "restartCount": 0, "image": "", "imageID": ""}
        self.call("PATCH", f"{self.core}/pods/{name}/status", {"status": {"containerStatuses": [container]}})

    def report(self, stateful_set: dict[str, Any], updated: int, ready: int) -> None:
        status = {"observedGeneration": stateful_set["metadata"]["generation"], "replicas": stateful_set["spec"]["replicas"],
                  "updatedReplicas": updated, "readyReplicas": ready}
        self.call("PATCH", f"{self.sets}/{NAME}/status", {"status": status})


@contextlib.contextmanager
def running() -> Iterator[Stage]:
    """Runs the API server, points KUBECONFIG at it, and changes to its directory."""
    # Recordings depend on the default roles, so the version is fixed. It is also one that needs no build.
    program = os.environ.get("KUBE_APISERVER") or tool("kube-apiserver-1.34")
    with Etcd(tool("etcd"), ["--unsafe-no-fsync"], count=1, has_sessions=False).running() as etcd, contextlib.chdir(etcd.folder):
        server = ApiServer(etcd.folder, etcd.clients)
        os.environ.update(KUBECONFIG=str(server.kubeconfig), KUBECACHEDIR=str(Path("cache").resolve()))
        # Helm and the server otherwise spend much of their time collecting garbage.
        os.environ.update(GOGC="400")
        etcd.processes.start("kube-apiserver", program, *server.flags)
        stage = Stage(server)
        until("the API server is ready", lambda: stage.call("GET", "/readyz"), 180, pause_s=0.5, retry=(Failed, OSError),
              check=etcd.check, why=lambda: etcd.processes.log("kube-apiserver")[-2000:])
        stage.create_roles()
        yield stage
