//! Repeats the leader's tasks, and records what their failures lead to.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use kuberaft_core::kv::follow::{FollowChange, FollowPhase, SourceLink};

use super::ports::{FollowEvent, FollowHost};
use super::{FollowError, FollowTask, Round, pacing, promotion, succession};

/// A round that has lasted this long was no failed attempt, however it ends.
const LONG_ROUND: Duration = Duration::from_mins(10);

/// What the tasks of one leader share.
struct FollowLeader<'a, H: FollowHost> {
    host: &'a H,
    verify_interval: Duration,
    /// The watch was opened again. A restored etcd keeps its ID, so only the hash tells whether it is still the same store.
    wants_hash: AtomicBool,
    /// The last promotion for which the hashes were compared.
    hashed_epoch: AtomicU64,
}

/// What a task keeps from one round to the next.
#[derive(Default)]
struct TaskMemory {
    hashed_at: Option<Duration>,
    /// The round's calls have succeeded. To back off would report the fence long after it is lifted.
    has_only_found_fence: bool,
}

/// Does the leader's work until it is dropped.
pub async fn lead<H: FollowHost>(host: &H, verify_interval: Duration) {
    use FollowTask::{Mirror, Promotion, Upkeep, Users, Verification};
    let leader = FollowLeader {
        host,
        verify_interval,
        wants_hash: AtomicBool::new(true),
        hashed_epoch: AtomicU64::new(0),
    };
    join_all([Mirror, Promotion, Upkeep, Users, Verification].map(|task| leader.repeat(task))).await;
}

impl<H: FollowHost> FollowLeader<'_, H> {
    async fn repeat(&self, task: FollowTask) {
        let host = self.host;
        let mut memory = TaskMemory::default();
        // In which epoch and since when the task fails, and how often in a row.
        let mut failing: Option<(Option<u64>, Duration)> = None;
        let mut failures = 0;
        loop {
            let state = host.state();
            let epoch = state.following().map(|link| link.epoch);
            let (began, revision) = (host.now(), host.revision());
            let result = match state.following() {
                Some(link) => self.run(task, link, failures, &mut memory).await,
                None if task == FollowTask::Promotion => succession::settle(host, &state).await,
                None => Ok(()),
            };
            let error = result.err().filter(|error| *error != FollowError::Superseded);
            failing =
                error.as_ref().map(|_| failing.filter(|(of, _)| *of == epoch).unwrap_or((epoch, host.now())));
            if let (Some(link), Some(error), Some((_, since))) = (state.following(), &error, failing)
                && let Some(step) = promotion::reaction(task, link, error, host.now().saturating_sub(since))
            {
                // If this fails, the next round finds the same.
                let _ = host.propose(FollowChange::Step(link.epoch, step)).await;
            }
            let has_copied = task == FollowTask::Mirror && host.revision() > revision;
            let is_new_phase = host.state().following().map(|link| link.epoch) != epoch;
            if error.is_none() || has_copied || is_new_phase || host.now() >= began + LONG_ROUND {
                failures = 0;
            }
            let is_promoting = state.following().is_some_and(|link| link.phase != FollowPhase::Following);
            let has_only_found_fence = std::mem::take(&mut memory.has_only_found_fence);
            let failure = error.as_ref().filter(|_| !has_only_found_fence);
            let pause = pacing::pause(task, is_promoting, failure, failures);
            failures = failures.saturating_add(failure.is_some().into());
            host.observe(FollowEvent::Outcome(task, error));
            host.pause_within(epoch, pause).await;
        }
    }

    async fn run(
        &self,
        task: FollowTask,
        link: &SourceLink,
        failures: u32,
        memory: &mut TaskMemory,
    ) -> Result<(), FollowError> {
        let is_calm = link.phase == FollowPhase::Following;
        let has_work = match task {
            // Even a stopped follower lifts its fence.
            FollowTask::Promotion => link.epoch > 0,
            FollowTask::Mirror | FollowTask::Upkeep => link.fault.is_none(),
            FollowTask::Users => link.fault.is_none() && is_calm,
            FollowTask::Verification => {
                link.fault.is_none() && is_calm && self.is_hash_due(memory.hashed_at).await?
            }
        };
        if !has_work {
            return Ok(());
        }
        let source = self.host.connect(Some(link.cluster_id)).await?;
        let round = Round { host: self.host, source, link };
        match task {
            FollowTask::Mirror => round.mirror(&self.wants_hash, failures).await,
            FollowTask::Promotion => round.promote(&self.hashed_epoch).await,
            FollowTask::Upkeep => {
                // First, because it makes room for a mirror that has paused.
                round.copy_compaction().await?;
                round.catch_up().await?;
                // A list from before the fence must not overwrite the one from after it.
                if is_calm { round.copy_leases(0).await } else { Ok(()) }
            }
            FollowTask::Users => {
                round.copy_users().await?;
                // Once another follower has taken over, this one is current with a source that no longer counts.
                let found = round.is_fenced().await;
                memory.has_only_found_fence = matches!(found, Err(FollowError::Blocked(_)));
                found.map(drop)
            }
            FollowTask::Verification => {
                // A hash reads the whole source, so it is not asked for while it could not be compared.
                round.catch_up().await?;
                self.wants_hash.store(false, Ordering::Relaxed);
                let verified = round.verify().await;
                memory.hashed_at = Some(self.host.now());
                verified.inspect_err(|_| self.wants_hash.store(true, Ordering::Relaxed))
            }
        }
    }

    async fn is_hash_due(&self, hashed_at: Option<Duration>) -> Result<bool, FollowError> {
        let Some(hashed_at) = hashed_at else { return Ok(true) };
        let bytes = self.host.view().await?.size_bytes();
        let is_in_doubt = self.wants_hash.load(Ordering::Relaxed);
        let time = pacing::time_to_next_hash(
            self.verify_interval,
            self.host.stretches_verification(),
            is_in_doubt,
            bytes,
        );
        Ok(self.host.now() >= hashed_at.saturating_add(time))
    }
}
