//! The queue for a lock or for leadership, as etcd's clients keep it: each waiting client has a key below the name, attached to
//! its lease, and the oldest key has the lock. So clients that wait here and those that wait by themselves share a queue.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use smallvec::smallvec;

use super::{Permit, QueueOps, RequestError, Service, Watch};
use crate::kv::{
    Compare, CompareTarget, Filter, Keys, Op, OpResult, Ops, RangeRequest, Relation, Row, Sort, SortBy, Txn,
    TxnResult,
};
use crate::types::{Consistency, LeaseId, Revision};

/// A client without a lease gets one that lives this long, in seconds, and is not renewed.
const TTL_SECONDS: u64 = 60;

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

/// Gives up a place that its client did not wait for.
struct LeaveOnDrop {
    service: Arc<Service>,
    permit: Permit,
    place: Option<QueuePlace>,
}

impl Drop for LeaveOnDrop {
    fn drop(&mut self) {
        if let Some(place) = self.place.take() {
            let (service, permit) = (Arc::clone(&self.service), self.permit.clone());
            // If this fails, the place ends with its lease.
            tokio::spawn(async move { drop(service.queues().leave(&permit, &place).await) });
        }
    }
}

impl QueueOps<'_> {
    /// Waits until a client has the lock, or leads. One that is in the queue already keeps its place, and the value that it has.
    pub(crate) async fn acquire(
        self,
        permit: &Permit,
        name: &[u8],
        lease: LeaseId,
        value: Bytes,
    ) -> Result<QueuePlace, QueueError> {
        // A client that could join the queue and not wait in it would hold up all others.
        self.0.watches().check(permit, &queue(name), self.0.step_deadline()).await?;
        let lease = match lease {
            LeaseId::NONE => {
                self.0.leasing().grant(permit, None, TTL_SECONDS, self.0.step_deadline()).await?
            }
            lease => lease,
        };
        let place = self.join(permit, name, lease, value).await?;
        let mut waiting =
            LeaveOnDrop { service: Arc::clone(self.0), permit: permit.clone(), place: Some(place) };
        let place = waiting.place.as_ref().expect("set above");
        while let Some((before, revision)) = self.before(permit, name, place.created).await? {
            self.wait_for_deletion(permit, before, revision).await?;
        }
        // The lease may have ended meanwhile.
        let found = self.read(permit, place).await?.0;
        if found.is_none_or(|row| row.create_revision() != place.created) {
            waiting.place = None;
            return Err(QueueError::Expired);
        }
        Ok(waiting.place.take().expect("set above"))
    }

    fn read(
        self,
        permit: &Permit,
        place: &QueuePlace,
    ) -> impl Future<Output = Result<(Option<Row>, Revision), RequestError>> {
        self.0.keys().read(permit, place.key.clone(), None, Consistency::Linearizable, self.0.step_deadline())
    }

    async fn join(
        self,
        permit: &Permit,
        name: &[u8],
        lease: LeaseId,
        value: Bytes,
    ) -> Result<QueuePlace, RequestError> {
        let key = Bytes::from([name, b"/", format!("{:x}", lease.0).as_bytes()].concat());
        let put = Op::Put { key: key.clone(), value: Some(value), lease: Some(lease) };
        let txn = Txn {
            compares: smallvec![is_created_at(&key, Revision(0))],
            success: smallvec![put],
            failure: smallvec![Op::Range(Box::new(RangeRequest::new(Keys::One(key.clone()))))],
        };
        let TxnResult { mut results, .. } =
            self.0.keys().write(permit, txn.into(), self.0.step_deadline()).await?;
        let created = match results.pop() {
            Some(OpResult::Put { create_revision, .. }) => create_revision,
            Some(OpResult::Range(found)) => found.rows.first().map_or(Revision(0), Row::create_revision),
            other => unreachable!("{other:?} is no result of a put or a range"),
        };
        Ok(QueuePlace { key, created, lease })
    }

    /// The key that was created last before `created`, and the revision at which this was seen.
    async fn before(
        self,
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
        let read = self.0.keys().range(permit, &request, Consistency::Linearizable, self.0.step_deadline());
        let (found, revision) = read.await?;
        Ok(found.rows.first().map(|row| (row.shared_key(), revision)))
    }

    async fn wait_for_deletion(self, permit: &Permit, key: Bytes, since: Revision) -> Result<(), QueueError> {
        let mut watch =
            self.0.watches().watch(permit, Keys::One(key), Some(since), self.0.step_deadline()).await?;
        while let Some(delivery) = watch.next_audited(self.0).await? {
            if delivery.changes.iter().any(|change| change.row().is_deletion()) {
                return Ok(());
            }
        }
        Err(QueueError::Stopped)
    }

    /// Leaves the queue; the next client has the lock.
    pub(crate) async fn leave(self, permit: &Permit, place: &QueuePlace) -> Result<Revision, RequestError> {
        let delete = Op::Delete(Keys::One(place.key.clone()));
        let compares = smallvec![is_created_at(&place.key, place.created)];
        let txn = Txn { compares, success: smallvec![delete], failure: Ops::new() };
        Ok(self.0.keys().write(permit, txn.into(), self.0.step_deadline()).await?.revision)
    }

    /// Waits until a client leads with this value.
    pub(crate) async fn campaign(
        self,
        permit: &Permit,
        name: &[u8],
        lease: LeaseId,
        value: Bytes,
    ) -> Result<QueuePlace, QueueError> {
        let place = self.acquire(permit, name, lease, value.clone()).await?;
        let (row, _) = self.read(permit, &place).await?;
        if let Some(row) = row
            && self.0.keys().load_value(permit, row, self.0.step_deadline()).await?.value() != value
        {
            // It was in the queue before, with another value.
            self.proclaim(permit, &place, value).await?;
        }
        Ok(place)
    }

    /// Changes the value of a client that leads, or of one that waits.
    pub(crate) async fn proclaim(
        self,
        permit: &Permit,
        place: &QueuePlace,
        value: Bytes,
    ) -> Result<Revision, QueueError> {
        let put = Op::Put { key: place.key.clone(), value: Some(value), lease: Some(place.lease) };
        let compares = smallvec![is_created_at(&place.key, place.created)];
        let txn = Txn { compares, success: smallvec![put], failure: Ops::new() };
        let result = self.0.keys().write(permit, txn.into(), self.0.step_deadline()).await?;
        if result.unmet.is_some() { Err(QueueError::NotQueued) } else { Ok(result.revision) }
    }

    /// The clients that want to lead, by the time when they began, and the store's revision.
    pub(crate) async fn candidates(
        self,
        permit: &Permit,
        name: &[u8],
        limit: u64,
    ) -> Result<(Vec<Row>, Revision), RequestError> {
        let sort = Some(Sort { by: SortBy::CreateRevision, descending: false });
        let request = RangeRequest { limit, sort, ..RangeRequest::new(queue(name)) };
        let (found, revision) =
            self.0.keys().range(permit, &request, Consistency::Linearizable, self.0.step_deadline()).await?;
        Ok((found.rows, revision))
    }

    /// Follows who leads, beginning with the present leader.
    pub(crate) async fn observe(
        self,
        permit: &Permit,
        name: &[u8],
    ) -> Result<ElectionObserver, RequestError> {
        let (found, revision) = self.candidates(permit, name, 0).await?;
        let watch =
            self.0.watches().watch(permit, queue(name), Some(revision), self.0.step_deadline()).await?;
        let candidates = found.into_iter().map(|row| (row.create_revision(), row)).collect();
        let mut observer =
            ElectionObserver { watch, candidates, leaders: VecDeque::new(), latest: Revision(0) };
        observer.note_leader();
        Ok(observer)
    }
}

