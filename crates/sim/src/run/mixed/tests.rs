//! Seeds of the mixed phase, the cases that it was made for, and the old rules that it must find.

use kuberaft_raft::internal::ReserveLeft;

use super::conditions::Trouble;
use super::*;
use crate::health::Illness;
use crate::state::Failing;

fn plan(seed: u64) -> RunPlan {
    RunPlan { time: Duration::from_secs(1), nodes: RunPlan::nodes_of(seed), ..crate::tests::plan(seed) }
}

/// Runs three members, of which 0 leads at first, and returns how often each thing has happened. Each blow has its second.
fn bear(blows: &[(u64, Blow)]) -> RepairCounts {
    bear_in(1..4, blows)
}

fn bear_in(seeds: std::ops::Range<u64>, blows: &[(u64, Blow)]) -> RepairCounts {
    let mut all = RepairCounts::new();
    for seed in seeds {
        let script = |_: &mut Random, nodes, leader| {
            let turned = |blow| {
                if let Blow::At(node, trouble) = blow {
                    Blow::At((node + leader) % nodes, trouble)
                } else {
                    blow
                }
            };
            blows.iter().map(|(second, blow)| (Duration::from_secs(*second), turned(*blow))).collect()
        };
        let plan = RunPlan { nodes: 3, ..plan(seed) };
        let (outcome, counts) = run_with_repairs(&plan, false, |runner| runner.must_do_no_harm(script));
        assert_eq!(outcome.failure, None, "seed {seed}");
        counts
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .for_each(|(what, count)| *all.entry(what).or_default() += count);
    }
    all
}

#[test]
fn followers_that_need_a_compacted_value_keep_voting_and_get_the_leaders_state() {
    let counts = bear(&[
        (0, Blow::At(1, Trouble::ReplayedValue)),
        (0, Blow::At(2, Trouble::ReplayedValue)),
        (0, Blow::Overwrite),
    ]);
    assert_eq!((counts.get("snapshot"), counts.get("exit")), (Some(&6), None), "{counts:?}");
}

#[test]
fn a_member_that_the_quorum_needs_keeps_acknowledging_while_it_is_repaired() {
    let counts = bear(&[
        (0, Blow::At(1, Trouble::Down)),
        (1, Blow::At(2, Trouble::ReplayedValue)),
        (1, Blow::Overwrite),
    ]);
    assert_eq!((counts.get("snapshot"), counts.get("exit")), (Some(&3), None), "{counts:?}");
    let counts = bear(&[(0, Blow::At(1, Trouble::Down)), (1, Blow::At(2, Trouble::State))]);
    assert_eq!(counts.get("start without state"), Some(&3), "{counts:?}");
}

#[test]
fn a_member_makes_room_only_after_the_leader_has_fetched_its_last_copy() {
    let damage = Trouble::ColdValues { is_known: false };
    let blows = [(0, Blow::At(2, Trouble::Cramped)), (1, Blow::At(0, damage)), (1, Blow::At(1, damage))];
    // Only some seeds keep so little of the log that the member needs a snapshot.
    let counts = bear_in(1..11, &blows);
    assert!(counts.contains_key("state deleted") && !counts.contains_key("value lost"), "{counts:?}");
}

#[test]
fn some_member_serves_while_one_log_and_two_reads_hang() {
    for stalled in [0, 1] {
        let trouble =
            |node| if node == stalled { Trouble::Ill(Illness::StalledLog) } else { Trouble::HungRead };
        bear(&[0, 1, 2].map(|node| (0, Blow::At(node, trouble(node)))));
    }
}

#[test]
fn a_leader_is_elected_although_the_quorum_needs_a_disk_whose_flushes_outlast_the_election_timeout() {
    let slow = Trouble::Ill(Illness::SlowDisk { flush_ms: 700 });
    bear_in(1..7, &[(0, Blow::At(0, Trouble::Ill(Illness::StalledLog))), (1, Blow::At(1, slow))]);
}

#[test]
fn a_copy_leaves_a_restarting_member_alone_and_a_moved_disk_becomes_a_voter() {
    let counts = bear(&[(0, Blow::At(1, Trouble::Copied)), (1, Blow::At(1, Trouble::Away(8)))]);
    assert!(!counts.contains_key("replacement"), "{counts:?}");
    let counts = bear(&[(0, Blow::At(1, Trouble::Down)), (1, Blow::At(1, Trouble::Copied))]);
    assert_eq!(counts.get("moved disk"), Some(&3), "{counts:?}");
}

