//! A member that needs a snapshot over a slow link gets one, however much is written meanwhile.

use std::time::Duration;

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
