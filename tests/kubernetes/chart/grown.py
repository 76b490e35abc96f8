#!/usr/bin/env python3
"""Tests that the claims for backups and the archive outlive upgrades, rollbacks and growth, with Helm 3 and 4.

usage: tests/kubernetes/chart/grown.py

Uses an API server without controllers, like scaled.py. The test binds and resizes the claims in their place.
"""

import json
import sys
from pathlib import Path
from typing import Any

from scaled import Failed, Release, api_server, output, released_chart, script, tool

COMPONENTS = ("backup", "archive")
# It has no archive by default.
RELEASED = "93a10ea7"
# An open release of that chart must choose before it is upgraded.
OPEN = "auth.enabled=false"
CLASS = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "elastic"},
         "provisioner": "example.org/none", "allowVolumeExpansion": True}
PROTECTION = {"helm.sh/resource-policy": "keep", "kustomize.toolkit.fluxcd.io/prune": "disabled",
              "argocd.argoproj.io/sync-options": "Prune=false,Delete=false"}


def for_both(setting: str) -> str:
    return ",".join(f"{component}.{setting}" for component in COMPONENTS)


ENABLED = ",".join(map(for_both, ["enabled=true", "persistence.storageClassName=elastic", "persistence.size=10Gi"]))


class Claims:
    def __init__(self, release: Release) -> None:
        self.release = release
        self.names = [f"pvc/{release.name}-kuberaft-{component}" for component in COMPONENTS]
        self.uids = [claim["metadata"]["uid"] for claim in self.read()]
        self.bind("10Gi")

    def read(self) -> list[dict[str, Any]]:
        return json.loads(output(self.release.kubectl, "get", *self.names, "--output=json"))["items"]

    def patch(self, change: dict[str, Any], *flags: str) -> None:
        output(self.release.kubectl, "patch", *self.names, "--patch", json.dumps(change), *flags)

    def bind(self, size: str) -> None:
        self.patch({"status": {"phase": "Bound", "capacity": {"storage": size}}}, "--subresource=status")

    def expect(self, command: list[str], tag: str, size: str) -> None:
        """Runs a command that must succeed, and leave the same claims with this size."""
        self.release.expect(command, 3, tag)
        found = [(claim["metadata"]["uid"], claim["spec"]["resources"]["requests"]["storage"]) for claim in self.read()]
        if found != [(uid, size) for uid in self.uids]:
            raise Failed(f"{' '.join(command)} leaves {found}; expected {self.uids} with {size}")
        self.bind(size)


def check_grown_by_value(release: Release) -> None:
    claims = Claims(release)
    claims.expect(release.set(f"image.tag=bad,{for_both('persistence.size=20Gi')}"), "bad", "20Gi")
    claims.expect(release.set("image.tag=worse"), "worse", "20Gi")
    claims.expect(release.rollback(2), "bad", "20Gi")
    claims.expect(release.set(for_both("persistence.size=30Gi")), "bad", "30Gi")
    # The manual's way to a revision that has recorded a smaller size.
    Path("old.yaml").write_text(output(release.program, "get", "values", release.name, "--revision=2", "--output=yaml"))
    claims.expect(release.upgrade("--reset-values", "--values=old.yaml"), "bad", "30Gi")


def check_grown_by_kubectl(release: Release) -> None:
    output(*release.set(ENABLED))
    claims = Claims(release)
    claims.expect(release.set("image.tag=bad"), "bad", "10Gi")
    claims.patch({"spec": {"resources": {"requests": {"storage": "20Gi"}}}})
    claims.bind("20Gi")
    claims.expect(release.set("image.tag=worse"), "worse", "20Gi")
    claims.expect(release.rollback(1), "good", "20Gi")

    claims.expect(release.set(f"{ENABLED},{for_both('persistence.annotations.team=shop')}"), "good", "20Gi")
    if not all("team" in claim["metadata"]["annotations"] for claim in claims.read()):
        raise Failed("a new annotation does not reach the claims")
    output(release.program, "uninstall", release.name)
    again = Release(release.program, release.kubectl, release.name, f"--set={ENABLED}")
    claims.expect(again.set("image.tag=again"), "again", "20Gi")


