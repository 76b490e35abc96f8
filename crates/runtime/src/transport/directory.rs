//! What peers have said of themselves, and since when this node is connected to them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kuberaft_core::membership::MemberSilence;
use kuberaft_core::supervisor::PeerLink;
use kuberaft_types::{FeatureLevel, NodeId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::gauges::LinkGauges;
use super::proto;
use crate::driver::PeerNews;
use crate::member_urls::{AdvertisedUrls, MemberUrls, dialled};
use crate::stale_readers::StaleReaders;

/// Names longer than this are not kept, nor more nodes than `NODES_MAX`: peers may be wrong, not costly.
const TEXT_BYTES_MAX: usize = 512;
const NODES_MAX: usize = 256;

/// A peer, as it introduced itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerInfo {
    /// The name its address is looked up by.
    pub name: String,
    /// Where its clients reach it, `host:port`.
    pub client_addr: String,
    /// Where its peers reach it, `host:port`, if it has told.
    pub peer_addr: Option<String>,
    /// Version of its program; empty if it has not told.
    pub version: String,
    /// The highest feature level that its program understands.
    pub feature_level: FeatureLevel,
}

type OnNews = Arc<dyn Fn(NodeId, PeerNews) + Send + Sync>;

/// The latest introduction of each peer. Clones share it.
#[derive(Clone, Default)]
pub struct PeerDirectory(
    Arc<RwLock<BTreeMap<NodeId, PeerInfo>>>,
    Arc<Mutex<BTreeMap<NodeId, Instant>>>,
    pub(super) MemberUrls,
    pub(super) Option<OnNews>,
    Arc<Mutex<BTreeMap<NodeId, MemberSilence>>>,
    Arc<watch::Sender<()>>,
    pub(super) StaleReaders,
    Arc<LinkGauges>,
);

impl PeerDirectory {
    /// What `id` said of itself last; none if it was not heard of since this process started.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<PeerInfo> {
        self.0.read().get(&id).cloned()
    }

    /// Where nodes called `name` say that their peers reach them.
    #[must_use]
    pub fn peer_addrs(&self, name: &str) -> Vec<String> {
        let peers = self.0.read();
        let named = peers.iter().filter(|(_, peer)| peer.name == name);
        named
            .flat_map(|(id, peer)| {
                peer.peer_addr
                    .clone()
                    .into_iter()
                    .chain(self.2.of(*id).peer.into_iter().map(|url| dialled(&url)))
            })
            .collect()
    }

    /// For how long the stream to `id` has been open, if it is.
    #[must_use]
    pub fn connected_for(&self, id: NodeId) -> Option<Duration> {
        self.1.lock().get(&id).map(Instant::elapsed)
    }

    pub(super) fn set_connected(&self, id: NodeId, is_connected: bool) {
        self.4.lock().remove(&id);
        let mut since = self.1.lock();
        if is_connected {
            since.insert(id, Instant::now())
        } else {
            since.remove(&id)
        };
        drop(since);
        self.note_change();
    }

    pub(super) fn gauges(&self) -> &LinkGauges {
        &self.7
    }

    pub(super) fn note_change(&self) {
        self.5.send_replace(());
    }

    pub(super) fn set_failure(&self, id: NodeId, failure: MemberSilence) {
        let mut failures = self.4.lock();
        // Those of present members come back with their next attempt.
        if failures.len() >= NODES_MAX {
            failures.clear();
        }
        failures.insert(id, failure);
    }

    /// Adds the URLs that this node advertises.
    pub(super) fn with_own_urls(&self, introduction: proto::Introduction) -> proto::Introduction {
        let AdvertisedUrls { peer: peer_urls, client: client_urls, etcd_port } = self.2.own().clone();
        proto::Introduction {
            peer_urls,
            client_urls,
            etcd_port: etcd_port.map_or(0, u32::from),
            ..introduction
        }
    }

    /// As [`Self::record`], for the introduction of a stream. That has all that the member advertises, which may be nothing any more.
    pub(super) fn record_whole(&self, id: NodeId, introduction: &proto::Introduction) {
        self.record(id, introduction);
        if urls_in(introduction) == AdvertisedUrls::default() {
            self.2.forget(id);
        }
    }

    /// Remembers an introduction; of hostile size or number, it is dropped.
    pub(super) fn record(&self, id: NodeId, introduction: &proto::Introduction) {
        let proto::Introduction { name, client_addr, peer_addr, version, feature_level, .. } = introduction;
        let peer_addr_bytes = peer_addr.as_ref().map_or(0, String::len);
        let longest = [name.len(), client_addr.len(), peer_addr_bytes, version.len()];
        if longest.iter().any(|length| *length > TEXT_BYTES_MAX) {
            return;
        }
        let mut peers = self.0.write();
        if peers.len() < NODES_MAX || peers.contains_key(&id) {
            let (name, client_addr) = (name.clone(), client_addr.clone());
            let (peer_addr, version) = (peer_addr.clone(), version.clone());
            let feature_level = FeatureLevel(*feature_level);
            let urls = urls_in(introduction);
            // Only the introductions of streams have them.
            if urls != AdvertisedUrls::default() {
                self.2.record(id, urls);
            }
            peers.insert(id, PeerInfo { name, client_addr, peer_addr, version, feature_level });
        }
    }

    /// Returns what the transport knows of a peer.
    #[must_use]
    pub fn link_to(&self, id: NodeId) -> PeerLink {
        // A request to join leaves an entry without a version.
        let introduced = self.get(id).filter(|peer| !peer.version.is_empty());
        PeerLink {
            connected_for: self.connected_for(id),
            level: introduced.as_ref().map(|peer| peer.feature_level),
            has_other_version: introduced.is_some_and(|peer| peer.version != env!("CARGO_PKG_VERSION")),
            silence: self.4.lock().get(&id).cloned(),
            traffic: self.gauges().traffic(id),
        }
    }

    /// Has the streams of it tell their peers while this member has such `readers`.
    #[must_use]
    pub fn announcing(mut self, readers: StaleReaders) -> PeerDirectory {
        self.6 = readers;
        self
    }

    /// Returns what changes whenever a stream to a peer opens or closes, or brings a bulletin.
    #[must_use]
    pub fn stream_changes(&self) -> watch::Receiver<()> {
        self.5.subscribe()
    }

    /// A clone of it with which the streams report what they learn of peers besides their messages.
    #[must_use]
    pub fn reporting_news(&self, report: impl Fn(NodeId, PeerNews) + Send + Sync + 'static) -> PeerDirectory {
        let mut reporting = self.clone();
        reporting.3 = Some(Arc::new(report));
        reporting
    }
}

fn urls_in(introduction: &proto::Introduction) -> AdvertisedUrls {
    AdvertisedUrls {
        peer: introduction.peer_urls.clone(),
        client: introduction.client_urls.clone(),
        etcd_port: u16::try_from(introduction.etcd_port).ok().filter(|port| *port != 0),
    }
}

/// A directory that advertises this node's `urls`, and records those of the others there.
#[must_use]
pub fn directory_of(urls: MemberUrls) -> PeerDirectory {
    PeerDirectory(
        Arc::default(),
        Arc::default(),
        urls,
        None,
        Arc::default(),
        Arc::default(),
        StaleReaders::default(),
        Arc::default(),
    )
}
