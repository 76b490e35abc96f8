//! Downloads the source's snapshot: for the seed, for the hash of a large etcd, and for etcd's password hashes, which no other call returns.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kuberaft_backup::follow::FollowError;
use kuberaft_backup::follow::ports::SourceHash;
use kuberaft_backup::{EtcdSnapshot, hash_of_snapshot};
use kuberaft_core::kv::access::Access;
use kuberaft_replica::storage::space::free_bytes;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tonic::metadata::MetadataValue;

use super::SourceConnection;
use super::connection::within;
use crate::etcd::etcdserverpb::SnapshotRequest;
use crate::etcd::etcdserverpb::maintenance_client::MaintenanceClient;

const PIECE_TIMEOUT: Duration = Duration::from_mins(1);
/// A download leaves this much to the log.
const SPARE_BYTES: u64 = 128 << 20;
/// If the kernel wrote gigabytes back at once, the log's flushes would wait behind them.
const FLUSH_BYTES: usize = 4 << 20;

/// Whether authentication is enabled, and its revision.
type UsersVersion = (bool, u64);

pub(super) struct SnapshotPlace {
    path: PathBuf,
    /// Whatever fails later, one version is downloaded only once. The lock also guards the file.
    users: Mutex<Option<(UsersVersion, Access)>>,
}

/// A file that is removed when this is dropped.
pub struct DownloadedSnapshot(pub PathBuf);

impl Drop for DownloadedSnapshot {
    fn drop(&mut self) {
        // The name goes at once, for the next download. The last close frees the blocks, which can take seconds.
        let open = File::open(&self.0);
        let _ = fs::remove_file(&self.0);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || drop(open));
        }
    }
}

impl SnapshotPlace {
    pub(super) fn new(directory: &Path) -> Self {
        let path = directory.join("source.snapshot");
        // A killed process may have left it.
        drop(DownloadedSnapshot(path.clone()));
        Self { path, users: Mutex::default() }
    }

    fn failed(&self, error: impl std::fmt::Display) -> FollowError {
        FollowError::Blocked(format!(
            "cannot store the source's snapshot as {}: {error}",
            self.path.display()
        ))
    }
}

impl SourceConnection {
    /// Downloads a snapshot in etcd's format.
    pub async fn download(&self) -> Result<DownloadedSnapshot, FollowError> {
        let place = &self.snapshots;
        let lost = |status| self.failure(&status);
        let mut client = MaintenanceClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        let mut request = self.request(SnapshotRequest {});
        // A member that is cut off would send users and passwords that may have been withdrawn since.
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let mut pieces = within(PIECE_TIMEOUT, client.snapshot(request)).await.map_err(lost)?.into_inner();
        let snapshot = DownloadedSnapshot(place.path.clone());
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&place.path)
            .map_err(|error| place.failed(error))?;
        let mut unflushed_bytes = 0;
        while let Some(piece) = within(PIECE_TIMEOUT, pieces.message()).await.map_err(lost)? {
            let path = place.path.clone();
            unflushed_bytes += piece.blob.len();
            let flushes = unflushed_bytes >= FLUSH_BYTES;
            unflushed_bytes %= FLUSH_BYTES;
            let written = spawn_blocking(move || {
                if free_bytes(&path)
                    .is_ok_and(|free| free < piece.remaining_bytes.saturating_add(SPARE_BYTES))
                {
                    return Err(io::Error::other("the disk has too little free space"));
                }
                file.write_all(&piece.blob)?;
                if flushes {
                    file.sync_data()?;
                }
                Ok(file)
            });
            file =
                written.await.map_err(|error| place.failed(error))?.map_err(|error| place.failed(error))?;
        }
        Ok(snapshot)
    }

    pub(crate) async fn hash_of_snapshot(&self) -> Result<SourceHash, FollowError> {
        let place = &self.snapshots;
        let _file = place.users.lock().await;
        let snapshot = self.download().await?;
        let path = snapshot.0.clone();
        let hashed =
            spawn_blocking(move || kuberaft_runtime::time_slice::in_background(|| hash_of_snapshot(&path)))
                .await;
        hashed.map_err(|error| place.failed(error))?.map_err(|error| place.failed(error))
    }

    pub(super) async fn users_of_snapshot(&self, version: UsersVersion) -> Result<Access, FollowError> {
        let place = &self.snapshots;
        let mut known = place.users.lock().await;
        if let Some((_, access)) = known.as_ref().filter(|(known, _)| *known == version) {
            return Ok(access.clone());
        }
        tracing::info!("the source's users have changed: reading them from a snapshot");
        let snapshot = self.download().await?;
        let path = snapshot.0.clone();
        let read =
            spawn_blocking(move || EtcdSnapshot::users(&path)).await.map_err(|error| place.failed(error))?;
        Ok(known.insert((version, read.map_err(|error| place.failed(error))?)).1.clone())
    }
}
