//! Reading ranges of keys, now and at earlier revisions.

mod queue;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BinaryHeap;

use kuberaft_types::{Revision, RowRevision};

use super::history::first_of;
use super::{Keys, RevisionError, Row, View};

/// What to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRequest {
    /// Which keys.
    pub keys: Keys,
    /// The state of which revision; 0: the present one.
    pub at: Revision,
    /// Most rows that are returned; 0: all.
    pub limit: u64,
    /// Return no rows.
    pub count_only: bool,
    /// Which of them, before the limit counts.
    pub filter: Filter,
    /// `None`: by key. The limit counts afterwards.
    pub sort: Option<Sort>,
}

/// Bounds, both included, that are 0 where there are none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Lowest revision of the last write.
    pub mod_min: Revision,
    /// Highest revision of the last write.
    pub mod_max: Revision,
    /// Lowest revision at which the key came into being.
    pub create_min: Revision,
    /// Highest revision at which the key came into being.
    pub create_max: Revision,
}

/// An order of rows. Equal ones stay in the order of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sort {
    /// What is compared.
    pub by: SortBy,
    /// The highest first.
    pub descending: bool,
}

/// What rows are sorted by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortBy {
    /// The key.
    Key,
    /// Writes since the key came into being.
    Version,
    /// Revision at which the key came into being.
    CreateRevision,
    /// Revision of the last write.
    ModRevision,
    /// The value.
    Value,
}

/// What was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// They share the store's memory. For an answer without values, leave them out as it is written.
    pub rows: Vec<Row>,
    /// Keys in the range, whatever filter and limit.
    pub count: u64,
    /// The limit left some out.
    pub more: bool,
}

impl RangeRequest {
    /// All rows of these keys as they are now, by key.
    #[must_use]
    pub fn new(keys: Keys) -> Self {
        let (at, filter) = (Revision(0), Filter::default());
        Self { keys, at, limit: 0, count_only: false, filter, sort: None }
    }
}

impl Filter {
    fn takes(&self, row: &Row) -> bool {
        let within = |revision, min, max| min <= revision && (revision <= max || max == Revision(0));
        within(row.mod_revision(), self.mod_min, self.mod_max)
            && within(row.create_revision(), self.create_min, self.create_max)
    }
}

/// A sort keeps this much of each value, because all of them may not fit the memory.
const RANKED_BYTES: usize = 128;

/// A row with its rank in a sorted range. The lowest is returned first.
struct Ranked<'a> {
    /// The number or the value that is sorted by.
    by: (u64, Cow<'a, [u8]>),
    /// Loads the rest, if `by` is only the beginning of a value.
    rest: Option<&'a View>,
    descending: bool,
    /// Its place in the order of the keys.
    place: u64,
    row: &'a Row,
}

/// What a sort takes for each row that it returns.
pub(super) fn ranked_bytes(sort: Sort) -> usize {
    match sort.by {
        SortBy::Key => 0,
        SortBy::Version | SortBy::CreateRevision | SortBy::ModRevision => size_of::<Ranked<'_>>(),
        SortBy::Value => size_of::<Ranked<'_>>() + RANKED_BYTES,
    }
}

/// Collects up to `count` items. A list that grew by doubling would take up to three times the memory that was reserved for it.
fn collect_up_to<T>(items: impl Iterator<Item = T>, count: usize) -> Vec<T> {
    let mut collected = Vec::with_capacity(count);
    collected.extend(items.take(count));
    // A filter may have left few.
    collected.shrink_to_fit();
    collected
}

impl Ord for Ranked<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let rest = |view: &View| view.loaded(self.row).value().cmp(view.loaded(other.row).value());
        let by = self.by.cmp(&other.by).then_with(|| self.rest.map_or(Ordering::Equal, rest));
        (if self.descending { by.reverse() } else { by }).then(self.place.cmp(&other.place))
    }
}

impl PartialOrd for Ranked<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked<'_> {}

impl Sort {
    fn rank<'a>(self, view: &'a View, place: u64, row: &'a Row) -> Ranked<'a> {
        fn beginning(row: &Row) -> &[u8] {
            &row.value()[..row.value_len().min(RANKED_BYTES)]
        }
        let number = |number| (number, Cow::default());
        let by = match self.by {
            SortBy::Key => number(place),
            SortBy::Version => number(row.version()),
            SortBy::CreateRevision => number(row.create_revision().0),
            SortBy::ModRevision => number(row.mod_revision().0),
            SortBy::Value if row.is_stub() => (0, beginning(&view.loaded(row)).to_vec().into()),
            SortBy::Value => (0, beginning(row).into()),
        };
        Ranked {
            rest: (by.1.len() == RANKED_BYTES).then_some(view),
            by,
            descending: self.descending,
            place,
            row,
        }
    }

