//! The calls that return a [`ServiceError`], or the reason for a member's silence as a mere text.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::stream::{BoxStream, Stream, StreamExt, TryStreamExt};
use kuberaft_core::internal::{MemberState, PROBE_INTERVAL};
use tokio::time::Instant;

use super::ServiceError;
use super::error::released;
use crate::client::internal::SlowRequest;
use crate::driver::internal::SupervisedReplica;
use crate::driver::{self, Handle, LogPage, NextEvent, StoreGuard};
use crate::kv::{Delivery, Keys, RevisionError, WatcherId};
use crate::ledger::Holder;
use crate::membership::internal::MemberSilence;
use crate::membership::{AdminRequest, Administrator};
use crate::service::{
    Backup, Budget, Caller, DesiredAccess, MaintenanceOps, NATIVE_FORMAT, Permit, Service, Share, Watch,
    WatchStream, loaded_store, millis,
};
use crate::types::{Consistency, LogIndex, NodeId, Revision};

/// What another member says of itself from now on: JSON objects, then the reason why nothing more comes.
pub type MemberReports = BoxStream<'static, Result<String, String>>;

/// How other members are listened to.
pub type ListenTo = Arc<dyn Fn(NodeId) -> MemberReports + Send + Sync>;

/// No member can be listened to.
#[cfg(any(test, feature = "fuzzing"))]
#[must_use]
pub fn nobody() -> ListenTo {
    Arc::new(|member| crate::service::no_members()(member).map_err(|silence| silence.why).boxed())
}

