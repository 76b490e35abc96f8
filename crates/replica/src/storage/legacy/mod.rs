//! Readers for what earlier releases stored: data directory format 2 with log format 2, and backup format 1.
//!
//! They only read, and return today's types. Log records, sled's blocks and the framing of a backup are the same as today, so
//! the current code checks those. What differs is here: segment headers and commands ([`log`]), and the records of the state
//! ([`records`]). `kv::migrated` explains how members that migrate from different checkpoints reach the same state.

mod backup;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;
mod log;
mod records;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;

pub(crate) use backup::{BACKUP_FORMAT, LegacyBackup};
use kuberaft_core::kv::{MigratedState, Store};
use kuberaft_raft::{Configuration, Entry, HardState, Payload};
use kuberaft_types::LogIndex;
pub(super) use log::{inspect_log, is_legacy_log};
pub(super) use records::decode_stored;

use super::files::OsFiles;
use super::state::{CheckpointStore, SledStore};
use super::wal::{Owner, read_entries};
use super::{Checkpoint, Fit, StorageError, check_fit};

/// The format of the data directory that is migrated.
pub(super) const DIRECTORY_FORMAT: u32 = 2;

/// All that a member's old directory holds, converted.
pub(super) struct LegacyMember {
    pub(super) owner: Owner,
    pub(super) hard_state: HardState,
    pub(super) commit_index: LogIndex,
    pub(super) checkpoint: Checkpoint,
    pub(super) store: Store,
    /// The log behind the checkpoint, committed or not.
    pub(super) entries: Vec<Entry>,
}

/// Reads and verifies the state and the log in `wal`, which must be `owner`'s if that is known.
pub(super) fn read_member(
    state: &SledStore,
    wal: &Path,
    owner: Option<Owner>,
) -> Result<LegacyMember, StorageError> {
    let mut checkpoint = state.checkpoint().clone();
    let (inspected, mut entries) =
        read_entries(&OsFiles, wal, owner, log::decode_header, checkpoint.applied.index)?;
    let found = inspected.recovered;
    let mut hard_state = found.hard_state;
    if check_fit(wal, &found, &checkpoint)? == Fit::BeginsAnew {
        // A crash interrupted the installation of a snapshot; finish it as a start does.
        entries.clear();
        if hard_state.term < checkpoint.applied.term {
            hard_state = HardState { term: checkpoint.applied.term, voted_for: None };
        }
    }
    for entry in &mut entries {
        entry.payload = log::convert(&entry.payload).map_err(|what| {
            StorageError::damaged(wal, format!("entry {} is not a command: {what}", entry.position()))
        })?;
    }
    checkpoint.configuration = at_migrated_level(&checkpoint.configuration);
    // A new member counts revisions from 1 and the old log from 0, so no leader may replay that log from its start to one.
    // Every log of a cluster begins with the same configuration entry, which can therefore count as applied.
    if let Some(first) = entries.first().filter(|first| first.index == LogIndex(1)) {
        let Payload::Configuration(configuration) = &first.payload else {
            return Err(StorageError::damaged(wal, "the first entry is not a configuration"));
        };
        (checkpoint.applied, checkpoint.time) = (first.position(), first.time);
        (checkpoint.configuration, checkpoint.configuration_index) = (Arc::clone(configuration), first.index);
        entries.remove(0);
    }
    let store = read_store(state, wal.parent().unwrap_or(wal))?;
    let commit_index = found.commit_index.max(checkpoint.applied.index);
    Ok(LegacyMember { owner: inspected.owner, hard_state, commit_index, checkpoint, store, entries })
}

fn read_store(state: &SledStore, data: &Path) -> Result<Store, StorageError> {
    let Checkpoint { revision, applied, time, .. } = *state.checkpoint();
    let mut migrated = MigratedState::new(revision, applied.index, time);
    let mut added = Ok(());
    state.restore_with(decode_stored, &mut |record| {
        added = added.and_then(|()| migrated.add_record(record));
    })?;
    added.and_then(|()| migrated.finish()).map_err(|what| StorageError::damaged(data, what))
}

fn at_migrated_level(configuration: &Configuration) -> Arc<Configuration> {
    Arc::new(Configuration { feature_level: MigratedState::FEATURE_LEVEL, ..configuration.clone() })
}
