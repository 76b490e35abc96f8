//! When an archive needs its next base backup.

use std::time::Duration;

use crate::log_objects::{LogObject, chain};
use crate::replica::snapshot::file::About;
use crate::types::LogIndex;

/// A log of this size is replayed quickly, however small its base is.
const LOG_BYTES_MIN: u64 = 64 << 20;

/// A base backup, as far as the schedule depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BaseBackup {
    /// The last entry whose effect it holds.
    pub index: LogIndex,
    /// When it was taken, by its member's clock.
    pub taken_unix_ms: u64,
    /// Its size.
    pub bytes: u64,
}

impl BaseBackup {
    /// The backup with this description and size.
    #[must_use]
    pub fn new(about: &About, bytes: u64) -> Self {
        Self { index: about.position.index, taken_unix_ms: about.taken_unix_ms, bytes }
    }
}

/// The newest base of an archive, and the log since.
#[derive(Clone, Debug)]
pub struct BaseSchedule {
    newest: Option<BaseBackup>,
    /// The log is continuous only after this entry, so a base must include it.
    required: LogIndex,
    /// Bytes of log since the newest one began.
    log_bytes: u64,
}

impl BaseSchedule {
    /// Finds out whether `objects`, which are sorted, continue the newest base.
    #[must_use]
    pub fn resume(newest: Option<BaseBackup>, objects: &[LogObject]) -> Self {
        let index = newest.map_or(LogIndex(0), |base| base.index);
        let chain = chain(objects, index);
        let end = objects.iter().map(|object| object.last).max().unwrap_or_default();
        let is_continued = chain.last().map_or(index, |object| object.last) >= end;
        Self {
            newest,
            required: if is_continued { LogIndex(0) } else { end },
            log_bytes: chain.iter().map(|object| object.bytes).sum(),
        }
    }

    /// The newest base, even if the log does not continue it.
    #[must_use]
    pub fn newest(&self) -> Option<BaseBackup> {
        self.newest
    }

    /// The newest base, if the log continues it.
    #[must_use]
    pub fn usable(&self) -> Option<BaseBackup> {
        self.newest.filter(|base| base.index >= self.required)
    }

    /// Records a gap in the log that ends at `index`.
    pub fn require_from(&mut self, index: LogIndex) {
        self.required = index;
    }

    /// Records a log object of this size.
    pub fn count_log(&mut self, bytes: u64) {
        self.log_bytes += bytes;
    }

    /// Records a new base.
    pub fn replace_base(&mut self, base: BaseBackup) {
        self.newest = Some(base);
        self.log_bytes = 0;
    }

    /// Whether there is no usable base, or it is `interval` old, or the log has outgrown it.
    #[must_use]
    pub fn is_due(&self, interval: Duration, now_unix_ms: u64) -> bool {
        self.usable().is_none_or(|base| {
            let age = Duration::from_millis(now_unix_ms.saturating_sub(base.taken_unix_ms));
            age >= interval || self.log_bytes > LOG_BYTES_MIN.max(base.bytes)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: BaseBackup = BaseBackup { index: LogIndex(6), taken_unix_ms: 1_000, bytes: 10 };
    const INTERVAL: Duration = Duration::from_mins(1);

    fn object(first: u64, last: u64) -> LogObject {
        LogObject { first: LogIndex(first), last: LogIndex(last), bytes: 1 }
    }

    #[test]
    fn a_base_is_due_when_the_last_one_is_old_or_outgrown() {
        assert!(BaseSchedule::resume(None, &[]).is_due(INTERVAL, 0));
        let mut schedule = BaseSchedule::resume(Some(BASE), &[object(1, 4), object(5, 9)]);
        assert!(!schedule.is_due(INTERVAL, 60_999));
        assert!(schedule.is_due(INTERVAL, 61_000));
        schedule.count_log(LOG_BYTES_MIN - 1);
        assert!(!schedule.is_due(INTERVAL, 1_000));
        schedule.count_log(1);
        assert!(schedule.is_due(INTERVAL, 1_000));
    }

    #[test]
    fn a_base_before_a_gap_is_not_usable() {
        let mut schedule = BaseSchedule::resume(Some(BASE), &[object(5, 9), object(12, 20)]);
        assert_eq!((schedule.newest(), schedule.usable()), (Some(BASE), None));
        schedule.replace_base(BaseBackup { index: LogIndex(20), ..BASE });
        assert!(!schedule.is_due(INTERVAL, 1_000));
        schedule.require_from(LogIndex(21));
        assert!(schedule.is_due(INTERVAL, 1_000));
    }
}
