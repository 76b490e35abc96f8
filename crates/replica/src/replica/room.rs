//! What a replica makes of its disk's free space.
//!
//! ```text
//! free space ──▶ 0      spent       thin             ample          low ┊        short        ┊
//!                ├── 1/16 reserve ──┼── 1/3 reserve ──┼──── reserve ────┼──── 2 × reserve ────┤
//! ```
//!
//! "Low" and "short" count only the space that is not held for a rewrite of sled. A rewrite needs a second copy of all small rows,
//! so a node that let them fill its disk could never shrink again.

use std::time::Duration;

use bytes::Bytes;

use crate::kv::access::AccessChange;
use crate::kv::follow::FollowChange;
use crate::kv::internal::decode_outline;
use crate::kv::{Action, Command, Op, Txn, Work};
use crate::raft::internal::ReserveLeft;

/// No disk fills faster than this, in bytes per millisecond.
const FILL_RATE_MAX: u64 = 1 << 20;
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(25);
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Returns whether a command adds no keys or leases, whatever its compares say, or is needed before somebody can send such a one.
#[must_use]
pub fn frees_space(command: &Bytes) -> bool {
    fn has_no_put(txn: &Txn) -> bool {
        txn.success.iter().chain(&txn.failure).all(|op| match op {
            Op::Put { .. } => false,
            Op::Txn(txn) => has_no_put(txn),
            Op::Delete(_) | Op::Range(_) => true,
        })
    }
    let action = match decode_outline(command).map(|submission| submission.work) {
        Ok(Work::Command(Command { action, .. })) => action,
        // A full disk must not keep a source fenced.
        Ok(Work::Access(AccessChange::Follow(change))) => return !matches!(*change, FollowChange::Mirror(_)),
        // A member registers its key before it issues its first token, and etcd's clients delete nothing without a token.
        Ok(Work::Access(change)) => {
            return matches!(
                change,
                AccessChange::TrustSigner(_)
                    | AccessChange::ClearAlarm(_)
                    | AccessChange::SetMemoryQuota(_)
                    | AccessChange::DeleteUser(_)
                    | AccessChange::DeleteRole(_)
                    | AccessChange::RevokeRole(..)
                    | AccessChange::RevokePermission(..)
            );
        }
        Err(_) => return false,
    };
    match action {
        Action::Txn(txn) => has_no_put(&txn),
        Action::Compact(_) | Action::Revoke(_) | Action::Expire { .. } | Action::SetQuota(_) => true,
        Action::TxnWithLease { .. } | Action::Grant { .. } | Action::Renew(_) | Action::NoteRemaining(_) => {
            false
        }
    }
}

/// Judges the free space of one disk.
#[derive(Clone, Copy, Debug)]
pub struct RoomGauge {
    reserve_bytes: u64,
    /// The disk has had room for a rewrite. One that never had, since an earlier release filled it, gains nothing by rejecting writes.
    holds: bool,
}

/// What a [`RoomGauge`] makes of one measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoomReading {
    /// What is held for a rewrite.
    pub held_bytes: u64,
    /// What is free beyond that. The disk is low if this is below the reserve.
    pub usable_bytes: u64,
    /// The log must not grow for a follower that lags.
    pub is_short: bool,
    /// What a low disk still takes.
    pub reserve: ReserveLeft,
    /// When to measure again: before the fastest writer could reach the reserve unnoticed.
    pub next_look: Duration,
}

impl RoomGauge {
    /// With a reserve of 0, no disk is ever short.
    #[must_use]
    pub fn new(reserve_bytes: u64) -> Self {
        Self { reserve_bytes, holds: false }
    }

