//! What `snapshot inspect` and `snapshot restore` read: a file, an object, or standard input, of which the size is known at the
//! end.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use indicatif::ProgressBar;
use tempfile::NamedTempFile;

use super::super::progress::{self, ProgressUnit};
use super::super::{CliError, file};
use super::bucket::Bucket;
use super::keyring::Keyring;
use crate::recovery::{EtcdSnapshot, RefoundError};
use crate::replica::snapshot::file::{About, FileError, SnapshotReader};
use crate::service::ServiceSettings;

/// Bytes that were read.
#[derive(Clone, Default)]
pub(super) struct Bytes(Arc<AtomicU64>);

impl Bytes {
    pub(super) fn so_far(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counts what is read.
pub(super) struct Counted {
    from: Box<dyn Read + Send>,
    bytes: Bytes,
}

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(buffer)?;
        self.bytes.0.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// Opens a snapshot.
pub(super) fn open(path: &Path, keyring: &Keyring) -> Result<(BufReader<Counted>, Bytes), CliError> {
    open_with(path, keyring, &ProgressBar::hidden())
}

/// Opens a snapshot that will be read to its end, with a progress bar until the reader is dropped.
pub(super) fn open_whole(path: &Path, keyring: &Keyring) -> Result<(BufReader<Counted>, Bytes), CliError> {
    let bar = match Bucket::at(path)? {
        Some(_) => progress::bar("Downloading", ProgressUnit::Bytes, true),
        None => progress::file_bar("Reading", path),
    };
    open_with(path, keyring, &bar)
}

fn open_with(
    path: &Path,
    keyring: &Keyring,
    bar: &ProgressBar,
) -> Result<(BufReader<Counted>, Bytes), CliError> {
    let failed = |error| RefoundError::File { path: path.to_owned(), error: FileError::Io(error) };
    let from: Box<dyn Read + Send> = match Bucket::at(path)? {
        Some(bucket) => Box::new(bucket.read(bar.downgrade())),
        None => file::open(path).map_err(failed)?,
    };
    let (from, bytes) = (keyring.open(bar.wrap_read(from)).map_err(failed)?, Bytes::default());
    Ok((BufReader::with_capacity(1 << 20, Counted { from, bytes: bytes.clone() }), bytes))
}

/// Reads the description with which a backup begins.
pub(super) fn about(path: &Path, keyring: &Keyring) -> Result<About, CliError> {
    let reader = SnapshotReader::open(open(path, keyring)?.0);
    Ok(reader.map_err(|error| RefoundError::File { path: path.to_owned(), error })?.about().clone())
}

/// As [`open_whole`], but converts a snapshot in etcd's format. That needs random access, so one that is not a regular file is copied
/// to `spare` first, or else to the folder for temporary files.
pub(super) fn open_either(
    path: &Path,
    spare: Option<&Path>,
    keyring: &Keyring,
) -> Result<(Box<dyn Read>, Bytes), CliError> {
    let failed = |error| RefoundError::File { path: path.to_owned(), error: FileError::Io(error) };
    let ((mut from, bytes), mut head) = (open_whole(path, keyring)?, Vec::new());
    from.by_ref().take(20).read_to_end(&mut head).map_err(failed)?;
    let is_etcd = EtcdSnapshot::begins_with(&head);
    let mut from = Cursor::new(head).chain(from);
    if !is_etcd {
        return Ok((Box::new(from), bytes));
    }
    let mut stored = [0; 20];
    let is_plain_file =
        path.is_file() && File::open(path).and_then(|mut file| file.read_exact(&mut stored)).is_ok();
    let snapshot = if is_plain_file && EtcdSnapshot::begins_with(&stored) {
        bytes.0.store(path.metadata().map_err(failed)?.len(), Ordering::Relaxed);
        EtcdSnapshot::open(path, false)?
    } else {
        let copy =
            spare.and_then(|spare| NamedTempFile::new_in(spare).ok()).map_or_else(NamedTempFile::new, Ok);
        let mut copy = copy.map_err(|error| {
            CliError::Failed(format!("cannot make a temporary copy of the snapshot: {error}"))
        })?;
        io::copy(&mut from, &mut copy).map_err(failed)?;
        EtcdSnapshot::open(copy.path(), false).map_err(|error| match error {
            RefoundError::File { error, .. } => RefoundError::File { path: path.to_owned(), error },
            other => other,
        })?
    };
    if let Some(warning) = &snapshot.history_warning {
        note!("warning: {warning}");
    }
    if let Some(keys) = snapshot.long_keys(ServiceSettings::default().key_bytes_max) {
        note!("warning: these keys are longer than the default --key-bytes-max of `kuberaft serve`:{keys}");
    }
    Ok((Box::new(snapshot.into_backup().map_err(failed)?), bytes))
}
