//! What a member serves by itself right after a write at another one, which it has not heard of yet.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kuberaft_node::etcd::etcdserverpb::kv_client::KvClient;
use kuberaft_node::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use kuberaft_node::etcd::etcdserverpb::request_op::Request::RequestRange;
use kuberaft_node::etcd::etcdserverpb::{HashKvRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use serde_json::json;

use crate::harness::{Cluster, Node, Relayed, exchange, runtime};

/// For this long after its response, a follower is ahead of the other members.
const ONE_WAY: Duration = Duration::from_millis(20);

/// The transactions of etcd's Go client read like this, each time at the next endpoint.
#[test]
fn a_follower_serves_a_revision_that_the_leader_has_named() {
    let cluster = Cluster::start(3);
    let leader = cluster.leader();
    runtime().block_on(async {
        let connect = async |node: usize| {
            KvClient::connect(format!("http://{}", cluster.nodes[node % 3].client.address())).await.unwrap()
        };
        let (mut writer, mut reader) = (connect(leader).await, connect(leader + 1).await);
        for round in 0..40 {
            let put = PutRequest { key: "a".into(), ..PutRequest::default() };
            let revision = writer.put(put).await.unwrap().into_inner().header.unwrap().revision;
            let range = RangeRequest { key: "a".into(), revision, serializable: true, ..Default::default() };
            if round % 2 == 0 {
                assert_eq!(reader.range(range).await.unwrap().into_inner().kvs[0].mod_revision, revision);
            } else {
                let success = vec![RequestOp { request: Some(RequestRange(range)) }];
                reader.txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap();
            }
        }
        let future =
            RangeRequest { key: "a".into(), revision: 1_000, serializable: true, ..Default::default() };
        assert!(reader.range(future).await.unwrap_err().message().contains("future revision"));
    });
}

#[test]
fn every_member_reads_and_hashes_a_revision_that_a_follower_has_named() {
    let relayed = Relayed::start(ONE_WAY, &[]);
    let (cluster, leader) = (&relayed.cluster, relayed.cluster.leader());
    let url = |node: usize| format!("http://{}", cluster.nodes[node % 3].client.address());
    runtime().block_on(async {
        let mut writer = KvClient::connect(url(leader + 1)).await.unwrap();
        for node in [leader, leader + 2] {
            let mut reader = KvClient::connect(url(node)).await.unwrap();
            let mut hasher = MaintenanceClient::connect(url(node)).await.unwrap();
            for round in 0..9 {
                let put = PutRequest { key: "a".into(), ..PutRequest::default() };
                let revision = writer.put(put).await.unwrap().into_inner().header.unwrap().revision;
                let latest = RangeRequest { key: "a".into(), ..RangeRequest::default() };
                let named = RangeRequest { revision, serializable: true, ..latest.clone() };
                let seen = match round % 3 {
                    0 => reader.range(latest).await.unwrap().into_inner().kvs[0].mod_revision,
                    1 => reader.range(named).await.unwrap().into_inner().kvs[0].mod_revision,
                    _ => hasher.hash_kv(HashKvRequest { revision }).await.unwrap().into_inner().hash_revision,
                };
                assert_eq!(seen, revision);
            }
        }
    });
}

/// The user arrives at the member while that is still checking the password.
#[test]
fn every_member_knows_a_user_that_another_has_just_added() {
    let relayed = Relayed::start(ONE_WAY, &["--request-timeout=30s"]);
    let cluster = &relayed.cluster;
    super::access::declare_tenants(cluster);
    let expect = |status: &str, node: &Node, user: &str, call: &str, body: &str| {
        let head = format!("{call} HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: {}", body.len());
        let request =
            format!("{head}\r\nAuthorization: Basic {}\r\n\r\n{body}", BASE64_STANDARD.encode(user));
        let response = String::from_utf8(exchange(&node.client, request.as_bytes())).unwrap();
        assert_eq!(response.split(' ').nth(1), Some(status), "{call} at {}: {response}", node.name);
    };
    for (at, next) in [(0, 1), (1, 2), (2, 0), (0, 2), (2, 1), (1, 0)] {
        let name = format!("user-{at}-{next}");
        let user = json!({"name": name, "password": "sesame"}).to_string();
        expect("200", &cluster.nodes[at], "root:root-sesame", "POST /v3/auth/user/add", &user);
        // It has no role. A member that does not know it responds with 401.
        expect("403", &cluster.nodes[next], &format!("{name}:sesame"), "GET /v1/kv/a/1", "");
    }
}