    /// Takes the bytes that are free, and those that a rewrite would need beyond the reserve.
    pub fn read(&mut self, free_bytes: u64, rewrite_bytes: u64) -> RoomReading {
        self.holds |= self.reserve_bytes > 0 && free_bytes >= rewrite_bytes;
        let held_bytes = if self.holds { rewrite_bytes } else { 0 };
        let usable_bytes = free_bytes.saturating_sub(held_bytes);
        let reserve = match free_bytes {
            free if free >= self.reserve_bytes / 3 => ReserveLeft::Ample,
            free if free >= self.reserve_bytes / 16 => ReserveLeft::Thin,
            _ => ReserveLeft::Spent,
        };
        let until_low =
            Duration::from_millis(usable_bytes.saturating_sub(self.reserve_bytes) / FILL_RATE_MAX);
        RoomReading {
            held_bytes,
            usable_bytes,
            is_short: usable_bytes < self.reserve_bytes.saturating_mul(2),
            reserve,
            next_look: until_low.clamp(LOOK_INTERVAL_MIN, LOOK_INTERVAL_MAX),
        }
    }
}

/// Returns the size of a volume on which no writes within the quota are rejected for lack of space. `settings_bytes` is the sum
/// of the reserve, the trailing log and two log segments.
///
/// Keys and history take up to 1.1 times the quota. The worst case is a rewrite of small rows, which sled stores up to 2.5 times.
/// It begins at 1.125 times the live bytes and adds a second copy, and a third as much again is written to both meanwhile:
/// 1.1 × 2.5 × (1.125 + 1 + 2/3) = 7.7. The rest is for the ballast, two more segments, two value files and idempotency outcomes.
///
/// What exceeds the memory quota is in value files. On a short disk they hold up to 1.125 times the live bytes, and a received
/// snapshot adds a copy: 1.1 × 2.125 = 2.4.
#[must_use]
pub fn volume_bytes(quota_bytes: u64, memory_quota_bytes: u64, settings_bytes: u64) -> u64 {
    let small_bytes = quota_bytes.min(memory_quota_bytes);
    let state_bytes =
        small_bytes.saturating_mul(8).saturating_add((quota_bytes - small_bytes).saturating_mul(5) / 2);
    state_bytes.saturating_add(settings_bytes).saturating_add(640 << 20)
}

/// Returns the largest quota for which [`volume_bytes`] is within `size_bytes`, and at least the memory quota.
#[must_use]
pub fn quota_of_volume(size_bytes: u64, memory_quota_bytes: u64, settings_bytes: u64) -> u64 {
    memory_quota_bytes
        + size_bytes.saturating_sub(volume_bytes(memory_quota_bytes, memory_quota_bytes, settings_bytes)) / 5
            * 2
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Condition;
    use crate::types::{LeaseId, Revision};

    #[test]
    fn only_commands_that_cannot_add_anything_free_space() {
        let frees = |action: Action| frees_space(&Command::from(action).encode());
        let delete = Txn::delete("key".into(), Condition::Always);
        let put = Txn::put("key".into(), "value".into(), Condition::Always);
        assert!(
            frees(delete.clone().into())
                && frees(Action::Compact(Revision(2)))
                && frees(Action::Revoke(LeaseId(1)))
        );
        let failure = [Op::Txn(Box::new(put.clone()))].into_iter().collect();
        assert!(!frees(put.into()) && !frees(Txn { failure, ..delete }.into()));
        assert!(!frees(Action::Grant { lease: LeaseId(1), ttl_seconds: 5 }));
    }

    #[test]
    fn room_for_a_rewrite_is_held_once_there_was_some() {
        let mut gauge = RoomGauge::new(100);
        assert_eq!(gauge.read(300, 500).usable_bytes, 300);
        assert_eq!(gauge.read(900, 500).usable_bytes, 400);
        let reading = gauge.read(300, 500);
        assert_eq!((reading.usable_bytes, reading.is_short, reading.reserve), (0, true, ReserveLeft::Ample));
        assert_eq!(RoomGauge::new(0).read(900, 500).held_bytes, 0);
    }

    #[test]
    fn a_disk_is_measured_more_often_the_closer_it_is_to_its_reserve() {
        let next_look =
            |mebibytes: u64| RoomGauge::new(192 << 20).read(mebibytes << 20, 0).next_look.as_millis();
        assert_eq!([100_000, 692, 200, 0].map(next_look), [1000, 500, 25, 25]);
    }
}
