#!/usr/bin/env python3
"""Tests that new claims fit their retention, that upgrades leave existing ones alone, and what the notes say of both.

usage: tests/kubernetes/chart/upgrades.py

The claims are rendered from a copy of the chart, in which files take the place of `lookup`.
"""

import json
import shutil
import sys
import tempfile
from pathlib import Path

from rendered import CHART, helm_template, helms, named, notes, problem, problems

LOOKUP = 'lookup "v1" "PersistentVolumeClaim"'
BOTH = "backup.enabled=true,archive.enabled=true"
# What `--reuse-values` passes on in a release that began with an early chart.
REUSED = "backup.persistence.size=10Gi,archive.persistence.size=10Gi,upgrade=null"
UNKNOWN, ABSENT = "no access to the cluster", "no claims"
# The live claims and the values; then the sizes for backups and the archive.
SIZES = [
    (ABSENT, "", "27Gi", "60Gi"),
    (ABSENT, "backup.keep=3,archive.keepFor=1d12h", "14Gi", "27Gi"),
    (ABSENT, "quotaBytes=2GiB", "18Gi", "40Gi"),
    (ABSENT, "config.KUBERAFT_QUOTA_BYTES=2147483648", "18Gi", "40Gi"),
    (ABSENT, "persistence.size=1Gi", "10Gi", "10Gi"),
    (ABSENT, "persistence.size=1Ti", "71Gi", "100Gi"),
    (ABSENT, "resources=null", "71Gi", "100Gi"),
    (ABSENT, "backup.persistence.size=1Gi,archive.keepFor=", "1Gi", "60Gi"),
    (UNKNOWN, "", "10Gi", "10Gi"),
    (UNKNOWN, "backup.persistence.size=27Gi", "27Gi", "10Gi"),
    ("10Gi", "backup.keep=30", "10Gi", "10Gi"),
    ("10Gi", "backup.persistence.size=27Gi", "27Gi", "10Gi"),
    ("50Gi", REUSED, "50Gi", "50Gi"),
]
NOTES = {
    f"{BOTH},{REUSED}": "kv-kuberaft-backup has 10Gi, but its retention needs 27Gi",
    "upgrade=null": "works for 24h",
    "upgrade.finalizeAfter=10m": "works for 10m",
    "upgrade.finalizeAfter=manual": "works until you run",
    "upgrade.finalizeAfter=0s": "is NOT possible",
    "upgrade.finalizeAfter=manual,config.KUBERAFT_FINALIZE_AFTER=0h": "is NOT possible",
}


def check_claims(helm, chart):
    for live, values, *expected in SIZES:
        is_bound = live not in (UNKNOWN, ABSENT)
        claim = {"spec": {"resources": {"requests": {"storage": live}}}, "status": {"phase": "Bound"}}
        (chart / "one.json").write_text(json.dumps(claim if is_bound else {}))
        (chart / "all.json").write_text(json.dumps({} if live == UNKNOWN else {"items": []}))
        found = named(helm_template(helm, "--set", BOTH, "--set", values, chart=str(chart)))
        claims = [found[f"PersistentVolumeClaim *-{each}"] for each in ("backup", "archive")]
        if (sizes := [each["spec"]["resources"]["requests"]["storage"] for each in claims]) != expected:
            problem(f"{helm}: {live}, {values}: {sizes}, expected {expected}")
        if any("helm.sh/hook" in each["metadata"]["annotations"] for each in claims):
            problem(f"{helm}: {live}: a claim that is a hook would be missing with --no-hooks")
        if ("Job *-bind-hash" in found) == is_bound:
            problem(f"{helm}: {live}: exactly the claims that may be unbound need a Job")


def check_pruning(helm):
    """The user's own sync options add to the protection, and only an explicit one replaces it."""
    key = "argocd.argoproj.io/sync-options"
    for given, expected in [(None, "Prune=false,Delete=false"), ("PruneLast=true", "PruneLast=true,Prune=false,Delete=false"),
                            ("Prune=confirm", "Prune=confirm,Delete=false")]:
        for each in ("backup", "archive"):
            own = f"{each}.persistence.annotations={json.dumps({key: given} if given else {})}"
            claim = named(helm_template(helm, "--set", BOTH, "--set-json", own))[f"PersistentVolumeClaim *-{each}"]
            kept = {key: expected, "helm.sh/resource-policy": "keep", "kustomize.toolkit.fluxcd.io/prune": "disabled"}
            if not kept.items() <= claim["metadata"]["annotations"].items():
                problem(f"{helm}: with {own}, the claim lacks one of {kept}")


def check_unused(helm, chart):
    """A claim that is out of use stays in the release, unless `--wait` would wait for it in vain or somebody wants it gone."""
    keep = {"meta.helm.sh/release-name": "kv", "helm.sh/resource-policy": "keep"}
    old, new = "2001-01-01T00:00:00Z", "2201-01-01T00:00:00Z"
    for phase, about, has_claim, has_job in [
        ("Bound", {"creationTimestamp": old}, True, False),
        ("Pending", {"creationTimestamp": new}, True, True),
        ("Pending", {"creationTimestamp": old}, False, False),
        ("Bound", {"creationTimestamp": old, "deletionTimestamp": old}, False, False),
        ("Bound", {"creationTimestamp": old, "annotations": keep | {"helm.sh/resource-policy": "delete"}}, False, False),
        ("Bound", {"creationTimestamp": old, "annotations": keep | {"meta.helm.sh/release-name": "other"}}, False, False),
    ]:
        claim = {"metadata": {"labels": {"app.kubernetes.io/name": "kuberaft"}, "annotations": keep} | about,
                 "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "7Gi"}}},
                 "status": {"phase": phase}}
        (chart / "one.json").write_text(json.dumps(claim))
        found = helm_template(helm, "--is-upgrade", "--set=archive.enabled=false", chart=str(chart))
        claims = sum(each["kind"] == "PersistentVolumeClaim" for each in found)
        jobs = sum("-bind-" in each["metadata"]["name"] for each in found)
        if (claims, jobs) != (2 * has_claim, 2 * has_job):
            problem(f"{helm}: unused claims that are {phase}, with {about}: {claims} claims and {jobs} Jobs are rendered")


def main():
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(CHART, Path(folder, "kuberaft"))
        for template in chart.glob("templates/*.tpl"):
            text = template.read_text().replace(f'{LOOKUP} .Release.Namespace ""', 'fromJson (.Files.Get "all.json")')
            template.write_text(text.replace(f"{LOOKUP} .root.Release.Namespace .name", 'fromJson (.root.Files.Get "one.json")'))
        for helm in helms():
            check_claims(helm, chart)
            check_unused(helm, chart)
            check_pruning(helm)
            for values, sentence in NOTES.items():
                if sentence not in notes(helm, "--is-upgrade", "--set", values):
                    problem(f"{helm}: the notes with {values} lack: {sentence}")
    if problems:
        sys.exit(1)
    print(f"ok: claims have the right size in {len(SIZES)} cases, and the notes say when a rollback is possible")


if __name__ == "__main__":
    main()
