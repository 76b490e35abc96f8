//! sled, set up so that its flush holds what it says, and so that damage is an error.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crc32c::{crc32c, crc32c_append};
use kuberaft_types::internal::Backoff;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::sled_handle::SledHandle;
use crate::storage::data_dir::sync;
use crate::storage::descriptors::{are_used_up, wait_for};
use crate::storage::files::{File as _, Files, OsFiles};
use crate::storage::{StorageError, sync_file_range};

/// sled puts pages of more than a quarter of this into files that it never flushes. A page holds at most 17 values. It
/// allocates so much for each segment that it writes; jemalloc returns memory of 8 MiB and more to the system each time,
/// with which a write takes three times as long.
pub(super) const SEGMENT_BYTES: usize = 4 << 20;
/// sled's page cache; the state itself is in memory anyway.
const CACHE_BYTES: u64 = 2 << 20;
/// sled drops pages from its cache only while it reads. It looks what to drop after each 64 accesses to one of 256 groups
/// of pages, so without further reads nearly all that was ever written stays in memory. Measured with 190 MiB: 58 instead
/// of 103 MiB after writing, 76 instead of 271 MiB after reading, in the same time.
const READS_PER_VALUE: usize = 4;
const META: &str = "meta";
/// How often the directory was opened: something to write for the checks of [`Database::open`].
const OPENED: &str = "opened";

/// An open sled directory. Writes are plain inserts and one flush, never batches or transactions: those flush
/// twice, and plain inserts already survive a crash as a prefix.
///
/// Only one thread at a time may use it. If a flush seals a buffer that another thread is still writing to, sled records a failure
/// of that buffer without waking the flush (`exit_reservation`).
#[derive(Clone)]
pub(in crate::storage) struct Database {
    path: PathBuf,
    db: SledHandle<sled::Db>,
    meta: SledHandle<sled::Tree>,
    /// sled's file. It stays usable if its name is lost, until the directory has been written anew.
    file: Arc<File>,
}

/// The extension of a rewritten database that is whole, on a file system where it takes the place of the old one in two steps.
const WHOLE: &str = "whole";

/// Puts such a database in the place of the one at `path`, if there is one. A crash in between leaves it to the next start.
fn finish_replacement(path: &Path) -> Result<(), StorageError> {
    let (whole, old) = (path.with_extension(WHOLE), path.with_extension("new"));
    if !whole.exists() {
        return Ok(());
    }
    // It is renamed and not removed, because NFS cannot remove a directory with an open file. A start removes what has this name.
    if path.exists() {
        super::generation::remove(&old)?;
        fs::rename(path, &old).map_err(StorageError::disk("rename", path))?;
    }
    fs::rename(&whole, path).map_err(StorageError::disk("rename", &whole))?;
    sync(&path.with_file_name("."))
}

impl Database {
    /// Opens or creates the directory `path`, and proves that a flush reaches the disk, where the next start finds it.
    pub(in crate::storage) fn open(path: &Path) -> Result<Self, StorageError> {
        let before = prune_snapshots(path)?;
        let (database, opened) = Self::open_counted(path)?;
        // sled makes a new snapshot if it finds records after the last one, and each start writes a record.
        if before.is_none() || prune_snapshots(path)? != before {
            return Ok(database);
        }
        // Either the last start was killed, or the header of the newest segment is damaged. With such a header sled goes on
        // appending to the segment, but never reads it again. Only another start tells the two apart.
        drop(database);
        match Self::open_counted(path)? {
            (database, again) if again > opened => Ok(database),
            _ => Err(StorageError::damaged(&path.join("db"), "records that were just written are lost")),
        }
    }

