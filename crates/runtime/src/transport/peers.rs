//! The outgoing streams to all peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use bytes::Bytes;
use kuberaft_core::bulletin::Bulletin;
use kuberaft_core::membership::Local;
use kuberaft_platform::metrics::{IntCounter, Metrics};
use kuberaft_raft::Message;
use kuberaft_replica::parts::snapshot::Cut;
use kuberaft_types::{ClusterId, NodeId, ProposalId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;

use super::dial::{self, DialTarget, Resolver};
use super::directory::PeerDirectory;
use super::outbox::{Outbox, SendError};
use super::settings::TransportSettings;
use super::snapshot_sender::{self, OnSnapshotEnd, SendGuard, StillLeads};
use crate::driver;
use crate::supervision::Tasks;

/// Names kept of nodes that were members once.
const NAMES_MAX: usize = 256;

/// Called when a stream to a peer has ended: messages that [`Peers::send`] accepted for it may be lost. Those forwarded
/// writes that certainly never left are named. Called on a runtime thread, also at shutdown; must not block.
pub type OnLost = Arc<dyn Fn(NodeId, Vec<ProposalId>) + Send + Sync>;

/// What [`Peers`] needs.
pub struct PeersContext {
    /// What watches the tasks that dial.
    pub tasks: Tasks,
    /// This node.
    pub local: Local,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// Where members are.
    pub resolver: Resolver,
    /// Told when messages may be lost.
    pub on_lost: OnLost,
    /// Told when a snapshot is sent, or will not be.
    pub on_snapshot_end: OnSnapshotEnd,
    /// Asked while a snapshot is being sent.
    pub still_leads: StillLeads,
    /// Learns what peers say of themselves.
    pub directory: PeerDirectory,
    /// Counts.
    pub metrics: Metrics,
    /// Limits and timing.
    pub settings: TransportSettings,
}

/// The outgoing streams: one to each member, and one to each node that is in contact although this node's
/// configuration does not (yet) name it, so that it can be answered. Clones share them; the last one gone ends them.
#[derive(Clone)]
pub struct Peers(Arc<PeerLinks>);

struct PeerLinks {
    context: Arc<PeersContext>,
    runtime: tokio::runtime::Handle,
    links: RwLock<BTreeMap<NodeId, PeerLink>>,
    /// Of every configuration that was in force since the start: one that was not committed may have been replaced.
    names: RwLock<BTreeMap<NodeId, String>>,
}

/// Peers that have metrics of their own; far more than a cluster has members. Further ones are counted as one, so that
/// nobody can fill the metrics by making contact under ever new names.
const LABELS_MAX: usize = 32;
/// The label of those.
const OTHERS: &str = "others";

struct PeerLink {
    name: String,
    /// In metrics.
    label: String,
    outbox: Arc<Outbox>,
    seen: Arc<Notify>,
    task: AbortHandle,
    /// A snapshot on its way, or the last one that was.
    snapshot: Option<AbortHandle>,
    /// Snapshots that have failed in a row.
    failed_snapshots: Arc<AtomicU32>,
    member: bool,
    /// Each incoming stream from this node holds a receiver, and ends when the link is dropped.
    contacts: watch::Sender<()>,
    /// Each incoming stream holds a clone.
    streams: Arc<()>,
    heard: HeardBulletin,
}

/// The latest bulletin on a peer's open stream, and when it came.
type HeardBulletin = Arc<Mutex<Option<(kuberaft_types::Instant, Arc<Bulletin>)>>>;

impl Peers {
    /// No peers yet. The streams live on `runtime`.
    #[must_use]
    pub fn new(context: PeersContext, runtime: tokio::runtime::Handle) -> Self {
        Self(Arc::new(PeerLinks {
            context: Arc::new(context),
            runtime,
            links: RwLock::default(),
            names: RwLock::default(),
        }))
    }

    /// Queues a message. Callable from any thread; never blocks on the network.
    ///
    /// # Errors
    /// The message was dropped: the caller raises `Event::SendDropped`.
    pub fn send(&self, to: NodeId, message: Message, departure: driver::Departure) -> Result<(), SendError> {
        let links = self.0.links.read();
        links.get(&to).ok_or(SendError::UnknownPeer)?.outbox.push(message, departure)
    }

    /// Sends a snapshot, in place of one that is on its way to the same peer. How it ends is told to
    /// [`PeersContext::on_snapshot_end`], once. Callable from any thread but the core's; never blocks on the network.
    pub fn send_snapshot(&self, cut: Cut) {
        let context = &self.0.context;
        let report = SendGuard::new(&cut, Arc::clone(&context.on_snapshot_end));
        let mut links = self.0.links.write();
        let Some(link) = links.get_mut(&cut.to) else {
            // The report says so, and must not be made while the lock is held.
            drop(links);
            return drop(report);
        };
        let sending = snapshot_sender::send(
            Arc::clone(context),
            link.name.clone(),
            cut,
            report,
            Arc::clone(&link.failed_snapshots),
        );
        let task = self.0.runtime.spawn(sending).abort_handle();
        if let Some(before) = link.snapshot.replace(task) {
            before.abort();
        }
    }

    /// Makes `members` (this node among them or not) the ones to stay connected to, by the names their addresses
    /// are looked up by. Those that are no longer members, but in contact, are answered for a moment more: they may not
    /// know yet. Then the streams to and from them end; one that still counts this node as a member will make contact
    /// again. Callable from any thread.
    pub fn set_peers(&self, members: &BTreeMap<NodeId, String>) {
        {
            let mut names = self.0.names.write();
            if names.len() > NAMES_MAX {
                names.clear();
            }
            names.extend(members.iter().map(|(id, name)| (*id, name.clone())));
        }
        let mut links = self.0.links.write();
        let mut gone = Vec::new();
        links.retain(|id, link| {
            let keep = match members.get(id) {
                Some(name) => *name == link.name,
                None => !link.contacts.is_closed(),
            };
            if link.member && keep && !members.contains_key(id) {
                link.member = false;
                self.end_later(*id);
            }
            if !keep {
                link.end();
                gone.push(link.label.clone());
            }
            keep
        });
        for (id, name) in members.iter().filter(|(id, _)| **id != self.0.context.local.node_id) {
            let label = label(&links, name);
            links.entry(*id).or_insert_with(|| self.0.link(*id, name, label)).member = true;
        }
        for name in &gone {
            self.0.forget(&links, name);
        }
    }

    /// Ends the streams of a previous member, unless it is one again by then.
    fn end_later(&self, id: NodeId) {
        let (inner, pause) = (Arc::downgrade(&self.0), self.0.context.settings.farewell);
        self.0.runtime.spawn(async move {
            tokio::time::sleep(pause).await;
            let Some(inner) = inner.upgrade() else { return };
            let mut links = inner.links.write();
            if links.get(&id).is_some_and(|link| !link.member)
                && let Some(link) = links.remove(&id)
            {
                link.task.abort();
                inner.forget(&links, &link.label);
            }
        });
    }

    /// Whether the latest [`Peers::set_peers`] named `id`.
    #[must_use]
    pub fn is_member(&self, id: NodeId) -> bool {
        let links = self.0.links.read();
        links.get(&id).is_some_and(|link| link.member)
    }

    /// The name of `id` in a configuration that was in force since the start.
    pub(super) fn configured_name(&self, id: NodeId) -> Option<String> {
        self.0.names.read().get(&id).cloned()
    }

    pub(super) fn member_ids(&self) -> Vec<NodeId> {
        let links = self.0.links.read();
        links.iter().filter(|(_, link)| link.member).map(|(id, _)| *id).collect()
    }

    /// The name of every member.
    pub(super) fn member_names(&self) -> Vec<String> {
        let links = self.0.links.read();
        links.values().filter(|link| link.member).map(|link| link.name.clone()).collect()
    }

    /// The name that the address of `id` is looked up by.
    pub(super) fn name(&self, id: NodeId) -> Option<String> {
        let links = self.0.links.read();
        links.get(&id).map(|link| link.name.clone())
    }

    pub(super) fn context(&self) -> &PeersContext {
        &self.0.context
    }

    /// A stream from `id`, which calls itself `name`, has been accepted. It is connected to until the returned
    /// guard is dropped, also if it is no member.
    pub(super) fn contact(&self, id: NodeId, name: &str) -> Contact {
        let mut links = self.0.links.write();
        let label = label(&links, name);
        let link = links.entry(id).or_insert_with(|| self.0.link(id, name, label));
        link.seen.notify_one();
        let link_gone = Some(link.contacts.subscribe());
        let drops = self.0.context.metrics.raft_peer_receive_drops_total.with_label_values(&[&link.label]);
        let metrics = &self.0.context.metrics;
        let refusals = metrics.raft_messages_refused_total.with_label_values(&[&link.label]);
        let bytes = metrics.etcd_network_peer_received_bytes_total.with_label_values(&[&link.label]);
        let heard = Arc::clone(&link.heard);
        let stream = Arc::clone(&link.streams);
        Contact { peers: self.clone(), id, drops, refusals, bytes, heard, link_gone, _stream: stream }
    }

    /// Returns whether a node has opened a new stream while its earlier one may still deliver messages.
    pub(super) fn has_stale_stream(&self) -> bool {
        let links = self.0.links.read();
        links.values().map(|link| Arc::strong_count(&link.streams) - 1).any(|streams| streams > 1)
    }

    /// Sends a bulletin to all peers.
    pub fn post_bulletin(&self, bulletin: &Bytes) {
        let links = self.0.links.read();
        links.values().for_each(|link| link.outbox.post(bulletin.clone()));
    }

    /// Returns the latest bulletin of each peer, and the time of its arrival.
    #[must_use]
    pub fn heard_bulletins(&self) -> BTreeMap<NodeId, (kuberaft_types::Instant, Arc<Bulletin>)> {
        let links = self.0.links.read();
        let heard = |link: &PeerLink| link.heard.lock().clone();
        links.iter().filter_map(|(id, link)| Some((*id, heard(link)?))).collect()
    }
}

impl PeerLinks {
    fn link(&self, id: NodeId, name: &str, label: String) -> PeerLink {
        let PeersContext { settings, metrics, .. } = &*self.context;
        let failures = metrics.raft_peer_send_failures_total.with_label_values(&[&label]);
        let length = metrics.queue_length.with_label_values(&[format!("peer {label}").as_str()]);
        let outbox = Arc::new(Outbox::new(settings.queue_messages, settings.queue_bytes, failures, length));
        let seen = Arc::new(Notify::new());
        let target = DialTarget {
            context: Arc::clone(&self.context),
            id,
            name: name.to_owned(),
            outbox: Arc::clone(&outbox),
            seen: Arc::clone(&seen),
            sent_bytes: metrics.etcd_network_peer_sent_bytes_total.with_label_values(&[&label]),
        };
        let dialling = self.context.tasks.watched("stream to a peer", dial::keep_connected(target));
        let task = self.runtime.spawn(dialling).abort_handle();
        let contacts = watch::Sender::new(());
        PeerLink {
            name: name.to_owned(),
            label,
            outbox,
            seen,
            task,
            snapshot: None,
            failed_snapshots: Arc::default(),
            member: false,
            contacts,
            streams: Arc::default(),
            heard: Arc::default(),
        }
    }

    /// Shows nothing any more of a peer that is gone, unless another one has its label: labels would only become more.
    fn forget(&self, links: &BTreeMap<NodeId, PeerLink>, name: &str) {
        if name == OTHERS || links.values().any(|link| link.label == name) {
            return;
        }
        let metrics = &self.context.metrics;
        // Each fails only if there is no such series.
        let _ = metrics.raft_peer_send_failures_total.remove_label_values(&[name]);
        let _ = metrics.raft_peer_receive_drops_total.remove_label_values(&[name]);
        let _ = metrics.etcd_network_peer_sent_bytes_total.remove_label_values(&[name]);
        let _ = metrics.etcd_network_peer_received_bytes_total.remove_label_values(&[name]);
        let _ = metrics.raft_messages_refused_total.remove_label_values(&[name]);
        let _ = metrics.queue_length.remove_label_values(&[format!("peer {name}").as_str()]);
    }
}

/// What metrics call a peer that is connected to from now on.
fn label(links: &BTreeMap<NodeId, PeerLink>, name: &str) -> String {
    if links.len() < LABELS_MAX { name.to_owned() } else { OTHERS.to_owned() }
}

impl PeerLink {
    /// Ends what runs for the peer.
    fn end(&self) {
        self.task.abort();
        if let Some(snapshot) = &self.snapshot {
            snapshot.abort();
        }
    }
}

impl Drop for PeerLinks {
    fn drop(&mut self) {
        for link in self.links.get_mut().values() {
            link.end();
        }
    }
}

/// An incoming stream.
pub(super) struct Contact {
    peers: Peers,
    id: NodeId,
    drops: IntCounter,
    refusals: IntCounter,
    bytes: IntCounter,
    heard: HeardBulletin,
    /// Taken only when dropped.
    link_gone: Option<watch::Receiver<()>>,
    _stream: Arc<()>,
}

impl Contact {
    pub(super) fn set_bulletin(&self, bulletin: Option<&[u8]>) {
        let heard = bulletin.and_then(|bytes| Some((driver::now(), Arc::new(Bulletin::decode(bytes)?))));
        *self.heard.lock() = heard;
        self.peers.0.context.directory.note_change();
    }

    pub(super) fn report_watchers(&self, has_watchers: bool) {
        if let Some(report) = &self.peers.0.context.directory.3 {
            report(self.id, driver::PeerNews::HasWatchers(has_watchers));
        }
    }

    /// Lets the core and the supervisor see the bytes of this stream before they make a whole frame.
    pub(super) fn watch(&self, arrivals: &Arc<super::arrivals::Arrivals>) {
        let directory = &self.peers.0.context.directory;
        directory.gauges().set_incoming(self.id, arrivals);
        if let Some(report) = directory.3.clone() {
            let id = self.id;
            arrivals.report_to(move || report(id, driver::PeerNews::Receiving));
        }
    }

    /// Counts a message that there was no room for.
    pub(super) fn count_drop(&self) {
        self.drops.inc();
    }

    pub(super) fn count_bytes(&self, bytes: usize) {
        self.bytes.inc_by(bytes as u64);
    }

    /// Counts a stream that a malformed message ended.
    pub(super) fn count_refused(&self) {
        self.refusals.inc();
    }

    /// Completes when this node has no more to do with the peer.
    pub(super) fn ended(&self) -> impl Future<Output = ()> + use<> {
        let link_gone = self.link_gone.clone();
        async move {
            if let Some(mut link_gone) = link_gone {
                // Nothing is ever sent: this fails once the link is dropped.
                while link_gone.changed().await.is_ok() {}
            }
        }
    }
}

impl Drop for Contact {
    fn drop(&mut self) {
        self.set_bulletin(None);
        drop(self.link_gone.take());
        let mut links = self.peers.0.links.write();
        let idle = |link: &PeerLink| !link.member && link.contacts.is_closed();
        if links.get(&self.id).is_some_and(idle)
            && let Some(link) = links.remove(&self.id)
        {
            link.end();
            self.peers.0.forget(&links, &link.label);
        }
    }
}
