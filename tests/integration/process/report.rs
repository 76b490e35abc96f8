//! `kuberaft report`: what is in the archive, and what is not.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;

use flate2::read::GzDecoder;

use crate::harness::{Cluster, fail, succeed};

/// A port that nobody listens at.
const NOBODY: &str = "127.0.0.1:9";

/// Texts of the archive by path, without the folder that all are in.
pub(super) fn read(archive: &[u8]) -> BTreeMap<String, String> {
    let mut tar = tar::Archive::new(GzDecoder::new(archive));
    let text = |entry: std::io::Result<tar::Entry<'_, _>>| {
        let mut entry = entry.unwrap();
        let path = entry.path().unwrap().to_str().unwrap().to_owned();
        let mut text = String::new();
        entry.read_to_string(&mut text).unwrap();
        (path.split_once('/').unwrap().1.to_owned(), text)
    };
    tar.entries().unwrap().map(text).collect()
}

#[test]
fn a_report_has_what_nodes_say_and_no_data() {
    let cluster = Cluster::start(2);
    let directory = cluster.directory.path();
    cluster.nodes[0].put("private-key", "private-value").unwrap();
    let record = "2026-01-31T12:00:00.000001Z  INFO kuberaft::server: a line\n";
    fs::write(directory.join("node.log"), format!("{record}{{\n  \"key_range\": \"private-key\"\n}}\n"))
        .unwrap();
    let endpoints = format!("{},{NOBODY}", cluster.addresses().join(","));

    let told = succeed(directory, &["report", "a.tar.gz", "--log", "node.log", "--endpoints", &endpoints]);
    assert!(told.contains("review it before you share it"), "{told}");
    let files = read(&fs::read(directory.join("a.tar.gz")).unwrap());
    assert_eq!(files["logs/1-node.log"], record);
    assert!(files["missing.txt"].contains("logs/1-node.log: 3 lines"), "{files:?}");
    for node in ["nodes/1-1", "nodes/2-2"] {
        assert!(files[&format!("{node}/status.json")].contains("\"cluster_id\""), "{files:?}");
        assert!(files[&format!("{node}/metrics.txt")].contains("kuberaft_raft_term"), "{files:?}");
        assert!(files[&format!("{node}/readyz.txt")].contains("ok"), "{files:?}");
        assert!(files[&format!("{node}/events.txt")].contains("leader_changed"), "{files:?}");
    }
    assert!(files["missing.txt"].contains(&NOBODY.replace(':', "_")), "{files:?}");
    assert!(!files.values().any(|text| text.contains("private")), "{files:?}");

    let told = fail(directory, &["report", "--log", "node.log", "node.log", "--endpoints", &endpoints], 2);
    assert!(told.contains("is not a report"), "{told}");

    // A zstd frame with one block that is stored as it is.
    fs::write(directory.join("old.zst"), b"\x28\xb5\x2f\xfd\x20\x07\x39\0\0private").unwrap();
    let told = fail(directory, &["report", "b.tar.gz", "--log", "old.zst", "--endpoints", &endpoints], 1);
    assert!(told.contains("old.zst: it is in zstd format"), "{told}");

    let told = fail(directory, &["report", "b.tar.gz", "--endpoints", NOBODY], 1);
    assert!(told.contains("no node responds"), "{told}");
    assert!(!directory.join("b.tar.gz").exists());
}
