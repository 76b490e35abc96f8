//! The format of a value file: groups of values, each behind an index of its own. All numbers are little-endian.
//!
//! ```text
//! group   4 CRC32C, 4 count, count entries, then their values without any framing
//! entry   8 main revision, 4 sub revision, 4 length
//! ```
//!
//! From format 9 on, a value whose entry has a smaller length than its stub is a zstd frame.
//!
//! The checksum covers the file's number, the group's offset, the count and the entries. Each value's checksum is in its stub.
//! With an index in every group, a file is complete after each flush, and nothing has to be written to close it.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use crc32c::{crc32c, crc32c_append};
use kuberaft_core::kv::{LARGE_VALUE_BYTES, Row, ValueHome};
use kuberaft_types::{Revision, RowRevision};

use super::{ListedFile, ValueDirectory};
use crate::storage::StorageError;
use crate::storage::files::{File, Files, OsFiles};
use crate::storage::state::database::reserve;

const HEAD_BYTES: usize = 8;
pub(super) const ENTRY_BYTES: usize = 16;
/// A group is written once its values have this size.
const GROUP_BYTES: usize = 256 << 10;
/// Or once it has this many, which only compressed values reach. It bounds the search for an index behind damage.
const GROUP_VALUES_MAX: usize = GROUP_BYTES / LARGE_VALUE_BYTES;

/// One value in the index of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::storage::state) struct IndexEntry {
    pub(super) revision: RowRevision,
    pub(super) length: u32,
}

fn checksum(number: u64, offset: u64, index: &[u8]) -> u32 {
    crc32c_append(crc32c([number, offset].map(u64::to_le_bytes).as_flattened()), &index[4..])
}

/// Decodes the head and the entries of the group at `offset` of file `number`. There is at least one entry.
pub(in crate::storage::state) fn decode_index(
    number: u64,
    offset: u64,
    index: &[u8],
) -> Option<Vec<IndexEntry>> {
    let (mut head, entries) = index.split_at_checked(HEAD_BYTES)?;
    let (crc, count) = (head.get_u32_le(), head.get_u32_le());
    let is_whole = count > 0 && entries.len() as u64 == u64::from(count) * ENTRY_BYTES as u64;
    let entry = |mut entry: &[u8]| IndexEntry {
        revision: RowRevision { main: Revision(entry.get_u64_le()), sub: entry.get_u32_le() },
        length: entry.get_u32_le(),
    };
    (is_whole && crc == checksum(number, offset, index))
        .then(|| entries.chunks(ENTRY_BYTES).map(entry).collect())
}

/// A file that is open for reading, of which `bytes` are committed.
pub(super) struct OpenFile<H: File> {
    pub(super) path: PathBuf,
    pub(super) file: H,
    pub(super) bytes: u64,
    /// If stubs may refer to it.
    pub(super) home: Option<Arc<ValueHome>>,
}

impl<H: File> Drop for OpenFile<H> {
    fn drop(&mut self) {
        self.file.forget_cached();
    }
}

impl<H: File> OpenFile<H> {
    pub(super) fn open(
        files: &impl Files<File = H>,
        path: PathBuf,
        bytes: u64,
    ) -> Result<Self, StorageError> {
        Self::check_length(files, &path, bytes)?;
        Self::open_any_length(files, path, bytes)
    }

    pub(super) fn check_length(
        files: &impl Files<File = H>,
        path: &Path,
        bytes: u64,
    ) -> Result<(), StorageError> {
        let found = files
            .open_read_only(path)
            .and_then(|file| file.size_bytes())
            .map_err(StorageError::of_read(path))?;
        if found < bytes {
            return Err(StorageError::damaged(path, format!("it has {found} bytes instead of {bytes}")));
        }
        Ok(())
    }

    pub(super) fn open_any_length(
        files: &impl Files<File = H>,
        path: PathBuf,
        bytes: u64,
    ) -> Result<Self, StorageError> {
        let file = files.open_read_only(&path).map_err(StorageError::of_read(&path))?;
        Ok(Self { path, file, bytes, home: None })
    }

