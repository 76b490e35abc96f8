//! What a replica needs of the place where its checkpoints go.

use kuberaft_core::kv::{StateRecord, StoredBytes, ValueCache, View};
use kuberaft_types::LogPosition;

use super::blocks::Last;
use super::{Checkpoint, DiskPressure};
use crate::storage::StorageError;

/// What a rewritten state consists of, see [`CheckpointStore::begin_rewrite`].
pub type LiveState = Box<dyn Iterator<Item = StateRecord> + Send>;

/// Returns whether `checkpoint` already has the effect of `record`, so that [`CheckpointStore::write`] must ignore it.
#[inline]
#[must_use]
pub fn is_covered(record: &StateRecord, checkpoint: &Checkpoint) -> bool {
    let Checkpoint { revision, applied, .. } = *checkpoint;
    match record {
        StateRecord::Row(_) => Last::of_checkpoint(revision, applied.index).covers(record),
        StateRecord::Deletions(rows) => rows.iter().all(|row| row.mod_revision() <= revision),
        // One that comes again does nothing.
        StateRecord::Compaction(_) | StateRecord::Eviction(_) => false,
        StateRecord::Time(mark) => mark.revision <= revision,
        StateRecord::Quota(quota) | StateRecord::MemoryQuota(quota) => quota.index <= applied.index,
        StateRecord::Lease(lease) => lease.index <= applied.index,
        StateRecord::Owner(owner) => owner.index <= applied.index,
        StateRecord::Outcome(outcome) => outcome.index <= applied.index,
        StateRecord::Access(access) => access.index() <= applied.index,
        StateRecord::AccessDelta(delta) => delta.index <= applied.index,
    }
}

