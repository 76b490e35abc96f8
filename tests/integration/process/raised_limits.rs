//! `serve` has the limits that a user of etcd may have raised.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;

use crate::harness::{Cluster, Folder, fail};

#[test]
fn serve_raises_the_limits_of_transactions_and_keys() {
    let cluster = Cluster::start_with(1, &["--txn-ops-max=1000", "--long-keys=true"]);
    let status_of = |keys: Vec<String>| {
        let put = |key| json!({"request_put": {"key": BASE64_STANDARD.encode(key)}});
        cluster.nodes[0]
            .call_etcd("kv/txn", &json!({"success": keys.into_iter().map(put).collect::<Vec<_>>()}))
            .0
    };
    let numbers = |count: u32| (0..count).map(|number| number.to_string()).collect();
    assert_eq!([status_of(numbers(1000)), status_of(numbers(1001))], [200, 400]);
    assert_eq!(status_of(vec!["k".repeat(100_000)]), 200);
}

#[test]
fn a_transaction_limit_that_cannot_take_effect_is_refused() {
    for flag in ["--txn-ops-max=0", "--txn-ops-max=16385"] {
        assert!(fail(Folder::new().path(), &["serve", flag], 2).contains("1..=16384"), "{flag}");
    }
}
