//! The file `data/notes`: what a member has learned from bulletins. It is no part of the format, because every version
//! runs without it, and one that does not know it leaves it alone.

use std::path::Path;

use kuberaft_core::internal::Notes;

use super::overtaken::{read, write};
use crate::storage::StorageError;

const NOTES: &str = "notes";

/// Returns the notes in `root`, or empty ones if they are missing or unreadable.
#[must_use]
pub fn recorded_notes(root: &Path) -> Notes {
    let notes = read(&root.join("data").join(NOTES)).unwrap_or_else(|_| {
        tracing::warn!("cannot read the file data/{NOTES}; taking its content from the other members");
        None
    });
    notes.unwrap_or_default()
}

/// Replaces the notes in `root`, durably.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn record_notes(root: &Path, notes: &Notes) -> Result<(), StorageError> {
    write(&root.join("data"), NOTES, notes)
}
