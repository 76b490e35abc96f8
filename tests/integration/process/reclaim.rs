//! Disk space comes back: from overwritten and deleted values, from the log, and on disks that are already full.

use std::fs;
use std::process::Command;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flate2::read::GzDecoder;
use kuberaft_client::client::{ClientError, Consistency};
use serde_json::{Value, json};

use super::snapshots::{agree, disk_bytes};
use crate::harness::{Cluster, Node, SmallDisk, noise, until};

const MIB: u64 = 1 << 20;
const RESERVE_BYTES: u64 = 48 * MIB;
/// A node for small disks.
const SMALL: [&str; 4] = [
    "--disk-reserve=48MiB",
    "--log-segment-bytes=2MiB",
    "--trailing-entries=20",
    "--checkpoint-interval=100ms",
];

fn value(number: usize) -> Vec<u8> {
    noise(number as u64, 256 << 10)
}

fn on_small_disks(size: usize, bytes: u64, flags: &[&str]) -> Option<(Cluster, Vec<SmallDisk>)> {
    let mut cluster = Cluster::prepare(size, &[&SMALL, flags].concat());
    let disks: Option<Vec<_>> = cluster.nodes.iter_mut().map(|node| SmallDisk::hold(node, bytes)).collect();
    let disks = disks?;
    cluster.start_all();
    Some((cluster, disks))
}

fn call(node: &Node, path: &str, request: &Value) -> Option<Value> {
    let (status, body) = node.call_etcd(path, request);
    (status == 200).then(|| serde_json::from_str(&body).unwrap())
}

/// Deletes the keys that begin with `key-`, and returns the revision.
fn delete_all(node: &Node) -> Value {
    let range = json!({"key": BASE64_STANDARD.encode("key-"), "range_end": BASE64_STANDARD.encode("key.")});
    until("the delete is taken", || call(node, "kv/deleterange", &range))["header"]["revision"].clone()
}

fn is_no_space<T>(result: &Result<T, ClientError>) -> bool {
    matches!(result, Err(ClientError::Problem(problem)) if problem.code == "no_space")
}

fn takes_writes(node: &Node) {
    until(format!("node {} takes writes", node.name), || node.put("more", "x").ok());
}

#[test]
fn overwrites_within_the_quota_do_not_wedge_a_disk() {
    let Some((mut cluster, _disks)) = on_small_disks(1, 256 * MIB, &["--quota-bytes=20MiB"]) else { return };
    let node = &mut cluster.nodes[0];
    for number in 0..1_200 {
        node.put(&format!("key-{}", number % 40), value(number)).unwrap();
    }
    node.restart();
    node.ready();
    assert!(node.get("key-39", Consistency::Linearizable).unwrap().unwrap().value == value(1_199));
    assert!(node.log().contains("has 256 MiB, but a quota of 20 MiB can need 916 MiB"), "{}", node.log());
}

#[test]
fn the_log_is_bounded_in_bytes() {
    let cluster = Cluster::start_with(1, &["--log-segment-bytes=2MiB"]);
    let node = &cluster.nodes[0];
    for number in 0..400 {
        node.put("key", value(number)).unwrap();
    }
    until("the log has shrunk to 64 MiB and a few segments", || {
        (disk_bytes(&node.data().join("data/wal")) < 72 * MIB).then_some(())
    });
}

#[test]
fn a_delete_and_a_compaction_at_its_revision_free_the_values() {
    let mut cluster = Cluster::start_with(1, &["--auto-compaction-retention=0"]);
    let node = &mut cluster.nodes[0];
    for number in 0..80 {
        node.put(&format!("key-{number}"), value(number)).unwrap();
    }
    call(node, "kv/compaction", &json!({"revision": delete_all(node)})).unwrap();
    let db_size = |node: &Node| call(node, "maintenance/status", &json!({})).unwrap()["dbSize"].clone();
    assert!(db_size(node).as_str().unwrap().parse::<u64>().unwrap() < 10_000, "{}", db_size(node));
    until("the value files are gone", || (disk_bytes(&node.data().join("data/values")) < MIB).then_some(()));
    let before = node.status().unwrap().state_hash;
    node.restart();
    node.ready();
    assert_eq!(node.status().unwrap().state_hash, before);
}

