//! Keeps a write with a generated idempotency key from being applied again after the cluster has forgotten its outcome.
//!
//! Every attempt carries a *bound*: a log index that was applied before the write was first sent. The cluster refuses the attempt
//! if it may have evicted an outcome since. The first attempt needs one too, because a member that hangs may read it last.
//!
//! A write that is refused again and again goes without a bound in the end. That attempt is then the last one that can be applied.

use std::collections::HashMap;
use std::time::Duration;

use hyper::header::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::locked;
use super::policy::{REPEAT_MAX, is_result};
use crate::client::internal::{GENERATED_KEY_PREFIX, X_APPLIED};
use crate::client::{ClientError, WriteOutcome};

/// Fewer doubts than this are not worth checking for their age.
const PRUNED_FROM: usize = 1_024;
/// An older bound is fetched again before a write. The cluster may have evicted outcomes since, and would then refuse the retry of
/// an attempt that a crash has interrupted, although it has forgotten nothing of this write.
const BOUND_AGE_MAX: Duration = Duration::from_secs(10);
/// After so many refusals, a write that was never applied goes without a bound. Other programs of its user are evicting outcomes
/// faster than one round trip, and would otherwise starve it.
const REFUSALS_MAX: u32 = 3;
/// No outcome is as old as this bound. So after an eviction, and until the outcomes that caused it expire, an attempt with it
/// gets the outcome of an earlier one or is refused. That is for longer than a write is repeated.
const BOUND_THAT_ONLY_ASKS: u64 = 0;

/// Returns whether the header has a key that this program has made up. The header has it in quotes.
pub(super) fn is_generated(key: &HeaderValue) -> bool {
    key.as_bytes().strip_prefix(b"\"").is_some_and(|key| key.starts_with(GENERATED_KEY_PREFIX.as_bytes()))
}

/// The writes that may have been applied without a response, by their idempotency keys. A caller may repeat one in a later call.
#[derive(Debug, Default)]
pub(super) struct Doubts(Mutex<DoubtTable>);

#[derive(Debug, Default)]
struct DoubtTable {
    /// From the latest response that had one. It is not the highest, because the address may lead to another cluster by now.
    applied: u64,
    /// When a member last had the chance to name it.
    asked_at: Option<Instant>,
    writes: HashMap<HeaderValue, Doubt>,
    /// The number of doubts that the last pruning has kept.
    kept: usize,
}

#[derive(Debug)]
struct Doubt {
    bound: u64,
    /// Those that were sent, and are not known to have done nothing.
    attempts: u32,
    began: Instant,
}

impl Doubts {
    /// Takes the index from a response, if it names one.
    pub(super) fn note_applied(&self, response: &HeaderMap) {
        if let Some(applied) = response.get(X_APPLIED).and_then(|index| index.to_str().ok()?.parse().ok()) {
            let table = &mut *locked(&self.0);
            (table.applied, table.asked_at) = (applied, Some(Instant::now()));
        }
    }

    /// The same for the response to a probe of readiness.
    pub(super) fn note_probe(&self, response: &HeaderMap) {
        locked(&self.0).asked_at = Some(Instant::now());
        self.note_applied(response);
    }

    pub(super) fn has_recent_bound(&self) -> bool {
        locked(&self.0).asked_at.is_some_and(|at| at.elapsed() < BOUND_AGE_MAX)
    }

    /// Notes that an attempt is sent, after so many `refusals` of bounds in a row. Returns its bound.
    pub(super) fn begin(&self, key: &HeaderValue, refusals: u32) -> Option<u64> {
        let table = &mut *locked(&self.0);
        if table.writes.len() >= PRUNED_FROM.max(2 * table.kept) {
            // By then the cluster has let the outcome expire, and no bound helps.
            table.writes.retain(|_, doubt| doubt.began.elapsed() < 2 * REPEAT_MAX);
            table.kept = table.writes.len();
        }
        let new = || Doubt { bound: table.applied, attempts: 0, began: Instant::now() };
        let doubt = table.writes.entry(key.clone()).or_insert_with(new);
        doubt.attempts += 1;
        if doubt.attempts == 1 && refusals >= REFUSALS_MAX {
            // Nothing stops this attempt from being applied late, so no other may be applied before it.
            doubt.bound = BOUND_THAT_ONLY_ASKS;
            return None;
        }
        Some(doubt.bound)
    }

    /// Notes how an attempt has ended, and returns whether the write is still in doubt. One that is cancelled stays so.
    pub(super) fn end(&self, key: &HeaderValue, error: Option<&ClientError>) -> bool {
        let writes = &mut locked(&self.0).writes;
        // Another attempt has had its result meanwhile.
        let Some(doubt) = writes.get_mut(key) else { return true };
        match error {
            Some(error) if is_result(error) => doubt.attempts = 0,
            Some(error) => doubt.attempts -= u32::from(error.outcome() == WriteOutcome::NotApplied),
            None => doubt.attempts = 0,
        }
        doubt.attempts > 0 || writes.remove(key).is_none()
    }
}
