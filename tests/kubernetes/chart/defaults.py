#!/usr/bin/env python3
"""Tests that a plain install is closed, encrypted and archived, and what the values for these change.

usage: tests/kubernetes/chart/defaults.py

refusals.py and replay.py test the upgrades that need a live release.
"""

import base64
import json
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

from rendered import CHART, HERE, helm_template, helms, load, named, pod_templates, problem, problems

Json = dict[str, Any]
FULL_NAME = "kv-kuberaft"
# What an application's Secret may have before the leader fills it.
PUBLIC_KEYS = {"endpoints", "username", "audience", "ETCDCTL_CACERT", "ETCDCTL_ENDPOINTS", "ETCDCTL_USER", "KUBERAFT_ENDPOINTS",
               "KUBERAFT_PASSWORD_FILE", "KUBERAFT_TLS_CA", "KUBERAFT_TOKEN_FILE", "KUBERAFT_USER"}
JOBS = "backup.enabled=true,backup.check.schedule=@daily,waitJob.enabled=true"
OWN_CERTIFICATES = "tls.enabled=true,tls.secretName=own,tls.client.requireCertificate=true"
ISSUERS = {
    "the members": "",
    "cert-manager": "tls.enabled=true,tls.certManager.enabled=true,tls.certManager.issuerRef.name=ca",
    "the chart": "tls.enabled=true,tls.selfSigned.enabled=true",
}


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        problem(f"{what}: {found}, expected {expected}")


def render(helm: str, values: str = "", chart: str = CHART) -> Json:
    return named(helm_template(helm, f"--set={values}", chart=chart))


def member_env(documents: Json) -> dict[str, str | None]:
    [member] = documents["StatefulSet *"]["spec"]["template"]["spec"]["containers"]
    return {each["name"]: each.get("value") for each in member["env"]}


def applications(documents: Json) -> dict[str, str]:
    """Returns the prefixes by name."""
    return {each["name"]: each["prefix"] for each in json.loads(documents["ConfigMap *-access"]["data"]["applications.json"])}


def check_no_secrets(helm: str) -> None:
    """Helm's records and Git hold no credential, and a GitOps tool sees no drift."""
    for flags in ([], [f"--values={HERE}/options/applications.yaml", "--set=tls.enabled=true"]):
        documents = helm_template(helm, *flags)
        expect(f"a second rendering with {flags} is equal", helm_template(helm, *flags) == documents, True)
        secrets = {each["metadata"]["name"]: each for each in documents if each["kind"] == "Secret"}
        for suffix in ("credentials", "administrator", "peer"):
            expect(f"content in {suffix}", secrets.pop(f"{FULL_NAME}-{suffix}").keys() & {"data", "stringData"}, set())
        for name, secret in secrets.items():
            expect(f"other keys in {name}", (secret["data"] | secret.get("stringData", {})).keys() - PUBLIC_KEYS, set())


def check_access(helm: str) -> None:
    for values, is_open in (("", False), ("auth.enabled=true", False), ("auth.enabled=false", True), ("tls.enabled=true", False),
                            (OWN_CERTIFICATES, True), (f"{OWN_CERTIFICATES},auth.enabled=true", False),
                            (f"{OWN_CERTIFICATES},applications.shop.maxKeys=1", False)):
        env = member_env(render(helm, values))
        found = (env.get("KUBERAFT_AUTH_REQUIRED") == "false", env.get("KUBERAFT_KUBE_CREDENTIALS"))
        expect(f"the members' access with '{values}'", found, (is_open, f"{FULL_NAME}-credentials"))


