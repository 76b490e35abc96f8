//! Where the log begins: dropping what a checkpoint covers, and restarting behind a snapshot.
//!
//! # Compaction
//! Whole segments go, as a prefix, one after the other, and each is durably gone before the next one goes. So a
//! crash leaves a log without gaps whatever the file system does with names that were not flushed. No vote goes
//! with them: a segment goes only if the header of the one behind it repeats the hard state, and the last one stays.
//!
//! A log may not begin with a segment if a truncation behind that place reaches back beyond it: what the truncation
//! left is known from the dropped part only. Such a beginning is never chosen. A crash while several segments are
//! being dropped can leave one, though; opening continues to the next that is a beginning and removes what is
//! before it. If there is none, that is damage.
//!
//! # Restarting
//! One new segment whose header says that the log begins there. It appears under its name durably or not at all, so
//! there is the old log or the new one; all earlier segments are void from then on. Opening looks for the
//! newest such header first, and removes what a crash left before it.
//!
//! # Segments are not recycled
//! A new segment is a fresh file, also when an old one was just dropped. Writing the zeros over an old one saves nothing
//! on the write path, where both are the same. Beside it, flushes of 1.5 KiB while 64 MiB were made ready had a p99 of
//! 15 ms with a fresh file (its predecessor unlinked), 10 ms with a recycled one, and 12 ms with nothing made ready
//! (40 rounds each, two busy cores): no difference that the machine's other work does not make, too.

use std::path::{Path, PathBuf};

use kuberaft_raft::HardState;
use kuberaft_types::{LogIndex, LogPosition};

use super::positions::Positions;
use super::segment::{self, Segment};
use super::{DurableEnd, Rules, Wal};
use crate::storage::StorageError;
use crate::storage::files::{File, Files};

impl<F: Files> Wal<F> {
    /// Drops the segments whose entries are all at or below `through`, which a durable checkpoint must cover.
    /// Some entries below it may stay; [`Wal::first_index`] tells.
    ///
    /// # Errors
    /// [`StorageError::Disk`], after which every call gives [`StorageError::Poisoned`].
    pub fn compact(&mut self, through: LogIndex) -> Result<(), StorageError> {
        self.compact_deferred(through)?;
        let result = self.take_removal().map_or(Ok(()), |removal| removal.run());
        self.poisoned |= result.is_err();
        result
    }

    /// As [`Wal::compact`], but the files are removed by [`Wal::take_removal`], which must be called afterwards.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`].
    pub fn compact_deferred(&mut self, through: LogIndex) -> Result<(), StorageError> {
        self.check_poison()?;
        let first = beginning(&self.segments, self.pending.truncate_from, through, self.options.rules);
        if first == 0 {
            return Ok(());
        }
        let before = self.segments[first].before;
        self.dropped.extend(self.segments.drain(..first).map(|segment| segment.path));
        self.positions.drop_through(before);
        Ok(())
    }

    pub(crate) fn segment_bytes(&self) -> u32 {
        self.options.segment_bytes
    }

    pub(crate) fn has_segment(&self, path: &Path) -> bool {
        self.segments.iter().any(|segment| segment.path == path)
    }

    /// Makes sure that the log can begin behind the segment `path`, and returns the last entry before that beginning.
    pub(crate) fn continue_behind(&mut self, path: &Path) -> Result<LogIndex, StorageError> {
        self.flush()?;
        let begins_behind = |through: &LogIndex| {
            self.segments[beginning(&self.segments, None, *through, self.options.rules)].path.as_path() > path
        };
        if let Some(through) = self.segments.iter().map(|segment| segment.before.index).find(begins_behind) {
            return Ok(through);
        }
        let rolled = self.keep_directory().and_then(|()| self.roll(segment::RECORDS_BEGIN));
        self.poisoned = rolled.is_err();
        rolled.map(|()| self.before_active())
    }

    /// The whole directory may be what is lost.
    fn keep_directory(&self) -> Result<(), StorageError> {
        if self.files.list(&self.directory).is_ok() {
            return Ok(());
        }
        self.files
            .create_directory(&self.directory)
            .map_err(StorageError::disk("create", &self.directory))?;
        segment::sync_directory(&self.files, &self.directory.join(".."))
    }

    /// The last entry before the segment that records are added to.
    pub(crate) fn before_active(&self) -> LogIndex {
        self.active().before.index
    }

