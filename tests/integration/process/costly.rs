//! Requests that scan or delete very many keys.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kuberaft_core::consensus::FEATURE_LEVEL;
use serde_json::{Value, json};

use crate::harness::{Cluster, until};

/// More than one transaction may delete at feature level 0.
const KEYS: usize = 11 * 12_000;

fn put(key: &str) -> Value {
    json!({"request_put": {"key": BASE64_STANDARD.encode(key)}})
}

fn all_keys(mut request: Value) -> Value {
    request["key"] = BASE64_STANDARD.encode("k/").into();
    request["range_end"] = BASE64_STANDARD.encode("k0").into();
    request
}

#[test]
fn a_write_that_scans_too_much_is_refused_a_read_ends_at_its_deadline_and_a_large_prefix_is_deleted() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    until("the level is raised", || {
        node.status().filter(|status| status.cluster_feature_level == FEATURE_LEVEL)
    });
    let puts: Vec<Value> = (0..KEYS).map(|key| put(&format!("k/{key}"))).collect();
    for request in puts.chunks(40 * 50) {
        let inner: Vec<Value> =
            request.chunks(50).map(|puts| json!({"request_txn": {"success": puts}})).collect();
        let (status, response) = node.call_etcd("kv/txn", &json!({"success": inner}));
        assert_eq!(status, 200, "{response}");
    }

    let top = json!({"request_range": all_keys(json!({"limit": 1, "sort_target": "VALUE", "sort_order": "DESCEND"}))});
    let compare = all_keys(json!({"target": "VERSION", "result": "GREATER", "version": 0}));
    let mut ranges = vec![top; 127];
    ranges.push(put("x"));
    for costly in [json!({"success": ranges}), json!({"compare": vec![compare; 128], "success": [put("x")]})]
    {
        let (status, response) = node.call_etcd("kv/txn", &costly);
        assert!(status == 400 && response.contains("scan 1500000"), "{response}");
    }
    assert_eq!(node.fetch("/get?key=x").0, 404);

    // This would scan 500 million rows, which takes minutes.
    let inner = json!({"request_txn": {"success": &ranges[..64]}});
    let (status, response) = node.call_etcd("kv/txn", &json!({"success": vec![inner; 64]}));
    assert!(status == 503 && response.contains("request timed out"), "{response}");

    // A slow machine may not answer in time. The deletion must take effect anyway, and again when the log is replayed.
    let (status, response) = node.call_etcd("kv/deleterange", &all_keys(json!({})));
    assert!(status != 400, "{response}");
    for _ in 0..2 {
        until("the keys are deleted", || (node.metric("kuberaft_kv_keys") == Some(0)).then_some(()));
        assert_eq!(node.fetch("/get?key=k/0").0, 404);
        node.restart();
        node.ready();
    }
}