    /// Selects the first `limit` of `rows`, which come by key, and sorts only those. Also returns whether there were more.
    fn select<'a>(
        self,
        view: &'a View,
        rows: impl Iterator<Item = &'a Row>,
        limit: usize,
    ) -> (Vec<Row>, bool) {
        let mut rows = (0..).zip(rows).map(|(place, row)| self.rank(view, place, row)).peekable();
        let mut selected = collect_up_to(rows.by_ref(), limit);
        let more = rows.peek().is_some();
        if more {
            let mut heap = BinaryHeap::from(selected);
            for row in rows {
                if let Some(mut last) = heap.peek_mut().filter(|last| row < **last) {
                    *last = row;
                }
            }
            selected = heap.into_vec();
        }
        if self.by == SortBy::Value {
            // A failed load upsets the order, on which the standard sort may panic.
            selected = BinaryHeap::from(selected).into_sorted_vec();
        } else {
            selected.sort_unstable();
        }
        (selected.iter().map(|ranked| ranked.row.clone()).collect(), more)
    }
}

impl View {
    /// Reads a range. By key and without a filter, it takes time for the rows that are returned, and not for those in the
    /// range. For an earlier revision, the keys of the range that were created or deleted since add to that.
    ///
    /// # Errors
    /// The revision is compacted, or yet to come.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResult, RevisionError> {
        let at = if request.at == Revision(0) { self.revision() } else { request.at };
        self.check_revision(at)?;
        Ok(self.range_before(request, first_of(at.next())))
    }

    /// Reads a range as it was before the change `end`, whatever revision the request names. That state must not be compacted.
    pub(super) fn range_before(&self, request: &RangeRequest, end: RowRevision) -> RangeResult {
        let RangeRequest { keys, limit, count_only, filter, sort, .. } = request;
        if let Keys::One(key) = keys {
            let row = self.get_before(key, end);
            let rows = row.filter(|row| !count_only && filter.takes(row)).into_iter().cloned().collect();
            return RangeResult { rows, count: row.is_some().into(), more: false };
        }
        let count = self.count_before(keys, end);
        if *count_only {
            return RangeResult { count, ..RangeResult::default() };
        }
        let limit =
            usize::try_from(if *limit == 0 { count } else { count.min(*limit) }).unwrap_or(usize::MAX);
        if end.main > self.revision() {
            if sort.is_none() && *filter == Filter::default() {
                let rows = collect_up_to(self.rows_from(keys.first()).cloned(), limit);
                return RangeResult { more: count > rows.len() as u64, rows, count };
            }
            if let Some(found) = self.queue_end(request, count) {
                return found;
            }
        }
        let rows = if *sort == Some(Sort { by: SortBy::Key, descending: true }) {
            let newest = self.newest_rows_backwards(keys, end.main <= self.revision());
            Box::new(newest.filter_map(move |newest| self.row_before(newest, end)))
        } else {
            self.rows_before(keys, end)
        };
        // The index has the order of the keys, in either direction.
        let sort = sort.filter(|sort| sort.by != SortBy::Key);
        if sort.is_none() && *filter == Filter::default() {
            let rows = collect_up_to(rows.cloned(), limit);
            return RangeResult { more: count > rows.len() as u64, rows, count };
        }
        let mut matching = rows.filter(|row| filter.takes(row)).fuse();
        let (rows, more) = match sort {
            Some(sort) => sort.select(self, matching, limit),
            None => (collect_up_to(matching.by_ref().cloned(), limit), matching.next().is_some()),
        };
        RangeResult { rows, count, more }
    }

    /// The most rows that a range returns after up to `puts` more keys were added.
    pub(super) fn rows_max(&self, request: &RangeRequest, puts: u64) -> Result<u64, RevisionError> {
        let at = if request.at == Revision(0) { self.revision() } else { request.at };
        self.check_revision(at)?;
        let end = first_of(at.next());
        Ok(match request {
            RangeRequest { count_only: true, .. } => 0,
            RangeRequest { keys: Keys::One(_), .. } => 1,
            RangeRequest { keys, limit: 0, .. } => self.count_before(keys, end) + puts,
            RangeRequest { keys, limit, .. } => (self.count_before(keys, end) + puts).min(*limit),
        })
    }

    fn rows_before<'a>(&'a self, keys: &'a Keys, end: RowRevision) -> Box<dyn Iterator<Item = &'a Row> + 'a> {
        if end.main > self.revision() {
            return Box::new(self.rows(keys));
        }
        Box::new(self.newest_rows(keys).filter_map(move |newest| self.row_before(newest, end)))
    }

    fn count_before(&self, keys: &Keys, end: RowRevision) -> u64 {
        let now = self.count(keys);
        if end.main > self.revision() {
            return now;
        }
        let has_deletions = self.history_counts(end.main.prev()).0.deletions > 0;
        // An update changes no count. In between, the number may be below 0.
        self.newest_rows_where(keys, |sum| sum.toggled >= end.main).fold(now, |count, newest| {
            let created = newest.create_revision();
            let was_there = match newest.is_deletion() {
                false if created < end.main => true,
                false if created > end.main && !has_deletions => false,
                _ => self.row_before(newest, end).is_some(),
            };
            count.wrapping_add(was_there.into()).wrapping_sub((!newest.is_deletion()).into())
        })
    }
}

#[cfg(test)]
mod tests;
