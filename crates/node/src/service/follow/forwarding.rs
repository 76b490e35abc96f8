//! Serves clients' requests together with the source. Permissions are checked here, and the source sees only the follower's user.

use std::time::Duration;

use kuberaft_backup::follow::ports::{Call, FollowHost, FollowSource};
use kuberaft_backup::follow::{FollowError, RequestKind, catch_up, route};
use kuberaft_core::kv::access::AccessError;
use kuberaft_core::kv::follow::{FollowChange, FollowPhase, is_provisional};
use kuberaft_core::kv::{
    Action, Command, IdempotencyKey, Lease, LeaseRecord, Op, OpResult, Row, StateRecord, Store, Submission,
    Txn, TxnResult, View, Work,
};
use kuberaft_runtime::driver::{StoreGuard, WriteOutcome};
use kuberaft_types::{Consistency, LeaseId, LogIndex, Revision};
use tokio::time::{Instant, timeout_at};

use super::{FollowOps, Follower};
use crate::service::random::random_id;
use crate::service::{ErrorCode, Permit, RequestError};
use crate::source::{SourceConnection, SourceKind};
use crate::traffic::RequestStage;

/// How long a write that has succeeded waits to come back through the watch.
const ECHO_TIMEOUT: Duration = Duration::from_secs(1);
pub(in crate::service) const NO_FLAG: &str =
    "this cluster follows another one, but this member was started without --follow";

pub(super) fn unavailable(detail: String, outcome: WriteOutcome) -> RequestError {
    RequestError { outcome, ..RequestError::new(ErrorCode::Source, detail) }
}

/// Runs a routed request within its deadline.
async fn bounded<T>(kind: RequestKind, deadline: Instant, call: impl Call<T>) -> Result<T, RequestError> {
    let outcome = if kind == RequestKind::Read { WriteOutcome::NotApplied } else { WriteOutcome::Unknown };
    let late = "the deadline has passed, because the source is slow or this cluster lags: see `kuberaft follow status`";
    let result = timeout_at(deadline, call).await.map_err(|_| unavailable(late.into(), outcome))?;
    result.map_err(|error| match error {
        FollowError::Refused(kuberaft_core::kv::TxnError::QuotaExceeded) => RequestError::new(
            ErrorCode::NoSpace,
            "the source is out of space: its quota, a tenant's quota or its disk is full",
        ),
        FollowError::Refused(error) => error.into(),
        FollowError::ReadOnly => AccessError::ReadOnly.into(),
        // Clients recognize etcd's errors by their text.
        FollowError::Rejected(text) => {
            RequestError::new(ErrorCode::Invalid, text.trim_start_matches("etcdserver: ").to_owned())
        }
        FollowError::Lost(_) => unavailable(error.to_string(), outcome),
        _ => unavailable(error.to_string(), WriteOutcome::NotApplied),
    })
}

impl Follower {
    async fn ask<T: Send, F: Call<T>>(
        &self,
        kind: RequestKind,
        deadline: Instant,
        ask: impl Fn(SourceConnection) -> F + Send + Sync,
    ) -> Result<Option<T>, RequestError> {
        bounded(kind, deadline, route(self, kind, deadline - self.started, ask)).await
    }

    /// Returns each lease's TTL at the source, or 0. Here and below, `None` means that this cluster has taken over.
    pub(in crate::service) async fn renew(
        &self,
        leases: &[LeaseId],
        deadline: Instant,
    ) -> Result<Option<Vec<u64>>, RequestError> {
        self.ask(RequestKind::Renewal, deadline, |source| async move { source.renew(leases).await }).await
    }

    /// Returns the source's leases, or the `only` one, with their keys in `view`. Only that one has its remaining time.
    pub(in crate::service) async fn leases(
        &self,
        view: &View,
        only: Option<LeaseId>,
        deadline: Instant,
    ) -> Result<Option<Vec<Lease>>, RequestError> {
        let read = |source: SourceConnection| async move {
            let mut leases = Vec::new();
            for id in if let Some(id) = only { vec![id] } else { source.leases().await? } {
                let own = view.lease(id);
                if let Some(own) = own.filter(|own| only.is_none() && !is_provisional(own)) {
                    leases.push(own.clone());
                } else if let Some((ttl_seconds, remaining_seconds)) = source.lease_time(id).await? {
                    // A fenced source confirms no time. The promotion will end that soon, one way or the other.
                    let is_fencing =
                        self.state().following().is_some_and(|link| link.phase == FollowPhase::Fencing);
                    if remaining_seconds == 0 && is_fencing {
                        return Err(FollowError::Fenced);
                    }
                    let mut copy = Store::copy_of(view);
                    copy.load(StateRecord::Lease(LeaseRecord {
                        index: LogIndex(0),
                        id,
                        ttl_seconds,
                        remaining_seconds,
                    }));
                    leases.extend(copy.lease(id).cloned());
                }
            }
            leases.sort_unstable_by_key(|lease| lease.record().id);
            Ok(leases)
        };
        self.ask(RequestKind::Read, deadline, read).await
    }

