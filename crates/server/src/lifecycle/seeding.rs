//! Makes the first member of a follower out of its source's snapshot.
//!
//! The bootstrap decides as ever whether this node may form a cluster. At that point, the node seeds its directory and starts again,
//! and the others join it. So a member that has lost its disk rejoins, and never seeds a second cluster.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_backup::follow::FollowError;
use kuberaft_backup::follow::ports::FollowSource;
use kuberaft_backup::{ClaimedDirectory, EtcdSnapshot, EtcdTrust, OpenBackup, RestoreError};
use kuberaft_core::membership::{InitialCluster, Permission};
use kuberaft_node::source::{DownloadedSnapshot, SourceClient};
use kuberaft_replica::storage::DataDir;
use kuberaft_runtime::transport::{Surroundings, SurroundingsFuture};
use kuberaft_types::ClusterId;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use super::listening::Listening;
use super::{ServerError, kubernetes};
use crate::config::follow::read_password;
use crate::config::settings::NodeSettings;

const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);

/// The surroundings of a node with `--follow`.
pub(super) struct Seeder {
    inner: Arc<dyn Surroundings>,
    pub(super) source: Arc<SourceClient>,
    /// This node would have formed an empty cluster.
    pub(super) is_due: Notify,
}

impl Surroundings for Seeder {
    fn expected(&self) -> SurroundingsFuture<'_, InitialCluster> {
        self.inner.expected()
    }

    fn permits(&self, permission: Permission) -> SurroundingsFuture<'_, ()> {
        Box::pin(async move {
            self.inner.permits(permission).await?;
            if permission == Permission::Intend {
                self.is_due.notify_one();
                std::future::pending::<()>().await;
            }
            Ok(())
        })
    }

    fn pod_uid(&self) -> Pin<Box<dyn Future<Output = Option<String>> + Send + '_>> {
        self.inner.pod_uid()
    }
}

impl Seeder {
    /// Call it with the lock of the data directory.
    pub(super) fn new(config: &NodeSettings, inner: &Arc<dyn Surroundings>) -> Option<Arc<Self>> {
        let source = Arc::new(SourceClient::new(config.source.clone()?, read_password, &config.data_dir));
        Some(Arc::new(Self { inner: Arc::clone(inner), source, is_due: Notify::new() }))
    }

    /// Tries until it has a snapshot, and says meanwhile what is wrong.
    pub(super) async fn download(&self, listening: &Listening) -> (ClusterId, DownloadedSnapshot) {
        let mut pause = RETRY_PAUSE_MAX / 16;
        loop {
            let attempt = async {
                let source = self.source.connect(None).await?;
                listening.service.set_waiting(Some(format!("seeding from cluster {}", source.cluster_id())));
                Ok::<_, FollowError>((source.cluster_id(), source.download().await?))
            };
            let outcome = attempt.await;
            listening.metrics.follow_has_problem.set(outcome.is_err().into());
            match outcome {
                Ok(downloaded) => return downloaded,
                Err(error) => {
                    tracing::warn!("cannot seed yet: {error}");
                    listening.service.set_waiting(Some(format!("cannot seed yet: {error}")));
                }
            }
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(RETRY_PAUSE_MAX);
        }
    }
}

/// Replaces the empty `data`. A crash leaves either no cluster, or the whole seed.
pub(super) async fn install(
    listening: &Listening,
    data: DataDir,
    (source, file): (ClusterId, DownloadedSnapshot),
) -> Result<(), ServerError> {
    let config = listening.config.clone();
    let key_bytes_max = listening.service.settings.key_bytes_max;
    let seed = move || {
        let path = file.0.clone();
        let snapshot = EtcdSnapshot::open(&path, EtcdTrust::default(), Some(&config.data_dir))?;
        drop(file);
        if let Some(keys) = snapshot.long_keys(key_bytes_max) {
            return Err(io::Error::other(format!(
                "raise --key-bytes-max, because these keys are longer:{keys}"
            ))
            .into());
        }
        if let Some(warning) = &snapshot.history_warning {
            tracing::warn!("{warning}");
        }
        let backup = OpenBackup::new(&path, Box::new(snapshot.following(source)?.into_backup()?))?;
        let directory =
            ClaimedDirectory { root: &config.data_dir, lock: &data.into_empty()?, ownership: None };
        backup.seed(directory, config.name.as_str(), config.kubernetes.as_ref().map(kubernetes::place))
    };
    match spawn_blocking(seed).await.map_err(io::Error::other)? {
        Ok(seeded) => {
            tracing::info!(%source, revision = seeded.revision.0, keys = seeded.about.keys, "seeded from the source");
            Ok(())
        }
        Err(RestoreError::Storage(error)) => Err(error.into()),
        Err(error) => {
            Err(io::Error::other(format!("seeding from cluster {source} has failed: {error}")).into())
        }
    }
}

/// Ends a node whose `--follow` could have no effect.
pub(super) fn has_own_data(config: &NodeSettings) -> ServerError {
    let why = format!(
        "--follow needs a new cluster, but {} belongs to one that was not seeded from a source. Remove the flag, or start all \
         members with empty data directories",
        config.data_dir.display()
    );
    io::Error::other(why).into()
}
