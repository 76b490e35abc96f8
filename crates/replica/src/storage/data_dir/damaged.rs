//! A data directory on which no replica can start: what it has lost, and the changes that repair it.
//!
//! ```text
//! <data-dir>/data.damaged-state/  the state that the leader's has replaced
//! <data-dir>/data.repaired/       the directory of the member's successor, whole: it is to become `data`
//! <data-dir>/data.damaged/        the replaced member's data
//! ```

use std::fs::{self, File};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kuberaft_core::health::RepairRecord;
use kuberaft_core::supervisor::Loss;
use kuberaft_raft::Configuration;
use kuberaft_types::{LogIndex, LogPosition, NodeId};
use rustix::io::Errno;

use super::overtaken::{CONTACTS, fork_path, successor_path, write};
use super::set_aside::{finish, free_name, rename, size_bytes};
use super::{Identity, Tombstone, exists, log_place, notes, prepare, read_identity, sync};
use crate::storage::files::OsFiles;
use crate::storage::state::{CheckpointStore, Database, SledStore};
use crate::storage::wal::salvage::{any_owner, salvage_log};
use crate::storage::wal::{Options, Owner, RecoveredLog, Wal, inspect};
use crate::storage::{Checkpoint, Lock, StorageError, check_fit};

pub(super) const WHOLE: &str = "data.repaired";
pub(super) const DAMAGED: &str = "data.damaged";
pub(super) const DAMAGED_STATE: &str = "data.damaged-state";

/// What [`examine`] has found.
pub enum Examination {
    /// Only records that the checkpoint covers were damaged, and they are dropped.
    LogRestarted(Lock),
    /// It takes the other members.
    Incomplete(Box<DamagedData>),
    /// It takes a human.
    Unrepairable,
}

/// A locked directory that lacks something.
#[allow(missing_docs)]
pub struct DamagedData {
    pub owner: Owner,
    pub loss: Loss,
    /// As far as they can be read.
    pub committed: LogPosition,
    pub configuration: Option<Arc<Configuration>>,
    root: PathBuf,
    _lock: Lock,
}

/// Returns whether `error` is how ZFS and btrfs report a block that has changed, and a disk a bad sector.
#[must_use]
pub fn is_read_error(error: &StorageError) -> bool {
    matches!(error, StorageError::Disk { operation: "read" | "read or write", source, .. }
        if source.raw_os_error() == Some(Errno::IO.raw_os_error()))
}

/// Returns whether the disk has failed on the state in the directory `root`, which says nothing about the log and the votes.
#[must_use]
pub fn is_state_error(root: &Path, error: &StorageError) -> bool {
    matches!(error, StorageError::Disk { path, .. } if SledStore::owns(&root.join("data"), path))
}

/// Returns whether a file or database that has failed is worth another start. It is only read, so no failed flush is repeated.
#[must_use]
pub fn works_again(path: &Path) -> bool {
    // The error may have been that it could not be created.
    path.ancestors().find(|above| above.is_dir()).is_some_and(takes_new_files)
        && (!path.exists() || is_readable(path))
}

/// Returns whether a file, or all files below a directory, can be read to their ends.
fn is_readable(path: &Path) -> bool {
    if path.is_dir() {
        fs::read_dir(path)
            .is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(|entry| is_readable(&entry.path()))))
    } else {
        // By offset, as the storage itself reads.
        let (mut buffer, mut offset) = (vec![0; 1 << 20], 0);
        let Ok(file) = File::open(path) else { return false };
        loop {
            match file.read_at(&mut buffer, offset) {
                Ok(0) => return true,
                Ok(bytes) => offset += bytes as u64,
                Err(_) => return false,
            }
        }
    }
}

/// Returns whether a new file in `directory` can be written, flushed and read back.
#[must_use]
pub fn takes_new_files(directory: &Path) -> bool {
    let (path, content) = (directory.join("disk-check"), vec![0x5a; 1 << 16]);
    let written =
        File::create(&path).and_then(|file| file.write_all_at(&content, 0).and_then(|()| file.sync_all()));
    let works = written.and_then(|()| fs::read(&path)).is_ok_and(|read| read == content);
    fs::remove_file(&path).is_ok() && works
}

/// What counts as damage.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DamageSigns {
    /// Content that is not what was written.
    Content,
    /// Also read errors, and any error of the state, because they have lasted on a disk that otherwise works.
    ContentAndReadErrors,
}

impl DamageSigns {
    fn unless_damaged<T>(self, result: Result<T, StorageError>) -> Result<Option<T>, StorageError> {
        match result {
            Err(StorageError::Damaged(_)) => Ok(None),
            Err(error) if self == Self::ContentAndReadErrors && is_read_error(&error) => Ok(None),
            result => result.map(Some),
        }
    }
}

fn open_identity(data: &Path) -> Result<(Database, Identity), StorageError> {
    let database = Database::open_existing(&data.join("sled"))?;
    let identity = read_identity(&database, data)?;
    if !identity.is_legacy() {
        SledStore::current_generation(&database)?;
    }
    Ok((database, identity))
}