    /// Waits until this member has a forwarded write, and adds what only the state can tell.
    async fn complete(&self, action: &Action, result: &mut TxnResult) -> Result<(), FollowError> {
        self.reach(result.revision).await?;
        let view = self.view().await?;
        match action {
            Action::Compact(revision) => self.propose(FollowChange::Compact(*revision)).await?,
            Action::Revoke(lease) => {
                let changes = view
                    .changes(result.revision)
                    .into_iter()
                    .flatten()
                    .take_while(|change| change.row().mod_revision() == result.revision);
                let deleted = changes.filter(|change| {
                    change.row().is_deletion() && change.previous().is_some_and(|row| row.lease() == *lease)
                });
                result
                    .results
                    .push(OpResult::Delete { deleted: deleted.count() as u64, previous: Vec::new() });
            }
            Action::Txn(txn) | Action::TxnWithLease { txn, .. } => {
                let has_changed = has_changed(result);
                if has_changed {
                    self.count_forwarded(&view, result.revision);
                }
                if let (Some(unmet), Some(compare)) = (&mut result.unmet, txn.compares.first()) {
                    let before = if has_changed { result.revision.prev() } else { result.revision };
                    *unmet = view
                        .get_at(compare.keys.first(), before)
                        .ok()
                        .flatten()
                        .map_or(Revision(0), Row::mod_revision);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn has_changed(result: &TxnResult) -> bool {
    result.results.iter().any(|result| match result {
        OpResult::Txn(inner) => has_changed(inner),
        _ => matches!(result, OpResult::Put { .. } | OpResult::Delete { deleted: 1.., .. }),
    })
}

impl FollowOps {
    /// Returns the follower, unless this member knows that its cluster takes writes itself.
    pub(in crate::service) fn follower(&self) -> Option<&Follower> {
        self.follower.get().filter(|follower| {
            let view = follower.replica.access();
            view.access().follow().following().is_some() || !self.local.knows_access()
        })
    }

    /// Returns whether writes go to a source that is not known to be etcd.
    pub(in crate::service) async fn may_follow_kuberaft(&self, deadline: Instant) -> bool {
        let Some(follower) = self.follower() else { return false };
        let kind = async { follower.source.connect(None).await?.kind().await };
        !matches!(timeout_at(deadline, kind).await, Ok(Ok(SourceKind::Etcd | SourceKind::Etcd35)))
    }

    /// Waits until this member has all that the source has acknowledged.
    pub(in crate::service) async fn catch_up_with_source(
        &self,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let follower =
            self.follower.get().ok_or_else(|| unavailable(NO_FLAG.into(), WriteOutcome::NotApplied))?;
        bounded(RequestKind::Read, deadline, catch_up(follower, deadline - follower.started)).await
    }

    /// Has the source carry out a client's write, or this cluster if it has taken over by then.
    pub(in crate::service) async fn forward(
        &self,
        follower: &Follower,
        permit: &Permit,
        mut submission: Submission,
        deadline: Instant,
    ) -> Result<TxnResult, RequestError> {
        if self.local.is_auth_enabled() {
            // Apply never sees this write, and the check depends on the keys of leases.
            let store = self.current(deadline).await?;
            store.authorize_submission(&submission).map_err(|refusal| permit.explain(refusal))?;
        }
        if let Work::Command(Command { action, idempotency_key }) = &mut submission.work {
            if idempotency_key.is_some() {
                self.local.read_barrier(deadline).await?;
                match follower.state().following().map(|link| link.forwards) {
                    Some(true) => self.claim_key(permit, idempotency_key.take(), deadline).await?,
                    Some(false) => return Err(AccessError::ReadOnly.into()),
                    None => {}
                }
            }
            let action = &*action;
            let shown = !submission.shown.is_empty();
            if let Some(mut result) = follower
                .ask(RequestKind::Write, deadline, |source| async move { source.write(action, shown).await })
                .await?
            {
                // The write has succeeded, whatever happens here.
                let _ = timeout_at(
                    deadline.min(Instant::now() + ECHO_TIMEOUT),
                    follower.complete(action, &mut result),
                )
                .await;
                return Ok(result);
            }
        }
        self.proposals.propose(permit, self.proposals.bounded(permit, submission.encode()), deadline).await
    }

    /// etcd's API has no idempotency keys. To forward a write at most once, the key is used up here, by a request that nothing equals.
    async fn claim_key(
        &self,
        permit: &Permit,
        idempotency_key: Option<IdempotencyKey>,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        // It names no key, so it needs no permission: empty transactions spell random bits, in the branch that is not taken.
        let bits = random_id()?;
        let spelled = |bit: u32| {
            let mut txn = Txn::default();
            if bits >> bit & 1 == 1 {
                txn.success.push(Op::Txn(Box::default()));
            }
            Op::Txn(txn.into())
        };
        let unique = Txn { failure: (0..u64::BITS).map(spelled).collect(), ..Txn::default() };
        let work = Work::Command(Command { action: unique.into(), idempotency_key });
        let claim = Submission { principal: Some(permit.principal.clone()), shown: Vec::new(), work };
        let claimed =
            self.proposals.propose(permit, self.proposals.bounded(permit, claim.encode()), deadline).await;
        permit.trace.enter(RequestStage::Source);
        match claimed {
            Err(error) if error.code == ErrorCode::IdempotencyConflict => {
                let detail = "a write with this idempotency key was already forwarded to the source, which does not remember its outcome";
                Err(RequestError {
                    code: ErrorCode::Forwarded,
                    retry_after: None,
                    ..unavailable(detail.into(), WriteOutcome::Unknown)
                })
            }
            claimed => claimed.map(drop),
        }
    }

    /// The state with all acknowledged writes, including those of the source if this cluster follows one.
    pub(in crate::service) async fn current(
        &self,
        deadline: Instant,
    ) -> Result<StoreGuard<'_>, RequestError> {
        if self.follower().is_none() {
            let store = self.local.fresh(Consistency::Linearizable, deadline).await?;
            if store.access().follow().following().is_none() {
                return Ok(store);
            }
        }
        Box::pin(self.catch_up_with_source(deadline)).await?;
        self.local.loaded_store(deadline).await
    }
}
