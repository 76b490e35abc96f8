//! Access control on real processes: through restarts, snapshots and backups, and with certificates and service accounts.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use flate2::read::GzDecoder;
use kuberaft_client::client::Consistency;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use serde_json::json;

use super::released::converge;
use crate::harness::{Authority, Cluster, Folder, Node, exchange, succeed, until};

const DOCUMENT: &str = "enabled: true
roles:
  - {name: a, permissions: [{prefix: a/, access: readwrite}]}
  - {name: b, permissions: [{prefix: b/, access: readwrite}]}
users:
  - {name: root, roles: [root], passwordFile: root.txt}
  - {name: ann, roles: [a], passwordFile: ann.txt}
  - {name: bob, roles: [b], passwordFile: bob.txt}
serviceAccounts:
  - {namespace: team, name: app, roles: [a]}
quotas:
  - {name: a, prefix: a/, maxKeys: 2}
";
const ANN: &str = "--user=ann:ann-sesame";
const BOB: &str = "--user=bob:bob-sesame";
const ROOT: &str = "--user=root:root-sesame";

/// What a command prints, or why it failed.
fn ask(cluster: &Cluster, line: &str) -> Result<String, String> {
    let output = cluster.command(&line.split(' ').chain(["--timeout=30s"]).collect::<Vec<_>>());
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[track_caller]
fn refused(cluster: &Cluster, line: &str, why: &str) {
    let error = ask(cluster, line).expect_err(line);
    assert!(error.contains(why), "{line}: {error}");
}

/// Declares the tenants, and fills the quota of `a/`.
pub(super) fn declare_tenants(cluster: &Cluster) {
    let folder = cluster.directory.path();
    fs::write(folder.join("access.yaml"), DOCUMENT).unwrap();
    for name in ["root", "ann", "bob"] {
        fs::write(folder.join(format!("{name}.txt")), format!("{name}-sesame\n")).unwrap();
    }
    assert!(ask(cluster, "auth apply access.yaml").unwrap().ends_with("authentication enabled\n"));
    for (key, user) in [("a/1", ANN), ("a/2", ANN), ("b/1", BOB)] {
        ask(cluster, &format!("put {key} private-value {user}")).unwrap();
    }
}

/// Each node decides by its own state.
pub(super) fn check_tenants(cluster: &Cluster) {
    for node in &cluster.nodes {
        let at = format!("--endpoints={}", node.client.address());
        assert!(ask(cluster, &format!("get a/1 {ANN} {at}")).unwrap().starts_with("private-value"));
        refused(cluster, &format!("get a/1 {at}"), "401 unauthenticated");
        refused(cluster, &format!("get a/1 {BOB} {at}"), "403 forbidden");
        refused(cluster, &format!("put a/3 v {ANN} {at}"), "no_space");
        ask(cluster, &format!("put b/2 v {BOB} {at}")).unwrap();
    }
    assert!(ask(cluster, &format!("quota list {ANN}")).unwrap().contains("2 of 2"));
}

/// All files below a folder, unpacked.
fn contents(path: &Path) -> Vec<u8> {
    if let Ok(entries) = fs::read_dir(path) {
        let is_ballast = |path: &Path| path.ends_with("ballast");
        return entries
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| !is_ballast(path))
            .map(|path| contents(&path))
            .collect::<Vec<_>>()
            .concat();
    }
    let mut bytes = Vec::new();
    let unpacked = File::open(path).and_then(|file| GzDecoder::new(file).read_to_end(&mut bytes));
    if unpacked.is_ok() { bytes } else { fs::read(path).unwrap_or_default() }
}

