//! What a transaction does to the state.

use std::sync::Arc;

use kuberaft_types::{FeatureLevel, LeaseId, LogIndex, LogTime, Revision, RowRevision};
use smallvec::SmallVec;

use super::access::{AccessError, Growth};
use super::digest::digest_action;
use super::footprint::FOOTPRINT_LEVEL;
use super::holdings::Payer;
use super::lease::new_lease_id;
use super::outcomes::tables::OutcomeKind;
use super::submission::{SubmitError, SubmitResult};
use super::txn::{CHANGES_MAX, KEPT_BYTES_MAX, ROWS_MAX, SCAN_LIMIT_LEVEL, SCANNED_MAX};
use super::{
    Action, Answer, Command, Compare, CompareTarget, Keys, LeaseRecord, Op, OpResult, RangeResult,
    Remembered, RevisionError, Row, RowChange, StateRecord, Store, Txn, TxnError, TxnResult, View,
};

/// A delete of more keys reports them as one record, and returns them only to a client that has asked.
const BULK_KEYS_MIN: usize = 1 << 16;

/// What decides how a command is charged.
#[derive(Clone, Copy)]
pub(super) struct Terms<'a> {
    pub(super) level: FeatureLevel,
    pub(super) payer: Payer<'a>,
    pub(super) outcome_kind: OutcomeKind,
    /// Whether the client gets what deleted keys held.
    pub(super) shows_previous: bool,
}

impl Terms<'_> {
    fn unlimited(level: FeatureLevel) -> Self {
        Self { level, payer: Payer::Nobody, outcome_kind: OutcomeKind::Evictable, shows_previous: true }
    }
}

impl Store {
    /// Applies a command, which came with the entry at `at` and was made at `time`, and says what it did; pushes the
    /// changes, if there were any, to `changes`. They share the state's rows.
    ///
    /// The limits are those of feature level 0; see [`Store::execute_at_level`].
    ///
    /// All changes of a transaction have one revision. A transaction that changes nothing takes none.
    ///
    /// A command with an idempotency key whose outcome is remembered changes nothing: it is answered as it was the
    /// first time or, if it asks for something else, with [`TxnError::IdempotencyConflict`].
    ///
    /// # Errors
    /// Why nothing was done.
    ///
    /// # Panics
    /// Entries with idempotency keys whose indexes do not rise.
    pub fn execute_command(
        &mut self,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<StateRecord>,
    ) -> Answer {
        self.execute_at_level(FeatureLevel(0), at, time, command, changes)
    }

    /// As [`Store::execute_command`], with the limits of `level`: the cluster's feature level at this place of the log. Neither checks
    /// a permission; [`Store::execute`] does.
    ///
    /// # Errors
    /// Why nothing was done.
    pub(crate) fn execute_at_level(
        &mut self,
        level: FeatureLevel,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<StateRecord>,
    ) -> Answer {
        self.execute_for(Terms::unlimited(level), at, time, command, changes).map_err(|error| match error {
            SubmitError::Txn(error) => error,
            SubmitError::ReadsGone { .. } => RevisionError::Compacted.into(),
            SubmitError::Denied { refusal, .. } => unreachable!("{refusal}, although nobody is charged"),
            SubmitError::Forgotten => unreachable!("a command has no bound"),
        })
    }

    /// As [`Store::execute_at_level`], and charges a payer for the command's lease and outcome.
    pub(super) fn execute_for(
        &mut self,
        terms: Terms<'_>,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<StateRecord>,
    ) -> SubmitResult {
        self.set_level(terms.level);
        let answer = self.apply_once(terms, at, time, command, changes);
        self.keep_quota(at, changes);
        answer
    }

