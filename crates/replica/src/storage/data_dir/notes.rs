//! The file `data/notes`: what a member has learned from bulletins. It is no part of the format, because every version
//! runs without it, and one that does not know it leaves it alone.

use std::path::Path;

use kuberaft_core::internal::Notes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::overtaken::{read, write};
use crate::storage::StorageError;

const NOTES: &str = "notes";

#[derive(Serialize, Deserialize)]
struct StoredNotes {
    crc: u32,
    /// Untyped, because the checksum also covers the fields of later versions.
    notes: Value,
}

/// Returns the notes in `root`, or empty ones if they are missing or unreadable.
#[must_use]
pub fn recorded_notes(root: &Path) -> Notes {
    let Some(stored) = read::<StoredNotes>(&root.join("data").join(NOTES)).transpose() else {
        return Notes::default();
    };
    // With a wrong digit in its time, a cluster of one would finalize an upgrade at once.
    let intact = stored.ok().filter(|stored| stored.crc == checksum(&stored.notes));
    intact.and_then(|stored| serde_json::from_value(stored.notes).ok()).unwrap_or_else(|| {
        tracing::warn!(
            "ignoring the file data/{NOTES}, which is damaged or unreadable; it will be written anew"
        );
        Notes::default()
    })
}

/// Replaces the notes in `root`, durably.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn record_notes(root: &Path, notes: &Notes) -> Result<(), StorageError> {
    let notes = serde_json::json!(notes);
    write(&root.join("data"), NOTES, &StoredNotes { crc: checksum(&notes), notes })
}

fn checksum(notes: &Value) -> u32 {
    crc32c::crc32c(notes.to_string().as_bytes())
}
