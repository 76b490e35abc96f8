//! What happens to a source on an ordinary day: large revisions, cleanups, a restore in its past, and changes of its users.

use std::fs;
use std::process::Command;

use kuberaft_client::client::Consistency;
use serde_json::json;

use super::following::{
    Etcd, add_jobs, call, calls_of, delete_jobs, encoded, follower_of, reaches, revision_of, run,
    status_shows,
};
use super::generator::{Generator, Operation};
use super::migration::save;
use super::side::Side;
use super::{STEADY, etcd_or_skip, number};
use crate::harness::{
    Cluster, Port, Process, exchange, program, program_or_skip, report, runtime, succeed, until,
};

const MANY_OPS: &[&str] = &["--max-txn-ops=5000"];

fn hash_at(port: &Port, revision: u64) -> serde_json::Value {
    call(port, "maintenance/hashkv", &json!({"revision": revision}))["hash"].clone()
}

/// Compares etcd's own hash with the one that a follower computes from a snapshot.
fn check_hash_of_snapshot(etcd: &Etcd) {
    let path = etcd.folder.path().join("hashed.db");
    // etcd's hash of an empty store depends on how far a compaction has come, and a lease may expire in between.
    until("the snapshot has etcd's hash", || {
        fs::write(&path, runtime().block_on(save(&etcd.ports[0].address()))).unwrap();
        let ours = kuberaft_backup::hash_of_snapshot(&path).unwrap();
        let theirs = etcd.call("maintenance/hashkv", &json!({}));
        (theirs["hash"] == ours.hash && revision_of(&theirs) == ours.revision.0).then_some(())
    });
}

#[test]
fn a_large_etcd_is_compared_without_the_call_that_stops_its_writes() {
    let Some(etcd) = Etcd::start() else { return };
    let compacted = revision_of(&etcd.put("gone", "v"));
    etcd.call("kv/compaction", &json!({"revision": compacted}));
    etcd.call("kv/deleterange", &json!({"key": encoded("gone")}));
    check_hash_of_snapshot(&etcd);
    etcd.put("large", &"v".repeat(1 << 20));
    for _ in 0..65 {
        etcd.call("kv/put", &json!({"key": encoded("large"), "ignore_value": true}));
    }
    let before = calls_of(&etcd, "HashKV");
    assert!(run(&etcd.follower(1), "follow promote --yes", 0).contains("equal hashes at revision 69"));
    assert_eq!(calls_of(&etcd, "HashKV"), before);
}

#[test]
fn a_delete_of_many_small_keys_arrives_on_the_open_watch() {
    let Some(server) = etcd_or_skip() else { return };
    let etcd = Etcd::start_with(server, MANY_OPS);
    assert!((0..16).all(|batch| add_jobs(&etcd.ports[0], batch, 5_000)));
    let shadow = etcd.follower(1);
    reaches(&shadow, revision_of(&etcd.put("watch", "is open")));
    reaches(&shadow, delete_jobs(&etcd.ports[0]));
    // A busy machine may cost one more.
    assert!(calls_of(&etcd, "Watch") <= 2, "{}", shadow.nodes[0].log());
}

#[test]
fn a_wrong_password_is_tried_less_and_less_often() {
    let Some(etcd) = Etcd::start() else { return };
    let file = etcd.folder.path().join("password");
    fs::write(&file, "wrong").unwrap();
    let shadow = follower_of(
        &etcd.ports[0],
        1,
        &["--follow-user=root", &format!("--follow-password-file={}", file.display())],
    );
    enable_auth(&etcd);
    status_shows(&shadow, "authentication failed");
    let before = calls_of(&etcd, "Authenticate");
    // A slow machine only makes them fewer.
    let began = std::time::Instant::now();
    std::thread::sleep(std::time::Duration::from_secs(3));
    let attempts = calls_of(&etcd, "Authenticate") - before;
    assert!(attempts <= 2 + began.elapsed().as_secs(), "{attempts}");
}

