//! A replica for tests of what is above the driver: the real store, applied to at once, and switches for what can go wrong.
#![allow(missing_docs, clippy::missing_panics_doc, reason = "public only for the tests of other crates")]

pub(super) mod cluster;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use crossbeam_channel::{Receiver, bounded};
use kuberaft_core::kv::{Store, Submission};
use kuberaft_platform::metrics::Metrics;
use kuberaft_raft::Snapshot;
use kuberaft_replica::parts::SharedStore;
use kuberaft_replica::parts::snapshot::Cut;
use kuberaft_types::{ClusterId, LogIndex, LogTime, NodeId, Revision, Session, Term};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, oneshot, watch};

use super::core_thread::SharedCore;
use super::handle::ReplicaFeeds;
use super::messages::{Callers, LogRead, Request, WriteReply};
use super::{
    Configuration, Entry, Events, Handle, LogPage, Member, Observation, Payload, Refusal, ReplicaStatus,
    RoleName,
};

/// A write that waits at the closed gate.
type WaitingWrite = (Bytes, WriteReply);

pub struct MemoryReplica {
    pub handle: Handle,
    pub status: Arc<RwLock<ReplicaStatus>>,
    pub events: Events,
    pub proposals: AtomicUsize,
    pub barriers: AtomicUsize,
    /// Notified when a proposal waits at the gate.
    pub waits: Notify,
    /// The timeout that the latest request came with.
    pub timeout: Mutex<Duration>,
    store: SharedStore,
    revision: watch::Sender<Revision>,
    applied: AtomicU64,
    /// What proposals and read barriers answer, if not success.
    refusal: Mutex<Option<Refusal>>,
    /// Proposals do not pass while this is something.
    gate: Mutex<Option<Vec<WaitingWrite>>>,
}

impl MemoryReplica {
    /// The leader of three voters. Its thread ends with its last handle.
    #[must_use]
    pub fn leader() -> Arc<Self> {
        let (replica, requests) = Self::without_thread();
        let weak = Arc::downgrade(&replica);
        std::thread::spawn(move || {
            while let (Ok(request), Some(replica)) = (requests.recv(), weak.upgrade()) {
                replica.take(request);
            }
        });
        replica
    }

    fn without_thread() -> (Arc<Self>, Receiver<Request<Callers>>) {
        let member =
            |id| Member { name: format!("kuberaft-{}", id - 1), session: Session(1), ..Member::default() };
        let voters: BTreeMap<_, _> = (1..=3).map(|id| (NodeId(id), member(id))).collect();
        let status = Arc::new(RwLock::new(ReplicaStatus {
            cluster_id: ClusterId(0xc1),
            role: RoleName::Leader,
            term: Term(4),
            leader: Some(NodeId(1)),
            commit_index: LogIndex(10),
            applied_index: LogIndex(9),
            last_log_index: LogIndex(11),
            configuration: Arc::new(Configuration { voters, ..Configuration::default() }),
            configuration_index: LogIndex(1),
            has_quorum: true,
            ..ReplicaStatus::sample()
        }));
        let (requests_in, requests) = bounded(1024);
        let (store, events) = (SharedStore::default(), Events::default());
        let revision = watch::Sender::new(Revision::EMPTY_STORE);
        let handle = Handle::new(
            SharedCore::default().sender(requests_in),
            store.clone(),
            revision.subscribe(),
            Arc::clone(&status),
            ReplicaFeeds { events: events.clone(), ..ReplicaFeeds::default() },
            &Metrics::new(),
        );
        let replica = Arc::new(Self {
            handle,
            status,
            events,
            proposals: AtomicUsize::new(0),
            barriers: AtomicUsize::new(0),
            waits: Notify::new(),
            timeout: Mutex::default(),
            store,
            revision,
            applied: AtomicU64::new(0),
            refusal: Mutex::new(None),
            gate: Mutex::new(None),
        });
        (replica, requests)
    }

    pub fn publish(&self, observation: &Observation) {
        self.events.publish(observation);
    }

    pub fn refuse(&self, refusal: Option<Refusal>) {
        *self.refusal.lock() = refusal;
    }

    /// Lets no proposal pass until [`Self::open_gate`].
    pub fn close_gate(&self) {
        *self.gate.lock() = Some(Vec::new());
    }

    pub fn open_gate(&self) {
        let held = self.gate.lock().take();
        held.into_iter().flatten().for_each(|held| self.apply(held));
    }

    /// Frees the state, as an install does. The load ends when the caller sends the new state.
    pub async fn begin_load(self: &Arc<Self>) -> oneshot::Sender<Store> {
        let (replica, (begun, has_begun), (new_in, new)) =
            (Arc::clone(self), oneshot::channel(), oneshot::channel());
        std::thread::spawn(move || {
            let load = || {
                begun.send(()).unwrap();
                Ok(new.blocking_recv().unwrap_or_default())
            };
            replica.store.reload(load).unwrap();
            replica.revision.send_replace(replica.store.summary().revision);
        });
        has_begun.await.unwrap();
        new_in
    }

    fn take(&self, request: Request<Callers>) {
        let refusal = *self.refusal.lock();
        // Callers may have gone.
        match request {
            Request::Write { command, timeout, reply } => {
                *self.timeout.lock() = timeout;
                self.proposals.fetch_add(1, Ordering::SeqCst);
                if let Some(refusal) = refusal {
                    return reply.respond(Err(refusal));
                }
                if let Some(held) = &mut *self.gate.lock() {
                    held.push((command, reply));
                    return self.waits.notify_one();
                }
                self.apply((command, reply));
            }
            // The members of a cluster in memory share only their log, so renewals take that way.
            Request::Leases { call, reply, .. } if !call.renewed.is_empty() => {
                let _ = reply.send(Err(Refusal::unknown(super::RefusalReason::LeadershipLost)));
            }
            Request::Read { timeout, reply } | Request::Leases { timeout, reply, .. } => {
                *self.timeout.lock() = timeout;
                self.barriers.fetch_add(1, Ordering::SeqCst);
                let _ = reply.send(refusal.map_or(Ok(()), Err));
            }
            Request::Cut { reply } => {
                let (view, snapshot) = (self.store.read().unwrap().view(), Snapshot::default());
                let _ =
                    reply.send(Ok(Cut { to: NodeId(0), session: Session(0), term: Term(4), snapshot, view }));
            }
            Request::ChangeMembers { reply, .. } | Request::Transfer { reply, .. } => {
                let _ = reply.send(Ok(LogIndex(12)));
            }
            Request::Look(LogRead { from, reply, .. }) => {
                let entry =
                    Entry { index: LogIndex(1), term: Term(4), time: LogTime(1), payload: Payload::Noop };
                let entries = if from <= entry.index { vec![entry] } else { Vec::new() };
                let _ = reply.send(Ok(LogPage { first: LogIndex(1), entries }));
            }
            Request::Stop => {}
        }
    }

    fn apply(&self, (command, reply): WaitingWrite) {
        let submission = Submission::decode(&command).unwrap();
        let level = self.handle.feature_level();
        let at = LogIndex(self.applied.fetch_add(1, Ordering::SeqCst) + 1);
        let answer =
            self.store.change(|store| store.execute(level, at, LogTime(at.0), submission, &mut Vec::new()));
        self.revision.send_replace(self.store.summary().revision);
        reply.respond(Ok(answer));
    }
}
