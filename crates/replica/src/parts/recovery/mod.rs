//! From what is on disk to a replica that is ready to run: the checkpoint, then the log.

mod survivor;

use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::consensus::KV_COMMANDS;
use kuberaft_core::kv::StateRecord;
use kuberaft_plant::{Plant, Planted};
use kuberaft_raft::{ApplyInput, Committed, Entry, HardState, IndexedConfigurations, SettingsError};
use kuberaft_types::{FeatureLevel, Instant, LogIndex, LogPosition, NodeId};
use parking_lot::Mutex;
pub use survivor::{Survivor, SurvivorError, survivor};

use super::snapshot::Shelf;
use super::{Apply, ApplyError, BatchOutput, Core, ReplicaLog, SharedStore, Unappliable};
use crate::storage::files::Files;
use crate::storage::state::{CheckpointStore, DiskPressure};
use crate::storage::wal::{self, Wal};
use crate::storage::{Checkpoint, Fit, StorageError, check_fit};

/// Entries are read from the log in pieces of this size.
const PIECE_BYTES: usize = 4 << 20;

/// The cluster's feature level is above that of this program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this version supports feature level {understood}, but the cluster is at feature level {needed}: use a \
     version at least as new as the other members'"
)]
pub struct Outdated {
    /// The cluster's level.
    pub needed: FeatureLevel,
    /// The level of this program.
    pub understood: FeatureLevel,
}

