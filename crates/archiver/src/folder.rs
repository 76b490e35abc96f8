//! Backups and log objects in a folder of this machine.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use kuberaft_backup::StoredFile;
use kuberaft_replica::storage::space;

use crate::error::StoreError;
use crate::file::{self, Partial};

/// What a backup is called while it is written, before it is known when it was taken.
const UNNAMED: &str = "kuberaft.snapshot";

/// A file for the next backup, under a temporary name. Those that killed writers left behind are removed.
pub(crate) fn begin(folder: &Path) -> Result<Partial, StoreError> {
    remove_partial(folder, &format!(".{UNNAMED}{}", Partial::MARK))?;
    Partial::create(&folder.join(UNNAMED))
}

/// Removes the backups and log objects that killed archivers left unfinished. They only take space, so a failure is ignored.
pub(crate) fn remove_leftovers(folder: &Path) {
    let _ = remove_partial(folder, &format!(".{UNNAMED}{}", Partial::MARK));
    for log in fs::read_dir(folder.join("log")).into_iter().flatten().flatten() {
        let _ = remove_partial(&log.path(), ".0");
    }
}

fn remove_partial(folder: &Path, prefix: &str) -> Result<(), StoreError> {
    for file in
        list(folder)?.iter().filter(|file| file.name.starts_with(prefix) && file.name.contains(Partial::MARK))
    {
        let path = folder.join(&file.name);
        // Its writer, if there still is one, holds an exclusive lock. On NFS, a reader can only ask for a shared one.
        if File::open(&path).is_ok_and(|file| file.try_lock_shared().is_ok())
            && let Err(error) = fs::remove_file(&path)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(StoreError::file("remove", &path, error));
        }
    }
    Ok(())
}

/// Lists the files in a folder, in any order.
pub(crate) fn list(folder: &Path) -> Result<Vec<StoredFile>, StoreError> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).map_err(|error| StoreError::file("read", folder, error))? {
        let entry = entry.map_err(|error| StoreError::file("read", folder, error))?;
        let path = entry.path();
        match fs::metadata(&path) {
            Ok(metadata) if metadata.is_file() => files.push(stored_file(&path, &metadata)),
            // Leaving out a file that is there would make the archive seem to end earlier. Reading it will tell what is wrong.
            // That includes a link whose target is missing, as on a volume that is not mounted.
            Err(error) if error.kind() != ErrorKind::NotFound || path.is_symlink() => {
                files.push(StoredFile {
                    name: entry.file_name().to_string_lossy().into_owned(),
                    bytes: 0,
                    version: None,
                });
            }
            _ => {}
        }
    }
    Ok(files)
}

/// Lists the names of the folders in a folder, in any order. One that does not exist has none.
pub(crate) fn folders(folder: &Path) -> Result<Vec<String>, StoreError> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
    };
    let entries = entries.map_err(|error| StoreError::file("read", folder, error))?;
    let folders = entries.iter().filter(|entry| entry.path().is_dir());
    Ok(folders.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect())
}

/// Returns the free space of a folder's file system, plus what the backups take that are being written there.
pub(crate) fn free_bytes(folder: &Path) -> Result<u64, StoreError> {
    let prefix = format!(".{UNNAMED}{}", Partial::MARK);
    let partial_bytes = || {
        let files = list(folder)?;
        Ok::<u64, StoreError>(
            files.iter().filter(|file| file.name.starts_with(&prefix)).map(|file| file.bytes).sum(),
        )
    };
    // Such a file may grow or go in between. Too low a result would cost old states, and too high a one only lasts for an audit.
    let before_bytes = partial_bytes()?;
    let free_bytes = space::free_bytes(folder)
        .map_err(|error| StoreError::file("measure", folder, io::Error::other(error)))?;
    Ok(free_bytes.saturating_add(before_bytes.max(partial_bytes()?)))
}

/// Writes a small file whole, and creates its folder.
pub(crate) fn put(path: &Path, content: &[u8]) -> Result<StoredFile, StoreError> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(|error| StoreError::file("create", folder, error))?;
    }
    file::write(path, content)?;
    Ok(stored_file(path, &fs::metadata(path).map_err(|error| StoreError::file("inspect", path, error))?))
}

fn stored_file(path: &Path, metadata: &Metadata) -> StoredFile {
    // Unlike the time of modification, this one also changes if a copy is put back with its old times.
    let changed_nanos = metadata.ctime().wrapping_mul(1_000_000_000).wrapping_add(metadata.ctime_nsec());
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    StoredFile { name, bytes: metadata.len(), version: Some(changed_nanos.cast_unsigned()) }
}

#[cfg(test)]
mod tests {
    use kuberaft_backup::Backup;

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
        let files = list(folder.path()).unwrap();
        let backups: Vec<_> = files.iter().filter_map(|file| Backup::new(&file.name, file.bytes)).collect();
        assert_eq!(backups, [Backup::new(BACKUP, BACKUP.len() as u64).unwrap()]);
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
