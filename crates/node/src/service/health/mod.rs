//! What the node says of itself: who it is, whether it is alive and ready, and if not, why.

pub(super) mod alarms;
mod findings;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kuberaft_core::kv::access::AccessError;
use kuberaft_core::supervisor::{CodedReason, Currency, Obstacle, ReadinessFacts, STALENESS_MAX, obstacles};
use kuberaft_runtime::driver::{Handle, ReplicaStatus, replica_facts};
use tokio::time::{Instant, sleep, timeout_at};

use super::access::AccessOps;
use super::follow::FollowOps;
use super::local::LocalReplica;
use super::local::lifecycle::{POLL_INTERVAL, not_yet};
use super::maintenance::MaintenanceOps;
use super::{ErrorCode, RequestError};

/// An ordinary election is over by then.
const ELECTION_PATIENCE: Duration = Duration::from_secs(3);
/// Between two checks of a stream that requires a leader.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);
/// Such a stream ends after so many checks without one, as in etcd: it outlasts an ordinary election.
const CHECKS_WITHOUT_LEADER: u32 = 3;

/// Readiness, alarms and findings.
pub struct HealthOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) following: Arc<FollowOps>,
    pub(super) access: Arc<AccessOps>,
    pub(super) maintenance: Arc<MaintenanceOps>,
}

impl HealthOps {
    /// Whether this node knows a leader now.
    pub(crate) fn has_leader(&self) -> bool {
        let has_leader = self.local.handle().is_ok_and(|replica| replica.status().leader.is_some());
        if has_leader {
            self.local.oversight.establish();
        }
        has_leader
    }

    /// Whether the node neither starts nor stops, so that a missing leader says something about the cluster.
    pub(crate) fn is_established(&self) -> bool {
        self.local.oversight.notices().waiting.is_none()
            && self.local.oversight.had_leader.load(Ordering::Relaxed)
    }

    /// Fails if a stream that requires a leader would stay silent here although one is known.
    fn check_led(&self) -> Result<(), RequestError> {
        self.local.oversight.check_fit()?;
        // No vitals may get through, for example if this node loses all large packets.
        let is_behind = self.local.oversight.staleness().is_some_and(|age| age > STALENESS_MAX)
            && !self.reasons_where(None, |obstacle| *obstacle == Obstacle::Behind).is_empty();
        if is_behind {
            return Err(RequestError::new(ErrorCode::Unfit, Obstacle::Behind.to_string()));
        }
        Ok(())
    }

    /// Fails for the reasons for which [`HealthOps::leader_lost`] would end a stream although a leader is known.
    pub(crate) fn check_current(&self) -> Result<(), RequestError> {
        self.check_led()?;
        let current = self.following.check_current(&self.local.handle()?.access());
        current.map_err(|error| RequestError::new(ErrorCode::NoLeader, error.detail))
    }

    /// Completes when this node has been without a leader for longer than an election takes, or cannot keep up with it, or
    /// when its cluster is no longer the current one.
    pub(crate) async fn leader_lost(&self) -> RequestError {
        let mut checks = 0;
        let mut stale = None;
        while checks < CHECKS_WITHOUT_LEADER {
            tokio::time::sleep(LEADER_INTERVAL).await;
            if let Err(error) = self.check_led() {
                return error;
            }
            // Behind a fence, the same delay lets a standby drain its watch.
            stale = (self.local.handle().ok())
                .and_then(|replica| self.following.check_current(&replica.access()).err());
            checks = if self.has_leader() && stale.is_none() { 0 } else { checks + 1 };
        }
        RequestError::new(
            ErrorCode::NoLeader,
            stale.map_or("no leader is known at this node".into(), |error| error.detail),
        )
    }

    /// Why this node is not ready, by the replica's present status.
    pub(crate) fn reasons_now(&self) -> Vec<String> {
        let status = self.local.handle().ok().map(Handle::status);
        self.reasons_where(status.as_ref(), |_| true)
    }

    pub(super) fn reasons_where(
        &self,
        status: Option<&ReplicaStatus>,
        is_wanted: impl Fn(&Obstacle<'_>) -> bool,
    ) -> Vec<String> {
        self.coded_reasons_where(status, is_wanted, true).into_iter().map(|(text, _)| text).collect()
    }

    /// Why this node is not ready, each reason with its code.
    pub(crate) fn coded_reasons(&self, status: Option<&ReplicaStatus>) -> Vec<CodedReason> {
        self.coded_reasons_where(status, |_| true, true)
    }

    pub(super) fn coded_reasons_where(
        &self,
        status: Option<&ReplicaStatus>,
        is_wanted: impl Fn(&Obstacle<'_>) -> bool,
        names_silent_members: bool,
    ) -> Vec<CodedReason> {
        // The replica may start at this moment: after the caller found no status, and before `waiting` is read. That would
        // leave no reason at all. `running` is set before `waiting` is cleared, so it is read afterwards.
        let waiting = self.local.oversight.notices().waiting.clone();
        let running = self.local.state.running.get();
        let late = running.filter(|_| status.is_none()).map(|running| running.replica.status());
        let is_loading = running.is_some_and(|running| running.replica.store().is_none());
        let (status, state) = (status.or(late.as_ref()).map(replica_facts), self.local.oversight.state());
        let currency = running.map_or(Currency::AsOf(Duration::ZERO), |_| self.local.oversight.currency());
        let known = self.local.oversight.notices();
        let facts = ReadinessFacts {
            waiting: waiting.as_deref(),
            astray: known.astray.as_deref(),
            status: status.as_ref(),
            is_loading,
            currency,
            lag_entries_max: self.local.settings.ready_lag_entries_max,
            state: &state,
        };
        let mut reasons = Vec::new();
        for obstacle in obstacles(&facts).into_iter().filter(is_wanted) {
            reasons.push((obstacle.to_string(), obstacle.code()));
            if obstacle == Obstacle::NoLeader {
                reasons.extend(
                    known
                        .advice
                        .iter()
                        .chain(known.lost.iter().filter(|_| names_silent_members))
                        .map(|text| (text.clone(), None)),
                );
            }
        }
        reasons
    }

    /// Returns whether this node has no quorum, and not only for the moment of an election.
    pub(crate) async fn has_lost_quorum(&self) -> bool {
        self.local.read_barrier(Instant::now() + ELECTION_PATIENCE).await.is_err()
            && !self.local.has_quorum()
            && self.local.oversight.check_fit().is_ok()
    }

    /// Waits until this node has been ready once. Fails at `deadline`, or when the node stops or turns clients away.
    pub(crate) async fn await_start(&self, deadline: Instant) -> Result<(), RequestError> {
        let mut has_started = self.local.state.has_started.subscribe();
        let is_open = tokio::select! {
            started = timeout_at(deadline, has_started.wait_for(|has| *has)) => started.is_ok(),
            () = self.local.stopping() => false,
            error = self.local.oversight.turned_away() => return Err(error),
        };
        is_open.then_some(()).ok_or_else(|| not_yet(self.reasons_now().join("; ")))
    }

    /// Waits until the node is ready.
    pub async fn until_ready(&self) {
        while !self.reasons_now().is_empty() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// What a ready leader waits for.
    pub(super) fn mentioned(&self) -> Option<String> {
        let is_closed =
            self.access.is_required() && self.local.handle().is_ok() && !self.local.is_auth_enabled();
        self.local
            .oversight
            .notices()
            .mentioned
            .clone()
            .or_else(|| is_closed.then(|| AccessError::NotEnabledYet.to_string()))
    }
}
