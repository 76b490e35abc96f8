//! How long the leader's tasks pause, so that neither their failures nor their hashes load the source.

use std::time::Duration;

use super::{FollowError, FollowTask};

/// etcd holds up the writes at a member while it hashes. Up to this size, that takes a fraction of a second.
pub(super) const BRIEF_HASH_BYTES: u64 = 64 << 20;
/// The least time between two hashes, for each [`BRIEF_HASH_BYTES`]. Each reads the whole source.
const HASH_SPACING: Duration = Duration::from_secs(10);

/// Returns the pause after a round, which has ended with `error` after `earlier_failures` in a row.
pub(super) fn pause(
    task: FollowTask,
    is_promoting: bool,
    error: Option<&FollowError>,
    earlier_failures: u32,
) -> Duration {
    let (first_ms, longest_ms) = match (task, error) {
        // Clients may be waiting for these.
        (FollowTask::Promotion, _) if is_promoting => (200, 2_000),
        (FollowTask::Mirror, Some(_)) => (100, 10_000),
        // Forwarding resumes as soon as the source is back, and must not go by outdated users for longer than usual.
        (FollowTask::Users, Some(FollowError::Unreachable(_))) => (1_000, 1_000),
        (FollowTask::Verification | FollowTask::Users, Some(_)) => (10_000, 60_000),
        (FollowTask::Verification | FollowTask::Users, None) => (2_000, 2_000),
        _ => (1_000, 10_000),
    };
    let longest_ms: u64 = match error {
        None => first_ms,
        // These cost the source nothing, since connections have their own backoff. So the end of an outage is seen soon.
        Some(FollowError::Unreachable(_) | FollowError::Delayed(_)) => first_ms.max(1_000),
        Some(_) => longest_ms,
    };
    Duration::from_millis((first_ms << earlier_failures.min(16)).min(longest_ms))
}

/// Returns the time from one comparison of the hashes of `bytes` to the next.
pub(super) fn time_to_next_hash(
    interval: Duration,
    may_stretch: bool,
    is_in_doubt: bool,
    bytes: u64,
) -> Duration {
    let units = u32::try_from(bytes / BRIEF_HASH_BYTES).unwrap_or(u32::MAX);
    let regular = if may_stretch { interval.saturating_mul(units.max(1)) } else { interval };
    if is_in_doubt { regular.min(HASH_SPACING * units) } else { regular }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_that_has_cost_the_source_doubles_the_pause() {
        let pauses = |error: Option<FollowError>| {
            [0, 1, 2, 5, 99]
                .map(|failures| pause(FollowTask::Mirror, false, error.as_ref(), failures).as_millis())
        };
        assert_eq!(pauses(Some(FollowError::Lost(String::new()))), [100, 200, 400, 3_200, 10_000]);
        assert_eq!(pauses(Some(FollowError::Unreachable(String::new()))), [100, 200, 400, 1_000, 1_000]);
        assert_eq!(pauses(None), [1_000; 5]);
    }

    #[test]
    fn a_large_store_is_hashed_seldom_unless_the_interval_is_set() {
        let seconds = |may_stretch, is_in_doubt, bytes| {
            time_to_next_hash(Duration::from_mins(5), may_stretch, is_in_doubt, bytes).as_secs()
        };
        assert_eq!([seconds(true, false, 1 << 20), seconds(true, true, 1 << 20)], [300, 0]);
        assert_eq!([seconds(true, false, 2 << 30), seconds(true, true, 2 << 30)], [9_600, 320]);
        assert_eq!([seconds(false, false, 2 << 30), seconds(false, true, 2 << 30)], [300, 300]);
    }
}
