//! The rules of the store once more, as plainly as they can be written, in maps that forget nothing. Fuzzing and the
//! simulator compare the store with it.

use std::collections::BTreeMap;

use bytes::Bytes;
use kuberaft_types::{LeaseId, LogIndex, LogTime, Revision, RowRevision};

use super::codec::{LEASE_BYTES, row_bytes};
use super::history::RowSum;
use super::lease::new_lease_id;
use super::outcomes::REMEMBERED_MICROS;
use super::{
    Action, Answer, Command, Compare, CompareTarget, Filter, Keys, LeaseRecord, Op, OpResult, RangeRequest,
    RangeResult, Relation, RevisionError, Row, RowChange, Sort, SortBy, Txn, TxnError, TxnResult,
};

/// A store that is slow, and so simple that it is right.
#[derive(Debug)]
pub struct Model {
    /// All rows of each key, deletions included, by rising revision.
    rows: BTreeMap<Bytes, Vec<Row>>,
    /// All changes, by rising revision.
    changes: Vec<RowChange>,
    revision: Revision,
    compacted: Revision,
    leases: BTreeMap<LeaseId, LeaseRecord>,
    /// What is remembered by idempotency key, with the request, the time, and the revision before it.
    outcomes: BTreeMap<Bytes, (Action, TxnResult, LogTime, Revision)>,
    remembered_at: LogTime,
    /// What the keys take, encoded, and what is only there to read earlier revisions.
    key_bytes: u64,
    history_bytes: u64,
    /// What the previous values of the compact revision took, once they are released.
    released_bytes: u64,
    /// Most bytes of keys and leases, and whether nothing can be added.
    quota: Option<(u64, bool)>,
}

impl Default for Model {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            changes: Vec::new(),
            revision: Revision::EMPTY_STORE,
            compacted: Revision(0),
            leases: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            remembered_at: LogTime(0),
            key_bytes: 0,
            history_bytes: 0,
            released_bytes: 0,
            quota: None,
        }
    }
}

/// To be looked at.
impl Model {
    /// As [`View::revision`](super::View::revision).
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// As [`View::compact_revision`](super::View::compact_revision).
    #[must_use]
    pub fn compact_revision(&self) -> Revision {
        self.compacted
    }

    /// All leases that have not ended, by id.
    pub fn leases(&self) -> impl Iterator<Item = &LeaseRecord> {
        self.leases.values()
    }

    /// As [`View::live_bytes`](super::View::live_bytes).
    #[must_use]
    pub fn live_bytes(&self) -> u64 {
        self.key_bytes + (self.leases.len() * LEASE_BYTES) as u64
    }

    /// As [`View::history_bytes`](super::View::history_bytes).
    #[must_use]
    pub fn history_bytes(&self) -> u64 {
        self.history_bytes
    }

    /// What these keys held at a revision, compacted or not, by key.
    pub fn held<'a>(&'a self, keys: &'a Keys, at: Revision) -> impl Iterator<Item = &'a Row> {
        let rows = self.rows.iter().filter(|(key, _)| keys.contains(key)).map(|(_, rows)| rows);
        rows.filter_map(move |rows| {
            let later = rows.partition_point(|row| row.mod_revision() <= at);
            rows[..later].last().filter(|row| !row.is_deletion())
        })
    }

    /// All changes of these revisions, both included and compacted or not.
    #[must_use]
    pub fn changes(&self, first: Revision, last: Revision) -> &[RowChange] {
        let end = self.changes.partition_point(|change| change.row().mod_revision() <= last);
        let begin = self.changes[..end].partition_point(|change| change.row().mod_revision() < first);
        &self.changes[begin..end]
    }

    /// The change that was made at this place of the history.
    #[must_use]
    pub fn change_at(&self, at: RowRevision) -> Option<&RowChange> {
        let place = self.changes.binary_search_by_key(&at, |change| change.row().revision()).ok()?;
        Some(&self.changes[place])
    }

    /// As [`View::range`](super::View::range), of the store when its revision was `now` and its compact revision
    /// `compacted`.
    ///
    /// # Errors
    /// The revision was compacted, or yet to come.
    pub fn range(
        &self,
        request: &RangeRequest,
        now: Revision,
        compacted: Revision,
    ) -> Result<RangeResult, RevisionError> {
        match request.at {
            Revision(0) => Ok(self.range_at(request, now)),
            at if at > now => Err(RevisionError::Future),
            at if at < compacted => Err(RevisionError::Compacted),
            at => Ok(self.range_at(request, at)),
        }
    }