pub(super) fn enable_auth(etcd: &Etcd) {
    etcd.call("auth/user/add", &json!({"name": "root", "password": "sesame"}));
    etcd.call("auth/user/grant", &json!({"user": "root", "role": "root"}));
    assert!(etcd.call("auth/enable", &json!({}))["header"].is_object());
}

#[test]
fn a_shadow_without_credentials_stops_copying_when_the_source_enables_authentication() {
    let Some(etcd) = Etcd::start() else { return };
    let shadow = etcd.follower(1);
    reaches(&shadow, revision_of(&etcd.put("public", "v")));
    enable_auth(&etcd);
    status_shows(&shadow, "requires authentication");
    let token =
        etcd.call("auth/authenticate", &json!({"name": "root", "password": "sesame"}))["token"].clone();
    let body = json!({"key": encoded("private")}).to_string();
    let request = format!(
        "POST /v3/kv/put HTTP/1.0\r\nAuthorization: {}\r\nContent-Length: {}\r\n\r\n{body}",
        token.as_str().unwrap(),
        body.len()
    );
    assert!(String::from_utf8(exchange(&etcd.ports[0], request.as_bytes())).unwrap().contains("revision"));
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert!(shadow.nodes[0].get("private", Consistency::Stale).unwrap().is_none());
}

