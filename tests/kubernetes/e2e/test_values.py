"""Installations with other values than the defaults, and by other means than Helm 3."""

import json
import shutil

import pytest

from .cluster import CHART, RELEASE, SET, command, names, pod_name
from .documented import block
from .environment import Missing
from .rows import expect
from .test_tls import peer_secret

# The first id of a range as OpenShift gives it to a namespace.
RANGE_USER = 1000680000


def values(**given):
    return [f"--set-json={name}={json.dumps(value)}" for name, value in given.items()]


def helm4(cluster, verb, *more):
    if not shutil.which("helm4"):
        raise Missing("needs Helm 4 as helm4 on PATH")
    command("helm4", "-n", cluster.namespace, verb, RELEASE, CHART, *cluster.values(), *more)


def tools_container(test, name, script, **mounts):
    return {"name": name, "image": test.environment.tools_image, "imagePullPolicy": "IfNotPresent",
            "command": ["sh", "-c", script], "volumeMounts": [{"name": key, "mountPath": path} for key, path in mounts.items()]}


def sidecar(test, **mounts):
    return tools_container(test, "side", "trap exit TERM; sleep 86400 & wait", **mounts)


def lasting(cluster):
    """What no repeated deployment may change."""
    return cluster.stateful_set()["spec"]["replicas"], cluster.starts(), cluster.latch(), peer_secret(cluster)


@pytest.mark.fresh
def test_additions_by_helm4(test):
    """Helm 4: `config` replaces a variable of the chart; a volume and containers of one's own. Then an upgrade keeps
    what `kubectl scale` set, also as Flux makes it (Helm in the cluster, server-side apply with force, values reset)."""
    cluster = test.cluster
    cluster.purge()
    # The members read a file that the init container writes to the extra volume.
    writer = tools_container(test, "first", "echo 'quota-bytes = \"48MiB\"' >/extra/settings.toml", extra="/extra")
    given = values(replicaCount=1, config={"KUBERAFT_LOG_FORMAT": "text", "KUBERAFT_CONFIG": "/extra/settings.toml"},
                   extraVolumes=[{"name": "extra", "emptyDir": {}}], extraVolumeMounts=writer["volumeMounts"],
                   initContainers=[writer], extraContainers=[sidecar(test, extra="/extra")])
    helm4(cluster, "install", *given)
    cluster.settle(1)
    log = cluster.kubectl("logs", pod_name(0), "-c", "kuberaft")
    expect(log and not log.startswith("{"), f"the log has the chart's format: {log[:200]}")
    cluster.wait_for("the file's quota", lambda: cluster.metric(pod_name(0), "kuberaft_kv_quota_bytes") == 48 * 2 ** 20)
    cluster.kubectl("exec", pod_name(0), "-c", "side", "--", "test", "-s", "/extra/settings.toml")
    cluster.scale(3)
    cluster.settle(3)
    before = lasting(cluster)
    for flags in ([], ["--force-conflicts"]):
        helm4(cluster, "upgrade", *given, "--reset-values", "--wait", *flags)
        expect(lasting(cluster) == before, f"the upgrade with {flags} changed replicas, pods, the latch or the members' secret")
    cluster.purge()
    return "the variable is replaced, the volume shared by three containers; scaled from 1 to 3, an upgrade keeps 3"


def rendered(cluster, *more, **options):
    """The call of Argo CD's repository server: it knows the versions of the cluster, and nothing else of it."""
    apis = [f"--api-versions={version}" for version in cluster.kubectl("api-versions").split()]
    return cluster.helm("template", CHART, "--name-template", RELEASE, "--kube-version", cluster.api("/version")["gitVersion"],
                        *apis, "--include-crds", "--skip-tests", *cluster.values(), *more, **options)


def remove(cluster, manifests):
    cluster.kubectl("delete", "--ignore-not-found", "-f", "-", input=manifests)
    cluster.purge()


@pytest.mark.fresh
def test_argo_cd(test):
    """Rendered and applied as Argo CD does, with the values of docs/gitops.md: a sync keeps what `kubectl scale` set."""
    cluster = test.cluster
    cluster.purge()
    application = command("kubectl", "label", "--local", "-f", "-", "read=only", "-o", "json",
                          input=block(cluster, "gitops.md", "kind: Application"))
    given = json.loads(application)["spec"]["source"]["helm"]["values"]
    manifests = rendered(cluster, "--values=-", input=given)
    try:
        cluster.kubectl("apply", "-f", "-", input=manifests)
        cluster.settle(1)
        cluster.scale(3)
        cluster.settle(3)
        before = lasting(cluster)
        expect(rendered(cluster, "--values=-", input=given) == manifests, "two renderings differ")
        for way in ([], ["--server-side", "--force-conflicts", "--field-manager=argocd-controller"]):
            cluster.kubectl("apply", *way, "-f", "-", input=manifests)
            cluster.settle(3)
            expect(lasting(cluster) == before, f"a sync {way} changed replicas, pods, the latch or the members' secret")
    finally:
        remove(cluster, manifests)
    return "scaled from 1 to 3; client-side and server-side syncs keep replicas, pods, latch and secret"