impl Service {
    /// Serves keys from `replica`, has `administrator` change members, and hears of other members by `listen_to`, from now on.
    /// The first call counts.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn start(&self, replica: Handle, administrator: Arc<dyn Administrator>, listen_to: ListenTo) {
        let listen_to = move |member| listen_to(member).map_err(MemberSilence::unexplained).boxed();
        let is_first = self.handle().is_err();
        self.serve_from(replica, administrator, Arc::new(listen_to));
        if is_first {
            self.keep_confirming();
        }
    }

    /// A program that starts a service by itself has no supervisor, and without its probe the node would never be ready.
    pub(crate) fn keep_confirming(&self) {
        let Ok(replica) = self.handle().cloned() else { return };
        let (oversight, revision) = (Arc::clone(&self.oversight), replica.revision());
        tokio::spawn(async move {
            while revision.has_changed().is_ok() {
                let began = driver::now();
                let is_confirmed = replica.status().leader.is_some()
                    && replica.read_barrier(Duration::from_mins(1)).await.is_ok();
                if is_confirmed {
                    let noticed = SupervisedReplica(&replica).damage().conditions().collect();
                    oversight.publish(Arc::new(MemberState {
                        confirmed: Some(began),
                        noticed,
                        ..MemberState::default()
                    }));
                }
                tokio::time::sleep(if is_confirmed { PROBE_INTERVAL } else { PROBE_INTERVAL / 100 }).await;
            }
        });
    }

    /// Lets only administrators pass.
    ///
    /// # Errors
    /// `Forbidden`, or `Unauthenticated` if the caller has a token that is not an administrator's.
    pub fn check_administrator(&self, caller: Caller<'_>) -> Result<(), ServiceError> {
        self.parts_now().access.require_administrator(caller).map_err(released)
    }

    /// At most `entries_max` entries of this node's log from `from` on.
    ///
    /// # Errors
    /// No replica runs yet, or it does not answer in time.
    pub async fn log(
        &self,
        from: LogIndex,
        entries_max: usize,
        deadline: Instant,
    ) -> Result<LogPage, ServiceError> {
        self.parts_now().maintenance.log_page(from, entries_max, deadline).await.map_err(released)
    }

    /// Counts `events` among the event streams, and ends it when the server stops.
    ///
    /// # Errors
    /// There are too many such streams.
    pub fn as_event_stream<S: Stream + Send + 'static>(
        &self,
        events: S,
    ) -> Result<impl Stream<Item = S::Item> + Send + use<S>, ServiceError> {
        self.parts_now().local.limit_event_stream(&Holder::default(), events).map_err(released)
    }

    /// Runs a read that scans many rows off the I/O threads. `read` may poll its argument, and return `None` once that is
    /// true: the deadline has passed, or the client is gone.
    ///
    /// # Errors
    /// It did not finish before `deadline`.
    pub async fn read_long<T: Send + 'static>(
        &self,
        deadline: Instant,
        read: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
    ) -> Result<T, ServiceError> {
        self.parts_now().keys.run_long_read(&Permit::default(), deadline, read).await.map_err(released)
    }

    /// Waits until this node holds all that was acknowledged before.
    ///
    /// # Errors
    /// No leader has confirmed it.
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), ServiceError> {
        self.parts_now().local.read_barrier(deadline).await.map_err(released)
    }

    /// The state of this node, which may be stale. Waits while a snapshot loads. Apply waits for the guard.
    ///
    /// # Errors
    /// No replica runs yet, or the snapshot is not loaded by `deadline`.
    pub async fn store(&self, deadline: Instant) -> Result<StoreGuard<'_>, ServiceError> {
        loaded_store(self.replica()?, deadline).await.map_err(released)
    }

    /// Refuses a key that is empty or too long.
    ///
    /// # Errors
    /// Which of them.
    pub fn check_key(&self, key: &[u8]) -> Result<(), ServiceError> {
        self.parts_now().keys.validate_key(key).map_err(released)
    }

    /// Changes what this process logs, until it ends.
    ///
    /// # Errors
    /// The level is malformed.
    pub fn set_log_level(level: &str) -> Result<(), ServiceError> {
        MaintenanceOps::change_log_level(level).map_err(released)
    }

    /// A linearizable snapshot, streamed while the cluster continues to serve.
    ///
    /// # Errors
    /// Too many are sent already, or no leader has confirmed the read.
    pub async fn snapshot(
        &self,
        deadline: Instant,
    ) -> Result<Backup<impl Stream<Item = io::Result<Bytes>> + use<>>, ServiceError> {
        let permit = Permit::default();
        self.parts_now()
            .maintenance
            .snapshot_by(&permit, NATIVE_FORMAT, Consistency::Linearizable, deadline)
            .await
            .map_err(released)
    }

    /// What this node observes, from behind the event of number `after` on, until the replica ends or the server stops.
    ///
    /// # Errors
    /// There are too many such streams, or no replica runs yet.
    pub fn events(
        &self,
        after: Option<u64>,
    ) -> Result<impl Stream<Item = NextEvent> + Send + use<>, ServiceError> {
        self.parts_now().maintenance.follow_events(&Holder::default(), after).map_err(released)
    }

    /// Changes members or leaders, wherever the leader is. Returns the index of the entry that did it.
    ///
    /// # Errors
    /// Why it was not done, or that this is not known.
    pub async fn administer(
        &self,
        request: AdminRequest,
        deadline: Instant,
    ) -> Result<LogIndex, ServiceError> {
        self.parts_now().members.change_cluster(request, deadline).await.map_err(released)
    }

    /// As [`Service::administer`], once and only while this node leads: for what a leader does by itself.
    ///
    /// # Errors
    /// Why it was not done, or that this is not known.
    pub async fn administer_here(
        &self,
        request: AdminRequest,
        timeout: Duration,
    ) -> Result<LogIndex, ServiceError> {
        self.parts_now().members.change_cluster_here(request, timeout).await.map_err(released)
    }

    /// A member by its name, or by its id in 16 hex digits; an id need not be a member's.
    ///
    /// # Errors
    /// No member is called so, or no replica runs yet.
    pub fn find_member(&self, text: &str) -> Result<NodeId, ServiceError> {
        self.parts_now().members.resolve(text).map_err(released)
    }

    /// The replica.
    ///
    /// # Errors
    /// What this node waits for before it has one.
    pub fn replica(&self) -> Result<&Handle, ServiceError> {
        self.handle().map_err(released)
    }

    /// Reserves a new id for the node that will start at `peer_addr`.
    ///
    /// # Errors
    /// A member has this address, or as [`Service::administer`].
    pub async fn reserve_member(
        &self,
        peer_addr: String,
        stays_learner: bool,
        deadline: Instant,
    ) -> Result<NodeId, ServiceError> {
        self.parts_now().members.add_reservation(peer_addr, stays_learner, deadline).await.map_err(released)
    }

    /// Removes a member or a reservation.
    ///
    /// # Errors
    /// As [`Service::administer`].
    pub async fn remove_member(&self, id: NodeId, deadline: Instant) -> Result<(), ServiceError> {
        self.parts_now().members.remove_by_id(id, deadline).await.map_err(released)
    }

    /// Changes the address of a member or a reservation.
    ///
    /// # Errors
    /// Another member has this address, or as [`Service::administer`].
    pub async fn move_member(
        &self,
        id: NodeId,
        peer_addr: String,
        deadline: Instant,
    ) -> Result<(), ServiceError> {
        self.parts_now().members.move_by_id(id, peer_addr, deadline).await.map_err(released)
    }

    /// Makes a learner a voter.
    ///
    /// # Errors
    /// Its node has not started, or as [`Service::administer`].
    pub async fn promote_member(&self, id: NodeId, deadline: Instant) -> Result<(), ServiceError> {
        self.parts_now().members.promote_by_id(id, deadline).await.map_err(released)
    }

    /// Makes `desired` the declared access, with one entry if it differs. Returns what changed, for people.
    ///
    /// # Errors
    /// The declaration is refused or was not applied, or that is not known.
    pub async fn declare(&self, desired: &DesiredAccess) -> Result<Vec<String>, ServiceError> {
        self.parts_now().users.apply_declaration(desired).await.map_err(released)
    }

    /// What another member says of itself from now on.
    ///
    /// # Errors
    /// No replica runs yet.
    pub fn reports_of(&self, member: NodeId) -> Result<MemberReports, ServiceError> {
        Ok(self
            .parts_now()
            .members
            .listen_to(member)
            .map_err(released)?
            .map_err(|silence| silence.why)
            .boxed())
    }

    /// Logs that a request took `duration` if that is long. `request` says what it asked for, without keys or values.
    pub fn note_duration(&self, request: impl fmt::Display, status: impl fmt::Display, duration: Duration) {
        self.parts_now().meters.log_slow(duration, || SlowRequest {
            request: request.to_string(),
            status: status.to_string(),
            took_ms: millis(duration),
            ..SlowRequest::default()
        });
    }
}