def check_applications(helm: str) -> None:
    default = render(helm)
    expect("the default prefixes", applications(default), {"app": ""})
    for values in ("applications.app=null", "applications.app.enabled=false", "auth.users[0].name=app"):
        found = render(helm, values)
        expect(f"the default application with {values}", (applications(found), "Secret *-app" in found), ({}, False))

    found = render(helm, "applications.shop.namespace=shop,applications.jobs.serviceAccount=runner")
    expect("the prefixes", applications(found), {"app": "", "jobs": "/jobs/", "shop": "/shop/"})
    expect("applications leave the members running", found["StatefulSet *"] == default["StatefulSet *"], True)
    away = {each["kind"]: each for each in found.values() if each["metadata"]["namespace"] == "shop"}
    expect("the objects in the application's namespace", sorted(away), ["Role", "RoleBinding", "Secret"])
    expect("the members' rights there", away["Role"]["rules"],
           [{"apiGroups": [""], "resources": ["secrets"], "resourceNames": [f"{FULL_NAME}-shop"], "verbs": ["get", "patch"]}])
    expect("their binding", (away["RoleBinding"]["roleRef"]["name"], away["RoleBinding"]["subjects"]),
           (away["Role"]["metadata"]["name"], found["RoleBinding *"]["subjects"]))
    audience = member_env(found)["KUBERAFT_SERVICE_ACCOUNT_AUDIENCE"]
    for name, expected in (("shop", {"username": "shop"}), ("jobs", {"audience": audience})):
        data = {key: base64.b64decode(value).decode() for key, value in found[f"Secret *-{name}"]["data"].items()}
        expect(f"the login of {name}", {key: data[key] for key in data.keys() & {"username", "audience"}}, expected)
        expect(f"{name} has a password file", "KUBERAFT_PASSWORD_FILE" in data, "username" in expected)
        expect(f"the endpoints of {name}", data["endpoints"], f"https://{FULL_NAME}.default.svc:2379")


def check_reused_values(helm: str) -> None:
    """`--reuse-values` replaces this chart's defaults with those of 0.1.4. The default application must not depend on them."""
    old = load(Path(CHART, "values.yaml"))
    del old["applications"], old["tls"]["dnsNames"], old["tls"]["clusterDomain"], old["restore"]["claim"]
    old["auth"]["adminSecretName"] = ""
    with tempfile.TemporaryDirectory() as folder:
        reused = shutil.copytree(CHART, f"{folder}/kuberaft")
        Path(reused, "values.yaml").write_text(json.dumps(old))
        for chart, values, expected in (
            (reused, "", ["app"]),
            (reused, "applications.shop.maxKeys=1", ["app", "shop"]),
            (reused, "tls.dnsNames={kv.example.org},tls.clusterDomain=example.local", ["app"]),
            (reused, "restore.claim=old", ["app"]),
            (reused, "applications.app=null", []),
            (reused, "applications.app.enabled=false", []),
            (CHART, "applications.app=null,tls.dnsNames=null", []),
            (CHART, "applications.app=null,auth.adminSecretName=admin", []),
        ):
            what = f"the applications with {'reused' if chart == reused else 'new'} defaults and '{values}'"
            expect(what, sorted(applications(render(helm, values, chart))), expected)


def check_names(helm: str) -> None:
    """Whoever issues the certificate gets the same names."""
    lists = {}
    for issuer, values in ISSUERS.items():
        found = render(helm, f"tls.dnsNames={{kv.example.org}},tls.clusterDomain=example.local,{values}")
        if issuer == "the members":
            names = set(str(member_env(found)["KUBERAFT_KUBE_TLS_NAMES"]).split(",")) - {"127.0.0.1", "::1", "$(KUBERAFT_POD_IP)"}
        elif issuer == "cert-manager":
            names = set(found["Certificate *-client-tls"]["spec"]["dnsNames"])
        else:
            certificate = base64.b64decode(found["Secret *-client-tls"]["data"]["tls.crt"]).decode()
            der = base64.b64decode("".join(certificate.split("-----")[2].split()))
            # A dNSName is the tag 0x82, the length and the text.
            names = {name for name in lists["the members"] if bytes([0x82, len(name)]) + name.encode() in der}
        lists[issuer] = names
        expect(f"the names from {issuer}", names, lists["the members"])
    wanted = {"kv.example.org", f"{FULL_NAME}.default.svc.example.local", f"*.{FULL_NAME}-peers.default.svc"}
    expect("missing names", wanted - lists["the members"], set())


