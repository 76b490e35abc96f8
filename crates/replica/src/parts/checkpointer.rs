//! Checkpoints: what was applied goes to the state store, behind the log, so that a start need not replay all of it. When
//! much of what is stored is dead, the store reclaims it, in pieces between checkpoints. This module calls all of that a rewrite.
//!
//! [`Self::work_on`] does one thing at a time, so that the state store is free in between for a snapshot to be
//! installed.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kuberaft_core::kv::{ExpandedBytes, StateRecord, StoredBytes, View};
use kuberaft_types::{Instant, LeaseId, LogPosition};

use crate::storage::state::{CheckpointStore, DiskPressure};
use crate::storage::{Checkpoint, StorageError, pause_after};

/// Most changes of one checkpoint. Further ones stay in the queue.
const RECORDS_MAX: usize = 65_536;
/// The same in bytes.
const RECORDS_BYTES_MAX: ExpandedBytes = ExpandedBytes(16 << 20);
/// The same while the disk has no room for them.
const WAITING_BYTES_MAX: ExpandedBytes = ExpandedBytes(4 * RECORDS_BYTES_MAX.0);
/// Between two checkpoints a rewrite writes at least one piece, and one more for each so many bytes of the first one:
/// four times as fast as the state grows, so that it ends while writes come without a pause, and history stays in
/// proportion to what is alive.
const BYTES_PER_PIECE: u64 = 32 << 10;
/// What a usual piece writes.
const PIECE_BYTES: u64 = 4 * BYTES_PER_PIECE;
/// Between two pieces, at most, unless the disk is slow. A rewrite is not urgent, and every write waits for the disk that it uses: a node that
/// wrote its pieces without a pause made the p99 of writes ten times as long.
const PIECE_EVERY: Duration = Duration::from_millis(50);
/// The same while no write would be delayed, or while writes are about to be rejected for lack of the space.
const PIECE_EVERY_MIN: Duration = Duration::from_millis(1);
/// Between two polls of the log's progress, while urgent changes wait for it.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What one batch changed, and what a checkpoint after it covers.
pub struct BatchChanges {
    /// In the order of the log.
    pub records: Vec<StateRecord>,
    /// The state after the batch.
    pub checkpoint: Checkpoint,
    /// The state was replaced by a snapshot, which is stored already: what changed before is of no use.
    pub installed: bool,
    /// What the state's records take now, encoded.
    pub live_bytes: StoredBytes,
    /// The state after the batch, if the checkpointer wanted it.
    pub view: Option<View>,
}

impl BatchChanges {
    /// Of keys, values and the like.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.records.iter().map(StateRecord::size_bytes).sum()
    }

    /// Returns whether the checkpointer must not sleep on them.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        self.installed || self.view.is_some()
    }
}

/// Collects changes and decides when what is written.
#[derive(Default)]
pub struct Checkpointer {
    interval: Duration,
    due_at: Instant,
    records: Vec<StateRecord>,
    /// The place in `records` of each lease that has not ended since.
    lease_places: HashMap<LeaseId, usize>,
    /// What `records` take on the disk, and in memory.
    bytes: StoredBytes,
    held_bytes: ExpandedBytes,
    /// What `records` lead to; `None` if nothing came since the newest checkpoint.
    checkpoint: Option<Checkpoint>,
    live_bytes: StoredBytes,
    view_wanted: Arc<AtomicBool>,
    /// A rewrite begins from this. It shows the state after the last one of `records`, so nothing may come in between.
    view: Option<View>,
    is_rewriting: bool,
    /// Pieces of the rewrite that come before the next checkpoint.
    pieces_owed: u32,
    /// When the next one is written.
    piece_at: Instant,
    /// Between two of them.
    piece_every: Duration,
    /// The rewrite takes no pauses for the log's sake.
    hurries: bool,
    /// When the piece began that is being written.
    piece_began: Option<Instant>,
    /// The newest checkpoint found no room.
    is_short: bool,
    /// The last entry that is committed and in the log, if apply may be further.
    settled: Option<Arc<AtomicU64>>,
    /// Changes that wait for it. The core bounds how far apply runs ahead.
    unsettled: VecDeque<BatchChanges>,
    poll_at: Option<Instant>,
}

impl Checkpointer {
    /// A checkpoint is due before its time when changes of this size wait. The log shares the disk, so its flushes wait for
    /// that of a checkpoint: many small checkpoints delay writes less than a large one.
    pub const DUE_BYTES: usize = 512 << 10;

    /// Writes a checkpoint each `interval`, if anything was applied. Sets `view_wanted` when the next changes should come
    /// with a view of the state.
    #[must_use]
    pub fn new(now: Instant, interval: Duration, view_wanted: Arc<AtomicBool>) -> Self {
        Self { interval, due_at: now.after(interval), view_wanted, ..Self::default() }
    }