#[test]
fn long_lists_and_equally_slow_checkpoints_are_no_sickness() {
    bear(&[
        (0, Blow::At(0, Trouble::LongList)),
        (10, Blow::Everywhere(Illness::SlowCheckpoints { takes_ms: 4_000 })),
    ]);
}

#[test]
fn a_lease_outlasts_a_pause_of_all_members() {
    assert_eq!(bear(&[(0, Blow::Grant)]).get("paused lease"), Some(&3));
}

#[test]
fn a_failed_disk_ends_only_a_member_that_the_others_can_spare() {
    let failure = (1, Blow::At(2, Trouble::ReadErrors { in_new_files: true }));
    assert!(bear(&[failure]).contains_key("exit"));
    // The oracle demands service, for which this member's log is needed.
    bear(&[(0, Blow::At(1, Trouble::Down)), failure]);
}

#[test]
fn states_that_no_member_could_read_at_its_start_are_used_once_the_errors_end() {
    let errors = Trouble::ReadErrors { in_new_files: false };
    let blows = [0, 1, 2].map(|node| [(0, Blow::At(node, Trouble::Away(2))), (1, Blow::At(node, errors))]);
    let counts = bear(blows.as_flattened());
    assert!(counts.contains_key("state read again") && !counts.contains_key("states lost"), "{counts:?}");
}

#[test]
fn voters_without_a_state_promote_the_learner_that_has_one() {
    let counts = bear(&[
        (0, Blow::At(1, Trouble::Log)),
        (3, Blow::At(0, Trouble::State)),
        (3, Blow::At(2, Trouble::State)),
    ]);
    assert!(counts.contains_key("replacement") && !counts.contains_key("states lost"), "{counts:?}");
}

#[test]
fn the_only_state_is_brought_up_to_date_by_the_member_whose_log_reaches_back_to_it() {
    // Without checkpoints, member 1 keeps the entries that member 2 misses. Member 0 drops them. It also stays up for a moment longer,
    // so it has the latest entries, and wins the next election.
    let blows = [
        (0, Blow::At(1, Trouble::Ill(Illness::StalledCheckpoint))),
        (1, Blow::At(2, Trouble::Away(25))),
        (20, Blow::At(1, Trouble::Away(3))),
        (21, Blow::At(0, Trouble::State)),
        (21, Blow::At(1, Trouble::State)),
    ];
    // Only some seeds keep so little of the log.
    let counts = bear_in(1..11, &blows);
    assert!(
        counts.contains_key("successor without state") && !counts.contains_key("states lost"),
        "{counts:?}"
    );
}

#[test]
fn states_are_read_again_although_another_member_has_one_that_is_too_old() {
    let errors = Trouble::Errors(Failing::StateReads, 12);
    let counts = bear_in(
        1..7,
        &[(0, Blow::At(2, Trouble::Away(16))), (15, Blow::At(0, errors)), (15, Blow::At(1, errors))],
    );
    assert!(counts.contains_key("state read again") && !counts.contains_key("states lost"), "{counts:?}");
}

#[test]
fn a_lagging_member_catches_up_once_the_disks_of_both_others_work_again() {
    let errors = Trouble::Errors(Failing::StateWrites, 60);
    for trouble in [errors, Trouble::Ill(Illness::StalledReads), Trouble::Ill(Illness::StalledCheckpoint)] {
        let blows =
            [(0, Blow::At(2, Trouble::Away(12))), (5, Blow::At(0, trouble)), (5, Blow::At(1, trouble))];
        // Only some seeds keep so little of the log that the member needs a snapshot.
        bear_in(1..7, &blows);
    }
}

#[test]
fn a_needed_voter_outlasts_failed_checkpoints_and_snapshots_across_a_restart() {
    for later in [Trouble::Away(1), Trouble::State] {
        let errors = Trouble::Errors(Failing::StateWrites, 15);
        let counts =
            bear(&[(0, Blow::At(1, Trouble::Down)), (4, Blow::At(2, errors)), (12, Blow::At(2, later))]);
        assert_eq!((counts.get("start without state"), counts.get("exit")), (Some(&3), None), "{counts:?}");
    }
}

