//! The in-place migration of a cluster of etcd, and the way back.

use std::fs;
use std::net::TcpStream;
use std::time::Duration;

use kuberaft_node::etcd::etcdserverpb::PutRequest;
use kuberaft_node::etcd::etcdserverpb::kv_client::KvClient;
use serde_json::json;

use super::command::{EtcdNode, exchange};
use super::migration::save;
use super::start_etcd_with;
use crate::harness::{Cluster, run, runtime, until};

fn start(server: &str, node: &mut EtcdNode, flags: &[&str]) {
    node.process = start_etcd_with(server, &node.folder, (&node.client, &node.peer), flags);
    until("etcd listens", || TcpStream::connect(node.client.address()).ok());
}

#[test]
fn the_last_leader_is_imported_without_its_uncommitted_entries_and_its_revision_never_falls() {
    let Some(server) = super::etcd_or_skip() else { return };
    let mut nodes = ["a", "b"].map(EtcdNode::new);
    let members =
        nodes.each_ref().map(|node| format!("{}=http://{}", node.name, node.peer.address())).join(",");
    for node in &mut nodes {
        let (name, members) = (format!("--name={}", node.name), format!("--initial-cluster={members}"));
        // The leader takes writes for that long after it has lost its quorum.
        start(&server, node, &[&name, &members, "--election-timeout=8000"]);
    }
    nodes[0].insist("kv/put", &json!({"key": "YQ==", "value": "dg=="}));
    let status = nodes[0].insist("maintenance/status", &json!({}));
    if status["leader"] != status["header"]["member_id"] {
        nodes.reverse();
    }
    let [leader, follower] = &mut nodes;
    follower.process.terminate();
    let mut kv =
        runtime().block_on(KvClient::connect(format!("http://{}", leader.client.address()))).unwrap();
    let mut late = tonic::Request::new(PutRequest { key: "late".into(), ..PutRequest::default() });
    late.set_timeout(Duration::from_secs(2));
    runtime().block_on(kv.put(late)).unwrap_err();
    drop(kv);
    leader.process.terminate();

    let mut cluster = Cluster::prepare(1, &[]);
    let data = cluster.nodes[0].data();
    let import = [
        "import-etcd",
        "etcd",
        "--name=1",
        "--data-dir",
        data.to_str().unwrap(),
        "--stopped-cleanly",
        "--yes",
    ];
    // The copy of a crashed member looks the same, if it lacks the temporary file.
    let refused = run(leader.folder.path(), &import[..5]);
    assert!(!refused.status.success() && String::from_utf8(refused.stderr).unwrap().contains("partial copy"));
    let imported = run(leader.folder.path(), &import);
    let said = String::from_utf8(imported.stderr).unwrap();
    assert!(
        imported.status.success() && said.contains("left out uncommitted") && said.contains("puts: 1"),
        "{said}"
    );
    cluster.start_all();
    assert_eq!(["a", "late"].map(|key| cluster.nodes[0].fetch(&format!("/v1/kv/{key}")).0), [200, 404]);

    let (address, all) = (cluster.nodes[0].client.address(), json!({"key": "AA==", "range_end": "AA=="}));
    let ours: serde_json::Value =
        serde_json::from_str(&cluster.nodes[0].call_etcd("kv/range", &all).1).unwrap();
    let (snapshot, mut back) = (runtime().block_on(save(&address)), EtcdNode::new("default"));
    let folder = back.folder.path().join("etcd/member/snap");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("db"), &snapshot[..snapshot.len() - 32]).unwrap();
    // Without `etcdutl`, the member has no log that fits its database, but it reports what it has loaded.
    back.process = start_etcd_with(
        &server,
        &back.folder,
        (&back.client, &back.peer),
        &[&format!("--listen-metrics-urls=http://{}", follower.client.address())],
    );
    let metrics = exchange(
        until("etcd reports", || TcpStream::connect(follower.client.address()).ok()),
        "GET /metrics",
        "",
    );
    let theirs =
        metrics.lines().find_map(|line| line.strip_prefix("etcd_debugging_mvcc_current_revision ")).unwrap();
    assert_eq!(theirs.parse::<f64>().unwrap().to_string(), ours["header"]["revision"]);
}
