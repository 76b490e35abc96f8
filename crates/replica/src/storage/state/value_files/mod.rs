//! Large values, in files that are collected one by one.
//!
//! ```text
//! sled     stub 7   stub 9   stub 12   stub 15   stub 21   stub 22     checkpoint: files 4, 9, 8
//!                      │        │                   │         │
//! values/4   [ 3  9 ]──┘        │                   │         │        7 and 15 were collected
//! values/9   [ 12 ]─────────────┘                   │         │        replaced files 5, 6 and 7
//! values/8   [ 20  21 ] [ 22 ]──────────────────────┴─────────┘        open: checkpoints append to it
//! ```
//!
//! A row's revision names its value, and values are written in that order. So each file covers a range of revisions, a stub needs
//! no offset, and a file can be replaced without touching sled's blocks. The checkpoint's record lists the files and their lengths.
//! A file that it does not list, and what lies beyond a listed length, was never committed or has been replaced.
//!
//! A stub whose value is in no file belongs to a row that a compaction has made unnecessary, and loading skips it. The next
//! rewrite of sled drops such stubs, and values that have no stub go with the next collection.
//!
//! A stub in memory is told the place of its value once that is in a listed file. A value that was just written is in the cache of
//! values, so it is evicted from the page cache.

mod check;
mod collection;
mod group;
pub(super) mod homes;
mod plan;
mod reader;
mod survey;

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use check::FileCheck;
pub use collection::{Collection, CollectionPiece};
#[cfg(any(test, feature = "fuzzing"))]
pub(super) use group::decode_index;
use kuberaft_core::kv::{Caching, Row, ValueCache, ValueHome, load_rows};
use kuberaft_types::RowRevision;
use parking_lot::{Mutex, MutexGuard};
pub use plan::CollectionGoal;
pub use reader::{Located, ValueReader};
use serde::{Deserialize, Serialize};
pub use survey::{CollectionPlan, SurveyedFiles};

use self::group::{FileWriter, OpenFile};
use super::values::RowStub;
use crate::storage::StorageError;
use crate::storage::files::{File, Files, OsFiles};

/// The directory of the value files, in `data`.
pub(super) const DIRECTORY: &str = "values";
/// A file is closed once it has this size.
pub(super) const FILE_BYTES: u64 = 64 << 20;

/// A value file in a checkpoint's record: its number and its length. It is a pair, because every checkpoint repeats the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedFile(u64, u64);

/// A file with at least one value. Its range of revisions ends where that of the next one begins.
#[derive(Clone, Copy, Debug)]
struct ListedFile {
    number: u64,
    bytes: u64,
    first: RowRevision,
}

/// Where the value files of a node are. A snapshot that is being received has files of its own there.
#[derive(Clone)]
struct ValueDirectory<F: Files> {
    homes: Arc<Mutex<homes::Homes<F>>>,
    files: F,
    path: PathBuf,
    next_number: Arc<AtomicU64>,
    /// A stub whose place is lost with a part of its file gets its value from a peer.
    tolerates_damage: bool,
}

impl<F: Files> ValueDirectory<F> {
    fn path_of(&self, number: u64) -> PathBuf {
        self.path.join(number.to_string())
    }

    fn homes(&self) -> MutexGuard<'_, homes::Homes<F>> {
        self.homes.lock()
    }

    fn home(&self, number: u64) -> Option<Arc<ValueHome>> {
        self.homes().of(&self.files, self.path_of(number))
    }

    /// Returns the numbers of all files, listed or not.
    fn numbers(&self) -> Result<Vec<u64>, StorageError> {
        match self.files.list(&self.path) {
            Ok(names) => Ok(names.iter().filter_map(|name| name.parse().ok()).collect()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(StorageError::disk("list", &self.path)(error)),
        }
    }

    fn new_writer(&self) -> FileWriter<F> {
        FileWriter::new(self.clone(), self.next_number.fetch_add(1, Ordering::Relaxed))
    }

    fn unlink(&self, number: u64) -> Result<(), StorageError> {
        let path = self.path_of(number);
        match self.files.unlink(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(StorageError::disk("unlink", &path)(error))
            }
            _ => Ok(()),
        }
    }
}