def check_mounts(helm: str) -> None:
    """No pod but a member gets the CA's key, the peer secret or a certificate's key."""
    for values in ("", OWN_CERTIFICATES, "tls.peer.mode=off", *filter(None, ISSUERS.values())):
        mounted = {key: {volume["secret"]["secretName"] for volume in spec.get("volumes", []) if "secret" in volume}
                   for key, _, spec in pod_templates(render(helm, f"{JOBS},{values}")) if key != "StatefulSet *"}
        expected = dict.fromkeys(["CronJob *-backup", "Deployment *-archive", "Pod *-test"], {f"{FULL_NAME}-administrator"})
        expect(f"the mounted Secrets with '{values}'", {key: names for key, names in mounted.items() if names}, expected)


def check_archive(helm: str) -> None:
    members = "persistence.size=20Gi,persistence.storageClassName=fast,nodeSelector.disk=ssd,tolerations[0].operator=Exists"
    own = "archive.persistence.size=5Gi,archive.persistence.storageClassName=slow,archive.nodeSelector.disk=hdd"
    # The values; then the claim's MiB and class, the archiver's disk, whether it tolerates, and the log that a member retains.
    for values, size_mib, *expected in (
        (members, 20480, "fast", "ssd", True, "256MiB"),
        (f"{members},{own}", 5120, "slow", "hdd", True, "256MiB"),
        (f"{members},archive.enabled=true", 10240, None, None, False, "256MiB"),
        ("persistence.size=100Mi", 100, None, None, False, "25600KiB"),
    ):
        documents = render(helm, values)
        claim = documents["PersistentVolumeClaim *-archive"]["spec"]
        pod = documents["Deployment *-archive"]["spec"]["template"]["spec"]
        size = f"{size_mib}Mi" if size_mib % 1024 else f"{size_mib // 1024}Gi"
        limits = [each for each in pod["containers"][0]["args"] if each.startswith("--max-bytes")]
        expect(f"the archive's size with {values}", (claim["resources"]["requests"]["storage"], limits),
               (size, [f"--max-bytes={size_mib * 1024 * 9 // 10}KiB"]))
        found = [claim.get("storageClassName"), pod.get("nodeSelector", {}).get("disk"), "tolerations" in pod,
                 member_env(documents)["KUBERAFT_LOG_RETENTION_BYTES"]]
        expect(f"the archive with {values}", found, expected)


def check_restore(helm: str) -> None:
    # The values; then whether there is an archiver, and the claim from which a restore reads.
    for values, *expected in (
        ("", True, f"{FULL_NAME}-archive"),
        ("archive.persistence.existingClaim=nfs", True, "nfs"),
        ("archive.enabled=false", False, None),
        ("archive.enabled=false,backup.enabled=true", False, f"{FULL_NAME}-backup"),
        ("archive.enabled=false,restore.claim=old", False, "old"),
        ("restore.claim=old", True, "old"),
        ("persistence.enabled=false", False, None),
    ):
        found = render(helm, values)
        source = None
        if "ConfigMap *-restore" in found:
            volumes = json.loads(found["ConfigMap *-restore"]["data"]["pod.json"])["spec"]["volumes"]
            [source] = (each["persistentVolumeClaim"]["claimName"] for each in volumes if each["name"] == "restored")
        expect(f"the archiver and the source with '{values}'", ["Deployment *-archive" in found, source], expected)
        commands = [spec["containers"][0].get("args", [])[:1] for key, _, spec in pod_templates(found) if key.startswith("Job")]
        awaited = found["ConfigMap *-cluster"]["metadata"].get("annotations", {}).get("kuberaft.io/restore-from")
        expect(f"the restore with '{values}'", (["restore-release"] in commands, awaited),
               (True, "old") if source == "old" else (False, None))


def main() -> None:
    for helm in helms():
        before = len(problems)
        for check in (check_no_secrets, check_access, check_applications, check_reused_values, check_names, check_mounts,
                      check_archive, check_restore):
            check(helm)
        if len(problems) > before:
            print(f"those were with {helm}", file=sys.stderr)
    if problems:
        sys.exit(1)
    print("ok: a plain install is closed, encrypted and archived")


if __name__ == "__main__":
    main()
