//! Released items that the product does not use. Those in this file convert to and from those of [`crate::kv::internal`].
//!
//! [`Record`] and [`TxnError`](crate::kv::TxnError) are exhaustive enums without a variant for access control. So here its state
//! is an outcome, and a denial is a transaction whose compare failed at a revision that no store reaches. The times of
//! revisions and the users of leases are left out: they are no part of the digest, so the other records still make an equal store.
//! Evictions of outcomes are left out, too. They are only among changes, never among the records of a view.

pub(crate) mod reconcile;
pub(crate) mod rollout;

use std::sync::Arc;

use bytes::Bytes;

use crate::kv::access::{Access, AccessError};
use crate::kv::internal::{AccessRecord, StateRecord, SubmitError, SubmitResult};
use crate::kv::{
    Answer, Command, CommandError, LeaseRecord, MigratedState, QuotaRecord, RecordDigest, Remembered, Row,
    Store, Submission, TxnResult, Undecodable, View,
};
use crate::types::{FeatureLevel, LogIndex, LogTime, Revision};

/// One thing that a checkpoint or a snapshot stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A change of a key.
    Row(Row),
    /// What is only needed to read revisions before this one was forgotten.
    Compaction(Revision),
    /// The quota was set, or its alarm was raised or cleared.
    Quota(QuotaRecord),
    /// A lease was granted, changed or ended.
    Lease(LeaseRecord),
    /// What became of a request with an idempotency key, or the [state of access control](Remembered::is_access).
    Outcome(Arc<Remembered>),
}

impl From<Record> for StateRecord {
    fn from(record: Record) -> Self {
        match record {
            Record::Row(row) => Self::Row(row),
            Record::Compaction(revision) => Self::Compaction(revision),
            Record::Quota(quota) => Self::Quota(quota),
            Record::Lease(lease) => Self::Lease(lease),
            Record::Outcome(outcome) => Self::spelled_by(outcome),
        }
    }
}

/// Replaces a stored change of access with the state that it leads to. `access` follows the records of a checkpoint, from the first on.
#[must_use]
pub fn whole_access(access: &mut Access, record: StateRecord) -> StateRecord {
    let (next, index) = match &record {
        StateRecord::Access(whole) => (whole.decode_access().ok(), whole.index()),
        StateRecord::AccessDelta(delta) => (access.changed(&delta.change).ok(), delta.index),
        _ => return record,
    };
    let Some(next) = next else { return record };
    *access = next;
    StateRecord::Access(AccessRecord::of_any_size(access, index))
}

/// Converts a record, unless [`Record`] has no variant for it.
#[must_use]
pub fn released_record(record: StateRecord) -> Option<Record> {
    Some(match record {
        StateRecord::Row(row) => Record::Row(row),
        StateRecord::Compaction(revision) => Record::Compaction(revision),
        StateRecord::Quota(quota) => Record::Quota(quota),
        StateRecord::Lease(lease) => Record::Lease(lease),
        StateRecord::Outcome(outcome) => Record::Outcome(outcome),
        StateRecord::Access(access) => Record::Outcome(Arc::clone(access.spelling())),
        StateRecord::AccessDelta(_)
        | StateRecord::Deletions(_)
        | StateRecord::Time(_)
        | StateRecord::Owner(_)
        | StateRecord::Eviction(_)
        | StateRecord::MemoryQuota(_) => return None,
    })
}

/// Converts the changes that have led to `state`. Of several changes of access, only the last is left, as the whole state.
#[must_use]
pub fn released_changes(state: &View, changes: &[StateRecord]) -> Vec<Record> {
    let whole = |record| match record {
        StateRecord::AccessDelta(delta) if delta.index == state.access_index() => {
            StateRecord::Access(AccessRecord::of_any_size(state.access(), delta.index))
        }
        record => record,
    };
    changes.iter().flat_map(StateRecord::stored).map(whole).filter_map(released_record).collect()
}

/// Converts a result, of which [`AccessError::of`] then finds the denial.
///
/// # Errors
/// Any other reason why nothing was done.
pub fn released_answer(result: SubmitResult) -> Answer {
    result.or_else(|error| match error {
        SubmitError::Denied { refusal, revision } => Ok(refusal.into_result(revision)),
        SubmitError::Txn(error) => Err(error),
        SubmitError::ReadsGone { .. } | SubmitError::Forgotten => {
            Err(crate::kv::RevisionError::Compacted.into())
        }
    })
}

