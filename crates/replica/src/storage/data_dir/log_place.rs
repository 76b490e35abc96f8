//! Keeps the write-ahead log in another directory, as etcd's `--wal-dir` does.
//!
//! `data/wal` is then a link to a folder there, so that every tool finds the log without a flag. Each folder has a random name
//! and is never used for a second log: an old copy of the data directory cannot overwrite a newer log.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::set_aside::rename;
use super::{DataDir, exists, random, sync, sync_with_parents};
use crate::storage::{Lock, StorageError};

const PREFIX: &str = "kuberaft-";
/// The new link before the exchange, and the old log after it.
const SWAPPED: &str = "wal.swapped";

/// Where the log is to be when it is opened.
pub(super) enum LogPlace {
    /// For tools.
    AsFound,
    Inside,
    Below(PathBuf),
}

/// The folder of the log, if it is outside the data directory.
fn linked(data: &Path) -> Option<PathBuf> {
    fs::read_link(data.join("wal")).ok().map(|target| data.join(target))
}

fn lock(folder: &Path) -> Result<Lock, StorageError> {
    Lock::acquire(folder, &mut |_| ControlFlow::Break(()))
}

/// Adds the lock of a linked log, which copies of the data directory share.
pub(super) fn lock_linked(data: &Path, held: &mut Lock) -> Result<(), StorageError> {
    let Some(folder) = linked(data) else { return Ok(()) };
    if !exists(&folder)? {
        let what = "the write-ahead log was placed here, and is missing: mount its disk, or name its new place in --wal-dir";
        return Err(StorageError::damaged(&folder, what));
    }
    held.include(lock(&folder)?);
    Ok(())
}

/// Follows a log that the operator has moved or copied to `wal_dir`.
///
/// # Errors
/// The data directory is in use, or cannot be written.
pub fn find_log(root: &Path, wal_dir: &Path) -> Result<(), StorageError> {
    let data = root.join("data");
    let Some(old) = linked(&data) else { return Ok(()) };
    match fs::canonicalize(wal_dir.join(old.file_name().unwrap_or_default())) {
        Ok(new) if new != old => {
            let _lock = lock(root)?;
            link(&data, &new)
        }
        _ => Ok(()),
    }
}

fn is_log(folder: &Path) -> bool {
    folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
}

/// Keeps a member that has lost its data directory, but not its log, from founding an empty cluster.
///
/// # Errors
/// `root` has no log, and `wal_dir` has one of kuberaft or of etcd.
pub fn refuse_lost_data(root: &Path, wal_dir: &Path) -> Result<(), StorageError> {
    let is_any_log =
        |path: &PathBuf| is_log(path) || path.extension().is_some_and(|extension| extension == "wal");
    let Some(found) = list(wal_dir).unwrap_or_default().into_iter().find(is_any_log) else { return Ok(()) };
    let only_joins = super::overtaken::recorded_contacts(root)?.is_some();
    if only_joins || linked(&root.join("data")).is_some() || DataDir::has_log(root)? {
        return Ok(());
    }
    super::refuse_foreign(root)?;
    let what = format!(
        "it is empty, but --wal-dir has the log {}. Mount or restore the data directory, or remove that log to start empty",
        found.display()
    );
    Err(StorageError::Identity { path: root.to_owned(), what })
}

/// Copies the log to its place, and switches to the copy with one rename.
pub(super) fn settle(directory: &mut DataDir) -> Result<(), StorageError> {
    let (data, wal_dir) = match &directory.log_place {
        LogPlace::AsFound => return Ok(()),
        LogPlace::Inside => (&directory.data, None),
        LogPlace::Below(wal_dir) => (&directory.data, Some(wal_dir.as_path())),
    };
    remove(&data.join(SWAPPED))?;
    let old = linked(data);
    // A link that the operator has made stays.
    let is_foreign = wal_dir.is_none() && old.as_deref().is_some_and(|old| !is_log(old));
    if is_foreign || old.as_deref().and_then(Path::parent) == wal_dir {
        return Ok(());
    }
    let copy = wal_dir.map_or_else(
        || data.join(SWAPPED),
        |wal_dir| wal_dir.join(format!("copy-{}", directory.identity.node_id)),
    );
    remove(&copy)?;
    std::os::unix::fs::DirBuilderExt::mode(&mut fs::DirBuilder::new(), 0o700)
        .create(&copy)
        .map_err(StorageError::disk("create", &copy))?;
    for file in list(&data.join("wal"))? {
        let to = copy.join(file.file_name().unwrap_or_default());
        fs::copy(&file, &to).map_err(StorageError::disk("copy the log to", &to))?;
        sync(&to)?;
    }
    if let Some(wal_dir) = wal_dir {
        let folder = wal_dir.join(format!("{PREFIX}{:016x}", random(wal_dir)?));
        rename(&copy, &folder)?;
        sync_with_parents(&folder)?;
        link(data, &folder)?;
    } else {
        sync(&copy)?;
        exchange(data)?;
    }
    tracing::info!(path = %wal_dir.unwrap_or(data).display(), "moved the write-ahead log");
    if let Some(old) = old {
        tracing::warn!(path = %old.display(), "the earlier log is kept, as a copy of the data directory may use it");
    }
    lock_linked(data, &mut directory.lock)
}

fn link(data: &Path, folder: &Path) -> Result<(), StorageError> {
    let swapped = data.join(SWAPPED);
    remove(&swapped)?;
    std::os::unix::fs::symlink(folder, &swapped).map_err(StorageError::disk("link", &swapped))?;
    exchange(data)
}

fn exchange(data: &Path) -> Result<(), StorageError> {
    let (wal, swapped) = (data.join("wal"), data.join(SWAPPED));
    sync(data)?;
    // A plain rename cannot replace a directory with a link.
    let exchanged = renameat_with(CWD, &swapped, CWD, &wal, RenameFlags::EXCHANGE);
    exchanged.map_err(|error| StorageError::disk("exchange", &wal)(error.into()))?;
    sync(data)?;
    remove(&swapped)
}

/// Of a link, only the link is removed.
fn remove(path: &Path) -> Result<(), StorageError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(StorageError::disk("remove", path)(error))
        }
        _ => Ok(()),
    }
}

fn list(folder: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let paths = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    paths.map_err(StorageError::disk("list", folder))
}

impl DataDir {
    /// Has the log moved to `wal_dir` before it is opened, or else into the data directory.
    ///
    /// # Errors
    /// That directory cannot be created.
    pub fn place_log(&mut self, wal_dir: Option<&Path>) -> Result<(), StorageError> {
        // Otherwise a copy of the data directory would write into the original's log.
        self.log_place = LogPlace::Inside;
        let Some(wal_dir) = wal_dir else { return Ok(()) };
        fs::create_dir_all(wal_dir).map_err(StorageError::disk("create", wal_dir))?;
        let wal_dir = fs::canonicalize(wal_dir).map_err(StorageError::disk("resolve", wal_dir))?;
        if fs::canonicalize(&self.data).is_ok_and(|data| wal_dir.starts_with(data)) {
            let what = "--wal-dir cannot be inside this folder, which is replaced as a whole".into();
            return Err(StorageError::Identity { path: self.data.clone(), what });
        }
        for folder in list(&wal_dir)? {
            if is_log(&folder) && Some(&folder) != linked(&self.data).as_ref() {
                tracing::warn!(path = %folder.display(), "--wal-dir has a log that this data directory does not use");
            }
        }
        self.log_place = LogPlace::Below(wal_dir);
        Ok(())
    }
}
