//! Fixed seeds, and that a seed says it all.

use std::collections::BTreeSet;
use std::time::Duration;

use kuberaft_plant::Planted;
use kuberaft_raft::Observation;
use kuberaft_types::Instant;

use crate::clients::Ending;
use crate::cluster::Cluster;
use crate::faults::FaultKind;
use crate::lies::WireCodec;
use crate::run::{RunPlan, run, run_as};
use crate::setup::Setup;
use crate::trace::Happening;

pub(super) fn plan(seed: u64) -> RunPlan {
    let nodes = if seed.is_multiple_of(4) { 5 } else { 3 };
    RunPlan {
        seed,
        nodes,
        time: Duration::from_secs(10),
        clients: None,
        mix: None,
        wire: WireCodec::default(),
        without: BTreeSet::new(),
        planted: Planted::NONE,
    }
}

#[test]
fn fixed_seeds_break_no_rule() {
    for seed in 0..200 {
        let outcome = run(&plan(seed), false);
        assert_eq!(outcome.failure, None, "seed {seed}");
    }
}

/// All nodes lose power at 0.1 s, when the log of an emptied one was not ready yet.
#[test]
fn a_new_disk_is_ready_before_the_run_is_old_enough() {
    let outcome = run(&RunPlan { nodes: 3, ..plan(1_008_390) }, false);
    assert_eq!(outcome.failure, None);
}

/// One of five disks is gone. The leader sends a change to four voters, and crashes before it has written the entry.
#[test]
fn no_fault_takes_a_disk_that_a_configuration_in_a_message_needs() {
    let outcome = run(&RunPlan { nodes: 5, ..plan(54_002_508) }, false);
    assert_eq!(outcome.failure, None);
}

/// One of four voters has lost its disk. The administrator would replace another with a node whose disk went back.
#[test]
fn no_change_adds_a_lost_disk_that_a_majority_would_need() {
    let outcome = run(&RunPlan { nodes: 5, ..plan(41_116) }, false);
    assert_eq!(outcome.failure, None);
}

#[test]
fn a_seed_says_it_all() {
    for seed in [3, 4, 5] {
        let (once, again) = (run(&plan(seed), false), run(&plan(seed), true));
        assert_eq!((once.hash, once.events), (again.hash, again.events), "seed {seed}");
        assert_ne!(once.hash, run(&plan(seed + 10), false).hash);
    }
}

/// What `docs/guarantees.md` says of leases: with clocks further apart than the margin a read may be stale, and then
/// the checker finds it.
#[test]
fn leases_with_clocks_beyond_the_margin_give_stale_reads() {
    let is_stale = |seed| {
        let other = FaultKind::ALL.into_iter().map(|(kind, _)| kind).filter(|kind| *kind != FaultKind::Mute);
        let plan = RunPlan { without: other.collect(), ..plan(seed) };
        let mut setup = Setup::from_seed(seed, 3);
        (setup.raft.lease_reads, setup.raft.check_quorum, setup.wild_clocks) = (true, true, true);
        run_as(&plan, setup, false).failure.is_some_and(|failure| failure.rule == "linearizable")
    };
    assert!((0..500).any(is_stale));
}

/// A snapshot is refused or discarded for want of room, after a look at free space or by the disk itself. That stops no
/// node, and every rule holds.
#[test]
fn snapshots_that_find_no_room_are_refused_and_the_cluster_continues() {
    let mut seen = BTreeSet::new();
    for seed in 0..30 {
        let only = [FaultKind::DiskFull, FaultKind::Kill];
        let others = FaultKind::ALL.into_iter().map(|(kind, _)| kind).filter(|kind| !only.contains(kind));
        let plan = RunPlan { without: others.collect(), ..plan(seed) };
        let mut setup = Setup::from_seed(seed, 3);
        // The checks of a mix rely on its setup.
        plan.mix().shape(3, &mut setup);
        (setup.raft.trailing_entries, setup.raft.transfer_log_entries_max) = (0, 10);
        (setup.checkpoint_interval, setup.chunk_bytes) = (50_000, 1000);
        let outcome = run_as(&plan, setup, true);
        assert_eq!(outcome.failure, None, "seed {seed}");
        for (_, happening) in outcome.happenings {
            let Happening::Fault { what } = happening else { continue };
            let kinds = [("offer", "are needed"), ("chunk", "are needed"), ("chunk", "disk failed")];
            seen.extend(kinds.into_iter().filter(|(of, why)| {
                what.contains(&format!("refuses a snapshot's {of}: not enough disk space"))
                    && what.contains(why)
            }));
        }
    }
    assert_eq!(seen.len(), 3, "only seen: {seen:?}");
}

