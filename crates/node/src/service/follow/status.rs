//! What a follower reports: its phase, its lag, and whether clients still write to the source directly.

use std::collections::BTreeMap;

use kuberaft_backup::follow::ports::FollowHost;
use kuberaft_backup::follow::{FollowError, FollowTask};
use kuberaft_client::client::wire::{FollowReport, FollowStage};
use kuberaft_core::kv::View;
use kuberaft_core::kv::follow::{FollowFault, FollowPhase, FollowState};
use kuberaft_runtime::driver::unix_ms;
use kuberaft_types::{LeaseId, Revision};
use serde::{Deserialize, Serialize};

use super::fences::left_fence;
use super::forwarding::NO_FLAG;
use super::{FollowOps, Follower};

/// An idle API server writes every 10 s.
const RECENT_SECONDS: u64 = 30;

/// The field `follow` of a member's reports.
#[derive(Serialize, Deserialize)]
pub(crate) struct MemberFollowing {
    #[serde(flatten)]
    pub(crate) report: FollowReport,
    /// Pairs of a Unix second, and the revisions of that second which this member has forwarded.
    forwarded: Vec<(u64, u64)>,
}

pub(in crate::service) fn stage_of(state: &FollowState) -> FollowStage {
    let Some(link) = state.link.as_ref().filter(|_| state.fences.is_empty()) else {
        return if state.is_passive() { FollowStage::Fenced } else { FollowStage::None };
    };
    match link.phase {
        FollowPhase::Promoted(_) | FollowPhase::Forced(_) => FollowStage::Promoted,
        FollowPhase::Preparing | FollowPhase::Fencing => FollowStage::Promoting,
        FollowPhase::Aborting => FollowStage::Aborting,
        FollowPhase::Following if link.fault.is_some() => FollowStage::Stopped,
        FollowPhase::Following if link.forwards => FollowStage::Forwarding,
        FollowPhase::Following => FollowStage::Shadow,
    }
}

/// All members agree on it.
fn second_of(view: &View, revision: Revision) -> Option<u64> {
    Some(view.time_of_revision(revision)?.0 / 1_000_000)
}

/// The source ends leases by itself, which no client has to be moved for.
fn may_be_expiry(view: &View, revision: Revision) -> bool {
    let first = view.changes(revision).ok().and_then(|mut changes| changes.next());
    first.is_none_or(|change| {
        change.row().is_deletion() && change.previous().is_none_or(|row| row.lease() != LeaseId::NONE)
    })
}

/// Counts the recent revisions that none of `members` has forwarded.
pub(in crate::service) fn unforwarded(view: &View, members: &[MemberFollowing]) -> u64 {
    let oldest = unix_ms() / 1000 - RECENT_SECONDS;
    let mut counts = BTreeMap::<u64, u64>::new();
    // A restore skips trillions of revisions.
    for revision in (1..=view.revision().0)
        .rev()
        .map(Revision)
        .take_while(|revision| view.first_available(*revision) == *revision)
    {
        let Some(second) = second_of(view, revision).filter(|second| *second >= oldest) else { break };
        *counts.entry(second).or_default() += u64::from(!may_be_expiry(view, revision));
    }
    for (second, forwarded) in members.iter().flat_map(|member| &member.forwarded) {
        counts.entry(*second).and_modify(|count| *count = count.saturating_sub(*forwarded));
    }
    counts.values().sum()
}

impl Follower {
    pub(super) fn count_forwarded(&self, view: &View, revision: Revision) {
        let Some(second) = second_of(view, revision).filter(|_| !may_be_expiry(view, revision)) else {
            return;
        };
        let mut counts = self.forwarded.lock();
        *counts.entry(second).or_default() += 1;
        if counts.len() as u64 > RECENT_SECONDS + 2 {
            counts.pop_first();
        }
    }
}

impl FollowOps {
    fn leading_follower(&self) -> Option<&Follower> {
        self.follower.get().filter(|follower| follower.replica.leads(follower.replica.identity().2))
    }

    /// Returns what this member knows; nothing in an ordinary cluster.
    pub(crate) fn own_status(&self) -> Option<MemberFollowing> {
        let replica = self.local.handle().ok()?;
        let state = Some(replica.access().access().follow().clone())
            .filter(|state| *state != FollowState::default())?;
        let mut report = FollowReport::default();
        report.phase = stage_of(&state);
        report.revision = replica.summary().revision;
        if let Some(link) = &state.link {
            report.source_cluster_id = Some(link.cluster_id);
            report.verified_revision = link.verified;
            report.abort_reason.clone_from(&link.abort_reason);
            let fence = self.follower.get().and_then(Follower::source_fence);
            report.problem = link.fault.map(|fault| match fence.filter(|_| fault == FollowFault::Restored) {
                Some(id) => format!("{}. Also, {}", FollowError::Fault(fault), left_fence(id)),
                None => FollowError::Fault(fault).to_string(),
            });
            report.was_forced = matches!(link.phase, FollowPhase::Forced(_));
            if let FollowPhase::Promoted(last) | FollowPhase::Forced(last) = link.phase {
                report.source_revision = Some(last);
            }
        }
        if state.following().is_some() && self.follower.get().is_none() {
            report.problem.get_or_insert(NO_FLAG.into());
        }
        if let Some(follower) = self.leading_follower().filter(|_| !state.is_passive()) {
            // Other tasks may have failed just before the promotion.
            let returned = follower.progress().problems.get(&FollowTask::Promotion).map(ToString::to_string);
            report.problem = report.problem.or(returned.filter(|_| report.was_forced));
        } else if let Some(follower) = self.leading_follower() {
            let progress = follower.progress();
            report.source_revision = progress.source_revision.map(|seen| seen.max(report.revision));
            report.lag_revisions = report.source_revision.map(|source| source.0 - report.revision.0);
            report.current_ms_ago = progress
                .current_as_of
                .and_then(|time| follower.now().saturating_sub(time).as_millis().try_into().ok());
            report.problem =
                report.problem.or_else(|| progress.problems.values().next().map(ToString::to_string));
        }
        let forwarded = self.follower().map(|follower| follower.forwarded.lock().clone());
        Some(MemberFollowing { report, forwarded: forwarded.into_iter().flatten().collect() })
    }

    pub(in crate::service) fn measure(&self) {
        let report = self.own_status().map_or_default(|own| own.report);
        let metrics = &self.local.metrics;
        for stage in FollowStage::ALL {
            metrics.follow_phase.with_label_values(&[stage.as_str()]).set((*stage == report.phase).into());
        }
        // A leader that has never reached the source is at least as far behind as it has been leading.
        let behind = self.leading_follower().filter(|follower| follower.state().following().is_some()).map(
            |follower| {
                let progress = follower.progress();
                follower.now().saturating_sub(progress.current_as_of.unwrap_or(progress.since)).as_secs()
            },
        );
        metrics.follow_lag_seconds.set(behind.unwrap_or(0).cast_signed());
        metrics.follow_lag_revisions.set(report.lag_revisions.unwrap_or(0).cast_signed());
        metrics.follow_verified_revision.set(report.verified_revision.unwrap_or_default().0.cast_signed());
        // Until there is a replica, seeding sets it.
        if self.local.handle().is_ok() {
            metrics.follow_has_problem.set(report.problem.is_some().into());
        }
    }
}
