//! History that a compaction has dropped before a watcher could read it.
//!
//! A large delete overflows every queue, and in a full store the very next write compacts it. No watcher can be quick enough for
//! that. So apply hands over the history of each compaction, which costs no copy, and the hub keeps it while a watcher needs it.

use std::time::Duration;

use kuberaft_types::{Instant, Revision};

use super::WatchHub;
use crate::kv::{Row, RowChange, View};

/// A history that no watcher has read for so long is released, and those who need it end as compacted.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// What the queues may hold of revisions whose history is gone. That lets a few stalled watchers outlast a compaction.
const STALE_QUEUES_BYTES_MAX: usize = 32 << 20;

/// The history of a store as it was before a compaction.
#[derive(Clone, Debug)]
pub struct CompactedHistory {
    /// It has no keys.
    view: View,
    /// The revision of the compaction. Its changes stay in the store, but may lose their previous values.
    through: Revision,
    /// The first revision of which the store has lost nothing.
    end: Revision,
    bytes: u64,
    can_be_kept: bool,
}

impl CompactedHistory {
    /// Takes it from a store that has just been compacted, and whose compact revision was `before`. Nothing may be swept yet.
    #[must_use]
    pub fn of(state: &View, before: Revision) -> Self {
        let (view, through) = (state.history_from(before), state.compact_revision());
        let end = if state.holds_previous_values() { through.next() } else { through };
        let bytes = view.history_rows_before(end).footprint;
        Self { view, through, end, bytes, can_be_kept: bytes <= state.all_states_bytes_max() }
    }

    /// The most that it keeps in memory beyond the store.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether it fits the memory even next to an empty store. Only a store above its quota has more history.
    #[must_use]
    pub fn can_be_kept(&self) -> bool {
        self.can_be_kept
    }

    /// The earlier values of keys that the compaction has dropped.
    pub fn dropped_rows(&self) -> impl Iterator<Item = &Row> {
        let changes = self.view.changes_since(self.view.compact_revision());
        let changes = changes.take_while(|change| change.row().mod_revision() < self.end);
        changes.flat_map(|change: &RowChange| {
            change.previous().into_iter().chain(Some(change.row()).filter(|row| row.is_deletion()))
        })
    }
}

#[derive(Debug)]
pub(super) struct KeptHistory {
    history: CompactedHistory,
    /// When it was compacted, or last found to be in use.
    since: Instant,
    was_read: bool,
}

impl KeptHistory {
    /// Returns the history, if the compaction has affected `revision`.
    pub(super) fn from(&self, revision: Revision) -> Option<&View> {
        let CompactedHistory { view, through, .. } = &self.history;
        (view.compact_revision()..=*through).contains(&revision).then_some(view)
    }

    /// As [`KeptHistory::from`], and counts it as in use.
    pub(super) fn read_from(&mut self, revision: Revision) -> Option<&View> {
        self.was_read |= self.from(revision).is_some();
        self.from(revision)
    }
}

/// Takes the queues of the watchers that are furthest behind `first_kept`, which then end as compacted.
fn bound_stale_queues(hub: &mut WatchHub, first_kept: Revision) {
    let unqueued = hub.revision.next();
    let is_stale =
        |watcher: &&mut Box<super::Watcher>| watcher.queued_bytes > 0 && watcher.needs(unqueued) < first_kept;
    let mut stale: Vec<_> = hub.watchers.values_mut().filter(is_stale).collect();
    stale.sort_by_key(|watcher| std::cmp::Reverse(watcher.needs(unqueued)));
    let mut bytes = 0;
    for watcher in stale {
        bytes += watcher.queued_bytes;
        if bytes > STALE_QUEUES_BYTES_MAX {
            hub.queued_bytes -= watcher.fall_behind(unqueued);
        }
    }
}

impl WatchHub {
    /// Lets the watchers of it read `history` until [`release_compacted`] returns it.
    pub fn keep_compacted(&mut self, history: CompactedHistory, now: Instant) {
        self.compacted.push_back(KeptHistory { history, since: now, was_read: false });
    }

    /// Returns the oldest histories: at least `count_min`, and all that no watcher needs or reads. `compacted` is the store's compact
    /// revision. It examines every watcher.
    ///
    /// Freeing them takes time, so drop them where nobody waits.
    pub fn release_compacted(
        &mut self,
        count_min: usize,
        compacted: Revision,
        now: Instant,
    ) -> Vec<CompactedHistory> {
        // A watcher that reads one will need all later ones, and the time that it waits for its turn must not count against it.
        let mut is_in_use = false;
        for kept in &mut self.compacted {
            is_in_use |= std::mem::take(&mut kept.was_read);
            if is_in_use {
                kept.since = now;
            }
        }
        let needed = self.watchers.values().map(|watcher| watcher.needs(self.revision.next())).min();
        let is_useless = |kept: &KeptHistory| {
            needed.is_none_or(|needed| needed > kept.history.through) || now >= kept.since.after(KEPT_FOR)
        };
        let mut released = Vec::new();
        while let Some(oldest) =
            self.compacted.pop_front_if(|oldest| released.len() < count_min || is_useless(oldest))
        {
            released.push(oldest.history);
        }
        let first_kept =
            self.compacted.front().map_or(compacted, |kept| kept.history.view.compact_revision());
        bound_stale_queues(self, first_kept);
        released
    }
}
