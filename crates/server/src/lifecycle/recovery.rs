//! Opens the data directory of a member and makes a replica of it.

use std::io;

use kuberaft_plant::Planted;
use kuberaft_replica::parts::recover_on_disk;
use kuberaft_replica::parts::recovery::{RecoveredReplica, RecoveryError, StoredReplica};
use kuberaft_replica::storage::data_dir::{OpenedData, open_without_state};
use kuberaft_replica::storage::files::OsFiles;
use kuberaft_replica::storage::state::{CheckpointStore, SledStore};
use kuberaft_replica::storage::wal::TornTail;
use kuberaft_replica::storage::{DataDir, Lock};
use kuberaft_runtime::driver;

use super::{ServerError, clients, memory};
use crate::config::NodeSettings;

/// The replica, and what keeps other processes out of its data directory.
pub(super) async fn recover(
    (data, has_state): (DataDir, bool),
    config: &NodeSettings,
) -> Result<(RecoveredReplica<OsFiles, SledStore>, Lock), ServerError> {
    let (settings, cache_bytes, repairs) =
        (clients::raft_settings(config), memory::cache_bytes(config), config.repairs);
    tokio::task::spawn_blocking(move || {
        let opened =
            if has_state { OpenedData::with_repairs(data, repairs) } else { open_without_state(data) };
        read(opened?, settings, cache_bytes, repairs)
    })
    .await
    .map_err(io::Error::other)?
}

fn read(
    opened: OpenedData,
    settings: kuberaft_raft::Settings,
    cache_bytes: usize,
    repairs: bool,
) -> Result<(RecoveredReplica<OsFiles, SledStore>, Lock), ServerError> {
    let OpenedData { lock, identity, wal, recovered: found, state } = opened;
    state.cache_values(cache_bytes);
    if let Some(cache) = state.value_cache().filter(|_| repairs) {
        cache.repairs.enable(Planted::from(settings.rules));
    }
    if let Some(torn) = &found.torn_tail {
        report_torn_tail(torn);
    }
    let (term, last) = (found.hard_state.term, found.last);
    let seed = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    let disk = StoredReplica { node_id: identity.node_id, wal, found, state };
    let replica = recover_on_disk(disk, settings, seed, driver::now()).map_err(|error| match error {
        RecoveryError::Storage(error) => ServerError::Storage(error),
        RecoveryError::Outdated(error) => ServerError::Outdated(error),
        RecoveryError::Unappliable(error) => ServerError::Unappliable(error),
        RecoveryError::Settings(error) => ServerError::System(io::Error::other(error)),
    })?;
    tracing::info!(
        term = term.0,
        %last,
        checkpoint = replica.checkpoint.0,
        applied = replica.applied.0,
        keys = replica.keys(),
        "recovered"
    );
    Ok((replica, lock))
}

fn report_torn_tail(torn: &TornTail) {
    tracing::warn!(
        file = %torn.path.display(),
        offset = torn.offset,
        bytes = torn.bytes,
        after = %torn.after,
        "cut the unfinished last record off the log; it was never acknowledged"
    );
}
