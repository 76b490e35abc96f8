//! State and log entries that were migrated from data directory format 2, whose store kept no history.
//!
//! Each member migrates on its own, from its own checkpoint, and applies the rest of the old log later. To end up equal, the
//! state after an old entry must not depend on where the checkpoint was. So a migrated state has no more history than every
//! old checkpoint has: it is compacted at its revision, and its last change has no previous row. A migrated entry leaves the
//! state in the same shape, and remembers its outcome as format 2 did.
//!
//! The readers of the old bytes are in `storage::legacy`.

use std::sync::Arc;

use bytes::Bytes;
use kuberaft_types::{FeatureLevel, LogIndex, LogTime, Revision, RowRevision};

use super::digest::mix;
use super::{
    Action, Answer, Command, CompareTarget, Condition, IdempotencyKey, Keys, Op, Remembered, Row,
    StateRecord, Store, Txn,
};

/// The first byte of a migrated command. What follows is as in version 1 of the encoding.
pub(super) const MIGRATED: u8 = 0x80;

/// No key is written so often; counting on from less cannot overflow.
const VERSION_END: u64 = 1 << 62;

impl Command {
    /// Encodes a command of an old log, which is applied differently.
    pub fn encode_migrated(&self) -> Bytes {
        let mut bytes = self.encode().to_vec();
        bytes[0] = MIGRATED;
        bytes.into()
    }

    /// Returns whether an encoded command comes from a migrated log, and so needs [`Store::apply_migrated`].
    #[must_use]
    pub fn is_migrated(data: &[u8]) -> bool {
        data.first() == Some(&MIGRATED)
    }
}

impl Store {
    /// Applies a command of a migrated log as [`Store::execute_command`] does, and forgets the history before it.
    ///
    /// # Errors
    /// As [`Store::execute_command`].
    pub fn execute_migrated(
        &mut self,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<StateRecord>,
    ) -> Answer {
        let Some(request_hash) = legacy_request_hash(&command.action) else {
            return self.execute_command(at, time, command, changes);
        };
        // The previous row must be gone before the new one is added, so a copy finds out what the command does.
        let mut made = Vec::new();
        let answer = Self::of(self.view()).execute_command(at, time, command, &mut made);
        for mut record in made {
            match &mut record {
                StateRecord::Row(row) => {
                    self.now.revision = row.mod_revision();
                    self.take(StateRecord::Compaction(row.mod_revision()), changes);
                    if let Some(tombstone) = self.tombstone_before(row) {
                        self.take(tombstone, changes);
                    }
                }
                StateRecord::Outcome(outcome) => {
                    let outcome = Arc::make_mut(outcome);
                    outcome.request_hash = request_hash;
                    // Format 2 did not note the store's revision with a failed condition.
                    if outcome.result.unmet.is_some() {
                        outcome.result.revision = Revision(0);
                    }
                }
                StateRecord::Compaction(_)
                | StateRecord::Quota(_)
                | StateRecord::Time(_)
                | StateRecord::Owner(_)
                | StateRecord::Eviction(_)
                | StateRecord::AccessDelta(_)
                | StateRecord::MemoryQuota(_)
                | StateRecord::Deletions(_)
                | StateRecord::Lease(_)
                | StateRecord::Access(_) => {}
            }
            self.take(record, changes);
        }
        answer
    }

    fn take(&mut self, record: StateRecord, changes: &mut Vec<StateRecord>) {
        self.load(record.clone());
        changes.push(record);
    }

    /// Returns a deletion, just below the compact revision, that makes the store forget the row that `row` replaces.
    fn tombstone_before(&self, row: &Row) -> Option<StateRecord> {
        let at = RowRevision { main: row.mod_revision().prev(), sub: u32::MAX };
        self.get(row.key()).map(|_| StateRecord::Row(Row::deletion(at, row.key())))
    }
}

impl Remembered {
    /// Returns whether this outcome was migrated, and is that of a request for `action`.
    pub(super) fn is_migrated_outcome_of(&self, action: &Action) -> bool {
        legacy_request_hash(action) == Some(self.request_hash)
    }
}

/// Builds the migrated state from the records of an old checkpoint or backup, and checks them.
pub struct MigratedState {
    store: Store,
    index: LogIndex,
    time: LogTime,
    last_row: Revision,
    last_outcome: LogIndex,
}

impl MigratedState {
    /// The level of every configuration in migrated data: earlier programs know neither the entries nor revision 1 of a key.
    pub const FEATURE_LEVEL: FeatureLevel = FeatureLevel(2);

