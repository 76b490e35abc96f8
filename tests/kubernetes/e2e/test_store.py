"""Kubernetes keeps its own objects in kuberaft, whose nodes fail meanwhile."""

import base64
import collections
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import os
import re
import signal
import threading
import time

import pytest

from .cluster import Failed, command
from .environment import Unsuited
from .rows import expect
from .test_upgrade import is_rolled_out

LABEL = "e2e-store"
CONFIG_MAPS, JOBS = 500, 200
# The other Jobs are suspended: the controller updates them, but 200 pods would only measure the nodes.
RUNNING_JOBS = 10


class Store:
    """The kuberaft nodes behind the API server: processes on this machine, in a network namespace of their own."""

    def __init__(self, test):
        self.cluster, self.environment = test.cluster, test.environment
        self.pids = self.processes()
        self.names = sorted(name for name in self.pids if name.startswith("store-"))
        if len(self.names) < 3:
            raise Unsuited("needs an API server that keeps its objects in three nodes of kuberaft (see tests/README.md)")
        # The row reaches the store as the API server does, with its certificate if it has one.
        server = flags(self.pids["kube-apiserver"])
        files = {"--cacert": "etcd-cafile", "--cert": "etcd-certfile", "--key": "etcd-keyfile"}
        self.tls = [word for option, flag in files.items() if flag in server for word in (option, server[flag])]
        scheme = "https" if self.tls else "http"
        self.urls = {name: f"{scheme}://{flags(self.pids[name])['client-addr']}" for name in self.names}
        self.done = collections.Counter()

    def processes(self):
        self.environment.need_program()
        status = command(self.environment.program, "status", check=False)
        return {name: int(pid) for name, pid in re.findall(r"(?m)^(\S+) +running \((\d+)\)", status)}

    def ask(self, name, path, **body):
        """A call of the JSON gateway, repeated until it succeeds."""
        words = ["nsenter", "--net", f"--target={self.pids['kube-apiserver']}", "curl", "--silent", "--fail", "--max-time", "10",
                 "--noproxy", "*", *self.tls, f"{self.urls[name]}/v3/{path}", "--data", json.dumps(body)]
        return self.cluster.until(f"{path} at {name}", lambda: json.loads(command(*words, check=False) or "{}"))

    def revision(self):
        """Returns when each node serves linearizable reads."""
        return min(int(self.ask(name, "kv/range", key="AA==")["header"]["revision"]) for name in self.names)

    def find(self, is_leader):
        def has_role(name):
            status = self.ask(name, "maintenance/status")
            return (status.get("leader") == status["header"]["member_id"]) == is_leader

        return self.cluster.until("the store's leader", lambda: next(filter(has_role, self.names), None))

    def inflict(self, fault, name):
        pid = self.processes()[name]
        os.kill(pid, {"killed": signal.SIGKILL, "paused": signal.SIGSTOP, "restarted": signal.SIGTERM}[fault])
        time.sleep(3)
        if fault == "paused":
            os.kill(pid, signal.SIGCONT)
        else:
            self.environment.run("stop", name)
            self.environment.run("start", name)

    def disturb(self, stop):
        """Each fault hits the leader and a follower at least once. After each, the history before it is compacted."""
        faults = list(itertools.product((True, False), ("killed", "paused", "restarted")))
        for count, (is_leader, fault) in enumerate(itertools.cycle(faults)):
            if stop.is_set() and count >= len(faults):
                return
            before = self.revision()
            self.inflict(fault, self.find(is_leader))
            self.done[f"{'leader' if is_leader else 'follower'} {fault}"] += 1
            self.cluster.wait_for("a write to the store", lambda: self.revision() > before)
            time.sleep(3)
            self.ask(self.names[0], "kv/compaction", revision=before)
            self.done["compacted"] += 1

    def is_equal(self):
        revision = self.revision()
        return len({self.ask(name, "maintenance/hashkv", revision=revision)["hash"] for name in self.names}) == 1

    def versions(self, prefix):
        """The resource versions of all keys below the prefix, by the rest of their names."""
        key, end = (base64.b64encode(f"{prefix}{last}".encode()).decode() for last in "/0")
        rows = self.ask(self.names[0], "kv/range", key=key, range_end=end, keys_only=True).get("kvs", [])
        return {base64.b64decode(found["key"]).decode()[len(prefix) + 1:]: found["mod_revision"] for found in rows}


def flags(pid):
    """The flags of a process that have a value, by name."""
    with open(f"/proc/{pid}/cmdline") as line:
        return dict(re.findall(r"--([\w-]+)[=\0](?!--)([^\0]+)", line.read()))


def insist(what, step):
    """Repeats a step that a fault of the store interrupted, as a person would."""
    for left in reversed(range(5)):
        try:
            return step()
        except Failed as error:
            expect(left and re.search("etcdserver|rpc error", str(error)), f"{what}: {error}")
            time.sleep(1)


