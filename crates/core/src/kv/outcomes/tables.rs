//! The two kinds of outcomes. Only a retry with a bound is recognized as too late, so only the outcome of a write with a bound
//! is *evictable*. Any other is *pinned*: it stays for its ten minutes, and a write is refused if there is no room for that.
//!
//! The first byte of its key marks an outcome as pinned. So records, snapshots and digests need no field for the kind.

use std::sync::Arc;

use bytes::Bytes;
use kuberaft_types::{FeatureLevel, LogIndex, LogTime};

use super::{OutcomeScope, Outcomes, SCOPED};
use crate::kv::Remembered;

/// From this level on, the outcome of a write without a bound is pinned.
pub const PINNED_LEVEL: FeatureLevel = FeatureLevel(12);
/// Takes the place of [`SCOPED`] in the key of a pinned outcome. No client can send this byte in an idempotency key.
pub(super) const PINNED: u8 = 1;
/// A tag, the digest of the user, and that of the idempotency key.
const TAGGED_KEY_BYTES: usize = 33;

/// Whether an outcome may be dropped before its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum OutcomeKind {
    Evictable,
    Pinned,
}

impl OutcomeKind {
    pub(in crate::kv) fn of_write(level: FeatureLevel, bound: Option<LogIndex>) -> Self {
        if level >= PINNED_LEVEL && bound.is_none() { Self::Pinned } else { Self::Evictable }
    }

    pub(in crate::kv) fn of_key(key: &[u8]) -> Self {
        if has_tag(key, PINNED) { Self::Pinned } else { Self::Evictable }
    }

    /// Returns the key under which an outcome of this kind is stored. It is a copy, so that it does not keep the log's memory.
    pub(in crate::kv) fn stored_key(self, key: &[u8]) -> Bytes {
        if self == Self::Evictable {
            return Bytes::copy_from_slice(key);
        }
        let is_tagged = has_tag(key, SCOPED) || has_tag(key, PINNED);
        let mut stored = if is_tagged { key.to_vec() } else { OutcomeScope::default().key(key) };
        stored[0] = PINNED;
        stored.into_boxed_slice().into()
    }
}

fn has_tag(key: &[u8], tag: u8) -> bool {
    key.len() == TAGGED_KEY_BYTES && key[0] == tag
}

/// All outcomes. The kinds are kept apart, so that evicting the oldest never has to pass over pinned ones.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct OutcomeTables {
    pub(in crate::kv) evictable: Outcomes,
    pub(in crate::kv) pinned: Outcomes,
}

impl OutcomeTables {
    /// Returns what is remembered of a key, of either kind: a retry need not have a bound because its first attempt had one.
    pub(in crate::kv) fn get(&self, key: &Bytes, now: LogTime) -> Option<&Remembered> {
        self.evictable.get(key, now).or_else(|| {
            self.pinned.first()?;
            self.pinned.get(&OutcomeKind::Pinned.stored_key(key), now)
        })
    }

    /// Adds an outcome to the table that its key names, and drops the expired ones of both.
    pub(in crate::kv) fn add(&mut self, outcome: Arc<Remembered>) {
        let (own, other) = match OutcomeKind::of_key(&outcome.key) {
            OutcomeKind::Evictable => (&mut self.evictable, &mut self.pinned),
            OutcomeKind::Pinned => (&mut self.pinned, &mut self.evictable),
        };
        other.expire(outcome.time);
        // The limits hold for the memory too, even if the other kind has expired and no sweep has had its turn.
        other.free(super::charge_of(&outcome.result));
        own.add(outcome);
    }

    /// Drops those that no longer count. No record says so: an outcome of this time must be added next.
    pub(in crate::kv) fn expire(&mut self, now: LogTime) {
        self.evictable.expire(now);
        self.pinned.expire(now);
    }

    pub(in crate::kv) fn remove(&mut self, index: LogIndex) {
        self.evictable.remove(index);
        self.pinned.remove(index);
    }

    /// Frees the memory of some dropped outcomes. Returns false if there is no more to do.
    pub(in crate::kv) fn sweep(&mut self) -> bool {
        self.evictable.sweep() || self.pinned.sweep()
    }

    pub(in crate::kv) fn is_swept(&self) -> bool {
        self.evictable.is_swept() && self.pinned.is_swept()
    }

    pub(in crate::kv) fn charged(&self) -> u64 {
        self.evictable.charged() + self.pinned.charged()
    }

    pub(in crate::kv) fn charged_to(&self, scope: OutcomeScope) -> u64 {
        self.evictable.charged_to(scope) + self.pinned.charged_to(scope)
    }

    /// Returns all, by rising index.
    pub(in crate::kv) fn records(&self) -> impl Iterator<Item = Arc<Remembered>> + Send + use<> {
        let mut all: Vec<_> = self.evictable.records().chain(self.pinned.records()).collect();
        // The stable sort finds the two runs, and only merges them.
        all.sort_by_key(|outcome| outcome.index);
        all.into_iter()
    }

    pub(in crate::kv) fn last_time(&self) -> LogTime {
        self.evictable.last_time().max(self.pinned.last_time())
    }

    pub(in crate::kv) fn bytes(&self) -> u64 {
        self.evictable.bytes() + self.pinned.bytes()
    }

    pub(in crate::kv) fn digest(&self) -> u64 {
        self.evictable.digest().wrapping_add(self.pinned.digest())
    }
}
