//! Copies the live values of the emptiest files into new ones, a piece at a time.

use std::collections::VecDeque;

use kuberaft_core::health::RepairKind;
use kuberaft_core::kv::{Caching, ExpandedBytes, Row, load_rows};
use kuberaft_types::RowRevision;

use super::ValueFiles;
use super::group::{ENTRY_BYTES, FileWriter};
use crate::storage::StorageError;
use crate::storage::files::Files;

/// What one piece copies: some milliseconds, which is how long it may hold up the log's flush.
const PIECE_BYTES: u64 = 512 << 10;
/// What one piece holds in memory. Values are expanded to be verified, and may then be thousands of times as large.
const PIECE_EXPANDED_BYTES: ExpandedBytes = ExpandedBytes(4 << 20);

/// One new file, or none, in place of some others.
pub(super) struct CopyJob {
    pub(super) replaces: Vec<u64>,
    /// Those that are not copied yet.
    pub(super) rows: VecDeque<Row>,
    /// These values date from an earlier format, and the file goes in front of all others.
    pub(super) is_adoption: bool,
}

/// A collection under way. Until it has ended, nothing else may replace files.
pub struct Collection<F: Files> {
    jobs: VecDeque<CopyJob>,
    /// The first job's file.
    output: Option<FileWriter<F>>,
}

/// What one piece of a collection did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollectionPiece {
    /// What it wrote.
    pub bytes: u64,
    /// The list of files has changed. It must be recorded durably before any file is removed.
    pub has_switched: bool,
}

pub(super) fn copied_bytes<'a>(rows: impl IntoIterator<Item = &'a Row>) -> u64 {
    rows.into_iter().map(|row| ENTRY_BYTES as u64 + row.stored_len().0).sum()
}

impl<F: Files> Collection<F> {
    pub(super) fn new(jobs: VecDeque<CopyJob>) -> Self {
        Self { jobs, output: None }
    }

    /// Returns whether nothing is left to copy.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Returns the newest revision among the values of an earlier format that are yet to be adopted.
    #[must_use]
    pub fn last_unadopted(&self) -> Option<RowRevision> {
        self.jobs.iter().find(|job| job.is_adoption).and_then(|job| job.rows.back()).map(Row::revision)
    }

    /// Returns the disk space that the current job still needs.
    #[must_use]
    pub fn needed_bytes(&self) -> u64 {
        self.jobs.front().filter(|_| self.output.is_none()).map_or(0, |job| copied_bytes(&job.rows))
    }

    /// Gives up the current job, for lack of room. Returns whether the collection may go on. It must not after an adoption,
    /// because each one relies on the one before.
    pub fn skip(&mut self, files: &mut ValueFiles<F>) -> bool {
        files.unlisted.extend(self.output.take().map(|output| output.number()));
        self.jobs.pop_front().is_some_and(|job| !job.is_adoption)
    }

    /// Writes the next piece. After the last one of a job, it changes the list of `files`.
    ///
    /// # Errors
    /// The write or the flush failed. No listed file is affected, so [`Collection::skip`] may follow.
    pub fn write_piece(&mut self, files: &mut ValueFiles<F>) -> Result<CollectionPiece, StorageError> {
        let mut piece = CollectionPiece { bytes: 0, has_switched: false };
        let Some(job) = self.jobs.front_mut() else { return Ok(piece) };
        let mut rows = Vec::new();
        let mut expanded_bytes = ExpandedBytes(0);
        while piece.bytes < PIECE_BYTES.min(files.file_bytes)
            && expanded_bytes < PIECE_EXPANDED_BYTES
            && let Some(row) = job.rows.pop_front()
        {
            piece.bytes += copied_bytes([&row]);
            expanded_bytes += row.expanded_len();
            rows.push(row);
        }
        let mut loaded = rows.clone();
        if load_rows(&mut loaded, Caching::Bypass).is_err() {
            // No member has supplied a value. Its file stays as it is, so that the member can serve all other values.
            self.skip(files);
            return Ok(piece);
        }
        for (row, whole) in rows.iter().zip(&loaded) {
            self.output.get_or_insert_with(|| files.directory.new_writer()).push(row, whole)?;
        }
        self.output.as_mut().map_or(Ok(()), FileWriter::flush)?;
        // Files without a live value go together, because each switch costs a flush.
        while let Some(job) = self.jobs.pop_front_if(|job| job.rows.is_empty()) {
            let broken = files
                .closed
                .iter()
                .filter(|file| job.replaces.contains(&file.number) && files.directory.is_broken(file.number));
            if let (count @ 1.., Some(cache)) = (broken.count(), files.cache()) {
                cache.repairs.count(RepairKind::ValueFile, count);
            }
            let replaced = files.closed.extract_if(.., |file| job.replaces.contains(&file.number));
            files.unlisted.extend(replaced.map(|file| file.number));
            if let Some(mut output) = self.output.take()
                && let Some(new) = output.listed()
            {
                output.place_stubs();
                files.closed.insert(files.closed.partition_point(|file| file.first < new.first), new);
            }
            piece.has_switched = true;
        }
        Ok(piece)
    }
}
