//! A few seeds; `kuberaft sim --follow` runs many.

use std::collections::BTreeSet;

use kuberaft_plant::Planted;

use super::*;
use crate::lies::WireCodec;

fn plan(seed: u64) -> RunPlan {
    RunPlan {
        seed,
        nodes: 3,
        time: Duration::from_secs(20),
        clients: None,
        mix: None,
        wire: WireCodec::default(),
        without: BTreeSet::new(),
        planted: Planted::NONE,
    }
}

#[test]
fn promotions_lose_nothing_under_faults() {
    for seed in 0..200 {
        assert_eq!(run_follow(&plan(seed), false).failure, None, "seed {seed}");
    }
    assert_eq!(run_follow(&plan(3), false).hash, run_follow(&plan(3), true).hash);
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_in_the_follower_are_caught() {
    for (bug, rule) in [
        (FollowBug::PromotesBeforeDrain, "a promotion loses no write"),
        (FollowBug::ForgetsKeylessLeases, "a promotion keeps all leases"),
        (FollowBug::ReadsWithoutBarrier, "linearizable"),
    ] {
        let breaks = |seed| {
            run_with(&plan(seed), Some(bug), false).failure.is_some_and(|failure| failure.rule == rule)
        };
        assert!((0..200).any(breaks), "{bug:?} is not caught");
    }
}