/// Replaces the data of `etcd` with the snapshot of the store at `port`.
fn restore(etcdutl: &str, etcd: &mut Etcd, port: &Port, flags: &[&str]) {
    fs::write(etcd.folder.path().join("saved.db"), runtime().block_on(save(&port.address()))).unwrap();
    etcd.process.kill();
    fs::remove_dir_all(etcd.folder.path().join("etcd")).unwrap();
    let peer = format!("http://{}", etcd.ports[1].address());
    let mut command = Command::new(etcdutl);
    command
        .current_dir(etcd.folder.path())
        .args(["snapshot", "restore", "saved.db", "--data-dir=etcd"])
        .args(flags);
    command
        .args([format!("--initial-cluster=default={peer}"), format!("--initial-advertise-peer-urls={peer}")]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    etcd.resume();
}

#[test]
fn an_etcd_with_a_raised_revision_is_followed_and_imported_with_its_hash() {
    let (Some(mut etcd), Some(etcdutl)) = (Etcd::start(), program_or_skip("ETCDUTL", "scripts/tool etcdutl"))
    else {
        return;
    };
    let port = etcd.ports[0].clone();
    for _ in 0..2 {
        etcd.put("old", "v");
        restore(&etcdutl, &mut etcd, &port, &["--bump-revision=1000", "--mark-compacted"]);
    }
    let shadow = etcd.follower(1);
    status_shows(&shadow, "\"verified_revision\":2003");
    // The empty row outlasts compactions, also of a store without keys.
    for key in ["old", "new"] {
        etcd.put("new", "v");
        etcd.call("kv/deleterange", &json!({"key": encoded(key)}));
        let compacted = revision_of(&etcd.put("gone", "v"));
        etcd.call("kv/compaction", &json!({"revision": compacted, "physical": true}));
        let last = revision_of(&etcd.call("kv/deleterange", &json!({"key": encoded("gone")})));
        check_hash_of_snapshot(&etcd);
        until("the hashes are equal", || {
            (hash_at(&shadow.nodes[0].client, last) == hash_at(&etcd.ports[0], last)).then_some(())
        });
    }
    let last = revision_of(&etcd.put("last", "v"));
    let mut imported = Cluster::prepare(1, &[]);
    fs::write(imported.directory.path().join("etcd.db"), runtime().block_on(save(&etcd.ports[0].address())))
        .unwrap();
    let data = imported.nodes[0].data();
    succeed(
        imported.directory.path(),
        &["import-etcd", "etcd.db", "--name=1", "--data-dir", data.to_str().unwrap()],
    );
    imported.start_all();
    assert_eq!(hash_at(&imported.nodes[0].client, last), hash_at(&etcd.ports[0], last));

    run(&shadow, "follow promote --yes", 0);
    run(&follower_of(&shadow.nodes[0].client, 1, &[]), "follow promote --yes", 0);
    // On the way back, it gets a second empty row.
    restore(&etcdutl, &mut etcd, &imported.nodes[0].client, &[]);
    assert_eq!(hash_at(&port, last), hash_at(&imported.nodes[0].client, last));
    etcd.put("back", "v");
    run(&etcd.follower(1), "follow promote --yes", 0);
}

#[test]
fn a_transaction_that_keeps_many_large_values_is_copied() {
    let primary = Cluster::start_with(1, &[STEADY]);
    let mut standby =
        follower_of(&primary.nodes[0].client, 1, &["--value-memory=2KiB", "--checkpoint-interval=100ms"]);
    let port = &primary.nodes[0].client;
    for number in 0..12 {
        primary.nodes[0].put(&format!("k{number}"), vec![number; 1 << 20]).unwrap();
    }
    call(port, "lease/grant", &json!({"ID": 7, "TTL": 600}));
    let attach = |number| json!({"requestPut": {"key": encoded(format!("k{number}")), "ignore_value": true, "lease": 7}});
    let revision =
        revision_of(&call(port, "kv/txn", &json!({"success": (0..12).map(attach).collect::<Vec<_>>()})));
    reaches(&standby, revision);
    standby.nodes[0].kill();
    standby.start_all();
    assert!(
        run(&standby, "follow promote --yes", 0).contains(&format!("equal hashes at revision {revision}"))
    );
}

#[test]
fn the_status_and_the_plan_name_the_limits_that_the_source_exceeds() {
    let primary = Cluster::start_with(1, &[STEADY]);
    primary.nodes[0].put("large", vec![0; 5_000]).unwrap();
    let standby =
        follower_of(&primary.nodes[0].client, 1, &["--key-bytes-max=100", "--value-bytes-max=4000"]);
    reaches(&standby, primary.nodes[0].put(&"k".repeat(101), "v").unwrap().revision.0);
    for said in [run(&standby, "follow status", 0), run(&standby, "follow promote", 1)] {
        let parts = ["--key-bytes-max, 100", "has 101", "--value-bytes-max, 4000", "key large, has 5000"];
        assert!(parts.iter().all(|part| said.contains(part)), "{said}");
    }
}

#[test]
fn a_standby_with_the_same_quota_survives_the_cleanup_of_a_full_primary() {
    let flags = [STEADY, "--memory-quota-bytes=1536KiB", "--auto-compaction-retention=24h"];
    let primary = Cluster::start_with(1, &flags);
    let port = &primary.nodes[0].client;
    let batches = (0..1_000).take_while(|batch| add_jobs(port, *batch, 128)).count();
    assert!(batches * 128 > 4_096, "the delete must overflow a watcher's queue");
    let mut standby = follower_of(port, 1, &flags[1..]);
    run(&primary, "del jobs/00000/00000", 0);
    reaches(&standby, primary.nodes[0].status().unwrap().revision.0);
    // So the primary has compacted before the standby has anything, and the standby then has no room until it compacts too.
    standby.nodes[0].pause();
    let deleted = delete_jobs(port);
    // The keys have paid for their deletion, so it takes new ones to push that out of the history.
    // They fill more than nine tenths of the quota, so the standby may never see the usage that cleared the primary's alarm.
    assert!((0..batches).all(|batch| add_jobs(port, batch, 120)));
    let last = (0..20).map(|_| primary.nodes[0].put("heartbeat", "v").unwrap().revision.0).max().unwrap();
    standby.nodes[0].go_on();
    assert_eq!(primary.nodes[0].fetch(&format!("/v1/kv/heartbeat?revision={deleted}")).0, 410);
    reaches(&standby, last);
    run(&standby, "follow promote --yes", 0);
}

#[test]
fn a_standby_with_the_same_quota_keeps_up_with_overwrites_of_many_times_that_quota() {
    let flags = [STEADY, "--quota-bytes=1MiB", "--memory-quota-bytes=1MiB"];
    let primary = Cluster::start_with(1, &flags);
    let standby = follower_of(&primary.nodes[0].client, 1, &flags[1..]);
    let overwrite =
        |number| primary.nodes[0].put(&format!("k{}", number % 8), vec![0; 64 << 10]).unwrap().revision.0;
    reaches(&standby, overwrite(0));
    reaches(&standby, (0..240).map(overwrite).max().unwrap());
    run(&standby, "follow promote --yes", 0);
}

#[test]
fn the_archive_of_a_follower_has_each_revision_that_was_copied_at_once() {
    let primary = Cluster::start_with(1, &[STEADY]);
    let mut standby = follower_of(&primary.nodes[0].client, 1, &[]);
    let archive = standby.directory.path().join("archive");
    let mut command = program(&[], standby.directory.path());
    let mut archiver =
        Process::start(command.args(["archive", "--to", "archive", "--endpoints", &standby.addresses()[0]]));
    let has_base = || {
        fs::read_dir(&archive)
            .ok()?
            .flatten()
            .find(|file| file.path().extension().is_some_and(|end| end == "snapshot"))
    };
    until("the archive has a base", has_base);
    standby.nodes[0].stop();
    for revision in 2..=30 {
        assert_eq!(primary.nodes[0].put("key", revision.to_string()).unwrap().revision.0, revision);
    }
    standby.start_all();
    reaches(&standby, 30);
    archiver.terminate();
    for revision in ["2", "17", "29", "30"] {
        let value =
            succeed(standby.directory.path(), &["get", "key", "--from=archive", "--revision", revision]);
        assert_eq!(value.trim(), revision);
    }
}

/// Sends the differential test's operations to a source, and has `disturb` restart it now and then.
fn shadow_through_random_operations(source: &Port, mut disturb: impl FnMut(u64)) {
    let operations = number("KUBERAFT_SHADOW_OPERATIONS").unwrap_or(600);
    let keys = usize::try_from(number("KUBERAFT_SHADOW_KEYS").unwrap_or(2_000)).unwrap();
    let seed = number("KUBERAFT_ETCD_SEED").unwrap_or(1);
    let shadow = follower_of(source, 1, &["--follow-verify-interval=1s"]);
    let mut generator = Generator::new(seed);
    let now = || revision_of(&call(source, "kv/range", &json!({"key": "AA=="})));
    for round in 0..6 {
        let mut side = runtime().block_on(Side::connect(&source.address(), None));
        for _ in 0..operations / 6 {
            let operation = generator.next();
            match operation {
                Operation::Watch(_) | Operation::Cancel(_) => continue,
                // A source may compact what a follower has not received. That stops it rightly, and has its own test.
                Operation::Compact(_) => reaches(&shadow, now()),
                _ => {}
            }
            generator.learn(&operation, &runtime().block_on(side.call(&operation)));
        }
        drop(side);
        if round % 3 == 0 {
            assert!((0..keys.div_ceil(125)).all(|batch| add_jobs(source, batch, 125)));
            delete_jobs(source);
        }
        call(source, "maintenance/defragment", &json!({}));
        disturb(round);
    }
    let last = now();
    assert!(run(&shadow, "follow promote --yes", 0).contains(&format!("equal hashes at revision {last}")));
    report(format!("the hashes are equal at revision {last}, after {operations} operations of seed {seed}"));
}

pub(super) fn shadow_an_etcd(server: String) {
    let mut etcd = Etcd::start_with(server, &[]);
    let port = etcd.ports[0].clone();
    let restart = |round| {
        check_hash_of_snapshot(&etcd);
        if round % 2 == 0 {
            etcd.process.terminate();
            etcd.resume();
        }
    };
    shadow_through_random_operations(&port, restart);
}

#[test]
fn a_shadow_stays_equal_to_an_etcd_through_random_operations() {
    let Some(server) = etcd_or_skip() else { return };
    shadow_an_etcd(server);
}

#[test]
fn a_shadow_stays_equal_to_a_kuberaft_through_random_operations() {
    let mut primary = Cluster::start_with(1, &[STEADY]);
    let port = primary.nodes[0].client.clone();
    let restart = |round| {
        if round % 2 == 0 {
            primary.nodes[0].kill();
            primary.start_all();
        }
    };
    shadow_through_random_operations(&port, restart);
}