    /// Also returns how often the directory was opened before.
    fn open_counted(path: &Path) -> Result<(Self, u64), StorageError> {
        let config = sled::Config::new()
            .path(path)
            .segment_size(segment_bytes(path))
            .cache_capacity(CACHE_BYTES)
            .flush_every_ms(None);
        let name = path.join("db");
        // After a failed flush, Linux keeps the unwritten pages as clean. sled would build on them, and lose all at the next boot.
        if let Ok(file) = OsFiles.open_read_only(&name) {
            file.forget_cached();
        }
        let db = SledHandle::new(open_free(path, &config)?);
        let meta = SledHandle::new(guarded(path, || db.open_tree(META))?);
        let file = Arc::new(OsFiles.open(&name).map_err(StorageError::disk("open", &name))?);
        let database = Self { path: path.to_owned(), db, meta, file };
        let opened: u64 = database.get(OPENED)?.unwrap_or(0);
        sync_file_range::check(|| {
            database.put(OPENED, &(opened + 1))?;
            database.flush()
        })?;
        Ok((database, opened))
    }

    /// Opens a directory that must be there: sled makes what is missing, so it is looked for first.
    pub(in crate::storage) fn open_existing(path: &Path) -> Result<Self, StorageError> {
        finish_replacement(path)?;
        for file in [path.join("conf"), path.join("db")] {
            if !file.try_exists().map_err(StorageError::disk("stat", &file))? {
                return Err(StorageError::damaged(&file, "the file is missing"));
            }
        }
        Self::open(path)
    }

    /// What sled's files take on disk, in bytes.
    pub(super) fn size_bytes(&self) -> Result<u64, StorageError> {
        // sled's own measure opens a directory, and there may be no descriptors left.
        self.file.size_bytes().map_err(StorageError::disk("stat", &self.path))
    }

    /// Takes the disk space of the next `bytes` that sled appends to its file, so that writing them cannot fail for
    /// lack of it: what is merely free may be another's a moment later. Whether there is so much; true where the file
    /// system cannot take space ahead.
    pub(super) fn make_room(&self, bytes: u64) -> Result<bool, StorageError> {
        reserve(&self.path.join("db"), self.file.size_bytes().map(|end| (&*self.file, end)), bytes)
    }

    /// Whether a file that a start needs has lost its name.
    pub(super) fn is_unlinked(&self) -> bool {
        let is_missing = |name| self.path.join(name).try_exists().is_ok_and(|exists| !exists);
        is_missing("conf") || is_missing("db") || self.file.metadata().is_ok_and(|file| file.nlink() == 0)
    }

    /// All items of `meta` that do not change by opening it, as they are stored.
    pub(super) fn items(&self) -> Result<Vec<(sled::IVec, sled::IVec)>, StorageError> {
        let is_kept = |item: &sled::Result<(sled::IVec, _)>| {
            !item.as_ref().is_ok_and(|(key, _)| &key[..] == OPENED.as_bytes())
        };
        guarded(&self.path, || self.meta.iter().filter(is_kept).collect())
    }

    /// Replaces the directory with a new one that has only the items of `meta`. Returns false if there is no room for that.
    pub(super) fn rewrite(&mut self) -> Result<bool, StorageError> {
        let (items, new) = (self.items()?, self.path.with_extension("new"));
        let write = || {
            super::generation::remove(&new)?;
            let copy = Self::open(&new)?;
            items
                .into_iter()
                .try_for_each(|(key, value)| guarded(&new, || copy.meta.insert(key, value)).map(drop))?;
            copy.flush()?;
            ["conf", "db", "."].into_iter().try_for_each(|name| sync(&new.join(name)))
        };
        match write() {
            Err(error) if error.is_full() => return Ok(false),
            written => written?,
        }
        let flags = if self.path.exists() { RenameFlags::EXCHANGE } else { RenameFlags::empty() };
        match renameat_with(CWD, &new, CWD, &self.path, flags) {
            // NFS and CephFS cannot exchange.
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
                let whole = self.path.with_extension(WHOLE);
                fs::rename(&new, &whole).map_err(StorageError::disk("rename", &new))?;
                sync(&whole.join(".."))?;
                finish_replacement(&self.path)?;
            }
            exchanged => {
                exchanged.map_err(|error| StorageError::disk("exchange", &self.path)(error.into()))?;
            }
        }
        sync(&self.path.join(".."))?;
        *self = Self::open_existing(&self.path)?;
        super::generation::remove(&new).map(|()| true)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn tree(&self, name: &str) -> Result<SledHandle<sled::Tree>, StorageError> {
        guarded(&self.path, || self.db.open_tree(name)).map(SledHandle::new)
    }

