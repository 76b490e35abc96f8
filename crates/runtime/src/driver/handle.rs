//! What the rest of the process may ask of a running replica.

mod calls;

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Sender, TrySendError};
use kuberaft_core::health::Stage;
use kuberaft_core::kv;
use kuberaft_platform::metrics::Metrics;
use kuberaft_raft::LatestTerms;
use kuberaft_raft::internal::Succession;
// What a handle's users need of the core.
pub use kuberaft_raft::{
    AdminRefusal, Change, Configuration, Entry, LeaseCall, Member, NewMember, Observation, Payload,
    PeerStatus, Refusal, RefusalReason, RoleName, WriteOutcome,
};
use kuberaft_replica::parts::SharedStore;
pub use kuberaft_replica::parts::snapshot::file::Save;
pub use kuberaft_replica::parts::turn::WriteSource;
pub use kuberaft_replica::parts::{LogPage, StoreGuard, StoreSummary};
use kuberaft_types::{ClusterId, FeatureLevel, Instant, LogIndex, NodeId, Revision, Term};
use parking_lot::RwLock;
use tokio::sync::{oneshot, watch};

use super::clock;
use super::core_thread::CoreSender;
pub use super::events::{EventStream, Events, NextEvent, Observed, unix_ms};
use super::gathering::{Gathering, reason};
#[cfg(any(test, feature = "fuzzing"))]
pub use super::memory_replica::MemoryReplica;
use super::messages::{Callers, LogRead, Request};
use super::samples::Samples;
pub use super::samples::{Sample, SampleStream};
use super::stamps::Stamps;
use super::supervised::ReplicaLinks;

/// Beyond a request's own deadline, which the core keeps: only a stuck process is later than that.
const GRACE: Duration = Duration::from_millis(500);

/// A clonable way to write, read and look.
#[derive(Clone)]
pub struct Handle {
    /// For writes and reads.
    gathering: Arc<Gathering>,
    /// For requests that share no round with others.
    requests: Sender<Request<Callers>>,
    store: SharedStore,
    revision: watch::Receiver<Revision>,
    status: Arc<RwLock<ReplicaStatus>>,
    feeds: ReplicaFeeds,
}

/// What those who watch a replica can follow.
#[derive(Clone, Default)]
pub(super) struct ReplicaFeeds {
    pub(super) events: Events,
    pub(super) samples: Samples,
    pub(super) stamps: Stamps,
    pub(super) cache: Option<Arc<kv::ValueCache>>,
    /// Behind one pointer, because handles are cloned often.
    pub(super) links: Arc<ReplicaLinks>,
}

/// A replica's state as of its latest turn.
#[derive(Clone, Debug)]
pub struct ReplicaStatus {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// This node.
    pub node_id: NodeId,
    /// Role now.
    pub role: RoleName,
    /// Term now.
    pub term: Term,
    /// Leader of the term, if known.
    pub leader: Option<NodeId>,
    /// Latest index known to be committed.
    pub commit_index: LogIndex,
    /// Latest index applied here.
    pub applied_index: LogIndex,
    /// Last entry of the log.
    pub last_log_index: LogIndex,
    /// Where the latest terms begin in the log, rising.
    pub log_terms: LatestTerms,
    /// The election timeout in force: as configured, or longer where links or disks are slow.
    pub election_timeout: Duration,
    /// When the leader was last heard; see [`ReplicaStatus::leader_silent_for`].
    pub leader_heard: Option<Instant>,
    /// Members as of the latest configuration in the log.
    pub configuration: Arc<Configuration>,
    /// Index of that configuration.
    pub configuration_index: LogIndex,
    /// At a leader: the other members, as of the last tenth of a second; empty elsewhere.
    pub peers: Arc<[PeerStatus]>,
    /// At a leader: whether a majority answers; at a follower: whether a leader is heard.
    pub has_quorum: bool,
    /// False at a follower whose leader has not heard it for an election timeout, and says so.
    pub is_heard: bool,
    /// Free space on this node's disk is below the reserve: it takes no more entries.
    pub is_space_low: bool,
}

impl ReplicaStatus {
    /// For how long the leader has not been heard; zero at the leader, `None` at a candidate.
    #[must_use]
    pub fn leader_silent_for(&self) -> Option<Duration> {
        self.leader_heard.map(|heard| clock::now().since(heard))
    }
}

#[cfg(any(test, feature = "fuzzing"))]
impl ReplicaStatus {
    /// Node 1 of cluster 7, as it starts: nothing is in its log, and nobody leads.
    #[must_use]
    pub fn sample() -> Self {
        Self {
            cluster_id: ClusterId(7),
            node_id: NodeId(1),
            role: RoleName::Follower,
            term: Term(0),
            leader: None,
            commit_index: LogIndex(0),
            applied_index: LogIndex(0),
            last_log_index: LogIndex(0),
            log_terms: LatestTerms::default(),
            election_timeout: Duration::from_secs(1),
            leader_heard: None,
            configuration: Arc::default(),
            configuration_index: LogIndex(0),
            peers: Arc::default(),
            has_quorum: false,
            is_heard: true,
            is_space_low: false,
        }
    }
}

