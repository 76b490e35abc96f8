//! Backups in a folder of this machine.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::Path;

use crate::backup::Backup;
use crate::error::StoreError;
use crate::file::Partial;

/// What a backup is called while it is written, before it is known when it was taken.
const UNNAMED: &str = "kuberaft.snapshot";

/// A file for the next backup, under a temporary name. Those that killed writers left behind are removed.
pub(crate) fn begin(folder: &Path) -> Result<Partial, StoreError> {
    let entries = fs::read_dir(folder).map_err(|error| StoreError::file("read", folder, error))?;
    for path in entries.filter_map(|entry| Some(entry.ok()?.path())) {
        let file_name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
        // Its writer, if there still is one, holds its lock.
        let is_left = || File::open(&path).is_ok_and(|file| file.try_lock().is_ok());
        if file_name.starts_with(&format!(".{UNNAMED}{}", Partial::MARK)) && is_left() {
            fs::remove_file(&path).map_err(|error| StoreError::file("remove", &path, error))?;
        }
    }
    Partial::create(&folder.join(UNNAMED))
}

/// All backups in the folder, in any order. Other files do not count.
pub(crate) fn list(folder: &Path) -> Result<Vec<Backup>, StoreError> {
    let mut backups = Vec::new();
    for entry in fs::read_dir(folder).map_err(|error| StoreError::file("read", folder, error))? {
        let entry = entry.map_err(|error| StoreError::file("read", folder, error))?;
        let file = entry.metadata().ok().filter(fs::Metadata::is_file);
        let name = entry.file_name();
        backups.extend(file.and_then(|file| Backup::new(name.to_str()?, file.len())));
    }
    Ok(backups)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKUP: &str = "kuberaft-00000000000000aa-20260101T120000Z.snapshot";

    /// A folder with these files in it.
    fn folder(names: &[&str]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for name in names {
            fs::write(folder.path().join(name), name).unwrap();
        }
        folder
    }

    #[test]
    fn files_that_are_called_like_backups_are_listed() {
        let folder = folder(&[BACKUP, "notes.txt"]);
        fs::create_dir(folder.path().join(BACKUP.replace("0101", "0102"))).unwrap();
        assert_eq!(list(folder.path()).unwrap(), [Backup::new(BACKUP, BACKUP.len() as u64).unwrap()]);
    }

    #[test]
    fn what_killed_writers_left_goes_and_what_is_being_written_stays() {
        let folder = folder(&[".kuberaft.snapshot.partial-1-2", ".other.partial-1-2"]);
        let count = || fs::read_dir(folder.path()).unwrap().count();
        let writing = begin(folder.path()).unwrap();
        assert_eq!(count(), 2, "the one left is gone");
        let second = begin(folder.path()).unwrap();
        assert_eq!(count(), 3, "the first one is still written");
        drop((writing, second));
        assert_eq!(count(), 1);
    }
}
