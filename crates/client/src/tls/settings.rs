//! The files that a connection uses.

use std::path::PathBuf;

/// A certificate and its key, as PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentitySettings {
    /// The certificate, then those between it and the authority's.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// What a client of the client port needs to know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectorSettings {
    /// Certificates of the authorities that are trusted; `None`: those of this machine.
    pub ca: Option<PathBuf>,
    /// What the client shows, if asked.
    pub identity: Option<IdentitySettings>,
    /// The name that a node's certificate must have, in place of the host that it is reached by.
    pub server_name: Option<String>,
}