impl Handle {
    pub(super) fn new(
        requests: CoreSender<Request<Callers>>,
        store: SharedStore,
        revision: watch::Receiver<Revision>,
        status: Arc<RwLock<ReplicaStatus>>,
        feeds: ReplicaFeeds,
        metrics: &Metrics,
    ) -> Self {
        let (requests, gathering) = (requests.queue().clone(), Arc::new(Gathering::new(requests, metrics)));
        if let Some(cache) = &feeds.cache {
            cache.time_reads(Arc::clone(&feeds.links.timers[Stage::Reads]));
        }
        Self { gathering, requests, store, revision, status, feeds }
    }

    pub(super) fn value_cache(&self) -> Option<&kv::ValueCache> {
        self.feeds.cache.as_deref()
    }

    pub(super) fn succession(&self) -> Option<Succession> {
        *self.feeds.events.succession().borrow()
    }

    pub(super) fn links(&self) -> &ReplicaLinks {
        &self.feeds.links
    }

    /// Waits until a read of [`Handle::store`] is linearizable (thesis, 6.4).
    ///
    /// # Errors
    /// The reason; returns within `timeout` and half a second.
    pub async fn read_barrier(&self, timeout: Duration) -> Result<(), Refusal> {
        let (reply, answer) = oneshot::channel();
        let _in_flight = self.gathering.add(Request::Read { timeout, reply });
        await_answer(self.gathering.wait_for(answer), timeout).await
    }

    /// Changes the members; refused unless this node leads. `expected` is the index of the configuration that must be
    /// in force. Returns the index of the entry that completed the change.
    ///
    /// # Errors
    /// Why it was not done, or that its outcome is not known. Returns within `timeout` and half a second.
    pub async fn change_members(
        &self,
        change: Change,
        expected: Option<LogIndex>,
        timeout: Duration,
    ) -> Result<LogIndex, AdminRefusal> {
        self.administer(timeout, |reply| Request::ChangeMembers { change, expected, timeout, reply }).await
    }

    /// Hands leadership to `to`, or to the voter that is furthest; refused unless this node leads.
    ///
    /// # Errors
    /// As [`Handle::change_members`].
    pub async fn transfer_leadership(
        &self,
        to: Option<NodeId>,
        timeout: Duration,
    ) -> Result<LogIndex, AdminRefusal> {
        self.administer(timeout, |reply| Request::Transfer { to, timeout, reply }).await
    }

    async fn administer(
        &self,
        timeout: Duration,
        request: impl FnOnce(oneshot::Sender<Result<LogIndex, AdminRefusal>>) -> Request<Callers>,
    ) -> Result<LogIndex, AdminRefusal> {
        let (reply, answer) = oneshot::channel();
        self.requests.try_send(request(reply)).map_err(|error| match error {
            TrySendError::Full(_) => AdminRefusal::InProgress,
            // The replica is stopping.
            TrySendError::Disconnected(_) => AdminRefusal::NotLeader { leader: None },
        })?;
        match tokio::time::timeout(timeout + GRACE, answer).await {
            Ok(Ok(result)) => result,
            // The replica stopped with the request in flight.
            Ok(Err(_)) => Err(AdminRefusal::LeadershipLost),
            Err(_) => Err(AdminRefusal::Timeout),
        }
    }

    /// A linearizable snapshot of the state, to be written to a file: it holds every write that was acknowledged before.
    ///
    /// # Errors
    /// The reason; returns within twice `timeout` and a second.
    pub async fn snapshot(&self, timeout: Duration) -> Result<Save, Refusal> {
        self.read_barrier(timeout).await?;
        self.stale_snapshot(timeout).await
    }

