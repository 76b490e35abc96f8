//! Turns the live rows of a checkpoint into the jobs of a collection.
//!
//! That reads every row, which takes seconds in a large store. It therefore works on a copy of the list of files, and later
//! checkpoints may be written meanwhile.

use std::collections::VecDeque;
use std::ops::Range;

use kuberaft_core::kv::Row;
use kuberaft_types::RowRevision;

use super::collection::{Collection, CopyJob, copied_bytes};
use super::plan::{CollectionGoal, FileUse, plan};
use super::{ListedFile, ValueFiles};
use crate::storage::files::Files;

/// The value files as of one checkpoint.
pub struct SurveyedFiles {
    /// Each with whether it is broken.
    files: Vec<(ListedFile, bool)>,
    /// The values that no member could supply, in rising order.
    missed: Vec<RowRevision>,
    repairs: bool,
}

/// The jobs of a collection that has not begun.
pub struct CollectionPlan(VecDeque<CopyJob>);

/// The file that was open when a survey began, and the values that it has taken since. The size of a file bounds them.
pub(super) struct LateValues {
    number: u64,
    rows: Vec<Row>,
}

impl<F: Files> ValueFiles<F> {
    /// Returns the files to plan a collection for. Nothing may have been pushed since the newest durable checkpoint.
    pub fn begin_survey(&mut self) -> SurveyedFiles {
        self.late = self.open.as_ref().map(|open| LateValues { number: open.number(), rows: Vec::new() });
        let cache = self.cache();
        SurveyedFiles {
            files: self.listed().map(|file| (file, self.directory.is_broken(file.number))).collect(),
            missed: cache.as_ref().map_or_default(|cache| cache.repairs.missed()),
            repairs: cache.is_some_and(|cache| cache.repairs.is_enabled()),
        }
    }

    /// Notes that `row` goes to the file `number`.
    pub(super) fn note_pushed(&mut self, number: u64, row: &Row) {
        if let Some(late) = self.late.as_mut().filter(|late| late.number == number) {
            late.rows.push(row.clone());
        }
    }

    /// Begins the collection that was planned for the last [`ValueFiles::begin_survey`]. All values must be flushed.
    pub fn begin_collection(&mut self, CollectionPlan(mut jobs): CollectionPlan) -> Collection<F> {
        // A value that was dead at the survey is dead still. Those that came later are all kept, and in a file of the plan
        // they can only be at the end of the last one.
        if let Some(LateValues { number, rows }) = self.late.take() {
            for job in jobs.iter_mut().filter(|job| job.replaces.contains(&number)) {
                job.rows.extend(rows.iter().cloned());
                if self.open.as_ref().is_some_and(|open| open.number() == number) {
                    self.close();
                }
            }
        }
        Collection::new(jobs)
    }
}

impl SurveyedFiles {
    /// Plans a collection. `live` are all rows, by revision, whose values the checkpoint needs from these files. Those before the
    /// first file are adopted into new files.
    #[must_use]
    pub fn plan(&self, live: &[&Row], goal: CollectionGoal) -> CollectionPlan {
        let Self { files, missed, repairs } = self;
        let start_of = |first: RowRevision| live.partition_point(|row| row.revision() < first);
        let starts: Vec<usize> =
            files.iter().map(|(file, _)| start_of(file.first)).chain([live.len()]).collect();
        let rows = |from: usize, to: usize| live[starts[from]..starts[to]].iter().copied();
        let (mut runs, mut uses) = (Vec::new(), Vec::new());
        for (at, (file, is_broken)) in files.iter().enumerate() {
            let live_bytes = copied_bytes(rows(at, at + 1));
            let is_broken = live_bytes > 0 && *is_broken;
            // A copy would end at that value, in every round.
            let is_stuck = !missed.is_empty()
                && rows(at, at + 1).any(|row| missed.binary_search(&row.revision()).is_ok());
            runs.extend((is_broken && *repairs && !is_stuck).then_some(at..at + 1));
            // To the plan, both look like full files without garbage.
            let full = goal.file_bytes_max.max(1);
            uses.push(if is_broken || is_stuck {
                FileUse { bytes: full, live_bytes: full }
            } else {
                FileUse { bytes: file.bytes, live_bytes }
            });
        }
        // After the others, which make room.
        runs.splice(..0, plan(&uses, goal));
        let job = |run: Range<usize>| CopyJob {
            replaces: files[run.clone()].iter().map(|(file, _)| file.number).collect(),
            rows: rows(run.start, run.end).cloned().collect(),
            is_adoption: false,
        };
        let mut jobs: VecDeque<CopyJob> = runs.into_iter().map(job).collect();
        // The newest first, so that the single file of format 6 can be cut from its end after each job.
        let mut earlier = live[..starts[0]].iter().rev().copied().peekable();
        while earlier.peek().is_some() {
            let (mut rows, mut bytes) = (VecDeque::new(), 0);
            while let Some(row) = earlier.next_if(|_| bytes < goal.file_bytes_max.max(1)) {
                bytes += copied_bytes([row]);
                rows.push_front(row.clone());
            }
            jobs.push_back(CopyJob { replaces: Vec::new(), rows, is_adoption: true });
        }
        CollectionPlan(jobs)
    }
}
