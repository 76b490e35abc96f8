//! What is remembered of requests with an idempotency key, so that a repeated one is answered and not applied.
//!
//! An outcome counts for ten minutes of the log's clock and is pushed out by 100,000 later ones. Outcomes are dropped
//! only when another one is added, so that what is held depends on the outcomes alone and not on what else was applied
//! in between: a store that takes the same outcomes in order, or only the later ones, holds the same afterwards.
//!
//! From feature level 6 on, `holdings.rs` evicts outcomes before that count is reached, and records each eviction. `tables.rs` says which it may evict.
//!
//! One small write can end all 100,000 at once. So the oldest outcomes are dropped by moving a boundary, and their memory is freed
//! later, a few at a time. Nothing that can be read depends on how far that has got.

pub(super) mod tables;

use std::ops::{AddAssign, SubAssign};
use std::sync::Arc;

use bytes::Bytes;
use kuberaft_types::{LogIndex, LogTime};

use self::tables::PINNED;
use super::codec::outcome_bytes;
use super::digest::{digest_bytes, digest_outcome};
use super::limits::{NESTED_BYTES, OP_BYTES, OUTCOME_BASE_BYTES, OUTCOME_BYTES_MIN, OUTCOMES_BYTES_MAX};
use super::tree::{Keyed, Tree};
use super::{Action, Op, OpResult, Ops, Remembered, Txn, TxnResult};

/// How long an outcome counts, in microseconds of the log's clock.
pub(super) const REMEMBERED_MICROS: u64 = 10 * 60 * 1_000_000;
/// Most outcomes that are held.
pub(super) const REMEMBERED_MAX: usize = 100_000;
const _: () = assert!(OUTCOMES_BYTES_MAX / OUTCOME_BYTES_MIN == REMEMBERED_MAX as u64);
/// What the key of an outcome begins with if it belongs to one user. No client can send this byte in an idempotency key.
pub(super) const SCOPED: u8 = 0;

/// What one sweep frees, in charged bytes: 32 small outcomes.
const SWEPT_BYTES: u64 = 32 * OUTCOME_BYTES_MIN;

/// Whose an outcome is: the digest of a user's name, which follows [`SCOPED`] in its key. The default stands for no user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OutcomeScope([u64; 2]);

impl OutcomeScope {
    pub(super) fn of_user(name: &str) -> Self {
        Self(wide_digest(name.as_bytes()))
    }

