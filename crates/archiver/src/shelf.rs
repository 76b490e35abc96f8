//! Where backups are kept under names of their own: a folder, or a part of an object store.

use std::fs;
use std::path::{Path, PathBuf};

use kuberaft_backup::{Keyring, PointError, backups_in, newest};

use crate::bucket::{Bucket, local_path};
use crate::error::{ReadError, StoreError};
use crate::folder;
use crate::observer::ArchiveObserver;
use crate::store::ShelfStore;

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
        Ok(Bucket::at(path)?.map_or(Self::Folder(local_path(path)?), Self::Bucket))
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
    #[must_use]
    pub fn join(&self, name: &str) -> PathBuf {
        match self {
            Self::Folder(folder) => folder.join(name),
            Self::Bucket(bucket) => bucket.join(name),
        }
    }

    /// Its own path or URL.
    pub(crate) fn place(&self) -> PathBuf {
        match self {
            Self::Folder(folder) => folder.clone(),
            Self::Bucket(bucket) => bucket.place(),
        }
    }

    /// Removes what killed archivers left unfinished. In an object store, that is the job of a lifecycle rule.
    pub(crate) fn remove_leftovers(&self) {
        if let Self::Folder(folder) = self {
            folder::remove_leftovers(folder);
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
pub async fn resolve(path: &Path, observer: &dyn ArchiveObserver) -> Result<PathBuf, ReadError> {
    let Some(shelf) = place_of(path)? else { return Ok(path.to_owned()) };
    let backups = backups_in(&ShelfStore::open(&shelf, &Keyring::default(), observer)?)
        .await
        .map_err(PointError::Store)?;
    Ok(shelf.join(&newest(&backups, path)?.name))
}
