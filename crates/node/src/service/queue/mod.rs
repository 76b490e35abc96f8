//! The queue for a lock or for leadership, as etcd's clients keep it: each waiting client has a key below the name, attached to
//! its lease, and the oldest key has the lock. So clients that wait here and those that wait by themselves share a queue.

mod claim;
pub(super) mod holds;
#[cfg(feature = "fuzzing")]
pub(super) mod planted;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use kuberaft_core::kv::{
    Compare, CompareTarget, Filter, Keys, Op, Ops, RangeRequest, Relation, Row, RowChange, Sort, SortBy, Txn,
};
use kuberaft_runtime::HeldKey;
use kuberaft_types::{Consistency, LeaseId, Revision, RowRevision};

use self::claim::Claim;
use self::holds::Holds;
use super::audit::AuditOps;
use super::follow::FollowOps;
use super::keys::KeyOps;
use super::leases::LeaseOps;
use super::local::LocalReplica;
use super::watch::{Watch, WatchOps};
use super::{ErrorCode, Permit, RequestError};
use crate::ledger::Share;

/// A client without a lease gets one that lives this long, in seconds, and is not renewed.
const TTL_SECONDS: u64 = 60;
/// What an observer takes for each candidate, besides its row.
const CANDIDATE_BYTES: usize = 160;

/// A client's place.
#[derive(Clone)]
pub(crate) struct QueuePlace {
    pub(crate) key: Bytes,
    /// Revision at which the key was created: the lowest one has the lock.
    pub(crate) created: Revision,
    pub(crate) lease: LeaseId,
}

/// Why a client did not get, or no longer has, the lock or the leadership.
pub(crate) enum QueueError {
    /// Its key was deleted while it waited, for example with its lease.
    Expired,
    /// Its key is not in the queue.
    NotQueued,
    /// The node stops.
    Stopped,
    /// A read or a write failed.
    Failed(RequestError),
}

impl From<RequestError> for QueueError {
    fn from(error: RequestError) -> Self {
        Self::Failed(error)
    }
}

/// All keys of the queue `name`.
fn queue(name: &[u8]) -> Keys {
    Keys::prefix(&[name, b"/"].concat())
}

/// Compares holds as long as the key is the one that was created then.
fn is_created_at(key: &Bytes, created: Revision) -> Compare {
    let target = CompareTarget::CreateRevision(created);
    Compare { keys: Keys::One(key.clone()), relation: Relation::Equal, target }
}

/// Reads the first `limit` keys of a queue, or all if that is 0.
fn oldest(name: &[u8], limit: u64) -> RangeRequest {
    let sort = Some(Sort { by: SortBy::CreateRevision, descending: false });
    RangeRequest { limit, sort, ..RangeRequest::new(queue(name)) }
}

/// Locks and elections.
pub struct QueueOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) audit: Arc<AuditOps>,
    pub(super) following: Arc<FollowOps>,
    pub(super) keys: Arc<KeyOps>,
    pub(super) leasing: Arc<LeaseOps>,
    pub(super) watches: Arc<WatchOps>,
    pub(super) holds: Holds,
    #[cfg(feature = "fuzzing")]
    pub(super) leaves_by_creation: std::sync::atomic::AtomicBool,
}

