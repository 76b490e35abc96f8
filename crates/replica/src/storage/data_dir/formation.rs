//! How `kuberaft form-cluster` tells a node to form a cluster: it holds a lock on the file `data/formation`.
//!
//! The node creates the file while it waits, and writes into it what it waits for. The lock is the whole order. So only those who
//! can read the node's data can give it, and it ends with the command, however that ends. Nothing stays behind that could make
//! the node form a cluster later.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::storage::StorageError;

fn path_in(root: &Path) -> PathBuf {
    root.join("data/formation")
}

/// The node's side.
pub struct FormationInbox {
    file: File,
    path: PathBuf,
}

impl FormationInbox {
    /// Opens it in the data directory `root`. An order that was given to an earlier process on this data still holds.
    ///
    /// # Errors
    /// [`StorageError::Disk`].
    pub fn open(root: &Path) -> Result<Self, StorageError> {
        let path = path_in(root);
        let opened = OpenOptions::new().write(true).create(true).truncate(true).open(&path);
        Ok(Self { file: opened.map_err(StorageError::disk("create", &path))?, path })
    }

    /// Returns whether somebody holds a [`FormationOrder`] right now.
    ///
    /// # Errors
    /// [`StorageError::Disk`].
    pub fn has_order(&self) -> Result<bool, StorageError> {
        let failed = StorageError::disk("lock", &self.path);
        match self.file.try_lock() {
            Ok(()) => self.file.unlock().map(|()| false).map_err(failed),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(failed(error)),
        }
    }

    /// Shows the command what the node waits for. A failure costs only that message, which the log has too.
    pub fn report(&self, reason: &str) {
        let _ = self.file.set_len(0).and_then(|()| self.file.write_all_at(reason.as_bytes(), 0));
    }

    /// Removes the file, once the node is a member. One that stays is never read again.
    pub fn remove(&self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// The command's side. The order holds until this is dropped.
pub struct FormationOrder {
    _locked: File,
    path: PathBuf,
}

impl FormationOrder {
    /// Gives the order to the node whose data directory is `root`. Returns `None` if no node has waited for one there.
    ///
    /// # Errors
    /// This user may not read the directory, or the disk has failed.
    pub fn give(root: &Path) -> Result<Option<Self>, StorageError> {
        let path = path_in(root);
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(StorageError::disk("open", &path))?,
        };
        // Shared, so that two commands do not wait for each other. The node holds the lock only for an instant.
        file.lock_shared().map_err(StorageError::disk("lock", &path))?;
        Ok(Some(Self { _locked: file, path }))
    }

    /// Returns what the node last reported that it waits for.
    #[must_use]
    pub fn reason(&self) -> Option<String> {
        fs::read_to_string(&self.path).ok().filter(|reason| !reason.is_empty())
    }
}