/// Holds the state as of a checkpoint. The simulator has its own.
pub trait CheckpointStore: Send + 'static {
    /// A generation that is written next to the current one.
    type Staging: StagingArea;

    /// The newest checkpoint that is durable.
    fn checkpoint(&self) -> &Checkpoint;

    /// What the state takes on disk, in bytes.
    ///
    /// # Errors
    /// As [`CheckpointStore::write`].
    fn size_bytes(&self) -> Result<u64, StorageError>;

    /// Hands out all records of the newest checkpoint, rows in rising order of revision and outcomes in rising order
    /// of index, and verifies them. Rows that a compaction among them makes unnecessary may be left out. What `take` was given counts only if this returns without an error.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] if the records are not those that the checkpoint covers; [`StorageError::Disk`].
    fn restore(&self, take: &mut dyn FnMut(StateRecord)) -> Result<(), StorageError>;

    /// Takes the disk space of a checkpoint with these records before it is begun. False if there is not so much: the
    /// checkpoint must wait then, which it can, since the log has its entries.
    ///
    /// # Errors
    /// [`StorageError::Disk`].
    fn make_room(&mut self, records: &[StateRecord]) -> Result<bool, StorageError>;

    /// Adds records in the order of the log. Those that the newest checkpoint covers are ignored: they are late changes
    /// of a generation that another one took the place of. Durable after [`CheckpointStore::commit`], which must follow
    /// before anything else is done; what was not committed is gone after a restart.
    ///
    /// # Errors
    /// [`StorageError::Disk`] or [`StorageError::Damaged`], after which the process must end.
    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError>;

    /// Makes the records written so far, and what they are a checkpoint of, durable: one flush. Ignored if the newest
    /// checkpoint covers as much.
    ///
    /// # Errors
    /// As [`CheckpointStore::write`].
    fn commit(&mut self, checkpoint: Checkpoint) -> Result<(), StorageError>;

    /// Begins a generation next to the current one. If it is dropped and not installed, nothing is left of it.
    ///
    /// # Errors
    /// As [`CheckpointStore::write`].
    fn stage(&self) -> Result<Self::Staging, StorageError>;

    /// Makes a staged generation current, as the checkpoint `checkpoint`, which covers more than the present one: all of
    /// it or, if a crash comes in between, nothing. The old generation is removed; a rewrite under way is cancelled.
    ///
    /// # Errors
    /// As [`CheckpointStore::write`]; [`StorageError::Disorder`] if the checkpoint does not cover what was staged, or less
    /// than the present one: then nothing has changed.
    fn install(&mut self, staging: Self::Staging, checkpoint: Checkpoint) -> Result<(), StorageError>;

    /// Whether the store has forgotten so much of what is stored that the state, whose records take `live_bytes`, should
    /// be written again.
    ///
    /// # Errors
    /// As [`CheckpointStore::write`].
    fn needs_rewrite(&self, live_bytes: StoredBytes) -> Result<bool, StorageError>;

    /// Begins to rewrite the state, which is `live` as of the entry `at`. Ignored if that is not what the newest
    /// checkpoint covers.
    ///
    /// # Errors
    /// As [`CheckpointStore::write`].
    fn begin_rewrite(&mut self, at: LogPosition, live: LiveState) -> Result<(), StorageError>;

    /// Does the next piece of a rewrite, of some milliseconds: writes live records, then what was committed since it began;
    /// switches to the new generation; removes the old one, which a snapshot's installation leaves behind, too. Returns
    /// whether there is more to do.
    ///
    /// # Errors
    /// As [`CheckpointStore::write`].
    fn continue_rewrite(&mut self) -> Result<bool, StorageError>;

    /// Returns the bytes that the last piece of a rewrite wrote or freed, if that is known. A large value makes a large piece.
    fn piece_bytes(&self) -> u64 {
        0
    }

    /// As [`CheckpointStore::begin_rewrite`], for the state `view`, but does only the work that the garbage is worth.
    ///
    /// # Errors
    /// As [`CheckpointStore::write`].
    fn begin_reclaim(&mut self, at: LogPosition, view: &View) -> Result<(), StorageError> {
        if at == self.checkpoint().applied {
            self.begin_rewrite(at, Box::new(view.state_records()))
        } else {
            Ok(())
        }
    }

    /// Sets the free space below which the node rejects writes, and the size of value files.
    fn set_disk_limits(&mut self, _reserve_bytes: u64, _file_bytes: u64) {}

    /// Returns the cache of values, if the state is to have stubs.
    fn value_cache(&self) -> Option<std::sync::Arc<ValueCache>> {
        None
    }

    /// Returns whether this store is empty, and only holds the place of one that cannot be used, until a snapshot is installed.
    fn is_stand_in(&self) -> bool {
        false
    }

    /// Returns this store if it is the one on sled, whose files a node scrubs and repairs.
    fn as_sled(&mut self) -> Option<&mut super::SledStore> {
        None
    }

    /// Bounds the replaced files that readers hold. Returns whether [`CheckpointStore::continue_rewrite`] can free one.
    fn tend_replaced_files(&mut self) -> bool {
        false
    }

    /// Returns how urgent a rewrite is.
    fn pressure(&self) -> DiskPressure {
        DiskPressure::None
    }

    /// Returns the disk space, beyond the reserve, that must stay free so that a state of `live_bytes` can be rewritten.
    fn rewrite_room_bytes(&self, _live_bytes: StoredBytes) -> u64 {
        0
    }
}

/// A generation that is not current.
pub trait StagingArea: Send {
    /// The disk space that one with so many bytes of records takes, at most.
    fn disk_bytes_max(record_bytes: u64) -> u64;

    /// Adds records, rows in rising order of revision and outcomes in rising order of index. What memory they take does
    /// not grow with their number.
    ///
    /// # Errors
    /// [`StorageError::Disorder`] if they do not rise; [`StorageError::Disk`], [`StorageError::Damaged`].
    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError>;

    /// Makes what was written durable.
    ///
    /// # Errors
    /// [`StorageError::Disk`], [`StorageError::Damaged`].
    fn seal(&mut self) -> Result<(), StorageError>;
}
