//! Where backups are kept under names of their own: a folder, or a part of an object store.

use std::fs;
use std::path::{Path, PathBuf};

use super::super::CliError;
use super::super::client::block_on;
use super::super::file::failed;
use super::bucket::Bucket;
use super::folder;
use super::names::{Backup, newest, sort};

/// A place for backups.
pub(super) enum Shelf {
    Folder(PathBuf),
    Bucket(Bucket),
}

impl Shelf {
    /// The place of this path or URL.
    pub(super) fn at(path: &Path) -> Result<Self, CliError> {
        Ok(Bucket::at(path)?.map_or_else(|| Self::Folder(path.to_owned()), Self::Bucket))
    }

    /// Creates a folder that is not there yet.
    pub(super) fn create(&self) -> Result<(), CliError> {
        let Self::Folder(folder) = self else { return Ok(()) };
        fs::create_dir_all(folder).map_err(|error| failed("create", folder, &error))
    }

    /// Path or URL of what is called `name` there.
    pub(super) fn join(&self, name: &str) -> PathBuf {
        match self {
            Self::Folder(folder) => folder.join(name),
            Self::Bucket(bucket) => bucket.join(name),
        }
    }

    /// All backups there, the newest first. Other files do not count.
    pub(super) async fn backups(&self) -> Result<Vec<Backup>, CliError> {
        let mut backups = match self {
            Self::Folder(folder) => folder::list(folder)?,
            Self::Bucket(bucket) => bucket.list().await?,
        };
        sort(&mut backups);
        Ok(backups)
    }

    pub(super) async fn remove(&self, name: &str) -> Result<(), CliError> {
        match self {
            Self::Folder(folder) => {
                let path = folder.join(name);
                fs::remove_file(&path).map_err(|error| failed("remove", &path, &error))
            }
            Self::Bucket(bucket) => bucket.remove(name).await,
        }
    }
}

/// The place that `path` names; `None` if it names one file or object.
pub(super) fn place_of(path: &Path) -> Result<Option<Shelf>, CliError> {
    Ok(Some(Shelf::at(path)?).filter(|shelf| match shelf {
        Shelf::Folder(folder) => folder.is_dir(),
        Shelf::Bucket(bucket) => !bucket.is_backup(),
    }))
}

/// The file or object itself, or the newest backup of a place.
pub(super) fn resolve(path: &Path) -> Result<PathBuf, CliError> {
    let Some(shelf) = place_of(path)? else { return Ok(path.to_owned()) };
    let backups = block_on(shelf.backups())?;
    Ok(shelf.join(&newest(&backups, path)?.name))
}
