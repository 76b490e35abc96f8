//! History that a compaction has dropped before a watcher could read it.
//!
//! A large delete overflows every queue, and in a full store the very next write compacts it. No watcher can be quick enough for
//! that. So apply hands over the history of each compaction, which costs no copy, and the hub keeps it while a watcher needs it.

use std::time::Duration;

use super::WatchHub;
use crate::kv::View;
use crate::types::{Instant, Revision};

/// A watcher that needs longer ends as compacted.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// What may be kept in memory besides the largest compaction, which the memory quota bounds.
const KEPT_BYTES_MAX: u64 = 32 << 20;

/// The history of a store as it was before a compaction.
#[derive(Debug)]
pub struct CompactedHistory {
    /// It has no keys.
    view: View,
    /// The revision of the compaction. Its changes stay in the store, but may lose their previous values.
    through: Revision,
    bytes: u64,
}

impl CompactedHistory {
    /// Takes it from a store that has just been compacted, and whose compact revision was `before`. Nothing may be swept yet.
    #[must_use]
    pub fn of(state: &View, before: Revision) -> Self {
        let view = state.history_from(before);
        let bytes = view.resident_history_bytes().saturating_sub(state.resident_history_bytes());
        Self { view, through: state.compact_revision(), bytes }
    }
}

#[derive(Debug)]
pub(super) struct KeptHistory {
    history: CompactedHistory,
    since: Instant,
}

impl KeptHistory {
    /// Returns the history, if the compaction has affected `revision`.
    pub(super) fn from(&self, revision: Revision) -> Option<&View> {
        let CompactedHistory { view, through, .. } = &self.history;
        (view.compact_revision()..=*through).contains(&revision).then_some(view)
    }
}

/// Lets the watchers of `hub` read `history` until [`release_compacted`] returns it.
pub fn keep_compacted(hub: &mut WatchHub, history: CompactedHistory, now: Instant) {
    hub.compacted.push_back(KeptHistory { history, since: now });
}

/// Returns the histories that no watcher needs, or that exceed the bounds, and whether any is left. It examines every watcher.
///
/// Freeing them takes time, so drop them where nobody waits.
pub fn release_compacted(hub: &mut WatchHub, now: Instant) -> (Vec<CompactedHistory>, bool) {
    let needed = hub.watchers.values().map(|watcher| watcher.needs(hub.revision.next())).min();
    let mut released = Vec::new();
    while let Some(oldest) = hub.compacted.front() {
        let sizes = || hub.compacted.iter().map(|kept| kept.history.bytes);
        let is_needed = needed.is_some_and(|needed| needed <= oldest.history.through);
        let is_small = sizes().sum::<u64>() - sizes().max().unwrap_or(0) <= KEPT_BYTES_MAX;
        if is_needed && is_small && now < oldest.since.after(KEPT_FOR) {
            break;
        }
        released.extend(hub.compacted.pop_front().map(|kept| kept.history));
    }
    (released, !hub.compacted.is_empty())
}
