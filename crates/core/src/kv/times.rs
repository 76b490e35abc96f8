//! When each revision of the history was made.
//!
//! The marks are part of checkpoints, snapshots and backups. They count neither for the digest nor for the quota, because no
//! command can read them, and a state that has lost them, as in a snapshot for etcd, is still the same state.

use std::mem;
use std::sync::Arc;

use kuberaft_types::{LogTime, Revision};

use super::codec::TIME_MARK_BYTES;
use super::tree::Tree;
use super::{StateRecord, Store, View};
use crate::kv::StoredBytes;
use crate::wall_time::{ClockPeriod, ClockReading, TimeLocation, WallTime, locate};

/// Few enough that a write copies little when a reader shares the last chunk.
const CHUNK_MARKS: usize = 64;

/// The time of a batch of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeMark {
    /// The first revision that the batch made, or would have made. The mark holds up to that of the next one.
    pub revision: Revision,
    /// When the leader appended the batch.
    pub clock: ClockReading,
}

/// Marks by rising revision.
#[derive(Clone, Debug, Default)]
pub(super) struct TimeMarks {
    /// By the revision of the first mark.
    full: Tree<(Revision, Arc<Vec<TimeMark>>)>,
    last: Arc<Vec<TimeMark>>,
}

impl TimeMarks {
    pub(super) fn push(&mut self, mark: TimeMark) {
        match self.last.last() {
            // A checkpoint may repeat what a snapshot came with.
            Some(last) if (mark.revision, mark.clock.log) < (last.revision, last.clock.log) => return,
            // The last batch made no revision. Renewals of leases would otherwise add marks that no compaction removes.
            Some(last) if mark.revision == last.revision => drop(Arc::make_mut(&mut self.last).pop()),
            _ if self.last.len() == CHUNK_MARKS => {
                let full = mem::take(&mut self.last);
                self.full.insert((full[0].revision, full));
            }
            _ => {}
        }
        let last = Arc::make_mut(&mut self.last);
        last.reserve_exact(CHUNK_MARKS - last.len());
        last.push(mark);
    }

    /// Drops the chunks that no revision from `revision` on needs.
    pub(super) fn compact(&mut self, revision: Revision) {
        let Some(kept) = self.chunk_of(revision).map(|chunk| chunk[0].revision) else { return };
        while let Some(first) = self.full.first().map(|(first, _)| *first).filter(|first| *first < kept) {
            self.full.remove(&first);
        }
    }

    fn chunk_of(&self, revision: Revision) -> Option<&[TimeMark]> {
        if self.last.first()?.revision <= revision {
            return Some(&self.last);
        }
        self.full.last_through(&revision).map(|(_, chunk)| &chunk[..])
    }

    fn mark_of(&self, revision: Revision) -> Option<TimeMark> {
        self.chunk_of(revision)?.iter().rfind(|mark| mark.revision <= revision).copied()
    }

    /// Returns the marks that hold for `revision` and later ones. They are the same on all replicas, unlike the chunks.
    pub(super) fn since(&self, revision: Revision) -> impl Iterator<Item = TimeMark> + Send + use<> {
        let first = self.mark_of(revision).map_or(revision, |mark| mark.revision);
        let chunks: Vec<_> = self.full.iter().map(|(_, chunk)| chunk).chain([&self.last]).cloned().collect();
        let marks = chunks.into_iter().flat_map(|chunk| (0..chunk.len()).map(move |at| chunk[at]));
        marks.skip_while(move |mark| mark.revision < first)
    }
}

/// Why no revision can be named for a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeError {
    /// The cluster has recorded no time yet.
    NotRecorded,
    /// The history, or the part of it that has times, begins at this later time.
    BeginsLater(WallTime),
    /// A leader's clock was wrong. The revision is one of this range.
    Unclear(Revision, Revision),
}

impl Store {
    /// Notes the time of the batch whose first command is applied next.
    pub fn mark_time(&mut self, clock: ClockReading, changes: &mut Vec<StateRecord>) {
        let mark = TimeMark { revision: self.revision().next(), clock };
        self.now.times.push(mark);
        changes.push(StateRecord::Time(mark));
    }
}

