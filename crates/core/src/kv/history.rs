//! The changes that are remembered, in order, each with the row that it replaced.

use std::mem;
use std::ops::{AddAssign, SubAssign};
use std::sync::Arc;

use kuberaft_types::{Revision, RowRevision};

use super::codec::row_bytes;
use super::digest::digest_bytes;
use super::tree::{Keyed, Tree};
use super::{Row, StoreRules};

/// A change of a key, as a watcher sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    pub(super) row: Row,
    /// The key's row before, which may be a deletion.
    pub(super) replaced: Option<Row>,
}

/// What rows add to the state's size and digest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RowSum {
    /// What they take, encoded.
    pub(super) bytes: u64,
    /// The same, with a stub in place of each large value.
    pub(super) resident_bytes: u64,
    /// See [`Row::footprint`].
    pub(super) footprint: u64,
    /// See [`Row::key_footprint`]. It means something only for the newest rows of keys.
    pub(super) key_footprint: u64,
    /// What compression takes off `bytes`. It may differ among replicas, so apply decides nothing by it.
    pub(super) saved_bytes: u64,
    /// Sum of their digests.
    pub(super) digest: u64,
}

impl RowSum {
    pub(super) fn of(row: &Row) -> Self {
        let bytes = row_bytes(row);
        Self {
            bytes: bytes as u64,
            resident_bytes: super::quota::resident_bytes(row, bytes) as u64,
            footprint: row.footprint(),
            key_footprint: row.key_footprint(),
            saved_bytes: row.saved_bytes() as u64,
            digest: row.digest(),
        }
    }
}

impl AddAssign for RowSum {
    fn add_assign(&mut self, other: Self) {
        self.bytes = self.bytes.wrapping_add(other.bytes);
        self.resident_bytes = self.resident_bytes.wrapping_add(other.resident_bytes);
        self.footprint = self.footprint.wrapping_add(other.footprint);
        self.key_footprint = self.key_footprint.wrapping_add(other.key_footprint);
        self.saved_bytes = self.saved_bytes.wrapping_add(other.saved_bytes);
        self.digest = self.digest.wrapping_add(other.digest);
    }
}

impl SubAssign for RowSum {
    fn sub_assign(&mut self, other: Self) {
        self.bytes = self.bytes.wrapping_sub(other.bytes);
        self.resident_bytes = self.resident_bytes.wrapping_sub(other.resident_bytes);
        self.footprint = self.footprint.wrapping_sub(other.footprint);
        self.key_footprint = self.key_footprint.wrapping_sub(other.key_footprint);
        self.saved_bytes = self.saved_bytes.wrapping_sub(other.saved_bytes);
        self.digest = self.digest.wrapping_sub(other.digest);
    }
}

impl RowChange {
    /// What the key holds since the change.
    #[must_use]
    pub fn row(&self) -> &Row {
        &self.row
    }

    /// What the key held before the change; `None` if it was not there.
    #[must_use]
    pub fn previous(&self) -> Option<&Row> {
        self.replaced.as_ref().filter(|replaced| !replaced.is_deletion())
    }

    /// The row that has a value: the new one, or for a deletion the previous one. A response replaces a stub there.
    pub fn valued_row(&mut self) -> Option<&mut Row> {
        if self.row.is_deletion() { self.replaced.as_mut() } else { Some(&mut self.row) }
    }

    /// The rows that nobody needs once the change is forgotten: what the key held before, and a deletion.
    pub(super) fn sum(&self) -> RowSum {
        let mut sum = self.previous().map_or_default(RowSum::of);
        if self.row.is_deletion() {
            sum += RowSum::of(&self.row);
        }
        sum
    }
}

/// How many changes there are, and how many of them are deletions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ChangeCounts {
    pub(super) changes: u64,
    pub(super) deletions: u64,
}

impl ChangeCounts {
    fn and(self, change: &RowChange) -> Self {
        Self { changes: self.changes + 1, deletions: self.deletions + u64::from(change.row.is_deletion()) }
    }
}

/// Consecutive changes, so many that it costs little to copy or to skip them.
#[derive(Clone, Debug, Default)]
struct Chunk {
    /// Revision of the first one.
    first: RowRevision,
    changes: Vec<RowChange>,
    /// Of the changes.
    sum: RowSum,
    has_deletions: bool,
    /// What [`History::pushed`] was before the first one.
    pushed_before: ChangeCounts,
}

