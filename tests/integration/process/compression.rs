//! Compressed values on real nodes: clients see no difference, wherever a value has been, and the rollback window has none.

use std::fs;
use std::path::{Path, PathBuf};

use kuberaft_client::client::Consistency;
use kuberaft_core::consensus::FEATURE_LEVEL;
use kuberaft_types::FeatureLevel;
use serde_json::{Value, json};

use super::archive::{archived, archiver};
use super::released::converge;
use crate::harness::{Cluster, Node, Random, flip, noise, runtime, succeed, until};

const VALUE_BYTES: usize = 20_000;
const VALUES: u64 = 30;
/// What every zstd frame begins with.
const FRAME_START: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const SHORT_LOG: [&str; 3] =
    ["--log-segment-bytes=256KiB", "--trailing-entries=2", "--checkpoint-interval=50ms"];

/// Text that shrinks about as a pod does.
fn text(seed: u64, bytes: usize) -> Vec<u8> {
    let mut random = Random(seed);
    let lines = std::iter::repeat_with(|| format!("  - name: port-{}\n", random.below(300)).into_bytes());
    lines.flatten().take(bytes).collect()
}

/// Of five values, one does not compress and one is small. One in all is compressed off the I/O threads.
fn value(number: u64) -> Vec<u8> {
    match number % 5 {
        _ if number == 1 => text(number, 3 * VALUE_BYTES),
        0 => noise(number, VALUE_BYTES / 10),
        4 => text(number, 700),
        _ => text(number, VALUE_BYTES),
    }
}

/// Writes the values through all members in turn, and returns the last revision.
fn write(cluster: &Cluster) -> u64 {
    let put =
        |(number, node): (u64, &Node)| node.put(&format!("k{number:02}"), value(number)).unwrap().revision.0;
    (0..VALUES).zip(cluster.nodes.iter().cycle()).map(put).max().unwrap()
}

fn check(node: &Node) {
    for number in 0..VALUES {
        let found = until("a read", || node.get(&format!("k{number:02}"), Consistency::Linearizable).ok());
        assert!(found.unwrap().value == value(number), "value {number} on node {}", node.name);
    }
}

fn until_level(cluster: &Cluster, level: FeatureLevel) {
    for node in &cluster.nodes {
        until("the level has risen", || node.status().filter(|status| status.cluster_feature_level == level));
    }
}

fn checkpointed(node: &Node) {
    let applied =
        until("a read", || node.get("none", Consistency::Linearizable).ok().and(node.status())).applied_index;
    until("a checkpoint", || node.status().filter(|status| status.snapshot_index >= applied));
}

fn value_files(node: &Node) -> Vec<PathBuf> {
    fs::read_dir(node.data().join("data/values")).unwrap().map(|file| file.unwrap().path()).collect()
}

fn stored_bytes(node: &Node) -> u64 {
    checkpointed(node);
    value_files(node).iter().map(|file| fs::metadata(file).unwrap().len()).sum()
}

/// Where frames begin in a file, or in all files of a directory.
fn frames(path: &Path) -> Vec<u64> {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().flat_map(|entry| frames(&entry.unwrap().path())).collect();
    }
    let bytes = fs::read(path).unwrap();
    (0..)
        .zip(bytes.windows(FRAME_START.len()))
        .filter(|(_, start)| *start == FRAME_START)
        .map(|(at, _)| at)
        .collect()
}

/// What clients can learn of the sizes and the content.
fn seen(cluster: &Cluster) -> (Value, Option<u64>, String) {
    let node = &cluster.nodes[0];
    checkpointed(node);
    let hashed: Value = serde_json::from_str(&node.call_etcd("maintenance/hashkv", &json!({})).1).unwrap();
    let exported = String::from_utf8(cluster.command(&["export"]).stdout).unwrap();
    (hashed["hash"].clone(), node.metric("kuberaft_kv_bytes"), exported)
}