    /// Reads an item of `meta`.
    pub(in crate::storage) fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, StorageError> {
        let Some(value) = guarded(&self.path, || self.meta.get(key))? else { return Ok(None) };
        let damaged = |what: &str| StorageError::damaged(&self.path, format!("{what} of item {key:?}"));
        let (crc, content) = value.split_at_checked(4).ok_or_else(|| damaged("a value that is too short"))?;
        if crc32c_append(crc32c(key.as_bytes()), content).to_le_bytes() != crc {
            return Err(damaged("bad checksum"));
        }
        serde_json::from_slice(content).map(Some).map_err(|error| damaged(&format!("bad content ({error})")))
    }

    /// Writes an item of `meta`; durable after [`Database::flush`].
    pub(in crate::storage) fn put<T: Serialize>(&self, key: &str, item: &T) -> Result<(), StorageError> {
        let content = serde_json::to_vec(item).expect("items of `meta` have only string keys");
        let mut value = crc32c_append(crc32c(key.as_bytes()), &content).to_le_bytes().to_vec();
        value.extend_from_slice(&content);
        guarded(&self.path, || self.meta.insert(key, value)).map(drop)
    }

    /// Makes all writes so far durable.
    pub(in crate::storage) fn flush(&self) -> Result<(), StorageError> {
        #[cfg(test)]
        at_flush::reach();
        guarded(&self.path, || self.db.flush())?;
        #[cfg(test)]
        at_flush::reach();
        debug_assert!(!has_blobs(&self.path), "sled put a value outside its log");
        Ok(())
    }
}

/// What sled's segments take in the directory `path`: they stay as they were when it was made.
pub(super) fn segment_bytes(path: &Path) -> usize {
    let conf = std::fs::read(path.join("conf")).unwrap_or_default();
    let conf = String::from_utf8_lossy(&conf);
    let noted = conf.lines().find_map(|line| line.strip_prefix("segment_size: ")?.parse().ok());
    noted.unwrap_or(SEGMENT_BYTES)
}

/// Lets sled drop old pages from its cache, after the value of `key` was read or written.
pub(super) fn trim_cache(tree: &sled::Tree, key: &[u8]) -> sled::Result<()> {
    (0..READS_PER_VALUE).try_for_each(|_| tree.contains_key(key).map(drop))
}

/// As [`Database::make_room`], for the file `path` from an offset on. Its length stays as it is.
pub(super) fn reserve(path: &Path, at: io::Result<(&File, u64)>, bytes: u64) -> Result<bool, StorageError> {
    match at.and_then(|(file, offset)| allocate(file, offset, bytes)) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::Unsupported => Ok(true),
        Err(error) => {
            let error = StorageError::disk("allocate", path)(error);
            if error.is_full() { Ok(false) } else { Err(error) }
        }
    }
}

#[cfg(target_os = "linux")]
fn allocate(file: &File, offset: u64, bytes: u64) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};
    use rustix::io::retry_on_intr;

    Ok(retry_on_intr(|| fallocate(file, FallocateFlags::KEEP_SIZE, offset, bytes))?)
}

