//! The state on the real disk, behind the released traits.
//!
//! [`SledState`] must be another type than [`SledStore`]: one that had both traits would conflict with their adapter.

use std::path::PathBuf;

use super::{LiveRecords, Staging, StateStore, internal};
use crate::kv::Record;
use crate::kv::access::Access;
use crate::kv::internal::{StateRecord, StoredBytes, released_record, whole_access};
use crate::raft::{self, AppendEntries};
use crate::replica::recovery::{RecoveredReplica, RecoveryError, StoredReplica, recover};
use crate::storage::files::OsFiles;
use crate::storage::internal::NewState;
use crate::storage::state::{SledStagingArea, SledStore};
use crate::storage::wal::{RecoveredLog, Wal};
use crate::storage::{
    Checkpoint, CheckpointStore, DataDir, Identity, Lock, NewData, OpenedData, StagingArea, StorageError,
};
use crate::types::{Instant, LogPosition};

/// The state store on sled.
pub struct SledState(SledStore);

/// A staged generation of [`SledState`]. Dropping it removes it.
pub struct SledStaging(SledStagingArea);

impl StateStore for SledState {
    type Staging = SledStaging;

    fn checkpoint(&self) -> &Checkpoint {
        self.0.checkpoint()
    }

    fn size_bytes(&self) -> Result<u64, StorageError> {
        self.0.size_bytes()
    }

    fn restore(&self, take: &mut dyn FnMut(Record)) -> Result<(), StorageError> {
        let mut access = Access::default();
        self.0.restore(&mut |record| {
            released_record(whole_access(&mut access, record)).into_iter().for_each(&mut *take);
        })
    }

    fn make_room(&mut self, records: &[Record]) -> Result<bool, StorageError> {
        self.0.make_room(&internal(records.iter().cloned()))
    }

    fn write(&mut self, records: &[Record]) -> Result<(), StorageError> {
        self.0.write(&internal(records.iter().cloned()))
    }

    fn commit(&mut self, checkpoint: Checkpoint) -> Result<(), StorageError> {
        self.0.commit(checkpoint)
    }

    fn stage(&self) -> Result<SledStaging, StorageError> {
        self.0.stage().map(SledStaging)
    }

    fn install(&mut self, staging: SledStaging, checkpoint: Checkpoint) -> Result<(), StorageError> {
        self.0.install(staging.0, checkpoint)
    }

    fn needs_rewrite(&self, live_bytes: u64) -> Result<bool, StorageError> {
        self.0.needs_rewrite(StoredBytes(live_bytes))
    }

    fn begin_rewrite(&mut self, at: LogPosition, live: LiveRecords) -> Result<(), StorageError> {
        self.0.begin_rewrite(at, Box::new(live.map(StateRecord::from)))
    }

    fn continue_rewrite(&mut self) -> Result<bool, StorageError> {
        self.0.continue_rewrite()
    }

    fn piece_bytes(&self) -> u64 {
        self.0.piece_bytes()
    }
}

impl Staging for SledStaging {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        SledStagingArea::disk_bytes_max(record_bytes)
    }

    fn write(&mut self, records: &[Record]) -> Result<(), StorageError> {
        self.0.write(&internal(records.iter().cloned()))
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        self.0.seal()
    }
}

/// A staging that keeps nothing: a file is only to be verified.
#[derive(Debug)]
pub struct Nowhere;

impl Staging for Nowhere {
    fn disk_bytes_max(_record_bytes: u64) -> u64 {
        0
    }

    fn write(&mut self, _: &[Record]) -> Result<(), StorageError> {
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        Ok(())
    }
}

/// The parts of a member's data directory, for the threads that own them.
pub struct Opened {
    /// Keep it as long as any of the others.
    pub lock: Lock,
    /// Who this is.
    pub identity: Identity,
    /// The log.
    pub wal: Wal<OsFiles>,
    /// What the log holds.
    pub recovered: RecoveredLog,
    /// The applied state as of its newest checkpoint, not yet read.
    pub state: SledState,
}

impl DataDir {
    /// Opens log and state of a member.
    ///
    /// # Errors
    /// Any [`StorageError`]; [`StorageError::Damaged`] also if log and state do not fit together.
    ///
    /// # Panics
    /// If the node does not belong to a cluster yet: see [`Identity::cluster_id`].
    pub fn into_parts(self) -> Result<Opened, StorageError> {
        let OpenedData { lock, identity, wal, recovered, state } = OpenedData::of(self)?;
        Ok(Opened { lock, identity, wal, recovered, state: SledState(state) })
    }
}

impl NewData {
    /// Where the state is to be written.
    ///
    /// # Errors
    /// As any write.
    pub fn stage(&self) -> Result<SledStaging, StorageError> {
        self.stage_state().map(SledStaging)
    }

    /// Makes it the node's data: `staging` is the state as of `checkpoint`, behind which the log begins with `first`.
    /// Durable. Returns where the data is that was there before.
    ///
    /// # Errors
    /// As any write, whereupon the data from before is in force.
    pub fn install(
        self,
        staging: SledStaging,
        checkpoint: Checkpoint,
        first: &AppendEntries,
    ) -> Result<Option<PathBuf>, StorageError> {
        self.install_state(staging.0, checkpoint, first)
    }
}

/// As [`recover`], from the real disk.
///
/// # Errors
/// As [`recover`].
#[inline] // so that only a program that calls it has to compile it
pub fn recover_from_disk(
    disk: StoredReplica<OsFiles, SledState>,
    settings: raft::Settings,
    seed: u64,
    now: Instant,
) -> Result<RecoveredReplica<OsFiles, SledState>, RecoveryError> {
    recover(disk, settings, seed, now)
}
