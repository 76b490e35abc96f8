//! Adapts the old cluster's state while it is written for the new one: its tokens, its fences, and its last revision.

use kuberaft_core::kv::access::ACCESS_LEVEL;
use kuberaft_core::kv::{AccessRecord, OldFences, StateRecord, TimeMark, without_logins};
use kuberaft_core::membership::Refounding;
use kuberaft_core::wall_time::{ClockReading, TIME_LEVEL, WallTime};
use kuberaft_replica::storage::StorageError;
use kuberaft_replica::storage::state::StagingArea;
use kuberaft_types::{LogIndex, LogTime, Revision};

/// The state that a new cluster is made of.
#[derive(Clone, Copy)]
pub(super) struct OldState {
    pub(super) revision: Revision,
    /// When it was saved or found.
    pub(super) clock: ClockReading,
    pub(super) fences: OldFences,
}

impl OldState {
    pub(super) fn new(revision: Revision, unix_ms: u64, log: LogTime, fences: OldFences) -> Self {
        Self { revision, clock: ClockReading { wall: WallTime::from_ms(unix_ms), log }, fences }
    }
}

/// A staging area that raises the auth revision of what passes through it, and keeps the old revision readable.
pub(super) struct SucceedingState<G> {
    pub(super) staging: G,
    /// What has become of a fence.
    pub(super) warning: Option<&'static str>,
    first: Revision,
    old: OldState,
    /// A state from before the first user needs a record, too: old tokens would fit users that are added again. It precedes the
    /// outcomes, and the state's own record replaces it.
    needs_record: bool,
    /// Nothing so far shows that the store ever had the old revision. If that was the base of an earlier restore, nothing will.
    needs_mark: bool,
}

impl<G: StagingArea> SucceedingState<G> {
    /// `first` is a reading of the clock that a new cluster's revisions begin at. It becomes the first auth revision.
    pub(super) fn new(staging: G, first: Revision, plan: &Refounding, old: OldState) -> Self {
        let level = plan.configuration.feature_level;
        let needs_record = level >= ACCESS_LEVEL && plan.covered().index > LogIndex(0);
        let needs_mark = level >= TIME_LEVEL && old.revision > Revision::EMPTY_STORE && old.clock.wall.0 > 0;
        Self { staging, warning: None, first, old, needs_record, needs_mark }
    }

    fn write_access(&mut self, old: Option<&AccessRecord>) -> Result<(), StorageError> {
        self.needs_record = false;
        let (record, warning) = without_logins(old, self.first.0, self.old.fences);
        self.warning = warning;
        self.staging.write(&[StateRecord::Access(record)])
    }

    /// Notes a record of the history, and returns whether it was one.
    fn observe(&mut self, record: &StateRecord) -> bool {
        match record {
            StateRecord::Row(row) => self.needs_mark &= row.mod_revision() < self.old.revision,
            StateRecord::Time(mark) => {
                self.needs_mark &= mark.revision <= self.old.revision;
                // The last reading of the leaders' clock cannot contradict the others, as the saving member's could.
                self.old.clock = mark.clock;
            }
            StateRecord::Access(_) | StateRecord::Outcome(_) => return false,
            _ => {}
        }
        true
    }

    /// Writes the mark of the batch that would have come next. It belongs behind the last row.
    fn end_history(&mut self) -> Result<(), StorageError> {
        if !std::mem::take(&mut self.needs_mark) {
            return Ok(());
        }
        let mark = TimeMark { revision: self.old.revision.next(), clock: self.old.clock };
        self.staging.write(&[StateRecord::Time(mark)])
    }
}

impl<G: StagingArea> StagingArea for SucceedingState<G> {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        G::disk_bytes_max(record_bytes)
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        for run in records.chunk_by(|a, b| std::mem::discriminant(a) == std::mem::discriminant(b)) {
            if !run.iter().all(|record| self.observe(record)) {
                self.end_history()?;
            }
            match run {
                [.., StateRecord::Access(old)] => {
                    self.write_access(Some(old))?;
                    continue;
                }
                [StateRecord::Outcome(first), ..] if first.index == LogIndex(1) => self.needs_record = false,
                [StateRecord::Outcome(_), ..] if self.needs_record => self.write_access(None)?,
                _ => {}
            }
            self.staging.write(run)?;
        }
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        self.end_history()?;
        if self.needs_record {
            self.write_access(None)?;
        }
        self.staging.seal()
    }
}
