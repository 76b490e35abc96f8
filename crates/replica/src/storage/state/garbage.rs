//! Decides when dead records are worth removing.
//!
//! The store knows what is live in all, but not how that divides between value files and sled's blocks. A *survey* of the live
//! records finds out, which takes time in proportion to their number. Between surveys, the last result serves as an estimate. An
//! error on one side makes the other side look dead, so it leads to the next survey.

use kuberaft_core::kv::{Row, StateRecord, StoredBytes};
use kuberaft_types::RowRevision;

use super::LiveState;
use super::value_files::CollectionGoal;
use super::values::RowStub;

/// Bytes in value files, and bytes of records in sled's blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateBytes {
    /// In value files.
    pub values: u64,
    /// In blocks.
    pub blocks: u64,
}

/// The floor of a collection is this part of a value file.
pub(super) const FLOORS_PER_FILE: u64 = 8;

/// What is stored and what is live, and what follows from that.
#[derive(Clone, Copy, Debug)]
pub struct Garbage {
    /// Live or not.
    pub stored: StateBytes,
    /// Exact after a survey, and otherwise see [`Garbage::estimate_live`].
    pub live: StateBytes,
    /// Less dead bytes than this are not worth any work.
    pub floor: StateBytes,
    /// The disk is short of space, which is worth more copying.
    pub is_short: bool,
}

impl Garbage {
    /// Divides `live_bytes`, given what the last survey found in blocks.
    #[must_use]
    pub fn estimate_live(stored: StateBytes, live_bytes: u64, surveyed_blocks: u64) -> StateBytes {
        let blocks =
            surveyed_blocks.min(stored.blocks).clamp(live_bytes.saturating_sub(stored.values), live_bytes);
        StateBytes { values: live_bytes - blocks, blocks }
    }

    /// Returns the dead bytes of values that a roomy disk keeps on top of their share: up to one file. A state of a few files would
    /// otherwise have to copy ones that are still nearly full. One that fits a single file is cheap to copy anyway.
    fn slack_bytes(self) -> u64 {
        let file_bytes = self.floor.values * FLOORS_PER_FILE;
        if self.is_short { 0 } else { self.live.values.saturating_sub(file_bytes).min(file_bytes) }
    }

    /// Whether value files are to be collected: from 1.4 times the live bytes on, which leaves a margin to the promised 1.6.
    #[must_use]
    pub fn needs_collection(self) -> bool {
        let allowed = if self.is_short {
            (self.live.values / 8).max(self.floor.values / 4)
        } else {
            (self.live.values / 5 * 2).max(self.floor.values)
        };
        self.stored.values > self.live.values + allowed + self.slack_bytes()
    }

    /// Returns the goal of a collection. One that is not needed only drops empty files and merges small ones.
    #[must_use]
    pub fn goal(self, file_bytes_max: u64) -> CollectionGoal {
        // The lower the goal, the fuller the files that have to be copied for it.
        let fraction = if self.is_short { 16 } else { 4 };
        let dead_bytes_max =
            if self.needs_collection() { self.live.values / fraction + self.slack_bytes() } else { u64::MAX };
        CollectionGoal { dead_bytes_max, file_bytes_max }
    }

    /// Whether sled's blocks are to be rewritten. That copies all of them, so it waits for more garbage than a collection.
    #[must_use]
    pub fn needs_rewrite(self) -> bool {
        let allowed = if self.is_short {
            (self.live.blocks / 8).max(self.floor.blocks / 4)
        } else {
            self.live.blocks.max(self.floor.blocks)
        };
        self.stored.blocks > self.live.blocks + allowed
    }
}

/// The live records of one checkpoint.
pub struct Survey {
    /// A row takes a fifth of a record's memory, and nearly all records are rows.
    rows: Vec<Row>,
    /// Each with the number of rows before it.
    others: Vec<(usize, StateRecord)>,
}

impl Survey {
    /// Takes the records, in their order.
    #[must_use]
    pub fn new(live: impl Iterator<Item = StateRecord>) -> Self {
        let (mut rows, mut others) = (Vec::new(), Vec::new());
        for record in live {
            match record {
                StateRecord::Row(row) => rows.push(row),
                other => others.push((rows.len(), other)),
            }
        }
        Self { rows, others }
    }

    /// Returns the rows from revision `from` on whose values have at least `bytes_min`.
    #[must_use]
    pub fn large_rows(&self, bytes_min: usize, from: RowRevision) -> Vec<&Row> {
        let rows = &self.rows[self.rows.partition_point(|row| row.revision() < from)..];
        rows.iter().filter(|row| row.value_len() >= bytes_min).collect()
    }

    /// Returns what the records take, if the values of `large` are in files.
    #[must_use]
    pub fn bytes(&self, large: &[&Row]) -> StateBytes {
        let values: usize = large.iter().map(|row| row.value_len()).sum();
        let StoredBytes(stored) = large.iter().map(|row| row.stored_len()).sum();
        let rows = self.rows.iter().map(|row| StateRecord::Row(row.clone()).size_bytes());
        let records: usize = rows.chain(self.others.iter().map(|(_, record)| record.size_bytes())).sum();
        let compressed = large.iter().filter(|row| row.is_compressed()).count();
        let stubs = large.len() * (RowStub::HEAD_BYTES + size_of::<u64>()) + compressed * size_of::<u32>();
        StateBytes { values: stored, blocks: (records - values + stubs) as u64 }
    }

    /// Hands the records out again.
    pub fn into_records(self) -> LiveState {
        let mut rows = self.rows.into_iter().enumerate().peekable();
        let mut others = self.others.into_iter().peekable();
        Box::new(std::iter::from_fn(move || {
            let next_row = rows.peek().map_or(usize::MAX, |(at, _)| *at);
            let other = others.next_if(|(rows_before, _)| *rows_before <= next_row);
            other.map(|(_, record)| record).or_else(|| rows.next().map(|(_, row)| StateRecord::Row(row)))
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn garbage(stored: (u64, u64), live_bytes: u64, surveyed_blocks: u64, is_short: bool) -> (bool, bool) {
        let stored = StateBytes { values: stored.0, blocks: stored.1 };
        let live = Garbage::estimate_live(stored, live_bytes, surveyed_blocks);
        let garbage = Garbage { stored, live, floor: StateBytes { values: 8, blocks: 16 }, is_short };
        (garbage.needs_collection(), garbage.needs_rewrite())
    }

    #[test]
    fn each_side_is_due_by_its_own_garbage_and_sooner_on_a_short_disk() {
        assert_eq!(garbage((1464, 100), 1100, 100, false), (false, false));
        assert_eq!(garbage((1465, 100), 1100, 100, false), (true, false));
        assert_eq!(garbage((1000, 201), 1100, 100, false), (false, true));
        assert_eq!(garbage((1126, 113), 1100, 100, true), (true, true));
        assert_eq!(garbage((8, 16), 0, 0, false), (false, false));
    }

    #[test]
    fn a_state_that_only_grows_needs_no_survey() {
        assert_eq!(garbage((1000, 0), 1000, 0, true), (false, false));
        assert_eq!(garbage((1000, 5000), 6000, 0, true), (false, false));
    }

    #[test]
    fn a_wrong_estimate_does_not_hide_garbage() {
        // All small rows were deleted since the last survey, or all large ones.
        assert_ne!(garbage((1000, 1000), 1000, 1000, false), (false, false));
        assert_ne!(garbage((1000, 1000), 1000, 0, false), (false, false));
    }
}
