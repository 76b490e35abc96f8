//! Estimates the work of a request before it runs, in scanned rows.
//!
//! An estimate is an upper bound and takes logarithmic time. It depends only on the replicated state, never on what a
//! replica has swept, because apply refuses an entry by it. Changing a weight therefore needs a feature level.

use kuberaft_types::{LeaseId, Revision};

use super::range::ranked_bytes;
use super::{
    Action, Compare, CompareTarget, Filter, Keys, Op, Ops, RangeRequest, Row, SortBy, Txn, View, Work,
};

/// Work that a thread may do while others wait for it: a few hundred microseconds.
const BRIEF: u64 = 8_192;
/// Work that takes less time than waking a thread for it.
const LIGHT: u64 = 512;
/// Comparing this many bytes costs as much as scanning a row.
const BYTES_PER_ROW: u64 = 512;
/// An upper bound for the size of a value.
const VALUE_BYTES: u64 = 2 << 20;
/// Finding both ends of a range in the index.
const SEEK: u64 = 16;
/// Following a change back to the row that it replaced.
const UNDO: u64 = 8;
/// Reading one key at an earlier revision, from the nearest landmark.
const PAST_KEY: u64 = 128;
/// Deleting a key.
const DELETION: u64 = 16;

impl View {
    /// Whether a range is read too quickly to be worth another thread.
    #[must_use]
    pub fn is_brief_range(&self, request: &RangeRequest) -> bool {
        self.reading_cost(request) <= BRIEF
    }

    /// Whether a transaction runs too quickly to be worth another thread, whichever branches it takes.
    #[must_use]
    pub fn is_brief_txn(&self, txn: &Txn) -> bool {
        self.spend_on_txn(txn, BRIEF).is_some()
    }

    /// Whether a transaction scans so little that any thread may apply it, whichever branches it takes.
    #[must_use]
    pub fn is_light_txn(&self, txn: &Txn) -> bool {
        self.spend_on_txn(txn, LIGHT).is_some()
    }

    /// The most memory that reading a range takes: the list of its rows, and their sort.
    #[must_use]
    pub fn range_memory_bytes(&self, request: &RangeRequest) -> usize {
        if request.count_only || matches!(request.keys, Keys::One(_)) {
            return 0;
        }
        let deleted_since =
            if request.at == Revision(0) { 0 } else { self.history_counts(request.at).0.deletions };
        let rows = self.count(&request.keys) + deleted_since;
        let rows = if request.limit == 0 { rows } else { rows.min(request.limit) };
        usize::try_from(rows).unwrap_or(usize::MAX)
            * (size_of::<Row>() + request.sort.map_or(0, ranked_bytes))
    }

    /// The same for a transaction, whichever branches it takes.
    #[must_use]
    pub fn txn_memory_bytes(&self, txn: &Txn) -> usize {
        let of_op = |op: &Op| match op {
            Op::Range(request) => self.range_memory_bytes(request),
            Op::Txn(txn) => self.txn_memory_bytes(txn),
            Op::Put { .. } | Op::Delete(_) => 0,
        };
        let of_branch = |ops: &Ops| ops.iter().map(of_op).sum::<usize>();
        of_branch(&txn.success).max(of_branch(&txn.failure))
    }

    /// The bytes of the values that a transaction's puts leave as they are, whichever branches it takes.
    #[must_use]
    pub fn kept_value_bytes(&self, txn: &Txn) -> u64 {
        let of_op = |op: &Op| match op {
            Op::Put { key, value: None, .. } => self.get(key).map_or(0, |row| row.value_len() as u64),
            Op::Txn(txn) => self.kept_value_bytes(txn),
            Op::Put { .. } | Op::Delete(_) | Op::Range(_) => 0,
        };
        let of_branch = |ops: &Ops| ops.iter().map(of_op).sum::<u64>();
        of_branch(&txn.success).max(of_branch(&txn.failure))
    }

    /// Subtracts the cost of a transaction from `left`. Returns `None` as soon as that is used up.
    fn spend_on_txn(&self, txn: &Txn, left: u64) -> Option<u64> {
        let spend = |left: u64, compare| left.checked_sub(self.compare_cost(compare));
        let left = txn.compares.iter().try_fold(left, spend)?;
        txn.success.iter().chain(&txn.failure).try_fold(left, |left, op| match op {
            Op::Put { .. } | Op::Delete(Keys::One(_)) => Some(left),
            Op::Delete(keys) => left.checked_sub(SEEK + self.count(keys) * DELETION),
            Op::Range(request) => left.checked_sub(self.reading_cost(request)),
            Op::Txn(txn) => self.spend_on_txn(txn, left),
        })
    }

