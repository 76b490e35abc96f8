#!/usr/bin/env python3
"""Tests that a change which would strand a release is refused before Helm changes anything, and that the advised steps work.

usage: tests/kubernetes/chart/refusals.py

Uses an API server without controllers, like scaled.py. The test creates the pods in their place.
"""

import json
import re
import shutil
from pathlib import Path

from peer_secrets import peer_secrets
from scaled import CHART, Failed, Release, api_server, output, released_chart, script, tool

# Chart 0.1.4, the last one whose default is open.
OPEN_BY_DEFAULT = "93a10ea7"
# 0.1.3, the last chart from which there is no upgrade.
RETIRED = "30c8a0f1"
REFUSED = {
    "ports.peer=7100": "ports.peer changes from 7000 to 7100",
    "config.KUBERAFT_PEER_ADDR=0.0.0.0:7100": "ports.peer changes",
    "tls.peer.secretName=first": "tls.peer.mode changes from auto to certificates",
    "upgrade.partition=2,auth.enabled=false": "auth.enabled cannot be tried",
    "upgrade.partition=2,tls.enabled=true,tls.selfSigned.enabled=true": "tls.enabled cannot be tried",
    "upgrade.partition=2,ports.client=8001": "ports.client cannot be tried",
    "valueBytesMax=4MiB": "requestBytesMax must be larger",
    "resources.limits.memory=128Mi": "below resources.requests.memory",
    "maxMembers=2": "Scale down first",
    "fullnameOverride=other": "would start empty",
    "nameOverride=other": "would start empty",
    "persistence.size=20Gi": "--cascade=orphan",
    "persistence.storageClassName=fast": "persistence.storageClassName",
    "persistence.enabled=false": "persistence.enabled",
    "backup.persistence.storageClassName=fast": "existingClaim",
    "service.ipFamilies={IPv6}": "service.ipFamilies",
}


def start_pods(release):
    template = json.loads(output(release.kubectl, "get", release.stateful_set, "--output=json"))["spec"]["template"]
    template["spec"].setdefault("volumes", []).append({"name": "data", "emptyDir": {}})
    status = {"containerStatuses": [{"name": "kuberaft", "ready": True, "restartCount": 0, "image": "", "imageID": ""}]}
    for ordinal in range(3):
        name = f"{release.name}-kuberaft-{ordinal}"
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": template["spec"]}
        Path("pod.json").write_text(json.dumps(pod))
        output(release.kubectl, "replace", "--force", "--filename=pod.json")
        output(release.kubectl, "patch", "pod", name, "--subresource=status", "--patch", json.dumps({"status": status}))


def expect_refusal(release, value, reason, values="--reuse-values"):
    try:
        said = output(*release.upgrade(values, f"--set={value}"))
    except Failed as error:
        said = str(error)
    if reason not in said or "Nothing was changed" not in said:
        raise Failed(f"{value} is not refused with '{reason}': {said}")
    # Only a dry run, because Kubernetes rejects some of these changes itself.
    output(*release.upgrade(values, f"--set={value},{re.search(r'skipChecks[.][A-Za-z]+=true', said)[0]}"), "--dry-run=server")


def check_refusals(release):
    start_pods(release)
    for value, reason in REFUSED.items():
        expect_refusal(release, value, reason)
    release.expect(release.set("persistence.size=10240Mi,ports.client=8001,maxMembers=3"), 3, "good")
    output(release.kubectl, "delete", release.stateful_set)
    release.expect(release.set("persistence.size=20Gi"), 3, "good")
    release.scale(0)
    release.expect(release.set("ports.peer=7100"), 0, "good")
    # The pods still have the old port, as after a sync that has stopped at the first one.
    release.scale(3)
    release.expect(release.set("ports.peer=7000"), 3, "good")


def check_trust(release):
    start_pods(release)
    for secret in ("second", "rsa", "ed25519"):
        expect_refusal(release, f"tls.peer.secretName={secret}", "no CA in common")
    release.expect(release.set("tls.peer.secretName=both"), 3, "good")
    release.expect(release.set("tls.peer.secretName=second,skipChecks.peers=true"), 3, "good")


def check_old_program(release):
    start_pods(release)
    expect_refusal(release, "image.tag=next,auth.enabled=false", "runs kuberaft 0.1.3, and an upgrade to")


