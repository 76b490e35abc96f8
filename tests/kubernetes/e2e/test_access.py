"""Tenants that authenticate as service accounts."""

import json
import tempfile
import time

import pytest

from .cluster import RELEASE, SET, Pod, pod_name
from .documented import block, manifests
from .rows import expect

TENANTS = {"shop": "billing", "billing": "shop"}
SECRET = "--peer-secret-file=/var/lib/kuberaft/peer-secret"
# The shortest that Kubernetes allows. The kubelet replaces a token after four fifths of it.
TOKEN_SECONDS = 600


def install(test, *more):
    """The values of docs/access.md."""
    cluster = test.cluster
    cluster.purge()
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as values:
        values.write(block(cluster, "access.md", "serviceAccounts:"))
        values.flush()
        cluster.install("--values", values.name, "--set=auth.audit=admin,backup.enabled=true", *more)
    cluster.settle(3)
    cluster.wait_for("authentication", lambda: cluster.metric(pod_name(0), "kuberaft_auth_enabled") == 1)


def start_tenant(test, name):
    """The pod of docs/access.md, which watches its prefix. Further containers keep writing there and reading the other's."""
    cluster = test.cluster
    account, pod = json.loads(json.dumps(manifests(cluster, "access.md", "serviceAccountName")).replace("shop", name))
    cluster.kubectl("apply", "-f", "-", input=json.dumps(account))
    cluster.kubectl("delete", "pod", name, "--ignore-not-found", "--grace-period=1")
    spec = pod["spec"]
    token = spec["volumes"][0]["projected"]["sources"][0]["serviceAccountToken"]
    token.update(audience=token["audience"].replace(".default", f".{cluster.namespace}"), expirationSeconds=TOKEN_SECONDS)
    loop = (
        f"trap exit TERM; while sleep 1; do echo $(date +%s) $(cksum <$KUBERAFT_TOKEN_FILE | cut -d' ' -f1)"
        f' $(perl -e "$ASK" PUT /{name}/k) $(perl -e "$ASK" GET /{name}/k) $(perl -e "$ASK" GET /{TENANTS[name]}/k); done'
    )
    ask = (
        'use IO::Socket::INET; open F, $ENV{KUBERAFT_TOKEN_FILE}; $token = <F>; $ARGV[1] =~ s,/,%2F,g;'
        '$s = IO::Socket::INET->new(PeerAddr => $ENV{STORE}, Timeout => 2) or print(0), exit;'
        'print $s "$ARGV[0] /v1/kv/$ARGV[1] HTTP/1.0\\r\\nAuthorization: Bearer $token\\r\\nContent-Length: 0\\r\\n\\r\\n";'
        "print substr(<$s>, 9, 3) || 0"
    )
    address = cluster.api(f"/api/v1/namespaces/{cluster.namespace}/services/{SET}")["spec"]["clusterIP"]
    app = spec["containers"][0]
    env = [*app["env"], {"name": "ASK", "value": ask}, {"name": "STORE", "value": f"{address}:7001"}]
    probe = {"name": "probe", "image": test.environment.tools_image, "command": ["sh", "-c", loop], "env": env}
    spec["containers"].append({**probe, "volumeMounts": app["volumeMounts"]})
    cluster.kubectl("apply", "-f", "-", input=json.dumps(pod))
    cluster.kubectl("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=120s")


def probes(cluster, name, since=0):
    """Each is the time, a checksum of the token, and the statuses of a write, a read, and a read of the other's key."""
    lines = cluster.kubectl("logs", name, "-c", "probe", check=False).splitlines()
    found = [tuple(map(int, line.split())) for line in lines]
    return [probe for probe in found if probe[0] >= since]


def expect_isolated(cluster, since, until):
    for name in TENANTS:
        cluster.wait_for(f"the probes of {name}", lambda name=name: probes(cluster, name, until))
        statuses = [probe[2:] for probe in probes(cluster, name, since) if probe[0] <= until]
        expect(statuses and set(statuses) == {(200, 200, 403)}, f"{name} got {statuses}")


def start_tenants(test, *more):
    install(test, *more)
    for name in TENANTS:
        start_tenant(test, name)
    return int(time.time())


