//! A member's data directory, taken apart for the threads that own its parts.

use super::{DataDir, Identity};
use crate::storage::files::OsFiles;
use crate::storage::state::{CheckpointStore, SledStore};
use crate::storage::wal::{Owner, RecoveredLog, Wal};
use crate::storage::{Lock, StorageError, check_fit};

/// The parts of a member's data directory.
pub struct OpenedData {
    /// Keep it as long as any of the others.
    pub lock: Lock,
    /// Who this is.
    pub identity: Identity,
    /// The log.
    pub wal: Wal<OsFiles>,
    /// What the log holds.
    pub recovered: RecoveredLog,
    /// The applied state as of its newest checkpoint, not yet read.
    pub state: SledStore,
}

impl OpenedData {
    /// Opens log and state of a member.
    ///
    /// # Errors
    /// Any [`StorageError`]; [`StorageError::Damaged`] also if log and state do not fit together.
    ///
    /// # Panics
    /// If the node does not belong to a cluster yet: see [`Identity::cluster_id`].
    pub fn of(directory: DataDir) -> Result<Self, StorageError> {
        Self::with_repairs(directory, false)
    }

    /// As [`OpenedData::of`]. With `repairs`, a member that has peers does without the value files that are damaged.
    #[allow(clippy::missing_errors_doc, clippy::missing_panics_doc)]
    pub fn with_repairs(mut directory: DataDir, repairs: bool) -> Result<Self, StorageError> {
        let owner = settle(&mut directory)?;
        let state =
            SledStore::open_copy(directory.database.clone(), &directory.data, &directory.data, repairs)?;
        let (wal, recovered) = Wal::open(OsFiles, &directory.wal_path(), owner, directory.options)?;
        check_fit(&directory.data, &recovered, state.checkpoint())?;
        state.remove_others()?;
        Ok(Self { lock: directory.lock, identity: directory.identity, wal, recovered, state })
    }
}

/// Opens the log of a member whose state cannot be used, and gives it a stand-in.
///
/// # Errors
/// Any [`StorageError`].
pub fn open_without_state(mut directory: DataDir) -> Result<OpenedData, StorageError> {
    let owner = settle(&mut directory)?;
    let (wal, recovered) = Wal::open(OsFiles, &directory.wal_path(), owner, directory.options)?;
    let state = SledStore::stand_in(directory.database.clone(), &directory.data)?;
    Ok(OpenedData { lock: directory.lock, identity: directory.identity, wal, recovered, state })
}

fn settle(directory: &mut DataDir) -> Result<Owner, StorageError> {
    let cluster_id = directory.identity.cluster_id.expect("only a member has a log");
    super::log_place::settle(directory)?;
    Ok(Owner { node_id: directory.identity.node_id, cluster_id })
}