    pub(super) fn of_key(key: &[u8]) -> Self {
        let [SCOPED | PINNED, digests @ ..] = key else { return Self::default() };
        match digests.as_chunks() {
            (&[first, second, _, _], []) => Self([first, second].map(u64::from_le_bytes)),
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

/// What outcomes add to the state's size and digest.
#[derive(Clone, Copy, Debug, Default)]
struct OutcomeSum {
    count: u32,
    /// What their records take.
    bytes: u64,
    charged: u64,
    digest: u64,
}

impl AddAssign for OutcomeSum {
    fn add_assign(&mut self, other: Self) {
        self.count = self.count.wrapping_add(other.count);
        self.bytes = self.bytes.wrapping_add(other.bytes);
        self.charged = self.charged.wrapping_add(other.charged);
        self.digest = self.digest.wrapping_add(other.digest);
    }
}

impl SubAssign for OutcomeSum {
    fn sub_assign(&mut self, other: Self) {
        self.count = self.count.wrapping_sub(other.count);
        self.bytes = self.bytes.wrapping_sub(other.bytes);
        self.charged = self.charged.wrapping_sub(other.charged);
        self.digest = self.digest.wrapping_sub(other.digest);
    }
}

#[derive(Clone, Debug)]
struct HeldOutcome {
    index: LogIndex,
    outcome: Arc<Remembered>,
    sum: OutcomeSum,
}

impl Keyed for HeldOutcome {
    type Key = LogIndex;
    type OwnedKey = LogIndex;
    type Sum = OutcomeSum;

    fn key(&self) -> &LogIndex {
        &self.index
    }

    fn owned_key(&self) -> LogIndex {
        self.index
    }

    fn sum(&self) -> OutcomeSum {
        self.sum
    }
}

/// The outcomes; a clone costs nothing and is not changed by what is added later.
///
/// Invariants: indexes rise and times do not fall, all that are kept are within the last one's ten minutes, and no key is there twice.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcomes {
    by_index: Tree<HeldOutcome>,
    by_key: Tree<(Bytes, Arc<Remembered>)>,
    by_scope: Tree<OutcomeCharge>,
    /// Those before this index are dropped, and only wait for a sweep.
    kept_from: LogIndex,
    /// Their sum.
    dropped: OutcomeSum,
}

impl Outcomes {
    /// What is remembered of a key at a time.
    pub(super) fn get(&self, key: &Bytes, now: LogTime) -> Option<&Remembered> {
        let (_, outcome) = self.by_key.get(key)?;
        (outcome.index >= self.kept_from && counts(outcome, now)).then_some(outcome)
    }

    /// Adds an outcome, and drops those that are too old or too many.
    ///
    /// # Panics
    /// Outcomes that do not rise.
    pub(super) fn add(&mut self, outcome: Arc<Remembered>) {
        if let Some(HeldOutcome { outcome: last, .. }) = self.by_index.last() {
            assert!(
                outcome.index > last.index && outcome.time >= self.last_time(),
                "outcome of entry {} at {} after {} at {}",
                outcome.index,
                outcome.time,
                last.index,
                last.time
            );
        }
        self.expire(outcome.time);
        if self.kept().count as usize >= REMEMBERED_MAX
            && let Some(first) = self.first()
        {
            self.remove(first);
        }
        // Records that earlier releases have stored leave out evictions, after which a key may come again.
        if let Some((_, earlier)) = self.by_key.get(&outcome.key) {
            self.remove(earlier.index);
        }
        let (index, charged) = (outcome.index, charge_of(&outcome.result));
        // Each frees at least what it takes, so the limits hold for the memory too.
        self.free(charged);
        let bytes = outcome_bytes(&outcome) as u64;
        let sum = OutcomeSum { count: 1, bytes, charged, digest: digest_outcome(&outcome) };
        self.by_scope
            .insert(OutcomeCharge { key: (OutcomeScope::of_key(&outcome.key), index), bytes: charged });
        self.by_key.insert((outcome.key.clone(), Arc::clone(&outcome)));
        self.by_index.insert(HeldOutcome { index, outcome, sum });
    }

    /// Drops those that no longer count. No record says so: an outcome of this time must be added next.
    pub(super) fn expire(&mut self, now: LogTime) {
        self.drop_before(self.end_of_expired(now));
    }

    /// Returns an index before which exactly the outcomes lie that no longer count.
    pub(super) fn end_of_expired(&self, now: LogTime) -> LogIndex {
        self.end_of_oldest(|held| !counts(&held.outcome, now))
    }

    /// Returns an index before which exactly the outcomes lie that must go, so that at most `kept_bytes` are charged.
    pub(super) fn end_of_excess(&self, kept_bytes: u64) -> LogIndex {
        if self.charged() <= kept_bytes {
            return self.kept_from;
        }
        let all = self.by_index.sum().charged;
        self.end_of_oldest(|held| all - self.by_index.sum_before(&held.index).charged > kept_bytes)
    }

    /// Searches for the end of the outcomes of which `is_so` holds. They must be the oldest.
    fn end_of_oldest(&self, is_so: impl Fn(&HeldOutcome) -> bool) -> LogIndex {
        let (mut end, mut step) = (self.kept_from, 0);
        // Most calls find none or one, so the steps start small, and start again after one that has gone too far.
        loop {
            match self.by_index.first_from(&LogIndex(end.0.saturating_add(step))).filter(|held| is_so(held)) {
                Some(held) => (end, step) = (held.index.next(), step.saturating_mul(2).max(1)),
                None if step == 0 => return end,
                None => step = 0,
            }
        }
    }

    /// Drops the outcomes before an index, in logarithmic time.
    pub(super) fn drop_before(&mut self, end: LogIndex) {
        if end > self.kept_from {
            (self.kept_from, self.dropped) = (end, self.by_index.sum_before(&end));
        }
    }

    /// Drops the outcome of an entry, if it is there.
    pub(super) fn remove(&mut self, index: LogIndex) {
        let Some(HeldOutcome { outcome, sum, .. }) = self.by_index.remove(&index) else { return };
        self.by_key.remove(&outcome.key);
        self.by_scope.remove(&(OutcomeScope::of_key(&outcome.key), index));
        if index < self.kept_from {
            self.dropped -= sum;
        }
    }

    /// Frees the memory of some dropped outcomes. False if there is no more to do.
    pub(super) fn sweep(&mut self) -> bool {
        let has_work = !self.is_swept();
        self.free(SWEPT_BYTES);
        has_work
    }

    pub(super) fn is_swept(&self) -> bool {
        self.dropped.count == 0
    }

    fn free(&mut self, charged_bytes: u64) {
        let left = self.dropped.charged.saturating_sub(charged_bytes);
        while self.dropped.charged > left
            && let Some(oldest) = self.by_index.first_from(&LogIndex(0))
        {
            self.remove(oldest.index);
        }
    }

    fn kept(&self) -> OutcomeSum {
        let mut sum = self.by_index.sum();
        sum -= self.dropped;
        sum
    }

    pub(super) fn first(&self) -> Option<LogIndex> {
        self.by_index.first_from(&self.kept_from).map(|held| held.index)
    }

    /// Counts the outcomes before an index.
    pub(super) fn count_before(&self, end: LogIndex) -> usize {
        self.by_index.sum_before(&end).count.saturating_sub(self.dropped.count) as usize
    }

    /// Returns the indexes of all, the oldest first.
    pub(super) fn indexes(&self) -> impl Iterator<Item = LogIndex> {
        self.by_index.iter_from(&self.kept_from).map(|held| held.index)
    }

    pub(super) fn first_of(&self, scope: OutcomeScope) -> Option<LogIndex> {
        self.charges_of(scope).next().map(|(index, _)| index)
    }

    /// Returns the indexes and charges of a user's outcomes, the oldest first.
    pub(super) fn charges_of(&self, scope: OutcomeScope) -> impl Iterator<Item = (LogIndex, u64)> {
        let charges = self.by_scope.iter_from(&(scope, self.kept_from));
        charges.map_while(move |&OutcomeCharge { key: (found, index), bytes }| {
            (found == scope).then_some((index, bytes))
        })
    }

    /// What all are charged.
    pub(super) fn charged(&self) -> u64 {
        self.kept().charged
    }

    pub(super) fn charged_to(&self, scope: OutcomeScope) -> u64 {
        self.by_scope.sum_before(&(scope, LogIndex(u64::MAX)))
            - self.by_scope.sum_before(&(scope, self.kept_from))
    }

    /// All, by rising index.
    pub(super) fn records(&self) -> impl Iterator<Item = Arc<Remembered>> + Send + use<> {
        let kept = self.by_index.iter_from(&self.kept_from);
        kept.map(|held| Arc::clone(&held.outcome)).collect::<Vec<_>>().into_iter()
    }

    /// When the last one was made.
    pub(super) fn last_time(&self) -> LogTime {
        let last = self.by_index.last().filter(|last| last.index >= self.kept_from);
        last.map_or(LogTime(0), |last| last.outcome.time)
    }

    /// Bytes that their records take.
    pub(super) fn bytes(&self) -> u64 {
        self.kept().bytes
    }

    /// Sum of the outcomes' digests.
    pub(super) fn digest(&self) -> u64 {
        self.kept().digest
    }
}

/// Whether an outcome still counts.
fn counts(outcome: &Remembered, now: LogTime) -> bool {
    now.0.saturating_sub(outcome.time.0) < REMEMBERED_MICROS
}

#[cfg(test)]
mod tests;
