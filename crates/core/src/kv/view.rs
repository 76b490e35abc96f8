//! The state at one moment: to read, to store, to send.

use std::sync::{Arc, OnceLock};

use kuberaft_types::{FeatureLevel, LeaseId, LogIndex, Revision, RowRevision};

use super::access::{InForce, TenantCount};
use super::codec::{COMPACTION_BYTES, EntryFrames, LEASE_BYTES, QUOTA_BYTES};
use super::digest::{digest_quota, digest_state};
use super::history::{ChangeCounts, History, RowSum};
use super::index::KeySum;
use super::lease::Leases;
use super::outcomes::tables::OutcomeTables;
use super::times::TimeMarks;
use super::tree::{Put, Tree};
use super::values::ValueError;
use super::{Keys, Lease, QuotaRecord, Row, RowChange, StateRecord, StoreRules};

/// The state at one moment. Taking one costs the same for any number of keys, and later writes do not change it:
/// the trees share what is equal.
///
/// Invariants: every key's `create_revision <= mod_revision <= revision`. `rows` is the sum of all rows that
/// [`View::state_records`] has, whether or not the memory of others is free yet.
#[derive(Clone, Debug)]
pub struct View {
    /// The newest row of each key. Of a deleted key, it stays until the deletion is forgotten.
    keys: Tree<Row>,
    history: History,
    pub(super) times: TimeMarks,
    pub(super) leases: Leases,
    pub(super) outcomes: OutcomeTables,
    pub(super) revision: Revision,
    pub(super) quota: Option<QuotaRecord>,
    pub(super) memory_quota: Option<QuotaRecord>,
    /// The cluster's, which decides what the memory quota counts. No record has it: apply sets it.
    pub(super) level: FeatureLevel,
    /// Values of this size become [stubs](super::values). It may differ among replicas.
    pub(super) stub_bytes_min: usize,
    /// Where a failed load of a stub is noted.
    pub(super) read_failure: Option<Arc<OnceLock<ValueError>>>,
    /// Those of the entry that is being applied.
    pub(super) frames: EntryFrames,
    pub(super) in_force: Arc<InForce>,
    /// What each tenant's keys and values take, in the order of the prefixes.
    pub(super) tenant_counts: Tree<TenantCount>,
    rows: RowSum,
    rules: StoreRules,
}

/// Why the state of a revision cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RevisionError {
    /// It is forgotten.
    #[error("the revision has been compacted")]
    Compacted,
    /// It is yet to come.
    #[error("the requested revision is in the future")]
    Future,
}

impl View {
    /// Without keys.
    pub(super) fn at(revision: Revision) -> Self {
        Self {
            keys: Tree::default(),
            history: History::default(),
            times: TimeMarks::default(),
            leases: Leases::default(),
            outcomes: OutcomeTables::default(),
            revision,
            quota: None,
            memory_quota: None,
            level: FeatureLevel(0),
            stub_bytes_min: usize::MAX,
            read_failure: None,
            frames: EntryFrames::default(),
            in_force: Arc::default(),
            tenant_counts: Tree::default(),
            rows: RowSum::default(),
            rules: StoreRules::default(),
        }
    }

    pub(super) fn rules(&self) -> StoreRules {
        self.rules
    }

    pub(super) fn set_rules(&mut self, rules: StoreRules) {
        self.rules = rules;
    }

