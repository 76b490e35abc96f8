//! Stubs, and the single value file of format 6.
//!
//! sled only frees space by a rewrite, and reads its whole log at a start. So it keeps only a [`RowStub`] of a large row: key,
//! metadata, and the length and checksum of the value. Values are in [`value_files`](super::value_files).
//!
//! Format 6 has one file for each generation instead, with the values one after the other, without any framing. The
//! checkpoint records its length, and what lies beyond that was never committed.
//!
//! Stub: 1 byte [`STUB`], or [`OFFSET_STUB`] and 8 offset in that file, or [`DIGEST_STUB`] and 8 digest of the row; 4 length,
//! 4 CRC32C of the value, all little-endian; then the row's record with an empty value. From format 9 on, [`COMPRESSED_STUB`] is a
//! [`DIGEST_STUB`] with 4 length of the frame in front of the record.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use crc32c::crc32c;
use kuberaft_core::kv::{Row, StateRecord};

use crate::storage::StorageError;

/// The file's name in its generation.
pub(super) const VALUES: &str = "values";
/// Values of at least this size go to the file. Readers do not depend on it.
pub(super) const VALUE_BYTES_MIN: usize = kuberaft_core::kv::LARGE_VALUE_BYTES;
/// The first bytes of stubs, which no record has.
pub(super) const COMPRESSED_STUB: u8 = 0xfc;
pub(super) const DIGEST_STUB: u8 = 0xfd;
pub(super) const STUB: u8 = 0xfe;
pub(super) const OFFSET_STUB: u8 = 0xff;

/// The row of `record`, if its value belongs into the file.
pub(super) fn large_row(record: &StateRecord) -> Option<&Row> {
    match record {
        StateRecord::Row(row) if row.value_len() >= VALUE_BYTES_MIN => Some(row),
        _ => None,
    }
}

fn with_value(row: &Row, value: &[u8]) -> Row {
    Row::put(row.revision(), row.key(), value, row.create_revision(), row.version(), row.lease())
}

/// A row whose value is in a file.
#[derive(Clone, Debug)]
pub struct RowStub {
    /// A row with an empty value.
    pub(super) record: StateRecord,
    /// In the single file of format 6.
    pub(super) offset: Option<u64>,
    /// Of the whole row, from format 8 on. With it, a start need not read the value.
    pub(super) digest: Option<u64>,
    pub(super) length: u32,
    crc: u32,
    /// What the value took in its file when this was written. Only the file's index counts for reading it. But if that is lost,
    /// this says how much room the repair needs, and that it must compress the value again.
    pub(super) stored_length: u32,
}

impl RowStub {
    /// What a stub without an offset adds to its record.
    pub(super) const HEAD_BYTES: usize = 9;