    fn apply_once(
        &mut self,
        Terms { level, payer, outcome_kind, shows_previous }: Terms<'_>,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<StateRecord>,
    ) -> SubmitResult {
        let bounds = Bounds::of_entry(level, shows_previous);
        let Command { action, idempotency_key } = command;
        let Some(idempotency_key) = idempotency_key else {
            return self.act_for(payer, bounds, at, &action, changes);
        };
        let key = idempotency_key.as_bytes();
        // A leader that errs may stamp an entry with an earlier time than the one before it. Every replica has the same
        // entries, so that all correct it in the same way.
        let time = time.max(self.now.outcomes.last_time());
        let request_hash = digest_action(&action);
        if let Some(earlier) = self.now.outcomes.get(key, time) {
            if earlier.request_hash != request_hash && !earlier.is_migrated_outcome_of(&action) {
                return Err(TxnError::IdempotencyConflict.into());
            }
            return match &action {
                Action::Txn(txn) | Action::TxnWithLease { txn, .. } => {
                    self.with_original_reads(txn, earlier.result.clone())
                }
                _ => Ok(earlier.result.clone()),
            };
        }
        let key = outcome_kind.stored_key(key);
        self.admit_outcome(payer, level, (&key, time), &action, changes)
            .map_err(|refusal| SubmitError::Denied { refusal, revision: self.revision() })?;
        let result = self.act_for(payer, bounds, at, &action, changes)?;
        let remembered = result.without_rows();
        let outcome = Arc::new(Remembered { index: at, time, key, request_hash, result: remembered });
        self.charge_outcome(payer, level, &outcome, changes);
        self.now.outcomes.add(Arc::clone(&outcome));
        changes.push(StateRecord::Outcome(outcome));
        Ok(result)
    }

    fn act_for(
        &mut self,
        payer: Payer<'_>,
        bounds: Bounds<'_>,
        at: LogIndex,
        action: &Action,
        changes: &mut Vec<StateRecord>,
    ) -> SubmitResult {
        let is_allowed = match action {
            Action::Grant { lease, .. } => self.has_room_for_lease(payer) || self.lease(*lease).is_some(),
            // A failed condition leaves no lease, so its client hears of that and not of the limit.
            Action::TxnWithLease { txn, .. } => self.has_room_for_lease(payer) || self.fails(bounds, txn),
            _ => return Ok(self.act(bounds, at, action, changes)?),
        };
        if !is_allowed {
            return Err(SubmitError::Denied {
                refusal: AccessError::TooManyLeases,
                revision: self.revision(),
            });
        }
        let place = changes.len();
        let result = self.act(bounds, at, action, changes)?;
        self.charge_lease(payer, place, changes);
        Ok(result)
    }

    /// Whether a transaction can be carried out, and takes its branch for failure.
    fn fails(&self, bounds: Bounds<'_>, txn: &Txn) -> bool {
        let mut plan = TxnPlan::default();
        self.plan(bounds, txn, &mut plan).is_ok() && plan.unmet[0].is_some()
    }

