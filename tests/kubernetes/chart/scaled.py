#!/usr/bin/env python3
"""Tests what Helm 3 and 4 do to a release that `kubectl scale` has changed, against the table in docs/kubernetes.md.

usage: tests/kubernetes/chart/scaled.py

Starts etcd and an API server on loopback ports, with programs from scripts/tool. There are no controllers, and no pod runs: the
test checks only the StatefulSet that each command leaves.
"""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, Failed
from harness.api_server import ApiServer
from harness.cluster import Etcd
from harness.commands import output, tool
from harness.process import script
from harness.wait import until

CHART = str(ROOT / "charts/kuberaft")
FORCE = "--force-conflicts"


@contextlib.contextmanager
def api_server(kubectl: str) -> Iterator[None]:
    """Runs an API server, points KUBECONFIG at it, and changes to its directory."""
    with Etcd(tool("etcd"), ["--unsafe-no-fsync"], count=1, has_sessions=False).running() as etcd, contextlib.chdir(etcd.folder):
        server = ApiServer(etcd.folder, etcd.clients)
        os.environ.update(KUBECONFIG=str(server.kubeconfig), KUBECACHEDIR=os.path.abspath("cache"))
        etcd.processes.start("kube-apiserver", os.environ.get("KUBE_APISERVER") or tool("kube-apiserver"), *server.flags)
        until("the API server is ready", lambda: output(kubectl, "get", "--raw=/readyz"), 180, pause_s=0.5, retry=(Failed,),
              check=etcd.check, why=lambda: etcd.processes.log("kube-apiserver")[-2000:])
        yield


def released_chart(commit: str) -> str:
    """Returns the path of a commit's chart, which it puts into the current directory."""
    path = str(Path(f"{commit}.tgz").resolve())
    output("git", "-C", str(ROOT), "archive", f"--output={path}", f"{commit}:charts")
    return path


class Release:
    """A release whose first revision has the image tag `good`."""

    def __init__(self, helm: str, kubectl: str, name: str, *flags: str, chart: str = CHART) -> None:
        self.program = helm
        self.kubectl = kubectl
        self.name = name
        self.stateful_set = f"statefulset/{name}-kuberaft"
        output(helm, "install", name, chart, "--set=image.tag=good", *flags)

    def scale(self, replicas: int) -> None:
        output(self.kubectl, "scale", self.stateful_set, f"--replicas={replicas}")

    def upgrade(self, *flags: str) -> list[str]:
        return [self.program, "upgrade", self.name, CHART, *flags]

    def set(self, value: str) -> list[str]:
        return self.upgrade("--reuse-values", f"--set={value}")

    def rollback(self, revision: int) -> list[str]:
        return [self.program, "rollback", self.name, str(revision)]

    def expect(self, command: list[str], replicas: int, tag: str, conflicts: bool = False) -> None:
        """Runs a command, and checks its exit code and the StatefulSet."""
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        spec = json.loads(output(self.kubectl, "get", self.stateful_set, "--output=json"))["spec"]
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
    Path("good.yaml").write_text(output(release.program, "get", "values", release.name, "--revision=1", "--output=yaml"))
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


def check_orphaned(release: Release, value: str) -> None:
    """The pods of a StatefulSet that is created again keep their count, unless the value changes."""

    def orphan() -> None:
        # Nothing here would remove the finalizer of `--cascade=orphan`, and nothing collects pods.
        output(release.kubectl, "delete", release.stateful_set)

    release.scale(5)
    for ordinal in range(5):
        account = json.dumps({"spec": {"serviceAccountName": f"{release.name}-kuberaft"}})
        output(release.kubectl, "run", f"{release.name}-kuberaft-{ordinal}", "--image=none", f"--overrides={account}")
    orphan()
    for tag in ("created", "kept"):
        release.expect(release.upgrade(f"--set=replicaCount={value},image.tag={tag},persistence.size=20Gi"), 5, tag)
    orphan()
    notes = output(*release.upgrade("--set=replicaCount=4,image.tag=fewer"))
    release.expect(release.set("image.tag=fewer"), 4, "fewer")
    if "shrinks from 5 members" not in notes:
        sys.exit(f"FAILED: the notes do not warn of the lower count:\n{notes}")
    orphan()
    output(release.kubectl, "delete", "pod", f"{release.name}-kuberaft-3", f"{release.name}-kuberaft-4")
    release.expect(release.set("image.tag=drained"), 4, "drained")


def main() -> None:
    if len(sys.argv) > 1:
        print(__doc__, file=sys.stderr)
        sys.exit(2)
    kubectl = tool("kubectl")
    helms = {name: tool(name) for name in ("helm", "helm4")}
    with api_server(kubectl):
        for name, helm in helms.items():
            check_given_count(Release(helm, kubectl, f"{name}-given"))
            check_count_left_out(Release(helm, kubectl, f"{name}-left-out", "--set=replicaCount=null"))
            check_count_left_out_later(Release(helm, kubectl, f"{name}-later"))
            for value in ("null", "3"):
                check_orphaned(Release(helm, kubectl, f"{name}-orphaned-{value}", f"--set=replicaCount={value}"), value)
            print(f"ok: {name} upgrades and rolls back a scaled release as documented", flush=True)


if __name__ == "__main__":
    with script():
        main()