    /// The work of removing what was dropped, to be run outside the log thread: to delete a file of 64 MiB takes some
    /// 40 ms on ext4. One must have been run before the next one is. After a crash, or without it, opening finds a
    /// log that begins earlier.
    pub fn take_removal(&mut self) -> Option<SegmentRemoval<F>> {
        let paths = std::mem::take(&mut self.dropped);
        let (files, directory) = (self.files.clone(), self.directory.clone());
        (!paths.is_empty()).then_some(SegmentRemoval { files, directory, paths })
    }

    /// Restarts the log behind `before`, which a durable checkpoint must cover: it holds no entries then. Flushes
    /// what waits first. Durable; after a crash in between there is the log from before.
    ///
    /// # Errors
    /// [`StorageError::Disk`], after which every call gives [`StorageError::Poisoned`].
    pub fn reset(&mut self, before: LogPosition, hard_state: HardState) -> Result<(), StorageError> {
        self.flush()?;
        let result = self.begin_anew(before, hard_state);
        self.poisoned = result.is_err();
        let void: Vec<PathBuf> = result?.into_iter().map(|segment| segment.path).collect();
        self.remove(&void)
    }

    /// The segments that this makes void.
    fn begin_anew(
        &mut self,
        before: LogPosition,
        hard_state: HardState,
    ) -> Result<Vec<Segment<F::File>>, StorageError> {
        self.commit_index = self.commit_index.max(before.index);
        let header = self.options.rules.beginning(self.next_header(), before, hard_state);
        let segment = self.start_segment(&header, segment::RECORDS_BEGIN)?;
        let void = std::mem::take(&mut self.segments);
        self.enter(segment);
        self.positions = Positions::begin(before);
        self.readable = before.index;
        self.flushed = DurableEnd { last: before, hard_state: header.hard_state, time: self.flushed.time };
        self.hard_state = header.hard_state;
        Ok(void)
    }

    fn remove(&mut self, segments: &[PathBuf]) -> Result<(), StorageError> {
        let result = remove(&self.files, &self.directory, segments);
        self.poisoned |= result.is_err();
        result
    }
}

/// Segments that are no longer part of the log, and how to remove them.
pub struct SegmentRemoval<F> {
    files: F,
    directory: PathBuf,
    paths: Vec<PathBuf>,
}

impl<F: Files> SegmentRemoval<F> {
    /// Removes them, durably.
    ///
    /// # Errors
    /// [`StorageError::Disk`], after which the process must end.
    pub fn run(&self) -> Result<(), StorageError> {
        self.run_paced(&|| {})
    }

    /// As [`SegmentRemoval::run`]. Frees their space in parts, and calls `pause` after each part.
    ///
    /// # Errors
    /// As [`SegmentRemoval::run`].
    pub fn run_paced(&self, pause: &dyn Fn()) -> Result<(), StorageError> {
        for path in &self.paths {
            // An open file keeps its space. The name goes first, so that a crash leaves no shortened segment.
            let file = self.files.open(path);
            remove(&self.files, &self.directory, std::slice::from_ref(path))?;
            while file.as_ref().is_ok_and(File::free_part) {
                pause();
            }
        }
        Ok(())
    }
}

/// Removes segments, the oldest first, each durably before the next.
pub(super) fn remove<F: Files>(
    files: &F,
    directory: &Path,
    segments: &[PathBuf],
) -> Result<(), StorageError> {
    for path in segments {
        match files.unlink(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            unlinked => unlinked.map_err(StorageError::disk("unlink", path))?,
        }
        segment::sync_directory(files, directory)?;
    }
    Ok(())
}

/// The last segment that the log may begin with, if all entries up to `through` may go.
fn beginning<H>(
    segments: &[Segment<H>],
    truncation_to_come: Option<LogIndex>,
    through: LogIndex,
    rules: Rules,
) -> usize {
    let mut lowest = truncation_to_come;
    for at in (1..segments.len()).rev() {
        let (before, segment) = (&segments[at - 1], &segments[at]);
        lowest = lowest.into_iter().chain(segment.truncated_from).min();
        let has_vote = segment.hard_state == before.last_hard_state;
        if rules.may_begin(segment.before.index, through, lowest, has_vote) {
            return at;
        }
    }
    0
}
