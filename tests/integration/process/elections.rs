//! What the metrics say across elections and restarts.

use std::collections::BTreeSet;

use crate::harness::{Cluster, Node, until};

fn elections(node: &Node) -> BTreeSet<String> {
    let is_wanted = |line: &&str| {
        line.starts_with("kuberaft_election_") || line.starts_with("kuberaft_cluster_elections")
    };
    node.fetch("/metrics").1.lines().filter(is_wanted).map(str::to_owned).collect()
}

/// Waits until all members report the same elections, of which one has these labels.
fn agreed(cluster: &Cluster, labels: &str) -> BTreeSet<String> {
    until(format!("all report an election with {labels}"), || {
        let first = elections(&cluster.nodes[0]);
        let has_it = first.iter().any(|line| line.contains(labels));
        (has_it && cluster.nodes.iter().all(|node| elections(node) == first)).then_some(first)
    })
}

#[test]
fn all_members_know_each_election_and_its_cause_also_after_all_have_restarted() {
    type Step = fn(&mut Node);
    let mut cluster = Cluster::start_with(3, &["--election-timeout=2s"]);
    let mut known = agreed(&cluster, "timestamp_seconds{cause=\"start\",from=\"\"");
    let faults: [(&str, Step, Step); 3] = [
        ("hand_over", Node::stop, Node::start),
        ("crash", Node::kill, Node::start),
        ("timeout", Node::pause, Node::go_on),
    ];
    for (cause, strike, heal) in faults {
        let old = cluster.leader();
        strike(&mut cluster.nodes[old]);
        let new = cluster.leader();
        let term = cluster.nodes[new].status().unwrap().term;
        heal(&mut cluster.nodes[old]);
        cluster.ready();
        let labels = format!("cause=\"{cause}\",from=\"{}\",term=\"{term}\",to=\"{}\"", old + 1, new + 1);
        known = agreed(&cluster, &format!("leaderless_seconds{{{labels}}}"));
    }
    cluster.nodes.iter_mut().for_each(Node::stop);

    // Alone, it cannot know how far the cluster is.
    let node = &mut cluster.nodes[0];
    node.start();
    node.gives_reason("no leader is known");
    assert_eq!(elections(node), BTreeSet::new());
    for name in
        ["kuberaft_raft_commit_index", "etcd_server_proposals_applied_total", "kuberaft_rollback_possible"]
    {
        assert_eq!(node.metric::<u64>(name), None, "{name}");
    }
    assert_eq!(node.metric("kuberaft_raft_has_leader"), Some(0));

    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.ready();
    known.retain(|line| line.starts_with("kuberaft_election_"));
    assert!(agreed(&cluster, "total{cause=\"start\"} 2").is_superset(&known));
}

#[test]
fn a_node_without_a_cluster_reports_no_state() {
    let mut cluster = Cluster::prepare(3, &[]);
    let node = &mut cluster.nodes[0];
    node.start();
    until("it responds", || node.status());
    for name in
        ["raft_term", "raft_voters", "kv_keys", "kv_quota_bytes", "storage_free_bytes", "auth_enabled"]
    {
        assert_eq!(node.metric::<u64>(&format!("kuberaft_{name}")), None, "{name}");
    }
}
