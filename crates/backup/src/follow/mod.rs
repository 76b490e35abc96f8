//! Follows another cluster through etcd's API, and takes over from it.
//!
//! Nothing here does I/O or reads a clock: a node and the simulator both implement [`ports`]. The leader runs [`lead`], and each
//! member passes its clients' requests through [`route`]. All that must survive a crash is [replicated](crate::kv::follow), so any
//! task may be dropped at any point, and two leaders may run at once.
#![allow(clippy::missing_errors_doc, reason = "each variant of `FollowError` says what it means")]

mod copying;
mod error;
mod mirror;
pub mod ports;
mod promotion;
mod routing;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;

pub use self::error::FollowError;
use self::ports::{FollowEvent, FollowHost, FollowSource};
pub use self::routing::{RequestKind, catch_up, route};
use crate::kv::follow::{FollowChange, FollowFault, FollowPhase, FollowStep, SourceLink};
use crate::types::Revision;

/// The ID of a fence that was raised by hand.
pub const MANUAL_FENCE: u64 = 1;

/// The leader's tasks. They run side by side, so that a slow hash or snapshot never delays the watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FollowTask {
    /// Copies revisions.
    Mirror,
    /// Promotes and aborts.
    Promotion,
    /// Measures the lag, and copies compactions and leases.
    Upkeep,
    /// Copies users, and looks for other followers' fences.
    Users,
    /// Compares hashes.
    Verification,
}

/// A bug for the simulator to find. None is in a program without the feature `planted-bugs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowBug {
    /// The promotion does not wait for the source's last revisions.
    PromotesBeforeDrain,
    /// Only the leases that have keys are copied.
    ForgetsKeylessLeases,
    /// A member trusts its own idea of the phase.
    ReadsWithoutBarrier,
}

impl FollowBug {
    fn is_in(self, host: &impl FollowHost) -> bool {
        cfg!(feature = "planted-bugs") && host.bug() == Some(self)
    }
}

/// What the tasks of one leader share.
struct FollowLeader<'a, H> {
    host: &'a H,
    verify_interval: Duration,
    /// The watch was opened again. A restored etcd keeps its ID, so only the hash tells whether it is still the same store.
    wants_hash: AtomicBool,
}

/// One round of a task, on one connection to the source and in one epoch.
struct Round<'a, H: FollowHost> {
    host: &'a H,
    source: H::Source,
    link: &'a SourceLink,
}

/// Does the leader's work until it is dropped.
pub async fn lead(host: &impl FollowHost, verify_interval: Duration) {
    use FollowTask::{Mirror, Promotion, Upkeep, Users, Verification};
    let leader = FollowLeader { host, verify_interval, wants_hash: AtomicBool::new(true) };
    join_all([Mirror, Promotion, Upkeep, Users, Verification].map(|task| leader.repeat(task))).await;
}

impl<H: FollowHost> FollowLeader<'_, H> {
    async fn repeat(&self, task: FollowTask) {
        let host = self.host;
        let mut succeeded_at = host.now();
        let mut failing_since = None;
        loop {
            let state = host.state();
            let is_due = task != FollowTask::Verification
                || self.wants_hash.load(Ordering::Relaxed)
                || host.now() >= succeeded_at + self.verify_interval;
            let result = match state.following() {
                Some(link) if is_due => self.run(task, link).await,
                None if task == FollowTask::Promotion
                    && state.fences.iter().any(|id| *id != MANUAL_FENCE) =>
                {
                    promotion::resume(host).await
                }
                _ => Ok(()),
            };
            if is_due && result.is_ok() {
                succeeded_at = host.now();
            }
            let error = result.err().filter(|error| *error != FollowError::Superseded);
            let epoch = state.following().map(|link| link.epoch);
            failing_since = error
                .as_ref()
                .map(|_| failing_since.filter(|(of, _)| *of == epoch).unwrap_or((epoch, host.now())));
            if let (Some(link), Some(error), Some((_, since))) = (state.following(), &error, failing_since)
                && let Some(step) = promotion::reaction(task, link, error, host.now().saturating_sub(since))
            {
                // If this fails, the next round finds the same.
                let _ = host.propose(FollowChange::Step(link.epoch, step)).await;
            }
            let pause = pause_of(task, state.following(), error.is_some());
            host.observe(FollowEvent::Outcome(task, error));
            host.pause_within(epoch, pause).await;
        }
    }

    async fn run(&self, task: FollowTask, link: &SourceLink) -> Result<(), FollowError> {
        let is_calm = link.phase == FollowPhase::Following;
        let has_work = match task {
            // Even a stopped follower lifts its fence.
            FollowTask::Promotion => link.epoch > 0,
            FollowTask::Mirror | FollowTask::Upkeep => link.fault.is_none(),
            FollowTask::Users | FollowTask::Verification => link.fault.is_none() && is_calm,
        };
        if !has_work {
            return Ok(());
        }
        let round = Round { host: self.host, source: self.host.connect(Some(link.cluster_id)).await?, link };
        match task {
            FollowTask::Mirror => round.mirror(&self.wants_hash).await,
            FollowTask::Promotion => round.promote().await,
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
                round.is_fenced().await.map(drop)
            }
            FollowTask::Verification => {
                // A hash reads the whole source, so it is not asked for while it could not be compared.
                round.catch_up().await?;
                self.wants_hash.store(false, Ordering::Relaxed);
                round.verify().await.inspect_err(|_| self.wants_hash.store(true, Ordering::Relaxed))
            }
        }
    }
}

fn pause_of(task: FollowTask, link: Option<&SourceLink>, has_failed: bool) -> Duration {
    let is_promoting = link.is_some_and(|link| link.phase != FollowPhase::Following);
    Duration::from_millis(match task {
        // Clients may be waiting for these.
        FollowTask::Mirror if has_failed => 100,
        FollowTask::Promotion if is_promoting => 200,
        FollowTask::Verification | FollowTask::Users if has_failed => 10_000,
        FollowTask::Verification | FollowTask::Users => 2_000,
        _ => 1_000,
    })
}

impl<H: FollowHost> Round<'_, H> {
    async fn step(&self, step: FollowStep) -> Result<(), FollowError> {
        self.host.propose(FollowChange::Step(self.link.epoch, step)).await
    }

    async fn source_revision(&self) -> Result<Revision, FollowError> {
        source_revision(self.host, &self.source).await
    }

    /// Waits until this member has all that the source has now, and returns that revision.
    async fn catch_up(&self) -> Result<Revision, FollowError> {
        let asked = self.host.now();
        let revision = self.source_revision().await?;
        self.host.observe(FollowEvent::SourceAt(revision));
        self.host.reach(revision).await?;
        self.host.observe(FollowEvent::CurrentAsOf(asked));
        Ok(revision)
    }
}

/// Returns the source's revision, which is at least the one that this member had before it asked.
async fn source_revision<H: FollowHost>(host: &H, source: &H::Source) -> Result<Revision, FollowError> {
    let own = host.revision();
    match source.revision().await? {
        revision if revision >= own => Ok(revision),
        _ if host.state().following().is_none() => Err(FollowError::Superseded),
        revision => Err(FollowFault::Rewound(revision).into()),
    }
}
