//! Looks at a log without changing it: for tools.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use kuberaft_raft::{Entry, HardState};
use kuberaft_types::{LogIndex, LogPosition};

use super::format::{DecodeHeader, SegmentHeader, WalRecord};
use super::scan::{ScannedRecord, scan_with};
use super::{Owner, RecoveredLog};
use crate::storage::StorageError;
use crate::storage::files::Files;

/// A log as a whole.
#[derive(Clone, Debug)]
pub struct Inspected {
    /// Whose it is.
    pub owner: Owner,
    /// Number of segments.
    pub segments: usize,
    /// Number of records.
    pub records: u64,
    /// What a node would find in it. A torn tail is reported and left as it is.
    pub recovered: RecoveredLog,
}

/// One record: what one flush made durable.
#[derive(Clone, Debug)]
pub struct LogRecord {
    /// Its segment.
    pub path: PathBuf,
    /// Where it begins there.
    pub offset: u64,
    /// Rises by one through all segments.
    pub number: u64,
    /// Its length in bytes.
    pub bytes: u32,
    /// Term and vote.
    pub hard_state: HardState,
    /// Commit index as known when it was written.
    pub commit_index: LogIndex,
    /// Entries from here on were dropped.
    pub truncate_from: Option<LogIndex>,
    /// Then these were added.
    pub entries: Vec<StoredEntry>,
}

/// An entry as it is stored; `Payload::from_parts` makes sense of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    /// Index and term.
    pub position: LogPosition,
    /// The payload's kind: see [`kuberaft_raft::EntryKind`].
    pub kind: u8,
    /// The payload's content.
    pub data: Bytes,
}

/// Reads the log in `directory` and calls `see` with every record in order. `owner`, if given, is whose it must be.
///
/// # Errors
/// As [`super::Wal::open`]; the records before damage have been seen.
pub fn inspect<F: Files>(
    files: &F,
    directory: &Path,
    owner: Option<Owner>,
    see: &mut dyn FnMut(&LogRecord),
) -> Result<Inspected, StorageError> {
    inspect_with(files, directory, owner, SegmentHeader::decode, see)
}

/// As [`inspect`], for a log whose segment headers `decode` reads.
pub(in crate::storage) fn inspect_with<F: Files>(
    files: &F,
    directory: &Path,
    owner: Option<Owner>,
    decode: DecodeHeader,
    see: &mut dyn FnMut(&LogRecord),
) -> Result<Inspected, StorageError> {
    read(files, directory, owner, decode, &mut |seen| see(&LogRecord::from_seen(seen)))
}

/// As [`inspect_with`]; returns the entries that the log holds behind the index `after`.
pub(in crate::storage) fn read_entries<F: Files>(
    files: &F,
    directory: &Path,
    owner: Option<Owner>,
    decode: DecodeHeader,
    after: LogIndex,
) -> Result<(Inspected, Vec<Entry>), StorageError> {
    let mut entries = Vec::new();
    let inspected = read(files, directory, owner, decode, &mut |seen| {
        if let Some(from) = seen.record.header.truncate_from {
            entries.truncate(entries.partition_point(|(index, _)| *index < from));
        }
        let views = seen.record.entries().flatten().filter(|view| view.position.index > after);
        entries.extend(views.map(|view| (view.position.index, view.to_entry())));
    })?;
    let checked = entries.into_iter().map(|(index, entry)| {
        entry.map_err(|error| StorageError::damaged(directory, format!("entry {index}: {error}")))
    });
    Ok((inspected, checked.collect::<Result<_, _>>()?))
}

fn read<F: Files>(
    files: &F,
    directory: &Path,
    owner: Option<Owner>,
    decode: DecodeHeader,
    see: &mut dyn FnMut(&ScannedRecord<'_>),
) -> Result<Inspected, StorageError> {
    let mut records = 0;
    let scan = scan_with(files, directory, owner, decode, &mut |seen| {
        records += 1;
        see(seen);
    })?;
    Ok(Inspected { owner: scan.owner, segments: scan.segments.len(), records, recovered: scan.recovered() })
}

impl LogRecord {
    fn from_seen(seen: &ScannedRecord<'_>) -> Self {
        let header = seen.record.header;
        Self {
            path: seen.path.to_owned(),
            offset: seen.offset,
            number: header.number,
            bytes: header.bytes,
            hard_state: header.hard_state,
            commit_index: header.commit_index,
            truncate_from: header.truncate_from,
            entries: entries(seen.record),
        }
    }
}

fn entries(record: &WalRecord) -> Vec<StoredEntry> {
    let views = record.entries().flatten();
    views
        .map(|view| StoredEntry {
            position: view.position,
            kind: view.kind,
            data: Bytes::copy_from_slice(view.data),
        })
        .collect()
}