impl Record {
    /// Bytes that it takes, encoded.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        StateRecord::from(self.clone()).size_bytes()
    }

    /// Appends it.
    ///
    /// # Panics
    /// As [`Command::encode`].
    pub fn encode(&self, out: &mut Vec<u8>) {
        StateRecord::from(self.clone()).encode(out);
    }

    /// Takes the first record off `bytes`. It does not share their memory.
    ///
    /// # Errors
    /// What is wrong; `bytes` is then of no more use.
    pub fn decode(bytes: &mut Bytes) -> Result<Self, &'static str> {
        StateRecord::skip_unreleased(bytes);
        let record = StateRecord::decode(bytes)?;
        // A caller that reads until nothing is left must not be left with those alone.
        StateRecord::skip_unreleased(bytes);
        released_record(record).ok_or(Undecodable::UnknownKind.text())
    }

    /// All records in `bytes`.
    ///
    /// # Errors
    /// As [`Record::decode`].
    pub fn decode_all(bytes: Bytes) -> Result<Vec<Self>, &'static str> {
        Ok(StateRecord::decode_all(bytes)?.into_iter().filter_map(released_record).collect())
    }
}

impl CommandError {
    /// Whether a later version of this program may know the command.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        [Undecodable::UnknownVersion, Undecodable::UnknownKind].map(Undecodable::text).contains(&self.0)
    }
}

impl Remembered {
    /// Whether this is no request's outcome, but the whole state of access control after the entry at `index`.
    #[must_use]
    pub fn is_access(&self) -> bool {
        AccessRecord::is_spelled_by(self)
    }
}

impl Access {
    /// The record of this state, as set by the entry at `index`.
    ///
    /// # Errors
    /// It is too large.
    pub fn to_record(&self, index: LogIndex) -> Result<Record, AccessError> {
        AccessRecord::new(self, index).map(|access| Record::Outcome(Arc::clone(access.spelling())))
    }
}

impl AccessError {
    /// The refusal that an answer of [`Store::submit`] stands for, if it is one.
    #[must_use]
    pub fn of(answer: &Answer) -> Option<Self> {
        let unmet = answer.as_ref().ok()?.unmet?;
        Self::ALL.get(usize::try_from(u64::MAX - unmet.0).ok()?).copied()
    }

    /// The reverse of [`AccessError::of`].
    #[must_use]
    pub fn into_result(self, revision: Revision) -> TxnResult {
        TxnResult { revision, unmet: Some(Revision(u64::MAX - self as u64)), ..TxnResult::default() }
    }
}

/// Runs `change`, and appends the records that it makes to `changes`.
fn recording<T>(
    store: &mut Store,
    changes: &mut Vec<Record>,
    change: impl FnOnce(&mut Store, &mut Vec<StateRecord>) -> T,
) -> T {
    let mut made = Vec::new();
    let result = change(store, &mut made);
    changes.extend(released_changes(store, &made));
    result
}

impl Store {
    /// Applies a command, which came with the entry at `at` and was made at `time`, and says what it did; pushes the
    /// changes, if there were any, to `changes`. The limits are those of feature level 0.
    ///
    /// A command with an idempotency key whose outcome is remembered changes nothing, and is answered as it was the first time.
    ///
    /// # Errors
    /// Why nothing was done.
    ///
    /// # Panics
    /// Entries with idempotency keys whose indexes do not rise.
    pub fn apply(
        &mut self,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<Record>,
    ) -> Answer {
        recording(self, changes, |store, made| store.execute_command(at, time, command, made))
    }

    /// As [`Store::apply`], with the limits of `level`. Neither checks a permission; [`Store::submit`] does.
    ///
    /// # Errors
    /// Why nothing was done.
    pub fn apply_at_level(
        &mut self,
        level: FeatureLevel,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<Record>,
    ) -> Answer {
        recording(self, changes, |store, made| store.execute_at_level(level, at, time, command, made))
    }

    /// Applies a command of a migrated log as [`Store::apply`] does, and forgets the history before it.
    ///
    /// # Errors
    /// As [`Store::apply`].
    pub fn apply_migrated(
        &mut self,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<Record>,
    ) -> Answer {
        recording(self, changes, |store, made| store.execute_migrated(at, time, command, made))
    }

