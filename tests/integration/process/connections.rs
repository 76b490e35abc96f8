//! Connections and streams of clients that pause, vanish or send much at once.

use std::fs;
use std::io::Write;

use futures_util::future::join_all;
use kuberaft_client::tls::Wire;
use kuberaft_node::etcd::etcdserverpb::watch_client::WatchClient;
use kuberaft_node::etcd::etcdserverpb::watch_request::RequestUnion;
use kuberaft_node::etcd::etcdserverpb::{WatchCreateRequest, WatchRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::harness::{Authority, Cluster, Node, is_quick, noise, report, runtime, until};

/// Watches that are open at one time over each protocol.
const BATCH: usize = 500;

fn descriptors(node: &Node) -> usize {
    fs::read_dir(format!("/proc/{}/fd", node.process_id())).unwrap().count()
}

fn wait_for_watchers(node: &Node, count: usize) {
    until(format!("there are {count} watchers"), || {
        (node.metric("kuberaft_kv_watchers") == Some(count)).then_some(())
    });
}

/// Opens a watch of a quiet key over HTTP/1.1, and reads all that the node sends.
async fn json_watch(node: &Node) -> Wire {
    let tcp = TcpStream::connect(node.client.address()).await.unwrap();
    let mut wire = match &node.tls {
        Some(tls) => tls.connect("127.0.0.1", tcp).await.unwrap(),
        None => Wire::Plain(tcp),
    };
    let body = r#"{"create_request": {"key": "YQ=="}}"#;
    let request =
        format!("POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    wire.write_all(request.as_bytes()).await.unwrap();
    let mut received = Vec::new();
    while !received.ends_with(b"}}\n\r\n") {
        assert!(wire.read_buf(&mut received).await.unwrap() > 0, "{}", received.escape_ascii());
    }
    wire
}

/// Opens a batch of watches over HTTP/1.1 and one over gRPC, and abandons them.
fn abandon_watches(node: &Node) {
    let watches = runtime().block_on(async {
        let mut connections = Vec::new();
        for _ in 0..BATCH {
            connections.push(json_watch(node).await);
        }
        let client = WatchClient::connect(format!("http://{}", node.client.address())).await.unwrap();
        let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let open = async |_| client.clone().watch(tokio_stream::once(request.clone())).await.unwrap();
        (connections, join_all((0..BATCH).map(open)).await)
    });
    wait_for_watchers(node, 2 * BATCH);
    drop(watches);
    wait_for_watchers(node, 0);
}

#[test]
fn abandoned_watches_leave_no_connection_watcher_or_memory_behind() {
    let cluster = Cluster::start(1);
    let (node, rounds) = (&cluster.nodes[0], if is_quick() { 4 } else { 20 });
    let descriptors_before = descriptors(node);
    // The allocator keeps what the first rounds needed.
    (0..2).for_each(|_| abandon_watches(node));
    let before_mib = node.resident_mib();
    (2..rounds).for_each(|_| abandon_watches(node));
    until("all connections are closed", || (descriptors(node) <= descriptors_before + 2).then_some(()));
    // A leak of 500 bytes for each watch would exceed this.
    let after_mib =
        until("the memory is free", || Some(node.resident_mib()).filter(|mib| *mib <= before_mib + 8));
    report(format!(
        "{} watches: {before_mib} MiB after the first 2,000, {after_mib} MiB in the end",
        rounds * 2 * BATCH
    ));
}

#[test]
fn a_watch_under_tls_outlives_a_half_close_and_ends_with_its_connection() {
    let (_authority, cluster) = Authority::start(1, false, &[]);
    let node = &cluster.nodes[0];
    let (closed, mut half_closed) =
        runtime().block_on(async { (json_watch(node).await, json_watch(node).await) });
    runtime().block_on(half_closed.shutdown()).unwrap();
    drop(closed);
    wait_for_watchers(node, 1);
    node.put("a", "1").unwrap();
    let mut received = Vec::new();
    while !received.ends_with(b"}}\n\r\n") {
        assert!(runtime().block_on(half_closed.read_buf(&mut received)).unwrap() > 0);
    }
    drop(half_closed);
    wait_for_watchers(node, 0);
}

#[test]
fn a_response_that_the_node_aborts_is_logged() {
    let mut cluster = Cluster::start_with(1, &["--shutdown-timeout=1s"]);
    let node = &mut cluster.nodes[0];
    for key in 0..16 {
        node.put(&key.to_string(), noise(key, 1 << 20)).unwrap();
    }
    let mut paused = std::net::TcpStream::connect(node.client.address()).unwrap();
    paused.write_all(b"GET /v1/snapshot HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    paused.peek(&mut [0]).unwrap();
    node.stop();
    let log = node.log();
    let line =
        log.lines().find(|line| line.contains("aborted a connection")).unwrap_or_else(|| panic!("{log}"));
    assert!(
        line.contains("--shutdown-timeout") && line.contains(&paused.local_addr().unwrap().to_string()),
        "{line}"
    );
}
