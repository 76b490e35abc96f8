//! Turns the stubs of a checkpoint back into rows. One thread finds the values, and any number of threads read them.
//! If the state has stubs in memory, only the values of stubs without a digest are read.

use std::collections::{HashSet, VecDeque};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use kuberaft_core::kv::{NOWHERE, StateRecord};
use kuberaft_types::{Revision, RowRevision};

use super::group::{IndexEntry, OpenFile};
use super::{ListedFile, ValueDirectory, ValueFiles};
use crate::storage::StorageError;
use crate::storage::files::{File, Files};
use crate::storage::state::values::{BlockItem, RowStub};

/// Two values that are at most this far apart are read at once.
const GAP_BYTES_MAX: u64 = 32 << 10;
/// What stays in the page cache behind a read, because another thread may not have got so far.
const CACHED_BYTES: u64 = 16 << 20;

/// A file, and the bytes of one value in it.
type ValuePlace<H> = (Arc<OpenFile<H>>, Range<u64>);

/// A record, or a stub with the place of its value.
pub struct Located<H: File> {
    stored: BlockItem,
    place: Option<ValuePlace<H>>,
}

/// Walks through the value files in step with the stubs, which must come in the order of their revisions.
pub struct ValueReader<F: Files> {
    directory: ValueDirectory<F>,
    /// The one file of format 6, or what is left of it.
    single: Option<Arc<OpenFile<F::File>>>,
    later: VecDeque<ListedFile>,
    current: Option<(u64, Arc<OpenFile<F::File>>)>,
    /// What is left of the current group, and where its next value, or else the next group, begins.
    index: VecDeque<IndexEntry>,
    offset: u64,
    /// The damaged file that may have had values between the last one and the next.
    gap: Option<u64>,
    /// Keys whose latest row so far was skipped.
    skipped: HashSet<Box<[u8]>>,
    /// The latest revision that has replaced a skipped row, and the latest compaction.
    replaced_at: Revision,
    compacted: Revision,
}

impl<F: Files> ValueFiles<F> {
    /// Returns a reader of all that is flushed.
    #[must_use]
    pub fn reader(&self) -> ValueReader<F> {
        self.directory.reader(self.listed().collect())
    }
}

impl<F: Files> ValueDirectory<F> {
    pub(super) fn reader(&self, later: VecDeque<ListedFile>) -> ValueReader<F> {
        ValueReader {
            directory: self.clone(),
            single: None,
            later,
            gap: None,
            current: None,
            index: VecDeque::new(),
            offset: 0,
            skipped: HashSet::new(),
            replaced_at: Revision(0),
            compacted: Revision(0),
        }
    }
}

impl<F: Files> ValueReader<F> {
    /// Also reads the stubs whose offsets lie in the first `bytes` of the file `path`.
    pub(in crate::storage::state) fn with_single(
        mut self,
        path: &Path,
        bytes: u64,
    ) -> Result<Self, StorageError> {
        if bytes > 0 {
            self.single = Some(Arc::new(OpenFile::open(&self.directory.files, path.to_owned(), bytes)?));
        }
        Ok(self)
    }

    /// Finds the value of the next item. Returns `None` for a row whose value was collected.
    ///
    /// # Errors
    /// A file is damaged, or cannot be read.
    pub fn locate(&mut self, stored: BlockItem) -> Result<Option<Located<F::File>>, StorageError> {
        match stored.record() {
            StateRecord::Row(row) if !self.skipped.is_empty() && self.skipped.remove(row.key()) => {
                self.replaced_at = row.mod_revision();
            }
            StateRecord::Compaction(revision) => self.compacted = self.compacted.max(*revision),
            _ => {}
        }
        let BlockItem::Stub(stub) = &stored else { return Ok(Some(Located { stored, place: None })) };
        let place = self.find(stub)?;
        if let Some(number) = self.gap.filter(|_| place.is_none()) {
            let lost =
                || StorageError::damaged(&self.directory.path_of(number), "a value without a digest is lost");
            let (home, row) = self.directory.home(number).zip(stub.in_memory()).ok_or_else(lost)?;
            let row = row.compressed_stub(stub.stored_length as usize);
            home.place(&row, NOWHERE..NOWHERE + u64::from(stub.stored_length));
            return Ok(Some(Located { stored: BlockItem::Whole(StateRecord::Row(row)), place: None }));
        }
        if place.is_none() {
            self.skipped.insert(stub.row().key().into());
            return Ok(None);
        }
        if let Some((file, bytes)) = &place
            && let Some(home) = &file.home
            && let Some(row) = stub.in_memory()
        {
            let row = row.compressed_stub(length_of(bytes));
            home.place(&row, bytes.clone());
            return Ok(Some(Located { stored: BlockItem::Whole(StateRecord::Row(row)), place: None }));
        }
        Ok(Some(Located { stored, place }))
    }

    /// Checks that nothing was skipped that the state needs. A mistake of the collection must not pass for a missing key.
    ///
    /// # Errors
    /// [`StorageError::Damaged`].
    pub fn finish(self) -> Result<(), StorageError> {
        if self.skipped.is_empty() && self.replaced_at <= self.compacted {
            return Ok(());
        }
        Err(StorageError::damaged(&self.directory.path, "a value that was not compacted is missing"))
    }

