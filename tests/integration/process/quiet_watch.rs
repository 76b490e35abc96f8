//! A member that stops tells the watchers of quiet keys how far they are, so that they can resume after a compaction.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use futures_util::{StreamExt, stream};
use kuberaft_node::etcd::etcdserverpb::watch_client::WatchClient;
use kuberaft_node::etcd::etcdserverpb::watch_request::RequestUnion;
use kuberaft_node::etcd::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use rustix::process::Signal;
use tonic::{Code, Streaming};

use crate::harness::{Cluster, Node, PATIENCE, runtime};

fn watcher(
    watch_id: i64,
    key: &'static str,
    start_revision: i64,
    progress_notify: bool,
) -> WatchCreateRequest {
    WatchCreateRequest { key: key.into(), watch_id, start_revision, progress_notify, ..Default::default() }
}

/// Opens a stream, and waits until it has these watchers and each has caught up.
fn open(node: &Node, watchers: Vec<WatchCreateRequest>) -> Streaming<WatchResponse> {
    let count = watchers.len();
    let requests = watchers
        .into_iter()
        .map(|create| WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    runtime().block_on(async {
        let mut client = WatchClient::connect(format!("http://{}", node.client.address())).await.unwrap();
        let mut responses =
            client.watch(stream::iter(requests).chain(stream::pending())).await.unwrap().into_inner();
        for _ in 0..count {
            let response = responses.message().await.unwrap().unwrap();
            assert!(response.created && !response.canceled, "{response:?}");
        }
        responses
    })
}

/// Writes a key ten times, and returns the last revision.
fn write(node: &Node, key: &str) -> i64 {
    (0..10).map(|_| node.put(key, "1").unwrap().revision.0.cast_signed()).max().unwrap()
}

/// Reads events until that of `revision`.
fn read_through(responses: &mut Streaming<WatchResponse>, revision: i64) {
    loop {
        let response = runtime().block_on(responses.message()).unwrap().unwrap();
        if response.events.last().unwrap().kv.as_ref().unwrap().mod_revision == revision {
            return;
        }
    }
}

/// Reads a stream to its end, and returns the revision that each watcher was told.
fn last_words(mut responses: Streaming<WatchResponse>) -> BTreeMap<i64, i64> {
    let mut told = BTreeMap::new();
    loop {
        match runtime().block_on(responses.message()) {
            Ok(response) => {
                let response = response.unwrap();
                assert!(response.events.is_empty() && !response.canceled, "{response:?}");
                told.insert(response.watch_id, response.header.unwrap().revision);
            }
            Err(status) => {
                assert_eq!(status.code(), Code::Unavailable, "{status}");
                return told;
            }
        }
    }
}

#[test]
fn a_quiet_watch_survives_a_restart_after_a_compaction() {
    let mut cluster = Cluster::start(1);
    let watchers = vec![
        watcher(1, "quiet", 0, false),
        watcher(2, "quiet", 0, true),
        // These two would resume too early if they were told.
        watcher(3, "busy", 0, true),
        watcher(4, "quiet", 1_000, true),
    ];
    let mut responses = open(&cluster.nodes[0], watchers);
    let revision = write(&cluster.nodes[0], "busy");
    read_through(&mut responses, revision);
    cluster.insist(&["compact", &revision.to_string()], &[]);
    cluster.nodes[0].stop();
    assert_eq!(last_words(responses), BTreeMap::from([(1, revision), (2, revision)]));

    cluster.start_all();
    let mut resumed = open(&cluster.nodes[0], vec![watcher(1, "quiet", revision + 1, false)]);
    read_through(&mut resumed, write(&cluster.nodes[0], "quiet"));
}

/// A load balancer cuts the connections of a member that is no longer ready, long before that ends them.
#[test]
fn watchers_are_told_as_soon_as_the_member_begins_to_stop() {
    let mut cluster = Cluster::start_with(1, &["--shutdown-delay=1h"]);
    let mut responses =
        open(&cluster.nodes[0], vec![watcher(1, "quiet", 0, false), watcher(2, "busy", 0, false)]);
    let revision = write(&cluster.nodes[0], "busy");
    read_through(&mut responses, revision);
    cluster.insist(&["compact", &revision.to_string()], &[]);
    cluster.nodes[0].signal(Signal::TERM);
    let told = runtime().block_on(async { tokio::time::timeout(PATIENCE, responses.message()).await });
    let told = told.unwrap().unwrap().unwrap();
    assert_eq!((told.watch_id, told.header.unwrap().revision), (1, revision));
    cluster.nodes[0].kill();
}

/// A program that did not ask for progress may not expect a response without events.
#[test]
fn a_watcher_that_can_resume_anyway_gets_no_response_that_it_did_not_ask_for() {
    let mut cluster = Cluster::start(1);
    let compacted = write(&cluster.nodes[0], "earlier") - 1;
    cluster.insist(&["compact", &compacted.to_string()], &[]);
    let watchers =
        vec![watcher(1, "quiet", 0, false), watcher(2, "quiet", 0, true), watcher(3, "busy", 0, false)];
    let mut responses = open(&cluster.nodes[0], watchers);
    let revision = write(&cluster.nodes[0], "busy");
    read_through(&mut responses, revision);
    cluster.nodes[0].stop();
    assert_eq!(last_words(responses), BTreeMap::from([(2, revision)]));
}

#[test]
fn a_watch_of_the_http_api_ends_with_its_progress() {
    let mut cluster = Cluster::start(1);
    let mut connection = TcpStream::connect(cluster.nodes[0].client.address()).unwrap();
    connection.set_read_timeout(Some(PATIENCE)).unwrap();
    connection.write_all(b"GET /v1/watch?key=quiet HTTP/1.0\r\n\r\n").unwrap();
    let mut events = BufReader::new(connection);
    assert!(events.by_ref().lines().any(|line| line.unwrap().starts_with("data: ")));
    let revision = write(&cluster.nodes[0], "busy");
    cluster.nodes[0].stop();
    let mut rest = String::new();
    events.read_to_string(&mut rest).unwrap();
    assert!(rest.ends_with(&format!("event: progress\nid: {revision}\ndata: {revision}\n\n")), "{rest}");
}
