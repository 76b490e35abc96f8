//! The IDs of fences.
//!
//! A fence is a `CORRUPT` alarm, whose member ID is made of the follower's ID and the epoch. So a late request to lift the fence of an
//! aborted promotion cannot lift that of the next one, a late request to raise it can be recognized, and two followers see each other.

use kuberaft_types::ClusterId;

const EPOCH_MASK: u64 = (1 << 24) - 1;

pub(super) fn fence_id(follower: ClusterId, epoch: u64) -> u64 {
    follower.0 & !EPOCH_MASK | epoch & EPOCH_MASK
}

pub(super) fn is_raised_by(follower: ClusterId, fence: u64) -> bool {
    (fence ^ follower.0) & !EPOCH_MASK == 0
}

/// Returns a fence that `follower` has not raised. A recovered or restored cluster has a new ID, so its earlier fence is one.
#[must_use]
pub fn foreign_fence(follower: ClusterId, fences: &[u64]) -> Option<u64> {
    fences.iter().copied().find(|fence| !is_raised_by(follower, *fence))
}
