//! This version reads the data directory and the backup of each released version. `tests/fixtures/record` and
//! `93a10ea7:tests/fixtures/record-cluster` made them.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use kuberaft_client::client::Consistency;

use crate::harness::{Cluster, Node, exchange, fail, succeed, until};

fn releases() -> Vec<PathBuf> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures")).unwrap();
    let releases: Vec<_> = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()).collect();
    assert!(!releases.is_empty());
    releases
}

fn start_and_check(cluster: &mut Cluster) {
    cluster.start_all();
    let node = &cluster.nodes[0];
    for (path, value) in
        [("kept", "third"), ("kept?revision=3", "second"), ("leased", "alive"), ("late", "in-the-log")]
    {
        assert_eq!(node.fetch(&format!("/v1/kv/{path}")), (200, value.to_owned()));
    }
    assert_eq!(node.fetch("/v1/kv/kept?revision=2").0, 410, "it is compacted");
    assert!(node.get("deleted", Consistency::Linearizable).unwrap().is_none());
    assert!(node.fetch("/v1/leases").1.contains("86400"));
    node.put("new", "value").unwrap();
}

#[test]
fn a_node_starts_on_the_directory_of_each_release() {
    for release in releases() {
        let mut cluster = Cluster::prepare(1, &[]);
        let archive = GzDecoder::new(File::open(release.join("data.tar.gz")).unwrap());
        tar::Archive::new(archive).unpack(cluster.nodes[0].data()).unwrap();
        start_and_check(&mut cluster);
    }
}

#[test]
fn the_backup_of_each_release_is_restored() {
    for release in releases() {
        let mut cluster = Cluster::prepare(1, &[]);
        let paths = [release.join("backup"), cluster.nodes[0].data()];
        let [backup, data] = paths.each_ref().map(|path| path.to_str().unwrap());
        succeed(
            cluster.directory.path(),
            &["snapshot", "restore", backup, "--name", "1", "--data-dir", data],
        );
        start_and_check(&mut cluster);
    }
}

const ONE_OF_FORMAT_2: &str = "0.1.0/d7f9d58-one-node";
const THREE_OF_FORMAT_2: &str = "0.1.0/d7f9d58-three-nodes";
const THREE_OF_FORMAT_5: &str = "0.1.0/c044eec-three-nodes";

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
}

/// Prepares nodes on the recorded directories.
fn unpack(name: &str, size: usize) -> Cluster {
    let cluster = Cluster::prepare(size, &["--log-segment-bytes=1MiB", "--admit=anyone"]);
    for node in &cluster.nodes {
        let archive =
            GzDecoder::new(File::open(fixture(name).join(format!("{}.tar.gz", node.name))).unwrap());
        tar::Archive::new(archive).unpack(node.data()).unwrap();
    }
    cluster
}

fn backup(name: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    GzDecoder::new(File::open(fixture(name).join("backup.gz")).unwrap()).read_to_end(&mut bytes).unwrap();
    bytes
}