def check_open(release):
    """An open release is neither closed nor left open without a choice."""
    start_pods(release)
    for choice in ("auth.enabled=false", "auth.enabled=true"):
        expect_refusal(release, "image.tag=next", choice)
    release.expect(release.set("image.tag=open,auth.enabled=false"), 3, "open")
    output(release.kubectl, "get", "secret", f"{release.name}-kuberaft-app")
    expect_refusal(release, "image.tag=next", "skipChecks.access", values="--reset-values")
    release.expect(release.set("image.tag=closed,auth.enabled=true"), 3, "closed")
    release.expect(release.upgrade("--set=image.tag=default"), 3, "default")


def check_closed(release):
    start_pods(release)
    release.expect(release.set("image.tag=next,upgrade.partition=2"), 3, "next")


def check_second_store(helm, kubectl, name):
    """A parent chart enables a store next to that of its application, which is no rename."""
    parent = Path(name).resolve()
    for place in ("charts/app/charts/kuberaft", "charts/kuberaft"):
        shutil.copytree(CHART, parent / place)
    about = {"apiVersion": "v2", "version": "1.0.0"}
    dependencies = [{"name": "app", "version": "*"}, {"name": "kuberaft", "version": "*", "condition": "second"}]
    (parent / "Chart.yaml").write_text(json.dumps(about | {"name": "parent", "dependencies": dependencies}))
    (parent / "charts/app/Chart.yaml").write_text(json.dumps(about | {"name": "app"}))
    (parent / "charts/app/values.yaml").write_text(json.dumps({"kuberaft": {"nameOverride": "first"}}))
    output(helm, "install", name, parent, "--no-hooks", "--set=second=false")
    output(helm, "upgrade", name, parent, "--no-hooks", "--set=second=true")
    output(kubectl, "get", "statefulset", f"{name}-first", f"{name}-kuberaft")


def check_missing_account(release):
    for account, is_warned in (("absent", True), ("present", False)):
        notes = output(*release.set(f"serviceAccount.create=false,serviceAccount.name={account}"))
        if (f"until the ServiceAccount {account} exists" in notes) != is_warned:
            raise Failed(f"the notes are wrong about the account '{account}': {notes}")


def check_old_pods_keep_what_they_need(release):
    name = f"{release.name}-kuberaft"
    needed = [f"serviceaccount/{name}", f"secret/{name}-client-tls", f"clusterrolebinding/default:{name}:token-review"]
    unsecured = "auth.tokenReview=false,tls.enabled=false,tls.selfSigned.enabled=false"
    change = release.set(f"serviceAccount.name={release.name},{unsecured}")
    for is_kept in (True, False):
        start_pods(release)
        # The second run of the same upgrade must not take away what the first has kept.
        for _ in range(2):
            output(*change)
        found = output(release.kubectl, "get", *needed, "--ignore-not-found", "--output=name").split()
        bound = output(release.kubectl, "get", "rolebinding", name, f"{name}-rollback",
                       "--output=jsonpath={..subjects[*].name}").split()
        if len(found) != len(needed) * is_kept or (name in bound) != is_kept:
            raise Failed(f"with {'old' if is_kept else 'new'} pods, there are {found}, and {bound} have the role")


def main():
    kubectl = tool("kubectl")
    helms = {name: tool(name) for name in ("helm", "helm4")}
    with api_server(kubectl):
        output(kubectl, "create", "serviceaccount", "present")
        for name, files in peer_secrets().items():
            literals = [f"--from-literal={key}={text}" for key, text in files.items()]
            output(kubectl, "create", "secret", "generic", name, *literals)
        released = released_chart(OPEN_BY_DEFAULT)
        for name, helm in helms.items():
            backups = "--set=backup.enabled=true,backup.persistence.storageClassName=slow"
            check_refusals(Release(helm, kubectl, f"{name}-refused", backups))
            check_trust(Release(helm, kubectl, f"{name}-trust", "--set=tls.peer.secretName=first"))
            check_old_program(Release(helm, kubectl, f"{name}-old", "--set=image.tag=0.1.3", chart=released))
            check_old_program(Release(helm, kubectl, f"{name}-retired", chart=released_chart(RETIRED)))
            check_open(Release(helm, kubectl, f"{name}-open", chart=released))
            check_closed(Release(helm, kubectl, f"{name}-closed", "--set=auth.enabled=true", chart=released))
            check_second_store(helm, kubectl, f"{name}-parent")
            check_missing_account(Release(helm, kubectl, f"{name}-account"))
            secured = "--set=auth.tokenReview=true,tls.enabled=true,tls.selfSigned.enabled=true"
            check_old_pods_keep_what_they_need(Release(helm, kubectl, f"{name}-kept", secured))
            print(f"ok: {name} refuses {len(REFUSED) + 7} changes by default, and keeps what old pods need", flush=True)


if __name__ == "__main__":
    with script():
        main()
