//! Unix times as dates, for the names of backups and for messages.

use jiff::Timestamp;
use kuberaft_core::wall_time::WallTime;

/// A moment, as `2026-01-31 12:00:00 UTC`.
#[must_use]
pub fn utc(unix_ms: u64) -> String {
    timestamp(unix_ms).strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// The same moment as a part of file names, in the order of time: `20260131T120000Z`.
#[must_use]
pub fn stamp(unix_ms: u64) -> String {
    timestamp(unix_ms).strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// Formats a time of the log in full, as `2026-01-31T12:00:00.123456Z`.
#[must_use]
pub fn rfc3339(time: WallTime) -> String {
    let time = i64::try_from(time.0).ok().and_then(|micros| Timestamp::from_microsecond(micros).ok());
    format!("{:.6}", time.unwrap_or(Timestamp::MAX))
}

/// Parses a date and a time with a time zone, from 1970 on.
#[must_use]
pub fn parse_rfc3339(text: &str) -> Option<WallTime> {
    u64::try_from(text.parse::<Timestamp>().ok()?.as_microsecond()).ok().map(WallTime)
}

/// A file may hold any number; the calendar ends with the year 9999.
fn timestamp(unix_ms: u64) -> Timestamp {
    i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_shown_as_dates() {
        assert_eq!(utc(0), "1970-01-01 00:00:00 UTC");
        assert_eq!(utc(951_782_399_999), "2000-02-28 23:59:59 UTC");
        assert_eq!(utc(951_782_400_000), "2000-02-29 00:00:00 UTC");
        assert_eq!(utc(1_767_225_600_000), "2026-01-01 00:00:00 UTC");
        assert_eq!(stamp(1_767_225_600_000), "20260101T000000Z");
        assert!(utc(u64::MAX).starts_with("9999-12-"));
    }
}