    /// What a key holds.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&Row> {
        self.keys.get(key).filter(|row| !row.is_deletion())
    }

    /// How many of these keys there are. Costs no more than [`View::get`], twice.
    #[must_use]
    pub fn count(&self, keys: &Keys) -> u64 {
        let before = |key: &[u8]| self.keys.sum_before(key).count;
        let count = match keys {
            Keys::One(key) => usize::from(self.get(key).is_some()),
            Keys::Range { from, to } => before(to).saturating_sub(before(from)),
            Keys::From(from) => self.len() - before(from),
        };
        self.rules.count(count, || self.newest_rows(keys).count()) as u64
    }

    /// What these keys hold, by key.
    pub fn rows<'a>(&'a self, keys: &'a Keys) -> impl Iterator<Item = &'a Row> {
        self.rows_where(keys, |_| true)
    }

    /// As [`View::rows`], but it may pass over subtrees whose sums are not wanted.
    pub(super) fn rows_where<'a>(
        &'a self,
        keys: &'a Keys,
        is_wanted: impl Fn(&KeySum) -> bool,
    ) -> impl Iterator<Item = &'a Row> {
        self.newest_rows_where(keys, move |sum| sum.count > 0 && is_wanted(sum))
            .filter(|row| !row.is_deletion())
    }

    /// What the keys from this one on hold. A caller that knows how many it wants saves a comparison for each.
    pub(super) fn rows_from(&self, key: &[u8]) -> impl Iterator<Item = &Row> {
        self.keys.iter_where(key, |sum| sum.count > 0).filter(|row| !row.is_deletion())
    }

    /// As [`View::rows_where`], with deletions that are remembered.
    pub(super) fn newest_rows_where<'a>(
        &'a self,
        keys: &'a Keys,
        is_wanted: impl Fn(&KeySum) -> bool,
    ) -> impl Iterator<Item = &'a Row> {
        self.keys.iter_where(keys.first(), is_wanted).take_while(|row| keys.contains(row.key()))
    }

    /// As [`View::rows`], with deletions that are remembered.
    pub(super) fn newest_rows<'a>(&'a self, keys: &'a Keys) -> impl Iterator<Item = &'a Row> {
        self.newest_rows_where(keys, |_| true)
    }

    /// The newest rows of a range by falling key. Without `with_deletions`, it may leave out deletions.
    pub(super) fn newest_rows_backwards<'a>(
        &'a self,
        keys: &'a Keys,
        with_deletions: bool,
    ) -> impl Iterator<Item = &'a Row> {
        let end = if let Keys::Range { to, .. } = keys { Some(&to[..]) } else { None };
        let rows = self.keys.iter_before(end, if with_deletions { |_| true } else { |sum| sum.count > 0 });
        rows.take_while(|row| keys.contains(row.key()))
    }

    /// What a key held at a revision.
    ///
    /// # Errors
    /// The revision is compacted, or yet to come.
    pub fn get_at(&self, key: &[u8], at: Revision) -> Result<Option<&Row>, RevisionError> {
        self.check_revision(at)?;
        Ok(self.keys.get(key).and_then(|newest| self.row_at(newest, at)))
    }

    pub(super) fn check_revision(&self, at: Revision) -> Result<(), RevisionError> {
        match at {
            at if at > self.revision => Err(RevisionError::Future),
            at if at < self.compact_revision() => Err(RevisionError::Compacted),
            _ => Ok(()),
        }
    }

    /// What the key of its newest row held at a revision that is not compacted.
    pub(super) fn row_at<'a>(&'a self, newest: &'a Row, at: Revision) -> Option<&'a Row> {
        self.history.row_at(newest, at).filter(|row| !row.is_deletion())
    }

    pub(super) fn get_before(&self, key: &[u8], end: RowRevision) -> Option<&Row> {
        self.row_before(self.keys.get(key)?, end)
    }

    /// As [`View::row_at`], just before a change that may be in the middle of its transaction.
    pub(super) fn row_before<'a>(&'a self, newest: &'a Row, end: RowRevision) -> Option<&'a Row> {
        let mut row = self.history.row_at(newest, end.main)?;
        while row.revision() >= end {
            row = self.history.before(row)?;
        }
        Some(row).filter(|row| !row.is_deletion())
    }

    /// The row that a key got at `revision`, if it is still kept, be it only as a previous value.
    pub(super) fn row_of(&self, key: &[u8], revision: RowRevision) -> Option<&Row> {
        let is_wanted = |row: &&Row| row.revision() == revision && row.key() == key;
        let change = self.history.iter_from(revision).next().map(RowChange::row);
        change.filter(is_wanted).or_else(|| self.row_at(self.keys.get(key)?, revision.main).filter(is_wanted))
    }

    /// All changes from a revision on, in order. Those of one revision belong together.
    ///
    /// # Errors
    /// The revision is compacted. Its own changes are there for the compact revision itself.
    pub fn changes(&self, from: Revision) -> Result<impl Iterator<Item = &RowChange>, RevisionError> {
        if from < self.compact_revision() {
            return Err(RevisionError::Compacted);
        }
        Ok(self.changes_since(from))
    }

    /// As [`View::changes`], for a revision that is not compacted.
    pub(super) fn changes_since(&self, from: Revision) -> impl Iterator<Item = &RowChange> {
        self.changes_from(RowRevision { main: from, sub: 0 })
    }

    /// As [`View::changes_since`], from the middle of a revision on.
    pub(super) fn changes_from(&self, first: RowRevision) -> impl Iterator<Item = &RowChange> {
        self.history.iter_from(first)
    }

    /// The remembered changes before one, the latest first.
    pub(super) fn changes_before(&self, end: RowRevision) -> impl Iterator<Item = &RowChange> {
        self.history.iter_before(end)
    }

    /// Returns the changes of `keys` from a revision on, in order, or `None` if there are more than `count_max`. It follows each changed
    /// key back from the index, so the changes of other keys cost nothing. The revision must not be compacted.
    pub(super) fn changes_of<'a>(
        &'a self,
        keys: &'a Keys,
        from: Revision,
        count_max: usize,
    ) -> Option<Vec<&'a RowChange>> {
        let mut changes = Vec::new();
        for newest in self.newest_rows_where(keys, |sum| sum.changed >= from) {
            let mut next = Some(newest);
            while let Some(row) = next.filter(|row| row.mod_revision() >= from) {
                let change = self.history.change_of(row).filter(|_| changes.len() < count_max)?;
                changes.push(change);
                next = change.replaced.as_ref();
            }
        }
        changes.sort_by_cached_key(|change| change.row.revision());
        Some(changes)
    }

    /// Returns a view that has only the changes, from `from` on, which may be compacted. Nothing since may be swept yet.
    pub(super) fn history_from(&self, from: Revision) -> Self {
        Self { history: self.history.tail(from), rules: self.rules, ..Self::at(self.revision) }
    }

    /// Counts the changes after a revision, and all that are remembered.
    pub(super) fn history_counts(&self, after: Revision) -> (ChangeCounts, ChangeCounts) {
        (self.history.count_from(after.min(self.revision).next()), self.history.count_from(Revision(0)))
    }

    /// A lease that has not ended.
    #[must_use]
    pub fn lease(&self, id: LeaseId) -> Option<&Lease> {
        self.leases.get(id)
    }

    /// All leases that have not ended, by id.
    pub fn leases(&self) -> impl Iterator<Item = &Lease> {
        self.leases.iter()
    }

    /// The leases that were changed after this entry, and have not ended.
    pub(super) fn leases_changed_after(&self, index: LogIndex) -> impl Iterator<Item = &Lease> {
        self.leases.changed_after(index)
    }

    /// How many leases have not ended.
    #[must_use]
    pub fn lease_count(&self) -> u64 {
        self.leases.bytes() / LEASE_BYTES as u64
    }

    /// How much the state may hold; `None` until a leader has set it.
    #[must_use]
    pub fn quota(&self) -> Option<QuotaRecord> {
        self.quota
    }

    /// One for each transaction that changed something, from [`Revision::EMPTY_STORE`].
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The first revision whose state can be read and whose changes are remembered; 0 if none was forgotten.
    #[must_use]
    pub fn compact_revision(&self) -> Revision {
        self.history.compact_revision()
    }

    /// Whether the memory of what was compacted or has expired is free.
    #[must_use]
    pub fn is_swept(&self) -> bool {
        self.history.is_swept(self.rules) && self.outcomes.is_swept()
    }

    /// Number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys.sum().count
    }

    /// Whether there are no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A digest of the whole state, history and remembered outcomes included; equal on replicas that applied the same log.
    /// Costs nothing to ask for: it is kept up to date by every change. Finds divergence, not malice.
    #[must_use]
    pub fn hash(&self) -> u64 {
        let quota = self.quota.map_or(0, digest_quota);
        let digests = [
            self.rows.digest,
            self.leases.digest(),
            self.outcomes.digest(),
            quota,
            self.in_force.sums().digest,
        ];
        let sum = digests.into_iter().fold(0, u64::wrapping_add);
        digest_state(sum, self.revision, self.compact_revision())
    }

    /// What makes a new store of this revision equal to this one: compact revision, quota and leases, then what the keys
    /// held before it and all changes since, by rising revision, then the outcomes by rising index. Does not borrow the view, so that a
    /// checkpoint or a transfer can take its time over it. It releases each row that it has returned.
    pub fn state_records(&self) -> impl Iterator<Item = StateRecord> + Send + use<> {
        let compacted = self.compact_revision();
        let compaction = (compacted > Revision(0)).then_some(StateRecord::Compaction(compacted));
        let mut rows = self.rows_by_revision().into_iter().peekable();
        let mut marks = self.times.since(compacted).peekable();
        // Each mark precedes its rows, as in the changes that apply reports.
        let rows = std::iter::from_fn(move || {
            let mark =
                marks.next_if(|mark| rows.peek().is_none_or(|row| mark.revision <= row.mod_revision()));
            mark.map(StateRecord::Time).or_else(|| rows.next().map(StateRecord::Row))
        });
        let mut outcomes: Vec<_> = self.outcomes.records().map(StateRecord::Outcome).collect();
        if let Some(access) = self.in_force.record() {
            let is_earlier = |record: &_| matches!(record, StateRecord::Outcome(outcome) if outcome.index < access.index());
            outcomes.insert(outcomes.partition_point(is_earlier), StateRecord::Access(access.clone()));
        }
        let leases: Vec<StateRecord> = self.leases.iter().flat_map(Lease::state_records).collect();
        let quota = self
            .quota
            .map(StateRecord::Quota)
            .into_iter()
            .chain(self.memory_quota.map(StateRecord::MemoryQuota));
        compaction.into_iter().chain(quota).chain(leases).chain(rows).chain(outcomes)
    }

    /// The rows of [`View::state_records`]. A clone of the history would keep all of its rows in memory until the end.
    #[must_use]
    pub fn rows_by_revision(&self) -> Vec<Row> {
        let compacted = self.compact_revision();
        // Keys that did not change since, and what the others held before their first change since.
        let newest = self.keys.iter().filter(|row| !row.is_deletion());
        let replaced = self.changes_since(compacted).filter_map(RowChange::previous);
        let before = newest.chain(replaced).filter(|row| row.mod_revision() < compacted);
        // With the main revision next to each pointer, the sort reads few rows.
        let mut base = Vec::with_capacity(self.len());
        base.extend(before.map(|row| (row.mod_revision(), row.clone())));
        base.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| a.1.revision().cmp(&b.1.revision())));
        let mut rows: Vec<Row> = base.into_iter().map(|(_, row)| row).collect();
        rows.extend(self.changes_since(compacted).map(|change| change.row().clone()));
        rows.shrink_to_fit();
        rows
    }

    /// Bytes that [`View::state_records`] take, encoded, without times of revisions, users of leases and the memory quota.
    /// Costs nothing to ask for, as [`View::hash`].
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        let compaction = if self.compact_revision() > Revision(0) { COMPACTION_BYTES as u64 } else { 0 };
        let quota = if self.quota.is_some() { QUOTA_BYTES as u64 } else { 0 };
        let access = self.in_force.sums().bytes;
        compaction + quota + access + self.rows.bytes + self.leases.bytes() + self.outcomes.bytes()
    }

    /// What those of keys and leases take, without history.
    #[must_use]
    pub fn live_bytes(&self) -> u64 {
        self.rows.bytes + self.leases.bytes() - self.history.bytes()
    }

    /// What those of them take that are only there to read earlier revisions.
    #[must_use]
    pub fn history_bytes(&self) -> u64 {
        self.history.bytes()
    }

    /// The quota for [`View::memory_bytes`].
    #[must_use]
    pub fn memory_quota(&self) -> Option<QuotaRecord> {
        self.memory_quota
    }

    /// As [`View::live_bytes`], with a stub in place of each large value, whether this replica has stubs or not.
    #[must_use]
    pub fn resident_bytes(&self) -> u64 {
        self.live_rows().resident_bytes + self.leases.bytes()
    }

    pub(super) fn saved_bytes(&self) -> u64 {
        self.rows.saved_bytes
    }

    /// The sum of the keys' newest rows.
    pub(super) fn live_rows(&self) -> RowSum {
        let mut live = self.rows;
        live -= self.history.sum();
        live
    }

    /// The sum of the rows that only the history needs.
    pub(super) fn history_rows(&self) -> RowSum {
        self.history.sum()
    }

    /// The same for the changes before a revision.
    pub(super) fn history_rows_before(&self, revision: Revision) -> RowSum {
        let mut sum = self.history.sum_before(revision);
        sum -= self.history.sum_before(self.compact_revision());
        sum
    }

    /// Gives a key the row that `make` makes of what it holds. [`View::remember`] must follow.
    pub(super) fn change(&mut self, key: &[u8], make: impl FnOnce(Option<&Row>) -> Row) -> RowChange {
        let there = |newest: Option<&Row>| {
            make(newest.filter(|newest| !newest.is_deletion())).stubbed(self.stub_bytes_min)
        };
        let Put { entry: row, replaced, .. } = self.keys.put(key, there);
        let change = RowChange { row, replaced };
        self.leases.follow(&change.row, change.replaced.as_ref());
        self.count_for_tenant(&change.row, change.replaced.as_ref());
        self.rows += RowSum::of(&change.row);
        change
    }

    /// Replaces `row`, the newest of its key, with a copy. Returns false if anybody but the caller, the index and its lease has it.
    pub(super) fn relocate(&mut self, row: &Row) -> bool {
        let owners = 2 + usize::from(self.lease(row.lease()).is_some());
        // Another view shares whole nodes. It counts as an owner only here, once the node has been copied for this change.
        let copy = self.keys.update(row.key(), |newest| {
            (newest.owners() == owners).then(|| {
                *newest = newest.copied();
                newest.clone()
            })
        });
        copy.flatten().inspect(|copy| self.leases.follow(copy, None)).is_some()
    }

    /// Adds a change to the history, unless it is compacted.
    pub(super) fn remember(&mut self, change: RowChange) {
        if change.row.mod_revision() >= self.compact_revision() {
            self.history.push(change);
        } else {
            self.rows -= change.sum();
            forget(&mut self.keys, &change.row);
        }
    }

    /// Forgets what is only needed to read revisions before `revision`, which must be above the compact revision.
    pub(super) fn compact(&mut self, revision: Revision) {
        self.rows -= self.history.compact(revision);
        self.times.compact(revision);
    }

    /// Forgets what the keys held before the compact revision changed them, if it changed several.
    pub(super) fn release_previous_values(&mut self) {
        self.rows -= self.history.release_previous_values();
    }

    pub(super) fn holds_previous_values(&self) -> bool {
        self.history.holds_previous_values()
    }

    /// Frees the memory of some forgotten changes or outcomes. False if there is no more to do.
    pub(super) fn sweep(&mut self) -> bool {
        let keys = &mut self.keys;
        self.history.sweep(self.rules, |deletion| forget(keys, deletion)) || self.outcomes.sweep()
    }

    /// Returns the number of keys and remembered changes, without a pass over them. The view has at most twice as many rows.
    #[must_use]
    pub fn row_estimate(&self) -> u64 {
        self.len() as u64 + self.history.count_from(Revision(0)).changes
    }

    /// Returns the rows of revision `at` that are no newer than the compact revision, by revision.
    ///
    /// It takes one pass over the keys and one over the changes after `at`. A range at an earlier revision would instead search the
    /// history for each key, which takes many times as long in a large store.
    ///
    /// # Errors
    /// The revision is compacted, or yet to come.
    pub fn compacted_rows_at(&self, at: Revision) -> Result<Vec<&Row>, RevisionError> {
        self.check_revision(at)?;
        // Such a row is either still there, or a change after `at` has replaced it.
        let present = self.keys.iter().filter(|row| !row.is_deletion());
        let replaced = self.changes_since(at.next()).filter_map(RowChange::previous);
        let compacted = self.compact_revision();
        let mut rows: Vec<&Row> =
            present.chain(replaced).filter(|row| row.mod_revision() <= compacted).collect();
        rows.sort_by_cached_key(|row| row.revision());
        Ok(rows)
    }
}

/// Drops the newest row of a key if it is a deletion that nobody can see any more.
fn forget(keys: &mut Tree<Row>, row: &Row) {
    if row.is_deletion() && keys.get(row.key()) == Some(row) {
        keys.remove(row.key());
    }
}

#[cfg(test)]
impl View {
    /// How many keys and changes take memory.
    pub(super) fn kept(&self) -> (usize, usize) {
        (self.keys.iter().count(), self.history.kept())
    }

    pub(super) fn history(&self) -> &History {
        &self.history
    }
}