/// Only Linux can do that.
#[cfg(not(target_os = "linux"))]
fn allocate(_: &File, _: u64, _: u64) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// Removes snapshots that sled began and a crash cut short. sled would take the newest for a finished one and call it
/// damaged; without it, sled uses the one before or reads its whole log. Returns the name of the newest finished one.
fn prune_snapshots(path: &Path) -> Result<Option<String>, StorageError> {
    let entries = match wait_for(path, || std::fs::read_dir(path)) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StorageError::disk("list", path)(error)),
    };
    let mut newest = None;
    for entry in entries {
        let file = entry.map_err(StorageError::disk("list", path))?.path();
        let name = file.file_name().map_or_default(|name| name.to_string_lossy().into_owned());
        if name.starts_with("snap.") && name.ends_with(".generating") {
            std::fs::remove_file(&file).map_err(StorageError::disk("unlink", &file))?;
        } else if name.starts_with("snap.") {
            newest = newest.max(Some(name));
        }
    }
    Ok(newest)
}

/// Opens once sled's own lock is free: its threads release it a moment after the last handle is dropped, so
/// it can still be held when a directory that was just made is opened again. Other processes are kept out by
/// the data directory's lock.
fn open_free(path: &Path, config: &sled::Config) -> Result<sled::Db, StorageError> {
    const PATIENCE: Duration = Duration::from_secs(10);
    for pause in Backoff::LOCAL.within(PATIENCE) {
        let is_held = |error: &sled::Error| match error {
            sled::Error::Io(error) => error.to_string().starts_with("could not acquire lock"),
            _ => false,
        };
        match guarded(path, || match open_waiting(path, config) {
            Err(error) if is_held(&error) => Ok(None),
            opened => opened.map(Some),
        })? {
            Some(db) => return Ok(db),
            None => std::thread::sleep(pause),
        }
    }
    Err(StorageError::Locked { path: path.to_owned(), holder: "another process".into() })
}

/// Opens, once there are file descriptors for it.
fn open_waiting(path: &Path, config: &sled::Config) -> sled::Result<sled::Db> {
    let open = || match config.open() {
        Err(sled::Error::Io(error)) if are_used_up(&error) => Err(error),
        opened => Ok(opened),
    };
    wait_for(path, open).unwrap_or_else(|error| Err(sled::Error::Io(error)))
}

/// Whether sled stored a value in a file of its own, which it does not flush.
pub(super) fn has_blobs(path: &Path) -> bool {
    std::fs::read_dir(path.join("blobs")).is_ok_and(|mut entries| entries.next().is_some())
}

/// Runs one of sled's operations. On a damaged file sled 0.34 panics in places instead of returning an error;
/// the panic is turned into one here. Nothing of the database is used afterwards, so a half-done change of its
/// memory does not matter.
pub(super) fn guarded<T>(path: &Path, operate: impl FnOnce() -> sled::Result<T>) -> Result<T, StorageError> {
    match catch_unwind(AssertUnwindSafe(operate)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(sled::Error::Io(error))) if !is_damage(&error) => {
            Err(StorageError::disk("read or write", path)(error))
        }
        Ok(Err(error)) => Err(StorageError::damaged(path, format!("sled: {error}"))),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
            Err(StorageError::damaged(path, format!("sled stopped: {text}")))
        }
    }
}

/// Errors that sled makes up when it cannot understand what it read, and what the system says to a request that
/// sled made out of damaged content. A disk that fails or is full gives others.
fn is_damage(error: &io::Error) -> bool {
    use ErrorKind::{InvalidData, InvalidInput, NotFound, Other, UnexpectedEof};
    matches!(error.kind(), InvalidData | InvalidInput | NotFound | Other | UnexpectedEof)
}

/// Lets a test look at the disk before and after each flush of its thread, as a crash would leave it.
#[cfg(test)]
pub(super) mod at_flush {
    use std::cell::Cell;

    type Action = Box<dyn FnMut()>;

    thread_local! {
        static ACTION: Cell<Option<Action>> = const { Cell::new(None) };
    }

    /// Runs `during`, and `action` before and after each flush in it.
    pub(in crate::storage::state) fn act<T>(action: impl FnMut() + 'static, during: impl FnOnce() -> T) -> T {
        ACTION.set(Some(Box::new(action)));
        let done = during();
        ACTION.set(None);
        done
    }