#[test]
fn a_cluster_whose_keys_fill_all_disks_elects_a_leader_takes_deletes_and_recovers() {
    let Some((mut cluster, _disks)) = on_small_disks(3, 128 * MIB, &[]) else { return };
    let mut numbers = 0..;
    until("writes are rejected for lack of space", || {
        let node = &cluster.nodes[cluster.leader()];
        let mut results = numbers.by_ref().map(|number| node.put(&format!("key-{number}"), value(number)));
        results.find(Result::is_err).filter(is_no_space).map(drop)
    });
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    let node = &cluster.nodes[cluster.leader()];
    let revision = delete_all(node);
    takes_writes(node);
    // The leader compacts only while writes are rejected, but a member that ran low first may need a snapshot that fits.
    call(node, "kv/compaction", &json!({"revision": revision}));
    agree(&cluster);
}

#[test]
fn a_node_whose_small_values_fill_its_disk_recovers_when_half_are_deleted() {
    let Some((cluster, _disks)) = on_small_disks(1, 192 * MIB, &[]) else { return };
    let node = &cluster.nodes[0];
    let value = BASE64_STANDARD.encode([7; 500]);
    for batch in 0.. {
        let key =
            |number| BASE64_STANDARD.encode(format!("{}-{batch}-{number}", ["key", "kept"][number % 2]));
        let puts: Vec<_> = (0..128_usize)
            .map(|number| json!({"request_put": {"key": key(number), "value": value}}))
            .collect();
        if call(node, "kv/txn", &json!({"success": puts})).is_none() {
            break;
        }
    }
    assert!(node.log().contains("disk space is below the reserve"));
    let full_bytes = node.metric::<u64>("kuberaft_storage_bytes").unwrap();
    delete_all(node);
    // Nothing is written meanwhile, so only the node itself can compact.
    call(node, "kv/compaction", &json!({"revision": node.status().unwrap().revision}));
    until("the state has been rewritten", || {
        node.metric::<u64>("kuberaft_storage_bytes").filter(|now| *now < full_bytes * 3 / 4)
    });
    takes_writes(node);
    assert!(node.get("kept-0-1", Consistency::Linearizable).unwrap().is_some());
}

#[test]
fn a_leader_with_room_takes_only_deletes_while_its_followers_have_none() {
    let Some((cluster, disks)) = on_small_disks(3, 192 * MIB, &[]) else { return };
    let leader = cluster.leader();
    let node = &cluster.nodes[leader];
    node.put("key-1", "value").unwrap();
    let followers = || disks.iter().enumerate().filter(|(at, _)| *at != leader).map(|(_, disk)| disk);
    followers().for_each(|disk| disk.fill_but(RESERVE_BYTES * 3 / 4));
    until("puts are rejected, and not left to time out", || {
        is_no_space(&node.put("more", "x")).then_some(())
    });
    delete_all(node);
    assert!(node.get("key-1", Consistency::Linearizable).unwrap().is_none());
    followers().for_each(SmallDisk::free);
    takes_writes(node);
}

#[test]
fn a_user_logs_in_to_delete_at_a_member_whose_disk_is_low() {
    let Some((cluster, disks)) = on_small_disks(1, 192 * MIB, &[]) else { return };
    let node = &cluster.nodes[0];
    super::access::declare_tenants(&cluster);
    disks[0].fill_but(RESERVE_BYTES * 3 / 4);
    until("the disk is low", || {
        node.log().contains("no new entries but those that free space").then_some(())
    });
    let login = node.call_etcd("auth/authenticate", &json!({"name": "ann", "password": "ann-sesame"}));
    assert!(login.1.contains("\"token\""), "{login:?}");
}

#[test]
fn a_full_disk_with_the_single_value_file_of_format_6_is_freed_in_place() {
    let mut cluster = Cluster::prepare(1, &SMALL);
    let node = &mut cluster.nodes[0];
    // `record-overwritten` made it, with 400 puts of 256 KiB to 220 keys.
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/0.1.0/68e99d8-full.tar.gz");
    let copy = node.home().join("copy");
    tar::Archive::new(GzDecoder::new(fs::File::open(fixture).unwrap())).unpack(&copy).unwrap();
    assert!(disk_bytes(&copy.join("data/state-1")) >= 100 * MIB);
    let Some(disk) = SmallDisk::hold(node, 256 * MIB) else { return };
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(copy.join("data"))
            .arg(disk.path("data"))
            .status()
            .unwrap()
            .success()
    );
    // A copy of the 55 MiB of live values does not fit.
    disk.fill_but(RESERVE_BYTES * 3 / 4);
    node.start();
    until("the single file is gone", || (!disk.path("data/state-1/values").exists()).then_some(()));
    node.restart();
    node.ready();
    for number in 180..400 {
        let found = node.get(&format!("key-{}", number % 220), Consistency::Linearizable).unwrap().unwrap();
        assert!(found.value == "0".repeat((256 << 10) - 3) + &number.to_string(), "put {number}");
    }
    takes_writes(node);
}
