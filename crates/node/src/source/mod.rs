//! A client of the cluster that this one follows, over etcd's API. It is not part of kuberaft's API.
#![allow(clippy::missing_errors_doc, reason = "each variant of `FollowError` says what it means")]

mod calls;
mod connection;
mod continuity;
mod snapshot;
mod watch;
mod writes;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_backup::follow::FollowError;
use kuberaft_backup::follow::ports::FollowSource;
use tokio::sync::Mutex;
use tokio::time::Instant;

pub use self::connection::SourceConnection;
pub use self::snapshot::DownloadedSnapshot;
use self::snapshot::SnapshotPlace;
use crate::client::Endpoint;
use crate::tls::ConnectorSettings;
use crate::types::{ClusterId, Password};

/// The one call that a kuberaft source has beyond etcd's. It takes an empty message, and returns [`AccessResponse`].
pub(crate) const ACCESS_CALL: &str = "/kuberaft.Standby/Access";

#[derive(prost::Message)]
pub(crate) struct AccessResponse {
    /// Users with the hashes of their passwords, roles, quotas, and the state of following.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) encoded: Bytes,
}

/// `--follow`, and the flags that go with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSettings {
    /// Not empty.
    pub endpoints: Vec<Endpoint>,
    /// Also names the peer secret of a kuberaft source.
    pub tls: ConnectorSettings,
    /// A name, and the file with its password.
    pub user: Option<(String, PathBuf)>,
    /// Between two comparisons of hashes.
    pub verify_interval: Duration,
}

/// Reads a password file.
pub type ReadPassword = fn(&Path) -> Result<Password, String>;

/// Keeps one connection to the source, and moves on to the next endpoint when that fails. Each new connection reads the files again.
pub struct SourceClient {
    pub(crate) settings: SourceSettings,
    read_password: ReadPassword,
    snapshots: Arc<SnapshotPlace>,
    dialled: Mutex<Dialled>,
}

#[derive(Default)]
struct Dialled {
    next_endpoint: usize,
    last: Option<(Instant, Result<SourceConnection, FollowError>)>,
}

impl SourceClient {
    /// Snapshots are downloaded into `directory`.
    #[must_use]
    pub fn new(settings: SourceSettings, read_password: ReadPassword, directory: &Path) -> Self {
        Self {
            settings,
            read_password,
            snapshots: Arc::new(SnapshotPlace::new(directory)),
            dialled: Mutex::default(),
        }
    }

    /// Returns a connection to a member that has a quorum.
    pub async fn connect(&self, expected: Option<ClusterId>) -> Result<SourceConnection, FollowError> {
        let asked = Instant::now();
        let is_expected = |found: &SourceConnection| expected.is_none_or(|id| id == found.cluster_id());
        let mut dialled = self.dialled.lock().await;
        match &dialled.last {
            Some((_, Ok(connection))) if connection.is_usable() && is_expected(connection) => {
                return Ok(connection.clone());
            }
            // All who have waited for one attempt share its failure.
            Some((ended, Err(error))) if *ended >= asked => return Err(error.clone()),
            _ => {}
        }
        let endpoints = &self.settings.endpoints;
        let mut result = Err(FollowError::Unreachable("there is no endpoint".into()));
        for _ in endpoints {
            let endpoint = &endpoints[dialled.next_endpoint];
            dialled.next_endpoint = (dialled.next_endpoint + 1) % endpoints.len();
            match (Box::pin(SourceConnection::open(self, endpoint)).await, expected) {
                (Ok(found), Some(id)) if !is_expected(&found) => {
                    result = Err(FollowError::WrongSource(found.cluster_id(), id));
                }
                (Ok(found), _) => {
                    result = Ok(found);
                    break;
                }
                (Err(_), _) if matches!(result, Err(FollowError::WrongSource(..))) => {}
                (Err(why), _) => result = Err(FollowError::Unreachable(format!("{endpoint}: {why}"))),
            }
        }
        dialled.last = Some((Instant::now(), result.clone()));
        result
    }
}