const CHANGES_MAX: usize = 32;

impl Chunk {
    /// Moves the first `count` changes to a chunk of their own.
    fn take_front(&mut self, count: usize) -> Self {
        let mut front = Self { changes: self.changes.drain(..count).collect(), ..*self };
        front.sum = RowSum::default();
        for change in &front.changes {
            front.sum += change.sum();
            self.pushed_before = self.pushed_before.and(change);
        }
        self.sum -= front.sum;
        self.first = self.changes.first().map_or(self.first, |change| change.row.revision());
        front
    }
}

/// A chunk in the tree. It repeats the chunk's first revision, so that a search touches only the chunk that it finds.
#[derive(Clone, Debug)]
struct FullChunk {
    first: RowRevision,
    chunk: Arc<Chunk>,
}

impl From<Arc<Chunk>> for FullChunk {
    fn from(chunk: Arc<Chunk>) -> Self {
        Self { first: chunk.first, chunk }
    }
}

impl Keyed for FullChunk {
    type Key = RowRevision;
    type OwnedKey = RowRevision;
    type Sum = RowSum;

    fn key(&self) -> &RowRevision {
        &self.first
    }

    fn owned_key(&self) -> RowRevision {
        self.first
    }

    fn sum(&self) -> RowSum {
        self.chunk.sum
    }
}

/// All changes from the compact revision on, and earlier ones whose memory is not free yet.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    full: Tree<FullChunk>,
    /// Where the next change goes.
    last: Arc<Chunk>,
    /// All changes since this replica loaded its state. Only differences are equal on all replicas.
    pushed: ChangeCounts,
    /// The first revision that is remembered.
    compacted: Revision,
    /// Sum of the earlier changes that are still here.
    forgotten: RowSum,
    /// The compact revision for which [`History::release_previous`] was last called.
    released: Revision,
    /// Some rows of each key that was changed often, by digest of the key and revision: where a search for an earlier row
    /// begins. Without them, it would pass all changes of the key since.
    landmarks: Tree<((u64, RowRevision), Row)>,
}

/// One of so many changes is a landmark.
const LANDMARK_EVERY: u64 = 64;
/// Most keys have changed only a few times, and finding a landmark costs as much as a step back.
const STEPS_BEFORE_LANDMARK: usize = 4;

/// Where a row is among the landmarks, if it is one. Its digest is as good as a random number.
fn landmark_of(row: &Row) -> Option<(u64, RowRevision)> {
    row.digest().is_multiple_of(LANDMARK_EVERY).then(|| (digest_bytes(0, row.key()), row.revision()))
}

/// The first change of a revision.
pub(super) fn first_of(main: Revision) -> RowRevision {
    RowRevision { main, sub: 0 }
}

impl History {
    pub(super) fn compact_revision(&self) -> Revision {
        self.compacted
    }

    /// Adds a change behind all others.
    pub(super) fn push(&mut self, change: RowChange) {
        if let Some(place) = landmark_of(&change.row) {
            self.landmarks.insert((place, change.row.clone()));
        }
        if self.last.changes.len() == CHANGES_MAX {
            self.full.insert(mem::take(&mut self.last).into());
        }
        let last = Arc::make_mut(&mut self.last);
        if last.changes.is_empty() {
            last.first = change.row.revision();
            last.pushed_before = self.pushed;
            last.changes.reserve_exact(CHANGES_MAX);
        }
        self.pushed = self.pushed.and(&change);
        last.sum += change.sum();
        last.has_deletions |= change.row.is_deletion();
        last.changes.push(change);
    }

    /// Bytes of the rows that only the changes need.
    pub(super) fn bytes(&self) -> u64 {
        self.sum().bytes
    }

    pub(super) fn sum(&self) -> RowSum {
        let mut sum = self.full.sum();
        sum += self.last.sum;
        sum -= self.forgotten;
        sum
    }

    /// Counts the remembered changes from a revision on.
    pub(super) fn count_from(&self, revision: Revision) -> ChangeCounts {
        let first = first_of(revision.max(self.compacted));
        let chunk = self.chunk_of(first);
        let earlier = chunk.changes.iter().take_while(|change| change.row.revision() < first);
        let ChangeCounts { changes, deletions } = earlier.fold(chunk.pushed_before, ChangeCounts::and);
        ChangeCounts { changes: self.pushed.changes - changes, deletions: self.pushed.deletions - deletions }
    }