    /// Applies a submission if its principal may make it. Otherwise as [`Store::apply_at_level`].
    ///
    /// # Errors
    /// Why nothing was done. [`AccessError::of`] tells whether access control refused it.
    pub fn submit(
        &mut self,
        level: FeatureLevel,
        at: LogIndex,
        time: LogTime,
        submission: Submission,
        changes: &mut Vec<Record>,
    ) -> Answer {
        released_answer(recording(self, changes, |store, made| {
            store.execute(level, at, time, submission, made)
        }))
    }

    /// Takes a record of a checkpoint or a snapshot, in the order of [`View::records`].
    ///
    /// # Panics
    /// Records that do not rise, or a row above the store's revision.
    pub fn restore(&mut self, record: Record) {
        self.load(record.into());
    }
}

impl View {
    /// What makes a new store of this revision equal to this one: compact revision, quota and leases, then the rows by rising
    /// revision, then the outcomes by rising index. Does not borrow the view.
    pub fn records(&self) -> impl Iterator<Item = Record> + Send + use<> {
        self.state_records().filter_map(released_record)
    }
}

impl RecordDigest {
    /// Adds a record.
    pub fn add(&mut self, record: &Record) {
        StateRecord::from(record.clone()).add_to(self);
    }
}

impl MigratedState {
    /// Adds the next record, or returns why no old state has it.
    #[doc(hidden)]
    pub fn add(&mut self, record: Record) -> Result<(), &'static str> {
        self.add_record(record.into())
    }
}

/// The content of a key, as the client in `api::client` returns it.
#[deprecated(note = "use `kuberaft::client::GetResult`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    /// The value.
    pub value: Bytes,
    /// Revision at which the key was created.
    pub create_revision: Revision,
    /// Revision of the last write to it.
    pub mod_revision: Revision,
    /// Writes since it was created, from 1.
    pub version: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Work;
    use crate::kv::access::{ACCESS_LEVEL, AccessChange};

    fn submit(store: &mut Store, index: u64, change: AccessChange, changes: &mut Vec<Record>) -> Answer {
        let submission = Submission { principal: None, shown: Vec::new(), work: Work::Access(change) };
        store.submit(ACCESS_LEVEL, LogIndex(index), LogTime(index), submission, changes)
    }

    #[test]
    fn a_denial_is_a_compare_that_failed_at_a_revision_of_its_own() {
        let answer = submit(&mut Store::at(Revision(7)), 1, AccessChange::Enable, &mut Vec::new());
        let unmet = Some(Revision(u64::MAX - 11));
        assert_eq!(answer, Ok(TxnResult { revision: Revision(7), unmet, ..TxnResult::default() }));
        assert_eq!(AccessError::of(&answer), Some(AccessError::NoRootUser));
        for refusal in AccessError::ALL {
            assert_eq!(AccessError::of(&Ok(refusal.into_result(Revision(1)))), Some(*refusal));
        }
        assert_eq!(AccessError::ALL.len(), AccessError::Garbled as usize + 1);
    }

    #[test]
    fn the_state_of_access_control_is_an_outcome_that_restores_it() {
        let (mut store, mut changes) = (Store::default(), Vec::new());
        submit(&mut store, 3, AccessChange::AddRole("reader".into()), &mut changes).unwrap();
        let [Record::Outcome(outcome)] = &changes[..] else { panic!("{changes:?}") };
        assert!(outcome.is_access());
        assert_eq!((outcome.index, outcome.time, outcome.request_hash), (LogIndex(3), LogTime(0), 0));
        assert_eq!(changes, [store.access().to_record(LogIndex(3)).unwrap()]);
        assert_eq!(changes, store.records().collect::<Vec<_>>());

        let mut bytes = Vec::new();
        changes[0].encode(&mut bytes);
        assert_eq!(bytes.len(), changes[0].size_bytes());
        let (mut restored, mut digest) = (Store::default(), RecordDigest::default());
        for record in Record::decode_all(bytes.into()).unwrap() {
            digest.add(&record);
            restored.restore(record);
        }
        assert_eq!(restored.access(), store.access());
        assert_eq!([restored.hash(), digest.hash(store.revision())], [store.hash(); 2]);
    }
}
