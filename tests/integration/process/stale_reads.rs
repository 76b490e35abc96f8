//! What a follower serves by itself right after a write, which no heartbeat has told it of yet.

use kuberaft_node::etcd::etcdserverpb::kv_client::KvClient;
use kuberaft_node::etcd::etcdserverpb::request_op::Request::RequestRange;
use kuberaft_node::etcd::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};

use crate::harness::{Cluster, runtime};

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
