//! Where backups are kept under names of their own: a folder, or a part of an object store.

use std::fs;
use std::path::{Path, PathBuf};

use crate::backup::{Backup, newest, sort};
use crate::bucket::Bucket;
use crate::error::{ReadError, StoreError};
use crate::folder;

/// A place for backups.
#[derive(Clone, Debug)]
pub enum Shelf {
    /// A directory of this machine.
    Folder(PathBuf),
    /// A part of an object store.
    Bucket(Bucket),
}

impl Shelf {
    /// The place of this path or URL.
    ///
    /// # Errors
    /// It is a URL, but not that of an object store.
    pub fn at(path: &Path) -> Result<Self, StoreError> {
        Ok(Bucket::at(path)?.map_or_else(|| Self::Folder(path.to_owned()), Self::Bucket))
    }

    /// Creates a folder that is not there yet.
    ///
    /// # Errors
    /// [`StoreError::File`].
    pub fn create(&self) -> Result<(), StoreError> {
        let Self::Folder(folder) = self else { return Ok(()) };
        fs::create_dir_all(folder).map_err(|error| StoreError::file("create", folder, error))
    }

    /// Path or URL of what is called `name` there.
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        match self {
            Self::Folder(folder) => folder.join(name),
            Self::Bucket(bucket) => bucket.join(name),
        }
    }

    /// All backups there, the newest first. Other files do not count.
    pub(crate) async fn backups(&self) -> Result<Vec<Backup>, StoreError> {
        let mut backups = match self {
            Self::Folder(folder) => folder::list(folder)?,
            Self::Bucket(bucket) => bucket.list().await?,
        };
        sort(&mut backups);
        Ok(backups)
    }

    pub(crate) async fn remove(&self, name: &str) -> Result<(), StoreError> {
        match self {
            Self::Folder(folder) => {
                let path = folder.join(name);
                fs::remove_file(&path).map_err(|error| StoreError::file("remove", &path, error))
            }
            Self::Bucket(bucket) => bucket.remove(name).await,
        }
    }
}

/// The place that `path` names; `None` if it names one file or object.
pub(crate) fn place_of(path: &Path) -> Result<Option<Shelf>, StoreError> {
    Ok(Some(Shelf::at(path)?).filter(|shelf| match shelf {
        Shelf::Folder(folder) => folder.is_dir(),
        Shelf::Bucket(bucket) => !bucket.is_backup(),
    }))
}

/// The file or object itself, or the newest backup of a place.
///
/// # Errors
/// The place cannot be listed, or does not hold the backups of exactly one cluster.
pub async fn resolve(path: &Path) -> Result<PathBuf, ReadError> {
    let Some(shelf) = place_of(path)? else { return Ok(path.to_owned()) };
    let backups = shelf.backups().await?;
    Ok(shelf.join(&newest(&backups, path)?.name))
}
