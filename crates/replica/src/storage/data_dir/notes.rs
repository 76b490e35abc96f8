//! The files `data/notes` (from bulletins), `data/repairs` and `data/scrub`. They are no part of the format, because every version
//! runs without them, and one that does not know them leaves them alone.

use std::path::Path;

use kuberaft_core::bulletin::Notes;
use kuberaft_core::health::RepairRecord;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::overtaken::{read, write};
use crate::storage::StorageError;

const NOTES: &str = "notes";
pub(super) const REPAIRS: &str = "repairs";
const SCRUB: &str = "scrub";

#[derive(Serialize, Deserialize)]
struct StoredNotes {
    crc: u32,
    /// Untyped, because the checksum also covers the fields of later versions.
    notes: Value,
}

/// Returns the notes in `root`, or empty ones if they are missing or unreadable.
#[must_use]
pub fn recorded_notes(root: &Path) -> Notes {
    read_note(&root.join("data"), NOTES)
}

/// As [`recorded_notes`], for the record of repairs.
#[must_use]
pub fn recorded_repairs(root: &Path) -> RepairRecord {
    read_note(&root.join("data"), REPAIRS)
}

fn read_note<T: DeserializeOwned + Default>(data: &Path, name: &str) -> T {
    let Some(stored) = read::<StoredNotes>(&data.join(name)).transpose() else {
        return T::default();
    };
    // With a wrong digit in its time, a cluster of one would finalize an upgrade at once.
    let intact = stored.ok().filter(|stored| stored.crc == checksum(&stored.notes));
    intact.and_then(|stored| serde_json::from_value(stored.notes).ok()).unwrap_or_else(|| {
        tracing::warn!(
            "ignoring the file data/{name}, which is damaged or unreadable; it will be written anew"
        );
        T::default()
    })
}

/// Replaces the notes in `root`, durably.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn record_notes(root: &Path, notes: &Notes) -> Result<(), StorageError> {
    write_note(&root.join("data"), NOTES, notes)
}

/// As [`record_notes`], for the record of repairs.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn record_repairs(root: &Path, record: &RepairRecord) -> Result<(), StorageError> {
    write_note(&root.join("data"), REPAIRS, record)
}

pub(super) fn write_note(data: &Path, name: &str, note: &impl Serialize) -> Result<(), StorageError> {
    let notes = serde_json::json!(note);
    write(data, name, &StoredNotes { crc: checksum(&notes), notes })
}

/// How far the scrub is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubPlace {
    /// The Unix time in milliseconds at which the latest pass began, or the wait for the first one.
    pub began_ms: u64,
    /// The same for the end of the last pass that left no damage in the log.
    pub clean_ms: u64,
    /// During a pass: the number of a part, and a segment or a revision in it.
    pub next: Option<(usize, u64)>,
}

impl ScrubPlace {
    /// Returns the one that is recorded in the directory `data`, or the default.
    #[must_use]
    pub fn read(data: &Path) -> Self {
        read_note(data, SCRUB)
    }

    /// Records it there. After a failure, a restart repeats some of the work.
    pub fn write(&self, data: &Path) {
        if let Err(error) = write_note(data, SCRUB, self) {
            tracing::debug!(%error, "cannot record the place of the scrub");
        }
    }
}

fn checksum(notes: &Value) -> u32 {
    crc32c::crc32c(notes.to_string().as_bytes())
}
