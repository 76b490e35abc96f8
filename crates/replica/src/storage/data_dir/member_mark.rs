//! The folder `member`, by which installers of etcd tell a member that restarts from a new one.

use std::fs;
use std::io;
use std::path::Path;

use super::sync_with_parents;
use crate::storage::StorageError;

const EXPLANATION: &str = "This directory belongs to kuberaft, whose data is in ../data.
The empty folder wal tells installers that the member exists. This file is in the place of etcd's folder snap, so that
etcd fails here instead of starting with an empty store.
";

/// Creates `member/wal` in a locked data directory, together with a file that keeps a real etcd from starting there.
///
/// An existing `member` stays as it is: it may be etcd's own.
///
/// # Errors
/// The disk has failed.
pub fn mark_as_member(root: &Path) -> Result<(), StorageError> {
    let (member, new) = (root.join("member"), root.join(".member.new"));
    if member.symlink_metadata().is_ok() {
        return Ok(());
    }
    // Both appear at once, since the folder alone would be an invitation to etcd.
    let create = || -> io::Result<()> {
        fs::create_dir_all(new.join("wal"))?;
        fs::write(new.join("snap"), EXPLANATION)?;
        fs::File::open(&new)?.sync_all()?;
        fs::rename(&new, &member)
    };
    create().map_err(StorageError::disk("create", &member))?;
    sync_with_parents(root)
}