impl View {
    /// Returns what all records take as they are stored: [`View::size_bytes`] less what compression saves, the marks and the users of leases.
    #[must_use]
    pub fn stored_bytes(&self) -> StoredBytes {
        let marks = self.times.full.sum() * CHUNK_MARKS + self.times.last.len();
        StoredBytes(
            self.size_bytes() - self.saved_bytes()
                + self.memory_quota().map_or(0, |_| super::codec::QUOTA_BYTES as u64)
                + self.leases.owner_bytes()
                + (marks * TIME_MARK_BYTES) as u64,
        )
    }

    /// Returns an upper bound for the bytes of a snapshot's chunks.
    #[must_use]
    pub fn snapshot_bytes_max(&self) -> u64 {
        // A record adds the length of its frame, and a repair may have replaced a frame with a somewhat longer one.
        let StoredBytes(stored) = self.stored_bytes();
        stored + (stored / 8).min(self.saved_bytes())
    }

    /// Returns when a revision was made, unless it is compacted or from before the cluster recorded times.
    #[must_use]
    pub fn time_of_revision(&self, revision: Revision) -> Option<WallTime> {
        self.check_revision(revision).ok()?;
        self.times.mark_of(revision).map(|mark| mark.clock.wall)
    }

    /// Returns the newest revision that is known to have been made by `time` of the log's clock, unless that one is compacted.
    #[must_use]
    pub fn revision_by(&self, time: LogTime) -> Option<Revision> {
        let (mut low, mut high, mut found) = (self.compact_revision().0 + 1, self.revision().0 + 1, None);
        while low < high {
            let middle = Revision(low.midpoint(high));
            match self.times.mark_of(middle) {
                Some(mark) if mark.clock.log > time => high = middle.0,
                // A revision without a mark is older than all that have one.
                mark => (low, found) = (middle.0 + 1, mark.and(Some(middle))),
            }
        }
        found
    }

