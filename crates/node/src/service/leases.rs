//! Leases: keys that are deleted when nobody renews them.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kuberaft_core::kv::access::{AccessChange, AccessError, LEASE_OWNER_LEVEL, Need, Principal, Right};
use kuberaft_core::kv::{
    Action, Command, IdempotencyKey, Lease, LeaseTimer, OpResult, Submission, TxnResult, View, Work,
};
use kuberaft_runtime::driver::LeaseCall;
use kuberaft_types::{Consistency, LeaseId, Revision};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::access::AccessOps;
use super::audit::{AuditLevel, AuditOps, Subject};
use super::explain::own_lease;
use super::follow::FollowOps;
use super::keys::{KeyOps, check_ttl};
use super::lease_keeper::LeaseKeeper;
use super::local::{LocalReplica, started};
use super::proposals::ProposalOps;
use super::random::random_id;
use super::time::left;
use super::{ErrorCode, Permit, RequestError};

/// The leases that a client may see. It shares them with the state, so it costs nothing until it is read.
pub(crate) struct LeaseList {
    view: View,
    /// What a secondary's source has listed.
    of_source: Option<Vec<Lease>>,
    /// Other users' leases without keys are left out for this one.
    reader: Option<Principal>,
    timer: Arc<Mutex<LeaseTimer>>,
    /// Behind a fence, no lease has time left.
    is_fenced: bool,
}

impl LeaseList {
    /// How many there are at most.
    pub(crate) fn len_max(&self) -> usize {
        self.of_source.as_ref().map_or(usize::try_from(self.view.lease_count()).unwrap_or_default(), Vec::len)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Lease> {
        let is_shown = |lease: &&Lease| {
            self.reader.as_ref().is_none_or(|reader| !self.view.is_foreign_lease(reader, lease))
        };
        let own = self.of_source.is_none().then(|| self.view.leases().filter(is_shown));
        self.of_source.iter().flatten().chain(own.into_iter().flatten())
    }

    /// Returns how long a lease still lives, unless this is a secondary, which does not count down.
    pub(crate) fn remaining_seconds(&self, lease: &Lease) -> Option<u64> {
        // Locked for each lease, because a long list must not hold up the countdown.
        let timer = self.timer.lock();
        let counts = self.view.access().follow().following().is_none();
        let remaining = timer.remaining(lease.record().id, &self.view).filter(|_| !self.is_fenced);
        counts.then(|| remaining.unwrap_or_default().as_secs())
    }
}

/// Grants, renews and revokes leases.
pub(crate) struct LeaseOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) audit: Arc<AuditOps>,
    pub(super) proposals: Arc<ProposalOps>,
    pub(super) following: Arc<FollowOps>,
    pub(super) access: Arc<AccessOps>,
    pub(super) keys: Arc<KeyOps>,
    pub(super) state: OnceLock<LeaseKeeper>,
}

impl LeaseOps {
    /// Grants a lease for `ttl_seconds`, and returns its id: the `wanted` one, or one that nobody can guess.
    pub(crate) async fn grant(
        &self,
        permit: &Permit,
        wanted: Option<LeaseId>,
        ttl_seconds: u64,
        deadline: Instant,
    ) -> Result<LeaseId, RequestError> {
        check_ttl(ttl_seconds)?;
        let lease = match wanted {
            Some(wanted) if wanted != LeaseId::NONE => wanted,
            // Positive also as a signed number, as etcd's clients have it.
            _ => LeaseId((random_id()? >> 1).max(1)),
        };
        self.keys.write(permit, Action::Grant { lease, ttl_seconds }.into(), deadline).await?;
        Ok(lease)
    }

    /// Renews a lease: its time begins again. Returns how many seconds it lives.
    pub(crate) async fn renew(
        &self,
        permit: &Permit,
        lease: LeaseId,
        deadline: Instant,
    ) -> Result<u64, RequestError> {
        self.renew_all(permit, &[lease], deadline).await.swap_remove(0)
    }

