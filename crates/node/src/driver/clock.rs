//! The clock that drives the core.

use rustix::time::{ClockId, clock_gettime};

use crate::types::Instant;

#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
/// No node runs on other systems.
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

/// Monotonic time that continues while the machine is suspended, so that a leader notices that it was suspended.
#[must_use]
pub fn now() -> Instant {
    let time = clock_gettime(CLOCK);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    let nanos = u64::try_from(time.tv_nsec).unwrap_or_default();
    Instant(seconds * 1_000_000 + nanos / 1_000)
}
