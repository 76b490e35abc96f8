//! The backups of a place, and how far the archived log continues each.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::PathBuf;

use crate::backup::{Keyring, LogObject, chain, describe, last_stamp};
use crate::error::{ReadError, StoreError};
use crate::log_shelf::LogShelf;
use crate::replica::archive::StateStamp;
use crate::replica::snapshot::file::{About, FileError};
use crate::shelf::Shelf;
use crate::source;

/// One backup of a place; its first bytes are read, not all.
#[derive(Debug)]
pub struct ListedBackup {
    /// Path or URL.
    pub file: PathBuf,
    /// Its size as it is stored.
    pub file_bytes: u64,
    /// What it says of itself, if that can be read.
    pub about: Option<About>,
    /// Why it, or the log after it, cannot be read.
    pub error: Option<ListingError>,
    /// How far the archived log continues it.
    pub restorable_to: Option<StateStamp>,
}

/// What is wrong with one backup of a listing.
#[derive(Debug, thiserror::Error)]
pub enum ListingError {
    /// It cannot be opened, or the log after it cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// It does not begin as a backup.
    #[error(transparent)]
    Head(#[from] FileError),
}

/// Reads the head of each backup, newest first, and the last object of the log that continues it.
///
/// # Errors
/// The backups or a log cannot be listed.
pub async fn list(shelf: &Shelf, keyring: &Keyring) -> Result<Vec<ListedBackup>, StoreError> {
    let (mut listed, mut logs) = (Vec::new(), BTreeMap::new());
    for backup in shelf.backups().await? {
        let file = shelf.join(&backup.name);
        let mut one =
            ListedBackup { file, file_bytes: backup.bytes, about: None, error: None, restorable_to: None };
        let begun = source::open(&one.file, keyring).map_err(ListingError::Read);
        match begun.and_then(|from| Ok(describe(from)?)) {
            Err(error) => one.error = Some(error),
            Ok(about) => {
                if let Entry::Vacant(vacant) = logs.entry(about.cluster_id) {
                    let log = LogShelf::open(shelf, about.cluster_id, keyring)?;
                    vacant.insert((log.list().await?, log));
                }
                let (objects, log) = &logs[&about.cluster_id];
                match reach(log, objects, &about).await {
                    Ok(end) => one.restorable_to = end,
                    Err(error) => one.error = Some(error.into()),
                }
                one.about = Some(about);
            }
        }
        listed.push(one);
    }
    Ok(listed)
}

/// The last stamp up to which the log continues the backup `about`.
async fn reach(
    log: &LogShelf,
    objects: &[LogObject],
    about: &About,
) -> Result<Option<StateStamp>, ReadError> {
    for object in chain(objects, about.position.index).into_iter().rev() {
        let last = last_stamp(log.get(object).await?);
        let last = last.map_err(|error| ReadError::Page { object: log.path(object), error })?;
        if last.is_some() {
            return Ok(last.filter(|stamp| stamp.index > about.position.index));
        }
    }
    Ok(None)
}
