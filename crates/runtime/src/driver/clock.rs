//! The clocks that drive the core.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kuberaft_core::wall_time::WallTime;
use kuberaft_types::Instant;
use rustix::time::{ClockId, clock_gettime};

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

/// Reads the time of day.
#[must_use]
pub fn wall_time() -> WallTime {
    WallTime(0).after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Reads both clocks at one moment.
pub(super) fn both() -> (Instant, WallTime) {
    let before = now();
    let time = wall_time();
    // A thread that was preempted between the readings would date its writes after their own responses.
    if now().since(before) <= Duration::from_micros(20) { (before, time) } else { (now(), wall_time()) }
}
