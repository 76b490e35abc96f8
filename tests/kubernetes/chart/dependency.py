#!/usr/bin/env python3
"""Tests the chart as a dependency of another one.

usage: tests/kubernetes/chart/dependency.py
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml
from rendered import CHART, KUBE_RENDERED, ROOT, about, helms, pod_templates, problem, problems

NAME = "app.kubernetes.io/name"
ON = {"enabled": True}
EVERYTHING = ON | {"backup": ON, "archive": ON, "auth": ON, "metrics": {"serviceMonitor": ON, "prometheusRule": ON}}
# The parent's `global`; then the registry and the pull secrets of every pod.
GLOBALS = [
    (None, "ghcr.io", []),
    ({"imageRegistry": None, "imagePullSecrets": None, "storageClass": 1, "image": {"tag": 2}}, "ghcr.io", []),
    ({"imageRegistry": "example.org/", "imagePullSecrets": "a"}, "example.org", ["a"]),
    ({"imageRegistry": {"url": "example.org"}, "imagePullSecrets": {"name": "a", "create": True}}, "ghcr.io", ["a"]),
    ({"imageRegistry": True, "imagePullSecrets": ["a", {"name": "a"}, None, "", 1, {}, {"name": "b"}]}, "ghcr.io", ["a", "b"]),
]


class Refused(Exception):
    pass


def render(helm, values, *flags, release="shop"):
    """Renders a parent that has the chart under each key of the values but `global`."""
    dependencies = [{"name": "kuberaft", "version": about()["version"], "alias": alias, "condition": f"{alias}.enabled"}
                    for alias in values if alias != "global"]
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(CHART, Path(folder, "charts/kuberaft"))
        chart = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": dependencies}
        Path(folder, "Chart.yaml").write_text(json.dumps(chart))
        Path(folder, "values.yaml").write_text(json.dumps(values))
        command = [helm, "template", release, folder, "--kube-version", KUBE_RENDERED, *flags]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Refused(done.stderr)
    documents = [each for each in yaml.safe_load_all(done.stdout) if each]
    found = {f"{each['kind']} {each['metadata']['name']}": each for each in documents}
    expect("objects with a name of their own", len(found), len(documents))
    return found


def expect(what, found, expected):
    if found != expected:
        problem(f"{what}: {found}, expected {expected}")


def check_twice(helm):
    found = render(helm, {"etcd": EVERYTHING, "meta_Store": EVERYTHING, "unused": {"enabled": False}}, "--is-upgrade")
    expect("invalid names", [key for key in found if not re.fullmatch(r"\w+ shop-(etcd|meta-store)[-a-z0-9]*", key)], [])
    for key, document in found.items():
        spec = document.get("spec", {})
        if selector := spec.get("selector") or spec.get("podSelector"):
            expect(f"{key} selects", selector.get("matchLabels", selector).get(NAME), document["metadata"]["labels"][NAME])
    for name, label in (("shop-etcd", "shop-etcd"), ("shop-meta-store", "shop-meta_Store")):
        scraped = found[f"ServiceMonitor {name}"]["spec"]["endpoints"][0]["relabelings"][0]["replacement"]
        groups = found[f"PrometheusRule {name}"]["spec"]["groups"]
        alerted = {rule["labels"]["release"] for group in groups for rule in group["rules"]}
        expect("the label release", {scraped, *alerted}, {label})


def check_collisions(helm):
    for release, values, advice in (
        ("meta-events", {}, "fullnameOverride"),
        ("a" * 53, {}, "fullnameOverride"),
        ("a" * 45, {"backup": ON}, "fullnameOverride"),
        ("shop", {"nameOverride": "same"}, "nameOverride"),
    ):
        try:
            render(helm, {"meta": values, "events": values}, release=release)
            problem(f"{helm}: the names collide in release {release} with {values}")
        except Refused as error:
            expect(f"advice in {error}", f"another {advice}" in str(error), True)
    try:
        render(helm, {"meta": {}, "meta-leader": {}})
        problem(f"{helm}: two Services have one name")
    except Refused as error:
        expect(f"advice in {error}", "another fullnameOverride" in str(error), True)
    render(helm, {"meta": {}, "events": {"fullnameOverride": "events"}}, release="meta-events")
    render(helm, {"meta": {}, "events": {}}, "--is-upgrade", release="a" * 48)


def check_globals(helm):
    for given, registry, secrets in GLOBALS:
        for key, _, pod in pod_templates(render(helm, {"global": given, "etcd": {"backup": ON, "archive": ON}})):
            found = (pod["containers"][0]["image"].partition("/kuberaft/")[0], pod.get("imagePullSecrets", []))
            expect(f"{key} with {given}", found, (registry, [{"name": name} for name in secrets]))


def check_waiting(helm):
    found = render(helm, {
        "default": {}, "always": {"waitJob": ON}, "never": {"waitJob": {"enabled": False}}, "asleep": {"replicaCount": 0},
        "restored": {"restore": {"url": "s3://a/b"}}, "follower": {"follow": {"endpoints": ["http://etcd:2379"]}},
    })
    hooks = {key: each["metadata"]["annotations"]["helm.sh/hook"] for key, each in found.items() if each["kind"] == "Job"}
    expected = {"Job shop-default-wait": "post-install", "Job shop-always-wait": "post-install,post-upgrade,post-rollback"}
    expect("hooks", hooks, expected)
    # Argo CD takes post-install for "after every sync", unless the object has a hook of Argo's own.
    for_argo = {key: found[key]["metadata"]["annotations"].get("argocd.argoproj.io/hook") for key in hooks}
    expect("hooks for Argo CD", for_argo, {"Job shop-default-wait": "Skip", "Job shop-always-wait": None})


def check_common_labels(helm: str) -> None:
    """They reach every object and pod, but nothing that is immutable or that selects."""
    values = EVERYTHING | {"podLabels": {"tier": "{{ .Chart.Name }}"}}
    common = {"team": "{{ .Release.Name }}", "tier": "1", "app.kubernetes.io/component": "store",
              "sidecar.istio.io/inject": "true", "app.kubernetes.io/instance": "other"}
    plain = render(helm, {"etcd": values}, "--is-upgrade")
    found = render(helm, {"etcd": values | {"commonLabels": common}}, "--is-upgrade")
    expect("objects without them", [key for key, each in found.items() if each["metadata"]["labels"].get("team") != "shop"], [])
    instances = {each["metadata"]["labels"]["app.kubernetes.io/instance"] for each in found.values()}
    expect("the instances, by which ServiceMonitors select", instances, {"shop"})

    def pod_labels(documents: dict[str, Any]) -> dict[str, dict[str, str]]:
        specs = [each.get("spec", {}) for each in documents.values()]
        pods = [spec.get("jobTemplate", {"spec": spec})["spec"].get("template") for spec in specs]
        return {pod["metadata"]["labels"]["app.kubernetes.io/component"]: pod["metadata"]["labels"] for pod in pods if pod}

    # The chart keeps this label to itself, also on the pods of hooks, which have none.
    del common["app.kubernetes.io/instance"]
    expected = {component: common | {"team": "shop"} | own for component, own in pod_labels(plain).items()}
    expect("kinds of pods", sorted(expected), ["archive", "backup", "bind", "member", "repair", "wait"])
    expect("the pods' labels", pod_labels(found), expected)
    expect("the members' own label", expected["member"]["tier"], "etcd")
    for key in found.keys() & plain.keys():
        for field in ("selector", "podSelector", "volumeClaimTemplates"):
            expect(f"{field} of {key}", found[key].get("spec", {}).get(field), plain[key].get("spec", {}).get(field))


def check_numbers(helm):
    """Sizes and counts that come from etcd's settings have no unit."""
    found = render(helm, {"etcd": {"quotaBytes": "8589934592", "config": {"KUBERAFT_AUTO_COMPACTION_RETENTION": 10000000}}})
    values = {each.get("value") for each in found["StatefulSet shop-etcd"]["spec"]["template"]["spec"]["containers"][0]["env"]}
    expect("missing settings", {"8589934592", "10000000"} - values, set())


def check_manual(helm):
    page = Path(ROOT, "docs/helm-dependency.md").read_text()
    chart, *examples = map(yaml.safe_load, re.findall(r"```yaml\n(.*?)```", page, re.DOTALL))
    expect("the manual's version", chart["dependencies"][0]["version"], about()["version"])
    for values in examples:
        render(helm, values)
    # Behind the fence, Bitnami's pods are not ready, and only its headless Service still lists them.
    sources = [url for values in examples for each in values.values() for url in each.get("follow", {}).get("endpoints", [])]
    expect("the Services that the manual follows", {re.split("[./]", url)[-1] for url in sources}, {"shop-etcd-headless:2379"})


def main():
    for helm in helms():
        for check in (check_twice, check_collisions, check_globals, check_waiting, check_common_labels, check_numbers,
                      check_manual):
            try:
                check(helm)
            except Refused as error:
                problem(f"{helm}: {check.__name__}: {error}")
    if problems:
        sys.exit(1)
    print("ok: the chart works as a dependency")


if __name__ == "__main__":
    main()