    fn find(&mut self, stub: &RowStub) -> Result<Option<ValuePlace<F::File>>, StorageError> {
        if let (Some(single), Some(offset)) = (&self.single, stub.offset)
            && offset < single.bytes
        {
            return Ok(Some((Arc::clone(single), offset..offset + u64::from(stub.length))));
        }
        let wanted = stub.row().revision();
        while let Some(entry) = self.peek()?.filter(|entry| entry.revision <= wanted) {
            let offset = self.offset;
            self.index.pop_front();
            self.gap = None;
            self.offset += u64::from(entry.length);
            if entry.revision == wanted {
                let bytes = offset..offset + u64::from(entry.length.min(stub.length));
                return Ok(self.current.as_ref().map(|(_, file)| (Arc::clone(file), bytes)));
            }
        }
        Ok(None)
    }

    /// Reads all indexes that are left, and returns the last revision in them.
    pub(super) fn last_revision(&mut self) -> Result<Option<RowRevision>, StorageError> {
        let mut last = None;
        while let Some(entry) = self.peek()? {
            self.index.pop_front();
            self.offset += u64::from(entry.length);
            last = Some(entry.revision);
        }
        Ok(last)
    }

    /// Returns the next value of all files.
    fn peek(&mut self) -> Result<Option<IndexEntry>, StorageError> {
        while self.index.is_empty() {
            if let Some((number, file)) = self.current.clone().filter(|(_, file)| self.offset < file.bytes) {
                self.offset = match self.tolerate(number, file.read_index(number, self.offset))? {
                    Some((index, values_at)) => {
                        self.index = index.into();
                        values_at
                    }
                    None => file.index_behind(number, self.offset)?,
                };
            } else if let Some(ListedFile { number, bytes, .. }) = self.later.pop_front() {
                let path = self.directory.path_of(number);
                self.tolerate(number, OpenFile::check_length(&self.directory.files, &path, bytes))?;
                let file =
                    self.tolerate(number, OpenFile::open_any_length(&self.directory.files, path, bytes))?;
                self.current = file.map(|mut file| {
                    file.home = self.directory.home(number);
                    (number, Arc::new(file))
                });
                self.offset = 0;
            } else {
                break;
            }
        }
        Ok(self.index.front().copied())
    }

    /// Returns `None` for damage to the file `number` that peers can make up for.
    fn tolerate<T>(
        &mut self,
        number: u64,
        result: Result<T, StorageError>,
    ) -> Result<Option<T>, StorageError> {
        match result {
            Err(StorageError::Damaged(damage)) if self.directory.tolerates_damage => {
                if let Some(home) = self.directory.home(number) {
                    home.source.give_up(&damage.what);
                }
                self.gap = Some(number);
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

fn length_of(bytes: &Range<u64>) -> usize {
    usize::try_from(bytes.end - bytes.start).expect("a value is below 4 GiB")
}

impl<H: File> Located<H> {
    /// Returns the bytes that loading it reads.
    #[must_use]
    pub fn value_bytes(&self) -> u64 {
        self.stored.value_bytes()
    }

    /// Returns the whole records of consecutive items. It reads their values through `buffer`, and verifies them.
    ///
    /// # Errors
    /// A value is damaged, or cannot be read.
    pub fn load(items: &[Self], buffer: &mut Vec<u8>) -> Result<Vec<StateRecord>, StorageError> {
        let mut records = Vec::with_capacity(items.len());
        // What `buffer` holds: the values of the items before `buffered_until`, from the offset `buffered_at` on.
        let (mut buffered_until, mut buffered_at) = (0, 0);
        for (at, item) in items.iter().enumerate() {
            let (BlockItem::Stub(stub), Some((file, bytes))) = (&item.stored, &item.place) else {
                records.push(item.stored.record().clone());
                continue;
            };
            let offset = bytes.start;
            if at >= buffered_until {
                let (count, end) = Self::run(&items[at..], file, offset);
                file.read(buffer, offset, end - offset)?;
                file.file.forget_cached_before(end.saturating_sub(CACHED_BYTES));
                buffered_until = at + count;
                buffered_at = offset;
            }
            let start = usize::try_from(offset - buffered_at).unwrap_or(usize::MAX);
            records.push(match (stub.whole(&buffer[start..][..length_of(bytes)], &file.path)?, &file.home) {
                (StateRecord::Row(row), Some(home)) => {
                    let row = row.stubbed(1);
                    home.place(&row, bytes.clone());
                    StateRecord::Row(row)
                }
                (record, _) => record,
            });
        }
        Ok(records)
    }

    /// Returns how many of the first items one read of `file` from `offset` serves, and where that read ends.
    fn run(items: &[Self], file: &Arc<OpenFile<H>>, offset: u64) -> (usize, u64) {
        let mut end = offset;
        let is_served = |item: &&Self| {
            let Some((other, bytes)) = &item.place else { return true };
            let is_near = Arc::ptr_eq(file, other)
                && bytes.start.checked_sub(end).is_some_and(|gap| gap <= GAP_BYTES_MAX);
            if is_near {
                end = bytes.end;
            }
            is_near
        };
        let count = items.iter().take_while(is_served).count();
        (count, end)
    }
}
