//! The single value file of format 6.

use std::path::Path;

use super::released;
use crate::kv::{Record, Row};
use crate::storage::StorageError;
use crate::storage::files::Files;
use crate::storage::state::{BlockItem, RowStub, SingleValueFile};

/// A row whose value is in the file.
#[derive(Clone, Debug)]
pub struct Stub {
    /// What [`Stored::record`] lends.
    record: Record,
    stub: RowStub,
}

/// What a block holds.
#[derive(Clone, Debug)]
pub enum Stored {
    /// A record with all of its content.
    Whole(Record),
    /// A row whose value is in the file.
    Stub(Stub),
}

impl Stored {
    /// The record, without a value that is in the file.
    #[must_use]
    pub fn record(&self) -> &Record {
        match self {
            Self::Whole(record) => record,
            Self::Stub(stub) => &stub.record,
        }
    }

    /// Its bytes in the file.
    #[must_use]
    pub fn value_bytes(&self) -> u64 {
        self.clone().into_item().value_bytes()
    }

    fn into_item(self) -> BlockItem {
        match self {
            Self::Whole(record) => BlockItem::Whole(record.into()),
            Self::Stub(stub) => BlockItem::Stub(stub.stub),
        }
    }
}

/// The value file of one generation. It is created for the first value.
pub struct ValueFile<F: Files>(SingleValueFile<F>);

impl<F: Files> ValueFile<F> {
    /// The one of the generation `directory`, which has no values yet.
    pub fn empty(files: F, directory: &Path) -> Self {
        Self(SingleValueFile::empty(files, directory))
    }

    /// The one of the generation `directory`, whose newest checkpoint covers `bytes` of it.
    ///
    /// # Errors
    /// The file is missing, too short, or cannot be opened.
    pub fn open(files: F, directory: &Path, bytes: u64) -> Result<Self, StorageError> {
        SingleValueFile::open(files, directory, bytes).map(Self)
    }

    /// Bytes of values, including those that are not written yet.
    pub fn size_bytes(&self) -> u64 {
        self.0.size_bytes()
    }

    /// Appends the value of `row`. Durable after [`ValueFile::flush`].
    ///
    /// # Errors
    /// The write failed.
    pub fn push(&mut self, row: &Row) -> Result<Stub, StorageError> {
        self.0.push(row).map(|stub| Stub { record: Record::Row(stub.row().clone()), stub })
    }

    /// Makes all values durable, and the file's name.
    ///
    /// # Errors
    /// The write or the flush failed.
    pub fn flush(&mut self) -> Result<(), StorageError> {
        self.0.flush()
    }

    /// The whole records of consecutive items, whose values it reads at once into `buffer` and verifies.
    ///
    /// # Errors
    /// The file is damaged, or cannot be read.
    pub fn resolve(&self, items: Vec<Stored>, buffer: &mut Vec<u8>) -> Result<Vec<Record>, StorageError> {
        self.0.whole_records(items.into_iter().map(Stored::into_item).collect(), buffer).map(released)
    }
}
