//! How many leases and idempotency outcomes a user may hold. Apply decides by these numbers, so changing one needs a feature level.

use kuberaft_types::FeatureLevel;

use super::codec::LEASE_BYTES;
use super::outcomes::tables::PINNED_LEVEL;

/// From this level on, a lease records its user, and these limits hold.
pub const HOLDINGS_LEVEL: FeatureLevel = FeatureLevel(6);

/// What all outcomes may take. Their bytes are an estimate of their memory.
pub const OUTCOMES_BYTES_MAX: u64 = 64_000_000;
/// What one outcome may take: about 16,000 operations.
pub const OUTCOME_BYTES_MAX: u64 = 1 << 20;
/// What an outcome counts at least. So there are never more than the 100,000 at which lower levels drop anybody's.
pub const OUTCOME_BYTES_MIN: u64 = 640;
/// What an outcome counts for itself, for each operation, and in addition for each nested transaction.
pub(super) const OUTCOME_BASE_BYTES: u64 = 384;
pub(super) const OP_BYTES: u64 = 64;
pub(super) const NESTED_BYTES: u64 = 128;
/// Beyond this, only administrators add to the outcomes.
pub(super) const TENANT_OUTCOMES_BYTES_MAX: u64 = OUTCOMES_BYTES_MAX / 100 * 98;
/// Tenants cannot take the outcomes beyond this. More stem from a lower level, or from a time without authentication.
pub(super) const INHERITED_BYTES_MIN: u64 = OUTCOMES_BYTES_MAX / 100 * 99;
/// What is kept of those, so that every user finds room.
pub(super) const INHERITED_BYTES_KEPT: u64 = OUTCOMES_BYTES_MAX / 4 * 3;
/// A user's latest outcomes of this size are kept whatever others hold. A write is refused before its retry becomes unsafe.
pub const USER_OUTCOMES_BYTES_MIN: u64 = 100 * OUTCOME_BYTES_MIN;
/// From feature level 11 on, a user's outcomes are not evicted below this size. So a user who holds less has lost none.
pub(super) const USER_OUTCOMES_BYTES_FLOOR: u64 = USER_OUTCOMES_BYTES_MIN / 2;
/// What pinned outcomes may take. The rest keeps writes with a bound going, whatever other clients do.
pub const PINNED_BYTES_MAX: u64 = OUTCOMES_BYTES_MAX / 8 * 7;
/// Beyond this, only administrators add to the pinned outcomes.
pub(super) const TENANT_PINNED_BYTES_MAX: u64 = PINNED_BYTES_MAX / 100 * 98;

/// Returns the size below which no eviction takes all evictable outcomes together.
pub(super) fn evictable_bytes_floor(level: FeatureLevel) -> u64 {
    if level >= PINNED_LEVEL {
        // Half of what pinned outcomes leave, so that the largest outcome fits above it.
        (OUTCOMES_BYTES_MAX - PINNED_BYTES_MAX) / 2
    } else {
        // Even a sole user's share is nearly two thirds of the room.
        OUTCOMES_BYTES_MAX / 2
    }
}

/// Returns how many leases all tenants may hold together: one for each 1,280 bytes of the store's quota, since a lease takes about
/// 380 in memory. A small store has up to 65,536, as long as they take at most a quarter of it.
#[must_use]
pub fn tenant_leases_max(quota_bytes: u64) -> u64 {
    (quota_bytes / 1280).max((quota_bytes / 4 / LEASE_BYTES as u64).clamp(256, 1 << 16))
}

/// Returns how much of `total` a user may hold while the others hold `others`: three quarters of what they leave of its first seven
/// eighths, or else a sixteenth of all that they leave. So the last eighth lasts for dozens of users who each take all they can.
#[must_use]
pub fn user_share(total: u64, others: u64) -> u64 {
    let common = (total - total / 8).saturating_sub(others);
    (common / 4 * 3).max(total.saturating_sub(others).div_ceil(16))
}
