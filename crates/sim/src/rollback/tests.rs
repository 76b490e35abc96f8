//! Earlier copies by script, and in random runs.

use std::collections::BTreeSet;

use kuberaft_plant::Planted;

use super::*;
use crate::lies::WireCodec;
use crate::run::{RunPlan, has_rollbacks, run};
use crate::setup::Setup;
use crate::trace::Happening;

fn run_for(cluster: &mut Cluster, micros: u64) {
    cluster.run_to(Instant(cluster.now().0 + micros));
}

fn elect(cluster: &mut Cluster, node: usize) {
    for _ in 0..20 {
        cluster.time_out(node);
        run_for(cluster, 700_000);
        if cluster.leader() == Some(node) {
            return;
        }
    }
}

/// Three nodes that elect only whom the test says. Node 0 leads, and there is a copy of node 2's disk.
fn copied(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(Setup::calm(seed, 3));
    cluster.rollbacks.is_on = true;
    (0..3).for_each(|node| cluster.hold_elections(node, true));
    run_for(&mut cluster, 100_000);
    elect(&mut cluster, 0);
    cluster.copy_disk(2);
    cluster.restart(2);
    run_for(&mut cluster, 100_000);
    cluster
}

fn restart(cluster: &mut Cluster, node: usize) {
    cluster.crash(node, Crash::Killed, "restarts");
    cluster.restart(node);
    run_for(cluster, 100_000);
}

/// Starts a node that went back, as if none of the others had responded to its questions.
fn start_unasked(cluster: &mut Cluster, node: usize) {
    let open = cluster.rollbacks.open.take();
    cluster.rollbacks.is_on = false;
    cluster.restart(node);
    cluster.rollbacks.is_on = true;
    cluster.rollbacks.open = open;
}

/// Only node 0 has a committed write, and has forgotten who else had it. Node 1 runs for leader while node 0 is down.
fn elect_without_the_write(seed: u64, asks: bool) -> Cluster {
    let mut cluster = copied(seed);
    cluster.crash(1, Crash::Killed, "misses the writes");
    for key in ["kept", "later"] {
        cluster.put(0, key, "v");
        run_for(&mut cluster, 200_000);
    }
    cluster.put_back(2);
    restart(&mut cluster, 0);
    if asks {
        // Node 0's log does not say yet that its last entry is committed, so the rule of the random runs would wait.
        cluster.rollbacks.open = None;
        cluster.restart(2);
    } else {
        start_unasked(&mut cluster, 2);
    }
    cluster.crash(0, Crash::Killed, "goes down");
    cluster.restart(1);
    elect(&mut cluster, 1);
    cluster
}

#[test]
fn a_node_that_went_back_elects_nobody_who_lacks_a_committed_write() {
    for seed in 0..5 {
        let careless = elect_without_the_write(seed, false);
        assert_eq!(careless.violation().map(|found| found.broken.rule), Some("leader completeness"));

        let mut cluster = elect_without_the_write(seed, true);
        assert_eq!((cluster.leader(), cluster.violation()), (None, None));
        cluster.invariants.let_in(2);
        cluster.restart(0);
        elect(&mut cluster, 0);
        assert_eq!(cluster.violation(), None);
        assert!((0..3).all(|node| cluster.value(node, b"kept").is_some()), "{}", cluster.summary());
    }
}

#[test]
fn a_node_that_went_back_past_an_election_stops_whether_or_not_it_could_ask() {
    for asks in [true, false] {
        let mut cluster = copied(1);
        restart(&mut cluster, 0);
        elect(&mut cluster, 1);
        cluster.put(1, "key", "v");
        run_for(&mut cluster, 200_000);
        cluster.put_back(2);
        if asks {
            cluster.restart(2);
        } else {
            start_unasked(&mut cluster, 2);
        }
        run_for(&mut cluster, 1_000_000);
        assert_eq!(cluster.violation(), None);
        assert!(cluster.is_lost(2) && !cluster.is_running(2), "{}", cluster.summary());
    }
}

#[test]
fn random_runs_reach_both_outcomes_and_break_no_rule() {
    let plan = |seed| RunPlan {
        seed,
        nodes: RunPlan::nodes_of(seed),
        time: Duration::from_secs(10),
        clients: None,
        mix: None,
        wire: WireCodec::default(),
        without: BTreeSet::new(),
        planted: Planted::NONE,
    };
    let mut seen = BTreeSet::new();
    // In seed 2023, a bit flips on the disk that went back.
    for plan in (1000..).map(plan).filter(has_rollbacks).take(40).chain([plan(2023)]) {
        let outcome = run(&plan, true);
        assert_eq!(outcome.failure, None, "seed {}", plan.seed);
        for (_, happening) in outcome.happenings {
            let Happening::Fault { what } = happening else { continue };
            seen.extend(
                ["stays out: WentBack", "went back, and starts"].into_iter().filter(|it| what.contains(it)),
            );
        }
    }
    assert_eq!(seen.len(), 2, "only seen: {seen:?}");
}
