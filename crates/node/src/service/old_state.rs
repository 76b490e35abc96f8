//! One budget for the rows that the store has dropped, and that somebody still keeps in memory.
//!
//! Backups, slow responses and the history for watchers that are behind share their rows with the store, which costs nothing until
//! a compaction. Each has a [`Hold`]. Above the budget, the holds that keep old rows end, the oldest first.

use std::collections::BTreeMap;
use std::sync::Arc;

use kuberaft_core::kv::{Row, View};
use kuberaft_types::Revision;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::ledger::{Budget, Holder, Share};

/// While memory is short, the budget shrinks to this fraction.
const SHORTAGE_PARTS: u64 = 4;

/// Who keeps rows of this member's state.
pub(crate) struct OldState {
    book: Mutex<Book>,
    /// It only shows the figures in the metrics: nobody waits for it.
    shown: Budget,
}

#[derive(Default)]
struct Book {
    /// The oldest first.
    keepers: BTreeMap<u64, Keeper>,
    next_id: u64,
    /// What all compactions so far have dropped.
    dropped_bytes: u64,
    shown: Share,
}

struct Keeper {
    /// It has no later row. `None` for a history, whose rows are all old from the start.
    newest: Option<Revision>,
    /// Of all its rows.
    bytes: u64,
    /// Of those that the store has dropped, at most.
    old_bytes: u64,
    /// What [`Book::dropped_bytes`] was when it began.
    dropped_before: u64,
    /// Dropping it ends the hold.
    _ends: watch::Sender<()>,
}

/// The right to keep rows. Its owner must drop them when it has [ended](Hold::ended).
pub(crate) struct Hold {
    state: Arc<OldState>,
    id: u64,
    ended: watch::Receiver<()>,
}

impl Book {
    /// Keepers share rows, and nothing tells which. Together they cannot have more than was dropped since the oldest began.
    fn used_bytes(&self) -> u64 {
        let keeping = || self.keepers.values().filter(|keeper| keeper.old_bytes > 0);
        let since_oldest = keeping().next().map_or(0, |oldest| self.dropped_bytes - oldest.dropped_before);
        keeping().map(|keeper| keeper.old_bytes).sum::<u64>().min(since_oldest)
    }
}

impl OldState {
    pub(super) fn new(shown: Budget) -> Self {
        Self { book: Mutex::default(), shown }
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock()
    }

    /// Registers rows of the store that take `bytes`, of which none is newer than `newest`.
    pub(crate) fn hold(self: &Arc<Self>, newest: Revision, bytes: u64) -> Hold {
        self.add(Some(newest), bytes)
    }

    /// Registers the history that a compaction has just dropped.
    pub(super) fn hold_compacted(self: &Arc<Self>, bytes: u64) -> Hold {
        self.add(None, bytes)
    }

    fn add(self: &Arc<Self>, newest: Option<Revision>, bytes: u64) -> Hold {
        let (ends, ended) = watch::channel(());
        let old_bytes = if newest.is_none() { bytes } else { 0 };
        let mut book = self.book();
        let (id, dropped_before) = (book.next_id, book.dropped_bytes);
        book.keepers.insert(id, Keeper { newest, bytes, old_bytes, dropped_before, _ends: ends });
        book.next_id += 1;
        book.dropped_bytes += old_bytes;
        Hold { state: Arc::clone(self), id, ended }
    }

    /// Whether a backup or a response has rows of the store.
    pub(super) fn has_readers(&self) -> bool {
        self.book().keepers.values().any(|keeper| keeper.newest.is_some())
    }