    /// The stub of `row`, whose value is at `offset`.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(super) fn new(row: &Row, offset: u64) -> Self {
        let stub = Self::by_revision(row);
        Self { offset: Some(offset), digest: None, stored_length: stub.length, ..stub }
    }

    /// Returns the stub of `row`, whose value is found by its revision.
    ///
    /// # Panics
    /// Never: no row has a value of 4 GiB.
    #[must_use]
    pub fn by_revision(row: &Row) -> Self {
        let length = u32::try_from(row.value_len()).expect("a row's value is below 4 GiB");
        Self {
            record: StateRecord::Row(with_value(row, &[])),
            offset: None,
            length,
            crc: row.value_crc(),
            stored_length: u32::try_from(row.stored_len().0).unwrap_or(length),
            digest: Some(row.digest()),
        }
    }

    /// What the stub of `record` takes at most, if `value_bytes` of that record are in a file.
    pub(super) fn size_for(record: &StateRecord, value_bytes: usize) -> usize {
        Self::HEAD_BYTES + size_of::<u64>() + record.size_bytes() - value_bytes
    }

    pub(crate) fn row(&self) -> &Row {
        let StateRecord::Row(row) = &self.record else { unreachable!("a stub is made of a row") };
        row
    }

    /// Returns the row whose value is `stored` in the file `path`, if the checksum agrees.
    pub(super) fn whole(&self, stored: &[u8], path: &Path) -> Result<StateRecord, StorageError> {
        let row = self.row().with_stored_value(stored, self.length as usize);
        row.filter(|row| crc32c(row.value()) == self.crc).map(StateRecord::Row).ok_or_else(|| {
            let what = format!("a bad checksum in the value of revision {}", self.row().revision());
            StorageError::damaged(path, what)
        })
    }

    /// Returns the row as a stub in memory, if its digest is known.
    pub(super) fn in_memory(&self) -> Option<Row> {
        Some(self.row().as_stub(self.digest?, self.length, self.crc))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let kind = match (self.offset, self.digest) {
            (Some(_), _) => OFFSET_STUB,
            (None, Some(_)) if self.stored_length < self.length => COMPRESSED_STUB,
            (None, Some(_)) => DIGEST_STUB,
            (None, None) => STUB,
        };
        out.put_u8(kind);
        out.extend(self.offset.or(self.digest).into_iter().flat_map(u64::to_le_bytes));
        out.put_u32_le(self.length);
        out.put_u32_le(self.crc);
        if kind == COMPRESSED_STUB {
            out.put_u32_le(self.stored_length);
        }
        self.record.encode(out);
    }

    /// Takes one off `rest`, which begins with the kind of a stub.
    pub(super) fn decode(rest: &mut Bytes) -> Result<Self, &'static str> {
        let has_offset = rest.first() == Some(&OFFSET_STUB);
        let is_compressed = rest.first() == Some(&COMPRESSED_STUB);
        let has_digest = is_compressed || rest.first() == Some(&DIGEST_STUB);
        if rest.len() < Self::HEAD_BYTES + if has_offset || has_digest { size_of::<u64>() } else { 0 } {
            return Err("a truncated stub");
        }
        rest.advance(1);
        let offset = has_offset.then(|| rest.get_u64_le());
        let digest = has_digest.then(|| rest.get_u64_le());
        let (length, crc) = (rest.get_u32_le(), rest.get_u32_le());
        let stored_length = if is_compressed {
            rest.try_get_u32_le()
                .ok()
                .filter(|stored| *stored < length)
                .ok_or("a stub with a false length")?
        } else {
            length
        };
        let record = StateRecord::decode(rest)?;
        match &record {
            StateRecord::Row(row) if !row.is_deletion() && row.value().is_empty() => {
                Ok(Self { record, offset, digest, length, crc, stored_length })
            }
            _ => Err("a stub for a record that has no value"),
        }
    }
}

/// What a block holds.
#[derive(Clone, Debug)]
pub enum BlockItem {
    /// A record with all of its content.
    Whole(StateRecord),
    /// A row whose value is in the file.
    Stub(RowStub),
}

impl BlockItem {
    /// The record, without a value that is in the file.
    #[must_use]
    pub fn record(&self) -> &StateRecord {
        match self {
            Self::Whole(record) | Self::Stub(RowStub { record, .. }) => record,
        }
    }

    /// Its bytes in the file.
    #[must_use]
    pub fn value_bytes(&self) -> u64 {
        match self {
            Self::Whole(_) => 0,
            Self::Stub(stub) => stub.length.into(),
        }
    }
}

/// Checks that the single file of format 6 has the `bytes` that its checkpoint covers. In a later format, those are none.
pub(super) fn check_single_file(path: &Path, bytes: u64) -> Result<(), StorageError> {
    if bytes == 0 {
        return Ok(());
    }
    match fs::metadata(path).map(|file| file.len()) {
        Ok(found) if found < bytes => {
            Err(StorageError::damaged(path, format!("it has {found} bytes instead of {bytes}")))
        }
        Ok(_) => Ok(()),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Err(StorageError::damaged(path, "the file is missing"))
        }
        Err(error) => Err(StorageError::disk("stat", path)(error)),
    }
}
