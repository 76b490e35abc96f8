//! Fences the source, drains the watch and takes over; or lifts the fence again.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kuberaft_core::kv::follow::{FollowPhase, FollowStep, SourceLink};

use super::fence::{fence_id, foreign_fence, is_raised_by};
use super::pacing::BRIEF_HASH_BYTES;
use super::ports::{FollowHost, FollowSource};
use super::{FollowBug, FollowError, FollowTask, Round};

/// A promotion that keeps failing is given up. It would block all writes, or complete when nobody expects it any more.
const PATIENCE: Duration = Duration::from_secs(20);
/// Writes wait while the source is fenced. Up to this many leases, reading all TTLs again takes a fraction of a second.
const FENCED_LEASES: usize = 120;

/// Returns what to record after a task has been failing for some time.
pub(super) fn reaction(
    task: FollowTask,
    link: &SourceLink,
    error: &FollowError,
    failing_for: Duration,
) -> Option<FollowStep> {
    if let FollowError::Fault(fault) = error {
        return Some(FollowStep::Stop(*fault));
    }
    let is_promoting =
        task == FollowTask::Promotion && matches!(link.phase, FollowPhase::Preparing | FollowPhase::Fencing);
    let is_lasting =
        matches!(error, FollowError::Blocked(_) | FollowError::WrongSource(..) | FollowError::Rejected(_));
    (is_promoting && (is_lasting || failing_for >= PATIENCE)).then(|| FollowStep::GiveUp(error.to_string()))
}

impl<H: FollowHost> Round<'_, H> {
    /// Does the work of the present phase.
    pub(super) async fn promote(&self, hashed_epoch: &AtomicU64) -> Result<(), FollowError> {
        match self.link.phase {
            FollowPhase::Preparing => self.prepare(hashed_epoch).await,
            FollowPhase::Fencing => self.take_over().await,
            FollowPhase::Aborting => {
                self.lift_old_fences().await?;
                self.step(FollowStep::Unfenced).await
            }
            // A deposed leader's request may have arrived after the abort.
            _ => self.lift_old_fences().await,
        }
    }

    async fn prepare(&self, hashed_epoch: &AtomicU64) -> Result<(), FollowError> {
        self.is_fenced().await?;
        if self.source.state().await?.following().is_some() {
            return Err(FollowError::Blocked(
                "the source follows another cluster itself, so it cannot be fenced".into(),
            ));
        }
        self.catch_up().await?;
        let view = self.host.view().await?;
        if view.quota().into_iter().chain(view.memory_quota()).any(|quota| quota.is_exceeded) {
            return Err(FollowError::Blocked(
                "this cluster is above its quota, and would refuse writes: raise the quota first".into(),
            ));
        }
        drop(view);
        self.copy_users().await?;
        // A slow hash can make the next step time out. The retry must not hold up the source again.
        if hashed_epoch.load(Ordering::Relaxed) != self.link.epoch {
            self.verify().await?;
            hashed_epoch.store(self.link.epoch, Ordering::Relaxed);
        }
        self.copy_leases(usize::MAX).await?;
        self.catch_up().await?;
        self.step(FollowStep::Prepared).await
    }

    async fn take_over(&self) -> Result<(), FollowError> {
        // A member that lags must not fence the source for a promotion that was aborted long ago.
        self.host.barrier().await?;
        if self.host.state().following().is_none_or(|link| link.epoch != self.link.epoch) {
            return Err(FollowError::Superseded);
        }
        if !self.source.guards_users_when_fenced().await? {
            // The last chance for such a source.
            self.copy_users().await?;
        }
        self.source.set_fence(self.fence_id(), true).await?;
        if FollowBug::PromotesBeforeDrain.is_in(self.host) {
            self.copy_leases(FENCED_LEASES).await?;
            return self.step(FollowStep::Drained(self.host.revision())).await;
        }
        let last = self.catch_up().await?;
        self.copy_leases(FENCED_LEASES).await?;
        self.copy_users().await?;
        let is_small = self.host.view().await?.size_bytes() <= BRIEF_HASH_BYTES;
        if is_small {
            self.verify().await?;
        } else {
            self.copy_compaction().await?;
        }
        // The alarm fires alerts, and somebody may have answered them with `etcdctl alarm disarm`.
        if !self.is_fenced().await? || self.source_revision().await? != last {
            return Err(FollowError::Blocked(
                "somebody has disarmed the alarm that fences the source".into(),
            ));
        }
        // In etcd 3.5, only the latest alarm has an effect, although all of them are listed.
        if !self.source.refuses_writes().await? {
            return Err(FollowError::Blocked(
                "the source takes writes in spite of the fence, as etcd 3.5 does after the alarm NOSPACE: free space there first".into(),
            ));
        }
        self.step(FollowStep::Drained(last)).await
    }

    fn fence_id(&self) -> u64 {
        fence_id(self.host.cluster_id(), self.link.epoch)
    }

    /// Returns whether this epoch's fence stands. Somebody else's is an error.
    pub(super) async fn is_fenced(&self) -> Result<bool, FollowError> {
        let fences = self.source.fences().await?;
        match foreign_fence(self.host.cluster_id(), &fences) {
            Some(other) => Err(FollowError::Blocked(format!(
                "the source already has the alarm CORRUPT, with the ID {other:x}: it is corrupt, it was fenced by hand, or another \
                 follower has taken over"
            ))),
            None => Ok(fences.contains(&self.fence_id())),
        }
    }

    async fn lift_old_fences(&self) -> Result<(), FollowError> {
        for fence in self.source.fences().await? {
            if is_raised_by(self.host.cluster_id(), fence) && fence < self.fence_id() {
                self.source.set_fence(fence, false).await?;
            }
        }
        Ok(())
    }
}