    fn act(
        &mut self,
        bounds: Bounds<'_>,
        at: LogIndex,
        action: &Action,
        changes: &mut Vec<StateRecord>,
    ) -> Answer {
        let mut results = SmallVec::new();
        match *action {
            Action::Txn(ref txn) => return self.carry_out(bounds, txn, changes),
            Action::TxnWithLease { ttl_seconds, ref txn } => {
                return self.carry_out_with_lease(bounds, at, ttl_seconds, txn, changes);
            }
            Action::Compact(revision) if revision <= self.compact_revision() => {
                return Err(RevisionError::Compacted.into());
            }
            Action::Compact(revision) => {
                self.check_revision(revision)?;
                self.now.compact(revision);
                changes.push(StateRecord::Compaction(revision));
            }
            Action::SetQuota(bytes) => self.set_quota(at, bytes, changes),
            Action::Grant { lease, .. } if self.lease(lease).is_some() => return Err(TxnError::LeaseExists),
            Action::Grant { .. } if self.is_full() => return Err(TxnError::QuotaExceeded),
            Action::Grant { lease: id, ttl_seconds } => {
                let remaining_seconds = ttl_seconds;
                self.change_lease(LeaseRecord { index: at, id, ttl_seconds, remaining_seconds }, changes);
            }
            Action::Revoke(lease) if self.lease(lease).is_none() => return Err(TxnError::LeaseNotFound),
            Action::Revoke(lease) => results.push(self.end_lease(at, lease, changes)),
            Action::Expire { ref leases, .. } => {
                for &(lease, set_by) in leases {
                    let is_renewed = self.lease(lease).is_some_and(|lease| lease.record().index != set_by);
                    if !is_renewed {
                        results.push(self.end_lease(at, lease, changes));
                    }
                }
            }
            Action::Renew(ref leases) => {
                for lease in leases {
                    self.set_remaining(at, *lease, u64::MAX, changes);
                }
            }
            Action::NoteRemaining { ref times, .. } => {
                for &(lease, set_by, seconds) in times {
                    if self.lease(lease).is_some_and(|lease| lease.record().index == set_by) {
                        self.set_remaining(at, lease, seconds, changes);
                    }
                }
            }
        }
        Ok(TxnResult { revision: self.revision(), unmet: None, results })
    }

    /// Sets how long a lease still lives, if it is there: at most its whole time.
    fn set_remaining(&mut self, index: LogIndex, id: LeaseId, seconds: u64, changes: &mut Vec<StateRecord>) {
        let Some(lease) = self.lease(id) else { return };
        let ttl_seconds = lease.record().ttl_seconds;
        let remaining_seconds = seconds.min(ttl_seconds);
        self.change_lease(LeaseRecord { index, id, ttl_seconds, remaining_seconds }, changes);
    }

    pub(super) fn change_lease(&mut self, record: LeaseRecord, changes: &mut Vec<StateRecord>) {
        self.now.leases.change(record.clone());
        changes.push(StateRecord::Lease(record));
    }

    /// Ends a lease, if it is there. Its keys are deleted in their order, with one revision.
    fn end_lease(&mut self, index: LogIndex, id: LeaseId, changes: &mut Vec<StateRecord>) -> OpResult {
        let Some(lease) = self.lease(id) else {
            return OpResult::Delete { deleted: 0, previous: Vec::new() };
        };
        let mut rows = Vec::with_capacity(lease.key_count());
        rows.extend(lease.rows().cloned());
        let mut next = RowRevision { main: self.revision().next(), sub: 0 };
        let result = self.delete(rows, false, &mut next, changes);
        self.change_lease(LeaseRecord { index, id, ttl_seconds: 0, remaining_seconds: 0 }, changes);
        result
    }

    /// Ends the leases without keys that have a time to live of at least `seconds_min`. The result counts them as deleted.
    pub(super) fn end_empty_leases(
        &mut self,
        index: LogIndex,
        seconds_min: u64,
        changes: &mut Vec<StateRecord>,
    ) -> TxnResult {
        let empty =
            self.leases().filter(|lease| lease.key_count() == 0 && lease.record().ttl_seconds >= seconds_min);
        let ids: Vec<_> = empty.map(|lease| lease.record().id).collect();
        for id in &ids {
            self.end_lease(index, *id, changes);
        }
        self.keep_quota(index, changes);
        let ended = OpResult::Delete { deleted: ids.len() as u64, previous: Vec::new() };
        TxnResult { revision: self.revision(), unmet: None, results: [ended].into_iter().collect() }
    }

