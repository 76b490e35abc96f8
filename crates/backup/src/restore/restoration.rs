//! A restore from its first moment, before the backup is even looked for, to its last.

use std::path::{Path, PathBuf};

use kuberaft_replica::storage::{Invocation, Lock, Marker};
use kuberaft_types::ClusterId;

use super::ownership::Ownership;
use super::{ClaimedDirectory, RestoreError};

/// A data directory that is locked and marked for a restore. No node starts on it if this process is killed.
pub struct Restoration {
    root: PathBuf,
    lock: Lock,
    marker: Marker,
    ownership: Option<Ownership>,
}

impl Restoration {
    /// Runs `work`, which finds and restores a backup, on the empty directory `root`. If it fails, the directory is as before.
    ///
    /// # Errors
    /// Those of `work`, or the directory is not empty or cannot be marked.
    pub fn run<E: From<RestoreError>>(
        root: &Path,
        invocation: Invocation,
        work: impl FnOnce(&Self) -> Result<(), E>,
    ) -> Result<(), E> {
        let ownership = Ownership::of(root);
        let (marker, lock) = Marker::for_restore(root, invocation).map_err(RestoreError::from)?;
        // At once: after a kill, the repeated command would take root for the owner of a directory that root has created.
        // A failure is reported at the end.
        let _ = ownership.as_ref().and_then(Ownership::restore);
        let restoration = Self { root: root.to_owned(), lock, marker, ownership };
        let done = work(&restoration);
        if done.is_err() {
            restoration.marker.undo();
            return done;
        }
        Ok(restoration.marker.remove().map_err(RestoreError::from)?)
    }

    /// The cluster that an interrupted attempt was creating.
    #[must_use]
    pub fn earlier_cluster(&self) -> Option<ClusterId> {
        self.marker.earlier_cluster()
    }

    /// The directory, for [`OpenBackup::restore`](super::OpenBackup::restore).
    #[must_use]
    pub fn directory(&self) -> ClaimedDirectory<'_> {
        ClaimedDirectory { root: &self.root, lock: &self.lock, ownership: self.ownership.clone() }
    }
}
