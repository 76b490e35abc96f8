//! Settings of a node in addition to its [`Config`](crate::config::Config).

use std::path::PathBuf;

use crate::api::http::ConnectionSettings;
use crate::config::AccessSettings;
use crate::replica::internal::TRAILING_BYTES;
use crate::replica::turn::LaneLimits;
use crate::service::RuleSettings;
use crate::tls::PortSettings;
use crate::types::Address;

/// Settings of a node in addition to its [`Config`](crate::config::Config).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunOptions {
    /// Limits of streams and times of keep-alive.
    pub connections: ConnectionSettings,
    /// Whether a node without data may form a new cluster with the listed members. If not, it only joins. Default true.
    pub may_form_cluster: bool,
    /// Authentication and the audit log.
    pub access: AccessSettings,
    /// Limits of transactions and of changes of members.
    pub rules: RuleSettings,
    /// Further listeners, and restrictions of TLS.
    pub ports: PortOptions,
    /// A removed member ends, and does not start again as a new node.
    pub exits_when_removed: bool,
    /// Only the limit of a value applies to a key. The HTTP API cannot name a key above 20 KiB.
    pub has_long_keys: bool,
    /// Bytes of the log that are kept for an archiver, while the disk has room.
    pub log_retention_bytes: u64,
    /// Bytes of closed log segments that are kept for followers that return.
    pub trailing_bytes: u64,
    /// By how much busy clients may raise the latency of other clients' writes, in percent.
    pub fairness_slack_percent: u16,
}

/// Further listeners, and restrictions of TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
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
#[non_exhaustive]
pub enum ListenPlace {
    /// A TCP port.
    Tcp(Address),
    /// A Unix socket.
    Unix(PathBuf),
}

impl Default for RunOptions {
    fn default() -> Self {
        Self {
            connections: ConnectionSettings::default(),
            may_form_cluster: true,
            access: AccessSettings::default(),
            rules: RuleSettings::default(),
            ports: PortOptions::default(),
            exits_when_removed: false,
            has_long_keys: false,
            log_retention_bytes: 0,
            trailing_bytes: TRAILING_BYTES,
            fairness_slack_percent: LaneLimits::default().slack_percent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LaneLimits;
    use crate::config::Config;

    #[test]
    fn the_flag_and_the_library_have_the_same_default_slack() {
        let (_, further) = Config::load_all(Vec::new(), |_| None).unwrap();
        assert_eq!(further.fairness_slack_percent, LaneLimits::default().slack_percent);
        assert_eq!(further.trailing_bytes, super::TRAILING_BYTES);
    }
}
