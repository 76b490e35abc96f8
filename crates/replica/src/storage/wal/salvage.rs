//! Restarts a damaged log behind the checkpoint, if nothing that was promised lies in the damage.
//!
//! Each record's head has the term and the vote, and a checksum that ties it to its place. So the chain can be picked up behind any
//! damage. What follows the last break is complete, and suffices if it has the hard state and every entry after the checkpoint.

use std::collections::BTreeMap;
use std::path::Path;

use kuberaft_raft::{Entry, HardState};
use kuberaft_types::{LogIndex, LogTime, Term};

use super::format::{
    self, ALIGNMENT, HEADER_BLOCK_BYTES, ParsedRecord, RecordContent, RecordHeader, SegmentHeader,
};
use super::{Options, Owner, newest, segment};
use crate::storage::files::{File, Files};
use crate::storage::{Checkpoint, StorageError};

/// What the log says since the last break in its chain.
#[derive(Default)]
struct IntactEnd {
    /// The number of the next record, and the checksum that it must name.
    chain: Option<(u64, u32)>,
    hard_state: HardState,
    commit_index: LogIndex,
    time: LogTime,
    last: Option<LogIndex>,
    /// Of the checkpoint's last entry.
    covered_term: Option<Term>,
    /// The readable entries after the checkpoint.
    tail: BTreeMap<LogIndex, Entry>,
}

impl IntactEnd {
    fn read_segment(&mut self, content: &[u8], (header, salt): (SegmentHeader, u32), covered: LogIndex) {
        if header.begins_anew || self.chain != Some((header.record, header.previous)) {
            *self = Self::default();
        }
        self.chain = Some((header.record, salt));
        self.hard_state = header.hard_state;
        self.commit_index = self.commit_index.max(header.commit_index);
        self.time = self.time.max(header.time);
        self.last = Some(header.before.index);
        if header.before.index == covered {
            self.covered_term = Some(header.before.term);
        }
        let mut at = HEADER_BLOCK_BYTES;
        while let Some(rest) = content.get(at..) {
            let found = format::find_record(rest, at as u64, salt);
            let next = || {
                format::any_record_behind(content, at + ALIGNMENT, salt)
                    .and_then(|at| usize::try_from(at).ok())
            };
            // As at any start, an unfinished last write was never acknowledged.
            if matches!(found, ParsedRecord::Nothing | ParsedRecord::Torn)
                && !format::is_cut(rest, at as u64)
                && next().is_none()
            {
                return;
            }
            let head = format::record_head(rest, at as u64, salt);
            let Some((head, crc)) =
                head.filter(|(head, _)| (1..=rest.len()).contains(&(head.bytes as usize)))
            else {
                at = next().unwrap_or(usize::MAX);
                continue;
            };
            self.take_head(&head, crc, covered);
            if let ParsedRecord::Record(record) = found {
                for entry in record.entries().flatten() {
                    self.time = self.time.max(entry.time);
                    if entry.position.index == covered {
                        self.covered_term = Some(entry.position.term);
                    } else if entry.position.index > covered {
                        self.tail.extend(entry.to_entry().map(|entry| (entry.index, entry)));
                    }
                }
            }
            at = (at + head.bytes as usize).next_multiple_of(ALIGNMENT);
        }
        // The segment has no proper end, so any number of records may be missing.
        *self = Self::default();
    }

    fn take_head(&mut self, head: &RecordHeader, crc: u32, covered: LogIndex) {
        if self.chain != Some((head.number, head.previous)) {
            *self = Self::default();
        }
        self.chain = Some((head.number + 1, crc));
        self.hard_state = head.hard_state;
        self.commit_index = self.commit_index.max(head.commit_index);
        if let Some(from) = head.truncate_from {
            self.tail.split_off(&from);
            self.last = Some(from.prev());
            self.covered_term.take_if(|_| from <= covered);
        }
        if head.entries > 0 {
            self.last = Some(LogIndex(head.first.0 + u64::from(head.entries) - 1));
        }
    }

    fn completes(&self, checkpoint: &Checkpoint) -> bool {
        let covered = checkpoint.applied;
        // Behind a snapshot, the log may still be the one that the snapshot replaces.
        let is_same_log = self.covered_term.map_or(!checkpoint.installed, |term| term == covered.term);
        is_same_log && self.last == Some(LogIndex(covered.index.0 + self.tail.len() as u64))
    }
}

fn read<F: Files>(files: &F, path: &Path, bytes_max: u64) -> Result<Vec<u8>, StorageError> {
    let content = files.open_read_only(path).and_then(|file| {
        let mut content =
            vec![0; usize::try_from(file.size_bytes()?.min(bytes_max)).map_err(std::io::Error::other)?];
        file.read_at(&mut content, 0).map(|()| content)
    });
    content.map_err(StorageError::disk("read", path))
}

/// Returns whose log is in `directory`, by the newest header that is intact.
pub(in crate::storage) fn any_owner<F: Files>(files: &F, directory: &Path) -> Option<Owner> {
    segment::sequences(&files.list(directory).ok()?).into_iter().rev().find_map(|sequence| {
        let block = read(files, &directory.join(segment::name(sequence)), HEADER_BLOCK_BYTES as u64).ok()?;
        Some(SegmentHeader::decode(&block).ok()?.0.owner)
    })
}

/// Restarts the log in `directory` behind `checkpoint`, whose state must have been verified. One rename does that, and the next
/// opening removes the old segments. Returns false, and changes nothing, if a vote or a later entry may be lost.
///
/// # Errors
/// [`StorageError::Disk`].
pub fn salvage_log<F: Files>(
    files: &F,
    directory: &Path,
    (owner, options): (Owner, Options),
    checkpoint: &Checkpoint,
) -> Result<bool, StorageError> {
    let names = files.list(directory).map_err(StorageError::disk("list", directory))?;
    let (mut end, mut last) = (IntactEnd::default(), 0);
    for sequence in segment::sequences(&names) {
        let content = read(files, &directory.join(segment::name(sequence)), u64::MAX)?;
        match SegmentHeader::decode(&content) {
            Ok(header) if header.0.owner == owner && header.0.sequence == sequence => {
                end.read_segment(&content, header, checkpoint.applied.index);
            }
            _ => end = IntactEnd::default(),
        }
        last = sequence;
    }
    let is_whole = end.completes(checkpoint) && newest::check(directory, &names, last).is_ok();
    let IntactEnd { chain, hard_state, commit_index, time, tail, .. } = end;
    let entries: Vec<Entry> = tail.into_values().collect();
    let (true, Some((number, previous)), Some(bytes)) = (is_whole, chain, format::record_bytes_max(&entries))
    else {
        return Ok(false);
    };
    let header = SegmentHeader {
        owner,
        sequence: last + 1,
        record: number,
        begins_anew: true,
        before: checkpoint.applied,
        time: time.max(checkpoint.time),
        hard_state,
        commit_index,
        previous,
    };
    let small = u64::from(options.segment_bytes).min(super::SMALL_SEGMENT_BYTES);
    let new = segment::start(files, directory, &header, small.max(segment::RECORDS_BEGIN + bytes as u64))?;
    let content = RecordContent {
        number,
        hard_state,
        commit_index,
        truncate_from: None,
        entries: &entries,
        previous: new.salt,
    };
    let mut record = Vec::new();
    format::encode_record(&content, segment::RECORDS_BEGIN, new.salt, &mut record);
    let written = new.file.write_at(&record, segment::RECORDS_BEGIN).and_then(|()| new.file.sync_data());
    written.map_err(StorageError::disk("write", &new.path))?;
    segment::publish(files, directory, &new).map(|()| true)
}
