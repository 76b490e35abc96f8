//! Opens a backup for reading: a file, an object, or standard input, of which the size is known at the end.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kuberaft_backup::{EtcdSnapshot, EtcdTrust, Keyring, RestoreError, describe};
use kuberaft_replica::parts::snapshot::file::{About, FileError};
use tempfile::NamedTempFile;

use crate::bucket::Bucket;
use crate::error::ReadError;
use crate::file::open_input;
use crate::observer::{ArchiveNotice, ArchiveObserver, ByteProgress, TransferKind};
use crate::store_client::Retrying;

/// Bytes of plaintext that were read.
#[derive(Clone, Default)]
pub struct BytesRead(Arc<AtomicU64>);

impl BytesRead {
    /// The size of the backup, once it is read to its end.
    #[must_use]
    pub fn so_far(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Reports the length of each read.
struct Counted<F> {
    from: Box<dyn Read + Send>,
    count: F,
}

impl<F: Fn(u64)> Read for Counted<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(buffer)?;
        (self.count)(count as u64);
        Ok(count)
    }
}

/// Opens a snapshot.
pub(crate) fn open(path: &Path, keyring: &Keyring, retrying: Retrying) -> Result<Box<dyn Read>, ReadError> {
    Ok(open_with(path, keyring, None, retrying)?.0)
}

/// Opens a snapshot that will be read to its end. The transfer lasts until the reader is dropped.
pub(crate) fn open_whole(
    path: &Path,
    keyring: &Keyring,
    observer: &dyn ArchiveObserver,
) -> Result<(Box<dyn Read>, BytesRead), ReadError> {
    let kind = match Bucket::at(path)? {
        Some(_) => TransferKind::Downloading,
        None => TransferKind::Reading(path),
    };
    open_with(path, keyring, Some(observer.transfer(kind)), Retrying::Patiently(observer.retry_reporter()))
}

fn open_with(
    path: &Path,
    keyring: &Keyring,
    progress: Option<Arc<dyn ByteProgress>>,
    retrying: Retrying,
) -> Result<(Box<dyn Read>, BytesRead), ReadError> {
    let failed = |error| RestoreError::file(path, FileError::Io(error));
    let mut from: Box<dyn Read + Send> = match Bucket::at(path)? {
        // Weak, because the download's thread may outlive the reader.
        Some(bucket) => Box::new(bucket.read(progress.as_ref().map(Arc::downgrade), retrying)),
        None => open_input(path).map_err(failed)?,
    };
    if let Some(progress) = progress {
        from = Box::new(Counted { from, count: move |count| progress.advance(count) });
    }
    let bytes = BytesRead::default();
    let total = Arc::clone(&bytes.0);
    let count = move |count| {
        total.fetch_add(count, Ordering::Relaxed);
    };
    let from = Counted { from: keyring.open(from).map_err(failed)?, count };
    Ok((Box::new(BufReader::with_capacity(1 << 20, from)), bytes))
}

/// Reads the description with which a backup begins.
pub(crate) fn about(path: &Path, keyring: &Keyring, retrying: Retrying) -> Result<About, ReadError> {
    Ok(describe(open(path, keyring, retrying)?).map_err(|error| RestoreError::file(path, error))?)
}

/// Opens a snapshot that will be read to its end, and converts one in etcd's format. That needs random access, so one that is
/// not a regular file is copied to `spare` first, or else to the folder for temporary files.
///
/// # Errors
/// It cannot be opened or decrypted, or it is etcd's and cannot be converted.
pub fn open_either(
    path: &Path,
    spare: Option<&Path>,
    scratch: &Path,
    keyring: &Keyring,
    observer: &dyn ArchiveObserver,
) -> Result<(Box<dyn Read>, BytesRead), ReadError> {
    let failed = |error| RestoreError::file(path, FileError::Io(error));
    let ((mut from, bytes), mut head) = (open_whole(path, keyring, observer)?, Vec::new());
    from.by_ref().take(EtcdSnapshot::HEAD_BYTES as u64).read_to_end(&mut head).map_err(failed)?;
    let is_etcd = EtcdSnapshot::begins_with(&head);
    let mut from = Cursor::new(head).chain(from);
    if !is_etcd {
        return Ok((Box::new(from), bytes));
    }
    let mut stored = [0; EtcdSnapshot::HEAD_BYTES];
    let is_plain_file =
        path.is_file() && File::open(path).and_then(|mut file| file.read_exact(&mut stored)).is_ok();
    let snapshot = if is_plain_file && EtcdSnapshot::begins_with(&stored) {
        bytes.0.store(path.metadata().map_err(failed)?.len(), Ordering::Relaxed);
        EtcdSnapshot::open(path, EtcdTrust::default(), Some(scratch))?
    } else {
        let copy =
            spare.and_then(|spare| NamedTempFile::new_in(spare).ok()).map_or_else(NamedTempFile::new, Ok);
        let mut copy = copy.map_err(ReadError::TemporaryCopy)?;
        io::copy(&mut from, &mut copy).map_err(failed)?;
        EtcdSnapshot::open(copy.path(), EtcdTrust::default(), Some(scratch)).map_err(|error| match error {
            RestoreError::File { error, .. } => RestoreError::file(path, error),
            other => other,
        })?
    };
    observer.notice(ArchiveNotice::Converting(&snapshot));
    Ok((Box::new(snapshot.into_backup().map_err(failed)?), bytes))
}