    /// When [`Self::work_on`] has something to do, if nothing changes before.
    #[must_use]
    pub fn next_at(&self) -> Instant {
        let at = match () {
            () if self.is_due_early() => Instant(0),
            () if self.is_rewriting => self.due_at.min(self.piece_at),
            () => self.due_at,
        };
        self.poll_at.map_or(at, |poll_at| at.min(poll_at))
    }

    /// Keeps checkpoints from passing `settled`. After a power loss, a state that is ahead of its log would count as damage.
    pub(super) fn stay_behind(&mut self, settled: Arc<AtomicU64>) {
        self.settled = Some(settled);
    }

    /// Takes as many changes as fit before the next checkpoint, and as the log has flushed.
    fn take_settled(&mut self, mut changes: impl Iterator<Item = BatchChanges>) {
        while !self.is_full() {
            // Read anew each time: a stale index would let the whole queue move in here, past its bound.
            let settled = self.settled.as_ref().map_or(u64::MAX, |settled| settled.load(Ordering::Acquire));
            if let Some(next) = self.unsettled.pop_front_if(|next| next.checkpoint.applied.index.0 <= settled)
            {
                self.take(next);
                continue;
            }
            let Some(next) = changes.next() else { return };
            // Idle ticks go on while the log hangs.
            self.unsettled.pop_back_if(|last| {
                last.checkpoint.applied == next.checkpoint.applied
                    && last.records.is_empty()
                    && !last.is_urgent()
            });
            self.unsettled.push_back(next);
        }
    }

    /// Returns whether a rewrite of the state is under way.
    #[must_use]
    pub fn is_rewriting(&self) -> bool {
        self.is_rewriting
    }

    /// Whether something must be written before more is taken. While the disk has no room, more is taken all the
    /// same, so that apply goes on until the log has stopped growing. But the log may already hold more than fits into memory.
    fn is_full(&self) -> bool {
        // Each piece of a rewrite makes room for its share of changes. Otherwise apply would wait for all pieces at once.
        let owed_bytes = if self.is_rewriting { u64::from(self.pieces_owed) * BYTES_PER_PIECE } else { 0 };
        let is_much = self.records.len() >= RECORDS_MAX
            || self.held_bytes + ExpandedBytes(owed_bytes) >= RECORDS_BYTES_MAX;
        self.view.is_some() || if self.is_short { self.held_bytes >= WAITING_BYTES_MAX } else { is_much }
    }

    fn is_due_early(&self) -> bool {
        self.view.is_some()
            || (!self.is_short && (self.is_full() || self.bytes >= StoredBytes(Self::DUE_BYTES as u64)))
    }

    pub(super) fn take(&mut self, changes: BatchChanges) {
        if changes.installed {
            self.records.clear();
            self.lease_places.clear();
            (self.bytes, self.held_bytes) = (StoredBytes(0), ExpandedBytes(0));
            // What the snapshot took the place of is still there.
            self.is_rewriting = true;
        }
        changes.records.into_iter().for_each(|record| self.push(record));
        self.checkpoint = Some(changes.checkpoint);
        self.live_bytes = changes.live_bytes;
        // One may be on its way when another one begins a rewrite.
        self.view = changes.view.filter(|_| !self.is_rewriting);
    }

    /// A renewal replaces its lease's earlier record. That place lies before the rows of the lease's keys, as a restore needs it.
    fn push(&mut self, record: StateRecord) {
        match &record {
            StateRecord::Lease(lease) if lease.ttl_seconds == 0 => drop(self.lease_places.remove(&lease.id)),
            StateRecord::Lease(lease) => match self.lease_places.entry(lease.id) {
                Entry::Occupied(place) => return self.records[*place.get()] = record,
                Entry::Vacant(place) => drop(place.insert(self.records.len())),
            },
            _ => {}
        }
        self.bytes += record.stored_bytes();
        self.held_bytes += record.expanded_bytes();
        self.records.push(record);
    }