    /// Returns the revision that the store had at `time`. it must have all that was committed at `now`, which is not earlier.
    /// It scans all marks.
    ///
    /// # Errors
    /// [`TimeError`].
    pub fn revision_at(&self, time: WallTime, now: WallTime) -> Result<Revision, TimeError> {
        let marks: Vec<TimeMark> = self.times.since(self.compact_revision()).collect();
        let runs: Vec<&[TimeMark]> = marks.chunk_by(|mark, next| next.clock.continues(mark.clock)).collect();
        let period = |run: &&[TimeMark]| {
            let until = run[run.len() - 1].clock.wall;
            ClockPeriod { from: run[0].clock.wall, until, is_doubtful: until.is_well_after(now) }
        };
        let periods: Vec<ClockPeriod> = runs.iter().map(period).collect();
        let before_run = |at: usize| runs.get(at).map_or(self.revision(), |run| run[0].revision.prev());
        let (low, high) = match locate(&periods, time) {
            TimeLocation::Within(showing) => {
                let within = |at: usize| {
                    let next = runs[at].iter().find(|mark| mark.clock.wall > time);
                    next.map_or_else(|| before_run(at + 1), |mark| mark.revision.prev())
                };
                (within(showing[0]), within(showing[showing.len() - 1]))
            }
            // Whatever precedes the first mark may be younger than `time`, unless nothing does.
            TimeLocation::Between(None, _)
                if before_run(0).max(self.compact_revision()) > Revision::EMPTY_STORE =>
            {
                return Err(periods
                    .first()
                    .map_or(TimeError::NotRecorded, |first| TimeError::BeginsLater(first.from)));
            }
            TimeLocation::Between(before, after) => {
                (before_run(before.map_or(0, |at| at + 1)), before_run(after.unwrap_or(runs.len())))
            }
            TimeLocation::Disputed(first, last) => (before_run(first), before_run(last + 1)),
        };
        if low == high { Ok(low) } else { Err(TimeError::Unclear(low, high)) }
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_types::LogIndex;

    use super::*;
    use crate::kv::{Action, Condition, Txn};

    const NOW: WallTime = WallTime(5_000_000_000);

    fn at(seconds: u64) -> WallTime {
        WallTime::from_ms(seconds * 1_000)
    }

    fn batch(store: &mut Store, records: &mut Vec<StateRecord>, wall: u64, log: u64, puts: usize) {
        store.mark_time(ClockReading { wall: at(wall), log: LogTime(at(log).0) }, records);
        for _ in 0..puts {
            let put = Txn::put("k".into(), "v".into(), Condition::Always);
            store.execute_command(LogIndex(1), LogTime(0), put.into(), records).unwrap();
        }
    }

    fn written(batches: &[(u64, u64, usize)]) -> Store {
        let mut store = Store::default();
        for (wall, log, puts) in batches {
            batch(&mut store, &mut Vec::new(), *wall, *log, *puts);
        }
        store
    }

    #[test]
    fn a_time_gives_the_last_revision_made_by_then() {
        let store = written(&[(100, 0, 2), (105, 5, 0), (110, 10, 1), (900, 11, 1), (910, 21, 0)]);
        for (time, revision) in [(99, 1), (100, 3), (109, 3), (110, 4), (899, 4), (900, 5), (999, 5)] {
            assert_eq!(store.revision_at(at(time), NOW), Ok(Revision(revision)), "{time}");
        }
        let times = [1, 2, 3, 4, 5, 6].map(|revision| store.time_of_revision(Revision(revision)));
        assert_eq!(times, [None, Some(100), Some(100), Some(110), Some(900), None].map(|time| time.map(at)));
    }

    #[test]
    fn the_logs_clock_dates_revisions_whatever_the_time_of_day_was() {
        let store = written(&[(900, 10, 2), (5, 20, 0), (7, 30, 1), (3, 40, 0)]);
        let found = [9, 10, 29, 30, 99].map(|log| store.revision_by(LogTime(at(log).0)));
        assert_eq!(found, [None, Some(3), Some(3), Some(4), Some(4)].map(|found| found.map(Revision)));
        assert_eq!(Store::at(Revision(7)).revision_by(LogTime(u64::MAX)), None);
    }

    #[test]
    fn a_leader_whose_clock_was_wrong_leaves_later_times_exact() {
        for wrong in [3, 900_000] {
            let store = written(&[(100, 0, 1), (wrong, 10, 1), (120, 20, 1), (130, 30, 1)]);
            assert!(matches!(store.revision_at(at(115), NOW), Err(TimeError::Unclear(..))), "{wrong}");
            assert_eq!(store.revision_at(at(125), NOW), Ok(Revision(4)));
            assert_eq!(store.revision_at(at(135), NOW), Ok(Revision(5)));
        }
    }

    #[test]
    fn marks_last_as_long_as_the_history_and_survive_a_restart() {
        let (mut store, mut records) = (Store::default(), Vec::new());
        for second in 1..=1_000 {
            batch(&mut store, &mut records, second, second, 2);
        }
        let compact = Action::Compact(Revision(1_801)).into();
        store.execute_command(LogIndex(1), LogTime(0), compact, &mut records).unwrap();
        let snapshot: Vec<_> = store.state_records().collect();
        let bytes = snapshot.iter().map(StateRecord::size_bytes).sum::<usize>() as u64;
        assert!((bytes..bytes + 2_000).contains(&store.stored_bytes().0));
        for records in [records, snapshot.clone()] {
            let mut encoded = Vec::new();
            let mut loaded = Store::at(store.revision());
            for record in records {
                record.encode(&mut encoded);
            }
            for record in StateRecord::decode_all(encoded.into()).unwrap() {
                loaded.load(record);
            }
            assert!(loaded.state_records().eq(snapshot.iter().cloned()));
            assert_eq!(loaded.revision_at(at(899), NOW), Err(TimeError::BeginsLater(at(900))));
            assert_eq!(loaded.revision_at(at(900), NOW), Ok(Revision(1_801)));
        }
    }

    #[test]
    fn revisions_from_before_the_first_mark_have_no_time() {
        let mut store = Store::at(Revision(7));
        assert_eq!(store.revision_at(at(1), NOW), Err(TimeError::NotRecorded));
        batch(&mut store, &mut Vec::new(), 100, 0, 1);
        assert_eq!(store.revision_at(at(99), NOW), Err(TimeError::BeginsLater(at(100))));
    }
}
