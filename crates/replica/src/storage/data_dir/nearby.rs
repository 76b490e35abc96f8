//! Finds kuberaft's own data near a directory that has none, which shows that `--data-dir` is wrong or that data has gone missing.

use std::path::{Path, PathBuf};

use super::foreign::{entries, has_bytes_at, has_own_data, quoted};
use crate::storage::StorageError;

/// How far up and down a node's data is looked for. The default, `kuberaft-data/NAME`, is two levels below a working directory.
const LEVELS: usize = 2;
/// Folders of one level that are examined, so that a huge tree does not hold up the start.
const FOLDERS_MAX: usize = 1_000;
/// How a backup begins.
const BACKUP_MAGIC: &[u8] = b"kuberaft snapshot\n";

/// Refuses `root` if it has no node's data, but a directory above or below it has. Changes nothing.
pub(super) fn refuse_misplaced(root: &Path) -> Result<(), StorageError> {
    if has_own_data(root) {
        return Ok(());
    }
    match node_below(root).or_else(|| member_above(root)) {
        Some(found) => Err(StorageError::Identity { path: root.to_owned(), what: advice(&found) }),
        None => Ok(()),
    }
}

pub(super) fn advice(found: &Path) -> String {
    format!(
        "{} holds a node's data. To run that node, use --data-dir {}. To start an empty one, choose a directory elsewhere, or \
         move that data away",
        found.display(),
        quoted(found)
    )
}

/// Returns a node's data directory below `root`, the nearest first.
pub(super) fn node_below(root: &Path) -> Option<PathBuf> {
    let mut level = vec![root.to_owned()];
    for _ in 0..LEVELS {
        let inside = level.iter().flat_map(|folder| entries(folder));
        level = inside.filter(|path| may_hold_node(path)).take(FOLDERS_MAX).collect();
        if let Some(found) = level.iter().find(|folder| has_own_data(folder)) {
            return Some(found.clone());
        }
    }
    None
}

fn may_hold_node(path: &Path) -> bool {
    // File systems show their snapshots of this very directory in hidden folders, such as `.snapshot`.
    let is_hidden = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
    !is_hidden && path.is_dir() && !is_data_folder(path)
}

/// Whether this is a folder `data`, under whatever name it was set aside.
fn is_data_folder(path: &Path) -> bool {
    path.join("sled/conf").is_file()
}

fn member_above(root: &Path) -> Option<PathBuf> {
    // Other programs use sled too, so a folder that the user has not named must also have a log.
    let has_member =
        |folder: &&Path| has_own_data(folder) && folder.join("data/wal").symlink_metadata().is_ok();
    let root = std::path::absolute(root).ok()?;
    root.ancestors().skip(1).take(LEVELS).find(has_member).map(Path::to_owned)
}

/// Returns a backup in `root`, or data that was set aside there. Either shows that a cluster has existed.
#[must_use]
pub fn earlier_data(root: &Path) -> Option<PathBuf> {
    entries(root).into_iter().find(|path| {
        let is_current = path.ends_with("data") || path.ends_with("data.new");
        // An encrypted backup is known only by its name.
        let is_named_as_backup =
            path.is_file() && path.extension().is_some_and(|extension| extension == "snapshot");
        (is_data_folder(path) && !is_current) || is_named_as_backup || has_bytes_at(path, 0, BACKUP_MAGIC)
    })
}
