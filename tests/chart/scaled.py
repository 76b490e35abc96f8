#!/usr/bin/env python3
"""Tests what Helm 3 and 4 do to a release that `kubectl scale` has changed, against the table in docs/kubernetes.md.

usage: tests/chart/scaled.py

Starts etcd and an API server on loopback ports, with programs from scripts/tool. There are no controllers and no pods: the test
checks only the StatefulSet that each command leaves.
"""

import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CHART = str(ROOT / "charts/kuberaft")
FORCE = "--force-conflicts"


def tool(name: str) -> str:
    done = subprocess.run([ROOT / "scripts/tool", name], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(subprocess.run([ROOT / "scripts/skip", "tests/chart/scaled.py", f"needs {name}"], check=False).returncode)
    return done.stdout.strip()


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def succeed(*command: str) -> str:
    done = run(*command)
    if done.returncode != 0:
        sys.exit(f"FAILED: {' '.join(command)}: {done.stderr}")
    return done.stdout


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as sockets:
        return [sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


@contextlib.contextmanager
def process(*command: str) -> Iterator[None]:
    with open(f"{Path(command[0]).name}.log", "w") as log, subprocess.Popen(command, stdout=log, stderr=log) as running:
        try:
            yield
        finally:
            running.kill()


@contextlib.contextmanager
def api_server(kubectl: str) -> Iterator[None]:
    """Runs an API server in the current directory, and points KUBECONFIG at it."""
    port, *etcd_ports = free_ports(3)
    store, peer = (f"http://127.0.0.1:{number}" for number in etcd_ports)
    succeed("openssl", "genrsa", "-out", "accounts.key", "2048")
    Path("tokens.csv").write_text("test,admin,1,system:masters\n")
    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": "certificates/apiserver.crt"}
    Path("kubeconfig").touch(0o600)
    Path("kubeconfig").write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test", "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": "test"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
    os.environ.update(KUBECONFIG=os.path.abspath("kubeconfig"), KUBECACHEDIR=os.path.abspath("cache"))
    etcd = [tool("etcd"), "--unsafe-no-fsync", f"--listen-client-urls={store}", f"--advertise-client-urls={store}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"]
    server = [tool("kube-apiserver"), f"--etcd-servers={store}", "--bind-address=127.0.0.1", f"--secure-port={port}",
              "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--cert-dir=certificates",
              "--token-auth-file=tokens.csv", "--service-cluster-ip-range=10.96.0.0/16",
              "--service-account-issuer=https://test.invalid", "--service-account-key-file=accounts.key",
              "--service-account-signing-key-file=accounts.key"]
    with process(*etcd), process(*server):
        deadline = time.monotonic() + 180
        while run(kubectl, "get", "--raw=/readyz").returncode != 0:
            if time.monotonic() > deadline:
                sys.exit(f"FAILED: the API server did not start:\n{Path('kube-apiserver.log').read_text()[-2000:]}")
            time.sleep(0.5)
        yield


class Release:
    """A release whose first revision has the image tag `good`."""

    def __init__(self, helm: str, kubectl: str, name: str, *flags: str) -> None:
        self.program = helm
        self.kubectl = kubectl
        self.name = name
        self.stateful_set = f"statefulset/{name}-kuberaft"
        succeed(helm, "install", name, CHART, "--set=image.tag=good", *flags)

    def scale(self, replicas: int) -> None:
        succeed(self.kubectl, "scale", self.stateful_set, f"--replicas={replicas}")

    def upgrade(self, *flags: str) -> list[str]:
        return [self.program, "upgrade", self.name, CHART, *flags]

    def set(self, value: str) -> list[str]:
        return self.upgrade("--reuse-values", f"--set={value}")

    def rollback(self, revision: int) -> list[str]:
        return [self.program, "rollback", self.name, str(revision)]

    def expect(self, command: list[str], replicas: int, tag: str, conflicts: bool = False) -> None:
        """Runs a command, and checks its exit code and the StatefulSet."""
        done = run(*command)
        spec = json.loads(succeed(self.kubectl, "get", self.stateful_set, "--output=json"))["spec"]
        found = (spec["replicas"], spec["template"]["spec"]["containers"][0]["image"].rpartition(":")[2])
        ended_right = done.returncode != 0 and ".spec.replicas" in done.stderr if conflicts else done.returncode == 0
        if not ended_right or found != (replicas, tag):
            sys.exit(f"FAILED: {' '.join(command)} exits with {done.returncode} and leaves {found}; "
                     f"expected {replicas, tag}\n{done.stderr}")

    def expect_override(self, command: list[str], before: tuple[int, str], after: tuple[int, str]) -> None:
        """Checks a command that overrides `kubectl scale`, which Helm 4 refuses unless it is forced."""
        if Path(self.program).name == "helm4":
            self.expect(command, *before, conflicts=True)
            command = [*command, FORCE]
        self.expect(command, *after)


def check_given_count(release: Release) -> None:
    release.scale(5)
    release.expect(release.set("image.tag=bad"), 5, "bad")
    Path("good.yaml").write_text(succeed(release.program, "get", "values", release.name, "--revision=1", "--output=yaml"))
    release.expect(release.upgrade("--reset-values", "--values=good.yaml"), 5, "good")
    # That revision has recorded five replicas.
    release.expect(release.rollback(2), 5, "bad")
    release.expect_override(release.rollback(1), (5, "bad"), (3, "good"))

    release.scale(5)
    release.expect_override(release.set("replicaCount=7"), (5, "good"), (7, "good"))
    release.scale(5)
    release.expect(release.set("replicaCount=5"), 5, "good")


def check_count_left_out(release: Release) -> None:
    release.scale(5)
    release.expect(release.upgrade("--set=replicaCount=null,image.tag=bad"), 5, "bad")
    release.expect(release.rollback(1), 5, "good")


def check_count_left_out_later(release: Release) -> None:
    """A StatefulSet whose `replicas` is removed falls to one."""
    for tag in ("first", "second"):
        release.expect(release.upgrade(f"--set=replicaCount=null,image.tag={tag}"), 3, tag)
    release.scale(5)
    release.expect(release.upgrade("--set=replicaCount=null,image.tag=third"), 5, "third")


def main() -> None:
    if len(sys.argv) > 1:
        print(__doc__, file=sys.stderr)
        sys.exit(2)
    kubectl = tool("kubectl")
    helms = {name: tool(name) for name in ("helm", "helm4")}
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), api_server(kubectl):
        for name, helm in helms.items():
            check_given_count(Release(helm, kubectl, f"{name}-given"))
            check_count_left_out(Release(helm, kubectl, f"{name}-left-out", "--set=replicaCount=null"))
            check_count_left_out_later(Release(helm, kubectl, f"{name}-later"))
            print(f"ok: {name} upgrades and rolls back a scaled release as documented", flush=True)


if __name__ == "__main__":
    main()
