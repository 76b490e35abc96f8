//! A member that needs a snapshot over a slow link gets one, however much is written meanwhile.

use std::num::NonZeroU32;
use std::time::Duration;

use kuberaft_chaos::RelaySpeed;
use serde_json::Value;

use super::snapshots::agree;
use crate::harness::{Load, Plan, Relayed, noise, until};

#[test]
fn the_log_is_kept_for_a_transfer_that_makes_progress() {
    // During the transfer, many times as many entries are written as are kept for a member that makes no progress.
    let flags = ["--trailing-entries=5", "--transfer-log-entries-max=5", "--checkpoint-interval=20ms"];
    let Relayed { cluster, .. } = &mut Relayed::start(Duration::from_millis(10), &flags);
    let leader = cluster.leader();
    let away = cluster.other(leader);
    cluster.nodes[away].kill();
    for number in 0..24 {
        until("the write is taken", || {
            cluster.nodes[leader].put(&format!("large-{number}"), noise(number, 1 << 20)).ok()
        });
    }
    let addresses = vec![cluster.nodes[leader].client.address()];
    let load = Load::start(&Plan { addresses, clients: 16, value_bytes: 64 });
    load.progress(300);

    // Before the transfer, so that an election during it is noticed.
    let term = cluster.nodes[leader].status().unwrap().term;
    cluster.nodes[away].start();
    until("it listens", || cluster.nodes[away].status());
    let received = || cluster.nodes[away].metric::<u64>("kuberaft_raft_snapshots_received_total");
    until("a snapshot has arrived", || received().filter(|count| *count > 0));
    let goal = cluster.nodes[leader].status().unwrap().commit_index;
    until("it has caught up", || cluster.nodes[away].status().filter(|status| status.applied_index >= goal));
    let count = received();
    load.stop().check(&cluster.nodes);
    // A new leader has not kept the log, and may have to send another one.
    assert!(
        count == Some(1) || agree(cluster).term > term,
        "{count:?} snapshots in term {term}: {}",
        cluster.nodes[leader].log()
    );
}

#[test]
fn a_member_that_receives_a_snapshot_adds_no_failure_tolerance() {
    const TOLERANCE: &str = "kuberaft_raft_failure_tolerance";
    // The transfer would take two minutes, so it outlasts the test.
    let slow = RelaySpeed { delay: Duration::ZERO, bytes_per_second: NonZeroU32::new(200_000) };
    let flags = ["--trailing-entries=5", "--checkpoint-interval=20ms", "--election-timeout=2s"];
    let Relayed { cluster, .. } =
        &mut Relayed::start_with([RelaySpeed::default(), RelaySpeed::default(), slow], &flags);
    until("all three count", || {
        cluster.nodes[cluster.leader()].metric::<u64>(TOLERANCE).filter(|spare| *spare == 1)
    });
    cluster.nodes[2].stop();
    let leader = cluster.leader();
    // A leader keeps its log for a member that it has heard within an election timeout, and no snapshot would be sent.
    until("the leader loses it", || {
        cluster.nodes[leader].log().contains("peer does not respond").then_some(())
    });
    for number in 0..24 {
        until("the write is taken", || {
            cluster.nodes[leader].put(&format!("large-{number}"), noise(number, 1 << 20)).ok()
        });
    }
    until("a checkpoint", || cluster.nodes[leader].status().filter(|status| status.snapshot_index.0 >= 24));
    cluster.nodes[2].start();
    until("the transfer begins", || cluster.nodes[2].log().contains("receiving a snapshot").then_some(()));
    let health = until("the leader hears it", || {
        let status: Value = cluster.nodes[leader].fetch("/v1/status").1.parse().unwrap();
        let summary = status["health"]["summary"].as_str()?;
        summary.contains("3 of 3 voters are responding, but only 2").then(|| status["health"].clone())
    });
    assert_eq!(health["failure_tolerance"], 0);
    assert_eq!(cluster.nodes[leader].metric(TOLERANCE), Some(0));
}