    pub(super) fn sum_before(&self, revision: Revision) -> RowSum {
        let end = first_of(revision);
        let chunk = self.chunk_of(end);
        let mut sum = self.full.sum_before(&chunk.first);
        for change in chunk.changes.iter().take_while(|change| change.row.revision() < end) {
            sum += change.sum();
        }
        sum
    }

    /// The chunk that holds the change of this revision or, if there is none, begins before it or is the first.
    fn chunk_of(&self, revision: RowRevision) -> &Arc<Chunk> {
        if self.last.first <= revision {
            return &self.last;
        }
        self.full.last_through(&revision).or_else(|| self.full.first()).map_or(&self.last, |full| &full.chunk)
    }

    /// Forgets all changes before `revision`, at once; [`History::sweep`] frees their memory. Returns what they held.
    pub(super) fn compact(&mut self, revision: Revision) -> RowSum {
        let before = self.forgotten;
        self.forgotten = self.sum_before(revision);
        self.compacted = revision;
        let mut more = self.forgotten;
        more -= before;
        more
    }

    /// Returns only the changes from `revision` on, which may be compacted. Nothing since may be swept yet.
    ///
    /// It leaves out earlier ones that are not swept yet either, which it would keep in memory.
    pub(super) fn tail(&self, revision: Revision) -> Self {
        let first = self.chunk_of(first_of(revision));
        let full =
            if Arc::ptr_eq(first, &self.last) { Tree::default() } else { self.full.tail(&first.first) };
        let tail = Self { full, last: Arc::clone(&self.last), pushed: self.pushed, ..Self::default() };
        Self { compacted: revision, forgotten: tail.sum_before(revision), ..tail }
    }

    /// Whether [`History::release_previous`] has something to do.
    pub(super) fn holds_previous_values(&self) -> bool {
        if self.released == self.compacted {
            return false;
        }
        let second = self.iter_from(first_of(self.compacted)).nth(1);
        second.is_some_and(|change| change.row.mod_revision() == self.compacted)
    }

    /// Forgets what the keys held before the compact revision changed them, if it changed several. Returns those rows' sum.
    pub(super) fn release_previous_values(&mut self) -> RowSum {
        let (revision, holds_previous) = (self.compacted, self.holds_previous_values());
        self.released = revision;
        let mut released = RowSum::default();
        if !holds_previous {
            return released;
        }
        let mut release = |chunk: &mut Arc<Chunk>| {
            let chunk = Arc::make_mut(chunk);
            for change in chunk.changes.iter_mut().filter(|change| change.row.mod_revision() == revision) {
                // A row of the same revision is a change itself, and stays.
                let is_compacted = |row: &mut Row| !row.is_deletion() && row.mod_revision() < revision;
                if let Some(previous) = change.replaced.take_if(is_compacted) {
                    chunk.sum -= RowSum::of(&previous);
                    released += RowSum::of(&previous);
                }
            }
        };
        let firsts = self.full.iter_from(&self.chunk_of(first_of(revision)).first).map(|chunk| chunk.first);
        let firsts: Vec<RowRevision> = firsts.take_while(|first| first.main <= revision).collect();
        for first in &firsts {
            self.full.update(first, |full| release(&mut full.chunk));
        }
        if self.last.first.main <= revision {
            release(&mut self.last);
        }
        released
    }

    /// The first chunk, if all of its changes are forgotten.
    fn forgotten_chunk(&self, rules: StoreRules) -> Option<RowRevision> {
        let mut chunks = self.full.iter().take(2);
        let first = chunks.next()?.first;
        // The chunk that follows begins at or below the compact revision.
        rules
            .may_drop_before(chunks.next().map_or(self.last.first, |full| full.first), self.compacted)
            .then_some(first)
    }

    /// Whether the memory of all forgotten changes is free.
    pub(super) fn is_swept(&self, rules: StoreRules) -> bool {
        self.forgotten_chunk(rules).is_none() && self.forgotten_in_front() == 0
    }

    /// How many changes of the first chunk are forgotten.
    fn forgotten_in_front(&self) -> usize {
        let chunk = self.full.first().map_or(&self.last, |full| &full.chunk);
        if chunk.first.main >= self.compacted {
            return 0;
        }
        chunk.changes.partition_point(|change| change.row.mod_revision() < self.compacted)
    }

