//! The time of day in the log.
//!
//! The log's own clock ([`LogTime`]) stands still while there is no leader, so it cannot say when something happened. From
//! [`TIME_LEVEL`] on, a leader also puts its wall clock in front of the first command of each batch:
//!
//! ```text
//! │ 4 │ Unix time in µs │ command │   │ command │   │ command │   │ 4 │ Unix time in µs │ command │
//! └──────────────── one batch, made at one time ──────────────┘   └──────── the next batch ───────┘
//! ```
//!
//! These times are for people, and no outcome of a command depends on them. A clock can be wrong by years, so they are recorded
//! as they were read, and [`locate`] decides which of them to believe.

mod locate;

use std::time::Duration;

use bytes::{BufMut, Bytes};

pub use self::locate::{ClockPeriod, TimeLocation, locate};
use crate::types::{FeatureLevel, LogTime};

/// From this level on, a leader records its wall clock.
pub const TIME_LEVEL: FeatureLevel = FeatureLevel(5);
/// Two clocks that are further apart disagree: at least one of them is wrong.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);
/// A wall clock that gains or loses more than this against the log's clock was set, or is that of another leader.
const STEP_MICROS: u64 = 1_000_000;

/// In the place of a command's version.
const TIMED: u8 = 4;
const PREFIX_BYTES: usize = 1 + 8;

/// A reading of a wall clock, in microseconds of Unix time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WallTime(pub u64);

impl WallTime {
    /// Converts from milliseconds.
    #[must_use]
    pub fn from_ms(unix_ms: u64) -> Self {
        Self(unix_ms.saturating_mul(1_000))
    }

    /// Converts to whole milliseconds.
    #[must_use]
    pub fn unix_ms(self) -> u64 {
        self.0 / 1_000
    }

    /// Adds a duration, and saturates.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)))
    }

    /// Subtracts a duration, and saturates.
    #[must_use]
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)))
    }

    /// Returns how much later it is than `earlier`, or zero.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }

    /// Whether it is later than `other` by more than [`CLOCK_TOLERANCE`].
    #[must_use]
    pub fn is_well_after(self, other: Self) -> bool {
        self.since(other) > CLOCK_TOLERANCE
    }
}

/// Both clocks at one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// The leader's wall clock.
    pub wall: WallTime,
    /// The log's clock.
    pub log: LogTime,
}

impl ClockReading {
    /// Whether the wall clock has shown every time between `earlier` and this reading.
    #[must_use]
    pub fn continues(self, earlier: Self) -> bool {
        let log_passed = self.log.0.saturating_sub(earlier.log.0);
        self.wall
            .0
            .checked_sub(earlier.wall.0)
            .is_some_and(|passed| passed.abs_diff(log_passed) <= STEP_MICROS)
    }
}

/// Returns `command` with a time in front of it.
#[must_use]
pub fn with_time(time: WallTime, command: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(PREFIX_BYTES + command.len());
    out.put_u8(TIMED);
    out.put_u64_le(time.0);
    out.put_slice(command);
    out.into()
}

/// Returns the time in the data of an entry, if that entry begins a batch.
#[must_use]
pub fn time_of(data: &[u8]) -> Option<WallTime> {
    let time = data.strip_prefix(&[TIMED])?.first_chunk()?;
    Some(WallTime(u64::from_le_bytes(*time)))
}

/// Returns the data of an entry as it was proposed.
#[must_use]
pub fn without_time(data: &Bytes) -> Bytes {
    if time_of(data).is_some() { data.slice(PREFIX_BYTES..) } else { data.clone() }
}

/// Returns the length of [`without_time`].
#[must_use]
pub fn proposed_bytes(data: &[u8]) -> usize {
    data.len() - time_of(data).map_or(0, |_| PREFIX_BYTES)
}
