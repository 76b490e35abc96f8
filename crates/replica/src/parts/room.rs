//! Which commands free disk space, and how large a volume must be.

use bytes::Bytes;
use kuberaft_core::kv::access::AccessChange;
use kuberaft_core::kv::follow::FollowChange;
use kuberaft_core::kv::{Action, Command, Op, Txn, Work, decode_outline};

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
                    | AccessChange::LogOut(_)
                    | AccessChange::ClearAlarm(_)
                    | AccessChange::SetMemoryQuota(_)
                    | AccessChange::RevokeEmptyLeases(_)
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
        Action::TxnWithLease { .. }
        | Action::Grant { .. }
        | Action::Renew(_)
        | Action::NoteRemaining { .. } => false,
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
    use kuberaft_core::kv::Condition;
    use kuberaft_types::{LeaseId, Revision};

    use super::*;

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
}
