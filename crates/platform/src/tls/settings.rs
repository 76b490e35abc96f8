//! Which files a node's ports use, and how often to read them.

use std::path::PathBuf;
use std::time::Duration;

use kuberaft_client::tls::IdentitySettings;

/// What `serve` needs to know of TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// Mutual TLS among peers; `None`: plain text.
    pub peer: Option<PeerSource>,
    /// TLS for clients; `None`: plain text.
    pub client: Option<ClientPortSettings>,
    /// Time between two looks at the files.
    pub reload_interval: Duration,
}

/// What mutual TLS among peers is made of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerSource {
    /// Certificates that somebody else made.
    Files(PeerSettings),
    /// One secret, from which each member makes its own certificate.
    Secret(SecretSettings),
}

/// The peers' secret, and what is made of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretSettings {
    /// Where it is.
    pub source: SecretSource,
    /// For how long a certificate is valid that this node makes for itself; it makes another one at half of that.
    pub lifetime: Duration,
}

/// Where the peers' secret is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretSource {
    /// In a file.
    File(PathBuf),
    /// In a Secret of Kubernetes of this name, which is read through the API server.
    Kubernetes(String),
}

/// Mutual TLS among peers by certificates that somebody else made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerSettings {
    /// What this node shows, dialling and dialled.
    pub identity: IdentitySettings,
    /// Certificates of the authorities that peers' certificates must be of.
    pub ca: PathBuf,
    /// A DNS name that the certificates of those that connect must be valid for, besides.
    pub allowed_name: Option<String>,
}

/// TLS on the client port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientPortSettings {
    /// What this node shows.
    pub identity: IdentitySettings,
    /// Certificates of the authorities that clients' certificates must be of; `None`: clients show none.
    pub client_ca: Option<PathBuf>,
}