/// The value files of one state.
pub struct ValueFiles<F: Files> {
    directory: ValueDirectory<F>,
    file_bytes: u64,
    /// By revision.
    closed: Vec<ListedFile>,
    open: Option<FileWriter<F>>,
    late: Option<survey::LateValues>,
    /// Files that are no longer listed, and the one of them that is being freed.
    unlisted: VecDeque<u64>,
    freeing: Option<F::File>,
    /// A listed file could not be opened.
    is_incomplete: bool,
}

impl ValueFiles<OsFiles> {
    /// Takes the disk space of the next `count` values, which have `bytes` in all. Returns whether there is so much.
    pub(super) fn make_room(&mut self, count: u64, bytes: u64) -> Result<bool, StorageError> {
        // New values do not go into a file that is about to be replaced, or that no start would find.
        if self.open.as_ref().is_some_and(|open| open.is_flushed && self.directory.is_broken(open.number())) {
            self.close();
        }
        if count == 0 { Ok(true) } else { self.writer().make_room(count, bytes) }
    }
}

impl<F: Files> ValueFiles<F> {
    /// Opens the files in `directory` that a checkpoint lists, and changes nothing.
    ///
    /// # Errors
    /// A file is missing, too short or damaged, or cannot be read.
    pub fn open(files: F, directory: &Path, recorded: &[RecordedFile]) -> Result<Self, StorageError> {
        Self::open_tolerant(files, directory, recorded, false)
    }

    /// As [`ValueFiles::open`]. With `tolerates_damage`, only the disk's errors count, here and when the state is loaded.
    #[allow(clippy::missing_errors_doc)]
    pub fn open_tolerant(
        files: F,
        directory: &Path,
        recorded: &[RecordedFile],
        tolerates_damage: bool,
    ) -> Result<Self, StorageError> {
        let directory = ValueDirectory {
            files,
            path: directory.to_owned(),
            next_number: Arc::default(),
            tolerates_damage,
            homes: Arc::new(Mutex::new(homes::Homes::new())),
        };
        let highest =
            directory.numbers()?.into_iter().chain(recorded.iter().map(|file| file.0)).max().unwrap_or(0);
        directory.next_number.store(highest + 1, Ordering::Relaxed);
        let mut opened = Self::empty(directory, FILE_BYTES);
        for &RecordedFile(number, bytes) in recorded {
            let file = OpenFile::open(&opened.directory.files, opened.directory.path_of(number), bytes);
            let first = match file.and_then(|file| file.read_index(number, 0)) {
                Err(StorageError::Damaged(_)) if tolerates_damage => {
                    opened.is_incomplete = true;
                    opened.directory.first_after(opened.closed.last().copied())?
                }
                read => read?.0[0].revision,
            };
            opened.closed.push(ListedFile { number, bytes, first });
        }
        // Otherwise a node that restarts often would have many small files.
        let last = opened.closed.pop_if(|last| last.bytes < FILE_BYTES && !opened.is_incomplete);
        opened.open = last.map(|last| FileWriter::resume(opened.directory.clone(), last));
        Ok(opened)
    }

    fn empty(directory: ValueDirectory<F>, file_bytes: u64) -> Self {
        Self {
            directory,
            file_bytes,
            closed: Vec::new(),
            open: None,
            late: None,
            unlisted: VecDeque::new(),
            freeing: None,
            is_incomplete: false,
        }
    }

    /// Returns an empty set of files in the same directory, for a state that may replace this one.
    #[must_use]
    pub fn sibling(&self) -> Self {
        Self::empty(self.directory.clone(), self.file_bytes)
    }

    /// Has these files and their siblings serve stubs. Call it before the state is loaded.
    pub fn set_cache(&self, cache: Arc<ValueCache>) {
        self.directory.homes().cache = Some(cache);
    }

    /// See [`ValueFiles::set_cache`].
    pub fn cache(&self) -> Option<Arc<ValueCache>> {
        self.directory.homes().cache.clone()
    }

    /// Frees all but `kept` of the replaced files that readers still hold.
    pub fn revoke_held(&self, kept: impl FnOnce() -> usize) {
        self.directory.homes().revoke(kept);
    }

    /// Sets the size from which a file is closed.
    pub fn set_file_bytes(&mut self, bytes: u64) {
        self.file_bytes = bytes;
    }

    fn listed(&self) -> impl Iterator<Item = ListedFile> {
        self.closed.iter().copied().chain(self.open.as_ref().and_then(FileWriter::listed))
    }