#[test]
fn tenants_stay_apart_through_a_restart_a_snapshot_and_a_restore() {
    let small_log = [
        "--trailing-entries=4",
        "--log-segment-bytes=256KiB",
        "--checkpoint-interval=100ms",
        "--bcrypt-cost=4",
        "--compress-values=false",
    ];
    let flags =
        [&small_log[..], &["--audit-log=audit.log", "--audit-level=all", "--log-level=debug"]].concat();
    let mut cluster = Cluster::start_with(3, &flags);
    let away = cluster.other(cluster.leader());
    cluster.nodes[away].stop();
    declare_tenants(&cluster);
    let (folder, leader) = (cluster.directory.path().to_owned(), cluster.leader());
    let token = ask(&cluster, &format!("auth login {ANN}")).unwrap();
    fs::write(folder.join("token"), &token).unwrap();
    until("the leader has dropped the entries that the stopped node lacks", || {
        ask(&cluster, &format!("put b/filler {} {BOB}", "x".repeat(100_000))).unwrap();
        let basic = BASE64_STANDARD.encode("root:root-sesame");
        let request = format!("GET /v1/log?limit=1 HTTP/1.0\r\nAuthorization: Basic {basic}\r\n\r\n");
        let response =
            String::from_utf8(exchange(&cluster.nodes[leader].client, request.as_bytes())).unwrap();
        let log: serde_json::Value =
            serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
        log["first_index"].as_u64().filter(|first| *first > 12)
    });
    cluster.nodes[away].start();
    cluster.ready();
    check_tenants(&cluster);
    assert_eq!(cluster.nodes[away].metric("kuberaft_raft_snapshots_received_total"), Some(1));
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.start_all();
    check_tenants(&cluster);
    converge(&cluster);
    for address in cluster.addresses() {
        ask(&cluster, &format!("get a/1 --token-file=token --endpoints={address}")).unwrap();
    }
    for line in ["snapshot save backup", "transfer-leader", "compact 2", "auth disable"] {
        refused(&cluster, &format!("{line} {ANN}"), "403 forbidden");
        refused(&cluster, line, "401 unauthenticated");
    }
    ask(&cluster, &format!("snapshot save backup {ROOT}")).unwrap();
    ask(&cluster, &format!("report report.tar.gz {ROOT}")).unwrap();

    let mut restored = Cluster::prepare(1, &[]);
    succeed(
        &folder,
        &[
            "snapshot",
            "restore",
            "backup",
            "--name",
            "1",
            "--data-dir",
            restored.nodes[0].data().to_str().unwrap(),
        ],
    );
    restored.start_all();
    check_tenants(&restored);
    refused(
        &restored,
        &format!("get a/1 --token-file={}", folder.join("token").display()),
        "signature is invalid",
    );
    check_that_permissions_come_before_lost_revisions(&restored.nodes[0]);
    check_that_no_secret_was_written(&mut cluster, &token);
}

