//! What is remembered of requests with an idempotency key, so that a repeated one is answered and not applied.
//!
//! An outcome counts for ten minutes of the log's clock and is pushed out by 100,000 later ones. Outcomes are dropped
//! only when another one is added, so that what is held depends on the outcomes alone and not on what else was applied
//! in between: a store that takes the same outcomes in order, or only the later ones, holds the same afterwards.
//!
//! From feature level 6 on, `holdings.rs` evicts outcomes before that count is reached, and records each eviction.

use std::sync::Arc;

use bytes::Bytes;

use super::codec::outcome_bytes;
use super::digest::{digest_bytes, digest_outcome};
use super::limits::{NESTED_BYTES, OP_BYTES, OUTCOME_BASE_BYTES, OUTCOME_BYTES_MIN, OUTCOMES_BYTES_MAX};
use super::tree::{Keyed, Tree};
use super::{Action, Op, OpResult, Ops, Remembered, Txn, TxnResult};
use crate::types::{LogIndex, LogTime};

/// How long an outcome counts, in microseconds of the log's clock.
pub(super) const REMEMBERED_MICROS: u64 = 10 * 60 * 1_000_000;
/// Most outcomes that are held.
pub(super) const REMEMBERED_MAX: usize = 100_000;
const _: () = assert!(OUTCOMES_BYTES_MAX / OUTCOME_BYTES_MIN == REMEMBERED_MAX as u64);
/// What the key of an outcome begins with if it belongs to one user. No client can send this byte in an idempotency key.
pub(super) const SCOPED: u8 = 0;

/// Whose an outcome is: the digest of a user's name, which follows [`SCOPED`] in its key. The default stands for no user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OutcomeScope([u64; 2]);

impl OutcomeScope {
    pub(super) fn of_user(name: &str) -> Self {
        Self(wide_digest(name.as_bytes()))
    }

    pub(super) fn of_key(key: &[u8]) -> Self {
        match key.strip_prefix(&[SCOPED]).map(<[u8]>::as_chunks) {
            Some((&[first, second, _, _], [])) => Self([first, second].map(u64::from_le_bytes)),
            _ => Self::default(),
        }
    }

    /// The key under which this user's idempotency key is remembered.
    pub(super) fn key(self, key: &[u8]) -> Vec<u8> {
        let digests = self.0.into_iter().chain(wide_digest(key));
        std::iter::once(SCOPED).chain(digests.flat_map(u64::to_le_bytes)).collect()
    }
}

fn wide_digest(bytes: &[u8]) -> [u64; 2] {
    [1, 2].map(|seed| digest_bytes(seed, bytes))
}

/// What an outcome counts against the limits.
#[derive(Clone, Debug)]
struct OutcomeCharge {
    key: (OutcomeScope, LogIndex),
    bytes: u64,
}

impl Keyed for OutcomeCharge {
    type Key = (OutcomeScope, LogIndex);
    type OwnedKey = Self::Key;
    type Sum = u64;

    fn key(&self) -> &Self::Key {
        &self.key
    }

    fn owned_key(&self) -> Self::Key {
        self.key
    }

    fn sum(&self) -> u64 {
        self.bytes
    }
}

/// What the outcome with this result is charged.
pub(super) fn charge_of(result: &TxnResult) -> u64 {
    fn of_op(result: &OpResult) -> u64 {
        let OpResult::Txn(nested) = result else { return OP_BYTES };
        OP_BYTES + NESTED_BYTES + nested.results.iter().map(of_op).sum::<u64>()
    }
    OUTCOME_BYTES_MIN.max(OUTCOME_BASE_BYTES + result.results.iter().map(of_op).sum::<u64>())
}

/// The most that [`charge_of`] can be for the result of an action.
pub(super) fn charge_max(action: &Action) -> u64 {
    fn of_txn(txn: &Txn) -> u64 {
        let of_op =
            |op: &Op| OP_BYTES + if let Op::Txn(nested) = op { NESTED_BYTES + of_txn(nested) } else { 0 };
        let of_branch = |ops: &Ops| ops.iter().map(of_op).sum::<u64>();
        of_branch(&txn.success).max(of_branch(&txn.failure))
    }
    let results = match action {
        Action::Txn(txn) | Action::TxnWithLease { txn, .. } => of_txn(txn),
        Action::Expire { leases, .. } => leases.len() as u64 * OP_BYTES,
        _ => OP_BYTES,
    };
    OUTCOME_BYTES_MIN.max(OUTCOME_BASE_BYTES + results)
}

