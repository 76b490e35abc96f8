//! Seeds with a sick member, and the hour in which no leader is better than the last.

use super::*;
use crate::run::run_phases;
use crate::tests::plan;

#[test]
fn fixed_seeds_bear_a_sick_member() {
    for seed in 0..12 {
        let plan = RunPlan { time: Duration::from_secs(2), ..plan(seed) };
        assert_eq!(run_sick(&plan, false).failure, None, "seed {seed}");
    }
}

/// With its disk's occasional slow flushes, the leader would have one of 77 ms, 11 s after its illness.
#[test]
fn no_new_delay_falls_into_the_time_for_recovery() {
    let plan = RunPlan { time: Duration::from_mins(1), ..plan(343_236_550) };
    assert_eq!(run_sick(&plan, false).failure, None);
}

#[test]
fn an_hour_in_which_whoever_leads_is_slow_has_three_transfers_and_nobody_unready() {
    let phase = SickPhase {
        outbreak: Outbreak::WhoeverLeads(Illness::SlowCpu { period_ms: 150 }),
        length: Duration::from_hours(1),
        write_interval: Duration::from_secs(1),
    };
    let plan = RunPlan { time: Duration::ZERO, mix: Some(Mix::Usual), ..plan(1) };
    let outcome = run_phases(&plan, Setup::calm(1, 3), Some(phase), false);
    assert_eq!(outcome.failure, None);
    assert!(outcome.elections > 3, "the leaders were slow enough to hand over");
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_of_the_hand_over_are_caught() {
    use crate::run::run;

    for (bug, rule) in
        [(Plant::HandOverToSick, "a successor is well"), (Plant::TransfersWithoutPause, "few transfers")]
    {
        let mut plans =
            (0..2_000).map(|seed| RunPlan { planted: kuberaft_plant::Planted::new(bug), ..plan(seed) });
        let failure = plans.find_map(|plan| run(&plan, false).failure);
        assert_eq!(failure.as_ref().map(|failure| &*failure.rule), Some(rule), "{bug:?}: {failure:?}");
    }
}