def check_rollbacks(release: Release) -> None:
    claims = Claims(release)
    claims.expect(release.set("image.tag=bad,commonLabels.build=b"), "bad", "10Gi")
    claims.expect(release.rollback(1), "good", "10Gi")
    claims.expect(release.rollback(2), "bad", "10Gi")


def check_released(release: Release) -> None:
    claims = Claims(release)
    claims.expect(release.set("image.tag=new"), "new", "10Gi")
    if not all("argocd.argoproj.io/sync-options" in claim["metadata"]["annotations"] for claim in claims.read()):
        raise Failed("the upgrade does not reach the claims")
    claims.expect(release.rollback(1), "good", "10Gi")
    claims.expect(release.set("image.tag=again"), "again", "10Gi")
    claims.expect(release.set(for_both("enabled=false")), "again", "10Gi")
    claims.expect(release.rollback(2), "new", "10Gi")


def check_implied(release: Release) -> None:
    """The default archive's claim is like a member's. A rollback leaves it behind, and the next upgrade takes it back."""
    found = []
    for tag in ("new", "again"):
        release.expect(release.upgrade("--reset-then-reuse-values", f"--set=image.tag={tag}"), 3, tag)
        release.expect(release.rollback(1), 3, "good")
        claim = json.loads(output(release.kubectl, "get", "pvc", f"{release.name}-kuberaft-archive", "--output=json"))
        spec = claim["spec"]
        found.append((claim["metadata"]["uid"], spec["storageClassName"], spec["resources"]["requests"]["storage"]))
    if found != [(found[0][0], "elastic", "2Gi")] * 2:
        raise Failed(f"the default archive has the claims {found}")


def check_unused(release: Release) -> None:
    """Claims that are out of use keep their protection, outlast the StatefulSet, and stay deleted."""
    claims = Claims(release)
    claims.expect(release.set(f"image.tag=bad,{for_both('enabled=false')}"), "bad", "10Gi")
    output(release.kubectl, "delete", release.stateful_set)
    claims.expect(release.set("image.tag=worse"), "worse", "10Gi")
    if not all(PROTECTION.items() <= claim["metadata"]["annotations"].items() for claim in claims.read()):
        raise Failed("a claim that is out of use could be pruned")
    claims.expect(release.rollback(1), "good", "10Gi")
    claims.expect(release.rollback(3), "worse", "10Gi")
    # No controller removes the finalizer.
    claims.patch({"metadata": {"finalizers": None}})
    output(release.kubectl, "delete", *claims.names)
    release.expect(release.set("image.tag=last"), 3, "last")
    if output(release.kubectl, "get", *claims.names, "--ignore-not-found", "--output=name"):
        raise Failed("an upgrade brings back a claim that is out of use")


def main() -> None:
    if len(sys.argv) > 1:
        print(__doc__, file=sys.stderr)
        sys.exit(2)
    kubectl = tool("kubectl")
    helms = {name: tool(name) for name in ("helm", "helm4")}
    with api_server(kubectl):
        Path("class.json").write_text(json.dumps(CLASS))
        output(kubectl, "create", "--filename=class.json")
        for name, helm in helms.items():
            check_grown_by_value(Release(helm, kubectl, f"{name}-value", f"--set={ENABLED}"))
            check_grown_by_kubectl(Release(helm, kubectl, f"{name}-kubectl", "--set=archive.enabled=false"))
            check_rollbacks(Release(helm, kubectl, f"{name}-no-hooks", f"--set={ENABLED}", "--no-hooks"))
            check_unused(Release(helm, kubectl, f"{name}-unused", f"--set={ENABLED}"))
            chart = released_chart(RELEASED)
            check_released(Release(helm, kubectl, f"{name}-released", f"--set={ENABLED},{OPEN}", chart=chart))
            elastic = f"--set=persistence.storageClassName=elastic,persistence.size=2Gi,{OPEN}"
            check_implied(Release(helm, kubectl, f"{name}-implied", elastic, chart=chart))
            print(f"ok: {name} keeps the claims through upgrades, rollbacks and growth", flush=True)


if __name__ == "__main__":
    with script():
        main()