    /// Writes a checkpoint of all that was taken, if the disk has room for it. Else it waits: the log has its entries.
    ///
    /// # Errors
    /// As [`Self::work_on`].
    pub fn write(&mut self, state: &mut impl CheckpointStore) -> Result<Option<LogPosition>, StorageError> {
        self.take_settled(std::iter::empty());
        let view = self.view.take();
        if self.checkpoint.is_none() {
            return Ok(None);
        }
        let has_room = state.make_room(&self.records)?;
        if has_room == std::mem::replace(&mut self.is_short, !has_room) {
            if has_room {
                tracing::info!("there is disk space for checkpoints again");
            } else {
                tracing::warn!("the disk is too full for a checkpoint; its entries stay in the log");
            }
        }
        let Some(checkpoint) = self.checkpoint.take_if(|_| has_room) else {
            // The store decides whether the view is of any use without its checkpoint.
            let at = self.checkpoint.as_ref().map(|checkpoint| checkpoint.applied);
            return at.zip(view).map_or(Ok(()), |(at, view)| self.begin(state, at, &view)).map(|()| None);
        };
        let (at, is_idle) = (checkpoint.applied, self.records.is_empty());
        // An installed snapshot covers late changes. Apply has yet to load it, so nothing may be added to it.
        if at.index > state.checkpoint().applied.index {
            write_changes(state, &self.records)?;
        }
        self.records.clear();
        self.lease_places.clear();
        state.commit(checkpoint)?;
        self.held_bytes = ExpandedBytes(0);
        let more = std::mem::take(&mut self.bytes).0 / BYTES_PER_PIECE;
        self.pieces_owed = u32::try_from(more).unwrap_or(u32::MAX).saturating_add(1);
        self.hurries =
            (self.is_rewriting || view.is_some()) && (is_idle || state.pressure() != DiskPressure::None);
        self.piece_every =
            if self.hurries { PIECE_EVERY_MIN } else { PIECE_EVERY.min(self.interval / self.pieces_owed) };
        if let Some(view) = view {
            self.begin(state, at, &view)?;
        } else if state.tend_replaced_files() {
            self.is_rewriting = true;
        } else if !self.is_rewriting && state.needs_rewrite(self.live_bytes)? {
            self.view_wanted.store(true, Ordering::Relaxed);
        }
        Ok(Some(state.checkpoint().applied))
    }

    fn begin(
        &mut self,
        state: &mut impl CheckpointStore,
        at: LogPosition,
        view: &View,
    ) -> Result<(), StorageError> {
        self.is_rewriting = true;
        state.begin_reclaim(at, view)
    }
}

/// Writes what apply has reported. A large delete never has a record for each of its keys in memory.
pub(super) fn write_changes(
    state: &mut impl CheckpointStore,
    changes: &[StateRecord],
) -> Result<(), StorageError> {
    let is_bulk = |record: &StateRecord| matches!(record, StateRecord::Deletions(_));
    if !changes.iter().any(is_bulk) {
        return state.write(changes);
    }
    changes.iter().flat_map(StateRecord::stored).try_for_each(|record| state.write(&[record]))
}

impl Checkpointer {
    /// Takes `changes`, in the order of the log, as many as fit before the next checkpoint. Then does one thing, if there
    /// is one to do: writes a piece of a rewrite, or a checkpoint, whose position it returns.
    ///
    /// # Errors
    /// The state could not be written: nothing more may be, until it is opened again.
    pub fn work_on(
        &mut self,
        now: Instant,
        changes: impl Iterator<Item = BatchChanges>,
        state: &mut impl CheckpointStore,
    ) -> Result<Option<LogPosition>, StorageError> {
        self.take_settled(changes);
        let is_pressing = self.unsettled.iter().any(BatchChanges::is_urgent)
            || self.unsettled.iter().map(BatchChanges::size_bytes).sum::<usize>() >= Self::DUE_BYTES;
        self.poll_at = is_pressing.then(|| now.after(LOG_POLL_INTERVAL));
        let is_due = now >= self.due_at || self.is_due_early();
        let piece_is_due = if is_due { self.pieces_owed > 0 } else { now >= self.piece_at };
        if self.is_rewriting && piece_is_due {
            self.is_rewriting = state.continue_rewrite()?;
            self.piece_began = Some(now);
            // A large piece counts as several. Otherwise apply would stand still during a rewrite of large values.
            let pieces = u32::try_from(state.piece_bytes() / PIECE_BYTES).unwrap_or(u32::MAX).max(1);
            self.pieces_owed = self.pieces_owed.saturating_sub(pieces);
            self.piece_at = now.after(self.piece_every.saturating_mul(pieces).min(PIECE_EVERY));
            return Ok(None);
        }
        if !is_due {
            return Ok(None);
        }
        self.due_at = now.after(self.interval);
        self.write(state)
    }

    /// Takes the time at which the disk has finished the last [`Self::work_on`]. The longer a piece took, the later comes
    /// the next. Those that the next checkpoint is owed do not wait for that, so garbage still cannot outgrow the rewrite.
    pub fn note_finished(&mut self, now: Instant) {
        if let Some(began) = self.piece_began.take().filter(|_| !self.hurries) {
            self.piece_at = self.piece_at.max(now.after(pause_after(now.since(began))));
        }
    }

    /// Returns what the state's records took, as of the latest changes.
    #[must_use]
    pub fn live_bytes(&self) -> StoredBytes {
        self.live_bytes
    }

    /// Returns whether the newest checkpoint found no room.
    #[must_use]
    pub fn lacks_room(&self) -> bool {
        self.is_short
    }
}

#[cfg(test)]
mod tests;
