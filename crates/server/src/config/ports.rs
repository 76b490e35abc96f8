//! Listeners and restrictions of TLS that only etcd's flags can ask for.

use std::path::PathBuf;

use kuberaft_client::tls::IdentitySettings;
use kuberaft_platform::tls::PortSettings;
use kuberaft_runtime::AdvertisedUrls;
use kuberaft_types::{Address, Name};

/// Further listeners, and restrictions of TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent settings")]
pub struct PortOptions {
    /// Further places at which clients are served.
    pub listeners: Vec<ClientListener>,
    /// Clients are served only there, and not at the configured client address.
    pub skips_client_addr: bool,
    /// Restrictions of clients' TLS.
    pub client_tls: PortSettings,
    /// Restrictions of members' certificates that come from files.
    pub peer_tls: PortSettings,
    /// Without another certificate, clients get a self-signed one.
    pub self_signs_for_clients: bool,
    /// Without other TLS, members encrypt their connections and do not authenticate each other.
    pub self_signs_for_peers: bool,
    /// `--insecure-peers` was given, and is not just the default of `kuberaft etcd`: no caller without a certificate is checked.
    pub has_open_peer_port: bool,
    /// Where peers are served, in place of the peer address.
    pub peer_listeners: Vec<ListenPlace>,
    /// All that this member advertises.
    pub urls: AdvertisedUrls,
    /// The first members with all of their URLs, in place of the one address that the initial cluster has for each.
    pub listed_urls: Vec<(Name, String)>,
    /// A peer certificate without a CA file, and whether connecting peers must present one.
    pub peer_identity: Option<(IdentitySettings, bool)>,
    /// Further places for health and metrics.
    pub ops_listeners: Vec<ClientListener>,
    /// Client listeners with TLS that also take connections without it.
    pub also_plain: Vec<ListenPlace>,
    /// Set `SO_REUSEPORT`.
    pub reuses_ports: bool,
    /// As in Go, `0.0.0.0` stands for the addresses of IPv6, too.
    pub has_dual_wildcard: bool,
}

/// A further place at which clients are served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientListener {
    /// Where.
    pub place: ListenPlace,
    /// Whether it has the TLS of the client port.
    pub is_tls: bool,
}

/// Where something listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenPlace {
    /// A TCP port.
    Tcp(Address),
    /// A Unix socket.
    Unix(PathBuf),
}