/// Returns what a replica has lost that cannot start, and its last entry that is known to be committed. Log and checkpoint are given
/// if they can be read.
#[must_use]
pub fn loss_of(log: Option<&RecoveredLog>, checkpoint: Option<&Checkpoint>) -> (Loss, LogPosition) {
    let covered = checkpoint.map_or_default(|checkpoint| checkpoint.applied);
    let Some(log) = log else { return (Loss::Promises, covered) };
    let has_lost_its_end = covered.index >= log.before.index
        && checkpoint.is_some_and(|checkpoint| check_fit(Path::new(""), log, checkpoint).is_err());
    let index = log.commit_index;
    let term = log.runs.iter().rfind(|run| run.index <= index).unwrap_or(&log.before).term;
    let committed = if index > covered.index { LogPosition { index, term } } else { covered };
    (if has_lost_its_end { Loss::Promises } else { Loss::State }, committed)
}

/// Finds out what the directory `root` has lost, after a start or a replica has failed on it. `wait` is as in [`Lock::acquire`].
///
/// # Errors
/// Any but [`StorageError::Damaged`].
pub fn examine(
    root: &Path,
    (options, signs): (Options, DamageSigns),
    wait: &mut dyn FnMut(&str) -> ControlFlow<()>,
) -> Result<Examination, StorageError> {
    let mut lock = Lock::acquire(root, wait)?;
    let (data, wal) = (root.join("data"), root.join("data/wal"));
    let is_overtaken = exists(&successor_path(root))? || exists(&fork_path(root))?;
    if is_overtaken || signs.unless_damaged(log_place::lock_linked(&data, &mut lock))?.is_none() {
        return Ok(Examination::Unrepairable);
    }
    let (database, identity) = signs.unless_damaged(open_identity(&data))?.unzip();
    let owner = match identity {
        Some(identity) if identity.is_legacy() => None,
        Some(Identity { node_id, cluster_id: Some(cluster_id), .. }) => Some(Owner { node_id, cluster_id }),
        _ => any_owner(&OsFiles, &wal),
    };
    let Some(owner) = owner else { return Ok(Examination::Unrepairable) };
    SledStore::remove_scratch(&data)?;
    let (has_identity, has_log) = (database.is_some(), Wal::exists(&OsFiles, &wal)?);
    let log = has_log.then(|| signs.unless_damaged(inspect(&OsFiles, &wal, Some(owner), &mut |_| {})));
    let log = log.transpose()?.flatten().map(|inspected| inspected.recovered);
    let open = |database| match SledStore::open_copy(database, &data, &data, true) {
        Err(error) if signs == DamageSigns::ContentAndReadErrors && is_state_error(root, &error) => Ok(None),
        opened => signs.unless_damaged(opened),
    };
    let state = database.map(open).transpose()?.flatten();
    if let Some(state) = state.as_ref().filter(|_| has_log && log.is_none()) {
        state.cache_values(0);
        let is_intact = signs.unless_damaged(state.restore(&mut drop))?.is_some();
        if is_intact
            && signs.unless_damaged(salvage_log(&OsFiles, &wal, (owner, options), state.checkpoint()))?
                == Some(true)
        {
            return Ok(Examination::LogRestarted(lock));
        }
    }
    let checkpoint = state.as_ref().map(CheckpointStore::checkpoint);
    let (loss, committed) = loss_of(log.as_ref(), checkpoint);
    let in_log = log.and_then(|mut log| Some(log.configurations.pop()?.1));
    Ok(Examination::Incomplete(Box::new(DamagedData {
        owner,
        loss: if has_identity { loss } else { Loss::Promises },
        committed,
        configuration: in_log.or_else(|| Some(Arc::clone(&checkpoint?.configuration))),
        root: root.to_owned(),
        _lock: lock,
    })))
}

/// Returns a free name next to the directory `data`, for the state in it.
pub(in crate::storage) fn place_for_damaged_state(data: &Path) -> Result<PathBuf, StorageError> {
    free_name(&data.with_file_name(DAMAGED_STATE))
}

/// Returns the disk space that the state in `root` takes.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn state_bytes(root: &Path) -> Result<u64, StorageError> {
    SledStore::directories(&root.join("data"))?.iter().map(|path| size_bytes(path)).sum()
}

#[allow(clippy::missing_errors_doc, reason = "as any write")]
impl DamagedData {
    /// Deletes the state, to make room for a newer one.
    pub fn discard_state(&self) -> Result<(), StorageError> {
        SledStore::discard(&self.root.join("data"))
    }

    /// Sets the data of the member `name` aside, which the entry `removed_by` has removed. The new directory never forms a cluster.
    pub fn set_aside(
        &self,
        name: &str,
        removed_by: LogIndex,
        successor: Option<NodeId>,
        record: &RepairRecord,
    ) -> Result<(), StorageError> {
        let Self { root, owner: Owner { node_id, cluster_id }, .. } = self;
        let mut identity = Identity::new(root, name)?;
        identity.node_id = successor.unwrap_or(identity.node_id);
        identity.retired = Some(Tombstone { cluster_id: *cluster_id, node_id: *node_id, removed_by });
        let new = prepare(root, &identity, &[])?;
        write(&new, CONTACTS, &record.contacts)?;
        notes::write_note(&new, notes::REPAIRS, record)?;
        rename(&new, &root.join(WHOLE))?;
        sync(root)?;
        finish(root)
    }
}
