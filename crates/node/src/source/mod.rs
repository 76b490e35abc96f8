//! A client of the cluster that this one follows, over etcd's API. It is not part of kuberaft's API.
#![allow(clippy::missing_errors_doc, reason = "each variant of `FollowError` says what it means")]

mod calls;
mod connection;
mod continuity;
mod responses;
mod snapshot;
mod watch;
mod writes;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kuberaft_backup::follow::FollowError;
use kuberaft_backup::follow::ports::FollowSource;
use kuberaft_client::client::Endpoint;
use kuberaft_client::client::internal::Addresses;
use kuberaft_client::tls::{Connector, ConnectorSettings, TlsError};
use kuberaft_platform::tls::administrator_connector;
use kuberaft_types::internal::Backoff;
use kuberaft_types::{ClusterId, Password};
use tokio::sync::Mutex;
use tokio::time::Instant;

pub(crate) use self::calls::SourceKind;
pub use self::connection::SourceConnection;
pub use self::snapshot::DownloadedSnapshot;
use self::snapshot::SnapshotPlace;

/// The one call that a kuberaft source has beyond etcd's. It takes an empty message, and returns [`AccessResponse`].
pub(crate) const ACCESS_CALL: &str = "/kuberaft.Standby/Access";

/// Between attempts to connect. Clients may be waiting for the end of an outage.
const UNREACHABLE: Backoff = Backoff::between(Duration::from_millis(25), Duration::from_secs(1));
/// The same after an attempt that only an administrator can help. Each costs the source a check of the password.
const REFUSED: Backoff = Backoff::between(Duration::from_millis(500), Duration::from_secs(30));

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
    /// For endpoints with TLS.
    pub tls: ConnectorSettings,
    /// The peer secret of a kuberaft source.
    pub secret_file: Option<PathBuf>,
    /// A name, and the file with its password.
    pub user: Option<(String, PathBuf)>,
    /// Between two comparisons of hashes.
    pub verify_interval: Duration,
}

impl SourceSettings {
    /// Reads the files for TLS.
    ///
    /// # Errors
    /// One of them cannot be used.
    pub fn connector(&self) -> Result<Connector, TlsError> {
        administrator_connector(&self.tls, None, self.secret_file.as_deref(), None)
    }
}

/// Reads a password file.
pub type ReadPassword = fn(&Path) -> Result<Password, String>;

/// Keeps one connection to the source, and moves on to the next endpoint when that fails. Each new connection reads the files again.
pub struct SourceClient {
    pub(crate) settings: SourceSettings,
    read_password: ReadPassword,
    snapshots: Arc<SnapshotPlace>,
    trouble: Arc<SourceTrouble>,
    /// One for each endpoint.
    addresses: Vec<Addresses>,
    dialled: Mutex<Dialled>,
}

/// What one connection has met, and the others must know.
#[derive(Default)]
struct SourceTrouble {
    /// How often the source has refused this follower's credentials, or the lack of them.
    refusals: AtomicU64,
    /// etcd could not send the next response of the watch in one piece.
    needs_fragments: AtomicBool,
}

#[derive(Default)]
struct Dialled {
    next_endpoint: usize,
    /// After failed attempts: whether the last one was refused, the next pauses, and the end of the present one.
    backoff: Option<(bool, Backoff, Instant)>,
    last: Option<(Instant, Result<SourceConnection, FollowError>)>,
}

impl SourceClient {
    /// Snapshots are downloaded into `directory`.
    #[must_use]
    pub fn new(settings: SourceSettings, read_password: ReadPassword, directory: &Path) -> Self {
        Self {
            addresses: settings.endpoints.iter().map(|_| Addresses::default()).collect(),
            settings,
            read_password,
            snapshots: Arc::new(SnapshotPlace::new(directory)),
            trouble: Arc::default(),
            dialled: Mutex::default(),
        }
    }

    /// Returns whether the last attempt to connect has failed at the login.
    pub(crate) async fn is_login_refused(&self) -> bool {
        let dialled = self.dialled.lock().await;
        matches!(
            (&dialled.backoff, &dialled.last),
            (Some((true, ..)), Some((_, Err(FollowError::Unreachable(_)))))
        )
    }

    /// Returns a connection to a member that has a quorum.
    pub async fn connect(&self, expected: Option<ClusterId>) -> Result<SourceConnection, FollowError> {
        let asked = Instant::now();
        let is_expected = |found: &SourceConnection| expected.is_none_or(|id| id == found.cluster_id());
        let mut dialled = self.dialled.lock().await;
        let is_pausing = dialled.backoff.as_ref().is_some_and(|(_, _, until)| Instant::now() < *until);
        match &dialled.last {
            Some((_, Ok(connection))) if connection.is_usable() && is_expected(connection) => {
                return Ok(connection.clone());
            }
            // All who have waited for one attempt share its failure.
            Some((ended, Err(error))) if *ended >= asked || is_pausing => return Err(error.clone()),
            _ => {}
        }
        let endpoints = &self.settings.endpoints;
        let refusals = self.trouble.refusals.load(Ordering::Relaxed);
        let mut result = Err(FollowError::Unreachable("there is no endpoint".into()));
        for _ in endpoints {
            let place = dialled.next_endpoint;
            let endpoint = &endpoints[place];
            dialled.next_endpoint = (dialled.next_endpoint + 1) % endpoints.len();
            match (Box::pin(SourceConnection::open(self, place)).await, expected) {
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
        let is_refused = self.trouble.refusals.load(Ordering::Relaxed) > refusals
            || matches!(result, Err(FollowError::WrongSource(..)));
        let earlier = dialled.backoff.take().filter(|(was_refused, ..)| *was_refused == is_refused);
        if result.is_err() {
            let mut backoff =
                earlier.map_or(if is_refused { REFUSED } else { UNREACHABLE }, |(_, backoff, _)| backoff);
            let until = Instant::now() + backoff.pause();
            dialled.backoff = Some((is_refused, backoff, until));
        }
        dialled.last = Some((Instant::now(), result.clone()));
        result
    }
}