    /// Begins the state at `revision`, as of the entry at `index` and `time`. Format 2 counted revisions from 0.
    #[must_use]
    pub fn new(revision: Revision, index: LogIndex, time: LogTime) -> Self {
        let mut store = Store::at(revision);
        store.load(StateRecord::Compaction(revision));
        Self { store, index, time, last_row: Revision(0), last_outcome: LogIndex(0) }
    }

    /// Adds the next record, or returns why no old state has it.
    ///
    /// # Errors
    /// The record is out of order, or of a kind that came later.
    pub fn add_record(&mut self, record: StateRecord) -> Result<(), &'static str> {
        match &record {
            StateRecord::Row(row) => {
                self.check_row(row)?;
                self.last_row = row.mod_revision();
                if self.last_row == self.store.revision()
                    && let Some(tombstone) = self.store.tombstone_before(row)
                {
                    self.store.load(tombstone);
                }
            }
            StateRecord::Outcome(outcome) => {
                self.check_outcome(outcome)?;
                self.last_outcome = outcome.index;
            }
            StateRecord::Compaction(_)
            | StateRecord::Quota(_)
            | StateRecord::Time(_)
            | StateRecord::Owner(_)
            | StateRecord::Eviction(_)
            | StateRecord::AccessDelta(_)
            | StateRecord::MemoryQuota(_)
            | StateRecord::Deletions(_)
            | StateRecord::Lease(_)
            | StateRecord::Access(_) => return Err("unknown kind"),
        }
        self.store.load(record);
        Ok(())
    }

    fn check_row(&self, row: &Row) -> Result<(), &'static str> {
        let at = row.mod_revision();
        if at <= self.last_row || at > self.store.revision() {
            return Err("a row out of order");
        }
        let is_put =
            (Revision(1)..=at).contains(&row.create_revision()) && (1..VERSION_END).contains(&row.version());
        if row.key().is_empty() || !(is_put || row.is_deletion()) {
            return Err("an invalid row");
        }
        Ok(())
    }

    fn check_outcome(&self, outcome: &Remembered) -> Result<(), &'static str> {
        let outcomes = &self.store.now.outcomes;
        let is_in_order = (self.last_outcome.next()..=self.index).contains(&outcome.index)
            && (outcomes.last_time()..=self.time).contains(&outcome.time);
        if !is_in_order {
            return Err("an outcome out of order");
        }
        if !(1..=IdempotencyKey::BYTES_MAX).contains(&outcome.key.len()) {
            return Err("an invalid outcome");
        }
        match outcomes.get(&outcome.key, outcome.time) {
            Some(_) => Err("two outcomes for one request"),
            None => Ok(()),
        }
    }

    /// Returns the state, or an error if the rows did not reach its revision.
    ///
    /// # Errors
    /// The last row is missing.
    pub fn finish(self) -> Result<Store, &'static str> {
        if self.last_row == self.store.revision() { Ok(self.store) } else { Err("the last row is missing") }
    }
}

/// Computes the digest that format 2 had for some numbers followed by some byte strings.
#[must_use]
pub fn legacy_digest(words: &[u64], parts: &[&[u8]]) -> u64 {
    let state = words.iter().fold(0, |state, word| mix(state ^ word));
    parts.iter().fold(state, |state, bytes| {
        let (words, tail) = bytes.as_chunks::<8>();
        let mut last = [0; 8];
        last[..tail.len()].copy_from_slice(tail);
        let words = words.iter().chain([&last]);
        words.fold(mix(state ^ bytes.len() as u64), |state, word| mix(state ^ u64::from_le_bytes(*word)))
    })
}

/// Returns the digest by which format 2 recognised a repeated request; `None` for an action that it did not have.
fn legacy_request_hash(action: &Action) -> Option<u64> {
    let Action::Txn(txn) = action else { return None };
    let (kind, key, value) = match &txn.success[..] {
        [Op::Put { key, value: Some(value), .. }] => (1, key, Some(value)),
        [Op::Delete(Keys::One(key))] => (2, key, None),
        _ => return None,
    };
    let revision = match txn.compares.last().map(|compare| &compare.target) {
        Some(CompareTarget::ModRevision(revision)) => *revision,
        _ => Revision(0),
    };
    let with = |condition| match value {
        Some(value) => Txn::put(key.clone(), value.clone(), condition),
        None => Txn::delete(key.clone(), condition),
    };
    let conditions =
        [Condition::Always, Condition::Absent, Condition::Present, Condition::ModRevision(revision)];
    let (condition, _) = (0..).zip(conditions).find(|(_, condition)| with(*condition) == *txn)?;
    Some(legacy_digest(&[kind, condition, revision.0], &[key, value.map_or(&[], |value| value)]))
}
