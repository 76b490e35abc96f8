//! Decides which call may delete a key of the queue.
//!
//! All calls with one lease share a key, and any write of a call that has ended may arrive after its retry has succeeded. So:
//!
//! - A call writes the key, and succeeds only if that write is the latest when the key is first in the queue. Only a
//!   holder's repeated call does without the write (`holds.rs`).
//! - A call that ends otherwise deletes the key only if its write is still the latest.
//! - A call that finds the key first in the queue never deletes it, because its client may already hold the lock.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::kv::{
    Command, Compare, CompareTarget, IdempotencyKey, Keys, Op, OpResult, Ops, RangeRequest, Relation, Row,
    Txn, TxnResult,
};
use kuberaft_runtime::driver::WriteOutcome;
use kuberaft_types::internal::Backoff;
use kuberaft_types::{LogIndex, Revision};

#[cfg(not(feature = "fuzzing"))]
use self::unchanged as still_own;
use super::holds::ClaimEntry;
#[cfg(feature = "fuzzing")]
use super::planted::still_own;
use super::{QueueOps, queue};
use crate::service::random::random_id;
use crate::service::{ErrorCode, Permit, RequestError};

/// A member that is cut off tries to leave the queue for at least so long. After that, the place ends with its lease.
const PATIENCE: Duration = Duration::from_hours(1);

/// A delete that was given up has arrived by then, or its stream has ended.
const DELETE_LIFETIME: Duration = Duration::from_mins(10);

/// A call's write of its key.
#[derive(Clone, Copy)]
pub(super) struct Written {
    pub(super) revision: Revision,
    pub(super) created: Revision,
    /// The key was first in the queue before this write.
    pub(super) may_be_held: bool,
}

pub(super) fn unchanged(_: &QueueOps, written: Written) -> CompareTarget {
    CompareTarget::ModRevision(written.revision)
}

/// One call's hold on its key. It leaves the queue when it is dropped.
pub(super) struct Claim {
    writer: Arc<KeyWriter>,
    written: Option<Written>,
    pending: Option<PendingWrite>,
}

/// A later write, whose outcome is unknown.
struct PendingWrite {
    command: Command,
    /// What this member had applied before it.
    bound: LogIndex,
}

struct KeyWriter {
    queues: Arc<QueueOps>,
    permit: Permit,
    queue: Keys,
    key: Bytes,
    entry: ClaimEntry,
}

impl Claim {
    pub(super) fn new(queues: &Arc<QueueOps>, permit: &Permit, name: &[u8], key: Bytes) -> Self {
        let entry = ClaimEntry::new(queues, key.clone());
        let writer =
            KeyWriter { queues: Arc::clone(queues), permit: permit.clone(), queue: queue(name), key, entry };
        Self { writer: Arc::new(writer), written: None, pending: None }
    }

    /// Returns `None` if the key exists.
    pub(super) async fn create(&mut self, put: Op) -> Result<Option<Written>, RequestError> {
        self.write(Revision(0), [put].into()).await
    }

    /// Returns `None` if the key has changed since it was `found`. `head` reads the first key of the queue.
    pub(super) async fn take_over(
        &mut self,
        found: &Row,
        put: Op,
        head: RangeRequest,
    ) -> Result<Option<Written>, RequestError> {
        self.write(found.mod_revision(), [put, Op::Range(Box::new(head))].into()).await
    }

    async fn write(&mut self, expected: Revision, ops: Ops) -> Result<Option<Written>, RequestError> {
        // Only the idempotency key can tell later whether this call wrote the key, or its retry did.
        let idempotency_key = IdempotencyKey::new(format!("queue-{:x}", random_id()?)).ok();
        let action = self.writer.only_if(CompareTarget::ModRevision(expected), ops).into();
        let bound = self.writer.queues.local.handle()?.status().applied_index;
        let pending =
            self.pending.insert(PendingWrite { command: Command { action, idempotency_key }, bound });
        // With a bound, it does not compete for the room of pinned outcomes, which another client may have filled.
        let mut result = self.writer.write(&pending.command, Some(bound)).await;
        if result.as_ref().is_err_and(|error| error.code == ErrorCode::Forgotten) {
            // This was the first attempt, so nothing was forgotten.
            result = self.writer.write(&pending.command, None).await;
        }
        if !result.as_ref().is_err_and(|error| error.outcome == WriteOutcome::Unknown) {
            self.pending = None;
        }
        self.written = self.writer.written(&result?);
        Ok(self.written)
    }

