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

use bytes::{BufMut, Bytes};
pub use kuberaft_types::internal::{CLOCK_TOLERANCE, WallTime};
use kuberaft_types::{FeatureLevel, LogTime};

pub use self::locate::{ClockPeriod, TimeLocation, locate};
use crate::kv::framing::{PREFIX_BYTES, TIMED};

/// From this level on, a leader records its wall clock.
pub const TIME_LEVEL: FeatureLevel = FeatureLevel(5);
/// A wall clock that gains or loses more than this against the log's clock was set, or is that of another leader.
const STEP_MICROS: u64 = 1_000_000;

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
