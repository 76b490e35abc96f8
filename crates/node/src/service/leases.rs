//! Leases: keys that are deleted when nobody renews them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kuberaft_core::kv::access::{AccessChange, AccessError, LEASE_OWNER_LEVEL, Need, Principal, Right};
use kuberaft_core::kv::{
    Action, Command, IdempotencyKey, KnownLeader, Lease, LeaseTimer, LogProgress, OpResult, Submission,
    TxnResult, View, Work,
};
use kuberaft_core::supervisor::WitnessedTime;
use kuberaft_runtime::driver::{Handle, Refusal, RefusalReason, WriteSource};
use kuberaft_types::{Consistency, LeaseId, Revision};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};

use super::access::AccessOps;
use super::audit::{AuditLevel, AuditOps, Subject};
use super::explain::own_lease;
use super::follow::FollowOps;
use super::keys::{KeyOps, check_ttl};
use super::local::{LocalReplica, started};
use super::proposals::ProposalOps;
use super::random::random_id;
use super::renewals::batch_renewals;
use super::{ErrorCode, Permit, RequestError};
use crate::ledger::{Budget, Holder, Share};

/// Time between two looks for leases that have ended.
const COUNT_INTERVAL: Duration = Duration::from_millis(250);
/// How long the entry that ends leases may take. If it fails, it is proposed again.
const EXPIRY_TIMEOUT: Duration = Duration::from_millis(500);
/// After it has checked or ended leases, a node pauses so many times as long as that took. Clients' writes come first.
const REST: u32 = 4;

/// Counts the time of leases, and renews them.
pub(super) struct LeaseKeeper {
    timer: Arc<Mutex<LeaseTimer>>,
    /// `budget` bounds it.
    renewals: mpsc::UnboundedSender<Renewal>,
    budget: Budget,
    /// Set when a renewal is refused for overload, and cleared by each count.
    was_overloaded: Arc<AtomicBool>,
}

/// Leases to be renewed, and who waits for them.
struct Renewal {
    leases: Vec<LeaseId>,
    share: Share,
    done: oneshot::Sender<Result<(), RequestError>>,
}

/// The leases that a client may see. It shares them with the state, so it costs nothing until it is read.
pub(crate) struct LeaseList {
    view: View,
    /// What a secondary's source has listed.
    of_source: Option<Vec<Lease>>,
    /// Other users' leases without keys are left out for this one.
    reader: Option<Principal>,
    timer: Arc<Mutex<LeaseTimer>>,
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
        counts.then(|| timer.remaining(lease.record().id, &self.view).unwrap_or_default().as_secs())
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

    /// Renews several leases with one entry. Returns, for each of them, how many seconds it lives.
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
                // The entry is applied here.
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
        let view = self.following.current(deadline).await?.view();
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
        let remaining = started(&self.state, &self.local.oversight)?.timer().remaining(lease, &view);
        // Behind a fence, the standby still needs the granted TTL.
        let remaining = remaining
            .map(|left| if self.following.check_current(&view).is_ok() { left } else { Duration::ZERO });
        Ok(view.lease(lease).cloned().zip(remaining))
    }

    /// All leases, by id, except those of other users that have no keys.
    pub(crate) async fn list(&self, permit: &Permit, deadline: Instant) -> Result<LeaseList, RequestError> {
        let view = self.following.current(deadline).await?.view();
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
        Ok(LeaseList { view, of_source, reader, timer })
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

impl LeaseKeeper {
    /// Keeps the leases of a replica until that stops.
    pub(super) fn start(replica: &Handle, renewal_timeout: Duration, budget: Budget) -> Self {
        let (timer, was_overloaded) = (Arc::default(), Arc::default());
        tokio::spawn(count(replica.clone(), Arc::clone(&timer), Arc::clone(&was_overloaded)));
        let (renewals, waiting) = mpsc::unbounded_channel();
        let replica = replica.clone();
        let count_leases = |renewal: &Renewal| renewal.leases.len();
        tokio::spawn(batch_renewals(waiting, count_leases, move |batch| {
            renew(replica.clone(), batch, renewal_timeout)
        }));
        Self { timer, renewals, budget, was_overloaded }
    }

    fn timer(&self) -> parking_lot::MutexGuard<'_, LeaseTimer> {
        self.timer.lock()
    }

    /// Renews leases, together with others for which this is asked at the same time.
    async fn renew(
        &self,
        holder: &Holder,
        leases: Vec<LeaseId>,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let (done, is_done) = oneshot::channel();
        let share = self.budget.acquire(holder, leases.len(), deadline).await.inspect_err(|_| {
            // A tenant that floods its own share must not keep everyone's leases from expiring.
            self.was_overloaded.fetch_or(!matches!(holder, Holder::User(_)), Ordering::Relaxed);
        })?;
        // If this fails, `done` is dropped.
        let _ = self.renewals.send(Renewal { leases, share, done });
        let outcome = match timeout_at(deadline, is_done).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_stopped)) => Err(Refusal::unknown(RefusalReason::NoLeader).into()),
            Err(_elapsed) => Err(Refusal::unknown(RefusalReason::Timeout).into()),
        };
        if outcome.as_ref().is_err_and(|error| error.code.general() == ErrorCode::Overloaded) {
            self.was_overloaded.store(true, Ordering::Relaxed);
        }
        outcome
    }
}

/// Renews the leases of a batch with one entry.
async fn renew(replica: Handle, batch: Vec<Renewal>, timeout: Duration) {
    let mut leases: Vec<LeaseId> = batch.iter().flat_map(|renewal| &renewal.leases).copied().collect();
    // Apply then visits each lease once, in the order of its tree.
    leases.sort_unstable();
    leases.dedup();
    let command = Command::from(Action::Renew(leases)).encode();
    let outcome = match replica.submit(WriteSource::System, command, timeout).await {
        Ok(answer) => answer.map(drop).map_err(RequestError::from),
        Err(refusal) => Err(refusal.into()),
    };
    for Renewal { done, share: _share, .. } in batch {
        let _ = done.send(outcome.clone());
    }
}

/// Counts the time of leases until the replica stops. Whenever this node leads, it ends those whose time is over.
async fn count(replica: Handle, timer: Arc<Mutex<LeaseTimer>>, was_overloaded: Arc<AtomicBool>) {
    let (revision, begin) = (replica.revision(), Instant::now());
    let (mut ticks, mut time) = (interval(COUNT_INTERVAL), WitnessedTime::default());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while revision.has_changed().is_ok() {
        ticks.tick().await;
        loop {
            let (now, status) =
                (time.advance(kuberaft_types::Instant(0).after(begin.elapsed())), replica.status());
            let leader = KnownLeader::new(status.node_id, status.term, status.leader, status.has_quorum);
            let started = Instant::now();
            let (actions, is_behind) = {
                // While a snapshot loads, the timer pauses. That can only make a lease end later.
                let Some(view) = replica.store().map(|store| store.view()) else { break };
                let mut timer = timer.lock();
                let refuses = was_overloaded.swap(false, Ordering::Relaxed)
                    || status.is_space_low
                    || replica.rejects_growth();
                let (commit_index, last_index) = (status.commit_index, status.last_log_index);
                timer.observe(now, LogProgress { commit_index, last_index, refuses });
                (timer.count(now, leader, &view), timer.is_behind())
            };
            for action in actions {
                // If it fails, the timer returns it again.
                let _ =
                    replica.submit(WriteSource::System, Command::from(action).encode(), EXPIRY_TIMEOUT).await;
            }
            if !is_behind {
                break;
            }
            sleep(started.elapsed().saturating_mul(REST)).await;
        }
    }
}