    /// Leaves the key as it is.
    pub(super) fn keep(mut self) {
        self.written = None;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.written.is_some() || self.pending.is_some() {
            tokio::spawn(Arc::clone(&self.writer).leave(self.written, self.pending.take()));
        }
    }
}

impl KeyWriter {
    fn only_if(&self, target: CompareTarget, success: Ops) -> Txn {
        let compare = Compare { keys: Keys::One(self.key.clone()), relation: Relation::Equal, target };
        Txn { compares: [compare].into(), success, failure: Ops::new() }
    }

    fn written(&self, result: &TxnResult) -> Option<Written> {
        let [OpResult::Put { create_revision, .. }, rest @ ..] = &result.results[..] else { return None };
        let is_own = |row: &Row| row.create_revision() == *create_revision || row.key() == self.key;
        let may_be_held = matches!(rest, [OpResult::Range(head)] if head.rows.iter().any(is_own));
        Some(Written { revision: result.revision, created: *create_revision, may_be_held })
    }

    async fn write(&self, command: &Command, bound: Option<LogIndex>) -> Result<TxnResult, RequestError> {
        self.write_as(&Permit { bound, ..self.permit.clone() }, command).await
    }

    async fn write_as(&self, permit: &Permit, command: &Command) -> Result<TxnResult, RequestError> {
        self.queues.keys.write(permit, command.clone(), self.queues.local.step_deadline()).await
    }

    /// The call may have ended because its user has lost the right to this key. The key must go all the same, or it would
    /// get the lock with nobody waiting for it.
    async fn delete_own(&self, delete: &Command) -> Result<TxnResult, RequestError> {
        match self.write(delete, None).await {
            Err(refusal) if refusal.is_denial() => self.write_as(&Permit::member(), delete).await,
            deleted => deleted,
        }
    }

    async fn leave(self: Arc<Self>, mut written: Option<Written>, pending: Option<PendingWrite>) {
        if let Some(PendingWrite { command, bound }) = pending {
            written = self
                .insist(|| self.write(&command, Some(bound)))
                .await
                .and_then(|result| self.written(&result));
        }
        let Some(written) = written.filter(|written| !written.may_be_held) else { return };
        let mut delete = [Op::Delete(Keys::One(self.key.clone()))].into();
        // The source's members grant a repeated call without asking those of a secondary, so the first key must stay.
        if self.queues.following.may_follow_kuberaft(self.queues.local.step_deadline()).await {
            let target = CompareTarget::CreateRevision(written.created.prev());
            let is_first = Compare { keys: self.queue.clone(), relation: Relation::Greater, target };
            let unless_first = Txn { compares: [is_first].into(), success: Ops::new(), failure: delete };
            delete = [Op::Txn(Box::new(unless_first))].into();
        }
        if !self.entry.begin_delete(written.created) {
            return;
        }
        let delete = self.only_if(still_own(&self.queues, written), delete).into();
        if self.insist(|| self.delete_own(&delete)).await.is_none() {
            // The last attempt may still be on its way, so the entry stays.
            tokio::time::sleep(DELETE_LIFETIME).await;
        }
    }

    /// Repeats a write through an outage, which is what ends most calls early.
    async fn insist<F>(&self, write: impl Fn() -> F) -> Option<TxnResult>
    where
        F: Future<Output = Result<TxnResult, RequestError>>,
    {
        for pause in Backoff::REQUEST.within(PATIENCE) {
            let error = match write().await {
                Ok(result) => return Some(result),
                Err(error) => error,
            };
            let passes = error.code.needs_other_member()
                || matches!(
                    error.code.general(),
                    ErrorCode::NoQuorum
                        | ErrorCode::Timeout
                        | ErrorCode::Overloaded
                        | ErrorCode::Unreadable
                        | ErrorCode::Source
                );
            if !passes || *self.queues.local.state.draining.borrow() {
                break;
            }
            tokio::time::sleep(pause).await;
        }
        None
    }
}
