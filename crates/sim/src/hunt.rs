//! How many seeds it takes until a rule is broken.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::run::{RunFailure, RunPlan, run};

/// What a hunt came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hunt {
    /// Seeds up to the first that failed, this one included; all, if none did.
    pub seeds: u64,
    /// What went wrong in it.
    pub failure: Option<RunFailure>,
}

/// Runs at most `most` seeds from `start` on, `jobs` at once, until one fails. The answer does not depend on `jobs`.
#[must_use]
pub fn hunt(start: u64, most: u64, jobs: usize, plan: impl Fn(u64) -> RunPlan + Sync) -> Hunt {
    let (next, end) = (AtomicU64::new(start), AtomicU64::new(start + most));
    let first = Mutex::new(None::<(u64, RunFailure)>);
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end.load(Ordering::Relaxed) {
                        return;
                    }
                    if let Some(failure) = run(&plan(seed), false).failure {
                        // Seeds below this one are under way or done, and may still turn out to be the first.
                        end.fetch_min(seed, Ordering::Relaxed);
                        let mut first = first.lock();
                        if first.as_ref().is_none_or(|(other, _)| seed < *other) {
                            *first = Some((seed, failure));
                        }
                    }
                }
            });
        }
    });
    match first.into_inner() {
        Some((seed, failure)) => Hunt { seeds: seed - start + 1, failure: Some(failure) },
        None => Hunt { seeds: most, failure: None },
    }
}

#[cfg(all(test, feature = "planted-bugs"))]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use kuberaft_plant::{Plant, Planted};

    use super::*;
    use crate::lies::WireCodec;

    /// Those that few seeds catch; `kuberaft sim --plant all` hunts for all.
    #[test]
    fn planted_bugs_are_caught() {
        let plants = [
            Plant::VoteNotPersisted,
            Plant::TwoVotesATerm,
            Plant::CommitWithoutQuorum,
            Plant::CountUnflushed,
            Plant::ApplyBeforeCommit,
            Plant::AloneAppliesUnflushed,
            Plant::AcknowledgeBeforeFlush,
            Plant::TruncationNotWritten,
            Plant::NoFlush,
            Plant::ResetDropsVote,
            Plant::UnboundedWrites,
            Plant::JointOneMajority,
            Plant::LeaveJointEarly,
            Plant::LeaverStepsDownEarly,
            Plant::ChangeBeforeNoop,
            Plant::PromoteBeforeCatchUp,
            Plant::TransferWithoutLogCheck,
            Plant::RemovedRejoins,
            Plant::WipedDiskSameId,
            Plant::ForgetOutcomes,
            Plant::SnapshotDropsConfiguration,
            Plant::VoteAtOnceWithLeases,
            Plant::LastOpUnchecked,
            Plant::CompareSeesOwnWrites,
            Plant::CountIgnoresSweep,
            Plant::CompactedChangeLost,
            Plant::EventWithoutPrevious,
            Plant::RevisionSplit,
            Plant::BookmarkBeforeChanges,
            Plant::DeposedLeaderEndsLeases,
            Plant::LeaseBeginsAgain,
            Plant::UnconfirmedRenewal,
            Plant::RenewalsNotTakenOver,
            Plant::ElectionRenewsLeases,
            Plant::RenewalAfterIdle,
        ];
        let in_access = [
            Plant::RevokeUnchecked,
            Plant::NestedUnchecked,
            Plant::WatchChecksFirstKey,
            Plant::AccessForgotten,
            Plant::WatchOutlivesPermission,
        ];
        let in_state = [
            Plant::CollectAheadOfCheckpoint,
            Plant::CheckpointAheadOfLog,
            Plant::CollectHistory,
            Plant::AnyQuestionConfirms,
            Plant::EarlierEchoConfirms,
            Plant::NoticeUnchecked,
            Plant::ReadIgnoresAnnounced,
            Plant::AnnouncedTakenForCommit,
            Plant::AnnounceBeforeFlush,
            Plant::FollowerCommitsEarlierTerm,
            Plant::PairCommitsAmongFive,
            Plant::EarlierEchoBounds,
            Plant::OutcomeDependsOnCache,
        ]
        .map(Planted::new);
        for planted in in_access.map(Planted::new).into_iter().chain(in_state).chain(plants.map(Planted::new))
        {
            // Any two of three voters are a quorum, so a follower's question needs no round there.
            let needs_five =
                [Plant::AnyQuestionConfirms, Plant::EarlierEchoConfirms, Plant::PairCommitsAmongFive]
                    .into_iter()
                    .any(|bug| planted.is(bug));
            let plan = |seed| RunPlan {
                seed,
                nodes: if needs_five { 5 } else { 3 },
                time: Duration::from_secs(10),
                clients: None,
                mix: None,
                wire: WireCodec::default(),
                without: BTreeSet::new(),
                planted,
            };
            // The rarest take 100 to 200 seeds on average, so a change of the random choices seldom hides one from 1,000.
            let caught = hunt(0, 1_000, 2, plan);
            assert!(caught.failure.is_some(), "{planted:?} is not caught");
        }
    }
}
