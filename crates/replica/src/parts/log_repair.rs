//! Drops the damaged part of a running log.
//!
//! The core keeps all entries in memory until they are applied, and a new segment's header repeats the term and the vote. So the log
//! continues in a new segment, and the damaged ones go as soon as a checkpoint covers them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use kuberaft_types::LogIndex;

use super::ReplicaLog;
use crate::storage::files::Files;
use crate::storage::state::CheckpointStore;
use crate::storage::{Damage, StorageError};

/// A segment counts as damaged once reads have failed before this many calls of [`tend_log`] in a row.
const UNREADABLE_ROUNDS: u32 = 5;

#[derive(Default)]
pub(super) struct LogRepair {
    pub(super) is_enabled: bool,
    /// The core needs no entry up to here.
    pub(super) released: LogIndex,
    /// Since the last round.
    found: Vec<Damage>,
    unreadable: Option<Damage>,
    unreadable_rounds: u32,
    /// Names sort as the segments do.
    damaged: BTreeSet<PathBuf>,
}

/// How a log stands after [`tend_log`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogCondition {
    /// Segments that are still part of the log.
    pub damaged: usize,
    /// Damaged segments that have gone since the last call.
    pub dropped: usize,
    /// For the core: see [`DiskFacts`](kuberaft_raft::internal::DiskFacts).
    pub damaged_through: LogIndex,
}

impl<F: Files, S: CheckpointStore> ReplicaLog<F, S> {
    /// Takes note of a failed read, or of what a scrub has found. A segment that has been compacted meanwhile is ignored.
    pub fn note_failure(&mut self, error: &StorageError) {
        match error {
            StorageError::Damaged(damage) if !self.repair.found.contains(damage) => {
                self.repair.found.push(damage.clone());
            }
            StorageError::Disk { path, source, .. } => {
                self.repair.unreadable =
                    Some(Damage { path: path.clone(), offset: None, index: None, what: source.to_string() });
            }
            _ => {}
        }
    }

    /// Takes the next step of a repair. Call it between two batches, about once a second.
    ///
    /// # Errors
    /// A new segment cannot be written. The process must stop.
    pub fn tend(&mut self) -> Result<LogCondition, StorageError> {
        let ReplicaLog { wal, repair, .. } = self;
        let unreadable = repair.unreadable.take();
        repair.unreadable_rounds = if unreadable.is_some() { repair.unreadable_rounds + 1 } else { 0 };
        repair.found.extend(unreadable.filter(|_| repair.unreadable_rounds >= UNREADABLE_ROUNDS));
        for damage in repair.found.drain(..).filter(|damage| wal.has_segment(&damage.path)) {
            if !repair.damaged.insert(damage.path.clone()) {
                continue;
            }
            if repair.is_enabled {
                tracing::warn!(%damage, "a segment of the log is damaged; it will be dropped once a checkpoint covers it");
            } else {
                tracing::error!(
                    %damage,
                    "a segment of the log is damaged. This node keeps running, but cannot restart: while the others are \
                     healthy, stop it, move its data directory aside and let it rejoin"
                );
            }
        }
        let mut damaged_through = LogIndex(0);
        if let Some(newest) =
            repair.damaged.last().filter(|newest| repair.is_enabled && wal.has_segment(newest))
        {
            damaged_through = wal.continue_behind(newest)?;
            // This overrides what is retained for an archiver, which could not read past the damage either.
            wal.compact_deferred(damaged_through.min(repair.released.max(wal.first_index().prev())))?;
        }
        let before = repair.damaged.len();
        repair.damaged.retain(|path| wal.has_segment(path));
        Ok(LogCondition {
            damaged: repair.damaged.len(),
            dropped: before - repair.damaged.len(),
            damaged_through,
        })
    }
}