    /// Renews several leases together. Returns, for each of them, how many seconds it lives.
    pub(crate) async fn renew_all(
        &self,
        permit: &Permit,
        leases: &[LeaseId],
        deadline: Instant,
    ) -> Vec<Result<u64, RequestError>> {
        let need = |lease| Need::LeaseKeys(Right::Write, lease);
        if let Err(error) = self.audit.await_room(permit, deadline).await {
            return vec![Err(error); leases.len()];
        }
        // A holder that has stayed behind a fence must learn that it has lost its locks.
        let unexpired = self
            .access
            .check_unexpired(permit, deadline)
            .await
            .and_then(|()| self.following.check_current(&self.local.handle()?.access()));
        let mut results: Vec<_> =
            leases.iter().map(|lease| unexpired.clone().and(check_id(*lease)).map(|()| 0)).collect();
        let lines: Vec<_> = leases
            .iter()
            .map(|lease| self.audit.begin(permit, AuditLevel::All, Subject::Lease(*lease)))
            .collect();
        // The entry is shared with other clients and names none, so apply cannot check it.
        if self.local.is_auth_enabled() || self.access.open_to() != super::OpenTo::Everyone {
            for (lease, result) in leases.iter().zip(&mut results).filter(|(_, result)| result.is_ok()) {
                let checking = self.access.readable(permit, need(*lease), Consistency::Stale, deadline);
                *result = Box::pin(checking).await.map(|_| 0);
                if result.is_ok() {
                    *result = Box::pin(self.await_own(permit, *lease, deadline)).await.map(|()| 0);
                }
            }
        }
        let allowed = leases.iter().zip(&results).filter(|(_, result)| result.is_ok());
        let allowed: Vec<_> = allowed.map(|(lease, _)| *lease).collect();
        let forwarded = match self.following.follower().filter(|_| !allowed.is_empty()) {
            Some(follower) => Box::pin(follower.renew(&allowed, deadline)).await.transpose(),
            None => None,
        };
        if let Some(ttls) = forwarded {
            for (at, result) in results.iter_mut().filter(|result| result.is_ok()).enumerate() {
                *result = ttls
                    .as_ref()
                    .map_err(Clone::clone)
                    .and_then(|ttls| Some(ttls[at]).filter(|ttl| *ttl > 0).ok_or_else(no_lease));
            }
        } else if !allowed.is_empty() {
            let renewing = async {
                self.local.oversight.check_fit()?;
                started(&self.state, &self.local.oversight)?
                    .renew(permit.holder(), allowed, deadline)
                    .await?;
                // The entry, or the read index, is applied here.
                self.local.loaded_store(deadline).await
            };
            let store = renewing.await;
            for (lease, result) in leases.iter().zip(&mut results).filter(|(_, result)| result.is_ok()) {
                *result = store.as_ref().map_err(Clone::clone).and_then(|store| {
                    self.access.judge(store, permit, need(*lease))?;
                    self.check_own(store, permit, *lease)?;
                    self.following.check_current(store)?;
                    store.lease(*lease).map(|lease| lease.record().ttl_seconds).ok_or_else(no_lease)
                });
            }
        }
        for ((lease, result), line) in leases.iter().zip(&results).zip(lines) {
            line.end_about(Subject::Lease(*lease), result.as_ref().map(|_| None));
        }
        results
    }

    fn is_foreign(&self, view: &View, permit: &Permit, lease: &Lease) -> bool {
        view.is_foreign_lease(&permit.principal, lease)
            && self.local.handle().is_ok_and(|replica| replica.feature_level() >= LEASE_OWNER_LEVEL)
    }

    fn check_own(&self, view: &View, permit: &Permit, id: LeaseId) -> Result<(), RequestError> {
        if view.lease(id).is_some_and(|lease| self.is_foreign(view, permit, lease)) {
            return Err(permit
                .explain(AccessError::PermissionDenied)
                .naming_permission(|| Some(own_lease(id))));
        }
        Ok(())
    }

    /// Refuses another user's lease without keys, once this member is sure that it has not missed a first key.
    async fn await_own(&self, permit: &Permit, id: LeaseId, deadline: Instant) -> Result<(), RequestError> {
        let checked = self.check_own(&*self.local.loaded_store(deadline).await?, permit, id);
        let Err(refusal) = checked else { return Ok(()) };
        self.access.catch_up_before(refusal, deadline).await?;
        self.check_own(&*self.local.loaded_store(deadline).await?, permit, id)
    }

    /// Ends a lease. Returns the revision of the store after that, and how many keys were deleted.
    pub(crate) async fn revoke(
        &self,
        permit: &Permit,
        lease: LeaseId,
        idempotency_key: Option<IdempotencyKey>,
        deadline: Instant,
    ) -> Result<(Revision, u64), RequestError> {
        check_id(lease)?;
        let command = Command { action: Action::Revoke(lease), idempotency_key };
        let result = self.keys.write(permit, command, deadline).await?;
        Ok((result.revision, deleted_by(&result)))
    }

    /// Ends the leases without keys that live at least `seconds_min`, and returns their number. Apply chooses them, so no key that
    /// is attached meanwhile can be lost.
    pub(crate) async fn revoke_empty(
        &self,
        permit: &Permit,
        seconds_min: u64,
        deadline: Instant,
    ) -> Result<u64, RequestError> {
        let change = AccessChange::RevokeEmptyLeases(seconds_min);
        let (text, work) = (change.to_string(), Work::Access(change));
        let submission = Submission { principal: Some(permit.principal.clone()), shown: Vec::new(), work };
        let line = self.audit.begin(permit, AuditLevel::Admin, Subject::Change(&text, &[]));
        let result = self.proposals.propose(permit, submission.encode(), deadline).await;
        line.end(result.as_ref().map(|result| Some(result.revision)));
        Ok(deleted_by(&result?))
    }

