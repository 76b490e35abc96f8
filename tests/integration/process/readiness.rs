//! A member that says that it is ready has the cluster's data, and votes if it was added to. One without the data serves none.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::ControlFlow;
use std::process::Stdio;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kuberaft_client::client::Consistency;
use kuberaft_replica::storage::DataDir;
use kuberaft_replica::storage::wal::Options;
use serde_json::{Value, json};

use crate::harness::{Cluster, Node, PATIENCE, Process, noise, program, succeed, until};

/// "key", as etcd's JSON API spells it.
const KEY: &str = "a2V5";
/// A header that makes a call give up soon.
const IMPATIENT: &str = "grpc-timeout: 300m\r\n";

/// Sends a call of etcd's JSON API.
fn send(node: &Node, path: &str, headers: &str, request: &Value) -> TcpStream {
    let body = request.to_string();
    let mut stream = until("the node listens", || TcpStream::connect(node.client.address()).ok());
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!("POST /v3/{path} HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n{headers}\r\n{body}").as_bytes()).unwrap();
    stream
}

fn response(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

/// Asserts that no call is served that needs no leader: each response would begin with a header that names a revision.
fn assert_serves_nothing(node: &Node) {
    for (path, request) in [
        ("kv/range", json!({"key": KEY, "serializable": true})),
        ("maintenance/status", json!({})),
        ("maintenance/hashkv", json!({})),
        ("cluster/member/list", json!({})),
        ("watch", json!({"create_request": {"key": KEY}})),
    ] {
        let response = response(send(node, path, IMPATIENT, &request));
        assert!(response.contains("\"code\"") && !response.contains("\"header\""), "{path}: {response}");
    }
    for path in ["/v1/kv/key?consistency=stale&timeout=300ms", "/health?serializable=true"] {
        let (status, body) = node.fetch(path);
        assert!([503, 504].contains(&status), "{path}: {status} {body}");
    }
}

fn has_replica(node: &Node) {
    until("the replica runs", || node.status()?.cluster_id);
}

#[test]
fn no_probe_passes_before_a_new_member_has_the_keys_and_votes() {
    let mut cluster = Cluster::start_with(1, &["--admit=anyone"]);
    for number in 0..8 {
        let key = format!("key-{number}");
        until("the write succeeds", || cluster.nodes[0].put(&key, noise(number, 1 << 20)).ok());
    }
    let applied = cluster.nodes[0].status().unwrap().applied_index;
    let new = cluster.prepare_later(&[0], &["--join=auto", "--election-timeout=1s"]);
    let node = &mut cluster.nodes[new];
    node.start();
    until("the node listens", || node.status());

    let alarms = || response(send(node, "maintenance/alarm", IMPATIENT, &json!({})));
    #[expect(clippy::type_complexity, reason = "a name and a closure")]
    let mut probes: Vec<(&str, Box<dyn Fn() -> bool>)> = vec![
        ("status", Box::new(|| node.status().is_some_and(|status| status.healthy))),
        ("log", Box::new(|| node.log().contains("ready to serve client requests"))),
        ("etcdctl endpoint health", Box::new(|| alarms().contains("\"header\""))),
    ];
    for path in ["/readyz", "/health", "/readyz/linearizable_read", "/readyz/non_learner"] {
        let node = &*node;
        probes.push((path, Box::new(move || node.fetch(path).0 == 200)));
    }
    until("every probe passes", || {
        probes.retain(|(name, passes)| {
            if !passes() {
                return true;
            }
            let status = until("it responds", || node.status());
            assert!(status.voters.len() == 2 && status.applied_index >= applied, "{name}: {status:?}");
            false
        });
        probes.is_empty().then_some(())
    });
}

/// Kills all members, and starts only a replacement for the last one.
fn start_lone_replacement(cluster: &mut Cluster) {
    let cluster_id = cluster.nodes[0].status().unwrap().cluster_id.unwrap();
    cluster.nodes.iter_mut().for_each(Node::kill);

    // The directory of a replacement that has joined, but has not received an entry yet.
    let node = &mut cluster.nodes[2];
    fs::remove_dir_all(node.data()).unwrap();
    let mut data =
        DataDir::open(&node.data(), "3", Options::default(), &mut |_| ControlFlow::Break(())).unwrap();
    data.join(cluster_id, None).unwrap();
    drop(data);
    node.start();
    has_replica(node);
}

#[test]
fn a_replaced_member_serves_nothing_before_it_has_the_state() {
    let mut cluster = Cluster::start_with(3, &["--replace-after=2s"]);
    cluster.nodes[0].put("key", "value").unwrap();
    start_lone_replacement(&mut cluster);
    assert_serves_nothing(&cluster.nodes[2]);

    cluster.nodes[..2].iter_mut().for_each(Node::start);
    let node = &mut cluster.nodes[2];
    node.ready();
    assert_eq!(node.get("key", Consistency::Stale).unwrap().unwrap().value, "value");
}

#[test]
fn a_replaced_member_checks_credentials_against_the_state_that_it_receives() {
    // A member refuses what waits once its leader has not heard it for an election timeout. On a busy machine, its
    // handshake alone can outlast the default.
    let flags = ["--replace-after=2s", "--request-timeout=30s", "--election-timeout=3s"];
    let mut cluster = Cluster::start_with(3, &flags);
    super::access::declare_tenants(&cluster);
    start_lone_replacement(&mut cluster);
    let mut waiting = TcpStream::connect(cluster.nodes[2].client.address()).unwrap();
    waiting.set_read_timeout(Some(PATIENCE)).unwrap();
    let credentials = BASE64_STANDARD.encode("ann:ann-sesame");
    write!(
        waiting,
        "GET /v1/kv/a/1 HTTP/1.0\r\nHost: 127.0.0.1\r\nAuthorization: Basic {credentials}\r\n\r\n"
    )
    .unwrap();

    cluster.nodes[..2].iter_mut().for_each(Node::start);
    let response = response(waiting);
    assert!(response.ends_with("private-value"), "{response}");
}

#[test]
fn a_member_that_was_added_by_hand_is_readmitted_after_it_lost_its_data() {
    let mut cluster = Cluster::start_with(2, &["--replace-after=2s"]);
    let added = cluster.prepare_later(&[0, 1], &["--join=auto"]);
    let node = &mut cluster.nodes[added];
    node.start();
    let (id, address) = (until("it has an id", || node.status()?.node_id).to_string(), node.peer.address());
    cluster.insist(&["member", "add", "3", "--id", &id, "--peer-addr", &address], &["is already a member"]);
    cluster.settled(&["1", "2", "3"]);

    let node = &mut cluster.nodes[added];
    node.kill_and_empty();
    node.start();
    node.ready();
    assert_ne!(node.status().unwrap().node_id.unwrap().to_string(), id);
}

#[test]
fn a_permanent_learner_is_ready_and_serves_stale_reads_after_a_restart_without_a_quorum() {
    let mut cluster = Cluster::start(3);
    cluster.insist(&["member", "demote", "3"], &["already"]);
    cluster.nodes[2].restart();
    cluster.nodes[2].ready();
    assert_eq!(cluster.nodes[2].fetch("/readyz/non_learner").0, 503);
    until("the write succeeds", || cluster.nodes[2].put("key", "value").ok());

    cluster.nodes[2].stop();
    cluster.nodes.iter_mut().for_each(Node::kill);
    let node = &mut cluster.nodes[2];
    node.start();
    has_replica(node);
    assert_eq!(node.get("key", Consistency::Stale).unwrap().unwrap().value, "value");
    assert_eq!(node.call_etcd("maintenance/status", &json!({})).0, 200);
    assert_eq!(node.fetch("/readyz?exclude=linearizable_read").0, 200);
    assert_eq!(node.fetch("/readyz").0, 503);
}

#[test]
fn a_permanent_learner_that_lost_its_data_stays_a_learner() {
    let mut cluster = Cluster::start_with(3, &["--replace-after=2s"]);
    cluster.insist(&["member", "demote", "3"], &["already"]);
    let node = &mut cluster.nodes[2];
    node.kill_and_empty();
    node.start();
    // One that is to be promoted is ready only as a voter.
    node.ready();
    assert_eq!(node.status().unwrap().voters.len(), 2);
}

#[test]
fn members_that_were_each_restored_on_their_own_fail_etcds_health_check() {
    let mut cluster = Cluster::start(3);
    cluster.insist(&["snapshot", "save", "backup"], &[]);
    cluster.nodes.iter_mut().for_each(Node::kill_and_empty);
    for node in &mut cluster.nodes {
        let data = format!("--data-dir={}", node.data().display());
        succeed(cluster.directory.path(), &["snapshot", "restore", "backup", "--name", &node.name, &data]);
        node.start();
    }
    let node = &cluster.nodes[0];
    let reason = node.gives_reason("cluster");
    until("the check fails", || (node.call_etcd("maintenance/alarm", &json!({})).0 != 200).then_some(()));
    assert_eq!(node.fetch("/readyz").0, 503, "{reason}");
}

#[test]
fn under_etcds_flags_calls_wait_until_a_restarted_member_has_caught_up() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].stop();
    until("the write succeeds", || cluster.nodes[1].put("key", "value").ok());
    cluster.nodes.iter_mut().for_each(Node::kill);

    let members = cluster.nodes.iter().map(|node| format!("{}=http://{}", node.name, node.peer.address()));
    let node = &cluster.nodes[0];
    let mut command = program(&[], node.home());
    command.args(["etcd", "--name=1", "--data-dir"]).arg(node.data()).stderr(Stdio::null());
    command.arg(format!("--initial-cluster={}", members.collect::<Vec<_>>().join(",")));
    command.arg(format!("--listen-client-urls=http://{}", node.client.address()));
    command.arg(format!("--listen-peer-urls=http://{}", node.peer.address()));
    let _etcd = Process::start(&mut command);
    let waiting = send(node, "kv/range", "", &json!({"key": KEY, "serializable": true}));
    until("the replica runs", || node.fetch("/readyz").1.contains("no leader").then_some(()));
    assert_serves_nothing(node);

    cluster.nodes[1..].iter_mut().for_each(Node::start);
    let response = response(waiting);
    assert!(response.contains(r#""count":"1""#), "{response}");
}
