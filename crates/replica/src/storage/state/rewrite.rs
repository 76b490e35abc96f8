//! Rewriting the state: the live records, then what was committed meanwhile.
//!
//! The new generation takes over the value files, so only stubs and small rows are copied.

use kuberaft_core::kv::StateRecord;

use super::generation::Generation;
use super::sled_state::SledStagingArea;
use super::values::{BlockItem, RowStub, large_row};
use super::{LiveState, StagingArea};
use crate::storage::StorageError;

/// What one piece writes: some milliseconds, which is how long writes and checkpoints may be held up.
const PIECE_BYTES: u64 = 128 << 10;
/// A stub costs the checksum of its value, which takes as long as writing this fraction of it to sled.
const CHECKSUM_FRACTION: u64 = 128;

/// A rewrite under way.
pub(super) struct Rewrite {
    pub(super) staging: SledStagingArea,
    /// `None` once all are written.
    live: Option<LiveState>,
    /// The first block of the current generation that holds what was committed since.
    next_block: u64,
}

impl Rewrite {
    /// `live` is the state before block `next_block` of `current`.
    pub(super) fn new(staging: SledStagingArea, live: LiveState, next_block: u64) -> Self {
        Self { staging, live: Some(live), next_block }
    }

    /// Returns the bytes that were written so far.
    pub(super) fn written_bytes(&self) -> u64 {
        self.staging.written().bytes
    }

    fn effort(&self) -> u64 {
        let written = self.staging.written();
        written.bytes + written.value_bytes / CHECKSUM_FRACTION
    }

    fn write_live(&mut self, record: StateRecord, current: &Generation) -> Result<(), StorageError> {
        // A large value from before the first file is in a block of format 5, and stays in a block.
        let first = current.values.files.first_revision();
        let is_filed = |row: &&kuberaft_core::kv::Row| first.is_some_and(|first| row.revision() >= first);
        let stub = large_row(&record).filter(is_filed).map(RowStub::by_revision);
        self.staging.write_stored(&stub.map_or(BlockItem::Whole(record), BlockItem::Stub))
    }

    /// Writes the next piece. False if the new generation durably holds all that `current` has committed, which are the
    /// blocks below `end`.
    pub(super) fn write_piece(&mut self, current: &Generation, end: u64) -> Result<bool, StorageError> {
        let before = self.effort();
        while let Some(live) = &mut self.live {
            match live.next() {
                Some(record) => self.write_live(record, current)?,
                None => self.live = None,
            }
            if self.effort() - before >= PIECE_BYTES {
                self.staging.flush()?;
                return Ok(true);
            }
        }
        while self.next_block < end && self.effort() - before < PIECE_BYTES {
            let items;
            (items, self.next_block) = current.read(self.next_block, PIECE_BYTES)?;
            items.iter().try_for_each(|item| self.staging.write_stored(item))?;
        }
        let has_more = self.next_block < end;
        if has_more { self.staging.flush() } else { self.staging.seal() }.map(|()| has_more)
    }
}