    fn carry_out(&mut self, bounds: Bounds<'_>, txn: &Txn, changes: &mut Vec<StateRecord>) -> Answer {
        let mut plan = TxnPlan::default();
        self.plan(bounds, txn, &mut plan)?;
        if plan.changes > bounds.changes_max {
            return Err(TxnError::TooManyChanges);
        }
        if plan.keeps_values && self.kept_value_bytes(txn) > bounds.kept_bytes_max {
            return Err(TxnError::KeepsTooMuch);
        }
        if plan.puts > 0 && (self.is_full() || !self.has_room_for(&plan.growth)) {
            return Err(TxnError::QuotaExceeded);
        }
        let mut next = RowRevision { main: self.revision().next(), sub: 0 };
        Ok(self.run(bounds, txn, &mut plan.unmet.into_iter(), &mut next, changes))
    }

    fn carry_out_with_lease(
        &mut self,
        bounds: Bounds<'_>,
        index: LogIndex,
        ttl_seconds: u64,
        txn: &Txn,
        changes: &mut Vec<StateRecord>,
    ) -> Answer {
        let id = new_lease_id(index, |id| self.lease(id).is_some());
        let (place, remaining_seconds) = (changes.len(), ttl_seconds);
        self.change_lease(LeaseRecord { index, id, ttl_seconds, remaining_seconds }, changes);
        let result = self.carry_out(bounds, &txn.clone().with_lease(id), changes);
        if self.lease(id).is_some_and(|lease| lease.rows().next().is_none()) {
            // Nothing is left of it, neither here nor in the records.
            self.now.leases.change(LeaseRecord { index, id, ttl_seconds: 0, remaining_seconds: 0 });
            changes.remove(place);
        }
        result
    }

    /// Evaluates the compares of a transaction and of those in it that will be carried out, and checks their operations: all
    /// on the state before the first change.
    fn plan(&self, bounds: Bounds<'_>, txn: &Txn, plan: &mut TxnPlan) -> Result<(), TxnError> {
        plan.add_scan(txn.compares.iter().map(|compare| self.compare_cost(compare)).sum(), bounds)?;
        let mut compares = txn.compares.iter().take_while(|_| !(bounds.is_cancelled)());
        let unmet = compares.find_map(|compare| self.unmet(compare));
        plan.unmet.push(unmet);
        for op in self.rules().checked_first(txn.branch(unmet)) {
            match op {
                Op::Put { key, value, lease } => {
                    if lease.is_some_and(|lease| lease != LeaseId::NONE && self.lease(lease).is_none()) {
                        return Err(TxnError::LeaseNotFound);
                    }
                    if (value.is_none() || lease.is_none()) && self.get(key).is_none() {
                        return Err(TxnError::KeyNotFound);
                    }
                    plan.changes += 1;
                    plan.puts += 1;
                    plan.keeps_values |= value.is_none();
                    self.plan_growth(key, value.as_deref(), &mut plan.growth);
                }
                Op::Delete(keys) => plan.changes += self.count(keys),
                Op::Range(_) if (bounds.is_cancelled)() => {}
                Op::Range(request) => {
                    plan.add_scan(self.range_cost(request, plan.changes), bounds)?;
                    plan.add_range(self.rows_max(request, plan.puts)?)?;
                }
                Op::Txn(txn) => self.plan(bounds, txn, plan)?,
            }
        }
        Ok(())
    }

    /// Revision of the last write to the first key of which the compare does not hold.
    fn unmet(&self, Compare { keys, relation, target }: &Compare) -> Option<Revision> {
        let holds = |row: Option<&Row>| {
            let number = |of: fn(&Row) -> u64| row.map_or(0, of);
            relation.holds(match target {
                CompareTarget::Version(wanted) => number(Row::version).cmp(wanted),
                CompareTarget::CreateRevision(wanted) => number(|row| row.create_revision().0).cmp(&wanted.0),
                CompareTarget::ModRevision(wanted) => number(|row| row.mod_revision().0).cmp(&wanted.0),
                CompareTarget::Lease(wanted) => number(|row| row.lease().0).cmp(&wanted.0),
                CompareTarget::Value(wanted) => match row {
                    Some(row) if row.is_stub() => self.loaded(row).value().cmp(wanted),
                    Some(row) => row.value().cmp(wanted),
                    None => return false,
                },
            })
        };
        if let Keys::One(key) = keys {
            let row = self.get(key);
            return (!holds(row)).then(|| row.map_or(Revision(0), Row::mod_revision));
        }
        let mut rows = self.rows(keys).peekable();
        if rows.peek().is_none() {
            return (!holds(None)).then_some(Revision(0));
        }
        rows.find(|row| !holds(Some(row))).map(Row::mod_revision)
    }

