//! What programs read from `kuberaft debug log -o json`.

use serde_json::{Value, json};

use crate::harness::{Cluster, succeed};

#[test]
fn grants_revocations_and_compactions_have_json_fields() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    for (path, request) in [
        ("lease/grant", json!({"ID": 255, "TTL": 600})),
        ("kv/put", json!({"key": "YQ=="})),
        ("lease/revoke", json!({"ID": 255})),
        ("kv/compaction", json!({"revision": 2})),
    ] {
        let (status, response) = node.call_etcd(path, &request);
        assert_eq!(status, 200, "{path}: {response}");
    }
    node.stop();

    let log = succeed(node.home(), &["debug", "log", "-o", "json", node.data().to_str().unwrap()]);
    let records = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let entries = records.flat_map(|record| record["entries"].as_array().cloned().unwrap_or_default());
    let commands: Vec<Value> = entries.filter_map(|entry| entry.get("command").cloned()).collect();
    let of_kind = |kind: &str| commands.iter().find(|command| command["kind"] == kind).expect(&log);
    assert_eq!(of_kind("grant")["lease"], "00000000000000ff");
    assert_eq!(of_kind("grant")["ttl_seconds"], 600);
    assert_eq!(of_kind("revoke")["lease"], "00000000000000ff");
    assert_eq!(of_kind("compact")["revision"], 2);
    assert_eq!(of_kind("compact")["action"], "Compact(Revision(2))");
    assert_eq!(of_kind("txn")["success"][0]["key"], "a");
}
