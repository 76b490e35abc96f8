//! What the metrics, the route and the command say across elections and restarts.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::time::Duration;

use kuberaft_chaos::RelayMode;
use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, Node, Process, Relayed, program, until};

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

fn record(node: &Node) -> Value {
    serde_json::from_str(&node.fetch("/v1/elections").1).unwrap()
}

/// Returns the series that the manual promises for a record.
fn as_metrics(record: &Value) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for (cause, count) in record["totals"].as_object().unwrap() {
        lines.insert(format!("kuberaft_cluster_elections_total{{cause=\"{cause}\"}} {count}"));
    }
    for row in record["elections"].as_array().unwrap() {
        let from = row["from"].as_str().unwrap_or_default();
        let labels =
            format!("cause={},from=\"{from}\",term=\"{}\",to={}", row["cause"], row["term"], row["to"]);
        for (name, field) in [("timestamp", "time_ms"), ("leaderless", "leaderless_ms")] {
            let seconds = row[field].as_u64().map(|ms| Duration::from_millis(ms).as_secs_f64());
            lines.extend(
                seconds.map(|seconds| format!("kuberaft_election_{name}_seconds{{{labels}}} {seconds}")),
            );
        }
    }
    lines
}

/// Returns the term, the two leaders and the cause of each row of the command's table.
fn rows(table: &str) -> Vec<String> {
    let row = |line: &str| line.split_whitespace().skip(3).take(4).collect::<Vec<_>>().join(" ");
    table.lines().skip(1).map(row).collect()
}

fn watch(cluster: &Cluster, endpoints: &[String], format: &str) -> (Process, impl Fn() -> String + use<>) {
    let path = cluster.directory.path().join(format);
    let mut command = program(&[], cluster.directory.path());
    command.args(["elections", "--watch", "-o", format, "--endpoints", &endpoints.join(",")]);
    (Process::start(command.stdout(File::create(&path).unwrap())), move || fs::read_to_string(&path).unwrap())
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
    let (mut table_watch, watched_table) = watch(&cluster, &cluster.addresses(), "text");
    let (_json_watch, watched_json) = watch(&cluster, &cluster.addresses(), "json");
    let mut expected_rows = Vec::new();
    for (cause, strike, heal) in faults {
        let old = cluster.leader();
        strike(&mut cluster.nodes[old]);
        let new = cluster.leader();
        let term = cluster.nodes[new].status().unwrap().term;
        heal(&mut cluster.nodes[old]);
        cluster.ready();
        let labels = format!("cause=\"{cause}\",from=\"{}\",term=\"{term}\",to=\"{}\"", old + 1, new + 1);
        known = agreed(&cluster, &format!("leaderless_seconds{{{labels}}}"));
        expected_rows.push(format!("{term} {} {} {}", old + 1, new + 1, cause.replace('_', "-")));
    }
    let stored = record(&cluster.nodes[0]);
    assert_eq!(as_metrics(&stored), known);
    let printed = |arguments: &[&str]| String::from_utf8(cluster.command(arguments).stdout).unwrap();
    assert_eq!(serde_json::from_str::<Value>(&printed(&["elections", "-o", "json"])).unwrap(), stored);
    let table = printed(&["elections"]);
    assert!(expected_rows.iter().all(|row| rows(&table).contains(row)), "{expected_rows:?} in\n{table}");
    until("the watch has printed the same table", || (watched_table() == table).then_some(()));
    until("the other watch has printed the same elections", || {
        let lines: Option<Vec<Value>> = watched_json().lines().map(|line| line.parse().ok()).collect();
        (Value::from(lines?) == stored["elections"]).then_some(())
    });
    table_watch.signal(Signal::INT);
    assert!(until("the watch ends", || table_watch.has_ended()).success());
    cluster.nodes.iter_mut().for_each(Node::stop);

    // Alone, it cannot know how far the cluster is.
    let node = &mut cluster.nodes[0];
    node.start();
    node.gives_reason("no leader is known");
    assert_eq!(elections(node), BTreeSet::new());
    // Stopping the members may have added a hand-over.
    let list = |record: &Value| record["elections"].as_array().unwrap().clone();
    let alone = until("it serves what it has stored", || {
        Some(record(node)).filter(|alone| list(alone).starts_with(&list(&stored)))
    });
    assert_eq!(alone["pending"], true);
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

#[test]
fn the_events_blame_no_timeout_for_a_crash() {
    let mut cluster = Cluster::start_with(3, &["--election-timeout=2s"]);
    let old = cluster.leader();
    cluster.nodes[old].kill();
    let log = cluster.nodes[cluster.leader()].log();
    let last_attempt = log.lines().rfind(|line| line.contains("pre_candidate")).unwrap();
    assert!(last_attempt.contains("the leader crashed"), "{log}");
}

#[test]
fn the_command_leaves_a_member_that_is_cut_off_for_one_that_knows_the_election() {
    let relayed = Relayed::start(Duration::ZERO, &[]);
    let cluster = &relayed.cluster;
    let old = cluster.leader();
    let endpoints = [old, cluster.other(old)].map(|at| cluster.nodes[at].client.address());
    let term = cluster.nodes[old].status().unwrap().term;
    let (_watch, watched) = watch(cluster, &endpoints, "json");
    for other in (0..3).filter(|other| *other != old) {
        relayed.set(old, other, RelayMode::Silent);
        relayed.set(other, old, RelayMode::Silent);
    }
    until("the watch prints the election", || {
        let last: Value = watched().lines().last()?.parse().ok()?;
        (last["term"].as_u64() > Some(term.0)).then_some(())
    });
}