#[test]
fn deletes_work_with_a_low_follower_that_has_long_missed_writes_and_with_thin_reserves_everywhere() {
    bear(&[(0, Blow::At(2, Trouble::LowDisk(ReserveLeft::Ample))), (20, Blow::At(1, Trouble::Down))]);
    let thin = Trouble::LowDisk(ReserveLeft::Thin);
    bear(&[(0, Blow::At(1, thin)), (0, Blow::At(2, thin)), (2, Blow::At(0, thin))]);
}

#[test]
fn a_leader_whose_disk_is_low_between_two_ticks_may_drop_a_followers_entries() {
    let spent = Trouble::LowDisk(ReserveLeft::Spent);
    let leaders = [(7, Blow::At(0, spent)), (7, Blow::At(0, Trouble::Roomy))];
    let followers = [(0, Blow::At(1, spent)), (7, Blow::At(2, spent))];
    bear(&[leaders, followers].concat());
}

#[test]
fn the_only_member_with_a_state_leads_despite_its_low_disk() {
    let low = Trouble::LowDisk(ReserveLeft::Thin);
    let counts =
        bear(&[(0, Blow::At(0, Trouble::State)), (0, Blow::At(1, Trouble::State)), (0, Blow::At(2, low))]);
    assert_eq!(counts.get("snapshot"), Some(&6), "{counts:?}");
}

#[test]
fn a_member_whose_log_has_filled_its_disk_returns() {
    bear(&[(0, Blow::At(2, Trouble::SmallDisk))]);
}

#[test]
fn a_member_without_a_state_drops_the_log_that_takes_the_room_for_its_snapshot() {
    let counts = bear(&[(0, Blow::At(2, Trouble::SmallDiskAndState))]);
    assert!(counts.get("log dropped") >= Some(&3), "{counts:?}");
    assert!(counts.contains_key("crash after a dropped log"), "{counts:?}");
}

#[test]
fn a_member_without_a_state_keeps_its_log_until_the_member_that_has_missed_it_is_back() {
    let counts = bear(&[(0, Blow::At(2, Trouble::SmallDiskAndState)), (1, Blow::At(1, Trouble::Down))]);
    assert!(counts.contains_key("log dropped"), "{counts:?}");
}

/// Segments are deleted one at a time, so each crash leaves most of them. Each start must soon go on with the rest.
#[test]
fn a_member_without_a_state_is_repaired_in_time_although_it_crashes_whenever_it_drops_its_log() {
    // Its disk is slow enough. At ten seconds for each attempt, eight crashes would use up the time for a repair.
    const SEED: u64 = 1_819_746_537;
    let blows = [
        (0, Blow::InterruptedClearings(10)),
        (0, Blow::At(2, Trouble::SmallDiskAndState)),
        (1, Blow::At(1, Trouble::Down)),
    ];
    let counts = bear_in(SEED..SEED + 1, &blows);
    assert!(counts.get("crash after a dropped log") >= Some(&8), "{counts:?}");
}

#[test]
fn snapshots_that_cannot_be_read_stop_at_the_daily_limit_and_the_last_one_is_used_later() {
    let counts = bear(&[(0, Blow::At(2, Trouble::Errors(Failing::StateReads, 60)))]);
    assert_eq!((counts.get("start without state"), counts.get("snapshot")), (Some(&12), None), "{counts:?}");
}

#[test]
fn fixed_seeds_do_no_harm() {
    for seed in 0..16 {
        assert_eq!(run_mixed(&plan(seed), false).0.failure, None, "seed {seed}");
    }
    assert_eq!(run_mixed(&plan(1), false).0.hash, run_mixed(&plan(1), true).0.hash);
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_old_rules_are_caught() {
    for (bug, rule) in PLANTS {
        let plans =
            (0..2_000).map(|seed| RunPlan { planted: kuberaft_plant::Planted::new(bug), ..plan(seed) });
        let mut failures = plans.filter_map(|plan| crate::run::run(&plan, false).failure);
        assert!(failures.any(|failure| failure.rule == rule), "{bug:?}");
    }
}
