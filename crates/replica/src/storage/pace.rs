//! How long background writes leave the disk to the log.
//!
//! A cloud volume limits bytes and requests, and the log shares that limit with new segments and rewrites. A fixed rate would be too slow for a
//! local disk, or take half of a small volume. The time that a flush takes says which of them this is, and how busy.

use std::time::Duration;

/// So background writes have the disk for at most a quarter of the time.
const PAUSE_PER_WORK: u32 = 3;
/// One flush that hangs says little about the next.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Returns the pause after a piece of background work that `took` so long to write and flush.
#[must_use]
pub fn pause_after(took: Duration) -> Duration {
    took.saturating_mul(PAUSE_PER_WORK).min(PAUSE_MAX)
}
