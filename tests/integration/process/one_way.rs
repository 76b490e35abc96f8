//! A network that lets messages pass in one direction only, between real nodes: what a node says that hears its leader
//! and is not heard by it, and what it does with requests. And links that are slow.

use std::time::{Duration, Instant};

use kuberaft_chaos::RelayMode;
use kuberaft_client::client::{ClientError, Consistency, Problem, WriteOutcome};

use crate::harness::{Relayed, until};

/// Sooner than the requests' own deadline, by far, and later than a busy machine takes to find out.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

fn start(delay: Duration) -> Relayed {
    Relayed::start(delay, &[&format!("--request-timeout={}s", REQUEST_TIMEOUT.as_secs())])
}

fn refusal<T: std::fmt::Debug>(answer: Result<T, ClientError>) -> Problem {
    match answer {
        Err(ClientError::Problem(problem)) => problem,
        other => panic!("a problem should be answered, not {other:?}"),
    }
}

fn check_unheard(mode: RelayMode) {
    let mut relayed = start(Duration::ZERO);
    let leader = relayed.cluster.leader();
    let follower = relayed.cluster.other(leader);
    relayed.cluster.nodes[follower].put("kept", "before").unwrap();
    relayed.set(follower, leader, mode);
    let node = &relayed.cluster.nodes[follower];
    let reason = node.gives_reason("the leader does not hear from this node");
    let (status, reasons) = node.fetch("/readyz");
    assert_eq!((status, reasons.trim()), (503, &reason[..]));
    assert!(node.status().unwrap().leader.is_some(), "it still hears its leader");
    let started = Instant::now();
    for problem in
        [refusal(node.put("other", "written")), refusal(node.get("kept", Consistency::Linearizable))]
    {
        assert_eq!((problem.status, &problem.code[..]), (503, "no_leader"), "{problem}");
        assert_eq!(problem.outcome, Some(WriteOutcome::NotApplied), "{problem}");
    }
    assert!(started.elapsed() < REQUEST_TIMEOUT, "refused only at the deadline");
    let leads = &relayed.cluster.nodes[leader];
    leads.put("kept", "meanwhile").unwrap();
    assert!(leads.get("other", Consistency::Linearizable).unwrap().is_none());
    let stale = || node.get("kept", Consistency::Stale).unwrap().filter(|found| found.value == "meanwhile");
    until("the follower still applies what the leader sends", stale);
    relayed.set(follower, leader, RelayMode::Open);
    relayed.cluster.nodes[follower].ready();
    relayed.cluster.nodes[follower].put("other", "written").unwrap();
}

#[test]
fn a_follower_that_cannot_open_a_stream_to_its_leader_is_not_ready_and_refuses_at_once() {
    check_unheard(RelayMode::Refused);
}

#[test]
fn a_follower_behind_a_one_way_firewall_is_not_ready_and_refuses_at_once() {
    check_unheard(RelayMode::Silent);
}

/// 150 ms each way, with the timing that is the default.
#[test]
fn a_cluster_on_slow_links_serves_at_every_node() {
    let relayed = start(Duration::from_millis(150));
    for node in &relayed.cluster.nodes {
        until("a write", || node.put("k", node.name.clone()).ok());
        let found = until("a read", || node.get("k", Consistency::Linearizable).ok());
        assert_eq!(found.unwrap().value, node.name);
    }
    let leader = &relayed.cluster.nodes[relayed.cluster.leader()];
    let timeout: f64 = leader.metric("kuberaft_raft_election_timeout_seconds").unwrap();
    assert!(timeout > 0.5, "twice the round trip: {timeout}");
}
