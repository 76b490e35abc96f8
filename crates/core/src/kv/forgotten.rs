//! Refuses a write whose earlier attempt may have been applied and forgotten. It needs feature level 11.
//!
//! A retry that finds no outcome looks like a new write. So a client that lets its outcomes be evicted sends a *bound* with every
//! attempt: a log index that was applied before the first one. The write is applied only if no outcome after that index can have
//! been evicted.
//!
//! Evictions leave no mark, so that is told from the evictable outcomes that remain. They take the oldest of a user or of all, and so:
//!
//! - If one at or before the bound is still there, none after it is gone.
//! - An eviction leaves at least a *floor* of later outcomes, which expire no sooner than the evicted one would have.
//!
//! | part | bytes |
//! | --- | --- |
//! | entry | 1 version (6), 8 bound, an entry of version 1, 3 or 5 |

use bytes::{BufMut, Bytes};
use kuberaft_types::{FeatureLevel, LogIndex, LogTime};

use super::access::Principal;
use super::limits::{USER_OUTCOMES_BYTES_FLOOR, evictable_bytes_floor};
use super::outcomes::OutcomeScope;
use super::{Command, Store, Submission, Work};
use crate::kv::framing::{BOUNDED, PREFIX_BYTES};
use crate::wall_time::proposed_bytes;

/// From this level on, an entry may have a bound, and evictions keep the floor.
pub const BOUND_LEVEL: FeatureLevel = FeatureLevel(11);

/// Returns an encoded write with a bound: no attempt of it was applied at or before that index.
#[must_use]
pub fn with_bound(bound: LogIndex, command: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(PREFIX_BYTES + command.len());
    out.put_u8(BOUNDED);
    out.put_u64_le(bound.0);
    out.put_slice(command);
    out.into()
}

/// Returns the bound in the data of an entry, if it has one.
#[must_use]
pub fn bound_of(data: &[u8]) -> Option<LogIndex> {
    let proposed = &data[data.len() - proposed_bytes(data)..];
    Some(LogIndex(u64::from_le_bytes(*proposed.strip_prefix(&[BOUNDED])?.first_chunk()?)))
}

/// Returns how many bytes an entry's time and bound take.
pub(super) fn prefix_bytes(data: &[u8]) -> usize {
    data.len() - crate::kv::framing::without_prefixes(data).len()
}

/// Returns the data of an entry without its time and its bound.
pub(super) fn without_prefixes(data: &Bytes) -> Bytes {
    data.slice(prefix_bytes(data)..)
}

/// Returns whether the write at `at` has no outcome, and may have had one after `bound`. It must not be applied then.
pub(super) fn may_be_forgotten(
    store: &Store,
    level: FeatureLevel,
    at: LogIndex,
    time: LogTime,
    submission: &Submission,
    bound: LogIndex,
) -> bool {
    let Work::Command(Command { idempotency_key: Some(key), .. }) = &submission.work else { return false };
    let key = match &submission.principal {
        Some(Principal::User { name, .. }) => store.scope(name, key.clone(), time),
        _ => key.clone(),
    };
    let outcomes = &store.now.outcomes;
    if outcomes.get(key.as_bytes(), time.max(outcomes.last_time())).is_some() {
        return false;
    }
    let outcomes = &outcomes.evictable;
    // Such an index is of another cluster's log.
    let bound = if bound < at { bound } else { LogIndex(0) };
    let scope = OutcomeScope::of_key(key.as_bytes());
    let is_witness = |oldest: Option<LogIndex>| oldest.is_some_and(|oldest| oldest <= bound);
    let by_all = outcomes.charged() >= evictable_bytes_floor(level) && !is_witness(outcomes.first());
    // Without authentication, nobody has a share.
    let by_user = store.access().is_enabled() && outcomes.charged_to(scope) >= USER_OUTCOMES_BYTES_FLOOR;
    (by_all || by_user) && !is_witness(outcomes.first_of(scope))
}
