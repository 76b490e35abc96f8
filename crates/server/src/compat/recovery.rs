//! The released functions that restore a backup or read a snapshot of etcd, with [`RefoundError`] as their error.

use std::io::{self, PipeReader, Read};
use std::path::Path;

use kuberaft_backup::internal::{self as backup, ClaimedDirectory, OpenBackup, Ownership, Restored};

use crate::recovery::RefoundError;
use crate::storage::{Place, claim_empty};
use crate::types::{ClusterId, Revision};

/// A backup that is read from its beginning to its end.
pub struct BackupReader<'a, R> {
    /// What it is called in messages.
    pub file: &'a Path,
    /// Its bytes.
    pub from: R,
}

/// Makes the directory `root`, which must be empty, the data of a new node `name`: the only voter of a new cluster whose
/// state is that of the snapshot `backup`, at home in `place`, if that is in Kubernetes. `may_replace` is asked with the
/// snapshot's cluster before anything is written.
///
/// # Errors
/// [`RefoundError`]; the directory is as it was then.
pub fn restore<E: From<RefoundError>>(
    backup: BackupReader<'_, impl Read>,
    root: &Path,
    name: &str,
    place: Option<Place>,
    may_replace: impl FnOnce(ClusterId) -> Result<(), E>,
) -> Result<Restored, E> {
    restore_above(Revision(0), backup, root, name, place, may_replace)
}

/// As [`restore`]; the new cluster also begins above `issued`, a revision that the backup does not know of.
///
/// # Errors
/// As [`restore`].
pub fn restore_above<E: From<RefoundError>>(
    issued: Revision,
    backup: BackupReader<'_, impl Read>,
    root: &Path,
    name: &str,
    place: Option<Place>,
    may_replace: impl FnOnce(ClusterId) -> Result<(), E>,
) -> Result<Restored, E> {
    let backup = OpenBackup::new(backup.file, Box::new(backup.from)).map_err(RefoundError::from)?;
    may_replace(backup.cluster_id())?;
    let ownership = Ownership::of(root);
    let lock = claim_empty(root).map_err(RefoundError::from)?;
    let restored = backup.restore(ClaimedDirectory { root, lock: &lock, ownership }, issued, name, place);
    Ok(restored.map_err(RefoundError::from)?)
}

/// What was found in a snapshot of etcd.
pub struct EtcdSnapshot {
    found: backup::EtcdSnapshot,
    /// Authentication is enabled.
    pub has_users: bool,
    /// Says which part of the history is left out and why, if any is.
    pub history_warning: Option<String>,
}

impl EtcdSnapshot {
    /// Whether a file that begins with these 20 bytes is a database of etcd.
    #[must_use]
    pub fn begins_with(head: &[u8]) -> bool {
        backup::EtcdSnapshot::begins_with(head)
    }

    /// Reads a snapshot, or a stopped member's data directory. A copy of a member's database has no checksum, and is taken only
    /// if `unchecked` is set.
    ///
    /// # Errors
    /// [`RefoundError::File`]; [`RefoundError::System`] names the keys whose values are too large.
    pub fn open(path: &Path, unchecked: bool) -> Result<Self, RefoundError> {
        let found = backup::EtcdSnapshot::open(path, unchecked)?;
        Ok(Self { has_users: found.has_users, history_warning: found.history_warning.clone(), found })
    }

    /// Lists the keys that have more than `bytes_max` bytes, each on a new line; `None` if there are none.
    #[must_use]
    pub fn long_keys(&self, bytes_max: usize) -> Option<String> {
        self.found.long_keys(bytes_max)
    }

    /// The same state as a backup of kuberaft.
    ///
    /// # Errors
    /// The system has no pipe or thread left.
    pub fn into_backup(self) -> io::Result<PipeReader> {
        self.found.into_backup()
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_backup::internal::RestoreError;

    use super::*;
    use crate::replica::snapshot::file::FileError;
    use crate::storage::is_empty;

    const SAVED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../backup/src/etcd/saved.db");

    fn saved() -> BackupReader<'static, PipeReader> {
        let file = Path::new(SAVED);
        BackupReader { file, from: EtcdSnapshot::open(file, false).unwrap().into_backup().unwrap() }
    }

    #[test]
    fn a_snapshot_of_etcd_is_restored_unless_the_caller_refuses_its_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("data");
        let refuse = |id: ClusterId| Err(RefoundError::NotSkipped(id.to_string()));
        let refused = restore(saved(), &root, "one", None, refuse).unwrap_err();
        assert_eq!(refused.to_string(), "0000000000000000");
        assert!(!root.exists());

        let issued = Revision(1 << 60);
        let restored =
            restore_above::<RefoundError>(issued, saved(), &root, "one", None, |_| Ok(())).unwrap();
        assert_eq!((restored.about.keys, restored.about.revision), (5, Revision(11)));
        assert!(restored.revision > issued && !is_empty(&root).unwrap());
        let again = restore::<RefoundError>(saved(), &root, "one", None, |_| Ok(()));
        assert!(matches!(again, Err(RefoundError::Storage(_))), "{again:?}");
    }

    #[test]
    fn errors_have_their_released_variants_and_texts() {
        let (folder, file) = (tempfile::tempdir().unwrap(), Path::new("notes.txt"));
        let backup = BackupReader { file, from: &[b'x'; 100][..] };
        let error = restore::<RefoundError>(backup, folder.path(), "one", None, |_| Ok(())).unwrap_err();
        assert!(matches!(error, RefoundError::File { error: FileError::NotASnapshot, .. }), "{error}");
        assert_eq!(error.to_string(), "snapshot notes.txt is not a kuberaft or etcd snapshot");

        let error =
            RestoreError::TooLarge { path: "a.db".into(), keys: "\n  k (9 bytes)".into(), bytes_max: 8 };
        let RefoundError::System(error) = error.into() else { panic!("another variant") };
        assert_eq!(
            error.to_string(),
            "a.db cannot be imported: a key and its value may total at most 8 bytes, and these are larger:\n  k (9 bytes)\n\
             Delete or shorten them in etcd, and save another snapshot"
        );
    }
}