    fn range_at(&self, request: &RangeRequest, at: Revision) -> RangeResult {
        let mut rows: Vec<&Row> = self.held(&request.keys, at).collect();
        let count = rows.len() as u64;
        if request.count_only {
            return RangeResult { count, ..RangeResult::default() };
        }
        let Filter { mod_min, mod_max, create_min, create_max } = request.filter;
        let below = |revision, max| max == Revision(0) || revision <= max;
        rows.retain(|row| row.mod_revision() >= mod_min && below(row.mod_revision(), mod_max));
        rows.retain(|row| row.create_revision() >= create_min && below(row.create_revision(), create_max));
        if let Some(Sort { by, descending }) = request.sort {
            let key = |row: &&Row| match by {
                SortBy::Key => (0, row.key().to_vec()),
                SortBy::Version => (row.version(), Vec::new()),
                SortBy::CreateRevision => (row.create_revision().0, Vec::new()),
                SortBy::ModRevision => (row.mod_revision().0, Vec::new()),
                SortBy::Value => (0, row.value().to_vec()),
            };
            if descending {
                rows.sort_by_key(|row| std::cmp::Reverse(key(row)));
            } else {
                rows.sort_by_key(key);
            }
        }
        let limit = match request.limit {
            0 => rows.len(),
            limit => usize::try_from(limit).unwrap_or(usize::MAX),
        };
        let more = rows.len() > limit;
        rows.truncate(limit);
        RangeResult { rows: rows.into_iter().cloned().collect(), count, more }
    }
}

/// To be changed.
impl Model {
    /// As [`Store::apply`](super::Store::apply).
    ///
    /// # Errors
    /// Why nothing was done.
    pub fn apply(&mut self, at: LogIndex, time: LogTime, command: &Command) -> Answer {
        let answer = self.apply_once(at, time, command);
        self.keep_quota();
        answer
    }

    fn apply_once(&mut self, at: LogIndex, time: LogTime, command: &Command) -> Answer {
        let Command { action, idempotency_key } = command;
        let name = idempotency_key.as_ref().map(|name| name.as_bytes().clone());
        let time = time.max(self.remembered_at);
        if let Some((earlier, result, at, before)) = name.as_ref().and_then(|name| self.outcomes.get(name))
            && time.0 - at.0 < REMEMBERED_MICROS
        {
            // The manual promises the original response, or an error once what it read is compacted.
            return match action {
                _ if earlier != action => Err(TxnError::IdempotencyConflict),
                Action::Txn(txn) | Action::TxnWithLease { txn, .. } => self.repeated(txn, result, *before),
                _ => Ok(result.without_rows()),
            };
        }
        let before = self.revision;
        let result = match action {
            Action::Txn(txn) => self.carry_out(txn)?,
            Action::TxnWithLease { ttl_seconds, txn } => self.carry_out_with_lease(at, *ttl_seconds, txn)?,
            Action::Compact(revision) => self.compact(*revision)?,
            Action::SetQuota(bytes) => {
                self.quota = Some((*bytes, self.is_full()));
                TxnResult { revision: self.revision, ..TxnResult::default() }
            }
            action => self.change_leases(at, action)?,
        };
        if let Some(name) = name {
            self.outcomes.insert(name, (action.clone(), result.clone(), time, before));
            self.remembered_at = time;
        }
        Ok(result)
    }

    /// The `original` result with its reads. Previous values are left out, because no API with idempotency keys shows them.
    fn repeated(&self, txn: &Txn, original: &TxnResult, before: Revision) -> Answer {
        let mut repeated = original.without_rows();
        let ops = if original.unmet.is_none() { &txn.success } else { &txn.failure };
        for (pair, result) in ops.iter().zip(&original.results).zip(&mut repeated.results) {
            match pair {
                (Op::Range(request), found) => {
                    let read_at = if request.at == Revision(0) { before } else { request.at };
                    if read_at < self.compacted {
                        return Err(RevisionError::Compacted.into());
                    }
                    *result = found.clone();
                }
                (Op::Txn(txn), OpResult::Txn(original)) => {
                    *result = OpResult::Txn(self.repeated(txn, original, before)?.into());
                }
                _ => {}
            }
        }
        Ok(repeated)
    }

    fn compact(&mut self, revision: Revision) -> Answer {
        if revision <= self.compacted {
            return Err(RevisionError::Compacted.into());
        }
        if revision > self.revision {
            return Err(RevisionError::Future.into());
        }
        self.forget(revision);
        Ok(TxnResult { revision: self.revision, ..TxnResult::default() })
    }

    fn forget(&mut self, revision: Revision) {
        let forgotten = self.changes(self.compacted, revision.prev()).iter().map(|change| change.sum().bytes);
        self.history_bytes -= forgotten.sum::<u64>() - self.released_bytes;
        (self.compacted, self.released_bytes) = (revision, 0);
    }

