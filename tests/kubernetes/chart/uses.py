"""The uses of the chart that replay.py records for a release.

A use is a list of steps. Those before THEN set the scene, so a replay also takes them with a released chart. A step is one of:

    USER: ARGUMENTS   Helm, run by one of stage.USERS. `install` and `upgrade` get the release's name and the chart, and
                      `rollback` gets the name.
    run               What the controllers would do: binds the claims, and replaces the pods with ready ones.
    stall             The same for one pod, which does not become ready.
    grow              Expands the claims for backups and the archive, as with kubectl.
"""

THEN = "then"
BOTH = "backup.enabled=true,archive.enabled=true"
BUCKETS = "backup.objectStore.url=s3://bucket/backups,archive.objectStore.url=s3://bucket/archive"
OFF = "backup.enabled=false,archive.enabled=false"
CLASS = "persistence.storageClassName=elastic"
ELASTIC = "backup.persistence.storageClassName=elastic,archive.persistence.storageClassName=elastic"
USER = "auth.enabled=true,auth.users[0].name=root,auth.users[0].roles[0]=root,auth.users[0].passwordSecret.name=root"
SELF_SIGNED = "tls.enabled=true,tls.selfSigned.enabled=true"
OWN_ACCOUNT = "serviceAccount.create=false,serviceAccount.name=own"
# An open release must choose before it is upgraded, so the scenes do that from the start. USER overrides it.
OPEN = "auth.enabled=false"
UNDECIDED = "root: install --set image.tag=good"


def install(values: str = "", user: str = "root") -> str:
    return f"{user}: install --set {f'image.tag=good,{OPEN},{values}'.rstrip(',')}"


def change(values: str, user: str = "root") -> str:
    return f"{user}: upgrade --reuse-values --set {values}"


def rollback(revision: int, user: str = "root") -> str:
    return f"{user}: rollback {revision}"


def undone(before: str, values: str, user: str = "root") -> list[str]:
    """An upgrade that also has a wrong image, and its rollback."""
    return [install(before), "run", THEN, change(f"{values},image.tag=wrong".lstrip(","), user), rollback(1, user)]


def planned(before: str, values: str, user: str = "planner") -> list[str]:
    """A dry run. Helm reads each object that is new, so an upgrade has already created the repair Job's Role."""
    scene = [install(f"{CLASS},{before}"), change("shutdownDelay=6s"), "run"]
    return [*scene, THEN, change(values, user) + " --dry-run=server"]


def changed(before: str, values: str) -> list[str]:
    return [install(before), "run", THEN, change(values)]


