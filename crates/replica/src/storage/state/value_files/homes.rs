//! The value files as stubs see them.
//!
//! A file is opened for each read, so that a large store needs no more descriptors than a small one. A replaced file stays open
//! for as long as a stub refers to it: that of a compacted row in a slow response or a backup.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kuberaft_core::kv::{NOWHERE, ValueCache, ValueError, ValueFault, ValueHome, ValueSource};
use parking_lot::{Mutex, MutexGuard};

use crate::storage::files::{File, Files};

/// The files of one directory that stubs may refer to.
pub(super) struct Homes<F: Files> {
    /// Without it, the state has no stubs.
    pub(super) cache: Option<Arc<ValueCache>>,
    named: BTreeMap<PathBuf, SharedFile<F>>,
    unlinked: Vec<SharedFile<F>>,
}

struct SharedFile<F: Files> {
    home: Arc<ValueHome>,
    source: Arc<FileSource<F>>,
}

struct FileSource<F: Files> {
    files: F,
    path: PathBuf,
    reach: Mutex<FileReach<F::File>>,
    /// It is to be written anew.
    is_broken: AtomicBool,
}

// A read leaves nothing half changed.
impl<F: Files> std::panic::RefUnwindSafe for FileSource<F> {}

enum FileReach<H> {
    ByName,
    Open(Arc<H>),
    Gone,
}

impl<F: Files> Homes<F> {
    pub(super) fn new() -> Self {
        Self { cache: None, named: BTreeMap::new(), unlinked: Vec::new() }
    }

    pub(super) fn of(&mut self, files: &F, path: PathBuf) -> Option<Arc<ValueHome>> {
        let cache = self.cache.clone()?;
        let shared = self.named.entry(path.clone()).or_insert_with(|| {
            let (files, reach) = (files.clone(), Mutex::new(FileReach::ByName));
            let source = Arc::new(FileSource { files, path, reach, is_broken: false.into() });
            SharedFile { home: Arc::new(ValueHome { source: source.clone(), cache }), source }
        });
        Some(Arc::clone(&shared.home))
    }

    pub(super) fn is_broken(&self, path: &Path) -> bool {
        self.named.get(path).is_some_and(|shared| shared.source.is_broken.load(Ordering::Relaxed))
    }

    /// Takes a file that is about to be unlinked, if it is still there. Returns it if its space can be freed now.
    pub(super) fn retire(&mut self, path: &Path, file: Option<F::File>) -> Option<F::File> {
        let Some(shared) = self.named.remove(path).filter(SharedFile::is_held) else { return file };
        *shared.source.reach() = FileReach::Open(Arc::new(file?));
        self.unlinked.push(shared);
        None
    }

    /// Whether [`Homes::release`] has something to do.
    pub(super) fn has_released(&self) -> bool {
        self.unlinked.iter().any(|shared| !shared.is_held())
    }

    /// Returns an unlinked file that no stub refers to any more.
    pub(super) fn release(&mut self) -> Option<F::File> {
        let shared = self.unlinked.remove(self.unlinked.iter().position(|shared| !shared.is_held())?);
        let FileReach::Open(file) = std::mem::replace(&mut *shared.source.reach(), FileReach::Gone) else {
            return None;
        };
        Arc::into_inner(file)
    }

    /// Frees the oldest unlinked files, until `kept` are left. Their readers get an error.
    pub(super) fn revoke(&mut self, kept: impl FnOnce() -> usize) {
        let kept = if self.unlinked.is_empty() { 0 } else { kept() };
        for shared in self.unlinked.drain(..self.unlinked.len().saturating_sub(kept)) {
            *shared.source.reach() = FileReach::Gone;
        }
    }
}

impl<F: Files> SharedFile<F> {
    fn is_held(&self) -> bool {
        Arc::strong_count(&self.home) > 1
    }
}

impl<F: Files> FileSource<F> {
    fn reach(&self) -> MutexGuard<'_, FileReach<F::File>> {
        self.reach.lock()
    }

    fn is_named(&self) -> bool {
        matches!(*self.reach(), FileReach::ByName)
    }

    fn open(&self) -> Result<Arc<F::File>, ValueError> {
        let opened = match &*self.reach() {
            FileReach::ByName => self.files.open_read_only(&self.path).map(Arc::new),
            FileReach::Open(file) => Ok(Arc::clone(file)),
            FileReach::Gone => {
                let what = "it was compacted during the read, and its disk space was needed";
                return Err(ValueError::new(&self.path, ValueFault::Revoked, what));
            }
        };
        opened.map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &io::Error) -> ValueError {
        let what = match error.kind() {
            ErrorKind::NotFound => "the file is missing",
            ErrorKind::UnexpectedEof => "the file is too short",
            _ => return ValueError::new(&self.path, ValueFault::Disk, error.to_string()),
        };
        self.give_up(what);
        ValueError::new(&self.path, ValueFault::Missing, what)
    }
}

impl<F: Files> ValueSource for FileSource<F> {
    fn announce(&self, ranges: &[Range<u64>]) {
        let Ok(file) = self.open() else { return };
        for range in ranges {
            file.read_ahead(range.start, range.end - range.start);
        }
    }

    fn read(&self, ranges: &[Range<u64>], on_read: &mut dyn FnMut(u64)) -> Result<Vec<Vec<u8>>, ValueError> {
        if ranges.iter().any(|range| range.start >= NOWHERE) {
            return Err(ValueError::new(&self.path, ValueFault::Missing, "the file is damaged"));
        }
        read_ranges(&*self.open()?, ranges, on_read).map_err(|error| self.failed(&error))
    }

    fn path(&self) -> &Path {
        &self.path
    }

    fn evict(&self) {
        if let Ok(file) = self.open() {
            file.forget_cached();
        }
    }

    fn restore(&self, values: &[(u64, &[u8])]) -> bool {
        if !self.is_named() {
            return false;
        }
        let written = self.files.open(&self.path).and_then(|file| {
            values.iter().try_for_each(|(offset, value)| file.write_at(value, *offset))?;
            file.sync_data()
        });
        match &written {
            Ok(()) => {
                tracing::warn!(path = %self.path.display(), values = values.len(), "repaired damaged values, which had bad checksums");
            }
            Err(error) => self.give_up(&format!("a repaired value cannot be written: {error}")),
        }
        written.is_ok()
    }

    fn give_up(&self, why: &str) {
        if self.is_named() && !self.is_broken.swap(true, Ordering::Relaxed) {
            tracing::warn!(path = %self.path.display(), "a value file is damaged: {why}");
        }
    }

    fn report(&self, error: &ValueError) {
        tracing::error!("{error}");
    }
}

pub(in crate::storage) fn read_ranges(
    file: &impl File,
    ranges: &[Range<u64>],
    on_read: &mut dyn FnMut(u64),
) -> std::io::Result<Vec<Vec<u8>>> {
    let read = |range: &Range<u64>| {
        let mut bytes = vec![0; usize::try_from(range.end - range.start).map_err(std::io::Error::other)?];
        file.read_at(&mut bytes, range.start)?;
        on_read(range.end - range.start);
        Ok(bytes)
    };
    ranges.iter().map(read).collect()
}