    /// As [`Store::release_previous`](super::release_previous). The model keeps the rows, and only stops counting them.
    pub(super) fn release_previous_values(&mut self) {
        let changes = self.changes(self.compacted, self.compacted);
        if changes.len() > 1 && self.released_bytes == 0 {
            let previous = changes
                .iter()
                .filter_map(RowChange::previous)
                .filter(|row| row.mod_revision() < self.compacted);
            self.released_bytes = previous.map(|row| RowSum::of(row).bytes).sum();
            self.history_bytes -= self.released_bytes;
        }
    }

    fn is_full(&self) -> bool {
        self.quota.is_some_and(|(_, is_exceeded)| is_exceeded)
    }

    fn keep_quota(&mut self) {
        let Some((bytes, is_exceeded)) = self.quota else { return };
        let (live_bytes, tenth) = (self.live_bytes(), bytes / 10);
        while self.history_bytes > tenth.max(bytes.saturating_sub(live_bytes))
            && self.compacted < self.revision
        {
            let (first, last) = (self.compacted.0, self.revision.0);
            self.forget(Revision(first + (last - first).div_ceil(2)));
        }
        self.quota = Some((bytes, live_bytes > bytes || (is_exceeded && live_bytes >= bytes - tenth)));
    }

    fn change_leases(&mut self, index: LogIndex, action: &Action) -> Answer {
        let mut results = Vec::new();
        match action {
            Action::Grant { lease, .. } if self.leases.contains_key(lease) => {
                return Err(TxnError::LeaseExists);
            }
            Action::Grant { .. } if self.is_full() => return Err(TxnError::QuotaExceeded),
            &Action::Grant { lease: id, ttl_seconds } => {
                let granted = LeaseRecord { index, id, ttl_seconds, remaining_seconds: ttl_seconds };
                self.leases.insert(id, granted);
            }
            Action::Revoke(lease) if !self.leases.contains_key(lease) => return Err(TxnError::LeaseNotFound),
            Action::Revoke(lease) => results.push(self.end_lease(*lease)),
            Action::Expire { leases, .. } => {
                for (lease, set_by) in leases {
                    if self.leases.get(lease).is_none_or(|lease| lease.index == *set_by) {
                        results.push(self.end_lease(*lease));
                    }
                }
            }
            Action::Renew(leases) => {
                for lease in leases {
                    self.leases.entry(*lease).and_modify(|lease| {
                        (lease.index, lease.remaining_seconds) = (index, lease.ttl_seconds);
                    });
                }
            }
            Action::NoteRemaining { times, .. } => {
                for (lease, set_by, seconds) in times {
                    if let Some(lease) = self.leases.get_mut(lease).filter(|lease| lease.index == *set_by) {
                        lease.remaining_seconds = lease.ttl_seconds.min(*seconds);
                        lease.index = index;
                    }
                }
            }
            Action::Txn(_) | Action::TxnWithLease { .. } | Action::Compact(_) | Action::SetQuota(_) => {
                unreachable!("{action:?}")
            }
        }
        Ok(TxnResult { revision: self.revision, unmet: None, results: results.into() })
    }

    fn end_lease(&mut self, lease: LeaseId) -> OpResult {
        self.leases.remove(&lease);
        let all = Keys::prefix(&[]);
        let rows = self.held(&all, self.revision).filter(|row| row.lease() == lease).cloned().collect();
        self.delete(rows, &mut RowRevision { main: self.revision.next(), sub: 0 })
    }

    fn carry_out(&mut self, txn: &Txn) -> Answer {
        let has_puts = self.check_txn(txn)?;
        if has_puts && self.is_full() {
            return Err(TxnError::QuotaExceeded);
        }
        let before = self.revision;
        Ok(self.run(txn, before, &mut RowRevision { main: before.next(), sub: 0 }))
    }

    fn carry_out_with_lease(&mut self, index: LogIndex, ttl_seconds: u64, txn: &Txn) -> Answer {
        let id = new_lease_id(index, |id| self.leases.contains_key(&id));
        let granted = LeaseRecord { index, id, ttl_seconds, remaining_seconds: ttl_seconds };
        self.leases.insert(id, granted);
        let result = self.carry_out(&txn.clone().with_lease(id));
        if self.held(&Keys::prefix(&[]), self.revision).all(|row| row.lease() != id) {
            self.leases.remove(&id);
        }
        result
    }