/// Why a replica could not be made of what is on disk.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The data directory.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// An entry that this program cannot apply.
    #[error(transparent)]
    Unappliable(#[from] Unappliable),
    /// The cluster writes what this program does not understand.
    #[error(transparent)]
    Outdated(#[from] Outdated),
    /// The core's settings.
    #[error(transparent)]
    Settings(#[from] SettingsError),
}

/// What is on disk, opened: see [`OpenedData::of`](crate::storage::data_dir::OpenedData::of).
pub struct StoredReplica<F: Files, S> {
    /// Whose it is.
    pub node_id: NodeId,
    /// The log.
    pub wal: Wal<F>,
    /// What the log holds.
    pub found: wal::RecoveredLog,
    /// The applied state as of its newest checkpoint, not yet read.
    pub state: S,
}

/// The parts of a replica, up to date with the disk.
pub struct RecoveredReplica<F: Files, S: CheckpointStore> {
    /// Part one.
    pub core: Core,
    /// Part two.
    pub log: ReplicaLog<F, S>,
    /// Part three.
    pub apply: Apply,
    /// The state that apply changes.
    pub store: SharedStore,
    /// Where checkpoints go; the log's part shares it.
    pub state: Arc<Mutex<S>>,
    /// Where received snapshots wait; log and apply take them from there.
    pub shelf: Shelf<S::Staging>,
    /// Last entry that the checkpoint on disk covered.
    pub checkpoint: LogIndex,
    /// Last entry applied now: those known to be committed.
    pub applied: LogIndex,
}

/// Loads the checkpoint and applies the log's entries that are known to be committed. If the checkpoint was installed
/// and a crash came before the log restarted behind it, that is done first.
///
/// `seed` is the core's randomness and must differ between nodes and between starts; `now` is the time of the
/// clock that the core is driven by.
///
/// # Errors
/// The disk failed or is damaged, or the settings cannot work.
pub fn recover<F: Files, S: CheckpointStore>(
    disk: StoredReplica<F, S>,
    settings: kuberaft_raft::Settings,
    seed: u64,
    now: Instant,
) -> Result<RecoveredReplica<F, S>, RecoveryError> {
    let StoredReplica { node_id, mut wal, mut found, mut state } = disk;
    let has_state = !state.is_stand_in();
    if has_state && check_fit(wal.directory(), &found, state.checkpoint())? == Fit::BeginsAnew {
        found = begin_anew(&mut wal, &found, state.checkpoint().applied)?;
    }
    found.configurations = with_covered(found.configurations, found.before.index, state.checkpoint());
    let levels = found.configurations.iter().map(|(_, configuration)| configuration.feature_level);
    let (needed, understood) = (levels.max().unwrap_or_default(), settings.feature_level);
    if needed > understood {
        return Err(Outdated { needed, understood }.into());
    }
    let planted = Planted::from(settings.rules);
    let mut store = super::shared_store::empty_store(&state).with_rules(planted.into());
    let forgets = planted.is(Plant::ForgetOutcomes);
    let level = state.checkpoint().configuration.feature_level;
    state.restore(&mut |record| {
        if !(forgets && matches!(record, StateRecord::Outcome(_))) {
            super::shared_store::load_record(&mut store, level, record);
        }
    })?;
    let store = SharedStore::new(store);
    let shelf = Shelf::default();
    let mut apply = Apply::new(store.clone(), shelf.loads(), state.checkpoint());
    let checkpoint = apply.applied();
    if let Some(cache) = state.value_cache().filter(|cache| cache.repairs.is_enabled()) {
        apply.repair_through(cache, has_state);
    }
    if has_state {
        replay(&mut wal, &mut apply, found.commit_index, &mut state, planted)?;
    }
    // Those were counted when they happened.
    apply.take_history_cuts();
    let applied = apply.applied();
    // What apply has not reached stays on the disk, since there is no bound on it.
    let committed = applied.max(found.commit_index).max(found.before.index);
    let log = kuberaft_raft::RecoveredState {
        before: found.before,
        last: found.last,
        // The log may no longer hold the entry that carried it.
        time: found.time.max(state.checkpoint().time),
        runs: found.runs,
        configurations: found.configurations,
        applied: committed,
        digest: (applied == committed && has_state).then(|| apply.store().digest()),
        tail: read_all(&mut wal, committed, found.last.index)?,
    };
    let state = Arc::new(Mutex::new(state));
    let mut raft = KV_COMMANDS.start(now, node_id, settings, seed, found.hard_state, log)?;
    let dropped_through = wal.first_index().prev();
    let replayed =
        kuberaft_raft::internal::Input::Replayed { applied: has_state.then_some(applied), dropped_through };
    super::routing::prepare(&mut raft, replayed);
    Ok(RecoveredReplica {
        core: Core::new(raft, applied),
        log: ReplicaLog::new(wal, Arc::clone(&state), shelf.clone()),
        apply,
        store,
        state,
        shelf,
        checkpoint,
        applied,
    })
}

/// Finishes the installation of a snapshot that a crash cut short. The term that the installation would have recorded may
/// be lost, promised to nobody; the snapshot's own is the least that a node with its entries has seen.
fn begin_anew<F: Files>(
    wal: &mut Wal<F>,
    found: &wal::RecoveredLog,
    before: LogPosition,
) -> Result<wal::RecoveredLog, StorageError> {
    let hard_state = match found.hard_state {
        HardState { term, .. } if term < before.term => HardState { term: before.term, voted_for: None },
        hard_state => hard_state,
    };
    wal.reset(before, hard_state)?;
    Ok(wal::RecoveredLog {
        hard_state,
        commit_index: found.commit_index.max(before.index),
        before,
        last: before,
        time: found.time,
        ..wal::RecoveredLog::default()
    })
}

/// The configurations of a log that begins behind `before`: the one that the state covers, if the log does not hold
/// it, and those in the log.
fn with_covered(
    mut in_log: IndexedConfigurations,
    before: LogIndex,
    covered: &Checkpoint,
) -> IndexedConfigurations {
    let index = covered.configuration_index;
    if index > LogIndex(0) && index <= before {
        in_log.insert(0, (index, Arc::clone(&covered.configuration)));
    }
    in_log
}

/// Applies entries up to `through`, and brings the checkpoint up to there. With repairs, it leaves to the running replica what needs
/// a peer or more room, so that the member votes meanwhile.
fn replay<F: Files, S: CheckpointStore>(
    wal: &mut Wal<F>,
    apply: &mut Apply,
    through: LogIndex,
    state: &mut S,
    planted: Planted,
) -> Result<(), RecoveryError> {
    let frees_log = !planted.is(Plant::ReplayKeepsLog);
    // The log is freed a segment at a time, so a larger piece would need more room than the budget holds.
    let piece_bytes = PIECE_BYTES.min(wal.segment_bytes() as usize);
    while apply.applied() < through {
        // On a full disk, the checkpoints of the replay may fit only in the space of what it has replayed, and of dead records.
        if state.pressure() == DiskPressure::Exhausted {
            if frees_log {
                wal.compact(state.checkpoint().applied.index)?;
            }
            if state.needs_rewrite(apply.store().stored_bytes())? {
                state.begin_reclaim(apply.checkpoint().applied, &apply.view())?;
                while state.continue_rewrite()? {}
            }
        }
        let entries = wal.read(apply.applied().next(), through, piece_bytes)?;
        let committed = entries.into_iter().map(|entry| Committed { entry, proposal: None });
        // If it pauses, the next round reads the rest again.
        let mut out = BatchOutput { may_pause: true, ..BatchOutput::default() };
        let applied = apply.apply_batch(vec![ApplyInput::Entries(committed.collect())], &mut out);
        // The peers that have the value may be waiting for one of this member's, so only a running replica asks them.
        let repairs = state.value_cache().filter(|cache| cache.repairs.is_enabled());
        let is_deferred = apply.take_interrupted(Duration::ZERO).is_some() && repairs.is_some();
        if !is_deferred {
            applied.map_err(ApplyError::into_cause::<RecoveryError>)?;
        }
        if apply.applied() > state.checkpoint().applied.index {
            if repairs.is_some() && frees_log && !state.make_room(&out.changes)? {
                apply.unwritten = Some(out.changes);
            } else {
                super::checkpointer::write_changes(state, &out.changes)?;
                state.commit(apply.checkpoint())?;
            }
        }
        if let Some(cache) = repairs.filter(|_| is_deferred || apply.unwritten.is_some()) {
            cache.repairs.note_cut_replay();
            break;
        }
    }
    Ok(())
}

fn read_all<F: Files>(
    wal: &mut Wal<F>,
    after: LogIndex,
    through: LogIndex,
) -> Result<Vec<Entry>, StorageError> {
    let mut entries: Vec<Entry> = Vec::new();
    loop {
        let from = entries.last().map_or(after, |entry| entry.index).next();
        if from > through {
            return Ok(entries);
        }
        entries.extend(wal.read(from, through, PIECE_BYTES)?);
    }
}

impl<F: Files, S: CheckpointStore> RecoveredReplica<F, S> {
    /// Keys that the recovered state holds.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.apply.store().len()
    }
}

#[cfg(test)]
mod tests;
