//! Seeds with damage, and the bugs that they must find.

use super::*;

fn plan(seed: u64) -> RunPlan {
    RunPlan { time: Duration::from_secs(1), nodes: RunPlan::nodes_of(seed), ..crate::tests::plan(seed) }
}

#[test]
fn fixed_seeds_heal_with_every_kind_of_repair() {
    let mut missing = RepairKind::ALL.map(RepairKind::as_str).to_vec();
    missing.extend([
        "log at a start",
        "wait for a value",
        "cut replay",
        "wrong value",
        "damaged majority",
        "start without state",
    ]);
    for seed in 0..200 {
        // Any change to the protocol changes which seeds meet the rarest kinds.
        if seed >= 24 && missing.is_empty() {
            break;
        }
        let (outcome, counts) = run_damage(&plan(seed), false);
        assert_eq!(outcome.failure, None, "seed {seed}");
        missing.retain(|what| counts.get(what).is_none_or(|count| *count == 0));
    }
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn a_seed_with_damage_repeats_itself() {
    assert_eq!(run_damage(&plan(1), false).0.hash, run_damage(&plan(1), true).0.hash);
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_of_the_repairs_are_caught() {
    for (bug, rule) in [
        (Plant::UnverifiedPeerValue, "whole transactions"),
        (Plant::VoteAfterLostLog, "a restart loses nothing"),
        (Plant::SetAsideBeforeRemoval, "a voter keeps its data"),
    ] {
        let plans = (0..200).map(|seed| RunPlan { planted: kuberaft_plant::Planted::new(bug), ..plan(seed) });
        let mut failures = plans.filter_map(|plan| crate::run::run(&plan, false).failure);
        assert!(failures.any(|failure| failure.rule == rule), "{bug:?}");
    }
}
