//! Where the large values of a generation are, in each format of the data directory, and the way from one format to the next.
//!
//! A directory keeps its format for as long as its cluster can go back to the release that wrote it. Afterwards, new values go to
//! value files, and a collection adopts the earlier ones, the newest first. The single file of format 6 is cut from its end as that
//! proceeds, so the conversion needs room for only one file. That is what frees a disk which such a file has filled.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kuberaft_core::kv::Row;
use kuberaft_types::RowRevision;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::value_files::{RecordedFile, ValueFiles, ValueReader};
use super::values::{RowStub, SingleValueFile, VALUES};
use crate::storage::StorageError;
use crate::storage::descriptors::wait_for;
use crate::storage::files::OsFiles;

/// The single file can be cut about this often.
const MARK_BYTES: u64 = 1 << 20;

/// Where new large values go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::storage) enum ValueLayout {
    /// Into sled's blocks: format 5.
    Inline,
    /// Into one file for each generation: format 6.
    Single,
    /// Into value files: format 7.
    Files,
    /// The same, and stubs have the digests of their rows: format 8.
    Digests,
    /// The same, and a value in a file may be compressed: format 9.
    Compressed,
    /// The same, and a block may hold a change of access control: format 10.
    Deltas,
}

/// What a checkpoint of format 7 records of its large values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordedValues {
    /// What is left of the single file of format 6.
    pub(super) single_bytes: u64,
    pub(super) files: Vec<RecordedFile>,
}

/// The large values of one generation.
pub(super) struct LargeValues {
    pub(super) layout: ValueLayout,
    pub(super) single: SingleValueFile<OsFiles>,
    single_path: PathBuf,
    /// Where some values in the single file begin, the first one included. Loading finds them.
    marks: Mutex<Vec<(RowRevision, u64)>>,
    pub(super) files: ValueFiles<OsFiles>,
}

impl LargeValues {
    /// Opens those of the generation in `directory`, whose single file has `single_bytes`.
    pub(super) fn open(
        directory: &Path,
        layout: ValueLayout,
        single_bytes: u64,
        files: ValueFiles<OsFiles>,
    ) -> Result<Self, StorageError> {
        let single = SingleValueFile::open(OsFiles, directory, single_bytes)?;
        Ok(Self { layout, single, single_path: directory.join(VALUES), marks: Mutex::default(), files })
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.single.size_bytes() + self.files.size_bytes()
    }

    /// Takes the disk space of the next `count` values, which have `bytes` in all. Returns whether there is so much.
    pub(super) fn make_room(&mut self, count: u64, bytes: u64) -> Result<bool, StorageError> {
        match self.layout {
            ValueLayout::Files | ValueLayout::Digests | ValueLayout::Compressed | ValueLayout::Deltas => {
                self.files.make_room(count, bytes)
            }
            ValueLayout::Inline | ValueLayout::Single => self.single.make_room(bytes),
        }
    }

    /// Stores the value of a large row. Returns `None` if it stays in its block.
    pub(super) fn push(&mut self, row: &Row) -> Result<Option<RowStub>, StorageError> {
        match self.layout {
            ValueLayout::Inline => Ok(None),
            ValueLayout::Single => self.single.push(row).inspect(|stub| self.note(stub)).map(Some),
            ValueLayout::Files | ValueLayout::Digests | ValueLayout::Compressed | ValueLayout::Deltas => {
                self.files.push(row).map(Some)
            }
        }
    }

    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        self.single.flush()?;
        self.files.flush()
    }

    /// Returns what a checkpoint records of them, which is nothing in the earlier formats. Call it after a flush.
    pub(super) fn recorded(&self) -> Option<RecordedValues> {
        let recorded =
            || RecordedValues { single_bytes: self.single.size_bytes(), files: self.files.recorded() };
        (self.layout >= ValueLayout::Files).then(recorded)
    }

    pub(super) fn reader(&self) -> Result<ValueReader<OsFiles>, StorageError> {
        self.files.reader().with_single(&self.single_path, self.single.size_bytes())
    }

    fn marks(&self) -> MutexGuard<'_, Vec<(RowRevision, u64)>> {
        self.marks.lock()
    }

    /// Takes note of a stub that was written or loaded, as a place where the single file can be cut.
    pub(super) fn note(&self, stub: &RowStub) {
        let Some(offset) = stub.offset else { return };
        let mut marks = self.marks();
        if marks.last().map_or(offset == 0, |(_, last)| offset >= last + MARK_BYTES) {
            marks.push((stub.row().revision(), offset));
        }
    }

    /// Returns the revision from which no large value is in a block. `None` if that is not known, because the state was not loaded.
    pub(super) fn separated_from(&self) -> Option<RowRevision> {
        if self.single.size_bytes() > 0 {
            return self.marks().first().map(|(revision, _)| *revision);
        }
        let beyond_all = RowRevision { main: kuberaft_types::Revision(u64::MAX), sub: u32::MAX };
        Some(self.files.first_revision().unwrap_or(beyond_all))
    }

    /// Gives up the part of the single file behind `last_needed`, or all of it. Returns whether there was such a part. The next
    /// record makes that durable, and [`LargeValues::trim_single`] frees the space afterwards.
    pub(super) fn cut_single(&mut self, last_needed: Option<RowRevision>) -> bool {
        let behind = self.marks().iter().copied().find(|(revision, _)| Some(*revision) > last_needed);
        let end = behind.map(|(_, offset)| offset).filter(|offset| *offset < self.single.size_bytes());
        end.inspect(|end| self.single.cut(*end)).is_some()
    }

    /// Frees up to `bytes` that lie beyond the recorded end of the single file. Returns whether there is more.
    pub(super) fn trim_single(&self, bytes: u64) -> Result<bool, StorageError> {
        let (path, end) = (&self.single_path, self.single.size_bytes());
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
