//! Two stores never both pass for the current one, and no fence is forgotten without a word.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::json;

use super::STEADY;
use super::following::{Etcd, call, encoded, follower_of, run, status_shows};
use crate::harness::{Cluster, until};

/// Opens a watch that requires a leader. The result waits for its end, and returns all that it has sent.
fn watch(cluster: &Cluster) -> impl FnOnce() -> String + use<> {
    let mut stream = TcpStream::connect(&cluster.addresses()[0]).unwrap();
    stream.set_read_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
    stream.write_all(b"GET /v1/watch HTTP/1.0\r\nHost: localhost\r\nhasleader: true\r\n\r\n").unwrap();
    stream.read_exact(&mut [0]).unwrap();
    move || std::io::read_to_string(stream).unwrap()
}

/// Runs a command on the stopped node's directory, starts the node, and returns the command's warnings.
fn offline(cluster: &mut Cluster, words: &[&str]) -> String {
    let data = cluster.nodes[0].data();
    let output = crate::harness::run(
        cluster.directory.path(),
        &[words, &["--data-dir", data.to_str().unwrap()]].concat(),
    );
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{said}");
    cluster.start_all();
    said
}

#[test]
fn an_old_primary_and_its_second_standby_confirm_no_read_no_lease_and_no_watch() {
    let old = Cluster::start_with(1, &[STEADY]);
    call(&old.nodes[0].client, "lease/grant", &json!({"ID": 7, "TTL": 600}));
    run(&old, "put k old", 0);
    let [new, other] = [(); 2].map(|()| follower_of(&old.nodes[0].client, 1, &[]));
    let chained = follower_of(&other.nodes[0].client, 1, &[]);
    run(&other, "follow forward", 0);
    let watches = [&old, &other].map(watch);
    run(&new, "follow promote --yes", 0);
    run(&new, "put k new", 0);
    assert_eq!(call(&new.nodes[0].client, "lease/timetolive", &json!({"ID": 7}))["grantedTTL"], "600");
    for (stale, watch) in [&old, &other].into_iter().zip(watches) {
        assert!(watch().contains("event: no_leader"));
        for words in ["get k", "get k --time=now", "list", "export"] {
            assert!(run(stale, &format!("{words} --timeout=1s"), 1).contains("fenced"), "{words}");
        }
        let port = &stale.nodes[0].client;
        let read = json!({"success": [{"requestRange": {"key": encoded("k")}}]});
        let compare = json!({"compare": [{"key": encoded("k"), "target": "VALUE", "value": encoded("old")}]});
        assert!([read, compare].iter().all(|txn| call(port, "kv/txn", txn)["header"].is_null()));
        assert!(call(port, "lease/keepalive", &json!({"ID": 7}))["result"]["TTL"].is_null());
        assert!(call(port, "lease/timetolive", &json!({"ID": 7}))["TTL"].is_null());
        for words in ["get k --consistency=stale", "get k --revision=2", "export --revision=2"] {
            assert!(run(stale, words, 0).contains("old"), "{words}");
        }
    }
    assert_eq!([&old, &other].map(|stale| stale.nodes[0].fetch("/v1/leases").0), [200, 503]);
    run(&chained, "get k --timeout=1s", 1);
    run(&old, "follow fence --lift --yes", 0);
    until("the standby serves again", || other.command(&["get", "k"]).status.success().then_some(()));
}

#[test]
fn a_plain_watch_ends_at_a_standby_that_has_lost_its_source() {
    let mut source = Cluster::start_with(1, &[STEADY]);
    let standby = follower_of(&source.nodes[0].client, 1, &[]);
    let mut stream = TcpStream::connect(&standby.addresses()[0]).unwrap();
    stream.set_read_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
    stream.write_all(b"GET /v1/watch HTTP/1.0\r\nX-Kuberaft-Progress-Interval: 1\r\n\r\n").unwrap();
    let mut events =
        BufReader::new(stream).lines().map(Result::unwrap).filter(|line| line.starts_with("event: "));
    assert_eq!(events.by_ref().take(2).collect::<Vec<_>>(), ["event: progress"; 2]);
    source.nodes[0].kill();
    assert_eq!(events.take(10).last().unwrap(), "event: no_leader");
}