/// A transaction that writes, and reads `a/1` at a revision that the restore has skipped.
fn check_that_permissions_come_before_lost_revisions(node: &Node) {
    let read = json!({"request_range": {"key": "YS8x", "revision": 1_000_000}});
    let body = json!({"success": [read, {"request_put": {"key": "YS8y"}}]}).to_string();
    for (user, why) in [("ann:ann-sesame", "compacted"), ("bob:bob-sesame", "permission denied")] {
        let head =
            format!("POST /v3/kv/txn HTTP/1.0\r\nAuthorization: Basic {}", BASE64_STANDARD.encode(user));
        let request = format!("{head}\r\nHost: 127.0.0.1\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let response = String::from_utf8(exchange(&node.client, request.as_bytes())).unwrap();
        assert!(response.contains(why), "{user}: {response}");
    }
}

/// Searches the data directories, the logs, the audit log, a backup and a report.
fn check_that_no_secret_was_written(cluster: &mut Cluster, token: &str) {
    let folder = cluster.directory.path().to_owned();
    cluster.nodes.iter_mut().for_each(Node::stop);
    let audit = fs::read_to_string(folder.join("audit.log")).unwrap();
    assert!(audit.contains(r#""call":"GET /v1/snapshot""#) && !audit.contains("private-value"), "{audit}");
    for own in ["root.txt", "ann.txt", "bob.txt", "token"] {
        fs::remove_file(folder.join(own)).unwrap();
    }
    let everything = String::from_utf8_lossy(&contents(&folder)).into_owned()
        + &cluster.nodes.iter().map(Node::log).collect::<String>();
    assert!(
        everything.contains("private-value") && everything.contains("kuberaft_auth_enabled 1"),
        "all was searched"
    );
    // The second is what HTTP makes of Ann's password.
    for secret in ["-sesame", "YW5uOmFubi1zZXNhbWU", token.trim()] {
        assert!(!everything.contains(secret), "{secret}");
    }
}

#[test]
fn the_members_secret_is_the_way_back_in_after_a_lost_root_password() {
    let mut cluster = Cluster::start_with(1, &["--bcrypt-cost=4"]);
    let folder = cluster.directory.path().to_owned();
    for (file, text) in
        [("lost", "lost"), ("new", "root-sesame"), ("secret", "MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1ub3BxcnN0dXY=")]
    {
        fs::write(folder.join(file), text).unwrap();
    }
    refused(&cluster, "auth enable", "add the user `root` first");
    for line in ["user add root --new-password-file=lost", "user grant root root", "auth enable"] {
        ask(&cluster, line).unwrap();
    }
    let reset = "user passwd root --new-password-file=new --peer-secret-file=secret";
    refused(&cluster, reset, "401 unauthenticated");
    cluster.nodes[0].flags.push("--peer-secret-file=secret".into());
    cluster.nodes[0].restart();
    ask(&cluster, reset).unwrap();
    assert!(ask(&cluster, &format!("whoami {ROOT}")).unwrap().contains("has all permissions"));
}

/// As Kamaji sets up a tenant of its datastore.
#[test]
fn the_common_name_of_a_certificate_is_its_user() {
    let (authority, mut cluster) = Authority::start(1, true, &[]);
    let with = |name: &str| {
        let [ca, cert, key] =
            ["ca.crt", &format!("{name}.crt"), &format!("{name}.key")].map(|file| authority.path(file));
        format!("--tls-ca={} --tls-cert={} --tls-key={}", ca.display(), cert.display(), key.display())
    };
    for name in ["root", "tenant", "stranger"] {
        authority.sign(name, 2100);
    }
    for line in [
        "user add root --no-password",
        "user grant root root",
        "auth enable",
        "user add tenant --no-password",
        "role add tenant",
        "role grant tenant readwrite /tenant/ --prefix",
        "user grant tenant tenant",
    ] {
        ask(&cluster, &format!("{line} {}", with("root"))).unwrap();
    }
    ask(&cluster, &format!("put /tenant/k v {}", with("tenant"))).unwrap();
    refused(&cluster, &format!("put /other/k v {}", with("tenant")), "403 forbidden");
    refused(&cluster, &format!("snapshot save backup {}", with("tenant")), "403 forbidden");
    refused(&cluster, &format!("lease grant 60 {}", with("stranger")), "403 forbidden");
    cluster.nodes[0].tls = Some(authority.connector(Some("tenant")));
    assert!(cluster.nodes[0].get("/tenant/k", Consistency::Linearizable).unwrap().is_some());
}

#[test]
fn an_optional_certificate_is_verified_and_names_only_a_user_that_has_no_other_credential() {
    let (authority, cluster) =
        Authority::start(1, true, &["--client-tls-require=nothing", "--bcrypt-cost=4"]);
    let tls = format!(
        "--endpoints=https://{} --tls-ca={}",
        cluster.addresses()[0],
        authority.path("ca.crt").display()
    );
    let with = |authority: &Authority, name: &str| {
        authority.sign(name, 2100);
        let [cert, key] = ["crt", "key"].map(|ending| authority.path(&format!("{name}.{ending}")));
        format!("{tls} --tls-cert={} --tls-key={}", cert.display(), key.display())
    };
    declare_tenants(&cluster);
    ask(&cluster, &format!("user add carl --no-password {ROOT}")).unwrap();
    ask(&cluster, &format!("user grant carl a {ROOT}")).unwrap();
    let token = ask(&cluster, &format!("auth login {ANN}")).unwrap();
    fs::write(cluster.directory.path().join("token"), token).unwrap();

    let carl = with(&authority, "carl");
    for credentials in [ANN, &format!("{ANN} {tls}"), &format!("--token-file=token {tls}"), &carl] {
        assert!(ask(&cluster, &format!("get a/1 {credentials}")).unwrap().starts_with("private-value"));
        refused(&cluster, &format!("get b/1 {credentials}"), "403 forbidden");
    }
    ask(&cluster, &format!("get b/1 {BOB} {carl}")).expect("a password counts before a certificate");
    refused(&cluster, &format!("get a/1 {tls}"), "401 unauthenticated");
    for name in ["root", "ann", "system:serviceaccount:team:app"] {
        refused(&cluster, &format!("get a/1 {}", with(&authority, name)), "401 unauthenticated");
    }
    let other = Authority::new();
    let said =
        cluster.command(&format!("get a/1 {ANN} {}", with(&other, "carl")).split(' ').collect::<Vec<_>>());
    let error = String::from_utf8_lossy(&said.stderr);
    assert!(!said.status.success() && error.contains("UnknownCA"), "{error}");
}

#[test]
fn the_status_names_a_full_tenant_to_those_who_may_see_its_quota() {
    let cluster = Cluster::start_with(1, &["--bcrypt-cost=4"]);
    declare_tenants(&cluster);
    let is_named = |user: &str| {
        let status =
            cluster.command(&format!("status -o table {user}").split_whitespace().collect::<Vec<_>>());
        String::from_utf8_lossy(&status.stdout).contains("Tenant a is near its quota: 2 of 2 keys")
    };
    until("the status names the tenant", || is_named(ROOT).then_some(()));
    assert_eq!([ANN, BOB, ""].map(is_named), [true, false, false]);
    ask(&cluster, &format!("del a/2 {ANN}")).unwrap();
    assert!(!is_named(ROOT));
}

fn projected_token(key: &rcgen::KeyPair, account: &str, audience: &str) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let claims = json!({"iss": "k8s", "aud": [audience], "sub": format!("system:serviceaccount:{account}"), "exp": now + 3600});
    let signed = [json!({"alg": "ES256"}), claims]
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let random = SystemRandom::new();
    let key =
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key.serialize_der(), &random).unwrap();
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(key.sign(&random, signed.as_bytes()).unwrap()))
}