    /// Carries out a transaction. `unmet` is the plan's, `next` the revision of the transaction's next change.
    fn run(
        &mut self,
        bounds: Bounds<'_>,
        txn: &Txn,
        unmet_compares: &mut impl Iterator<Item = Option<Revision>>,
        next: &mut RowRevision,
        changes: &mut Vec<StateRecord>,
    ) -> TxnResult {
        let before = unmet_compares.next().expect("one for each transaction that is carried out");
        let unmet =
            self.rules().unmet(before, || txn.compares.iter().find_map(|compare| self.unmet(compare)));
        let branch = txn.branch(unmet);
        let mut results = SmallVec::with_capacity(branch.len());
        for op in branch {
            results.push(match op {
                Op::Put { key, value, lease } => {
                    let kept = if value.is_none() { self.get(key).map(|row| self.loaded(row)) } else { None };
                    let (at, frame) = (*next, value.as_ref().and_then(|value| self.now.frames.of(value)));
                    let change = self.now.change(key, |there| {
                        let (created, version) = there
                            .map_or((at.main, 1), |there| (there.create_revision(), there.version() + 1));
                        let value = value.as_deref().unwrap_or_else(|| kept.as_ref().map_or(&[], Row::value));
                        let lease = lease.unwrap_or_else(|| there.map_or(LeaseId(0), Row::lease));
                        Row::put_with_frame(at, key, (value, frame.as_deref()), created, version, lease)
                    });
                    let (create_revision, version) = (change.row.create_revision(), change.row.version());
                    let previous = change.previous().cloned();
                    self.note(change, next, changes);
                    OpResult::Put { create_revision, version, previous }
                }
                Op::Delete(keys) => self.delete(self.doomed(keys), bounds.shows_previous, next, changes),
                Op::Range(_) if (bounds.is_cancelled)() => OpResult::Range(RangeResult::default()),
                Op::Range(request) => OpResult::Range(self.range(request).expect("checked by the plan")),
                Op::Txn(txn) => OpResult::Txn(Box::new(self.run(bounds, txn, unmet_compares, next, changes))),
            });
        }
        TxnResult { revision: self.revision(), unmet, results }
    }

    /// The newest rows of keys that are to be deleted. A list that grew by doubling would take three times the memory.
    fn doomed(&self, keys: &Keys) -> Vec<Row> {
        let count = if matches!(keys, Keys::One(_)) { 0 } else { self.count(keys) };
        let mut rows = Vec::with_capacity(usize::try_from(count).unwrap_or_default());
        rows.extend(self.rows(keys).cloned());
        rows
    }

    /// Deletes keys, of which these are the newest rows.
    fn delete(
        &mut self,
        mut rows: Vec<Row>,
        shows_previous: bool,
        next: &mut RowRevision,
        changes: &mut Vec<StateRecord>,
    ) -> OpResult {
        let deleted = rows.len() as u64;
        if rows.len() < BULK_KEYS_MIN {
            changes.extend(rows.iter().map(|row| StateRecord::Row(self.delete_key(row.key(), next))));
            return OpResult::Delete { deleted, previous: rows };
        }
        let previous = if shows_previous { rows.clone() } else { Vec::new() };
        for row in &mut rows {
            *row = self.delete_key(row.key(), next);
        }
        changes.push(StateRecord::Deletions(rows));
        OpResult::Delete { deleted, previous }
    }

