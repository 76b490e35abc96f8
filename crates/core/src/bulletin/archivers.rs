//! How far each archiver has got. An archiver reports to one member, but may return to any, so all of them keep their log for it.

use std::collections::BTreeMap;

use kuberaft_types::LogIndex;
use serde::{Deserialize, Serialize};

use super::is_plausible;

/// An archiver that has not reported for a week counts as retired. That outlasts a long weekend.
const RETIRED_AFTER_MS: u64 = 7 * 24 * 3_600_000;
/// The archives that are remembered: those with the latest reports.
const ARCHIVES_MAX: usize = 4;
/// How far the notes may lag. A position that is out of date only keeps more of the log, and storing it costs a flush.
const NOTES_LAG_MS: u64 = 600_000;

/// Tells the archives of one cluster apart. Archivers that write to the same place share it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ArchiveId(u32);

impl ArchiveId {
    /// For a report that names no archive.
    const UNNAMED: Self = Self(0);

    /// Derives it from the archive's path or URL.
    #[must_use]
    pub fn of(place: &[u8]) -> Self {
        Self(crc32c::crc32c(place))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Position {
    /// When it was reported, by the clock of the member that received it. It comes first, so that the latest is the greatest.
    unix_ms: u64,
    stored: LogIndex,
}

/// The last entry that each archive has, in ascending order. An archiver needs that entry and all later ones to continue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ArchivedEntries([Option<LogIndex>; ARCHIVES_MAX]);

impl ArchivedEntries {
    pub fn iter(self) -> impl Iterator<Item = LogIndex> {
        self.0.into_iter().flatten()
    }
}

impl FromIterator<LogIndex> for ArchivedEntries {
    fn from_iter<I: IntoIterator<Item = LogIndex>>(indexes: I) -> Self {
        let mut indexes: Vec<LogIndex> = indexes.into_iter().collect();
        indexes.sort_unstable();
        Self(std::array::from_fn(|at| indexes.get(at).copied()))
    }
}

/// The latest report about each archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Archivers(BTreeMap<ArchiveId, Position>);

impl Archivers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn entries(&self) -> ArchivedEntries {
        self.0.values().map(|position| position.stored).collect()
    }

    /// Takes a report that this member has received.
    pub(super) fn record(&mut self, archive: ArchiveId, stored: LogIndex, unix_ms: u64) {
        self.0.insert(archive, Position { unix_ms, stored });
    }

    /// Adds what other members know, and forgets the archivers that are retired.
    pub(super) fn merge<'a>(&mut self, others: impl Iterator<Item = &'a Self>, unix_ms: u64) {
        for (archive, theirs) in others.flat_map(|other| &other.0) {
            if is_plausible(theirs.unix_ms, unix_ms) {
                let own = self.0.entry(*archive).or_insert(*theirs);
                *own = (*own).max(*theirs);
            }
        }
        for position in self.0.values_mut().filter(|position| !is_plausible(position.unix_ms, unix_ms)) {
            // This member's clock was set back. The archiver is still owed its log, but not until that distant day.
            position.unix_ms = unix_ms;
        }
        let latest_ms = self.0.values().map(|position| position.unix_ms).max().unwrap_or_default();
        self.0.retain(|archive, position| {
            // An archiver that is upgraded begins to name its archive.
            let is_renamed = *archive == ArchiveId::UNNAMED && position.unix_ms < latest_ms;
            !is_renamed && unix_ms.saturating_sub(position.unix_ms) < RETIRED_AFTER_MS
        });
        while self.0.len() > ARCHIVES_MAX {
            let oldest = self.0.iter().min_by_key(|(_, position)| **position).map(|(archive, _)| *archive);
            self.0.remove(&oldest.expect("there are several"));
        }
    }

    /// Returns whether a member that restarts with this record keeps all that `latest` asks for, and for about as long.
    pub(super) fn covers(&self, latest: &Self) -> bool {
        let is_close = |(own, latest): (&Position, &Position)| {
            own.stored <= latest.stored && own.unix_ms.abs_diff(latest.unix_ms) < NOTES_LAG_MS
        };
        self.0.keys().eq(latest.0.keys()) && self.0.values().zip(latest.0.values()).all(is_close)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 24 * 3_600_000;

    fn reported(archive: u32, stored: u64, unix_ms: u64) -> Archivers {
        let mut archivers = Archivers::default();
        archivers.record(ArchiveId(archive), LogIndex(stored), unix_ms);
        serde_json::from_str(&serde_json::to_string(&archivers).unwrap()).unwrap()
    }

    fn merged(all: &[Archivers], unix_ms: u64) -> Vec<u64> {
        let mut own = Archivers::default();
        own.merge(all.iter(), unix_ms);
        own.entries().iter().map(|index| index.0).collect()
    }

    #[test]
    fn the_latest_report_about_each_archive_counts_for_a_week() {
        // The first archive has gone back, as after a rollback.
        let all = [reported(1, 90, 0), reported(1, 70, DAY_MS), reported(2, 50, 2 * DAY_MS)];
        assert_eq!(merged(&all, 2 * DAY_MS), [50, 70]);
        assert_eq!(merged(&all, 8 * DAY_MS), [50]);
        assert_eq!(merged(&all, 9 * DAY_MS), [0; 0]);
    }

    #[test]
    fn a_clock_that_is_ahead_and_an_upgraded_archiver_leave_nothing_behind() {
        assert_eq!(merged(&[reported(1, 5, 400 * DAY_MS), reported(1, 9, 0)], 0), [9]);
        assert_eq!(merged(&[reported(0, 5, 0)], 1), [5]);
        assert_eq!(merged(&[reported(0, 5, 0), reported(1, 9, 1)], 1), [9]);
    }

    #[test]
    fn the_notes_are_not_written_for_each_report() {
        let noted = reported(1, 50, 0);
        assert!(noted.covers(&reported(1, 60, 5_000)));
        for latest in [reported(1, 40, 5_000), reported(2, 60, 5_000), reported(1, 60, DAY_MS)] {
            assert!(!noted.covers(&latest), "{latest:?}");
        }
    }
}