def change(cluster, method, path, body, repeated_status):
    """Repeats a request until it is acknowledged. `repeated_status` is valid only after an attempt with an unknown outcome."""
    attempts = itertools.count()

    def attempt():
        is_repeated = next(attempts) > 0
        with contextlib.suppress(http.client.HTTPException):
            status, answer = cluster.proxy.request(method, path, body and json.dumps(body), timeout=70)
            if status >= 500 or status == 429:
                return False
            expect(status < 300 or is_repeated and status == repeated_status, f"{method} {path}: {status} {answer[:300]}")
            return True

    cluster.wait_for(f"{method} {path}", attempt)


def churn(cluster, path, contents):
    """Creates the objects, and deletes every second one. Returns the names that must be left."""
    names = [f"{LABEL}-{number}" for number in range(len(contents))]
    pause_s = 40 / len(names)  # so that the writes meet each kind of fault
    for name, content in zip(names, contents):
        change(cluster, "POST", path, {"metadata": {"name": name, "labels": {LABEL: ""}}, **content}, 409)
        time.sleep(pause_s)
    expect_objects(cluster, path, names)
    for name in names[1::2]:
        change(cluster, "DELETE", f"{path}/{name}?propagationPolicy=Background", None, 404)
        time.sleep(pause_s)
    return names[::2]


def expect_objects(cluster, path, names):
    def attempt():
        status, body = cluster.proxy.request("GET", f"{path}?labelSelector={LABEL}", timeout=70)
        return status == 200 and json.loads(body)

    found = {item["metadata"]["name"] for item in cluster.until(path, attempt)["items"]}
    expect(found == set(names), f"{path}: lost {set(names) - found}, not deleted {found - set(names)}")


def job(cluster, number):
    container = {"name": "job", "image": cluster.image, "imagePullPolicy": "IfNotPresent", "command": ["kuberaft", "--version"]}
    return {"spec": {"suspend": number % (JOBS // RUNNING_JOBS) != 0,
                     "template": {"spec": {"restartPolicy": "Never", "containers": [container]}}}}


def operate_chart(cluster):
    def upgrade(*more):
        insist("helm", lambda: cluster.upgrade("--install", *more))

    upgrade()
    cluster.settle(3)
    upgrade("--set", "podAnnotations.e2e=store")
    cluster.wait_for("the rollout", lambda: is_rolled_out(cluster))
    for members in (5, 3):
        insist("scale", lambda: cluster.scale(members))
        cluster.settle(members)


def compare_caches(cluster, store):
    """Compares the watch cache of each resource (resourceVersion=0) with the store itself. Returns how many there are."""
    prefixes = {"nodes": "minions", "services": "services/specs", "endpoints": "services/endpoints", "ingresses": "ingress",
                "replicationcontrollers": "controllers", "apiservices": "apiregistration.k8s.io/apiservices",
                "customresourcedefinitions": "apiextensions.k8s.io/customresourcedefinitions"}
    groups = ["/api/v1"] + [f"/apis/{group['preferredVersion']['groupVersion']}" for group in cluster.api("/apis")["groups"]]
    resources = [(group, found["name"]) for group in groups for found in cluster.api(group)["resources"] if "watch" in found["verbs"]]

    def is_equal(group, name):
        cached = [item["metadata"] for item in cluster.api(f"{group}/{name}?resourceVersion=0")["items"]]
        versions = {f"{found.get('namespace', '')}/{found['name']}".lstrip("/"): found["resourceVersion"] for found in cached}
        return versions == store.versions(f"/registry/{prefixes.get(name, name)}")

    for group, name in resources:
        cluster.wait_for(f"the cache of {name} to equal the store", lambda: is_equal(group, name))
    return len(resources)


@pytest.mark.fresh
def test_store_of_kubernetes(test):
    """The API server's store is kuberaft, whose nodes are killed, paused and restarted: chart, ConfigMaps and Jobs work."""
    cluster, store, stop = test.cluster, Store(test), threading.Event()
    cluster.purge()
    jobs = f"/apis/batch/v1/namespaces/{cluster.namespace}/jobs"
    objects = {f"/api/v1/namespaces/{cluster.namespace}/configmaps": [{"data": {"text": "x" * 1000}}] * CONFIG_MAPS,
               jobs: [job(cluster, number) for number in range(JOBS)]}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        faults = pool.submit(store.disturb, stop)
        try:
            left = {path: pool.submit(churn, cluster, path, contents) for path, contents in objects.items()}
            operate_chart(cluster)
            left = {path: names.result() for path, names in left.items()}
        finally:
            stop.set()
        faults.result()
    cluster.wait_for("the Jobs to complete", lambda: RUNNING_JOBS == sum(
        found["status"].get("succeeded", 0) for found in cluster.api(f"{jobs}?labelSelector={LABEL}")["items"]))
    caches = compare_caches(cluster, store)
    for path, names in left.items():
        expect_objects(cluster, path, names)
        change(cluster, "DELETE", f"{path}?labelSelector={LABEL}&propagationPolicy=Background", None, 404)
        expect_objects(cluster, path, [])
    expect(store.is_equal(), "the nodes of the store have different hashes")
    expect(store.processes().get("kube-apiserver") == store.pids["kube-apiserver"], "the API server ended or restarted")
    return (", ".join(f"{what} {count}×" for what, count in sorted(store.done.items()))
            + f"; {CONFIG_MAPS} ConfigMaps and {JOBS} Jobs, none lost; lists of {caches} resources equal the store")