/// Follows who leads.
pub(crate) struct ElectionObserver {
    watch: Watch,
    candidates: BTreeMap<Revision, Row>,
    /// Leaders that the client has yet to hear of.
    leaders: VecDeque<Row>,
    /// Revision of the last write by the latest of them.
    latest: Revision,
}

impl ElectionObserver {
    fn note_leader(&mut self) {
        if let Some(leader) = self.candidates.values().next()
            && leader.mod_revision() != self.latest
        {
            self.latest = leader.mod_revision();
            self.leaders.push_back(leader.clone());
        }
    }

    /// Waits for the next leader, or the next value of the present one.
    pub(crate) async fn next(&mut self, service: &Service) -> Result<Row, QueueError> {
        loop {
            if let Some(leader) = self.leaders.pop_front() {
                return Ok(service
                    .keys()
                    .load_value(self.watch.permit(), leader, service.step_deadline())
                    .await?);
            }
            let delivery = self.watch.next_audited(service).await?.ok_or(QueueError::Stopped)?;
            for change in &delivery.changes {
                if let Some(previous) = change.previous() {
                    self.candidates.remove(&previous.create_revision());
                }
                if !change.row().is_deletion() {
                    self.candidates.insert(change.row().create_revision(), change.row().clone());
                }
                self.note_leader();
            }
        }
    }
}
