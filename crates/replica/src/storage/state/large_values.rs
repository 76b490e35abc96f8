//! Where the large values of a generation are, and how those of earlier formats are converted.
//!
//! Format 5 has them in sled's blocks, and format 6 in a single file. New values go to value files, and a collection adopts the earlier
//! ones, the newest first. The single file is cut from its end as that proceeds, so the conversion needs room for only one file. That
//! is what frees a disk which such a file has filled.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kuberaft_types::RowRevision;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::value_files::{RecordedFile, ValueFiles, ValueReader};
use super::values::{RowStub, VALUES, check_single_file};
use crate::storage::StorageError;
use crate::storage::descriptors::wait_for;
use crate::storage::files::OsFiles;

/// The single file can be cut about this often.
const MARK_BYTES: u64 = 1 << 20;

/// What a checkpoint records, from format 7 on, of its large values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordedValues {
    /// What is left of the single file of format 6.
    pub(super) single_bytes: u64,
    pub(super) files: Vec<RecordedFile>,
}

/// The large values of one generation.
pub(super) struct LargeValues {
    /// What is left of the single file of format 6.
    pub(super) single_bytes: u64,
    single_path: PathBuf,
    /// Where some values in the single file begin, the first one included. Loading finds them.
    marks: Mutex<Vec<(RowRevision, u64)>>,
    pub(super) files: ValueFiles<OsFiles>,
}

impl LargeValues {
    /// Opens those of the generation in `directory`, whose single file has `single_bytes`.
    pub(super) fn open(
        directory: &Path,
        single_bytes: u64,
        files: ValueFiles<OsFiles>,
    ) -> Result<Self, StorageError> {
        let single_path = directory.join(VALUES);
        check_single_file(&single_path, single_bytes)?;
        Ok(Self { single_bytes, single_path, marks: Mutex::default(), files })
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.single_bytes + self.files.size_bytes()
    }

    /// Returns what a checkpoint records of them. Call it after a flush.
    pub(super) fn recorded(&self) -> RecordedValues {
        RecordedValues { single_bytes: self.single_bytes, files: self.files.recorded() }
    }

    pub(super) fn reader(&self) -> Result<ValueReader<OsFiles>, StorageError> {
        self.files.reader().with_single(&self.single_path, self.single_bytes)
    }

    fn marks(&self) -> MutexGuard<'_, Vec<(RowRevision, u64)>> {
        self.marks.lock()
    }

    /// Takes note of a stub that was loaded, as a place where the single file can be cut.
    pub(super) fn note(&self, stub: &RowStub) {
        let Some(offset) = stub.offset else { return };
        let mut marks = self.marks();
        if marks.last().map_or(offset == 0, |(_, last)| offset >= last + MARK_BYTES) {
            marks.push((stub.row().revision(), offset));
        }
    }

    /// Returns the revision from which no large value is in a block. `None` if that is not known, because the state was not loaded.
    pub(super) fn separated_from(&self) -> Option<RowRevision> {
        if self.single_bytes > 0 {
            return self.marks().first().map(|(revision, _)| *revision);
        }
        let beyond_all = RowRevision { main: kuberaft_types::Revision(u64::MAX), sub: u32::MAX };
        Some(self.files.first_revision().unwrap_or(beyond_all))
    }

    /// Gives up the part of the single file behind `last_needed`, or all of it. Returns whether there was such a part. The next
    /// record makes that durable, and [`LargeValues::trim_single`] frees the space afterwards.
    pub(super) fn cut_single(&mut self, last_needed: Option<RowRevision>) -> bool {
        let behind = self.marks().iter().copied().find(|(revision, _)| Some(*revision) > last_needed);
        let end = behind.map(|(_, offset)| offset).filter(|offset| *offset < self.single_bytes);
        end.inspect(|end| self.single_bytes = *end).is_some()
    }

    /// Frees up to `bytes` that lie beyond the recorded end of the single file. Returns whether there is more.
    pub(super) fn trim_single(&self, bytes: u64) -> Result<bool, StorageError> {
        let (path, end) = (&self.single_path, self.single_bytes);
        let trim = || {
            let file = fs::File::options().write(true).open(path)?;
            let length = file.metadata()?.len().saturating_sub(bytes).max(end);
            if length == 0 { fs::remove_file(path) } else { file.set_len(length) }.map(|()| length > end)
        };
        match wait_for(path, trim) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            trimmed => trimmed.map_err(StorageError::disk("truncate", path)),
        }
    }
}