#[test]
fn a_service_account_needs_no_password_and_its_issuer_may_change_keys() {
    let (folder, [old, new]) = (
        Folder::new(),
        [(); 2].map(|()| rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()),
    );
    let keys = folder.path().join("keys.pem");
    fs::write(&keys, old.public_key_pem()).unwrap();
    let file = format!("--service-account-keys={}", keys.display());
    let cluster = Cluster::start_with(
        1,
        &[&file, "--service-account-issuer=k8s", "--service-account-audience=kv", "--bcrypt-cost=4"],
    );
    declare_tenants(&cluster);
    let get = |token: String, key: &str| {
        fs::write(cluster.directory.path().join("token"), token).unwrap();
        ask(&cluster, &format!("get {key} --token-file=token"))
    };
    get(projected_token(&old, "team:app", "kv"), "a/1").unwrap();
    for (token, key, why) in [
        (projected_token(&old, "team:app", "kv"), "b/1", "403 forbidden"),
        (projected_token(&old, "other:app", "kv"), "a/1", "403 forbidden"),
        (projected_token(&old, "team:app", "api"), "a/1", "not for the audience `kv`"),
        (projected_token(&new, "team:app", "kv"), "a/1", "not signed by a key of the Kubernetes cluster"),
    ] {
        let error = get(token, key).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    fs::write(&keys, new.public_key_pem()).unwrap();
    until("the new key is known", || get(projected_token(&new, "team:app", "kv"), "a/1").ok());
}

/// `93a10ea7:tests/fixtures/record-access` made both.
#[test]
fn the_recorded_directory_and_backup_of_feature_level_3_keep_their_tenants() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/0.1.0/access");
    let (mut unpacked, mut restored) = (Cluster::prepare(1, &[]), Cluster::prepare(1, &[]));
    let archive = GzDecoder::new(File::open(fixture.join("data.tar.gz")).unwrap());
    tar::Archive::new(archive).unpack(unpacked.nodes[0].data()).unwrap();
    succeed(
        &fixture,
        &[
            "snapshot",
            "restore",
            "backup",
            "--name",
            "1",
            "--data-dir",
            restored.nodes[0].data().to_str().unwrap(),
        ],
    );
    for cluster in [&mut unpacked, &mut restored] {
        cluster.start_all();
        check_tenants(cluster);
        assert_eq!(ask(cluster, &format!("auth can-i read b/1 --as=late {ROOT}")).unwrap(), "yes\n");
    }
}
