//! A few seeds; `kuberaft sim --archive` runs many.

use std::collections::BTreeSet;

use kuberaft_plant::Planted;

use super::*;
use crate::lies::WireCodec;

fn plan(seed: u64) -> RunPlan {
    RunPlan {
        seed,
        nodes: RunPlan::nodes_of(seed),
        time: Duration::from_secs(20),
        clients: None,
        mix: None,
        wire: WireCodec::default(),
        without: BTreeSet::new(),
        planted: Planted::NONE,
    }
}

#[test]
fn restores_are_exact_under_faults() {
    let mut restores = 0;
    for seed in 0..20 {
        let outcome = run_archive(&plan(seed), false);
        assert_eq!(outcome.failure, None, "seed {seed}");
        restores += outcome.operations;
    }
    assert!(restores > 500, "only {restores} restores have succeeded");
}

/// Writes are in flight during a heartbeat. When the archiver gets them, no member has the entry before them to compare.
#[test]
fn a_time_within_a_heartbeat_stays_restorable_when_a_gap_follows() {
    assert_eq!(run_archive(&plan(2451), false).failure, None);
}

/// A new leader inherits writes that are five seconds old. After a barrier before them, they would look like those of a wrong clock.
#[test]
fn no_barrier_passes_before_a_new_leader_has_committed() {
    assert_eq!(run_archive(&plan(2732), false).failure, None);
}

#[test]
fn a_seed_runs_the_same_way_twice() {
    assert_eq!(run_archive(&plan(3), false).hash, run_archive(&plan(3), true).hash);
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_in_the_archive_are_caught() {
    // A search from 0 takes minutes, so each begins at a seed that is known to work. If the random choices change, it is
    // only slower, and `--nocapture` shows the seeds to put here.
    let known: [u64; ArchiveBug::ALL.len()] = [5, 0, 0, 111, 2, 1, 202, 4];
    for (bug, first) in ArchiveBug::ALL.into_iter().zip(known) {
        let mut seeds = (first..500).chain(0..first);
        let caught = seeds.find(|seed| run_with(&plan(*seed), Some(bug), false).failure.is_some());
        let seed = caught.unwrap_or_else(|| panic!("{bug:?} is not caught"));
        assert_eq!(run_archive(&plan(seed), false).failure, None, "seed {seed} fails without {bug:?}, too");
    }
}