    fn delete_key(&mut self, key: &[u8], next: &mut RowRevision) -> Row {
        let at = *next;
        let change = self.now.change(key, |_| Row::deletion(at, key));
        self.remember(change, next)
    }

    pub(super) fn note(&mut self, change: RowChange, next: &mut RowRevision, changes: &mut Vec<StateRecord>) {
        changes.push(StateRecord::Row(self.remember(change, next)));
    }

    /// Adds a change to the history, and returns its row.
    fn remember(&mut self, change: RowChange, next: &mut RowRevision) -> Row {
        self.now.revision = next.main;
        *next = next.next();
        let row = change.row.clone();
        self.now.remember(change);
        row
    }
}

impl View {
    /// What a transaction reads.
    ///
    /// # Errors
    /// Why nothing was read.
    ///
    /// # Panics
    /// A transaction that changes something.
    pub fn read(&self, txn: &Txn) -> Answer {
        self.read_unless(txn, &|| false).expect("it was not cancelled")
    }

    /// As [`View::read`], but returns `None` if `is_cancelled`, which is called before each compare and each range. Once
    /// that has returned true, it must always do so.
    ///
    /// # Panics
    /// A transaction that changes something.
    pub fn read_unless(&self, txn: &Txn, is_cancelled: &dyn Fn() -> bool) -> Option<Answer> {
        assert!(txn.is_read_only(), "{txn:?} is to change a view");
        let bounds = Bounds {
            changes_max: 0,
            scanned_max: u64::MAX,
            kept_bytes_max: 0,
            shows_previous: false,
            is_cancelled,
        };
        let answer = Store::of(self.clone()).carry_out(bounds, txn, &mut Vec::new());
        (!is_cancelled()).then_some(answer)
    }
}

/// How much work a transaction may take.
#[derive(Clone, Copy)]
struct Bounds<'a> {
    changes_max: u64,
    scanned_max: u64,
    kept_bytes_max: u64,
    shows_previous: bool,
    /// If true, the remaining scans are skipped and the result is meaningless. Never true for an entry.
    is_cancelled: &'a dyn Fn() -> bool,
}

impl Bounds<'_> {
    fn of_entry(level: FeatureLevel, shows_previous: bool) -> Self {
        let (changes_max, scanned_max) =
            if level < SCAN_LIMIT_LEVEL { (CHANGES_MAX, u64::MAX) } else { (u64::MAX, SCANNED_MAX) };
        let kept_bytes_max = if level < FOOTPRINT_LEVEL { u64::MAX } else { KEPT_BYTES_MAX };
        Self { changes_max, scanned_max, kept_bytes_max, shows_previous, is_cancelled: &|| false }
    }
}

/// What a transaction will do.
#[derive(Default)]
struct TxnPlan {
    /// Of it and of each transaction in it that will be carried out, in that order: see [`TxnResult::unmet`].
    unmet: SmallVec<Option<Revision>, 1>,
    /// Changes of keys, at most.
    changes: u64,
    puts: u64,
    /// Whether a put leaves its value as it is.
    keeps_values: bool,
    growth: Growth,
    /// Rows of the largest range, and of all others together, at most.
    largest_rows: u64,
    other_rows: u64,
    /// Rows that compares and ranges scan, at most.
    scanned: u64,
}

impl TxnPlan {
    fn add_scan(&mut self, rows: u64, bounds: Bounds<'_>) -> Result<(), TxnError> {
        self.scanned = self.scanned.saturating_add(rows);
        if self.scanned > bounds.scanned_max { Err(TxnError::TooManyRows) } else { Ok(()) }
    }

    fn add_range(&mut self, rows: u64) -> Result<(), TxnError> {
        self.other_rows += rows.min(self.largest_rows);
        self.largest_rows = rows.max(self.largest_rows);
        if self.other_rows > ROWS_MAX { Err(TxnError::TooManyRows) } else { Ok(()) }
    }
}
