//! The traits that programs implement to store a replica's state, and the adapters that let a replica use them.

use super::released;
use crate::kv::Record;
use crate::kv::internal::{StateRecord, StoredBytes, released_record};
use crate::storage::state::LiveState;
use crate::storage::{Checkpoint, CheckpointStore, StagingArea, StorageError};
use crate::types::LogPosition;

/// What a rewritten state consists of, see [`StateStore::begin_rewrite`].
pub type LiveRecords = Box<dyn Iterator<Item = Record> + Send>;

/// Holds the state as of a checkpoint. Whatever implements it can be given to a replica.
pub trait StateStore: Send + 'static {
    /// A generation that is written next to the current one.
    type Staging: Staging;

    /// The newest checkpoint that is durable.
    fn checkpoint(&self) -> &Checkpoint;

    /// What the state takes on disk, in bytes.
    ///
    /// # Errors
    /// As [`StateStore::write`].
    fn size_bytes(&self) -> Result<u64, StorageError>;

    /// Hands out all records of the newest checkpoint, rows in rising order of revision and outcomes in rising order
    /// of index, and verifies them. What `take` was given counts only if this returns without an error.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] if the records are not those that the checkpoint covers; [`StorageError::Disk`].
    fn restore(&self, take: &mut dyn FnMut(Record)) -> Result<(), StorageError>;

    /// Takes the disk space of a checkpoint with these records before it is begun. False if there is not so much: the
    /// checkpoint must wait then, which it can, since the log has its entries.
    ///
    /// # Errors
    /// [`StorageError::Disk`].
    fn make_room(&mut self, records: &[Record]) -> Result<bool, StorageError>;

    /// Adds records in the order of the log. Those that the newest checkpoint covers are ignored: they are late changes
    /// of a generation that another one took the place of. Durable after [`StateStore::commit`], which must follow
    /// before anything else is done; what was not committed is gone after a restart.
    ///
    /// # Errors
    /// [`StorageError::Disk`] or [`StorageError::Damaged`], after which the process must end.
    fn write(&mut self, records: &[Record]) -> Result<(), StorageError>;

    /// Makes the records written so far, and what they are a checkpoint of, durable: one flush. Ignored if the newest
    /// checkpoint covers as much.
    ///
    /// # Errors
    /// As [`StateStore::write`].
    fn commit(&mut self, checkpoint: Checkpoint) -> Result<(), StorageError>;

    /// Begins a generation next to the current one. If it is dropped and not installed, nothing is left of it.
    ///
    /// # Errors
    /// As [`StateStore::write`].
    fn stage(&self) -> Result<Self::Staging, StorageError>;

    /// Makes a staged generation current, as the checkpoint `checkpoint`, which covers more than the present one: all of
    /// it or, if a crash comes in between, nothing. The old generation is removed; a rewrite under way is cancelled.
    ///
    /// # Errors
    /// As [`StateStore::write`]; [`StorageError::Disorder`] if the checkpoint does not cover what was staged, or less
    /// than the present one: then nothing has changed.
    fn install(&mut self, staging: Self::Staging, checkpoint: Checkpoint) -> Result<(), StorageError>;

    /// Whether the store has forgotten so much of what is stored that the state, whose records take `live_bytes`, should
    /// be written again.
    ///
    /// # Errors
    /// As [`StateStore::write`].
    fn needs_rewrite(&self, live_bytes: u64) -> Result<bool, StorageError>;

    /// Begins to rewrite the state, which is `live` as of the entry `at`. Ignored if that is not what the newest
    /// checkpoint covers.
    ///
    /// # Errors
    /// As [`StateStore::write`].
    fn begin_rewrite(&mut self, at: LogPosition, live: LiveRecords) -> Result<(), StorageError>;

    /// Does the next piece of a rewrite, of some milliseconds: writes live records, then what was committed since it began;
    /// switches to the new generation; removes the old one, which a snapshot's installation leaves behind, too. Returns
    /// whether there is more to do.
    ///
    /// # Errors
    /// As [`StateStore::write`].
    fn continue_rewrite(&mut self) -> Result<bool, StorageError>;

    /// Returns the bytes that the last piece of a rewrite wrote or freed, if that is known. A large value makes a large piece.
    fn piece_bytes(&self) -> u64 {
        0
    }
}

/// A generation that is not current.
pub trait Staging: Send {
    /// The disk space that one with so many bytes of records takes, at most.
    fn disk_bytes_max(record_bytes: u64) -> u64;

    /// Adds records, rows in rising order of revision and outcomes in rising order of index. What memory they take does
    /// not grow with their number.
    ///
    /// # Errors
    /// [`StorageError::Disorder`] if they do not rise; [`StorageError::Disk`], [`StorageError::Damaged`].
    fn write(&mut self, records: &[Record]) -> Result<(), StorageError>;

    /// Makes what was written durable.
    ///
    /// # Errors
    /// [`StorageError::Disk`], [`StorageError::Damaged`].
    fn seal(&mut self) -> Result<(), StorageError>;
}

impl<T: StateStore> CheckpointStore for T {
    type Staging = <T as StateStore>::Staging;

    fn checkpoint(&self) -> &Checkpoint {
        StateStore::checkpoint(self)
    }

    fn size_bytes(&self) -> Result<u64, StorageError> {
        StateStore::size_bytes(self)
    }

    fn restore(&self, take: &mut dyn FnMut(StateRecord)) -> Result<(), StorageError> {
        StateStore::restore(self, &mut |record| take(record.into()))
    }

    fn make_room(&mut self, records: &[StateRecord]) -> Result<bool, StorageError> {
        StateStore::make_room(self, &released(records.iter().cloned()))
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        // Leaving it out would lose a revocation at the next start.
        if records.iter().any(|record| matches!(record, StateRecord::AccessDelta(_))) {
            let what = "a change of access control, which only the built-in store can take".into();
            return Err(StorageError::Disorder { path: "state".into(), what });
        }
        StateStore::write(self, &released(records.iter().cloned()))
    }

    fn commit(&mut self, checkpoint: Checkpoint) -> Result<(), StorageError> {
        StateStore::commit(self, checkpoint)
    }

    fn stage(&self) -> Result<Self::Staging, StorageError> {
        StateStore::stage(self)
    }

    fn install(&mut self, staging: Self::Staging, checkpoint: Checkpoint) -> Result<(), StorageError> {
        StateStore::install(self, staging, checkpoint)
    }

    fn needs_rewrite(&self, StoredBytes(live_bytes): StoredBytes) -> Result<bool, StorageError> {
        StateStore::needs_rewrite(self, live_bytes)
    }

    fn begin_rewrite(&mut self, at: LogPosition, live: LiveState) -> Result<(), StorageError> {
        StateStore::begin_rewrite(self, at, Box::new(live.filter_map(released_record)))
    }

    fn continue_rewrite(&mut self) -> Result<bool, StorageError> {
        StateStore::continue_rewrite(self)
    }

    fn piece_bytes(&self) -> u64 {
        StateStore::piece_bytes(self)
    }
}

impl<T: Staging> StagingArea for T {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        <T as Staging>::disk_bytes_max(record_bytes)
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        Staging::write(self, &released(records.iter().cloned()))
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        Staging::seal(self)
    }
}