    /// Returns the offset of the first intact index behind a damaged one, or else the file's end.
    pub(super) fn index_behind(&self, number: u64, offset: u64) -> Result<u64, StorageError> {
        const INDEX_BYTES_MAX: usize = HEAD_BYTES + ENTRY_BYTES * GROUP_VALUES_MAX;
        let end = self.bytes.min(self.file.size_bytes().map_err(StorageError::of_read(&self.path))?);
        let mut window = Vec::new();
        for start in (offset + 1..end).step_by(GROUP_BYTES) {
            self.read(&mut window, start, (end - start).min((GROUP_BYTES + INDEX_BYTES_MAX) as u64))?;
            let index_at = |at: usize| {
                let bytes =
                    HEAD_BYTES + ENTRY_BYTES * window.get(at + 4..at + HEAD_BYTES)?.get_u32_le() as usize;
                let index = window.get(at..at + bytes).filter(|_| bytes <= INDEX_BYTES_MAX)?;
                decode_index(number, start + at as u64, index).map(|_| start + at as u64)
            };
            if let Some(found) = (0..window.len()).find_map(index_at) {
                return Ok(found);
            }
        }
        Ok(self.bytes)
    }

    /// Replaces the content of `buffer` with `bytes` from `offset` on.
    pub(super) fn read(&self, buffer: &mut Vec<u8>, offset: u64, bytes: u64) -> Result<(), StorageError> {
        let is_within = offset.checked_add(bytes).is_some_and(|end| end <= self.bytes);
        let Some(length) = usize::try_from(bytes).ok().filter(|_| is_within) else {
            return Err(StorageError::damaged(
                &self.path,
                format!("{bytes} bytes at offset {offset} are out of bounds"),
            ));
        };
        buffer.resize(length, 0);
        self.file.read_at(buffer, offset).map_err(StorageError::of_read(&self.path))
    }

    /// Returns the index of the group at `offset`, and the offset of its first value.
    pub(super) fn read_index(
        &self,
        number: u64,
        offset: u64,
    ) -> Result<(Vec<IndexEntry>, u64), StorageError> {
        let mut index = Vec::new();
        self.read(&mut index, offset, HEAD_BYTES as u64)?;
        let bytes = HEAD_BYTES as u64 + u64::from((&index[4..]).get_u32_le()) * ENTRY_BYTES as u64;
        self.read(&mut index, offset, bytes)?;
        let damaged =
            || StorageError::damaged(&self.path, format!("a bad checksum in the index at offset {offset}"));
        Ok((decode_index(number, offset, &index).ok_or_else(damaged)?, offset + bytes))
    }
}

/// Appends groups to one file, which it creates for the first of them.
pub(super) struct FileWriter<F: Files> {
    directory: ValueDirectory<F>,
    number: u64,
    file: Option<F::File>,
    first: Option<RowRevision>,
    /// Where the next group goes.
    end: u64,
    /// The entries and the values of that group.
    entries: Vec<u8>,
    values: Vec<u8>,
    /// The stubs of that group with their places in `values`, and those of written groups with their places in the file.
    grouped: Vec<(Row, Range<u64>)>,
    unplaced: Vec<(Row, Range<u64>)>,
    pub(super) is_flushed: bool,
    is_name_durable: bool,
}

impl FileWriter<OsFiles> {
    pub(super) fn make_room(&mut self, count: u64, value_bytes: u64) -> Result<bool, StorageError> {
        let groups = 1 + value_bytes / GROUP_BYTES as u64 + count / GROUP_VALUES_MAX as u64;
        let bytes = groups * HEAD_BYTES as u64 + count * ENTRY_BYTES as u64 + value_bytes;
        let (path, end) = (self.path(), self.end);
        reserve(&path, self.file().map(|file| (file, end)), bytes)
    }
}

impl<F: Files> FileWriter<F> {
    pub(super) fn new(directory: ValueDirectory<F>, number: u64) -> Self {
        Self {
            directory,
            number,
            file: None,
            first: None,
            end: 0,
            entries: Vec::new(),
            values: Vec::new(),
            grouped: Vec::new(),
            unplaced: Vec::new(),
            is_flushed: true,
            is_name_durable: false,
        }
    }

