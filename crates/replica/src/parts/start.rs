//! The start of a replica, which a node and the simulator share: [`recover`] reads the disk, and [`start_replica`] makes the parts
//! that run. In between, the caller asks the other members whether this replica may start.

use std::sync::Arc;
use std::time::Duration;

use kuberaft_plant::{Plant, Planted};
use kuberaft_types::Instant;
use parking_lot::Mutex;

use super::recovery::{RecoveredReplica, RecoveryError, StoredReplica, recover};
use super::snapshot::{Receiving, Shelf};
use super::turn::{Credits, Dispatcher, LaneLimits, Waiters};
use super::{Apply, Checkpointer, ReplicaLog, SharedStore};
use crate::storage::files::{Files, OsFiles};
use crate::storage::state::{CheckpointStore, SledStore, value_file_bytes};

/// How the parts of a replica are to run.
#[derive(Clone, Copy)]
pub struct StartSettings {
    /// The id of the first request. It must differ between starts, so that a late response finds no new request.
    pub first_id: u64,
    /// Jobs that may be on their way to the log and to apply.
    pub credits: Credits,
    /// Limits of admission control.
    pub lanes: LaneLimits,
    /// Time between checkpoints.
    pub checkpoint_interval: Duration,
    /// Disk space that snapshots and collections leave to the log.
    pub disk_reserve_bytes: u64,
}

/// A replica that is ready to run. The caller gives each part its turns, and carries outputs to the next part.
pub struct ReplicaParts<F: Files, S: CheckpointStore, W: Waiters> {
    /// The core, and who waits for it.
    pub dispatcher: Dispatcher<W>,
    /// Writes the log, and installs snapshots.
    pub log: ReplicaLog<F, S>,
    /// Changes `store`.
    pub apply: Apply,
    /// Writes those changes to `state`.
    pub checkpointer: Checkpointer,
    /// Stages snapshots, and puts them on `shelf`.
    pub receiving: Receiving<S::Staging>,
    /// The state in memory.
    pub store: SharedStore,
    /// The state on disk.
    pub state: Arc<Mutex<S>>,
    /// Where received snapshots wait.
    pub shelf: Shelf<S::Staging>,
}

/// As [`recover`], from the real disk. It is not generic, so it is compiled in this crate, which is optimized.
///
/// # Errors
/// As [`recover`].
#[inline(never)]
pub fn recover_on_disk(
    disk: StoredReplica<OsFiles, SledStore>,
    settings: kuberaft_raft::Settings,
    seed: u64,
    now: Instant,
) -> Result<RecoveredReplica<OsFiles, SledStore>, RecoveryError> {
    recover(disk, settings, seed, now)
}

/// Completes a recovered replica with the parts that have nothing to recover.
#[must_use]
pub fn start_replica<F: Files, S: CheckpointStore, W: Waiters>(
    recovered: RecoveredReplica<F, S>,
    settings: StartSettings,
    now: Instant,
) -> ReplicaParts<F, S, W> {
    let RecoveredReplica { mut core, mut log, mut apply, store, state, shelf, .. } = recovered;
    let StartSettings { first_id, credits, lanes, checkpoint_interval, disk_reserve_bytes } = settings;
    let file_bytes = value_file_bytes(disk_reserve_bytes);
    state.lock().set_disk_limits(disk_reserve_bytes, file_bytes);
    let cache = state.lock().value_cache();
    log.repair.is_enabled = cache.is_some_and(|cache| cache.repairs.is_enabled());
    let mut checkpointer = Checkpointer::new(now, checkpoint_interval, apply.view_wanted());
    if let Some(records) = apply.unwritten.take() {
        checkpointer.take(apply.batch_changes(records, false));
    }
    core.checkpointed = state.lock().checkpoint().applied.index;
    let settled = core.apply_ahead();
    if !Planted::from(core.raft().settings().rules).is(Plant::CheckpointAheadOfLog) {
        checkpointer.stay_behind(settled);
    }
    let mut dispatcher = Dispatcher::new(core, first_id, credits).with_lanes(lanes);
    dispatcher.memory_quota_bytes = apply.memory_quota_bytes();
    ReplicaParts {
        dispatcher,
        checkpointer,
        receiving: Receiving::new(shelf.clone(), disk_reserve_bytes),
        log,
        apply,
        store,
        state,
        shelf,
    }
}
