//! Finds the damage to a value file that no value's checksum shows: in its length and in its indexes.

use std::sync::Arc;

use kuberaft_core::kv::ValueHome;
use kuberaft_types::RowRevision;

use super::group::OpenFile;
use super::{ListedFile, ValueDirectory, ValueFiles};
use crate::storage::StorageError;
use crate::storage::files::{File, Files};
use crate::storage::wal::Pacer;

/// What the read of one index costs the disk, about.
const INDEX_READ_BYTES: usize = 16 << 10;

/// One listed file, to be checked without the state's lock.
pub struct FileCheck<F: Files> {
    directory: ValueDirectory<F>,
    file: ListedFile,
    home: std::sync::Weak<ValueHome>,
}

impl<F: Files> ValueFiles<F> {
    /// Returns a check for each listed file. Call it after a flush.
    #[must_use]
    pub fn checks(&self) -> Vec<FileCheck<F>> {
        let check = |file: ListedFile| {
            let home = Arc::downgrade(&self.directory.home(file.number)?);
            Some(FileCheck { directory: self.directory.clone(), file, home })
        };
        self.listed().filter_map(check).collect()
    }

    /// Returns how many listed files are to be written anew.
    #[must_use]
    pub fn broken(&self) -> usize {
        self.listed().filter(|file| self.directory.is_broken(file.number)).count()
    }
}

impl<F: Files> FileCheck<F> {
    /// Checks that the file is there and, with `pace`, reads its indexes from the disk. A damaged file is given up.
    ///
    /// # Errors
    /// [`StorageError::Disk`].
    pub fn run(&self, pace: Option<Pacer<'_>>) -> Result<(), StorageError> {
        let ListedFile { number, bytes, .. } = self.file;
        let checked = OpenFile::check_length(&self.directory.files, &self.directory.path_of(number), bytes)
            .and_then(|()| pace.map_or(Ok(()), |pace| self.directory.walk(self.file, pace)));
        let Err(StorageError::Damaged(damage)) = checked else { return checked };
        self.give_up(&damage.what);
        Ok(())
    }

    /// Has the file written anew, unless it has been replaced meanwhile.
    pub fn give_up(&self, why: &str) {
        if let Some(home) = self.home.upgrade() {
            home.source.give_up(why);
        }
    }
}

impl<F: Files> ValueDirectory<F> {
    pub(super) fn is_broken(&self, number: u64) -> bool {
        self.homes().is_broken(&self.path_of(number))
    }

    /// Reads the indexes of a file up to the first damage.
    fn walk(&self, listed: ListedFile, pace: Pacer<'_>) -> Result<(), StorageError> {
        let file = OpenFile::open_any_length(&self.files, self.path_of(listed.number), listed.bytes)?;
        file.file.forget_cached();
        let mut offset = 0;
        while offset < listed.bytes {
            let (index, values_at) = file.read_index(listed.number, offset)?;
            offset = values_at + index.iter().map(|entry| u64::from(entry.length)).sum::<u64>();
            if pace(INDEX_READ_BYTES).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Returns where the range of a file begins whose first index is lost: behind all that can be read of the file `before` it.
    pub(super) fn first_after(&self, before: Option<ListedFile>) -> Result<RowRevision, StorageError> {
        let Some(before) = before else { return Ok(RowRevision::default()) };
        let mut reader = self.reader([before].into());
        Ok(reader.last_revision()?.map_or(before.first, RowRevision::next))
    }
}