USES = {
    # The claims.
    "backups move to a bucket": undone(BOTH, BUCKETS),
    "backups move before their claim is bound": [
        install("backup.enabled=true"), THEN, change(f"{BUCKETS},image.tag=wrong"), rollback(1)],
    "backups move to another claim": undone(BOTH, "backup.persistence.existingClaim=a,archive.persistence.existingClaim=b"),
    "backups are turned off": undone(BOTH, OFF),
    "backups are turned off, and their class is forgotten": [
        install(f"{BOTH},{ELASTIC}"), "run", THEN, f"root: upgrade --set image.tag=wrong,{OPEN}", rollback(1)],
    "the class of the backups is forgotten": [
        install(f"{BOTH},{ELASTIC}"), "run", THEN, f"root: upgrade --set image.tag=good,{OPEN},{BOTH}"],
    "backups move, two upgrades before the rollback": [
        install(BOTH), "run", THEN, change(BUCKETS), change("image.tag=wrong"), rollback(1)],
    "backups move, and the rollback is undone": [*undone(BOTH, BUCKETS), rollback(2)],
    "backups are added, and move": [install(), THEN, change(BOTH), "run", change(BUCKETS), rollback(2)],
    "backups are added, and the rollback is undone": [install(), THEN, change(BOTH), rollback(1), rollback(2)],
    "backups come and go, and the rollback is undone": [
        install(), THEN, change(BOTH), "run", change(OFF), rollback(1), rollback(3)],
    "backups come back": [install(BOTH), "run", THEN, change(OFF), change(BOTH)],
    "backups without hooks": [THEN, install(BOTH) + " --no-hooks", change("image.tag=wrong") + " --no-hooks", rollback(1)],
    "backups get labels, and the rollback is undone": [
        THEN, install(BOTH), "run", change("commonLabels.build=b"), rollback(1), rollback(2)],
    "a rollback with backups is undone": [*undone(BOTH, ""), rollback(2)],
    "a rollback after the claims have grown": [
        install(f"{BOTH},{ELASTIC}"), "run", THEN, change("image.tag=wrong"), "grow", rollback(1)],
    "a claim without a class gets one": [
        install("backup.enabled=true"), THEN, change("backup.persistence.storageClassName=elastic")],
    # The peers.
    "the CA is renewed": changed("tls.peer.secretName=first", "tls.peer.secretName=renewed"),
    "an RSA CA is renewed": changed("tls.peer.secretName=rsa", "tls.peer.secretName=rsa-renewed"),
    "the CA is cross-signed": changed("tls.peer.secretName=first", "tls.peer.secretName=cross-signed"),
    "a second CA is added": changed("tls.peer.secretName=first", "tls.peer.secretName=both"),
    "the peer Secret comes later": changed("tls.peer.secretName=first", "tls.peer.secretName=later"),
    "the CA is replaced": changed("tls.peer.secretName=first", "tls.peer.secretName=second"),
    "the peer port changes": changed("", "ports.peer=7100"),
    "the peer port of one member changes": changed("replicaCount=1", "ports.peer=7100"),
    "the peer address comes from a Secret": changed("", ",".join(
        f"extraEnv[0].{each}" for each in
        ["name=KUBERAFT_PEER_ADDR", "valueFrom.secretKeyRef.name=settings", "valueFrom.secretKeyRef.key=peer"])),
    "peers stop using TLS": changed("", "tls.peer.mode=off"),
    # Access.
    "a release with default values is upgraded": [UNDECIDED, "run", THEN, change("image.tag=next")],
    "a tenant chooses to leave a release open": [
        UNDECIDED, "run", THEN, change(f"{OPEN},image.tag=wrong", "tenant"), rollback(1, "tenant")],
    "a tenant chooses to close a release": [
        UNDECIDED, "run", THEN, change("auth.enabled=true,image.tag=wrong", "tenant"), rollback(1, "tenant")],
    "a closed release tries an image on one member": changed("auth.enabled=true", "image.tag=next,upgrade.partition=2"),
    # Other values.
    "the image is of version 0.1": [THEN, install("image.tag=0.1.4")],
    "the new defaults come, go and come again": [
        install(CLASS), "run", THEN, "root: upgrade --reset-then-reuse-values --set image.tag=wrong", "run", rollback(1),
        "root: upgrade --reset-then-reuse-values --set image.tag=next"],
    "the image changes": undone("", ""),
    "the cluster grows": undone("", "replicaCount=5"),
    "the cluster shrinks with maxMembers": changed("", "replicaCount=1,maxMembers=1"),
    "maxMembers falls below the members": changed("", "maxMembers=2"),
    "clients get TLS, a port and passwords": undone("", f"{SELF_SIGNED},{USER},ports.client=8001"),
    "clients lose TLS and token reviews": undone(
        f"{SELF_SIGNED},auth.tokenReview=true", "tls.enabled=false,tls.selfSigned.enabled=false,auth.tokenReview=false"),
    "the account changes": undone("", "serviceAccount.name=store"),
    "the account changes, and the rollback is undone": [*undone("", "serviceAccount.name=store"), rollback(2)],
    "a rollback to a changed account": [
        install(), "run", change("serviceAccount.name=store"), "run", THEN, change("image.tag=wrong"), rollback(2)],
    "a rollback to an account of the user": [
        install(), "run", change(OWN_ACCOUNT), "run", THEN, change("image.tag=wrong"), rollback(2)],
    "the account is created later": changed("", "serviceAccount.create=false,serviceAccount.name=later"),
    "the request limit comes from a file": changed("config.KUBERAFT_CONFIG=/etc/settings.toml", "valueBytesMax=4MiB"),
    "no value fits a request": changed("", "valueBytesMax=4MiB"),
    "the memory limit falls below the request": changed("", "resources.limits.memory=128Mi"),
    "the release is renamed": changed("", "fullnameOverride=other"),
    "the release is renamed and restored": changed("", "fullnameOverride=other,restore.url=s3://bucket/backups"),
    "a change is tried on one member": changed("", "image.tag=next,upgrade.partition=2,upgrade.minReadySeconds=60"),
    # The administrator of a namespace.
    "a tenant installs": [THEN, install(BOTH, "tenant"), "run", change("image.tag=next", "tenant"), "tenant: uninstall kv"],
    "a tenant upgrades": undone(CLASS, "", "tenant"),
    "a tenant upgrades with the new defaults": [
        install(CLASS), THEN, "tenant: upgrade --reset-then-reuse-values --set image.tag=next", rollback(1, "tenant")],
    "a tenant upgrades with backups and users": undone(f"{CLASS},{BOTH},{USER},{SELF_SIGNED}", "", "tenant"),
    "a tenant upgrades twice": [
        install(CLASS), "run", THEN, change("image.tag=next", "tenant"), "run", change("image.tag=last", "tenant"),
        rollback(2, "tenant")],
    "a tenant corrects an image, and rolls back": [
        install(CLASS), "run", THEN, change("image.tag=wrong", "tenant"), "stall", change("image.tag=worse", "tenant"),
        rollback(1, "tenant")],
    "a tenant rolls back over two finished upgrades": [
        install(CLASS), "run", THEN, change("image.tag=next", "tenant"), "run", change("image.tag=last", "tenant"),
        rollback(1, "tenant")],
    "a tenant adds users": [install(CLASS), "run", THEN, change(USER, "tenant")],
    "a tenant changes a password's Secret": [
        install(f"{CLASS},{USER}"), "run", THEN, change(f"{USER},auth.users[0].passwordSecret.name=other", "tenant")],
    "a tenant adds labels": [install(CLASS), "run", THEN, change("commonLabels.team=shop", "tenant")],
    "a tenant changes the account": [install(CLASS), "run", THEN, change("serviceAccount.name=store", "tenant")],
    "a tenant moves the backups": undone(f"{CLASS},{BOTH}", BUCKETS, "tenant"),
    # Users with fewer rights.
    "a plan of an image": planned("", "image.tag=next"),
    "a plan during a rollout": [
        install(CLASS), "run", change("image.tag=wrong"), "stall", THEN,
        change("image.tag=next", "planner") + " --dry-run=server"],
    "a plan with backups, users and TLS": planned(f"{BOTH},{USER},{SELF_SIGNED}", "image.tag=next"),
    "a plan to move the backups": planned(BOTH, BUCKETS),
    "a plan to renew the CA": planned("tls.peer.secretName=first", "tls.peer.secretName=renewed"),
    "a plan to end token reviews": planned("auth.tokenReview=true", "auth.tokenReview=false"),
    "a plan with an account of the user": planned(OWN_ACCOUNT, "image.tag=next"),
    "a plan to change the account": planned("", "serviceAccount.name=store"),
    "a plan after the account has changed": [
        install(CLASS), "run", change("serviceAccount.name=store"), "run", THEN,
        change("image.tag=next", "planner") + " --dry-run=server"],
    "a plan without the right to read pods": planned("", "image.tag=next", "pipeline"),
    "a deployer without claims": [
        THEN, install("persistence.enabled=false,backup.enabled=true,backup.objectStore.url=s3://bucket/backups", "deployer"),
        "run", change("image.tag=wrong", "deployer"), rollback(1, "deployer")],
    "a deployer without core Events": [THEN, install("persistence.enabled=false", "old-deployer")],
}

# These have broken once, so the sample replays each of them from both origins.
REGRESSIONS = {"backups move to a bucket", "the CA is renewed", "a plan of an image", "a tenant upgrades"}
