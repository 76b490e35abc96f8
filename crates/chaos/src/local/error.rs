//! Why a local cluster cannot start.

use std::io;
use std::path::PathBuf;

/// Why a local cluster cannot start.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    #[error("--base-port {base_port} leaves no room for {count} nodes with two ports each")]
    PortsDoNotFit { base_port: u16, count: u8 },
    #[error("{address} is in use by another process: stop it, or choose other ports with --base-port")]
    PortInUse { address: String },
    #[error("cannot listen on {address}: {error}; choose other ports with --base-port")]
    Listen { address: String, error: io::Error },
    #[error(
        "another `kuberaft dev` is running in {}: stop it, or choose another --data-dir and --base-port",
        dir.display()
    )]
    FolderInUse { dir: PathBuf },
    #[error("{} is damaged: start over with --fresh", path.display())]
    DamagedMarker { path: PathBuf },
    #[error(
        "{} holds a cluster of {formed} nodes: omit --nodes to keep using it, or start over with --fresh",
        dir.display()
    )]
    OtherSize { dir: PathBuf, formed: u8 },
    #[error(
        "{} was not created by `kuberaft dev`, so --fresh will not delete it: choose another --data-dir",
        path.display()
    )]
    NotOurs { path: PathBuf },
    #[error("cannot {action} {}: {error}", path.display())]
    File { action: &'static str, path: PathBuf, error: io::Error },
}

impl LocalError {
    /// Returns whether the request makes no sense, as opposed to having failed.
    #[must_use]
    pub fn is_usage(&self) -> bool {
        matches!(self, Self::PortsDoNotFit { .. })
    }
}