@pytest.mark.fresh
def test_user_range(test):
    """Rendered for OpenShift, the pods name no user. They get an id of a range, as from its admission, and serve."""
    cluster = test.cluster
    cluster.purge()
    manifests = rendered(cluster, "--api-versions=security.openshift.io/v1",
                         *values(replicaCount=0, extraContainers=[sidecar(test, data="/volume")]))
    expect(not any(f"{field}:" in manifests for field in ("runAsUser", "runAsGroup", "fsGroup")), "the chart names ids")
    try:
        cluster.kubectl("apply", "-f", "-", input=manifests)
        ids = {"securityContext": {"runAsUser": RANGE_USER, "runAsGroup": 0, "fsGroup": RANGE_USER}}
        cluster.kubectl("patch", "statefulset", SET, "-p", json.dumps({"spec": {"replicas": 3, "template": {"spec": ids}}}))
        cluster.settle(3)
        cluster.exec(pod_name(0), "put", "user", "any")
        cluster.exec(pod_name(2), "get", "user", "--expect", "any")
        owner = cluster.kubectl("exec", pod_name(0), "-c", "side", "--", "stat", "-c", "%u", "/volume/data")
        expect(int(owner) == RANGE_USER, f"the data belongs to {owner}")
    finally:
        remove(cluster, manifests)
    return f"three members serve as user {RANGE_USER}"


@pytest.mark.fresh
def test_dual_stack(test):
    """Services with both families, as far as the cluster has them: a client at each address; the leader deleted."""
    cluster = test.cluster
    cluster.purge()
    cluster.install("--set", "service.ipFamilyPolicy=PreferDualStack")
    cluster.settle(3)
    leader = cluster.pods()[cluster.leader()]
    cluster.delete(leader.name)
    cluster.wait_replaced({leader.name: leader.uid})
    cluster.settle(3)
    service = cluster.api(f"/api/v1/namespaces/{cluster.namespace}/services/{SET}")["spec"]
    of_pod = [each["ip"] for each in cluster.pods()[pod_name(1)].found["status"]["podIPs"]]
    for address in [*service["clusterIPs"], *of_pod, "127.0.0.1", "::1"]:
        host = f"[{address}]" if ":" in address else address
        cluster.exec(pod_name(0), "put", "address", address, f"--endpoints={host}:7001", "--peer-secret-file=/var/lib/kuberaft/peer-secret")
    cluster.helm("test", RELEASE)
    cluster.purge()
    return f"the cluster has {' and '.join(service['ipFamilies'])}: written through the Service, at a pod, and at both loopbacks"


@pytest.mark.fresh
def test_self_signed(test):
    """`tls.selfSigned`: clients use https; an upgrade keeps the certificate, or renews it when it is due, without a restart."""
    cluster = test.cluster
    cluster.purge()

    def secret():
        return cluster.api(f"/api/v1/namespaces/{cluster.namespace}/secrets/{SET}-client-tls")["data"]

    def ends():
        return [cluster.metric(pod, 'kuberaft_tls_certificate_expiry_seconds{use="client"}') or 0 for pod in names(3)]

    on = ["--set", "tls.enabled=true,tls.selfSigned.enabled=true,tls.client.requireCertificate=true",
          "--set", "config.KUBERAFT_TLS_RELOAD_INTERVAL=1s"]
    short = ["--set", "tls.selfSigned.validDays=10,tls.selfSigned.renewBeforeDays=5"]
    cluster.install(*on, *short)
    cluster.settle(3)
    first, end, starts = secret(), max(ends()), cluster.starts()
    cluster.upgrade(*on, *short)
    expect(secret() == first, "an upgrade replaces a certificate that is not due")
    cluster.upgrade(*on)
    renewed = secret()
    expect(renewed["tls.crt"] != first["tls.crt"], "an upgrade keeps a certificate that is due")
    cluster.upgrade(*on, "--set", "tls.selfSigned.dnsNames={kv.example.org}")
    expect(secret()["tls.crt"] != renewed["tls.crt"], "an upgrade keeps a certificate that lacks a name")
    expect(secret()["ca.crt"] == first["ca.crt"], "an upgrade replaces the authority")
    # A change of the pod makes the kubelet refresh its volumes at once.
    cluster.kubectl("annotate", "pod", *names(3), "renewed=yes")
    cluster.wait_for("the new certificate in use", lambda: min(ends()) > end)
    cluster.helm("test", RELEASE)
    expect(cluster.starts() == starts, "a pod restarted")
    cluster.purge()
    return "mutual TLS with the chart's certificate; kept by one upgrade, renewed when due and for a new name; no restart"