    pub(super) fn reach() {
        // The action may flush, too.
        if let Some(mut action) = ACTION.take() {
            action();
            ACTION.set(Some(action));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Error;

    use super::*;

    fn exit_code(error: sled::Error) -> u8 {
        guarded::<()>(Path::new("sled"), || Err(error)).unwrap_err().exit_code()
    }

    #[test]
    fn a_directory_with_other_segments_can_be_opened() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("sled");
        drop(sled::Config::new().path(&path).segment_size(2 * SEGMENT_BYTES).open().unwrap());
        let database = Database::open(&path).unwrap();
        assert_eq!(database.get::<u64>(OPENED).unwrap(), Some(1));
    }

    /// Returns the files of a directory that has records before and after sled's snapshot.
    fn used_files() -> Vec<(std::ffi::OsString, Vec<u8>)> {
        let directory = tempfile::tempdir().unwrap();
        // Each start writes a whole segment, so small ones keep the tests quick.
        drop(sled::Config::new().path(directory.path()).segment_size(8192).open().unwrap());
        for round in 0..2 {
            let database = Database::open(directory.path()).unwrap();
            database.put("item", &round).unwrap();
            database.flush().unwrap();
        }
        let entries = std::fs::read_dir(directory.path()).unwrap().map(Result::unwrap);
        entries.filter_map(|entry| Some((entry.file_name(), std::fs::read(entry.path()).ok()?))).collect()
    }

    #[test]
    fn a_directory_that_opens_after_a_flipped_bit_keeps_new_writes() {
        let files = used_files();
        let log = &files.iter().find(|(name, _)| name == "db").unwrap().1;
        let written_bytes = log.iter().rposition(|byte| *byte != 0).unwrap() + 1;
        let mut opened = 0;
        let loses_writes = |offset: &usize| {
            let directory = tempfile::tempdir().unwrap();
            for (name, mut content) in files.clone() {
                if name == "db" {
                    content[*offset] ^= 4;
                }
                std::fs::write(directory.path().join(name), content).unwrap();
            }
            let database = match Database::open_existing(directory.path()) {
                Err(StorageError::Damaged(_)) => return false,
                database => database.unwrap(),
            };
            opened += 1;
            database.put("item", &7).unwrap();
            database.flush().unwrap();
            drop(database);
            let read = Database::open_existing(directory.path()).and_then(|database| database.get("item"));
            !matches!(read, Ok(Some(7)))
        };
        assert_eq!((0..written_bytes).filter(loses_writes).collect::<Vec<_>>(), [0; 0]);
        assert!(opened > 0, "a flip in the last record looks like a crash");
    }

    #[test]
    fn a_start_that_was_killed_before_its_first_write_is_no_damage() {
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in used_files() {
            std::fs::write(directory.path().join(name), content).unwrap();
        }
        drop(sled::Config::new().path(directory.path()).segment_size(8192).open().unwrap());
        assert_eq!(Database::open_existing(directory.path()).unwrap().get("item").unwrap(), Some(1));
    }

    #[test]
    fn a_failed_disk_is_told_from_damage() {
        const EIO: i32 = 5;
        const ENOSPC: i32 = 28;
        for number in [EIO, ENOSPC] {
            let error = sled::Error::Io(Error::from_raw_os_error(number));
            assert_eq!(exit_code(error.clone()), 4, "sled hands out copies of its first error");
            assert_eq!(exit_code(error), 4);
        }
        assert_eq!(exit_code(sled::Error::Io(Error::other("crc mismatch"))), 3);
        assert_eq!(exit_code(sled::Error::Corruption { at: None, bt: () }), 3);
        let error = guarded::<()>(Path::new("sled"), || panic!("out of order")).unwrap_err();
        assert_eq!(error.exit_code(), 3);
        assert!(error.to_string().contains("out of order"), "{error}");
    }
}
