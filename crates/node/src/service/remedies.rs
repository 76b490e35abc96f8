//! Carries out what the health monitor has decided about this member's clients.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use kuberaft_core::internal::{
    Ailment, Condition, FindingCode, MemberConditions, MemberNews, Remedies, RepairRecord,
};
use kuberaft_types::internal::Finding;
use tokio::sync::watch;

use super::readiness::Currency;
use super::{ErrorCode, RequestError, RequestFailure, Service};
use crate::types::NodeId;

/// The result of the monitor's latest round.
#[derive(Default)]
pub struct HealthRound {
    /// What to do.
    pub remedies: Remedies,
    /// Including this one.
    pub members: BTreeMap<NodeId, MemberNews>,
}

/// What the service shares with the tasks that watch over health.
#[derive(Default)]
pub(super) struct SharedHealth {
    round: watch::Sender<Arc<HealthRound>>,
    /// A copy from `round`, for the path of every request.
    turns_clients_away: AtomicBool,
    pub(super) conditions: Mutex<MemberConditions>,
    pub(super) lasting: watch::Sender<Vec<Finding>>,
    /// Zero for never.
    pub(super) backup_unix_ms: AtomicU64,
    pub(super) machine: OnceLock<Option<u32>>,
    has_moved_to_zone: AtomicBool,
    repairs: Mutex<RepairRecord>,
    /// Why members have given up their repairs, until they are heard again.
    pub(super) blocked: Mutex<BTreeMap<NodeId, Condition>>,
}

/// Puts a round's remedies into effect.
pub fn set_health_round(service: &Service, round: HealthRound) {
    let is_away =
        |id: &NodeId| round.members.get(id).is_some_and(|news| !matches!(news, MemberNews::Heard(_)));
    service.health.blocked.lock().unwrap_or_else(PoisonError::into_inner).retain(|id, _| is_away(id));
    let turns_clients_away = round.remedies.turns_clients_away;
    let has_changed =
        service.health.turns_clients_away.swap(turns_clients_away, Ordering::Relaxed) != turns_clients_away;
    service.health.round.send_if_modified(|latest| {
        *latest = Arc::new(round);
        has_changed
    });
}

/// Returns the result of the latest round.
#[must_use]
pub fn health_round(service: &Service) -> Arc<HealthRound> {
    Arc::clone(&service.health.round.borrow())
}

/// Returns how long ago the latest of this member's own linearizable reads began that has completed.
#[must_use]
pub fn staleness(service: &Service) -> Option<Duration> {
    match service.running.get()?.catch_up.currency() {
        Currency::AsOf(age) => Some(age),
        Currency::Incomplete | Currency::Unconfirmed => None,
    }
}

/// Returns when this process last sent a whole backup.
#[must_use]
pub fn backup_unix_ms(service: &Service) -> Option<u64> {
    Some(service.health.backup_unix_ms.load(Ordering::Relaxed)).filter(|at| *at > 0)
}

/// Records that this leader transfers the leadership to the preferred zone.
pub fn note_zone_transfer(service: &Service) {
    service.health.has_moved_to_zone.store(true, Ordering::Relaxed);
}

/// Returns whether it has done so since the last call.
#[must_use]
pub fn take_zone_transfer(service: &Service) -> bool {
    service.health.has_moved_to_zone.swap(false, Ordering::Relaxed)
}

/// Sets the repairs that findings and metrics show.
pub fn set_repairs(service: &Service, record: &RepairRecord) {
    service.health.repairs.lock().unwrap_or_else(PoisonError::into_inner).clone_from(record);
}

/// Records why another member cannot repair itself. It is about to exit, so the others speak for it.
pub fn note_blocked_repair(service: &Service, member: NodeId, why: &str) {
    if let Ok(replica) = service.handle()
        && let Some(known) = replica.status().configuration.member(member)
    {
        let condition = Condition::new(FindingCode::RepairBlocked, why).about(&known.name);
        service.health.blocked.lock().unwrap_or_else(PoisonError::into_inner).insert(member, condition);
    }
}

impl Service {
    pub(crate) fn repairs(&self) -> RepairRecord {
        self.health.repairs.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Fails if this member cannot serve and others can.
    pub(crate) fn check_fit(&self) -> Result<(), RequestError> {
        if !self.health.turns_clients_away.load(Ordering::Relaxed) {
            return Ok(());
        }
        let why = health_round(self).remedies.unfit.unwrap_or(Ailment::Stuck).as_reason();
        let error = RequestError::new(ErrorCode::NoLeader, format!("{why}; use another member"));
        Err(RequestError { failure: RequestFailure::Unfit, ..error })
    }

    /// As [`Service::check_fit`], before any part of a write is done.
    pub(crate) fn check_fit_to_write(&self) -> Result<(), RequestError> {
        self.check_fit().map_err(|error| RequestError { failure: RequestFailure::WriteTurnedAway, ..error })
    }

    /// Completes with the error of [`Service::check_fit`], once there is one.
    pub(crate) async fn unfit(&self) -> RequestError {
        let mut rounds = self.health.round.subscribe();
        loop {
            if let Err(error) = self.check_fit() {
                return error;
            }
            // The sender lives as long as the service.
            let _ = rounds.changed().await;
        }
    }
}
