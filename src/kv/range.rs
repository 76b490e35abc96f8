//! Reading ranges of keys, now and at earlier revisions.

use super::{Keys, RevisionError, Row, View};
use crate::types::Revision;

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

impl Sort {
    fn apply(self, rows: &mut [Row]) {
        let by = |left: &Row, right: &Row| match self.by {
            SortBy::Key => left.key().cmp(right.key()),
            SortBy::Version => left.version().cmp(&right.version()),
            SortBy::CreateRevision => left.create_revision().cmp(&right.create_revision()),
            SortBy::ModRevision => left.mod_revision().cmp(&right.mod_revision()),
            SortBy::Value => left.value().cmp(right.value()),
        };
        rows.sort_by(|left, right| if self.descending { by(right, left) } else { by(left, right) });
    }
}

impl View {
    /// Reads a range. Without filter and order, it takes time for the rows that are returned, and not for those in the
    /// range. For an earlier revision, the changes since then add to that.
    ///
    /// # Errors
    /// The revision is compacted, or yet to come.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResult, RevisionError> {
        let RangeRequest { keys, at, limit, count_only, filter, sort } = request;
        let at = if *at == Revision(0) { self.revision() } else { *at };
        self.check_revision(at)?;
        if let Keys::One(key) = keys {
            let row = self.get_at(key, at)?;
            let rows = row.filter(|row| !count_only && filter.takes(row)).into_iter().cloned().collect();
            return Ok(RangeResult { rows, count: row.is_some().into(), more: false });
        }
        let count = self.count_at(keys, at);
        if *count_only {
            return Ok(RangeResult { count, ..RangeResult::default() });
        }
        let limit = if *limit == 0 { usize::MAX } else { usize::try_from(*limit).unwrap_or(usize::MAX) };
        if sort.is_none() && *filter == Filter::default() {
            let rows: Vec<Row> = self.rows_at(keys, at).take(limit).cloned().collect();
            return Ok(RangeResult { more: count > rows.len() as u64, rows, count });
        }
        let mut rows: Vec<Row> = self.rows_at(keys, at).filter(|row| filter.takes(row)).cloned().collect();
        if let Some(sort) = sort {
            sort.apply(&mut rows);
        }
        let more = rows.len() > limit;
        rows.truncate(limit);
        rows.shrink_to_fit();
        Ok(RangeResult { rows, count, more })
    }

    /// The most rows that a range returns after up to `puts` more keys were added.
    pub(super) fn rows_max(&self, request: &RangeRequest, puts: u64) -> Result<u64, RevisionError> {
        let at = if request.at == Revision(0) { self.revision() } else { request.at };
        self.check_revision(at)?;
        Ok(match request {
            RangeRequest { count_only: true, .. } => 0,
            RangeRequest { keys: Keys::One(_), .. } => 1,
            RangeRequest { keys, limit: 0, .. } => self.count_at(keys, at) + puts,
            RangeRequest { keys, limit, .. } => (self.count_at(keys, at) + puts).min(*limit),
        })
    }

    fn rows_at<'a>(&'a self, keys: &'a Keys, at: Revision) -> Box<dyn Iterator<Item = &'a Row> + 'a> {
        if at == self.revision() {
            return Box::new(self.rows(keys));
        }
        Box::new(self.newest_rows(keys).filter_map(move |newest| self.row_at(newest, at)))
    }

    fn count_at(&self, keys: &Keys, at: Revision) -> u64 {
        let now = self.count(keys);
        if self.revision().0 - at.0 > now {
            return self.rows_at(keys, at).count() as u64;
        }
        // Undo what happened since. In between, the number may be below 0.
        self.changes_since(at.next()).filter(|change| keys.contains(change.row().key())).fold(
            now,
            |count, change| {
                let (before, after) = (change.previous().is_some(), !change.row().is_deletion());
                count.wrapping_add(before.into()).wrapping_sub(after.into())
            },
        )
    }
}

#[cfg(test)]
mod tests;