    /// Frees the memory of some forgotten changes, and calls `forget` with the deletions among them. False if there are no
    /// more.
    pub(super) fn sweep(&mut self, rules: StoreRules, forget: impl FnMut(&Row)) -> bool {
        let whole = self.forgotten_chunk(rules).and_then(|first| Some(self.full.remove(&first)?.chunk));
        let Some(chunk) = whole.or_else(|| self.split_front().map(Arc::new)) else { return false };
        self.forgotten -= chunk.sum;
        for place in chunk.changes.iter().filter_map(|change| landmark_of(&change.row)) {
            self.landmarks.remove(&place);
        }
        if chunk.has_deletions {
            chunk.changes.iter().map(RowChange::row).filter(|row| row.is_deletion()).for_each(forget);
        }
        true
    }

    /// Takes the forgotten changes out of the first chunk. They are few, but each may hold two large values.
    fn split_front(&mut self) -> Option<Chunk> {
        let count = Some(self.forgotten_in_front()).filter(|count| *count > 0)?;
        let Some(first) = self.full.first().map(|chunk| chunk.first) else {
            return Some(Arc::make_mut(&mut self.last).take_front(count));
        };
        let mut chunk = self.full.remove(&first)?.chunk;
        let front = Arc::make_mut(&mut chunk).take_front(count);
        if !chunk.changes.is_empty() {
            self.full.insert(chunk.into());
        }
        Some(front)
    }

    /// The row that the key of `newest` had at a revision, which must be remembered: `newest` itself, or one of those
    /// before it.
    pub(super) fn row_at<'a>(&'a self, newest: &'a Row, at: Revision) -> Option<&'a Row> {
        let mut row = newest;
        for step in 0.. {
            if row.mod_revision() <= at {
                break;
            }
            let landmark =
                if step == STEPS_BEFORE_LANDMARK { self.landmark_after(row.key(), at) } else { None };
            row =
                self.before(landmark.filter(|landmark| landmark.revision() < row.revision()).unwrap_or(row))?;
        }
        Some(row)
    }

    /// The first landmark of a key above a revision.
    fn landmark_after(&self, key: &[u8], revision: Revision) -> Option<&Row> {
        let place = (digest_bytes(0, key), first_of(revision.next()));
        self.landmarks.first_from(&place).map(|(_, row)| row).filter(|row| row.key() == key)
    }

    /// What the key of a row had before it, if that is remembered.
    pub(super) fn before(&self, row: &Row) -> Option<&Row> {
        self.change_of(row)?.replaced.as_ref()
    }

    /// The change that made a row, if it is remembered.
    pub(super) fn change_of(&self, row: &Row) -> Option<&RowChange> {
        let revision = row.revision();
        let changes = &self.chunk_of(revision).changes;
        // Comparing pointers touches no other row. Only a copy of the row needs a search.
        changes.iter().find(|change| change.row.is_same(row)).or_else(|| {
            changes
                .binary_search_by_key(&revision, |change| change.row.revision())
                .ok()
                .map(|at| &changes[at])
        })
    }

    /// The remembered changes before one, the latest first.
    pub(super) fn iter_before(&self, end: RowRevision) -> impl Iterator<Item = &RowChange> {
        let chunks = std::iter::once(&self.last)
            .chain(self.full.iter_before(Some(&end), |_| true).map(|full| &full.chunk));
        let changes =
            chunks.filter(move |chunk| chunk.first < end).flat_map(|chunk| chunk.changes.iter().rev());
        changes
            .skip_while(move |change| change.row.revision() >= end)
            .take_while(|change| change.row.mod_revision() >= self.compacted)
    }

    /// The remembered changes from one on.
    pub(super) fn iter_from(&self, revision: RowRevision) -> impl Iterator<Item = &RowChange> {
        let revision = revision.max(first_of(self.compacted));
        let chunks =
            self.full.iter_from(&self.chunk_of(revision).first).map(|full| &full.chunk).chain([&self.last]);
        let changes = chunks.flat_map(|chunk| &chunk.changes);
        changes.skip_while(move |change| change.row.revision() < revision)
    }
}

#[cfg(test)]
impl History {
    /// How many changes take memory.
    pub(super) fn kept(&self) -> usize {
        self.full.iter().map(|full| full.chunk.changes.len()).sum::<usize>() + self.last.changes.len()
    }
}

#[cfg(test)]
mod tests;
