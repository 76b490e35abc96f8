//! The URLs that members advertise when they run as etcd, and their port for etcd's clients.
//!
//! The cluster's configuration has one TCP address for each member. The whole lists come from each member's flags, and reach the
//! others when it connects to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use kuberaft_types::NodeId;
use parking_lot::RwLock;

/// What the address of a Unix socket begins with, among those that a peer is dialled at.
pub(crate) const UNIX_PREFIX: &str = "unix://";

/// The URLs of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdvertisedUrls {
    /// For its peers.
    pub peer: Vec<String>,
    /// For its clients.
    pub client: Vec<String>,
    /// The port of `--etcd-addr`, if clients reach it at the host of the member's client address.
    pub etcd_port: Option<u16>,
}

impl AdvertisedUrls {
    /// What the peers keep of all URLs together.
    pub const BYTES_MAX: usize = 8 << 10;

    /// Whether the peers keep them.
    #[must_use]
    pub fn fits(&self) -> bool {
        self.peer.iter().chain(&self.client).map(|url| url.len() + 1).sum::<usize>() <= Self::BYTES_MAX
    }
}

/// This member's URLs, and what it has heard of the others'. Clones share them.
#[derive(Clone, Default)]
pub struct MemberUrls {
    own: Arc<AdvertisedUrls>,
    others: Arc<RwLock<BTreeMap<NodeId, AdvertisedUrls>>>,
}

impl MemberUrls {
    /// Of a member that has heard nothing yet.
    #[must_use]
    pub fn new(own: AdvertisedUrls) -> Self {
        Self { own: Arc::new(own), others: Arc::default() }
    }

    /// Returns this member's URLs.
    #[must_use]
    pub fn own(&self) -> &AdvertisedUrls {
        &self.own
    }

    /// Returns another member's URLs, which are empty until it has connected.
    #[must_use]
    pub fn of(&self, other: NodeId) -> AdvertisedUrls {
        self.others.read().get(&other).cloned().unwrap_or_default()
    }

    pub(crate) fn forget(&self, other: NodeId) {
        self.others.write().remove(&other);
    }

    pub(crate) fn record(&self, other: NodeId, urls: AdvertisedUrls) {
        if urls.fits() {
            self.others.write().insert(other, urls);
        }
    }
}

/// The address at which a peer with this URL is dialled. Whether peers use TLS does not depend on the address.
#[must_use]
pub fn dialled(url: &str) -> String {
    match url.split_once("://") {
        Some(("unix" | "unixs", path)) => format!("{UNIX_PREFIX}{path}"),
        Some((_, address)) => address.into(),
        None => url.into(),
    }
}