    /// Returns the list for a checkpoint's record. Call it after [`ValueFiles::flush`].
    #[must_use]
    pub fn recorded(&self) -> Vec<RecordedFile> {
        self.listed().map(|file| RecordedFile(file.number, file.bytes)).collect()
    }

    /// Returns the length of all listed files.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.listed().map(|file| file.bytes).sum()
    }

    /// Returns the revision from which every live large value is in these files. Earlier ones date from an earlier format.
    #[must_use]
    pub fn first_revision(&self) -> Option<RowRevision> {
        self.listed().next().map(|file| file.first)
    }

    fn writer(&mut self) -> &mut FileWriter<F> {
        self.open.get_or_insert_with(|| self.directory.new_writer())
    }

    /// Appends the value of `row`, whose revision must be above all others. Durable after [`ValueFiles::flush`].
    ///
    /// # Errors
    /// The write failed.
    pub fn push(&mut self, row: &Row) -> Result<RowStub, StorageError> {
        let mut whole = [row.clone()];
        load_rows(&mut whole, Caching::Bypass)?;
        let number = self.writer().number();
        self.note_pushed(number, row);
        self.writer().push(row, &whole[0]).map(|()| RowStub::by_revision(row))
    }

    /// Makes all values durable, and the names of their files.
    ///
    /// # Errors
    /// The write or the flush failed.
    pub fn flush(&mut self) -> Result<(), StorageError> {
        let Some(writer) = &mut self.open else { return Ok(()) };
        writer.flush()?;
        writer.place_stubs();
        // Only here, so that the room that a checkpoint has taken in the open file is enough for all of its values.
        if writer.listed().is_some_and(|file| file.bytes >= self.file_bytes) {
            self.close();
        }
        Ok(())
    }

    /// Lets the next value begin a new file. All must be flushed.
    fn close(&mut self) {
        let writer = self.open.take_if(|writer| writer.listed().is_some());
        self.closed.extend(writer.and_then(|writer| writer.listed()));
    }

    /// Has all files of `replaced`, a state that no record names, removed by [`ValueFiles::remove_part`].
    #[expect(clippy::needless_pass_by_value, reason = "nobody may use those files afterwards")]
    pub fn discard(&mut self, replaced: Self) {
        self.unlisted.extend(replaced.numbers());
    }

    fn numbers(&self) -> impl Iterator<Item = u64> {
        let closed = self.closed.iter().map(|file| file.number);
        closed.chain(self.open.as_ref().map(FileWriter::number)).chain(self.unlisted.iter().copied())
    }

    /// Returns whether [`ValueFiles::remove_part`] has something to do.
    #[must_use]
    pub fn is_removing(&self) -> bool {
        self.freeing.is_some() || !self.unlisted.is_empty() || self.directory.homes().has_released()
    }

    /// Frees a part of a file that is no longer listed, or with `at_once` all of it. The list without it must be durable.
    ///
    /// # Errors
    /// The file cannot be removed.
    pub fn remove_part(&mut self, at_once: bool) -> Result<(), StorageError> {
        self.freeing = self.freeing.take().or_else(|| self.directory.homes().release());
        if self.freeing.is_none()
            && let Some(number) = self.unlisted.pop_front()
        {
            // An open file keeps its space, so that it can be freed in parts. Flushes wait while the disk discards one.
            let path = self.directory.path_of(number);
            let file = self.directory.files.open(&path).ok();
            self.freeing = self.directory.homes().retire(&path, file);
            self.directory.unlink(number)?;
        }
        self.freeing.take_if(|file| at_once || !file.free_part());
        Ok(())
    }

    /// Removes all of these files at once. No record may name them.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn remove(&self) -> Result<(), StorageError> {
        self.numbers().try_for_each(|number| self.directory.unlink(number))
    }

    /// Removes every other file in the directory: what a crash has left.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn remove_others(&self) -> Result<(), StorageError> {
        // If sled has lost its newest list, the other files hold the values of those that seem to be missing.
        if self.is_incomplete {
            return Ok(());
        }
        let own: Vec<u64> = self.numbers().collect();
        let mut others = self.directory.numbers()?.into_iter().filter(|number| !own.contains(number));
        others.try_for_each(|number| self.directory.unlink(number))
    }
}