/// Sends a request for a key, and returns status and body. Each of the `headers` ends with CRLF.
pub(super) fn request(node: &Node, method: &str, key: &str, headers: &str, body: &str) -> (u16, String) {
    let request = format!(
        "{method} /v1/kv/{key} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = String::from_utf8(exchange(&node.client, request.as_bytes())).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// Waits until all nodes have applied the same entries, and compares their digests.
pub(super) fn converge(cluster: &Cluster) {
    let hashes = until("all nodes have applied the same entries", || {
        let all: Vec<_> = cluster.nodes.iter().map(Node::status).collect::<Option<_>>()?;
        let is_level = all.iter().all(|status| status.applied_index == all[0].applied_index);
        is_level.then(|| all.into_iter().map(|status| status.state_hash).collect::<Vec<_>>())
    });
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

/// Checks that the node serves what the release served, and remembers its requests. Returns the release's last revision.
fn check_recorded(node: &Node, name: &str) -> u64 {
    let mut revision = 0;
    for line in fs::read_to_string(fixture(name).join("expected.tsv")).unwrap().lines() {
        let fields: Vec<_> = line.split('\t').collect();
        let (status, body) = node.fetch(&format!("/v1/kv/{}", fields[0]));
        assert_eq!(status.to_string(), fields[1], "{name}: {line}");
        let [path, _, store, modified, created, version, value] = fields[..] else { continue };
        let value = value
            .strip_prefix("x*")
            .map_or(value[1..].to_owned(), |count| "x".repeat(count.parse().unwrap()));
        assert!(body == value, "{name}: {line}");
        revision = store.parse().unwrap();
        if !path.contains('?') {
            let found = node.get(path, Consistency::Linearizable).unwrap().unwrap();
            let numbers = [found.mod_revision.0, found.create_revision.0, found.version];
            assert_eq!(
                numbers.map(|number| number.to_string()),
                [modified, created, version],
                "{name}: {line}"
            );
        }
    }
    let repeated = [
        ("PUT", "once", "once", "one", 200),
        ("PUT", "once", "once", "another", 422),
        ("PUT", "once-more", "once-more", "two", 200),
        ("PUT", "kept", "unmet\r\nIf-None-Match: *", "no", 412),
        ("PUT", "refused", "unmet-late\r\nIf-Match: \"3\"", "no", 412),
        ("DELETE", "deleted", "delete", "", 200),
        ("DELETE", "refused", "missing", "", 404),
    ];
    let before = node.status().unwrap().revision;
    for (method, key, headers, body, expected) in repeated {
        let response = request(node, method, key, &format!("Idempotency-Key: {headers}\r\n"), body);
        assert_eq!(response.0, expected, "{name}: {method} {key}: {response:?}");
    }
    assert_eq!(node.status().unwrap().revision, before, "{name}: no request takes effect twice");
    revision
}

#[test]
fn a_directory_of_format_2_is_migrated_with_its_keys_revisions_and_outcomes() {
    let mut cluster = unpack(ONE_OF_FORMAT_2, 1);
    let (directory, data) = (cluster.directory.path().to_owned(), cluster.nodes[0].data());
    let debug = |what| succeed(&directory, &["debug", what, data.to_str().unwrap()]);
    assert!(debug("verify").contains("No damage found") && debug("log").contains("once-more"));
    assert!(!data.join("data.before-migration").exists(), "looking at it changes nothing");

    cluster.start_all();
    let node = &mut cluster.nodes[0];
    let revision = check_recorded(node, ONE_OF_FORMAT_2);
    assert!(data.join("data.before-migration/wal").is_dir());
    until("the quotas are set", || {
        node.metric::<u64>("kuberaft_kv_memory_quota_bytes").filter(|bytes| *bytes > 0)
    });
    assert_eq!(node.put("new", "value").unwrap().revision.0, revision + 1);
    // The checkpoint of migrated entries restores the state that they made.
    let hash = node.status().unwrap().state_hash;
    node.stop();
    assert!(debug("verify").contains("No damage found"));
    cluster.start_all();
    assert_eq!(cluster.nodes[0].status().unwrap().state_hash, hash);
}

#[test]
fn a_damaged_directory_of_format_2_is_refused_and_not_migrated() {
    let mut cluster = unpack(ONE_OF_FORMAT_2, 1);
    let node = &mut cluster.nodes[0];
    crate::harness::flip(&crate::harness::segment(node), 5_000, 0);
    node.start();
    assert_eq!(node.ended().code(), Some(3), "{}", node.log());
    assert!(!node.data().join("data.before-migration").exists() && !node.data().join("data.new").exists());
}

#[test]
fn a_killed_cluster_of_each_format_continues_with_equal_members_and_takes_a_new_one() {
    for name in [THREE_OF_FORMAT_2, THREE_OF_FORMAT_5] {
        let mut cluster = unpack(name, 3);
        cluster.start_all();
        for node in &cluster.nodes {
            assert_eq!(check_recorded(node, name), node.status().unwrap().revision.0, "{name}");
        }
        converge(&cluster);
        let later = cluster.prepare_later(&[0, 1, 2], &["--join=auto"]);
        cluster.nodes[later].start();
        cluster.settled(&["1", "2", "3", "4"]);
        converge(&cluster);
        cluster.ready();
        check_recorded(&cluster.nodes[later], name);
        cluster.nodes[later].put("new", "value").unwrap();
        converge(&cluster);
        let leases = cluster.nodes[later].fetch("/v1/leases").1;
        assert_eq!(
            leases.contains("86400") && leases.contains("43200"),
            name == THREE_OF_FORMAT_5,
            "{leases}"
        );
    }
}

#[test]
fn one_member_of_format_2_can_be_recovered_alone() {
    let mut cluster = unpack(THREE_OF_FORMAT_2, 3);
    let data = cluster.nodes[1].data();
    succeed(cluster.directory.path(), &["recover", "--data-dir", data.to_str().unwrap(), "--yes", "--force"]);
    cluster.nodes[1].start();
    cluster.ready();
    check_recorded(&cluster.nodes[1], THREE_OF_FORMAT_2);
}

#[test]
fn a_backup_of_each_format_is_inspected_and_restored() {
    for name in [THREE_OF_FORMAT_2, THREE_OF_FORMAT_5] {
        let mut cluster = Cluster::prepare(1, &[]);
        let (directory, data) = (cluster.directory.path().to_owned(), cluster.nodes[0].data());
        let mut bytes = backup(name);
        fs::write(directory.join("backup"), &bytes).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(directory.join("flipped"), &bytes).unwrap();
        assert!(fail(&directory, &["snapshot", "inspect", "flipped"], 1).contains("is damaged"));

        let inspected = succeed(&directory, &["snapshot", "inspect", "backup", "-o", "json"]);
        succeed(
            &directory,
            &["snapshot", "restore", "backup", "--name", "1", "--data-dir", data.to_str().unwrap()],
        );
        cluster.start_all();
        let revision = check_recorded(&cluster.nodes[0], name);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&inspected).unwrap()["revision"], revision);
    }
}