impl Budget {
    /// Waits its turn for `bytes`, at most until `deadline`. What is larger than the budget gets all of it.
    ///
    /// # Errors
    /// There was nothing left before `deadline`.
    pub async fn take(&self, bytes: usize, deadline: Instant) -> Result<Share, ServiceError> {
        self.acquire(&Holder::default(), bytes, deadline).await.map_err(released)
    }

    /// As [`Budget::take`], until a share of this budget has `bytes` in all.
    ///
    /// # Errors
    /// There was nothing left before `deadline`.
    pub async fn grow(&self, share: &mut Share, bytes: usize, deadline: Instant) -> Result<(), ServiceError> {
        let more = bytes.min(self.bound()).saturating_sub(share.amount());
        if more > 0 {
            share.merge(self.take(more, deadline).await?);
        }
        Ok(())
    }
}

impl WatchStream {
    /// Adds a watcher of keys from the revision `from` on, which may be in the future; without it, from now on.
    ///
    /// # Errors
    /// The history from there on was compacted, or the node has no memory for more watchers.
    pub fn watch(&mut self, keys: Keys, from: Option<Revision>) -> Result<WatcherId, ServiceError> {
        self.add_watcher(keys, from).map_err(released)
    }

    /// Waits for the next delivery of any watcher. It may have no changes: [`WatchStream::progress`] may be known then.
    /// `None` when the server stops. A watcher whose history was compacted
    /// before it was delivered ends with an error, and so does one that may not read its keys. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<(WatcherId, Result<Delivery, RevisionError>)> {
        self.next_or_why().await.map(|(id, delivery)| (id, delivery.map_err(|_| RevisionError::Compacted)))
    }
}

impl Watch {
    /// Waits for the next changes. `None` when the server stops. Dropping the future loses nothing.
    ///
    /// # Errors
    /// The history that this watch had yet to receive was compacted, or it may not read its keys any more.
    pub async fn next(&mut self) -> Result<Option<Delivery>, ServiceError> {
        self.next_changes().await.map_err(released)
    }
}