impl QueueOps {
    /// Waits until a client has the lock, or leads. One that is in the queue already keeps its place. Without
    /// `value`, it also keeps the one that it has.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        permit: &Permit,
        name: &[u8],
        lease: LeaseId,
        value: Option<Bytes>,
    ) -> Result<QueuePlace, QueueError> {
        // A client that could join the queue and not wait in it would hold up all others.
        self.watches.check(permit, &queue(name), self.local.step_deadline()).await?;
        let lease = match lease {
            LeaseId::NONE => {
                self.leasing.grant(permit, None, TTL_SECONDS, self.local.step_deadline()).await?
            }
            lease => lease,
        };
        let key = Bytes::from([name, b"/", format!("{:x}", lease.0).as_bytes()].concat());
        let created = self.take_turn(permit, name, &key, lease, value).await?;
        self.note_grant(HeldKey { key: key.clone(), create_revision: created });
        Ok(QueuePlace { key, created, lease })
    }

    /// Returns the revision at which `key` was created, once it is first in the queue and no earlier call can delete it.
    async fn take_turn(
        self: &Arc<Self>,
        permit: &Permit,
        name: &[u8],
        key: &Bytes,
        lease: LeaseId,
        value: Option<Bytes>,
    ) -> Result<Revision, QueueError> {
        let put = |value| Op::Put { key: key.clone(), value, lease: Some(lease) };
        let mut claim = Claim::new(self, permit, name, key.clone());
        let mut found = None::<Row>;
        let mut secured = None::<Revision>;
        loop {
            let written = match &found {
                None => claim.create(put(Some(value.clone().unwrap_or_default()))).await?,
                Some(row) if secured == Some(row.create_revision()) => {
                    claim.keep();
                    return Ok(row.create_revision());
                }
                Some(row) => {
                    let is_first = self.before(permit, name, row.create_revision()).await?.is_none();
                    if is_first && row.lease() == lease && self.may_stay(permit, row, value.as_ref()).await? {
                        // A delete may be in the log already. The next attempt to create the key is applied after it.
                        secured = Some(row.create_revision());
                        found = None;
                        continue;
                    }
                    match claim.take_over(row, put(value.clone()), oldest(name, 1)).await {
                        // A full store takes no write, but the key that is there can wait for its turn.
                        Err(error) if error.code.general() == ErrorCode::NoSpace && !is_first => {
                            self.wait_for_turn(permit, name, row.create_revision()).await?;
                            None
                        }
                        written => written?,
                    }
                }
            };
            let Some(written) = written else {
                found = self.read(permit, key).await?;
                continue;
            };
            if !written.may_be_held {
                self.wait_for_turn(permit, name, written.created).await?;
                found = self.read(permit, key).await?;
                // The lease may have ended meanwhile. But if another call took the key over and left, this one still waits.
                if found.is_none() && self.has_expired(permit, key, lease, written.revision).await? {
                    claim.keep();
                    return Err(QueueError::Expired);
                }
                if found.as_ref().is_none_or(|row| row.mod_revision() != written.revision) {
                    continue;
                }
            }
            claim.keep();
            return Ok(written.created);
        }
    }

    /// Returns whether a holder's key has the wanted value, and is safe from earlier calls.
    async fn may_stay(
        &self,
        permit: &Permit,
        row: &Row,
        value: Option<&Bytes>,
    ) -> Result<bool, RequestError> {
        if let Some(value) = value
            && self.keys.load_value(permit, row.clone(), self.local.step_deadline()).await?.value() != value
        {
            return Ok(false);
        }
        Ok(self.secure(&HeldKey { key: row.shared_key(), create_revision: row.create_revision() }).await)
    }

    /// Waits until no key is older than `created`.
    async fn wait_for_turn(&self, permit: &Permit, name: &[u8], created: Revision) -> Result<(), QueueError> {
        while let Some((before, revision)) = self.before(permit, name, created).await? {
            self.next_change(permit, before, revision).await?;
        }
        Ok(())
    }

    async fn read(&self, permit: &Permit, key: &Bytes) -> Result<Option<Row>, RequestError> {
        let deadline = self.local.step_deadline();
        Ok(self.keys.read(permit, key.clone(), None, Consistency::Linearizable, deadline).await?.0)
    }

    /// Whether a key that is gone was deleted as this call had `written` it, or together with its lease.
    async fn has_expired(
        &self,
        permit: &Permit,
        key: &Bytes,
        lease: LeaseId,
        written: Revision,
    ) -> Result<bool, QueueError> {
        Ok(self.next_change(permit, key.clone(), written).await?.is_some_and(|row| row.is_deletion())
            || self.leasing.get(permit, lease, false, self.local.step_deadline()).await?.is_none())
    }

    /// The key that was created last before `created`, and the revision at which this was seen.
    async fn before(
        &self,
        permit: &Permit,
        name: &[u8],
        created: Revision,
    ) -> Result<Option<(Bytes, Revision)>, RequestError> {
        let request = RangeRequest {
            limit: 1,
            filter: Filter { create_max: created.prev(), ..Filter::default() },
            sort: Some(Sort { by: SortBy::CreateRevision, descending: true }),
            ..RangeRequest::new(queue(name))
        };
        let read = self.keys.range(permit, &request, Consistency::Linearizable, self.local.step_deadline());
        let (found, revision) = read.await?;
        Ok(found.rows.first().map(|row| (row.shared_key(), revision)))
    }

    /// Waits for the first change of a key after `since`. Returns `None` if a compaction may have hidden it.
    async fn next_change(
        &self,
        permit: &Permit,
        key: Bytes,
        since: Revision,
    ) -> Result<Option<Row>, QueueError> {
        let delivered = async {
            let watch = self.watches.watch(permit, Keys::One(key), Some(since), self.local.step_deadline());
            watch.await?.next_audited(&self.audit).await
        };
        match delivered.await {
            Ok(Some(delivery)) => Ok(delivery.changes.first().map(|change| change.row().clone())),
            Ok(None) => Err(QueueError::Stopped),
            Err(error) if error.code == ErrorCode::Compacted => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Leaves the queue; the next client has the lock.
    pub(crate) async fn leave(&self, permit: &Permit, place: &QueuePlace) -> Result<Revision, RequestError> {
        let delete = Op::Delete(Keys::One(place.key.clone()));
        let compares = [is_created_at(&place.key, place.created)].into();
        let txn = Txn { compares, success: [delete].into(), failure: Ops::new() };
        Ok(self.keys.write(permit, txn.into(), self.local.step_deadline()).await?.revision)
    }

    /// Changes the value of a client that leads, or of one that waits.
    pub(crate) async fn proclaim(
        &self,
        permit: &Permit,
        place: &QueuePlace,
        value: Bytes,
    ) -> Result<Revision, QueueError> {
        // A request that leaves the lease out must not detach the key, or a leader that dies would never be replaced.
        let lease = Some(place.lease).filter(|lease| *lease != LeaseId::NONE);
        let put = Op::Put { key: place.key.clone(), value: Some(value), lease };
        let compares = [is_created_at(&place.key, place.created)].into();
        let txn = Txn { compares, success: [put].into(), failure: Ops::new() };
        let result = self.keys.write(permit, txn.into(), self.local.step_deadline()).await?;
        if result.unmet.is_some() { Err(QueueError::NotQueued) } else { Ok(result.revision) }
    }

    /// The clients that want to lead, by the time when they began, and the store's revision.
    pub(crate) async fn candidates(
        &self,
        permit: &Permit,
        name: &[u8],
        limit: u64,
    ) -> Result<(Vec<Row>, Revision), RequestError> {
        let request = oldest(name, limit);
        let (found, revision) =
            self.keys.range(permit, &request, Consistency::Linearizable, self.local.step_deadline()).await?;
        Ok((found.rows, revision))
    }

    /// Follows who leads, beginning with the present leader.
    pub(crate) async fn observe(
        &self,
        permit: &Permit,
        name: &[u8],
    ) -> Result<ElectionObserver, RequestError> {
        let (found, revision) = self.candidates(permit, name, 0).await?;
        let watch =
            self.watches.watch(permit, queue(name), Some(revision), self.local.step_deadline()).await?;
        let bytes = found.iter().map(candidate_bytes).sum();
        let memory = self.watches.charge_wait(permit.holder(), bytes)?;
        let candidates = found.into_iter().map(|row| (rank(&row), row)).collect();
        let mut observer =
            ElectionObserver { watch, candidates, bytes, memory, leaders: VecDeque::new(), latest: None };
        observer.note_leader();
        Ok(observer)
    }
}

/// Follows who leads.
pub(crate) struct ElectionObserver {
    watch: Watch,
    candidates: BTreeMap<(Revision, Bytes), Row>,
    /// What they take, and what is charged for that.
    bytes: usize,
    memory: Share,
    /// Leaders that the client has yet to hear of.
    leaders: VecDeque<Row>,
    /// Revision of the last write by the latest of them.
    latest: Option<RowRevision>,
}

impl ElectionObserver {
    fn note_leader(&mut self) {
        if let Some(leader) = self.candidates.values().next()
            && Some(leader.revision()) != self.latest
        {
            self.latest = Some(leader.revision());
            self.leaders.push_back(leader.clone());
        }
    }

    /// Waits for the next leader, or the next value of the present one.
    pub(crate) async fn next(&mut self, queues: &QueueOps) -> Result<Row, QueueError> {
        loop {
            if let Some(leader) = self.leaders.pop_front() {
                return Ok(queues
                    .keys
                    .load_value(self.watch.permit(), leader, queues.local.step_deadline())
                    .await?);
            }
            let delivery = self.watch.next_audited(&queues.audit).await?.ok_or(QueueError::Stopped)?;
            let mut revisions =
                delivery.changes.chunk_by(|a, b| a.row().mod_revision() == b.row().mod_revision());
            // The last part of a revision may have no changes.
            let first = revisions.next().unwrap_or_default();
            for changes in std::iter::once(first).chain(revisions) {
                for change in changes {
                    self.follow(change);
                }
                // Within a revision, there is no moment at which only some of its changes have happened.
                if !delivery.is_partial {
                    self.note_leader();
                }
            }
            self.memory.shrink_to(self.bytes);
            if let more @ 1.. = self.bytes - self.memory.amount() {
                self.memory.merge(queues.watches.charge_wait(self.watch.permit().holder(), more)?);
            }
        }
    }

    fn follow(&mut self, change: &RowChange) {
        let row = change.row();
        let replaced = match change.previous() {
            Some(previous) => Some(rank(previous)),
            // At the compact revision, a deletion comes without the row that it deleted.
            None if row.is_deletion() => self.candidates.keys().find(|(_, key)| key == row.key()).cloned(),
            None => None,
        };
        let mut gone = replaced.and_then(|replaced| self.candidates.remove(&replaced));
        if !row.is_deletion() {
            self.bytes += candidate_bytes(row);
            gone = self.candidates.insert(rank(row), row.clone()).or(gone);
        }
        self.bytes -= gone.as_ref().map_or(0, candidate_bytes);
    }
}

/// The row counts too, because an observer whose client does not read keeps it after it is deleted.
fn candidate_bytes(row: &Row) -> usize {
    CANDIDATE_BYTES + usize::try_from(row.footprint()).unwrap_or_default()
}

/// One transaction can create several candidates.
fn rank(row: &Row) -> (Revision, Bytes) {
    (row.create_revision(), row.shared_key())
}
