//! A cluster that follows a real etcd or another kuberaft, through each phase, and with sources that it must refuse.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kuberaft_client::client::Consistency;
use serde_json::json;

use super::STEADY;
use super::following::{Etcd, call, follower_of, reaches, revision_of, run, status_shows};
use super::generator::{Generator, Operation};
use super::side::{Answer, Side};
use crate::harness::{Authority, Cluster, Port, exchange, runtime, until};

#[test]
fn a_follower_responds_like_an_etcd_while_it_forwards_and_after_its_promotion() {
    let (Some(source), Some(reference)) = (Etcd::start(), Etcd::start()) else { return };
    let connect = |port: &Port| runtime().block_on(Side::connect(&port.address(), None));
    let (mut theirs, mut generator) = (connect(&reference.ports[0]), Generator::new(7));
    let mut compare_at = |port: &Port, count| {
        let mut ours = connect(port);
        for _ in 0..count {
            let operation = generator.next();
            if matches!(operation, Operation::Watch(_) | Operation::Cancel(_) | Operation::Hash(_)) {
                continue;
            }
            let (our, their) =
                runtime().block_on(async { tokio::join!(ours.call(&operation), theirs.call(&operation)) });
            generator.learn(&operation, &their);
            let is_equal = match (&our, &their) {
                (Ok(our), Ok(their)) => our == their || Answer::are_equal(&operation, our, their),
                (our, their) => our == their,
            };
            assert!(is_equal, "{operation:?}\n{our:?}\n{their:?}");
        }
    };
    compare_at(&source.ports[0], 200);
    let cluster = source.follower(3);
    run(&cluster, "follow forward", 0);
    let member = &cluster.nodes[cluster.other(cluster.leader())].client;
    compare_at(member, 800);
    assert!(!cluster.nodes[0].log().contains("before its retention"));
    run(&cluster, "follow promote --yes", 0);
    compare_at(member, 200);
}

#[test]
fn a_lock_and_a_lease_without_keys_outlast_the_promotion() {
    let Some(etcd) = Etcd::start() else { return };
    let cluster = etcd.follower(1);
    let port = &cluster.nodes[0].client;
    for id in [7, 8, 9] {
        etcd.call("lease/grant", &json!({"ID": id, "TTL": 600 + id}));
    }
    let lock = |lease: u64| json!({"name": STANDARD.encode("job"), "lease": lease});
    let held = etcd.call("lock/lock", &lock(7));
    assert!(run(&cluster, "put k v", 1).contains("read-only"));
    // A write is counted once it has been copied.
    reaches(&cluster, revision_of(&held));
    let plan = run(&cluster, "follow promote", 1);
    assert!(plan.contains("not forwarded by this cluster (1)"), "{plan}");
    run(&cluster, "follow forward", 0);
    std::thread::scope(|scope| {
        let rival = scope.spawn(|| call(port, "lock/lock", &lock(8)));
        until("the rival waits", || cluster.nodes[0].get("job/8", Consistency::Linearizable).unwrap());
        for _ in 0..2 {
            assert!(run(&cluster, "follow promote --yes", 0).contains("equal hashes at revision 3"));
        }
        assert_eq!(etcd.put("late", "v")["message"], "etcdserver: corrupt cluster");
        assert_eq!(call(port, "lease/timetolive", &json!({"ID": 7, "keys": true}))["keys"][0], held["key"]);
        assert_eq!(call(port, "lease/timetolive", &json!({"ID": 9}))["grantedTTL"], "609");
        assert!(!rival.is_finished());
        assert_eq!(call(port, "lock/unlock", &json!({"key": held["key"]}))["header"]["revision"], "4");
        assert_eq!(rival.join().unwrap()["key"], STANDARD.encode("job/8"));
    });
    assert!(run(&cluster, "follow abort", 1).contains("already been promoted"));
}

