//! A restore from its first moment, before the backup is even looked for, to its last.

use std::io::Read;
use std::path::{Path, PathBuf};

use super::ownership::Ownership;
use super::{BackupReader, ClaimedDirectory, RefoundError, Restored, SnapshotReader, restore_from};
use crate::storage::internal::{Invocation, Marker};
use crate::storage::{Lock, Place};
use crate::types::{ClusterId, Revision};

/// A data directory that is locked and marked for a restore. No node starts on it if this process is killed.
pub struct Restoration {
    root: PathBuf,
    lock: Lock,
    marker: Marker,
    ownership: Option<Ownership>,
}

impl Restoration {
    /// Runs `work`, which finds and restores a backup, on the empty directory `root`. If it fails, the directory is as before.
    pub fn run<E: From<RefoundError>>(
        root: &Path,
        invocation: Invocation,
        work: impl FnOnce(&Self) -> Result<(), E>,
    ) -> Result<(), E> {
        let ownership = Ownership::of(root);
        let (marker, lock) = Marker::for_restore(root, invocation).map_err(RefoundError::from)?;
        // At once: after a kill, the repeated command would take root for the owner of a directory that root has created.
        // A failure is reported at the end.
        let _ = ownership.as_ref().and_then(Ownership::restore);
        let restoration = Self { root: root.to_owned(), lock, marker, ownership };
        let done = work(&restoration);
        if done.is_err() {
            restoration.marker.undo();
            return done;
        }
        Ok(restoration.marker.remove().map_err(RefoundError::from)?)
    }

    /// The cluster that an interrupted attempt was creating.
    pub fn earlier_cluster(&self) -> Option<ClusterId> {
        self.marker.earlier_cluster()
    }

    /// As [`restore_above`](super::restore_above).
    pub fn restore<E: From<RefoundError>>(
        &self,
        issued: Revision,
        BackupReader { file, from }: BackupReader<'_, impl Read>,
        name: &str,
        place: Option<Place>,
        may_replace: impl FnOnce(ClusterId) -> Result<(), E>,
    ) -> Result<Restored, E> {
        let reader = SnapshotReader::open(from)
            .map_err(|error| RefoundError::File { path: file.to_owned(), error })?;
        may_replace(reader.about().cluster_id)?;
        let target =
            ClaimedDirectory { root: &self.root, lock: &self.lock, ownership: self.ownership.clone() };
        Ok(restore_from(reader, issued, file, target, name, place)?)
    }
}
