//! How much of the log a member keeps for archivers, beyond what Raft needs.
//!
//! An archiver continues at the last entry that it has stored, so a member holds its log from there on. It holds all of that or
//! nothing: after a gap the archiver takes a new base backup, and has no use for the rest. So an archiver that never returns costs
//! the space only until the limit is first reached.
//!
//! The members agree on the archivers' positions through their bulletins, and `disk_policy` says how much room the disk has.

use kuberaft_core::bulletin::ArchivedEntries;
use kuberaft_types::LogIndex;

use crate::storage::wal::LogSpan;

/// A start reads the whole log, so this bounds its time on a large disk.
const BYTES_MAX: u64 = 8 << 30;
/// The log's index has 16 bytes of memory for each flush, so these take 32 MB.
const RECORDS_MAX: usize = 2_000_000;
/// Each is an open file. Segments of the default size reach [`BYTES_MAX`] first.
const SEGMENTS_MAX: usize = 256;

/// What the archivers need of a log, and what its disk can spare for that.
#[derive(Clone, Copy, Debug)]
pub struct LogHold {
    /// From the supervisor's ration.
    pub archived: ArchivedEntries,
    /// From the disk's verdict.
    pub room_bytes: u64,
    /// The latest position for which the log did not fit.
    abandoned: Option<LogIndex>,
}

impl Default for LogHold {
    fn default() -> Self {
        // Until the disk is measured, nothing that was held before a restart may go.
        Self { archived: ArchivedEntries::default(), room_bytes: u64::MAX, abandoned: None }
    }
}

impl LogHold {
    /// Returns the last entry that may go, of a log that begins at `first` and that nobody else needs up to `unneeded`. `span_from`
    /// measures what stays only because an entry is kept.
    pub(super) fn may_drop_through(
        &mut self,
        first: LogIndex,
        unneeded: LogIndex,
        span_from: impl Fn(LogIndex) -> LogSpan,
    ) -> LogIndex {
        for stored in self.archived.iter() {
            // Any other position counts even if its entry is gone: the archiver is probably further than its last report.
            if stored < first && Some(stored) <= self.abandoned {
                continue;
            }
            let LogSpan { bytes, records, segments } = span_from(stored);
            if bytes <= self.room_bytes.min(BYTES_MAX) && records <= RECORDS_MAX && segments <= SEGMENTS_MAX {
                // The archiver compares that entry with its own, to detect a rollback.
                return unneeded.min(LogIndex(stored.0.saturating_sub(1)));
            }
            tracing::warn!(
                %stored,
                bytes,
                records,
                "dropping the log that was kept for an archiver, because it no longer fits. If that archiver returns and no other \
                 member has these entries, its archive has a gap"
            );
            self.abandoned = Some(stored);
        }
        unneeded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(stored: &[u64], room_bytes: u64) -> LogHold {
        LogHold { archived: stored.iter().copied().map(LogIndex).collect(), room_bytes, abandoned: None }
    }

    /// Each entry has one byte and so many records.
    fn dropped(hold: &mut LogHold, first: u64, unneeded: u64, records: u64) -> u64 {
        let span_from = |kept: LogIndex| {
            let bytes = (unneeded + 1).saturating_sub(kept.0.max(first));
            LogSpan { bytes, records: usize::try_from(bytes * records).unwrap(), segments: 1 }
        };
        hold.may_drop_through(LogIndex(first), LogIndex(unneeded), span_from).0
    }

    #[test]
    fn the_log_is_kept_for_the_slowest_archiver_that_fits() {
        assert_eq!(dropped(&mut hold(&[], 100), 1, 90, 1), 90);
        assert_eq!(dropped(&mut hold(&[50, 10], 100), 1, 90, 1), 9);
        assert_eq!(dropped(&mut hold(&[50, 10], 60), 1, 90, 1), 49);
        assert_eq!(dropped(&mut hold(&[95], 0), 1, 90, 1), 90);
    }

    #[test]
    fn the_log_does_not_grow_again_for_an_archiver_that_never_returns() {
        let mut hold = hold(&[10], 100);
        assert_eq!(dropped(&mut hold, 1, 200, 1), 200);
        assert_eq!(dropped(&mut hold, 201, 210, 1), 210);
        hold.archived = [LogIndex(205)].into_iter().collect();
        assert_eq!(dropped(&mut hold, 211, 220, 1), 204);
    }

    #[test]
    fn a_large_disk_does_not_let_the_index_fill_the_memory() {
        assert_eq!(dropped(&mut hold(&[10], u64::MAX), 1, 90, 100_000), 90);
    }
}