#[test]
fn a_source_that_is_no_longer_the_same_stops_the_follower() {
    for cause in ["compacted its history", "has gone back", "does not fit", "different hash"] {
        let Some(mut etcd) = Etcd::start() else { return };
        let fill = |etcd: &Etcd, value| {
            etcd.put("k", value);
            // Only the hash sees beyond the last changes.
            for _ in (0..10).filter(|_| cause == "different hash") {
                etcd.put("same", "v");
            }
        };
        fill(&etcd, "old");
        let mut cluster = etcd.follower(1);
        cluster.nodes[0].kill();
        match cause {
            "has gone back" => etcd.replace(),
            "does not fit" | "different hash" => {
                etcd.replace();
                fill(&etcd, "new");
                etcd.put("later", "v");
            }
            _ => {
                for _ in 0..3 {
                    etcd.put("k", "new");
                }
                etcd.call("kv/compaction", &json!({"revision": 5}));
            }
        }
        cluster.start_all();
        status_shows(&cluster, "\"stopped\"");
        for words in
            ["follow status", "follow forward", "follow promote --yes", "follow promote --yes --force"]
        {
            assert!(run(&cluster, words, 1).contains(cause), "{words}");
        }
        assert_eq!(cluster.nodes[0].metric("kuberaft_follow_has_problem"), Some(1));
        assert!(etcd.put("k", "v")["header"].is_object());
        if cause == "does not fit" {
            assert_eq!(
                cluster.nodes[0].status().unwrap().revision.0,
                2,
                "nothing of the other history is copied"
            );
        }
    }
}

#[test]
fn users_are_copied_and_a_large_delete_fits() {
    let Some(etcd) = Etcd::start() else { return };
    let password = etcd.folder.path().join("password");
    std::fs::write(&password, "sesame\n").unwrap();
    let mut cluster = follower_of(
        &etcd.ports[0],
        1,
        &["--follow-user=root", &format!("--follow-password-file={}", password.display())],
    );
    for batch in 0..30 {
        let put =
            |number| json!({"requestPut": {"key": STANDARD.encode(format!("k/{batch}/{number:04000}"))}});
        etcd.call("kv/txn", &json!({"success": (0..100).map(put).collect::<Vec<_>>()}));
    }
    assert_eq!(
        etcd.call("kv/deleterange", &json!({"key": STANDARD.encode("k"), "range_end": STANDARD.encode("l")}))
            ["deleted"],
        "3000"
    );
    assert!(run(&cluster, "role add mine", 1).contains("read-only"));
    for name in ["root", "ann"] {
        etcd.call("auth/user/add", &json!({"name": name, "password": "sesame"}));
    }
    etcd.call("auth/user/grant", &json!({"user": "root", "role": "root"}));
    etcd.call("auth/enable", &json!({}));
    until("authentication is enabled", || (cluster.nodes[0].fetch("/v1/kv/k").0 == 401).then_some(()));
    run(&cluster, "follow forward --user=root:sesame", 0);
    assert!(run(&cluster, "put k v --user=ann:sesame", 1).contains("permission denied"));
    run(&cluster, "put k v --user=root:sesame", 0);
    assert!(
        run(&cluster, "follow promote --yes --user=root:sesame", 0).contains("equal hashes at revision 33")
    );
    std::fs::remove_file(password).unwrap();
    cluster.nodes[0].stop();
    cluster.start_all();
}

#[test]
fn a_source_that_is_down_before_the_seed_counts_as_a_problem() {
    let mut source = Cluster::prepare(1, &[]);
    let mut cluster = Cluster::prepare(1, &[&format!("--follow={}", source.nodes[0].client.address())]);
    cluster.nodes[0].start();
    let shows = |wanted: u64| {
        cluster.nodes[0].metric::<u64>("kuberaft_follow_has_problem").filter(|is| *is == wanted)
    };
    until("it has tried", || cluster.nodes[0].log().contains("cannot seed yet").then_some(()));
    assert_eq!(shows(1), Some(1));
    source.start_all();
    cluster.leader();
    until("the problem is gone", || shows(0));
}

