//! The queue for a lock or for leadership, as etcd's clients keep it: each waiting client has a key below the name, attached to
//! its lease, and the oldest key has the lock. So clients that wait here and those that wait by themselves share a queue.

use bytes::Bytes;
use smallvec::smallvec;
use tonic::Status;

use super::EtcdApi;
use super::keys::lease_id;
use super::status::{STOPPED, refuse};
use crate::kv::{
    Compare, CompareTarget, Filter, Keys, Op, OpResult, Ops, RangeRequest, Relation, Row, Sort, SortBy, Txn,
    TxnResult,
};
use crate::service::ServiceError;
use crate::types::{Consistency, LeaseId, Revision};

/// A client without a lease gets one that lives this long, in seconds, and is not renewed.
const TTL_SECONDS: u64 = 60;

/// A client's place.
#[derive(Clone)]
pub(super) struct QueuePlace {
    pub(super) key: Bytes,
    /// Revision at which the key was created: the lowest one has the lock.
    pub(super) created: Revision,
    pub(super) lease: LeaseId,
}

/// All keys of the queue `name`.
pub(super) fn queue(name: &[u8]) -> Keys {
    Keys::prefix(&[name, b"/"].concat())
}

/// Compares holds as long as the key is the one that was created then.
pub(super) fn is_created_at(key: &Bytes, created: Revision) -> Compare {
    let target = CompareTarget::CreateRevision(created);
    Compare { keys: Keys::One(key.clone()), relation: Relation::Equal, target }
}

/// Gives up a place that its client did not wait for.
struct LeaveOnDrop {
    api: EtcdApi,
    place: Option<QueuePlace>,
}

impl Drop for LeaveOnDrop {
    fn drop(&mut self) {
        if let Some(place) = self.place.take() {
            let api = self.api.clone();
            // If this fails, the place ends with its lease.
            tokio::spawn(async move { drop(api.leave(&place).await) });
        }
    }
}

impl EtcdApi {
    /// Waits until a client has the lock, or leads. One that is in the queue already keeps its place, and the value that it has.
    pub(super) async fn acquire(&self, name: &[u8], lease: i64, value: Bytes) -> Result<QueuePlace, Status> {
        let lease = match lease {
            0 => self.service.grant_lease(None, TTL_SECONDS, self.deadline()).await?,
            lease => lease_id(lease),
        };
        let place = self.join(name, lease, value).await?;
        let mut waiting = LeaveOnDrop { api: self.clone(), place: Some(place) };
        let place = waiting.place.as_ref().expect("set above");
        while let Some((before, revision)) = self.before(name, place.created).await? {
            self.wait_for_deletion(before, revision).await?;
        }
        // The lease may have ended meanwhile.
        let found = self.service.read(&place.key, None, Consistency::Linearizable, self.deadline()).await?.0;
        if found.is_none_or(|row| row.create_revision() != place.created) {
            waiting.place = None;
            return Err(Status::unknown("mutex: session is expired"));
        }
        Ok(waiting.place.take().expect("set above"))
    }

    async fn join(&self, name: &[u8], lease: LeaseId, value: Bytes) -> Result<QueuePlace, Status> {
        let key = Bytes::from([name, b"/", format!("{:x}", lease.0).as_bytes()].concat());
        let put = Op::Put { key: key.clone(), value: Some(value), lease: Some(lease) };
        let txn = Txn {
            compares: smallvec![is_created_at(&key, Revision(0))],
            success: smallvec![put],
            failure: smallvec![Op::Range(Box::new(RangeRequest::new(Keys::One(key.clone()))))],
        };
        let TxnResult { mut results, .. } = self.service.write(txn.into(), self.deadline()).await?;
        let created = match results.pop() {
            Some(OpResult::Put { create_revision, .. }) => create_revision,
            Some(OpResult::Range(found)) => found.rows.first().map_or(Revision(0), Row::create_revision),
            other => unreachable!("{other:?} is no result of a put or a range"),
        };
        Ok(QueuePlace { key, created, lease })
    }

    /// The key that was created last before `created`, and the revision at which this was seen.
    async fn before(
        &self,
        name: &[u8],
        created: Revision,
    ) -> Result<Option<(Bytes, Revision)>, ServiceError> {
        let request = RangeRequest {
            limit: 1,
            filter: Filter { create_max: created.prev(), ..Filter::default() },
            sort: Some(Sort { by: SortBy::CreateRevision, descending: true }),
            ..RangeRequest::new(queue(name))
        };
        let read = self.service.range(&request, Consistency::Linearizable, self.deadline());
        let (found, revision) = read.await?;
        Ok(found.rows.first().map(|row| (row.shared_key(), revision)))
    }

    async fn wait_for_deletion(&self, key: Bytes, since: Revision) -> Result<(), Status> {
        let mut watch = self.service.watch(Keys::One(key), Some(since))?;
        while let Some(delivery) = watch.next().await? {
            if delivery.changes.iter().any(|change| change.row().is_deletion()) {
                return Ok(());
            }
        }
        Err(refuse(STOPPED))
    }

    /// Leaves the queue; the next client has the lock.
    pub(super) async fn leave(&self, place: &QueuePlace) -> Result<Revision, ServiceError> {
        let delete = Op::Delete(Keys::One(place.key.clone()));
        let compares = smallvec![is_created_at(&place.key, place.created)];
        let txn = Txn { compares, success: smallvec![delete], failure: Ops::new() };
        Ok(self.service.write(txn.into(), self.deadline()).await?.revision)
    }
}