    /// Continues a committed file. What lies beyond its length is overwritten.
    pub(super) fn resume(directory: ValueDirectory<F>, file: ListedFile) -> Self {
        Self {
            first: Some(file.first),
            end: file.bytes,
            is_name_durable: true,
            ..Self::new(directory, file.number)
        }
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    fn path(&self) -> PathBuf {
        self.directory.path_of(self.number)
    }

    /// Returns the file as far as it is written, unless it has no value.
    pub(super) fn listed(&self) -> Option<ListedFile> {
        self.first.map(|first| ListedFile { number: self.number, bytes: self.end, first })
    }

    fn file(&mut self) -> io::Result<&F::File> {
        let files = &self.directory.files;
        let create =
            |path: &Path| files.create_directory(&self.directory.path).and_then(|()| files.create(path));
        let file = match self.file.take() {
            Some(file) => file,
            None if self.is_name_durable => match files.open(&self.path()) {
                // The checkpoint goes on behind a hole, and the file is rebuilt like any other that is damaged.
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    self.directory.home(self.number).ok_or(error)?.source.give_up("the file is missing");
                    self.is_name_durable = false;
                    create(&self.path())?
                }
                opened => opened?,
            },
            None => create(&self.path())?,
        };
        Ok(self.file.insert(file))
    }

    /// Has the stubs of all written values refer to this file, which must be listed from now on.
    pub(super) fn place_stubs(&mut self) {
        if !self.unplaced.is_empty()
            && let Some(home) = self.directory.home(self.number)
        {
            for (row, bytes) in std::mem::take(&mut self.unplaced) {
                home.place(&row, bytes);
            }
        }
    }

    pub(super) fn push(&mut self, row: &Row, whole: &Row) -> Result<(), StorageError> {
        let (stored, start) = (whole.stored_value(), self.values.len() as u64);
        self.grouped.extend(row.is_stub().then(|| (row.clone(), start..start + stored.len() as u64)));
        let revision = row.revision();
        self.first.get_or_insert(revision);
        self.entries.put_u64_le(revision.main.0);
        self.entries.put_u32_le(revision.sub);
        self.entries.put_u32_le(u32::try_from(stored.len()).expect("a row's value is below 4 GiB"));
        self.values.extend_from_slice(stored);
        self.is_flushed = false;
        let is_full =
            self.values.len() >= GROUP_BYTES || self.entries.len() >= GROUP_VALUES_MAX * ENTRY_BYTES;
        if is_full { self.write_group() } else { Ok(()) }
    }

    fn write_group(&mut self) -> Result<(), StorageError> {
        if self.entries.is_empty() {
            return Ok(());
        }
        let mut index = vec![0; 4];
        index.put_u32_le(u32::try_from(self.entries.len() / ENTRY_BYTES).expect("a group is small"));
        index.append(&mut self.entries);
        let crc = checksum(self.number, self.end, &index);
        index[..4].copy_from_slice(&crc.to_le_bytes());

        let mut values = std::mem::take(&mut self.values);
        let (index_at, values_at) = (self.end, self.end + index.len() as u64);
        let write =
            |file: &F::File| file.write_at(&index, index_at).and_then(|()| file.write_at(&values, values_at));
        let written = self.file().and_then(write);
        written.map_err(StorageError::disk("write", &self.path()))?;
        self.end = values_at + values.len() as u64;
        let in_file = |(row, bytes): (Row, Range<u64>)| (row, values_at + bytes.start..values_at + bytes.end);
        self.unplaced.extend(self.grouped.drain(..).map(in_file));
        values.clear();
        values.shrink_to(2 * GROUP_BYTES);
        self.values = values;
        Ok(())
    }

    /// Makes all values durable, and the file's name, and evicts them from the page cache.
    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        if self.is_flushed {
            return Ok(());
        }
        self.write_group()?;
        let end = self.end;
        let flushed = self.file().and_then(|file| file.sync_data().map(|()| file.forget_cached_before(end)));
        flushed.map_err(StorageError::disk("fdatasync", &self.path()))?;
        if !self.is_name_durable {
            // The directory may be new, too.
            let ValueDirectory { files, path, .. } = &self.directory;
            for directory in [path.as_path(), path.parent().unwrap_or(Path::new("."))] {
                files.sync_directory(directory).map_err(StorageError::disk("fsync", directory))?;
            }
        }
        self.is_flushed = true;
        self.is_name_durable = true;
        Ok(())
    }
}
