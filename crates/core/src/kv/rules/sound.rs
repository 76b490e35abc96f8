//! The store's rules. As in `raft/rules/sound.rs`, each is a small function that decides, and the store is the mechanism
//! that carries it out.
#![expect(clippy::unused_self, reason = "the rules that a store carries may be other ones")]

use std::borrow::Cow;
use std::time::Duration;

use kuberaft_plant::Planted;
use kuberaft_types::{Instant, Revision, RowRevision};

use crate::kv::{Action, Keys, LeaseRecord, Op, RowChange, Txn};

/// The rules of a correct store. A value, so that a store can carry other ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreRules {}

/// Transactions and reads.
impl StoreRules {
    /// The operations of a branch that must be valid before the first one takes effect: all. So a transaction is never
    /// carried out in part.
    pub(in crate::kv) fn checked_first(self, ops: &[Op]) -> &[Op] {
        ops
    }

    /// What the compares of a transaction come to. They see the state `before` the outermost transaction, and not what
    /// that has written by `now`.
    pub(in crate::kv) fn unmet(
        self,
        before: Option<Revision>,
        _now: impl FnOnce() -> Option<Revision>,
    ) -> Option<Revision> {
        before
    }

    /// Whether a value that a transaction looks into is loaded: always, so that no outcome depends on what `is_cached`.
    pub(in crate::kv) fn loads(self, _is_cached: impl FnOnce() -> bool) -> bool {
        true
    }

    /// Whether a peer's copy of a value is used: only if it has the digest that the stub has.
    pub(in crate::kv) fn takes_copy(self, is_same: bool) -> bool {
        is_same
    }

    /// How many keys there are. Deleted ones do not count, although their rows are `remembered` until a compaction is swept.
    pub(in crate::kv) fn count(self, there: usize, _remembered: impl FnOnce() -> usize) -> usize {
        there
    }
}

/// Leases.
impl StoreRules {
    /// Whether a command does nothing that is `late`: in an entry of a later term than its proposer's. A leader that was
    /// deposed does not know of later renewals.
    pub(in crate::kv) fn ignores(self, late: bool) -> bool {
        late
    }

    /// Whether the leader sends a lease's renewals through the log once it has proposed to note or to end it. It must, because the
    /// proposal rests on the last renewal in its memory.
    pub(in crate::kv) fn closes_leases(self) -> bool {
        true
    }

    /// When a lease ends that was changed by `now`, and of which its end was `known` before. Only a renewal begins its time
    /// again: the remaining time that a leader notes is rounded up, and some time ago.
    pub(in crate::kv) fn ends_at(self, lease: &LeaseRecord, now: Instant, known: Option<Instant>) -> Instant {
        let ends_at = now.after(Duration::from_secs(lease.remaining_seconds));
        known
            .filter(|_| lease.remaining_seconds < lease.ttl_seconds)
            .map_or(ends_at, |known| known.min(ends_at))
    }
}

/// History and watches.
impl StoreRules {
    /// Whether changes can be dropped that come before `next`: those of the compact revision stay, since a watcher may begin
    /// there.
    pub(in crate::kv) fn may_drop_before(self, next: RowRevision, compacted: Revision) -> bool {
        next <= RowRevision { main: compacted, sub: 0 }
    }

    /// A change as a watcher receives it from the history: with what the key held before, although the revision that
    /// wrote that may be compacted.
    pub(in crate::kv) fn event(self, change: &RowChange) -> RowChange {
        change.clone()
    }

    /// Whether a delivery may end between a change of `last` and one of `next`: those of one revision come together.
    pub(in crate::kv) fn may_part(self, last: Revision, next: Revision) -> bool {
        last < next
    }

    /// The revision up to which a watcher has received everything: below the first change that still `waits`, else the
    /// last one that was `offered`.
    pub(in crate::kv) fn bookmark(self, waits: Option<Revision>, offered: Revision) -> Revision {
        waits.map_or(offered, Revision::prev)
    }
}

/// Access control.
impl StoreRules {
    /// Whether an action needs permission: each does.
    pub(in crate::kv) fn guards(self, _action: &Action) -> bool {
        true
    }

    /// What of a transaction needs permission: all of it, at every depth.
    pub(in crate::kv) fn guarded(self, txn: &Txn) -> Cow<'_, Txn> {
        Cow::Borrowed(txn)
    }

    /// What a watcher must be allowed to read: the very range that it receives.
    pub(in crate::kv) fn watched(self, keys: &Keys) -> Cow<'_, Keys> {
        Cow::Borrowed(keys)
    }

    /// Whether an open watch is checked before each delivery.
    pub(in crate::kv) fn rechecks_watches(self) -> bool {
        true
    }

    /// Whether a stored record of users and roles comes into force when it is loaded.
    pub(in crate::kv) fn restores_access(self) -> bool {
        true
    }
}

impl From<Planted> for StoreRules {
    /// These are the only rules of this program, whose [`Planted`] can name no bug.
    fn from(_: Planted) -> Self {
        Self {}
    }
}
