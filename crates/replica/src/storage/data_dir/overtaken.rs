//! What a directory remembers of a cluster that has moved on without it.
//!
//! ```text
//! <data-dir>/data/superseded    the cluster that replaces this one; while it is there, no node runs on the data
//! <data-dir>/data/forked        a committed entry that the cluster has lost; the same
//! <data-dir>/data/contacts      of a displaced or emptied node: the members of the cluster that it is to join
//! <data-dir>/data.rejoining/    the displaced node's new directory, whole: it is to become `data`
//! <data-dir>/data.displaced/    its old one; see `set_aside.rs` for what was there before
//! ```
//!
//! These files are inside `data`, so a recovery leaves them behind with the data that they are about.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use kuberaft_types::{ClusterId, LogIndex};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::super::{Lock, StorageError};
use super::set_aside::{finish, rename};
use super::{Identity, prepare, sync};

pub(super) const WHOLE: &str = "data.rejoining";
pub(super) const DISPLACED: &str = "data.displaced";
const SUPERSEDED: &str = "superseded";
const FORKED: &str = "forked";
pub(super) const CONTACTS: &str = "contacts";

/// Returns the file that records the successor of the data in `root`.
#[must_use]
pub fn successor_path(root: &Path) -> PathBuf {
    root.join("data").join(SUPERSEDED)
}

/// Records durably that `successor` replaces the cluster of the data in `root`.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn record_successor(root: &Path, successor: ClusterId) -> Result<(), StorageError> {
    write(&root.join("data"), SUPERSEDED, &successor)
}

/// Returns the cluster that replaces that of the data in `root`, if one was recorded.
///
/// # Errors
/// [`StorageError::Disk`], [`StorageError::Damaged`].
pub fn recorded_successor(root: &Path) -> Result<Option<ClusterId>, StorageError> {
    read(&successor_path(root))
}

/// Returns the file that records that the cluster has lost entries of the data in `root`.
#[must_use]
pub fn fork_path(root: &Path) -> PathBuf {
    root.join("data").join(FORKED)
}

/// Records durably that the cluster has lost the entry `committed` of the data in `root`.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn record_fork(root: &Path, committed: LogIndex) -> Result<(), StorageError> {
    write(&root.join("data"), FORKED, &committed)
}

/// Returns the entry of the data in `root` that its cluster has lost, if one was recorded.
///
/// # Errors
/// [`StorageError::Disk`], [`StorageError::Damaged`].
pub fn recorded_fork(root: &Path) -> Result<Option<LogIndex>, StorageError> {
    read(&fork_path(root))
}

/// Sets the data in `root` aside, and puts the directory of a new node `name` in its place, which remembers `contacts`. Nothing
/// may use the directory any more. Returns where the data is now.
///
/// # Errors
/// As any write. Either the old data is still in force, or the next opening completes the exchange.
pub fn displace(
    root: &Path,
    _lock: &Lock,
    name: &str,
    contacts: &BTreeMap<String, String>,
) -> Result<PathBuf, StorageError> {
    let new = prepare(root, &Identity::new(root, name)?, &[])?;
    write(&new, CONTACTS, contacts)?;
    rename(&new, &root.join(WHOLE))?;
    sync(root)?;
    finish(root)?;
    Ok(root.join(DISPLACED))
}

/// Records durably through which `contacts` the empty node in `root` joins the cluster that has called it.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn record_contacts(root: &Path, contacts: &BTreeMap<String, String>) -> Result<(), StorageError> {
    write(&root.join("data"), CONTACTS, contacts)
}

/// Returns the peer addresses, by name, that [`displace`] or [`record_contacts`] left for the node in `root`. Such a node never forms a cluster.
///
/// # Errors
/// [`StorageError::Disk`], [`StorageError::Damaged`].
pub fn recorded_contacts(root: &Path) -> Result<Option<BTreeMap<String, String>>, StorageError> {
    match read(&root.join("data").join(CONTACTS)) {
        // That the file exists is what matters most, and a member's log has the addresses.
        Err(StorageError::Damaged(_)) => Ok(Some(BTreeMap::new())),
        contacts => contacts,
    }
}

/// Writes a file durably, whole or not at all.
pub(super) fn write(directory: &Path, name: &str, content: &impl Serialize) -> Result<(), StorageError> {
    let new = directory.join(format!("{name}.new"));
    let written =
        serde_json::to_vec(content).map_err(io::Error::other).and_then(|bytes| fs::write(&new, bytes));
    written.map_err(StorageError::disk("write", &new))?;
    sync(&new)?;
    rename(&new, &directory.join(name))?;
    sync(directory)
}

pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, StorageError> {
    match fs::read(path) {
        Ok(bytes) => {
            serde_json::from_slice(&bytes).map_err(|error| StorageError::damaged(path, error.to_string()))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StorageError::disk("read", path)(error)),
    }
}