    /// A lease, and how long it still lives; `None` if there is none with this id. The caller says whether it `shows_keys`.
    pub(crate) async fn get(
        &self,
        permit: &Permit,
        lease: LeaseId,
        shows_keys: bool,
        deadline: Instant,
    ) -> Result<Option<(Lease, Duration)>, RequestError> {
        let need = if shows_keys { Need::LeaseKeys(Right::Read, lease) } else { Need::AnyUser };
        let view =
            self.with_renewals(LeaseCall { wanted: vec![lease], ..LeaseCall::default() }, deadline).await?;
        let checked = self.access.judge(&view, permit, need);
        self.audit.note_read(permit, Subject::Lease(lease), checked.as_ref().map(|()| view.revision()));
        checked?;
        if self.following.follower().is_some() && view.access().follow().fences.is_empty() {
            self.following.check_current(&view)?;
        }
        if let Some(follower) = self.following.follower()
            && let Some(mut found) = Box::pin(follower.leases(&view, Some(lease), deadline)).await?
        {
            return Ok(found
                .pop()
                .map(|lease| (lease.clone(), Duration::from_secs(lease.record().remaining_seconds))));
        }
        let view = self.after_promotion(view, permit, need, deadline).await?;
        let remaining = started(&self.state, &self.local.oversight)?.timer.lock().remaining(lease, &view);
        // Behind a fence, the standby still needs the granted TTL.
        let remaining = remaining
            .map(|left| if self.following.check_current(&view).is_ok() { left } else { Duration::ZERO });
        Ok(view.lease(lease).cloned().zip(remaining))
    }

    /// All leases, by id, except those of other users that have no keys.
    /// The caller says whether it `shows_times`.
    pub(crate) async fn list(
        &self,
        permit: &Permit,
        shows_times: bool,
        deadline: Instant,
    ) -> Result<LeaseList, RequestError> {
        let call = LeaseCall { all_from: shows_times.then_some(LeaseId::NONE), ..LeaseCall::default() };
        let view = self.with_renewals(call, deadline).await?;
        let checked = self.access.judge(&view, permit, Need::AllLeases);
        self.audit.note_read(permit, Subject::None, checked.as_ref().map(|()| view.revision()));
        checked?;
        // A fenced cluster lists them, because its standby copies them once more.
        if view.access().follow().fences.is_empty() {
            self.following.check_current(&view)?;
        }
        let of_source = match self.following.follower() {
            Some(follower) => Box::pin(follower.leases(&view, None, deadline)).await?,
            None => None,
        };
        let view = match of_source {
            Some(_) => view,
            None => self.after_promotion(view, permit, Need::AllLeases, deadline).await?,
        };
        let reader =
            (self.local.handle()?.feature_level() >= LEASE_OWNER_LEVEL).then(|| permit.principal.clone());
        let timer = Arc::clone(&started(&self.state, &self.local.oversight)?.timer);
        let is_fenced = self.following.check_current(&view).is_err();
        Ok(LeaseList { view, of_source, reader, timer, is_fenced })
    }

    /// Returns the current state, once this member also knows the renewals that `call` asks for.
    async fn with_renewals(&self, call: LeaseCall, deadline: Instant) -> Result<View, RequestError> {
        let replica = self.local.handle()?;
        loop {
            if replica.store().is_some_and(|store| store.renews_in_memory()) {
                self.local.oversight.check_fit()?;
                if replica.lease_barrier(call.clone(), left(deadline)?).await.is_ok() {
                    let view = self.local.loaded_store(deadline).await?.view();
                    if view.renews_in_memory() {
                        return Ok(view);
                    }
                }
            }
            // This waits for a leader, and says why there is none.
            let view = Box::pin(self.following.current(deadline)).await?.view();
            if !view.renews_in_memory() {
                return Ok(view);
            }
        }
    }

    /// A view from before the promotion may lack leases.
    async fn after_promotion(
        &self,
        view: View,
        permit: &Permit,
        need: Need<'_>,
        deadline: Instant,
    ) -> Result<View, RequestError> {
        if view.access().follow().following().is_none() {
            return Ok(view);
        }
        Ok(Box::pin(self.access.readable(permit, need, Consistency::Linearizable, deadline)).await?.view())
    }
}

fn deleted_by(result: &TxnResult) -> u64 {
    if let Some(OpResult::Delete { deleted, .. }) = result.results.first() { *deleted } else { 0 }
}

pub(crate) fn no_lease() -> RequestError {
    RequestError::new(ErrorCode::LeaseNotFound, "no such lease")
}

/// No log entry can name the lease that is none. One that did would fail all renewals that it holds.
fn check_id(lease: LeaseId) -> Result<(), RequestError> {
    if lease == LeaseId::NONE { Err(no_lease()) } else { Ok(()) }
}