    pub(crate) async fn cut(
        &self,
        timeout: Duration,
    ) -> Result<kuberaft_replica::parts::snapshot::Cut, Refusal> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::Cut { reply })?;
        await_answer(answer, timeout).await
    }

    /// At most `entries_max` entries of the log from `from` on, or from its first one, as far as they are durable here.
    ///
    /// # Errors
    /// The reason; returns within `timeout` and half a second.
    pub async fn log(
        &self,
        from: LogIndex,
        entries_max: usize,
        timeout: Duration,
    ) -> Result<LogPage, Refusal> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::Look(LogRead { from, entries_max, reply }))?;
        await_answer(answer, timeout).await
    }

    fn ask(&self, request: Request<Callers>) -> Result<(), Refusal> {
        self.requests.try_send(request).map_err(|error| Refusal::not_applied(reason(&error)))
    }

    /// The applied state, or `None` while a snapshot loads. Hold the guard only briefly and never across an await: apply
    /// waits for it.
    #[must_use]
    pub fn store(&self) -> Option<StoreGuard<'_>> {
        self.store.read()
    }

    /// The applied users and roles, without keys and leases. It never waits for apply.
    #[must_use]
    pub fn access(&self) -> Arc<kv::View> {
        self.store.access()
    }

    /// The cluster's feature level, as of the latest turn.
    #[must_use]
    pub fn feature_level(&self) -> FeatureLevel {
        self.status.read().configuration.feature_level
    }

    /// Waits until no snapshot loads. It never returns if the replica stops during a load.
    pub async fn loaded(&self) {
        let mut revision = self.revision();
        while self.store().is_none() {
            if revision.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Describes the applied state. While a snapshot loads, it describes the old state.
    #[must_use]
    pub fn summary(&self) -> StoreSummary {
        self.store.summary()
    }

    /// The revision of [`Handle::store`], to wait for a change of it or of access. It closes when the replica stops.
    #[must_use]
    pub fn revision(&self) -> watch::Receiver<Revision> {
        self.revision.clone()
    }

    /// Whether this node leads in `term`, as of the latest turn.
    #[must_use]
    pub fn leads(&self, term: Term) -> bool {
        let status = self.status.read();
        status.role == RoleName::Leader && status.term == term
    }

    /// Cluster, node and term, as of the latest turn. Cheaper than [`Handle::status`].
    #[must_use]
    pub fn identity(&self) -> (ClusterId, NodeId, Term) {
        let status = self.status.read();
        (status.cluster_id, status.node_id, status.term)
    }

    /// The state of the replica as of its latest turn.
    #[must_use]
    pub fn status(&self) -> ReplicaStatus {
        self.status.read().clone()
    }

    /// What this replica observes, from behind the event of number `after` on; see [`Events::follow`].
    #[must_use]
    pub fn events(&self, after: Option<u64>) -> EventStream {
        self.feeds.events.follow(after)
    }

    /// Samples of the messages that this replica sends from now on.
    #[must_use]
    pub fn samples(&self) -> SampleStream {
        self.feeds.samples.follow()
    }
}

async fn await_answer<T>(
    answer: impl Future<Output = Result<Result<T, Refusal>, oneshot::error::RecvError>>,
    timeout: Duration,
) -> Result<T, Refusal> {
    match tokio::time::timeout(timeout + GRACE, answer).await {
        Ok(Ok(result)) => result,
        // The replica stopped with the request in flight.
        Ok(Err(_)) => Err(Refusal::unknown(RefusalReason::NoLeader)),
        Err(_) => Err(Refusal::unknown(RefusalReason::Timeout)),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use crossbeam_channel::{Receiver, bounded};

    use super::*;
    use crate::driver::core_thread::SharedCore;

    const SECOND: Duration = Duration::from_secs(1);

    /// A handle of a replica that this test plays, and its queue of requests.
    fn handle(room: usize) -> (Handle, Receiver<Request<Callers>>, Metrics) {
        let metrics = Metrics::new();
        let (requests_in, requests) = bounded(room);
        let status = Arc::new(RwLock::new(ReplicaStatus::sample()));
        let handle = Handle::new(
            SharedCore::default().sender(requests_in),
            SharedStore::default(),
            watch::channel(Revision::EMPTY_STORE).1,
            status,
            ReplicaFeeds::default(),
            &metrics,
        );
        (handle, requests, metrics)
    }

    /// What the caller is told if the core takes the request and does `then` with it.
    async fn answer_to<T>(
        ask: impl Future<Output = T>,
        requests: &Receiver<Request<Callers>>,
        then: impl FnOnce(Request<Callers>),
    ) -> T {
        let take = async {
            while requests.is_empty() {
                tokio::task::yield_now().await;
            }
            then(requests.recv().unwrap());
        };
        let (answer, ()) = tokio::join!(ask, take);
        answer
    }

    #[tokio::test]
    async fn a_write_that_a_full_queue_refuses_is_counted() {
        // Nobody takes anything from the queue, which has no room at all.
        let (handle, _requests, metrics) = handle(0);
        let refusal = Refusal::not_applied(RefusalReason::Overloaded);
        assert_eq!(handle.submit(WriteSource::default(), Bytes::new(), SECOND).await.unwrap_err(), refusal);
        assert_eq!(handle.read_barrier(SECOND).await.unwrap_err(), refusal);
        let counted = metrics.raft_proposals_failed_total.with_label_values(&["overloaded"]).get();
        assert_eq!(counted, 1, "a read is no proposal");
        let refusal = AdminRefusal::InProgress;
        assert_eq!(handle.change_members(Change::default(), None, SECOND).await.unwrap_err(), refusal);
        assert_eq!(handle.transfer_leadership(None, SECOND).await.unwrap_err(), refusal);
    }

    #[tokio::test]
    async fn a_request_that_no_replica_took_was_certainly_not_done() {
        let (handle, requests, _) = handle(1);
        drop(requests);
        let refusal = Refusal::not_applied(RefusalReason::NoLeader);
        assert_eq!(handle.submit(WriteSource::default(), Bytes::new(), SECOND).await.unwrap_err(), refusal);
        assert_eq!(handle.read_barrier(SECOND).await.unwrap_err(), refusal);
        assert_eq!(handle.snapshot(SECOND).await.err(), Some(refusal));
        let refusal = AdminRefusal::NotLeader { leader: None };
        assert_eq!(handle.change_members(Change::default(), None, SECOND).await.unwrap_err(), refusal);
        assert_eq!(handle.transfer_leadership(None, SECOND).await.unwrap_err(), refusal);
    }

    /// The replica may have done it before it stopped. A client that is told otherwise does it twice.
    #[tokio::test]
    async fn the_outcome_of_a_request_that_was_taken_and_not_answered_is_unknown() {
        let (handle, requests, _) = handle(1);
        let unknown = Refusal::unknown(RefusalReason::NoLeader);
        let write = handle.submit(WriteSource::default(), Bytes::new(), SECOND);
        assert_eq!(answer_to(write, &requests, drop).await.unwrap_err(), unknown);
        let read = handle.read_barrier(SECOND);
        assert_eq!(answer_to(read, &requests, drop).await.unwrap_err(), unknown);
        let lost = AdminRefusal::LeadershipLost;
        let change = handle.change_members(Change::default(), None, SECOND);
        assert_eq!(answer_to(change, &requests, drop).await.unwrap_err(), lost);
        let transfer = handle.transfer_leadership(None, SECOND);
        assert_eq!(answer_to(transfer, &requests, drop).await.unwrap_err(), lost);
    }

    #[tokio::test]
    async fn a_snapshot_whose_cut_was_taken_and_not_answered_is_refused() {
        let (handle, requests, _) = handle(1);
        let unknown = Refusal::unknown(RefusalReason::NoLeader);
        let core = std::thread::spawn(move || {
            let Ok(Request::Read { reply, .. }) = requests.recv() else { panic!("the barrier comes first") };
            reply.send(Ok(())).unwrap();
            let Ok(Request::Cut { reply }) = requests.recv() else { panic!("then the cut") };
            drop(reply);
        });
        assert_eq!(handle.snapshot(SECOND).await.err(), Some(unknown));
        core.join().unwrap();
    }

    /// Nobody answers. With a timeout of zero only the grace passes.
    #[tokio::test]
    async fn the_outcome_of_a_request_that_is_answered_too_late_is_unknown() {
        let (handle, requests, _) = handle(4);
        let late = Refusal::unknown(RefusalReason::Timeout);
        let (write, read, change, transfer) = tokio::join!(
            handle.submit(WriteSource::default(), Bytes::new(), Duration::ZERO),
            handle.read_barrier(Duration::ZERO),
            handle.change_members(Change::default(), None, Duration::ZERO),
            handle.transfer_leadership(None, Duration::ZERO),
        );
        assert_eq!((write.unwrap_err(), read.unwrap_err()), (late, late));
        assert_eq!(change.unwrap_err(), AdminRefusal::Timeout);
        assert_eq!(transfer.unwrap_err(), AdminRefusal::Timeout);
        assert_eq!(requests.len(), 4, "all were asked");
    }

    #[tokio::test]
    async fn what_the_core_answers_is_what_the_caller_gets() {
        let (handle, requests, _) = handle(1);
        for refusal in
            [Refusal::not_applied(RefusalReason::NoQuorum), Refusal::unknown(RefusalReason::NoQuorum)]
        {
            let write = handle.submit(WriteSource::default(), Bytes::new(), SECOND);
            let refuse = |request: Request<Callers>| match request {
                Request::Write { reply, .. } => reply.respond(Err(refusal)),
                _ => panic!("a write was asked for"),
            };
            assert_eq!(answer_to(write, &requests, refuse).await.unwrap_err(), refusal);
        }
        let done = |request: Request<Callers>| match request {
            Request::ChangeMembers { reply, .. } => reply.send(Ok(LogIndex(7))).unwrap(),
            _ => panic!("a change was asked for"),
        };
        let change = handle.change_members(Change::default(), None, SECOND);
        assert_eq!(answer_to(change, &requests, done).await, Ok(LogIndex(7)));
    }
}