def finish(cluster):
    cluster.kubectl("delete", "pod", *TENANTS, "--grace-period=1")
    cluster.purge()


@pytest.mark.fresh
def test_service_accounts(test):
    """Two pods use their own prefixes and are refused each other's, also while the API server is away. A revocation by
    `helm upgrade` restarts no member, a missing Secret changes nothing, and `helm test` and a backup work."""
    cluster = test.cluster
    began = start_tenants(test)
    test.sleep(3)
    test.environment.stop_api()
    test.sleep(15)
    test.environment.start_api()
    cluster.wait_for("the API server", cluster.nodes)
    expect_isolated(cluster, began, int(time.time()))
    expect("/shop/k" in cluster.kubectl("logs", "shop", "-c", "app"), "the watch of the documented pod saw nothing")
    audit = cluster.kubectl("logs", "-l", "app.kubernetes.io/component=member", "--tail=-1")
    expect(f'"user":"system:serviceaccount:{cluster.namespace}:shop"' in audit, "no refusal is in the audit log")

    cluster.helm("test", RELEASE)
    cluster.kubectl("create", "job", f"--from=cronjob/{SET}-backup", "with-auth")
    cluster.kubectl("wait", "job/with-auth", "--for=condition=Complete", "--timeout=120s")
    cluster.kubectl("delete", "job", "with-auth")

    starts = cluster.starts()
    accounts = json.dumps([{"name": "shop", "roles": ["shop"]}])
    users = json.dumps([{"name": "ann", "roles": ["shop"], "passwordSecret": {"name": "ann"}}])
    cluster.upgrade("--reuse-values", f"--set-json=auth.serviceAccounts={accounts}", f"--set-json=auth.users={users}")
    events = ["get", "events", "--field-selector=reason=AccessNotApplied"]
    cluster.wait_for("an Event that names the Secret", lambda: "Secret ann" in cluster.kubectl(*events))
    cluster.wait_for("the revocation", lambda: probes(cluster, "billing")[-1][2:] == (403, 403, 403))
    cluster.kubectl("create", "secret", "generic", "ann", "--from-literal=password=sesame")
    cluster.wait_for("the new user", lambda: "ann" in cluster.exec(pod_name(0), "user", "list", SECRET))
    cluster.exec(pod_name(0), "get", "/shop/k", "--user=ann:sesame")
    expect(cluster.starts() == starts, "a member was restarted")
    cluster.kubectl("delete", "secret", "ann")
    finish(cluster)
    return "isolated with and without the API server; a revocation without a restart"


@pytest.mark.fresh
def test_token_rotation(test):
    """The kubelet replaces the pods' tokens after eight minutes. No request fails, and the watches continue."""
    cluster = test.cluster
    began = start_tenants(test)
    test.sleep(TOKEN_SECONDS * 0.8)
    for name in TENANTS:
        cluster.wait_for("a new token", lambda name=name: len({probe[1] for probe in probes(cluster, name)}) > 1)
    expect_isolated(cluster, began, int(time.time()) + 5)
    for name in TENANTS:
        found = Pod(cluster.api(f"/api/v1/namespaces/{cluster.namespace}/pods/{name}")).found
        expect(all(one["restartCount"] == 0 for one in found["status"]["containerStatuses"]), f"the watch of {name} ended")
    requests = 3 * sum(len(probes(cluster, name, began)) for name in TENANTS)
    finish(cluster)
    return f"{requests} requests across the rotation"


@pytest.mark.fresh
def test_token_review(test):
    """With `auth.tokenReview`, a token stops working when its service account is deleted."""
    cluster = test.cluster
    began = start_tenants(test, "--set=auth.tokenReview=true")
    expect_isolated(cluster, began, began + 2)
    cluster.kubectl("delete", "serviceaccount", "billing")
    took = cluster.wait_for("the refusal", lambda: probes(cluster, "billing")[-1][2:] == (401, 401, 401))
    expect(probes(cluster, "shop")[-1][2:] == (200, 200, 403), "the other tenant is affected")
    finish(cluster)
    return f"refused after {took:.0f} s"
