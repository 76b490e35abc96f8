//! Acts that cannot be undone need proof: a removal, the first contact of an empty node, the place of a silent member.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kuberaft_raft::{Configuration, Member};
use kuberaft_runtime::transport::{OnLost, Peers, Resolver};
use kuberaft_types::{ClusterId, LogIndex, NodeId};

use crate::harness::{Cluster, Node, exchange, impersonate, local, peers_context, runtime, until};

#[test]
fn one_word_that_a_node_was_removed_sets_nothing_aside() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].put("key", "kept").unwrap();
    let status = cluster.nodes[0].status().unwrap();
    let (first, cluster_id) = (status.node_id.unwrap(), status.cluster_id.unwrap());
    let last = cluster.nodes[2].status().unwrap().node_id.unwrap();
    let voters = status
        .voters
        .iter()
        .filter(|voter| voter.node_id != last)
        .map(|voter| (voter.node_id, Member { name: voter.name.clone(), ..Member::default() }));
    let claimed = Configuration {
        voters: voters.collect(),
        removed: [(last, LogIndex(1_000_000))].into(),
        ..Configuration::default()
    };
    cluster.nodes.iter_mut().for_each(Node::kill);
    let liar = impersonate(&cluster.nodes[0], first, cluster_id, claimed);
    cluster.nodes[2].start();
    let why = cluster.nodes[2].gives_reason("removed this node from cluster");
    assert!(why.contains("1 reports that") && why.contains("move its data directory away"), "{why}");
    assert!(!cluster.nodes[2].data().join("data.removed").exists());
    let (status, reasons) = cluster.nodes[2].fetch("/readyz");
    assert_eq!(status, 503);
    assert!(reasons.contains("removed this node"), "{reasons}");
    drop(liar);
    until("the liar's port is free", || {
        std::net::TcpStream::connect(cluster.nodes[0].peer.address()).is_err().then_some(())
    });
    for node in &mut cluster.nodes[..2] {
        node.start();
    }
    cluster.ready();
    assert_eq!(cluster.nodes[2].status().unwrap().node_id, Some(last), "the same node with the same data");
    assert_eq!(cluster.nodes[2].fetch("/get?key=key"), (200, "kept".into()));
}

#[test]
fn an_empty_node_is_not_bound_by_a_contact_that_it_does_not_expect() {
    let mut cluster = Cluster::prepare(2, &[]);
    cluster.nodes[0].start();
    cluster.nodes[0].gives_reason("waiting for 2 to respond");
    let target = until("the node says its id", || cluster.nodes[0].status()?.node_id);
    let refused = Arc::new(AtomicU64::new(0));
    let (lost, address) = (Arc::clone(&refused), cluster.nodes[0].peer.address());
    let on_lost: OnLost = Arc::new(move |_, _| {
        lost.fetch_add(1, Ordering::SeqCst);
    });
    // The name is one that the node expects; anybody who dials can say any.
    let invented = local(&cluster.nodes[1], NodeId(0xbad));
    let resolver: Resolver = Arc::new(move |_| vec![address.clone()]);
    let context = peers_context(invented, ClusterId(0xbad), resolver, on_lost);
    let peers = Peers::new(context, runtime().handle().clone());
    peers.set_peers(&[(target, "1".to_owned())].into());
    until("its streams are refused", || (refused.load(Ordering::SeqCst) >= 3).then_some(()));
    assert_eq!(cluster.nodes[0].status().unwrap().cluster_id, None);
    drop(peers);
    cluster.nodes[1].start();
    cluster.ready();
    let formed = cluster.nodes[0].status().unwrap().cluster_id.unwrap();
    assert_ne!(formed, ClusterId(0xbad));
}

#[test]
fn a_silent_member_keeps_its_place_for_a_minute() {
    let mut cluster = Cluster::start_with(3, &["--election-timeout=150ms", "--heartbeat-interval=30ms"]);
    let leader = cluster.leader();
    let lost = cluster.other(leader);
    let before = cluster.nodes[lost].status().unwrap().node_id.unwrap();
    cluster.nodes[lost].kill_and_empty();
    cluster.nodes[lost].start();
    cluster.nodes[lost].gives_reason("unreachable for 3 s; it will be replaced after 60 s");
    let members = cluster.nodes[leader].status().unwrap().voters;
    assert!(members.iter().any(|voter| voter.node_id == before), "it is still a member");
    let name = cluster.nodes[lost].name.clone();
    // An administrator need not wait.
    cluster.insist(&["member", "remove", &name], &["was removed permanently"]);
    cluster.settled(&["1", "2", "3"]);
}

#[test]
fn only_names_of_the_list_join_by_themselves() {
    let mut cluster = Cluster::start(3);
    let later = cluster.prepare_later(&[0, 1, 2], &["--join=auto"]);
    cluster.nodes[later].start();
    let why = cluster.nodes[later].gives_reason("is not in the member list");
    assert!(why.contains("`kuberaft member add 4 --id") && why.contains("--admit anyone"), "{why}");
    cluster.settled(&["1", "2", "3"]);
    let id = cluster.nodes[later].status().unwrap().node_id.unwrap().to_string();
    let address = cluster.nodes[later].peer.address();
    cluster.insist(&["member", "add", "4", "--id", &id, "--peer-addr", &address], &["is already a member"]);
    cluster.settled(&["1", "2", "3", "4"]);
    cluster.ready();
}

#[test]
fn a_removal_that_outlives_its_leader_has_an_unknown_outcome() {
    let mut cluster = Cluster::start_with(2, &["--request-timeout=3s"]);
    let leader = cluster.leader();
    let lost = cluster.other(leader);
    let id = cluster.nodes[lost].status().unwrap().node_id.unwrap();
    cluster.nodes[lost].kill();
    let request = format!("DELETE /v1/members/{id} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    let answer = exchange(&cluster.nodes[leader].client, request.as_bytes());
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let status: u16 = answer.split(' ').nth(1).unwrap().parse().unwrap();
    assert!(status >= 500, "{answer}");
    assert!(answer.contains("\"outcome\":\"unknown\""), "{answer}");
    // The true outcome shows once it is back: it was removed.
    cluster.nodes[lost].start();
    cluster.settled(&[&cluster.nodes[leader].name]);
}