#[test]
fn two_clusters_switch_roles_without_a_new_seed() {
    let mut first = Cluster::start_with(1, &[STEADY]);
    run(&first, "put k 0", 0);
    let [second, other] = [(); 2].map(|()| follower_of(&first.nodes[0].client, 1, &[]));
    run(&first, "role add reader", 0);
    run(&second, "follow promote --yes", 0);
    assert!(run(&second, "role list", 0).contains("reader") && run(&first, "put k 1", 1).contains("fenced"));
    status_shows(&other, "already has the alarm");
    assert!(run(&other, "follow promote --yes", 1).contains("already has the alarm CORRUPT"));
    run(&second, "put k 2", 0);
    first.nodes[0].stop();
    first.nodes[0].flags.push(format!("--follow={}", second.addresses()[0]));
    first.start_all();
    status_shows(&first, "\"shadow\"");
    run(&first, "follow promote --yes", 0);
    assert_eq!(first.nodes[0].put("k", "3").unwrap().revision.0, 4);
    status_shows(&second, "\"shadow\"");
    assert_eq!(run(&second, "get k", 0).trim(), "3");
}

#[test]
fn a_wrong_source_is_named_and_a_forced_promotion_raises_the_revision() {
    let mut primary = Cluster::start_with(1, &[STEADY]);
    let mut standby = follower_of(&primary.nodes[0].client, 1, &[]);
    run(&primary, "put k v", 0);
    assert_eq!(run(&standby, "get k", 0).trim(), "v");
    primary.nodes[0].kill_and_empty();
    primary.start_all();
    status_shows(&standby, "wrong source");
    assert!(run(&standby, "follow promote --yes --timeout=2s", 1).contains("wrong source"));
    run(&primary, "put k other", 0);
    primary.nodes[0].stop();
    assert!(run(&standby, "follow promote --yes --force", 0).contains("Later writes are lost"));
    standby.nodes[0].stop();
    standby.start_all();
    assert_eq!(run(&standby, "get k", 0).trim(), "v");
    assert!(standby.nodes[0].put("k", "w").unwrap().revision.0 > 1_000_000_000);
    assert!(
        call(&standby.nodes[0].client, "kv/range", &json!({"key": "aw==", "revision": 3}))["message"]
            .to_string()
            .contains("compacted")
    );

    primary.nodes[0].flags.push(format!("--follow={}", standby.addresses()[0]));
    primary.nodes[0].start();
    assert_eq!(primary.nodes[0].ended().code(), Some(1));
    assert!(primary.nodes[0].log().contains("--follow needs a new cluster"));
}

#[test]
fn a_write_with_an_idempotency_key_is_forwarded_once_over_tls() {
    let (authority, primary) = Authority::start(1, true, &[STEADY]);
    let flags = [("ca", "ca.crt"), ("cert", "node.crt"), ("key", "node.key")]
        .map(|(flag, file)| format!("--follow-tls-{flag}={}", authority.path(file).display()));
    let standby = follower_of(&primary.nodes[0].client, 1, &flags.each_ref().map(String::as_str));
    run(&standby, "follow forward", 0);
    let put = || {
        String::from_utf8(exchange(&standby.nodes[0].client, b"PUT /v1/kv/k HTTP/1.0\r\nHost: localhost\r\nIdempotency-Key: once\r\nContent-Length: 1\r\n\r\nv")).unwrap()
    };
    assert!(put().contains(" 20") && put().contains("already forwarded"));
    assert_eq!(primary.nodes[0].status().unwrap().revision.0, 2);
    assert!(run(&standby, "follow status", 0).contains(" 0 writes in"));
    assert!(
        run(&standby, "follow abort", 0).contains("shadow")
            && run(&standby, "put k v", 1).contains("read-only")
    );
}

