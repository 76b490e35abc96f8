//! Finds damage to sled's files while they are in use, and writes them again from memory.
//!
//! A running sled reads little of its file, and a start also depends on records that are long dead. The only exact check is to do
//! what a start does, on a copy.

use std::path::PathBuf;

use kuberaft_core::health::RepairKind;
use kuberaft_core::supervisor::DiskBudget;
use parking_lot::Mutex;

use super::SledStore;
use crate::storage::StorageError;
use crate::storage::files::OsFiles;
use crate::storage::space::free_bytes;
use crate::storage::state::CheckpointStore;
use crate::storage::state::database::Database;
use crate::storage::state::generation::Generation;
use crate::storage::state::sled_copy::SledCopy;
use crate::storage::state::value_files::FileCheck;
use crate::storage::wal::Pacer;

/// The directory of the copy, in `data`.
pub(super) const SCRUBBED: &str = "scrubbed";
/// So few segments are copied while checkpoints wait.
const LOCKED_SEGMENTS_MAX: usize = 4;
/// After this many rounds, checkpoints wait for whatever is left.
const COPY_ROUNDS_MAX: usize = 6;

/// One of a store's two sled directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SledPart {
    /// It has the node's identity, and names the current generation.
    Identity,
    /// That generation.
    Generation,
}

impl SledStore {
    fn database(&self, part: SledPart) -> &Database {
        match part {
            SledPart::Identity => &self.meta,
            SledPart::Generation => &self.generation.database,
        }
    }

    /// Returns the directory that holds all of the replica's files.
    #[must_use]
    pub fn directory(&self) -> PathBuf {
        self.home.as_ref().unwrap_or(&self.data).clone()
    }

    /// Returns a check for each value file.
    #[must_use]
    pub fn value_checks(&self) -> Vec<FileCheck<OsFiles>> {
        self.generation.values.files.checks()
    }

    /// Returns whether sled is damaged, and how many value files are.
    #[must_use]
    pub fn damage(&self) -> (bool, usize) {
        (!self.damaged.is_empty(), self.generation.values.files.broken())
    }

    /// Has a part written anew.
    pub fn give_up(&mut self, part: SledPart, why: &str) {
        if self.damaged.insert(part) {
            tracing::warn!(path = %self.database(part).path().display(), "the stored state is damaged: {why}");
        }
    }

    /// Checks that sled's files are still there.
    pub fn check_presence(&mut self) {
        for part in [SledPart::Identity, SledPart::Generation] {
            if self.database(part).is_unlinked() {
                self.give_up(part, "a file is missing");
            }
        }
    }

    /// Repairs the identity now, and has the next round of reclaiming repair the rest. One that finds no room changes nothing.
    ///
    /// # Errors
    /// The identity is not in memory either, or the disk has failed. The replica must stop.
    pub fn repair(&mut self) -> Result<(), StorageError> {
        if self.damaged.contains(&SledPart::Identity) && self.meta.rewrite()? {
            self.note_rewritten(SledPart::Identity);
        }
        self.is_repair_due = self.damage() != (false, 0);
        Ok(())
    }

    pub(super) fn note_rewritten(&mut self, part: SledPart) {
        if self.damaged.remove(&part)
            && let Some(cache) = self.value_cache()
        {
            cache.repairs.count(RepairKind::State, 1);
        }
    }
}

/// Runs `work` under the lock of a state that is on sled.
pub fn with_sled<S: CheckpointStore, T>(
    state: &Mutex<S>,
    work: impl FnOnce(&mut SledStore) -> T,
) -> Option<T> {
    state.lock().as_sled().map(work)
}

/// Verifies a part as it is on the disk, and gives it up if a start would not find in it what was written.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn scrub_sled<S: CheckpointStore>(
    state: &Mutex<S>,
    part: SledPart,
    pace: Pacer<'_>,
) -> Result<(), StorageError> {
    let plan = |store: &mut SledStore| {
        let database = store.database(part);
        let floor_bytes = DiskBudget::new(store.reclaim.reserve_bytes).background_floor();
        let has_room = free_bytes(&store.data)? >= database.size_bytes()? + floor_bytes;
        if !has_room {
            tracing::warn!(path = %database.path().display(), "not scrubbed: the disk has no space for a copy");
        }
        let is_wanted = has_room && !store.damaged.contains(&part);
        Ok::<_, StorageError>(is_wanted.then(|| (database.path().to_owned(), store.data.join(SCRUBBED))))
    };
    let Some((from, to)) = with_sled(state, plan).transpose()?.flatten() else { return Ok(()) };
    let verified = SledCopy::begin(&from, &to).and_then(|copy| verify(state, part, copy, pace));
    let conclude = |store: &mut SledStore| match verified {
        // A new generation has replaced it meanwhile.
        _ if store.database(part).path() != from => Ok(()),
        Err(StorageError::Damaged(damage)) => {
            store.give_up(part, &damage.what);
            Ok(())
        }
        verified => verified,
    };
    with_sled(state, conclude).unwrap_or(Ok(()))
}

fn verify<S: CheckpointStore>(
    state: &Mutex<S>,
    part: SledPart,
    mut copy: SledCopy,
    pace: Pacer<'_>,
) -> Result<(), StorageError> {
    // This brings the segments' heads into the page cache, so that the lock is held only briefly.
    copy.survey()?;
    copy.start_over();
    for round in 0.. {
        let finish = |store: &mut SledStore| {
            let is_nearly_done = copy.survey()? <= LOCKED_SEGMENTS_MAX && round > 0;
            if !is_nearly_done && round < COPY_ROUNDS_MAX {
                return Ok(None);
            }
            copy.catch_up(None)?;
            store.database(part).items().map(|items| Some((items, store.committed)))
        };
        if let Some((items, contents)) = with_sled(state, finish).transpose()?.flatten() {
            let database = Database::open_existing(&copy.path)?;
            let is_same = database.items()? == items
                && (part == SledPart::Identity || Generation::contents_of(database)? == contents);
            return if is_same {
                Ok(())
            } else {
                Err(StorageError::damaged(&copy.path, "its latest records are lost"))
            };
        }
        // Later rounds must be quicker than the checkpoints.
        if !copy.catch_up(Some(&mut |bytes| pace(if round == 0 { bytes } else { 0 })))? {
            break;
        }
    }
    Ok(())
}
