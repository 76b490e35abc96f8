//! What tenants leave in the replicated state, and what becomes of access control in a crash or a restore.

use std::fs;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use kuberaft_core::consensus::FEATURE_LEVEL;
use ring::hmac;
use serde_json::{Value, json};

use crate::harness::{Cluster, Folder, Node, exchange, succeed, until};

const ROOT: &str = "--user=root:sesame";
const SECRET: &[u8] = b"0123456789abcdef0123456789abcdef";
const GRANT: &str = r#"{"ttl_seconds":3600}"#;

/// Sends a request such as `GET /path` with these header lines, and returns the status and the body.
fn call(node: &Node, what: &str, headers: &str, body: &str) -> (u16, String) {
    let length = body.len();
    let request = format!(
        "{what} HTTP/1.0\r\n{headers}Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    let response = String::from_utf8(exchange(&node.client, request.as_bytes())).unwrap();
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
}

fn must(node: &Node, what: &str, headers: &str, body: &str) -> Value {
    let (status, body) = call(node, what, headers, body);
    assert_eq!(status, 200, "{what}: {body}");
    serde_json::from_str(&body).unwrap()
}

fn auth(node: &Node, path: &str, headers: &str, body: &Value) -> Value {
    must(node, &format!("POST /v3/auth/{path}"), headers, &body.to_string())
}

fn basic(user: &str) -> String {
    format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:sesame")))
}

fn start(size: usize, flags: &[&str]) -> Cluster {
    let cluster = Cluster::start_with(size, &[flags, &["--bcrypt-cost=4"]].concat());
    until("the feature level has risen", || {
        cluster.nodes[0].status().filter(|status| status.cluster_feature_level == FEATURE_LEVEL)
    });
    cluster
}

/// Adds root, and `ann` and `bob`, who may use the key `k`. Enables authentication last.
fn add_users(node: &Node) {
    for name in ["root", "ann", "bob"] {
        auth(node, "user/add", "", &json!({"name": name, "password": "sesame"}));
        auth(node, "role/add", "", &json!({"name": name}));
        auth(
            node,
            "role/grant",
            "",
            &json!({"name": name, "perm": {"permType": "READWRITE", "key": "aw=="}}),
        );
        auth(node, "user/grant", "", &json!({"user": name, "role": name}));
    }
    auth(node, "enable", "", &json!({}));
}

/// Replaces the only node's data by a backup in the cluster's directory.
fn restore(cluster: &mut Cluster, backup: &str) {
    cluster.nodes[0].kill_and_empty();
    let data = format!("--data-dir={}", cluster.nodes[0].data().display());
    succeed(cluster.directory.path(), &["snapshot", "restore", backup, "--name=1", &data]);
    cluster.start_all();
}

/// Grants leases until one is refused. Returns their number, and that response.
fn take_leases(node: &Node, who: &str) -> (usize, (u16, String)) {
    let mut responses = (0..2000).map(|_| call(node, "POST /v1/leases", who, GRANT)).enumerate();
    responses.find(|(_, (status, _))| *status != 200).unwrap()
}

#[test]
fn a_users_leases_are_limited_and_stay_its_own_through_a_crash_and_both_kinds_of_backup() {
    let mut cluster = start(1, &["--quota-bytes=32KiB"]);
    add_users(&cluster.nodes[0]);
    assert_eq!(take_leases(&cluster.nodes[0], &basic("bob")).0, 168);
    let check = |cluster: &Cluster| {
        let node = &cluster.nodes[0];
        let (status, why) = call(node, "PUT /v1/kv/k?ttl=60s", &basic("bob"), "v");
        assert!(
            status == 403 && why.contains(r#"leases: user \"bob\" holds 168, and its limit is 168"#),
            "{why}"
        );
        must(node, "PUT /v1/kv/k", &basic("ann"), "v");
        assert_eq!(must(node, "GET /v1/auth", &basic("bob"), "")["usage"]["leases"], 168);
        let shown =
            ["root", "bob", "ann"].map(|to| must(node, "GET /v1/leases", &basic(to), "")["leases"].take());
        assert_eq!(
            [&shown[0][0]["user"], &shown[1][0]["user"], &shown[2]],
            [&json!("bob"), &json!("bob"), &json!([])]
        );
        assert!(
            String::from_utf8(cluster.command(&["lease", "list", ROOT]).stdout)
                .unwrap()
                .contains(" 3600 s bob (keys: 0, ")
        );
    };
    check(&cluster);
    cluster.nodes[0].kill();
    cluster.start_all();
    check(&cluster);
    cluster.insist(&["snapshot", "save", "backup", ROOT], &[]);
    let (_, pieces) = call(&cluster.nodes[0], "POST /v3/maintenance/snapshot", &basic("root"), "{}");
    let pieces = pieces.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let bytes =
        pieces.flat_map(|piece| BASE64_STANDARD.decode(piece["result"]["blob"].as_str().unwrap()).unwrap());
    fs::write(cluster.directory.path().join("etcd.db"), bytes.collect::<Vec<_>>()).unwrap();
    for backup in ["backup", "etcd.db"] {
        restore(&mut cluster, backup);
        until("the quota is set", || {
            cluster.nodes[0].metric::<u64>("kuberaft_kv_quota_bytes").filter(|bytes| *bytes > 0)
        });
        check(&cluster);
    }
    must(&cluster.nodes[0], "POST /v1/leases", &basic("ann"), GRANT);
}

#[test]
fn a_store_that_leases_have_filled_says_so() {
    let cluster = start(1, &["--quota-bytes=4KiB"]);
    let (_, (status, why)) = take_leases(&cluster.nodes[0], "");
    assert!(status == 503 && why.contains("leases take") && why.contains("Revoke leases"), "{why}");
}

#[test]
fn outcomes_are_charged_to_their_user_also_after_a_restart() {
    let mut cluster = start(1, &[]);
    let node = &cluster.nodes[0];
    add_users(node);
    let once = |user: &str, key: usize| format!("{}Idempotency-Key: {key}\r\n", basic(user));
    let nested = |inner: &Value, width: usize| {
        let nest = |op: &Value| json!({"txn": {"then": vec![op; width]}});
        json!({"then": [{"delete": {"key": "k"}}, nest(&nest(&nest(inner)))]}).to_string()
    };
    let first = must(node, "PUT /v1/kv/k", &once("ann", 0), "v");
    let (status, why) = call(node, "POST /v1/txn", &once("bob", 0), &nested(&json!({"txn": {}}), 18));
    assert!(status == 413 && why.contains("1048576 bytes"), "{why}");
    assert_eq!(call(node, "GET /v1/kv/k", &basic("ann"), "").0, 200, "nothing was applied");
    let large = nested(&json!({"txn": {}}), 17);
    for key in 0..35 {
        must(node, "POST /v1/txn", &once("bob", key), &large);
    }
    let (status, why) = call(node, "POST /v1/txn", &once("bob", 35), &large);
    assert!(status == 429 && why.contains(r#"user \"bob\" holds"#), "{why}");
    for key in 36..50 {
        must(node, "POST /v1/txn", &(once("bob", key) + &bound(node)), &large);
    }
    let usage = must(node, "GET /v1/auth", &basic("bob"), "")["usage"].take();
    assert!((40_000_000..42_000_000).contains(&usage["outcome_bytes"].as_u64().unwrap()), "{usage}");
    cluster.nodes[0].stop();
    cluster.start_all();
    assert_eq!(must(&cluster.nodes[0], "GET /v1/auth", &basic("bob"), "")["usage"], usage);
    assert_eq!(must(&cluster.nodes[0], "PUT /v1/kv/k", &once("ann", 0), "v"), first);
}

/// The header that lets a new write's outcome be evicted.
fn bound(node: &Node) -> String {
    format!("X-Kuberaft-Applied: {}\r\n", node.status().unwrap().applied_index)
}

#[test]
fn a_repeat_after_a_flood_of_keyed_writes_does_not_replace_a_newer_value() {
    let cluster = start(1, &[]);
    let node = &cluster.nodes[0];
    let lease = must(node, "POST /v1/leases", "", GRANT)["lease"].take();
    let revoke = format!("DELETE /v1/leases/{}", lease.as_str().unwrap());
    let write = || {
        let by_cli = cluster.command(&["put", "by-cli", "old", "--idempotency-key=run-1"]);
        assert!(by_cli.status.success(), "{by_cli:?}");
        let by_http = must(node, "PUT /v1/kv/by-http", "Idempotency-Key: run-2\r\n", "old");
        (by_cli.stdout, by_http, must(node, &revoke, "Idempotency-Key: run-3\r\n", ""))
    };
    let first = write();
    for key in ["by-cli", "by-http"] {
        must(node, &format!("PUT /v1/kv/{key}"), "", "new");
    }

    let nest = |op: Value| json!({"txn": {"then": vec![op; 17]}});
    let large = json!({"then": [{"delete": {"key": "k"}}, nest(nest(nest(json!({"txn": {}}))))]}).to_string();
    let flood = |key: usize, bound: &str| {
        call(node, "POST /v1/txn", &format!("Idempotency-Key: {key}\r\n{bound}"), &large)
    };
    let (status, why) = (0..70).map(|key| flood(key, "")).find(|(status, _)| *status != 200).unwrap();
    assert!(status == 429 && why.contains("X-Kuberaft-Applied"), "{why}");
    assert!((100..115).all(|key| flood(key, &bound(node)).0 == 200));

    assert_eq!(write(), first);
    for key in ["by-cli", "by-http"] {
        assert_eq!(call(node, &format!("GET /v1/kv/{key}"), "", ""), (200, "new".into()));
    }
    // Less than one large outcome is free. The CLI's own keys do not count against that.
    assert!(cluster.command(&["put", "other", "v"]).status.success());
    assert_eq!(call(node, "PUT /v1/log-level", "Idempotency-Key: run-4\r\n", "info").0, 400);
}

#[test]
fn a_tenant_cannot_end_or_take_over_anothers_lease_without_keys() {
    let cluster = start(1, &[]);
    let node = &cluster.nodes[0];
    add_users(node);
    let lease = must(node, "POST /v1/leases", &basic("ann"), GRANT)["lease"].take();
    let lease = lease.as_str().unwrap();
    let uses = [
        format!("POST /v1/leases/{lease}/keepalive"),
        format!("PUT /v1/kv/k?lease={lease}"),
        format!("DELETE /v1/leases/{lease}"),
    ];
    for what in &uses {
        let (status, why) = call(node, what, &basic("bob"), "");
        assert!(status == 403 && why.contains("is another user's"), "{what}: {why}");
    }
    for what in &uses {
        must(node, what, &basic("ann"), "");
    }
}

#[test]
fn a_logout_ends_one_login_at_every_member_and_through_restarts() {
    let folder = Folder::new();
    let key = folder.path().join("key");
    fs::write(&key, SECRET).unwrap();
    for kind in ["simple".to_owned(), format!("jwt,sign-method=HS256,priv-key={}", key.display())] {
        let mut cluster = start(3, &[&format!("--auth-token={kind}")]);
        add_users(&cluster.nodes[0]);
        let [ended, kept] = [(); 2].map(|()| {
            let login =
                must(&cluster.nodes[0], "POST /v1/auth/login", "", r#"{"name":"ann","password":"sesame"}"#);
            format!("Authorization: Bearer {}\r\n", login["token"].as_str().unwrap())
        });
        for node in &cluster.nodes {
            must(node, "PUT /v1/kv/k", &ended, "v");
        }
        assert_eq!(call(&cluster.nodes[1], "POST /v1/auth/logout", &basic("ann"), "").0, 400);
        must(&cluster.nodes[1], "POST /v1/auth/logout", &ended, "");
        let check = |cluster: &Cluster| {
            for (node, what) in cluster
                .nodes
                .iter()
                .flat_map(|node| ["GET /v1/kv/k", "PUT /v1/kv/k"].map(|what| (node, what)))
            {
                assert_eq!(
                    [&ended, &kept].map(|token| call(node, what, token, "").0),
                    [401, 200],
                    "{kind}: {what}"
                );
            }
        };
        check(&cluster);
        for node in &mut cluster.nodes {
            node.stop();
        }
        cluster.start_all();
        check(&cluster);
    }
}

#[test]
fn a_waiter_that_loses_its_login_leaves_the_queue() {
    let cluster = start(1, &[]);
    let node = &cluster.nodes[0];
    add_users(node);
    // All keys from `l` on.
    let permission = json!({"permType": "READWRITE", "key": "bA==", "range_end": "AA=="});
    auth(node, "role/grant", &basic("root"), &json!({"name": "ann", "perm": permission}));
    let lock = |user: &str, lease: u64| {
        must(node, "POST /v3/lease/grant", &basic(user), &json!({"ID": lease, "TTL": 3600}).to_string());
        call(node, "POST /v3/lock/lock", &basic(user), &json!({"name": "bA==", "lease": lease}).to_string()).0
    };
    let await_queue = |length: u64| {
        until(format!("the queue has {length} keys"), || {
            (must(node, "GET /v1/kv?prefix=l/", &basic("root"), "")["count"] == length).then_some(())
        });
    };
    assert_eq!(lock("root", 1), 200);
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| lock("ann", 2));
        await_queue(2);
        auth(node, "user/changepw", &basic("root"), &json!({"name": "ann", "password": "other"}));
        assert_eq!(waiter.join().unwrap(), 401);
    });
    await_queue(1);
}

#[test]
fn no_route_continues_after_a_revision_that_a_restore_has_lost_or_that_never_was() {
    let mut cluster = start(1, &[]);
    let restored = must(&cluster.nodes[0], "PUT /v1/kv/k", "", "old")["revision"].take();
    cluster.insist(&["snapshot", "save", "backup"], &[]);
    let lost = must(&cluster.nodes[0], "PUT /v1/kv/k", "", "new")["revision"].take();
    let future = "Last-Event-ID: 600\r\n";
    assert_eq!(call(&cluster.nodes[0], "GET /v1/watch?key=k", future, "").0, 410);
    restore(&mut cluster, "backup");
    let node = &cluster.nodes[0];
    let current = must(node, "PUT /v1/kv/other", "", "v")["revision"].take();
    for route in ["changes?prefix=k", "history?key=k"] {
        let status = |since: &Value| call(node, &format!("GET /v1/{route}&since={since}"), "", "").0;
        assert_eq!([&restored, &lost, &current].map(status), [200, 410, 200], "{route}");
    }
}

/// A JWT for `ann`, as any cluster with the same key would issue at this auth revision.
fn jwt_at(revision: u64) -> String {
    let parts = [json!({"alg": "HS256"}), json!({"username": "ann", "revision": revision})];
    let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET), signed.as_bytes());
    format!("Authorization: Bearer {signed}.{}\r\n", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

#[test]
fn each_restore_and_recovery_voids_all_earlier_jwts() {
    let folder = Folder::new();
    let key = folder.path().join("key");
    fs::write(&key, SECRET).unwrap();
    let mut cluster = start(1, &[&format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.display())]);
    must(&cluster.nodes[0], "PUT /v1/kv/k", "Idempotency-Key: early\r\n", "v");
    cluster.insist(&["snapshot", "save", "no-users"], &[]);
    add_users(&cluster.nodes[0]);
    cluster.insist(&["snapshot", "save", "backup", ROOT], &[]);
    let put = |cluster: &Cluster, token: &str| call(&cluster.nodes[0], "PUT /v1/kv/k", token, "v").0;
    let mut tokens = vec![jwt_at(1000), jwt_at((1 << 53) - 1)];
    assert!(tokens.iter().all(|token| put(&cluster, token) == 200), "as in etcd");
    for backup in [Some("backup"), Some("backup"), None, Some("no-users")] {
        if let Some(backup) = backup {
            restore(&mut cluster, backup);
        } else {
            cluster.nodes[0].stop();
            let data = format!("--data-dir={}", cluster.nodes[0].data().display());
            succeed(cluster.directory.path(), &["recover", &data, "--yes", "--force"]);
            cluster.start_all();
        }
        if backup == Some("no-users") {
            add_users(&cluster.nodes[0]);
        }
        assert!(tokens.iter().all(|token| put(&cluster, token) == 401), "{backup:?}");
        let login =
            auth(&cluster.nodes[0], "authenticate", "", &json!({"name": "ann", "password": "sesame"}));
        let fresh = format!("Authorization: Bearer {}\r\n", login["token"].as_str().unwrap());
        assert_eq!(put(&cluster, &fresh), 200);
        tokens.push(fresh);
    }
    auth(&cluster.nodes[0], "user/changepw", &basic("root"), &json!({"name": "ann", "password": "other"}));
    assert!(tokens.iter().all(|token| put(&cluster, token) == 401));
    let original = start(1, &[&format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.display())]);
    add_users(&original.nodes[0]);
    assert_eq!(
        put(&original, tokens.last().unwrap()),
        401,
        "no new password would void the token of a restored copy"
    );
}

#[test]
fn a_member_that_starts_alone_after_a_crash_keeps_its_last_change_of_access() {
    let mut cluster = start(3, &["--checkpoint-interval=10m"]);
    must(&cluster.nodes[0], "PUT /v1/kv/k", "", "v");
    add_users(&cluster.nodes[0]);
    let revocation = ("user/revoke", json!({"name": "ann", "role": "ann"}));
    let password = ("user/changepw", json!({"name": "bob", "password": "other"}));
    for (change, who, status) in [
        (None, String::new(), 401),
        (Some(revocation), basic("ann"), 403),
        (Some(password), basic("bob"), 401),
    ] {
        if let Some((path, body)) = change {
            cluster.nodes[1].start();
            cluster.nodes[2].start();
            cluster.ready();
            auth(&cluster.nodes[0], path, &basic("root"), &body);
        }
        cluster.nodes.iter_mut().for_each(Node::kill);
        cluster.nodes[0].start();
        let node = &cluster.nodes[0];
        let read = |who: &str| call(node, "GET /v1/kv/k?consistency=stale", who, "").0;
        until("the node listens", || node.status());
        until("root reads without a quorum", || (read(&basic("root")) == 200).then_some(()));
        assert_eq!(read(&who), status);
    }
}
