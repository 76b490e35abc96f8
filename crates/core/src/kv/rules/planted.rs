//! The store's rules with a bug that is chosen when the program runs. Here are the rules that some bug answers wrongly; the
//! sound ones answer everything else.

use std::borrow::Cow;
use std::ops::Deref;
use std::time::Duration;

use kuberaft_plant::{Plant, Planted};
use kuberaft_types::{Instant, Revision, RowRevision};

use super::sound;
use crate::kv::{Action, Keys, LeaseRecord, Op, Ops, RowChange, Txn};

const SOUND: sound::StoreRules = sound::StoreRules {};

/// The sound rules but for one bug, or none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreRules {
    planted: Planted,
}

impl Deref for StoreRules {
    type Target = sound::StoreRules;

    fn deref(&self) -> &sound::StoreRules {
        &SOUND
    }
}

impl From<Planted> for StoreRules {
    fn from(planted: Planted) -> Self {
        Self { planted }
    }
}

/// Transactions and reads.
impl StoreRules {
    pub(in crate::kv) fn checked_first(self, ops: &[Op]) -> &[Op] {
        match ops {
            [checked @ .., _] if self.planted.is(Plant::LastOpUnchecked) => checked,
            ops => SOUND.checked_first(ops),
        }
    }

    pub(in crate::kv) fn unmet(
        self,
        before: Option<Revision>,
        now: impl FnOnce() -> Option<Revision>,
    ) -> Option<Revision> {
        if self.planted.is(Plant::CompareSeesOwnWrites) { now() } else { SOUND.unmet(before, now) }
    }

    pub(in crate::kv) fn loads(self, is_cached: impl FnOnce() -> bool) -> bool {
        if self.planted == Planted::new(Plant::OutcomeDependsOnCache) {
            is_cached()
        } else {
            SOUND.loads(is_cached)
        }
    }

    pub(in crate::kv) fn takes_copy(self, is_same: bool) -> bool {
        SOUND.takes_copy(is_same) || self.planted.is(Plant::UnverifiedPeerValue)
    }

    pub(in crate::kv) fn count(self, there: usize, remembered: impl FnOnce() -> usize) -> usize {
        if self.planted.is(Plant::CountIgnoresSweep) { remembered() } else { SOUND.count(there, remembered) }
    }
}

/// Leases.
impl StoreRules {
    pub(in crate::kv) fn ignores(self, late: bool) -> bool {
        SOUND.ignores(late) && !self.planted.is(Plant::DeposedLeaderEndsLeases)
    }

    pub(in crate::kv) fn closes_leases(self) -> bool {
        SOUND.closes_leases() && !self.planted.is(Plant::RenewalAfterIdle)
    }

    pub(in crate::kv) fn ends_at(self, lease: &LeaseRecord, now: Instant, known: Option<Instant>) -> Instant {
        if self.planted.is(Plant::LeaseBeginsAgain) {
            return now.after(Duration::from_secs(lease.ttl_seconds));
        }
        SOUND.ends_at(lease, now, known)
    }
}

/// History and watches.
impl StoreRules {
    pub(in crate::kv) fn may_drop_before(self, next: RowRevision, compacted: Revision) -> bool {
        let compacted =
            if self.planted.is(Plant::CompactedChangeLost) { compacted.next() } else { compacted };
        SOUND.may_drop_before(next, compacted)
    }

    pub(in crate::kv) fn event(self, change: &RowChange) -> RowChange {
        let event = SOUND.event(change);
        if self.planted.is(Plant::EventWithoutPrevious) {
            RowChange { replaced: None, ..event }
        } else {
            event
        }
    }

    pub(in crate::kv) fn may_part(self, last: Revision, next: Revision) -> bool {
        SOUND.may_part(last, next) || self.planted.is(Plant::RevisionSplit)
    }

    pub(in crate::kv) fn bookmark(self, waits: Option<Revision>, offered: Revision) -> Revision {
        if self.planted.is(Plant::BookmarkBeforeChanges) { offered } else { SOUND.bookmark(waits, offered) }
    }
}

/// Access control.
impl StoreRules {
    fn has(self, plant: Plant) -> bool {
        self.planted == Planted::new(plant)
    }

    pub(in crate::kv) fn guards(self, action: &Action) -> bool {
        SOUND.guards(action) && !(self.has(Plant::RevokeUnchecked) && matches!(action, Action::Revoke(_)))
    }

    pub(in crate::kv) fn guarded(self, txn: &Txn) -> Cow<'_, Txn> {
        if !self.has(Plant::NestedUnchecked) {
            return SOUND.guarded(txn);
        }
        let flat = |ops: &Ops| ops.iter().filter(|op| !matches!(op, Op::Txn(_))).cloned().collect();
        Cow::Owned(Txn {
            compares: txn.compares.clone(),
            success: flat(&txn.success),
            failure: flat(&txn.failure),
        })
    }

    pub(in crate::kv) fn watched(self, keys: &Keys) -> Cow<'_, Keys> {
        if self.has(Plant::WatchChecksFirstKey) {
            Cow::Owned(Keys::One(keys.first().to_vec().into()))
        } else {
            SOUND.watched(keys)
        }
    }

    pub(in crate::kv) fn rechecks_watches(self) -> bool {
        SOUND.rechecks_watches() && !self.has(Plant::WatchOutlivesPermission)
    }

    pub(in crate::kv) fn restores_access(self) -> bool {
        SOUND.restores_access() && !self.has(Plant::AccessForgotten)
    }
}
