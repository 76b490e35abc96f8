//! The two ends of a lock's queue: the oldest key of a range, and the newest one up to a revision.
//!
//! Each waiter asks for both when it joins. With a scan of the queue for each, a crowd would take quadratic time.

use std::cell::Cell;

use kuberaft_types::Revision;

use super::{Filter, RangeRequest, RangeResult, Sort, SortBy};
use crate::kv::history::first_of;
use crate::kv::{Keys, Row, View};

/// The search of the history examines this many changes even for a short queue.
const EXAMINED_MIN: usize = 16;

impl View {
    /// Reads the present state, if `request` asks for one end of a queue and that is found sooner than by a scan. `count` keys are in
    /// its range.
    pub(super) fn queue_end(&self, request: &RangeRequest, count: u64) -> Option<RangeResult> {
        let RangeRequest {
            keys,
            limit: 1,
            sort: Some(Sort { by: SortBy::CreateRevision, descending }),
            filter,
            ..
        } = request
        else {
            return None;
        };
        if *filter != (Filter { create_max: filter.create_max, ..Filter::default() }) {
            return None;
        }
        let latest = if filter.create_max == Revision(0) {
            self.revision()
        } else {
            filter.create_max.min(self.revision())
        };
        let mut matching = self.rows_where(keys, |sum| sum.oldest <= latest).filter(|row| filter.takes(row));
        let first = matching.next();
        let more = first.is_some() && matching.next().is_some();
        let row = match (more, descending) {
            (false, _) => first,
            (true, false) => self.oldest_row(keys),
            (true, true) => Some(self.created_last(keys, latest, count)?),
        };
        Some(RangeResult { rows: row.into_iter().cloned().collect(), count, more })
    }

    fn oldest_row<'a>(&'a self, keys: &'a Keys) -> Option<&'a Row> {
        let best = Cell::new(Revision(u64::MAX));
        let rows = self.rows_where(keys, |sum| sum.oldest < best.get());
        // Of keys that one transaction has created, the first one wins.
        rows.filter(|row| row.create_revision() < best.get())
            .inspect(|row| best.set(row.create_revision()))
            .last()
    }

    /// Searches the history backwards, where a waiter's predecessor is near. It gives up before that costs as much as a scan.
    fn created_last<'a>(&'a self, keys: &Keys, latest: Revision, count: u64) -> Option<&'a Row> {
        let examined_max = EXAMINED_MIN + usize::try_from(count / 2).unwrap_or_default();
        let mut found: Option<&Row> = None;
        for change in self.changes_before(first_of(latest.next())).take(examined_max) {
            let (changed, at) = (change.row(), change.row().mod_revision());
            if found.is_some_and(|found| at < found.create_revision()) {
                return found;
            }
            if changed.create_revision() == at
                && keys.contains(changed.key())
                && let Some(row) = self.get(changed.key()).filter(|row| row.create_revision() == at)
                && found.is_none_or(|found| row.key() < found.key())
            {
                found = Some(row);
            }
        }
        None
    }
}