    pub(super) fn compare_cost(&self, Compare { keys, target, .. }: &Compare) -> u64 {
        if matches!(keys, Keys::One(_)) {
            return 0;
        }
        let operand_bytes = if let CompareTarget::Value(value) = target { value.len() } else { 0 };
        SEEK + self.count(keys) * per_row(keys.size_bytes() + operand_bytes)
    }

    /// As [`View::range_cost`], where no entry's fate depends on it. An order by key needs no sort.
    fn reading_cost(&self, request: &RangeRequest) -> u64 {
        if request.sort.is_some_and(|sort| sort.by == SortBy::Key) {
            return self.range_cost(&RangeRequest { sort: None, ..request.clone() }, 0);
        }
        self.range_cost(request, 0)
    }

    /// The cost of a range after its transaction has made up to `own_changes` changes.
    pub(super) fn range_cost(&self, request: &RangeRequest, own_changes: u64) -> u64 {
        let RangeRequest { keys, at, limit, count_only, filter, sort } = request;
        let is_past = *at != Revision(0) && (*at < self.revision() || own_changes > 0);
        if matches!(keys, Keys::One(_)) {
            return if is_past { PAST_KEY } else { 1 };
        }
        if *count_only && !is_past {
            return SEEK;
        }
        let (mut rows, mut undoing) = (self.count(keys), 0);
        if is_past {
            let (since, remembered) = self.history_counts(*at);
            // The scan passes over tombstones, of which the index has no count by range.
            rows += remembered.deletions;
            undoing = (since.changes + own_changes) * UNDO;
        }
        let returned = if *limit == 0 { rows } else { rows.min(*limit) };
        let ends_early = !is_past && sort.is_none() && *filter == Filter::default();
        let mut scanning = if ends_early { returned } else { rows } * per_row(keys.size_bytes());
        if let Some(sort) = sort {
            if sort.by == SortBy::Value {
                let stored_bytes = if is_past { self.size_bytes() } else { self.live_bytes() };
                scanning += rows.saturating_mul(VALUE_BYTES).min(stored_bytes) / BYTES_PER_ROW;
            }
            // Each row may sink through a heap of the returned ones.
            scanning *= u64::from(returned.max(1).ilog2() + 1);
        }
        SEEK + undoing + scanning
    }
}

fn per_row(compared_bytes: usize) -> u64 {
    1 + compared_bytes as u64 / BYTES_PER_ROW
}

/// The work that apply may still do before readers should stop waiting for it.
#[derive(Clone, Copy, Debug)]
pub struct BriefWork(Option<u64>);

impl Default for BriefWork {
    fn default() -> Self {
        Self(Some(BRIEF))
    }
}

impl BriefWork {
    /// Adds the cost of `action` on `state`. Returns whether all the work together is still brief.
    pub fn add(&mut self, state: &View, action: &Action) -> bool {
        let ending = |id: LeaseId| state.lease(id).map_or(0, |lease| lease.key_count() as u64 * DELETION);
        self.0 = self.0.and_then(|left| match action {
            Action::Txn(txn) | Action::TxnWithLease { txn, .. } => state.spend_on_txn(txn, left),
            Action::Revoke(lease) => left.checked_sub(ending(*lease)),
            Action::Expire { leases, .. } => left.checked_sub(leases.iter().map(|(id, _)| ending(*id)).sum()),
            Action::Compact(_)
            | Action::SetQuota(_)
            | Action::Grant { .. }
            | Action::Renew(_)
            | Action::NoteRemaining { .. } => Some(left),
        });
        self.0.is_some()
    }

    /// As [`BriefWork::add`]. A change of access is never brief: it hashes all users, and may scan a new quota's keys.
    pub fn add_work(&mut self, state: &View, work: &Work) -> bool {
        match work {
            Work::Command(command) => self.add(state, &command.action),
            Work::Access(_) => {
                self.0 = None;
                false
            }
        }
    }
}

#[cfg(test)]
mod tests;
