//! Large values on the disk of a real node.

use std::fs::{self, File};
use std::path::Path;

use flate2::read::GzDecoder;
use kuberaft_client::client::Consistency;
use serde_json::json;

use crate::harness::{Cluster, Node, flip, succeed, until};

/// Gives a node the directory of format 6 that `93a10ea7:tests/fixtures/record-values` made.
pub(super) fn unpack(node: &Node) {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/0.1.0/values.tar.gz");
    tar::Archive::new(GzDecoder::new(File::open(fixture).unwrap())).unpack(node.data()).unwrap();
}

#[test]
fn the_recorded_directory_of_format_6_has_its_values_and_a_flipped_bit_in_them_stops_the_start() {
    let mut cluster = Cluster::prepare(1, &[]);
    unpack(&cluster.nodes[0]);
    cluster.start_all();
    let node = &mut cluster.nodes[0];
    for bytes in [10, 511, 512, 4096, 100_000] {
        let key = bytes.to_string();
        let found = node.get(&key, Consistency::Linearizable).unwrap().unwrap();
        assert!(found.value == "0".repeat(bytes - key.len()) + &key, "{key}");
    }
    node.kill_and_empty();

    // That start has converted the directory.
    unpack(node);
    let path = node.data().join("data/state-1/values");
    let mut values = fs::read(&path).unwrap();
    assert_eq!(values.len(), 512 + 4096 + 100_000);
    values[600] ^= 1;
    fs::write(&path, values).unwrap();
    node.start();
    assert_eq!(node.ended().code(), Some(3));
    assert!(node.log().contains("a bad checksum in the value of revision 5"), "{}", node.log());
}

const READS: &str = "kuberaft_storage_value_reads_total";

fn value(number: usize, bytes: usize) -> String {
    format!("{number:04}").repeat(bytes / 4)
}

/// A node without a cache, whose keys `0` to `count - 1` are only in its files.
fn cold(count: usize, bytes: usize, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::start_with(1, &[&["--value-memory=0"], flags].concat());
    let node = &mut cluster.nodes[0];
    for number in 0..count {
        node.put(&number.to_string(), value(number, bytes)).unwrap();
    }
    node.stop();
    node.start();
    node.ready();
    cluster
}

#[test]
fn every_kind_of_read_gets_a_value_from_the_disk() {
    let cluster = cold(100, 6000, &[]);
    let node = &cluster.nodes[0];
    assert_eq!(node.metric(READS), Some(0));
    for path in ["/get?key=7", "/v1/kv/7", "/v1/kv?prefix=", "/v1/history?key=7"] {
        assert!(node.fetch(path).1.contains(&value(7, 6000)), "{path}");
    }
    let encoded = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, value(7, 6000));
    let all = json!({"key": "AA==", "range_end": "AA=="});
    for (path, request) in [
        ("kv/range", all.clone()),
        (
            "kv/range",
            json!({"key": "Nw==", "range_end": "AA==", "sort_target": "VALUE", "sort_order": "ASCEND", "limit": 1}),
        ),
        (
            "kv/txn",
            json!({"compare": [{"key": "Nw==", "target": "VALUE", "value": encoded}], "success": [{"request_range": all}]}),
        ),
        ("kv/put", json!({"key": "Nw==", "ignore_value": true, "prev_kv": true})),
        ("kv/deleterange", json!({"key": "AA==", "range_end": "AA==", "prev_kv": true})),
    ] {
        assert!(node.call_etcd(path, &request).1.contains(&encoded), "{path}");
    }
    assert!(node.metric(READS) > Some(400));
    // One event with all deleted values, which is sent in pieces.
    let mut stream = std::net::TcpStream::connect(&cluster.addresses()[0]).unwrap();
    std::io::Write::write_all(&mut stream, b"GET /v1/watch?since=102 HTTP/1.0\r\nHost: localhost\r\n\r\n")
        .unwrap();
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(stream)).map(Result::unwrap);
    let data = lines.find(|line| line.starts_with("data: {")).unwrap();
    assert_eq!(
        serde_json::from_str::<kuberaft_client::client::wire::WatchEvent>(&data[6..]).unwrap().changes.len(),
        100
    );
    assert!((0..100).all(|number| data.contains(&value(number, 6000))));
}

#[test]
fn a_damaged_value_fails_its_reads_and_backups_and_a_write_that_needs_it() {
    let mut cluster = cold(2, 4096, &["--log-scrub-interval=100ms", "--compress-values=false"]);
    flip(&cluster.nodes[0].data().join("data/values/1"), 100, 1);
    until("the scrubber finds it", || {
        cluster.nodes[0].log().contains("no member has a good copy").then_some(())
    });
    assert!(!cluster.command(&["snapshot", "save", "backup"]).status.success());
    let node = &mut cluster.nodes[0];
    assert!(node.metric("kuberaft_storage_value_read_failures_total") > Some(0));
    for (status, text) in [node.fetch("/v1/kv/0"), node.call_etcd("kv/range", &json!({"key": "MA=="}))] {
        assert!(
            status == 503
                && text.contains("a bad checksum at the value of key")
                && text.contains("revision 2"),
            "{status} {text}"
        );
    }
    assert_eq!(node.fetch("/v1/kv/1"), (200, value(1, 4096)));
    assert_eq!(node.call_etcd("kv/put", &json!({"key": "MA==", "ignore_value": true})).0, 503);
    assert!(node.call_etcd("maintenance/snapshot", &json!({})).1.contains("cannot read a value"));
    node.put("0", "repaired").unwrap();
}

#[test]
fn a_backup_of_cold_values_is_read_through_scratch_files() {
    let cluster = cold(40, 1_000_000, &[]);
    let (home, endpoints) = (cluster.nodes[0].home(), format!("--endpoints={}", cluster.addresses()[0]));
    succeed(home, &["snapshot", "save", "backup", &endpoints]);
    assert!(succeed(home, &["get", "39", "--from", "backup"]).trim() == value(39, 1_000_000));
}

#[test]
fn each_quota_names_itself() {
    for (bytes, flag) in [(400, "--memory-quota-bytes"), (100_000, "--quota-bytes")] {
        let cluster = Cluster::start_with(1, &["--quota-bytes=2MiB", "--memory-quota-bytes=20KiB"]);
        let node = &cluster.nodes[0];
        until("the quotas are set", || {
            node.metric::<u64>("kuberaft_kv_memory_quota_bytes").filter(|bytes| *bytes > 0)
        });
        let refused =
            (0..100).find_map(|number| node.put(&number.to_string(), value(number, bytes)).err()).unwrap();
        assert!(refused.to_string().contains(flag) && node.fetch("/v1/alarms").1.contains(flag), "{refused}");
    }
}