    /// Whether a transaction sets keys, if it can be carried out.
    fn check_txn(&self, txn: &Txn) -> Result<bool, TxnError> {
        let mut has_puts = false;
        let holds = txn.compares.iter().all(|compare| self.unmet(compare, self.revision).is_none());
        for op in if holds { &txn.success } else { &txn.failure } {
            match op {
                Op::Put { key, value, lease } => {
                    let is_there = self.held(&Keys::One(key.clone()), self.revision).next().is_some();
                    if lease.is_some_and(|lease| lease != LeaseId::NONE && !self.leases.contains_key(&lease))
                    {
                        return Err(TxnError::LeaseNotFound);
                    }
                    if !is_there && (value.is_none() || lease.is_none()) {
                        return Err(TxnError::KeyNotFound);
                    }
                    has_puts = true;
                }
                Op::Range(request) => {
                    let count = RangeRequest { count_only: true, ..(**request).clone() };
                    self.range(&count, self.revision, self.compacted)?;
                }
                Op::Txn(txn) => has_puts |= self.check_txn(txn)?,
                Op::Delete(_) => {}
            }
        }
        Ok(has_puts)
    }

    /// Compares see the state at `before`, operations what earlier ones have written.
    fn run(&mut self, txn: &Txn, before: Revision, next: &mut RowRevision) -> TxnResult {
        let unmet = txn.compares.iter().find_map(|compare| self.unmet(compare, before));
        let ops = if unmet.is_none() { &txn.success } else { &txn.failure };
        let results = ops.iter().map(|op| match op {
            Op::Put { key, value, lease } => {
                let previous = self.held(&Keys::One(key.clone()), self.revision).next().cloned();
                let value = value.as_deref().or(previous.as_ref().map(Row::value)).unwrap_or_default();
                let lease = lease.or(previous.as_ref().map(Row::lease)).unwrap_or(LeaseId::NONE);
                let create_revision = previous.as_ref().map_or(next.main, Row::create_revision);
                let version = previous.as_ref().map_or(0, Row::version) + 1;
                self.change(Row::put(*next, key, value, create_revision, version, lease), next);
                OpResult::Put { create_revision, version, previous }
            }
            Op::Delete(keys) => self.delete(self.held(keys, self.revision).cloned().collect(), next),
            Op::Range(request) => {
                let at = if request.at == Revision(0) { self.revision } else { request.at };
                OpResult::Range(self.range_at(request, at))
            }
            Op::Txn(txn) => OpResult::Txn(Box::new(self.run(txn, before, next))),
        });
        let results = results.collect();
        TxnResult { revision: self.revision, unmet, results }
    }

    fn delete(&mut self, previous: Vec<Row>, next: &mut RowRevision) -> OpResult {
        for row in &previous {
            self.change(Row::deletion(*next, row.key()), next);
        }
        OpResult::Delete { deleted: previous.len() as u64, previous }
    }

    fn change(&mut self, row: Row, next: &mut RowRevision) {
        let rows = self.rows.entry(Bytes::copy_from_slice(row.key())).or_default();
        let change = RowChange { replaced: rows.last().cloned(), row: row.clone() };
        let size = |row: &Row| if row.is_deletion() { 0 } else { row_bytes(row) as u64 };
        self.key_bytes += size(&row);
        self.key_bytes -= change.replaced.as_ref().map_or(0, size);
        self.history_bytes += change.sum().bytes;
        self.changes.push(change);
        rows.push(row);
        self.revision = next.main;
        next.sub += 1;
    }

    /// Revision of the last write to the first key of which the compare does not hold.
    fn unmet(&self, Compare { keys, relation, target }: &Compare, at: Revision) -> Option<Revision> {
        let holds = |row: Option<&Row>| {
            let (number, wanted) = match target {
                CompareTarget::Version(wanted) => (row.map_or(0, Row::version), *wanted),
                CompareTarget::CreateRevision(wanted) => {
                    (row.map_or(0, |row| row.create_revision().0), wanted.0)
                }
                CompareTarget::ModRevision(wanted) => (row.map_or(0, |row| row.mod_revision().0), wanted.0),
                CompareTarget::Lease(wanted) => (row.map_or(0, |row| row.lease().0), wanted.0),
                CompareTarget::Value(wanted) => {
                    return row.is_some_and(|row| is_related(row.value(), *relation, wanted));
                }
            };
            is_related(&number, *relation, &wanted)
        };
        let mut rows = self.held(keys, at).peekable();
        if rows.peek().is_none() && !holds(None) {
            return Some(Revision(0));
        }
        rows.find(|row| !holds(Some(row))).map(Row::mod_revision)
    }
}

fn is_related<T: PartialOrd + ?Sized>(found: &T, relation: Relation, wanted: &T) -> bool {
    match relation {
        Relation::Equal => found == wanted,
        Relation::NotEqual => found != wanted,
        Relation::Less => found < wanted,
        Relation::Greater => found > wanted,
    }
}