#[test]
fn a_primary_that_returns_after_a_forced_promotion_is_fenced_whichever_reaches_the_other() {
    for has_flag in [[true, true], [true, false], [false, true]] {
        let mut east = Cluster::start_with(1, &[STEADY]);
        let mut west = follower_of(&east.nodes[0].client, 1, &[]);
        run(&west, "follow promote --yes", 0);
        east.nodes[0].stop();
        east.nodes[0].flags.push(format!("--follow={}", west.addresses()[0]));
        east.start_all();
        status_shows(&east, "\"shadow\"");
        west.nodes[0].kill();
        run(&east, "follow promote --force --yes", 0);
        run(&east, "follow status", 0);
        east.nodes[0].stop();
        for (cluster, has_flag) in [&mut east, &mut west].into_iter().zip(has_flag) {
            cluster.nodes[0].flags.retain(|flag| has_flag || !flag.starts_with("--follow"));
            cluster.start_all();
        }
        status_shows(&west, if has_flag[1] { "has taken over by force" } else { "\"fenced\"" });
        assert!(run(&west, "put k v", 1).contains("fenced"));
        if has_flag[0] {
            status_shows(&east, "has been fenced at revision 1");
        }
        run(&east, "put k v", 0);
        assert_eq!(east.nodes[0].fetch("/health").0, 200);
    }
}

#[test]
fn an_old_primary_that_refuses_the_login_is_reported_as_unfenced() {
    let Some(mut etcd) = Etcd::start() else { return };
    let standby = etcd.follower(1);
    super::shadow::enable_auth(&etcd);
    etcd.process.terminate();
    run(&standby, "follow promote --force --yes", 0);
    etcd.resume_unchecked();
    status_shows(&standby, "cannot be fenced");
}

/// The others may join before a seeded founder is ready. Without its address, `recover` cannot tell whether it runs.
#[test]
fn a_member_records_its_address_also_after_others_have_joined() {
    let mut cluster = Cluster::start_with(2, &[STEADY, "--hide-peer-addr"]);
    for node in &mut cluster.nodes {
        node.stop();
        node.flags.retain(|flag| flag != "--hide-peer-addr");
    }
    cluster.start_all();
    until("both addresses are recorded", || {
        let members = cluster.nodes[0].fetch("/v1/members").1;
        cluster.nodes.iter().all(|node| members.contains(&node.peer.address())).then_some(())
    });
    cluster.nodes.iter_mut().for_each(crate::harness::Node::stop);
    let data = cluster.nodes[0].data();
    let recovered = crate::harness::run(
        cluster.directory.path(),
        &["recover", "--yes", "--data-dir", data.to_str().unwrap()],
    );
    assert!(recovered.status.success(), "{recovered:?}");
}

#[test]
fn a_recovered_follower_reports_a_fence_and_does_not_claim_to_have_lifted_it() {
    let mut primary = Cluster::start_with(1, &[STEADY]);
    let mut standby = follower_of(&primary.nodes[0].client, 1, &[]);
    standby.nodes[0].kill();
    // After a recovery, a follower cannot tell its own fence from this one.
    run(&primary, "follow fence --yes", 0);
    offline(&mut standby, &["recover", "--yes", "--force"]);
    status_shows(&standby, "alarm CORRUPT");
    assert!(run(&standby, "follow abort", 1).contains("follow fence --lift"));
    run(&primary, "follow fence --lift --yes", 0);
    run(&standby, "follow abort", 0);
    primary.nodes[0].kill();
    assert!(run(&standby, "follow abort --timeout=3s", 1).contains("may be fenced"));
}

#[test]
fn a_recovery_keeps_a_fence_and_a_restore_says_that_it_lifts_it() {
    let mut cluster = Cluster::start_with(1, &[STEADY]);
    run(&cluster, "put k v", 0);
    run(&cluster, "follow fence --yes", 0);
    cluster.nodes[0].stop();
    assert!(offline(&mut cluster, &["recover", "--yes", "--force"]).contains("was fenced, and still is"));
    assert!(run(&cluster, "put k v", 1).contains("fenced"));
    run(&cluster, &format!("snapshot save {}", cluster.directory.path().join("backup").display()), 0);
    cluster.nodes[0].kill_and_empty();
    assert!(
        offline(&mut cluster, &["snapshot", "restore", "backup", "--name=1"])
            .contains("the new cluster is not")
    );
    run(&cluster, "put k v", 0);
}

#[test]
fn the_import_of_a_fenced_etcd_says_that_it_lifts_the_fence() {
    let Some(mut etcd) = Etcd::start() else { return };
    etcd.put("k", "v");
    run(&etcd.follower(1), "follow promote --yes", 0);
    etcd.process.terminate();
    let directory = etcd.folder.path().join("etcd");
    let said =
        offline(&mut Cluster::prepare(1, &[]), &["import-etcd", directory.to_str().unwrap(), "--name=1"]);
    assert!(said.contains("alarm CORRUPT"), "{said}");
}