/// A cluster with a leader, a few writes, and no faults.
fn written(seed: u64, nodes: usize) -> Cluster {
    let mut cluster = Cluster::new(Setup::calm(seed, nodes));
    assert!(cluster.run_until(Instant(5_000_000), Cluster::is_led), "seed {seed}");
    let leader = cluster.leader().unwrap();
    for key in ["a", "b", "c"] {
        cluster.put(leader, key, key);
    }
    assert!(cluster.run_until(Instant(10_000_000), Cluster::is_settled), "seed {seed}");
    cluster
}

#[test]
fn a_replica_whose_state_differs_from_a_majority_halts_and_the_others_continue() {
    for seed in 0..40 {
        let nodes = if seed % 2 == 0 { 3 } else { 5 };
        let mut cluster = written(seed, nodes);
        let leader = cluster.leader().unwrap();
        // The leader and followers in turn. Each write brings the digest up to date.
        let spoiled = (leader + usize::try_from(seed / 2 % 3).unwrap()) % nodes;
        cluster.spoil_state(spoiled);
        cluster.put(leader, "d", "d");
        let limit = Instant(cluster.now().0 + 5_000_000);
        assert!(cluster.run_until(limit, |cluster| !cluster.is_running(spoiled)), "seed {seed}");
        assert!((0..nodes).all(|node| node == spoiled || cluster.is_running(node)), "seed {seed}");
        assert!(cluster.run_until(Instant(limit.0 + 5_000_000), Cluster::is_led), "seed {seed}");
        let leader = cluster.leader().unwrap();
        cluster.put(leader, "e", "e");
        let has_it =
            |cluster: &Cluster| (0..nodes).all(|node| node == spoiled || cluster.value(node, b"e").is_some());
        assert!(cluster.run_until(Instant(limit.0 + 10_000_000), has_it), "seed {seed}");
        assert_eq!(cluster.violation(), None, "seed {seed}");
    }
}

#[test]
fn without_a_majority_replicas_that_differ_report_it_and_continue() {
    let mut cluster = written(1, 2);
    cluster.trace.keep();
    cluster.spoil_state(1);
    let leader = cluster.leader().unwrap();
    cluster.put(leader, "d", "d");
    cluster.run_to(Instant(cluster.now().0 + 5_000_000));
    assert!(cluster.is_running(0) && cluster.is_running(1));
    let mut reporters = BTreeSet::new();
    for (_, happening) in cluster.trace.take() {
        if let Happening::Observed { node, observation: Observation::StateDiffers { .. } } = happening {
            reporters.insert(node);
        }
    }
    assert_eq!(reporters, BTreeSet::from([0, 1]));
}

/// The table of `docs/reference/capacity.md`: with 50 ms between members, a request takes one round trip at the leader and two at a
/// follower, whatever the number of members.
#[test]
fn a_request_between_regions_takes_one_or_two_round_trips() {
    for members in [3, 5, 7] {
        let mut setup = Setup::calm(1, members);
        setup.network.delay_least = 50_000;
        setup.level = Some(kuberaft_core::consensus::FEATURE_LEVEL);
        let mut cluster = Cluster::new(setup);
        cluster.run_to(Instant(20_000_000));
        let leader = cluster.leader().unwrap();
        for (node, round_trips) in [(leader, 1), ((leader + 1) % members, 2)] {
            for is_write in [true, false] {
                let begin = cluster.now().0;
                let token =
                    if is_write { cluster.put(node, "key", "value") } else { cluster.get(node, "key") };
                let took_ms = (1..1_000).find(|ms| {
                    cluster.run_to(Instant(begin + ms * 1_000));
                    matches!(cluster.clients.take_ending(token), Some(Ending::Answered(_)))
                });
                // A follower and its leader are a quorum of three.
                let round_trips = if members == 3 { 1 } else { round_trips };
                let expected = 100 * round_trips..100 * round_trips + 10;
                assert!(
                    expected.contains(&took_ms.unwrap()),
                    "{members} members, write {is_write}: {took_ms:?} ms"
                );
                cluster.run_to(Instant(begin + 1_000_000));
            }
        }
    }
}