#[test]
fn the_recorded_directory_of_a_follower_opens() {
    let mut cluster = Cluster::prepare(1, &[]);
    let (archive, data) = (
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/0.1.0/level-7-follower.tar.gz"),
        cluster.nodes[0].data(),
    );
    std::fs::create_dir_all(&data).unwrap();
    assert!(
        std::process::Command::new("tar").args(["-xzf", archive, "-C"]).arg(data).status().unwrap().success()
    );
    cluster.start_all();
    let status = run(&cluster, "follow status", 1);
    assert!(
        ["forwarding", "492eeeef1b917c20", "at revision 5", "without --follow"]
            .iter()
            .all(|part| status.contains(part)),
        "{status}"
    );
    run(&cluster, "follow promote --force --yes", 0);
    assert_eq!([run(&cluster, "get seeded", 0).trim(), run(&cluster, "get leased", 0).trim()], ["1", "3"]);
    assert!(
        cluster.nodes[0].fetch("/v1/kv/deleted").0 == 404
            && cluster.nodes[0].fetch("/v1/leases").1.contains(":600")
    );
    assert!(run(&cluster, "role list", 0).contains("reader"));
}

#[test]
fn the_recorded_directories_of_feature_level_8_have_the_hash_of_their_etcd() {
    check_shadow("0.1.1/level-8-follower.tar.gz");
    check_shadow("0.1.1/63e98ed1-shadow.tar.gz");
    check_shadow("0.1.2/f7ae5c32-shadow.tar.gz");
    check_shadow("0.1.3/30c8a0f1-shadow.tar.gz");
    check_shadow("0.1.4/93a10ea7-shadow.tar.gz");
}

fn check_shadow(name: &str) {
    let mut cluster = Cluster::prepare(1, &[]);
    let archive = &format!("{}/tests/fixtures/{name}", env!("CARGO_MANIFEST_DIR"));
    let data = cluster.nodes[0].data();
    std::fs::create_dir_all(&data).unwrap();
    assert!(
        std::process::Command::new("tar")
            .args(["-xzf", archive, "-C"])
            .arg(&data)
            .status()
            .unwrap()
            .success()
    );
    cluster.start_all();
    let etcds: serde_json::Value =
        serde_json::from_slice(&std::fs::read(data.join("hash.json")).unwrap()).unwrap();
    let request = json!({"revision": etcds["header"]["revision"]});
    until("the log is applied", || {
        (call(&cluster.nodes[0].client, "maintenance/hashkv", &request)["hash"] == etcds["hash"])
            .then_some(())
    });
    assert!(etcds["hash"].is_number());
    assert_eq!(run(&cluster, "get large11 --consistency=stale", 0).trim().len(), 1 << 20);
}

#[test]
fn a_refusal_of_the_source_is_named_and_a_restored_follower_can_be_forced() {
    let primary = Cluster::start_with(1, &[STEADY]);
    let mut standby = follower_of(&primary.nodes[0].client, 1, &[]);
    run(&primary, "quota set t --prefix t --max-keys 1", 0);
    run(&standby, "follow forward", 0);
    run(&standby, "put t1 v", 0);
    let refusal = run(&standby, "put t2 v", 1);
    assert!(
        refusal.contains("the source is out of space") && !refusal.contains("may have been"),
        "{refusal}"
    );
    let (backup, data) = (standby.directory.path().join("backup"), standby.nodes[0].data());
    run(&standby, &format!("snapshot save {}", backup.display()), 0);
    standby.nodes[0].kill_and_empty();
    crate::harness::succeed(
        standby.directory.path(),
        &["snapshot", "restore", "backup", "--name=1", "--data-dir", data.to_str().unwrap()],
    );
    standby.start_all();
    assert!(run(&standby, "follow status", 1).contains("restored or recovered"));
    run(&standby, "follow promote --force --yes", 0);
    run(&standby, "follow fence --yes", 0);
    assert_eq!(run(&standby, "get t1 --consistency=stale", 0).trim(), "v");
}

#[test]
fn a_refused_url_is_shown_without_its_password() {
    let folder = crate::harness::Folder::new();
    for words in [["serve", "--follow"], ["status", "--endpoints"], ["etcd", "--listen-client-urls"]] {
        let output =
            crate::harness::run(folder.path(), &[words[0], words[1], "http://root:open,sesame@127.0.0.1:1"]);
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && !said.contains("open") && !said.contains("sesame"), "{said}");
    }
}
