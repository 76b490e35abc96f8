//! Temporary files for the large values of a state that an offline command builds: a replay, an import or an export.
//!
//! The files have no names, so nothing is left of them after a crash. Each is freed with the last stub that refers to it.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kuberaft_core::kv::{
    LARGE_VALUE_BYTES, StateRecord, Store, ValueCache, ValueError, ValueFault, ValueHome, ValueSource,
};
use kuberaft_types::Revision;

use super::value_files::homes::read_ranges;

/// A state with fewer bytes of large values needs no writable directory.
const IN_MEMORY_BYTES: usize = 32 << 20;
const FILE_BYTES: u64 = 256 << 20;

/// Takes the large values of one state.
pub struct Scratch {
    directory: Option<PathBuf>,
    seen_bytes: usize,
    open: Option<(Arc<ScratchFile>, Arc<ValueHome>)>,
    end: u64,
}

struct ScratchFile {
    file: File,
    path: PathBuf,
}

impl ValueSource for ScratchFile {
    fn read(&self, ranges: &[Range<u64>], on_read: &mut dyn FnMut(u64)) -> Result<Vec<Vec<u8>>, ValueError> {
        read_ranges(&self.file, ranges, on_read)
            .map_err(|error| ValueError::new(&self.path, ValueFault::Disk, error.to_string()))
    }

    fn path(&self) -> &Path {
        &self.path
    }
}

impl Scratch {
    /// Returns it with an empty store at `revision`. Without a `directory`, the rows stay whole.
    pub fn with_store(directory: Option<&Path>, revision: Revision) -> (Self, Store) {
        let directory = directory.map(Path::to_owned);
        let scratch = Self { directory, seen_bytes: 0, open: None, end: 0 };
        let store = Store::at(revision).with_stubs(scratch.bytes_min());
        (scratch, store)
    }

    fn bytes_min(&self) -> usize {
        if self.directory.is_some() { LARGE_VALUE_BYTES } else { usize::MAX }
    }

    /// Adds a record to that store.
    pub fn load(&mut self, store: &mut Store, mut record: StateRecord) {
        if let StateRecord::Row(row) = record {
            record = StateRecord::Row(row.stubbed(self.bytes_min()));
        }
        self.keep(&record);
        store.load(record);
    }

    /// Moves the value of a new stub to a file. If that fails, the values stay in memory, where they may well fit.
    pub fn keep(&mut self, record: &StateRecord) {
        if let Err(error) = self.write(record)
            && let Some(directory) = self.directory.take()
        {
            tracing::warn!(
                "cannot write scratch files in {}: {error}. The values stay in memory",
                directory.display()
            );
        }
    }

    fn write(&mut self, record: &StateRecord) -> io::Result<()> {
        let (StateRecord::Row(row), Some(directory)) = (record, &self.directory) else { return Ok(()) };
        let Some(whole) = row.cached().filter(|_| row.is_stub()) else { return Ok(()) };
        self.seen_bytes = self.seen_bytes.saturating_add(whole.value_len());
        if self.seen_bytes <= IN_MEMORY_BYTES {
            return Ok(());
        }
        let (source, home) = match &self.open {
            Some(open) if self.end < FILE_BYTES => open,
            _ => {
                let path =
                    directory.join(format!("scratch-{:x}", getrandom::u64().map_err(io::Error::other)?));
                let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
                fs::remove_file(&path)?;
                let source = Arc::new(ScratchFile { file, path });
                self.end = 0;
                self.open.insert((
                    Arc::clone(&source),
                    Arc::new(ValueHome { source, cache: ValueCache::new(0, LARGE_VALUE_BYTES) }),
                ))
            }
        };
        let stored = whole.stored_value();
        source.file.write_all_at(stored, self.end)?;
        let start = self.end;
        self.end += stored.len() as u64;
        home.place(row, start..self.end);
        Ok(())
    }
}