/// The outcomes; a clone costs nothing and is not changed by what is added later.
///
/// Invariants: indexes rise and times do not fall, all are within the last one's ten minutes, no key is there twice,
/// `digest` is the sum of all outcomes' digests, and `bytes` that of what their records take.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcomes {
    by_index: Tree<(LogIndex, Arc<Remembered>)>,
    by_key: Tree<(Bytes, Arc<Remembered>)>,
    by_scope: Tree<OutcomeCharge>,
    digest: u64,
    bytes: u64,
}

impl Outcomes {
    /// What is remembered of a key at a time.
    pub(super) fn get(&self, key: &Bytes, now: LogTime) -> Option<&Remembered> {
        let (_, outcome) = self.by_key.get(key)?;
        counts(outcome, now).then_some(outcome)
    }

    /// Adds an outcome, and drops those that are too old or too many.
    ///
    /// # Panics
    /// Outcomes that do not rise.
    pub(super) fn add(&mut self, outcome: Arc<Remembered>) {
        if let Some((_, last)) = self.by_index.last() {
            assert!(
                outcome.index > last.index && outcome.time >= last.time,
                "outcome of entry {} at {} after {} at {}",
                outcome.index,
                outcome.time,
                last.index,
                last.time
            );
        }
        self.expire(outcome.time);
        if self.by_index.sum() >= REMEMBERED_MAX
            && let Some(first) = self.first()
        {
            self.remove(first);
        }
        // The released records leave out evictions, after which a key may come again.
        if let Some((_, earlier)) = self.by_key.get(&outcome.key) {
            self.remove(earlier.index);
        }
        self.digest = self.digest.wrapping_add(digest_outcome(&outcome));
        self.bytes += outcome_bytes(&outcome) as u64;
        let key = (OutcomeScope::of_key(&outcome.key), outcome.index);
        self.by_scope.insert(OutcomeCharge { key, bytes: charge_of(&outcome.result) });
        self.by_key.insert((outcome.key.clone(), Arc::clone(&outcome)));
        self.by_index.insert((outcome.index, outcome));
    }

    /// Drops those that no longer count. No record says so: an outcome of this time must be added next.
    pub(super) fn expire(&mut self, now: LogTime) {
        while let Some(expired) = self.first_expired(now) {
            self.remove(expired);
        }
    }

    /// Drops the outcome of an entry, if it is there.
    pub(super) fn remove(&mut self, index: LogIndex) {
        let Some((_, outcome)) = self.by_index.remove(&index) else { return };
        self.by_key.remove(&outcome.key);
        self.digest = self.digest.wrapping_sub(digest_outcome(&outcome));
        self.bytes -= outcome_bytes(&outcome) as u64;
        self.by_scope.remove(&(OutcomeScope::of_key(&outcome.key), index));
    }

    pub(super) fn first(&self) -> Option<LogIndex> {
        self.by_index.first().map(|(index, _)| *index)
    }

    pub(super) fn first_expired(&self, now: LogTime) -> Option<LogIndex> {
        self.by_index.first().filter(|(_, first)| !counts(first, now)).map(|(index, _)| *index)
    }

    pub(super) fn first_of(&self, scope: OutcomeScope) -> Option<LogIndex> {
        let (found, index) = self.by_scope.iter_from(&(scope, LogIndex(0))).next()?.key;
        (found == scope).then_some(index)
    }

    /// Returns the indexes and charges of a user's outcomes, the oldest first.
    pub(super) fn charges_of(&self, scope: OutcomeScope) -> impl Iterator<Item = (LogIndex, u64)> {
        let charges = self.by_scope.iter_from(&(scope, LogIndex(0)));
        charges.map_while(move |&OutcomeCharge { key: (found, index), bytes }| {
            (found == scope).then_some((index, bytes))
        })
    }

    /// What all are charged.
    pub(super) fn charged(&self) -> u64 {
        self.by_scope.sum()
    }

    pub(super) fn charged_to(&self, scope: OutcomeScope) -> u64 {
        self.by_scope.sum_before(&(scope, LogIndex(u64::MAX)))
            - self.by_scope.sum_before(&(scope, LogIndex(0)))
    }

    /// All, by rising index.
    pub(super) fn records(&self) -> impl Iterator<Item = Arc<Remembered>> + Send + use<> {
        let all: Vec<_> = self.by_index.iter().map(|(_, outcome)| Arc::clone(outcome)).collect();
        all.into_iter()
    }

    /// When the last one was made.
    pub(super) fn last_time(&self) -> LogTime {
        self.by_index.last().map_or(LogTime(0), |(_, last)| last.time)
    }

    /// Bytes that their records take.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Sum of the outcomes' digests.
    pub(super) fn digest(&self) -> u64 {
        self.digest
    }
}

/// Whether an outcome still counts.
fn counts(outcome: &Remembered, now: LogTime) -> bool {
    now.0.saturating_sub(outcome.time.0) < REMEMBERED_MICROS
}

#[cfg(test)]
mod tests;
