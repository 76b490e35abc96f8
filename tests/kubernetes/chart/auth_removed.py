#!/usr/bin/env python3
"""Tests that service accounts keep working when the `auth` values are removed from a release.

usage: tests/kubernetes/chart/auth_removed.py

An upgrade is rendered from a copy of the chart, in which `lookup` is replaced by the StatefulSet of the previous rendering.
"""

import json
import re
import shutil
import sys
import tempfile
from pathlib import Path

import yaml
from rendered import CHART, ROOT, helm_template, helms, named, problem, problems

AUDIENCE, REVIEW = "KUBERAFT_SERVICE_ACCOUNT_AUDIENCE", "KUBERAFT_TOKEN_REVIEW"
DEFAULT = "kv-kuberaft.default"
LOOKUP = 'lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kuberaft.fullname" .)'
CUSTOM = {"auth": {"enabled": True, "audience": "own", "tokenReview": True}}
CONFIG = {"config": {AUDIENCE: "own", REVIEW: "true"}}
ENV_FROM = {"extraEnvFrom": [{"configMapRef": {"name": "settings"}}]}
# The values of each revision; then the last one's audience, whether it reviews tokens, and whether it grants the right to.
CASES = {
    "removed, without access to the cluster": ([{}], (DEFAULT, False, False)),
    "removed, with the default audience": ([{"auth": {"enabled": True}}, {}], (DEFAULT, False, False)),
    "removed, and upgraded again": ([CUSTOM, {}, {}], ("own", True, True)),
    "set to null": ([CUSTOM, {"auth": None}], ("own", True, True)),
    "reset after the removal": ([CUSTOM, {}, {"auth": {"audience": "", "tokenReview": False}}], (DEFAULT, False, False)),
    "changed after the removal": ([CUSTOM, {}, {"auth": {"audience": "new"}}], ("new", True, True)),
    "access is still declared": ([CUSTOM, {"auth": {"enabled": True}}], (DEFAULT, False, False)),
    "set by config": ([CONFIG, CONFIG], ("own", True, False)),
    "perhaps set by extraEnvFrom": ([ENV_FROM, ENV_FROM], (None, False, False)),
    "removed next to extraEnvFrom": ([CUSTOM | ENV_FROM, ENV_FROM], ("own", True, True)),
}


def settings_after(helm, chart, revisions):
    live, documents = {}, {}
    for values in revisions:
        (chart / "live.json").write_text(json.dumps(live))
        (chart / "given.json").write_text(json.dumps(values))
        documents = named(helm_template(helm, f"--values={chart}/given.json", chart=str(chart)))
        live = documents["StatefulSet *"]
    env = {each["name"]: each.get("value") for each in live["spec"]["template"]["spec"]["containers"][0]["env"]}
    return env.get(AUDIENCE), env.get(REVIEW) == "true", any(key.startswith("ClusterRoleBinding") for key in documents)


def check_manual():
    blocks = re.findall(r"```yaml\n(.*?)```", Path(ROOT, "docs/access.md").read_text(), re.DOTALL)
    values = yaml.safe_load(next(each for each in blocks if "serviceAccounts:" in each))
    _account, pod = yaml.safe_load_all(next(each for each in blocks if "kind: Pod" in each))
    token = pod["spec"]["volumes"][0]["projected"]["sources"][0]["serviceAccountToken"]
    if "audience" in values["auth"] or token["audience"] != DEFAULT:
        problem("the example in docs/access.md does not use the default audience")


def main():
    check_manual()
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(CHART, Path(folder, "kuberaft"))
        for template in chart.glob("templates/*.*"):
            template.write_text(template.read_text().replace(LOOKUP, 'fromJson (.Files.Get "live.json")'))
        for helm in helms():
            for name, (revisions, expected) in CASES.items():
                if (found := settings_after(helm, chart, revisions)) != expected:
                    problem(f"{helm}: {name}: {found}, expected {expected}")
    if problems:
        sys.exit(1)
    print(f"ok: service accounts keep their settings in {len(CASES)} cases")


if __name__ == "__main__":
    main()