    /// Charges the rows of a compaction to those who may have them. It passes over all of them, so call it off the I/O threads.
    ///
    /// Counting only the bytes would end a long backup for the churn of a few keys, whose new values it does not have.
    pub(super) fn charge_readers<'a>(&self, dropped: impl Iterator<Item = &'a Row>) {
        let mut through: BTreeMap<Revision, u64> =
            self.book().keepers.values().filter_map(|keeper| Some((keeper.newest?, 0))).collect();
        for row in dropped {
            if let Some((_, bytes)) = through.range_mut(row.mod_revision()..).next() {
                *bytes += row.footprint();
            }
        }
        let mut sum = 0;
        for bytes in through.values_mut() {
            sum += *bytes;
            *bytes = sum;
        }
        for keeper in self.book().keepers.values_mut() {
            let dropped_bytes = keeper.newest.and_then(|newest| through.get(&newest)).copied().unwrap_or(0);
            keeper.old_bytes = keeper.bytes.min(keeper.old_bytes + dropped_bytes);
        }
    }

    /// Charges everybody for all rows, after a compaction of `bytes` that is too large to be kept for a closer look.
    pub(super) fn charge_all(&self, bytes: u64) {
        let mut book = self.book();
        book.dropped_bytes += bytes;
        book.keepers.values_mut().for_each(|keeper| keeper.old_bytes = keeper.bytes);
    }

    /// Returns the budget next to `state`.
    ///
    /// The cache, the clients and old state can each have their limit, but not all at once. Old state is the one that can be given up.
    pub(super) fn bytes_max(&self, state: &View) -> u64 {
        let quota_bytes =
            state.memory_quota().map_or(0, |quota| usize::try_from(quota.bytes).unwrap_or(usize::MAX));
        // By default, the memory limit is four times the quota.
        let is_short = self.shown.is_resident_high(quota_bytes.saturating_mul(3));
        state.old_state_bytes_max() / if is_short { SHORTAGE_PARTS } else { 1 }
    }

    /// Ends holds until the others fit `bytes_max`. Returns whether any old rows are still kept.
    pub(super) fn enforce(&self, bytes_max: u64) -> bool {
        let mut book = self.book();
        while book.used_bytes() > bytes_max
            && let Some(oldest) =
                book.keepers.iter().find(|(_, keeper)| keeper.old_bytes > 0).map(|(id, _)| *id)
        {
            book.keepers.remove(&oldest);
            self.shown.count_refusal();
        }
        let [used, bound] =
            [book.used_bytes(), bytes_max].map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        book.shown = Share::default();
        self.shown.change_bound(|_| bound);
        if used > 0 {
            book.shown = self.shown.overdraw(&Holder::Members, used);
        }
        used > 0
    }
}

impl Hold {
    /// Returns once the memory is needed.
    pub(crate) async fn ended(&mut self) {
        // Nothing is ever sent, so it returns when the sender is dropped.
        let _ = self.ended.changed().await;
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.has_changed().is_err()
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.state.book().keepers.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_types::{LeaseId, RowRevision};

    use super::*;
    use crate::ledger::Resource;

    fn old_state() -> Arc<OldState> {
        Arc::new(OldState::new(Budget::new(Resource::CompactedRows, 0, None)))
    }

    /// Compacts a thousand rows of one revision, and returns their bytes.
    fn compact(state: &Arc<OldState>, revision: u64) -> u64 {
        let at = RowRevision { main: Revision(revision), sub: 1 };
        let row = Row::put(at, b"key", b"value", at.main, 1, LeaseId::NONE);
        drop(state.hold_compacted(1_000 * row.footprint()));
        state.charge_readers(std::iter::repeat_n(&row, 1_000));
        1_000 * row.footprint()
    }

    #[test]
    fn a_backup_is_charged_only_for_rows_that_it_has() {
        let state = old_state();
        let backup = state.hold(Revision(5), u64::MAX >> 1);
        compact(&state, 6);
        assert!(!state.enforce(0) && !backup.has_ended());
        let bytes = compact(&state, 5);
        assert!(state.enforce(bytes) && !backup.has_ended());
        assert!(!state.enforce(bytes - 1) && backup.has_ended());
    }

    #[test]
    fn readers_of_the_same_rows_count_once() {
        let state = old_state();
        let readers: Vec<_> = (0..100).map(|_| state.hold(Revision(5), u64::MAX >> 8)).collect();
        let bytes = compact(&state, 5);
        state.enforce(bytes);
        assert!(!readers.iter().any(Hold::has_ended));
    }

    #[test]
    fn the_oldest_end_first_whatever_their_kind() {
        let state = old_state();
        let unaffected = state.hold(Revision(1), 1 << 30);
        let response = state.hold(Revision(5), 100);
        compact(&state, 5);
        let histories = [(); 2].map(|()| state.hold_compacted(1_000));
        let ended = |bytes_max| {
            state.enforce(bytes_max);
            [&unaffected, &response, &histories[0], &histories[1]].map(Hold::has_ended)
        };
        assert_eq!(ended(2_100), [false; 4]);
        assert_eq!(ended(2_000), [false, true, false, false]);
        assert_eq!(ended(1_999), [false, true, true, false]);
    }
}