#[test]
fn values_take_less_space_and_come_back_unchanged_from_everywhere() {
    let plain = Cluster::start_with(1, &[SHORT_LOG[2], "--compress-values=false"]);
    until_level(&plain, FEATURE_LEVEL);
    write(&plain);
    let (plain_bytes, expected) = (stored_bytes(&plain.nodes[0]), seen(&plain));
    assert!(frames(&plain.nodes[0].data().join("data/values")).is_empty());
    drop(plain);

    let mut cluster =
        Cluster::start_with(3, &[&SHORT_LOG[..], &["--value-memory=0", "--admit=anyone"]].concat());
    until_level(&cluster, FEATURE_LEVEL);
    let mut process = archiver(&cluster, &[]);
    archived(&cluster, 1, &[]);
    archived(&cluster, write(&cluster), &[]);
    process.terminate();
    assert_eq!(seen(&cluster), expected);
    for node in &cluster.nodes {
        assert!(stored_bytes(node) < plain_bytes / 3);
        check(node);
    }

    // A new member gets the frames themselves.
    let new = cluster.prepare_later(&[0], &["--join=always", "--value-memory=0", "--compress-values=false"]);
    cluster.nodes[new].start();
    cluster.ready();
    assert_eq!(cluster.nodes[new].metric("kuberaft_raft_snapshots_received_total"), Some(1));
    cluster.nodes[new].restart();
    cluster.ready();
    check(&cluster.nodes[new]);
    assert!(stored_bytes(&cluster.nodes[new]) < plain_bytes / 3);
    converge(&cluster);

    let directory = cluster.directory.path();
    cluster.insist(&["snapshot", "save", "backup"], &[]);
    assert!(fs::metadata(directory.join("backup")).unwrap().len() < plain_bytes / 3);
    let exported = runtime().block_on(crate::etcd::migration::save(&cluster.nodes[0].client.address()));
    fs::write(directory.join("etcd.db"), exported).unwrap();
    for source in ["backup", "archive", "etcd.db"] {
        let pairs = |text: &str| -> Vec<_> {
            let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            lines.map(|line| (line["key"].clone(), line["value"].clone())).collect()
        };
        assert!(pairs(&succeed(directory, &["export", "--from", source])) == pairs(&expected.2), "{source}");
    }
}

#[test]
fn flipped_bits_and_a_lost_file_of_compressed_values_are_repaired_at_the_same_size() {
    let mut cluster = Cluster::start_with(3, &[SHORT_LOG[2], "--value-memory=0"]);
    until_level(&cluster, FEATURE_LEVEL);
    write(&cluster);
    let node = &mut cluster.nodes[0];
    checkpointed(node);
    node.stop();
    let [file] = &value_files(node)[..] else { panic!("one file") };
    let (intact, starts) = (fs::read(file).unwrap(), frames(file));
    // The magic number, the frame's own claim of its length, and its content.
    for (start, within) in starts.iter().zip([0, 6, 500]) {
        flip(file, start + within, 5);
    }
    node.start();
    cluster.ready();
    check(&cluster.nodes[0]);
    assert!(fs::read(file).unwrap() == intact);

    let node = &mut cluster.nodes[0];
    node.stop();
    fs::remove_file(file).unwrap();
    node.start();
    node.ready();
    until("the file is written anew", || {
        node.metric::<u64>("kuberaft_storage_repairs_total{kind=\"value_file\"}").filter(|count| *count > 0)
    });
    // It has fewer indexes than the one that was written a few values at a time.
    let (rebuilt, lost) = (stored_bytes(node), intact.len() as u64);
    assert!((lost - 8 * VALUES..=lost).contains(&rebuilt), "{rebuilt} bytes instead of {lost}");
    check(node);
}

#[test]
fn nothing_is_compressed_until_the_upgrade_is_finalized() {
    let mut cluster = Cluster::start_with(1, &[SHORT_LOG[2], "--feature-level=8"]);
    until_level(&cluster, FeatureLevel(8));
    cluster.nodes[0].stop();
    cluster.nodes[0].flags.retain(|flag| flag != "--feature-level=8");
    cluster.start_all();
    let directory = cluster.directory.path().to_owned();
    let formats = |cluster: &mut Cluster, backup: &str| {
        write(cluster);
        cluster.insist(&["snapshot", "save", backup], &[]);
        let node = &mut cluster.nodes[0];
        checkpointed(node);
        node.stop();
        let backup = directory.join(backup);
        let compressed = [&node.data().join("data/wal"), &node.data().join("data/values"), &backup];
        let backup_format = fs::read(&backup).unwrap()["kuberaft snapshot\n".len()];
        let found = (backup_format, compressed.map(|path| !frames(path).is_empty()));
        cluster.start_all();
        found
    };
    assert_eq!(formats(&mut cluster, "before"), (3, [false; 3]));
    cluster.insist(&["member", "finalize-upgrade"], &[]);
    until_level(&cluster, FEATURE_LEVEL);
    assert_eq!(formats(&mut cluster, "after"), (4, [true; 3]));
    check(&cluster.nodes[0]);
}

#[test]
fn a_quota_counts_the_bytes_that_were_put() {
    let cluster = Cluster::start_with(1, &["--quota-bytes=4MiB"]);
    let node = &cluster.nodes[0];
    until_level(&cluster, FEATURE_LEVEL);
    until("the quota is set", || {
        node.metric::<u64>("kuberaft_kv_quota_bytes").filter(|bytes| *bytes == 4 << 20)
    });
    let taken = (0..10).take_while(|number| node.put(&number.to_string(), vec![0; 1 << 20]).is_ok()).count();
    assert_eq!(taken, 4);
}
