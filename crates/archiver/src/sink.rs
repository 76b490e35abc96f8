//! Where a backup goes while it is saved: a file that is checked before it gets its name, or a stream that is checked while
//! it passes, such as standard output, a pipe or an object.

use std::io::{BufReader, PipeWriter, Write, pipe};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use kuberaft_backup::{Backup, describe, verify_chunks};
use kuberaft_replica::parts::snapshot::file::{About, FileError, Totals};

use crate::bucket::{Bucket, Upload};
use crate::error::{SaveError, StoreError};
use crate::file::{FileTarget, Partial, open_special};
use crate::folder;
use crate::observer::ArchiveObserver;
use crate::shelf::Shelf;
use crate::store_client::Retrying;

/// The head of a snapshot, which has its time and cluster, is shorter: it lists the members.
pub(crate) const HEAD_BYTES_MAX: usize = 17 << 20;

/// What a snapshot is written to.
pub enum SnapshotSink {
    /// A regular file, which it will replace.
    Replaces(Partial),
    /// Something that takes bytes as they come.
    Streams(SnapshotStream),
    /// An object store.
    Uploads(Box<SnapshotUpload>),
}

/// A snapshot that passes through.
pub struct SnapshotStream {
    /// For messages.
    path: PathBuf,
    to: Box<dyn Write + Send>,
    check: Check,
}

/// A snapshot on its way to an object store. The object has no name there before the check has seen all of it.
pub struct SnapshotUpload {
    bucket: Bucket,
    retrying: Retrying,
    /// What came before the head was complete.
    begin: Vec<u8>,
    stored_begin: Vec<u8>,
    object: Option<Upload>,
    check: Check,
}

/// Reads what passes, in a thread of its own.
struct Check {
    to: PipeWriter,
    bytes: u64,
    result: JoinHandle<Result<(About, Totals), FileError>>,
}

impl SnapshotSink {
    /// A sink for a file, a pipe or a device.
    ///
    /// # Errors
    /// It cannot be created or opened.
    pub fn file(target: FileTarget) -> Result<Self, StoreError> {
        match target {
            FileTarget::Regular(path) => Ok(Self::Replaces(Partial::create(&path)?)),
            FileTarget::Special(path) => Self::stream(&path, Box::new(open_special(&path)?)),
        }
    }

    /// A sink that passes the bytes on to `to`, which messages call `path`.
    ///
    /// # Errors
    /// The system has no pipe or thread left.
    pub fn stream(path: &Path, to: Box<dyn Write + Send>) -> Result<Self, StoreError> {
        Ok(Self::Streams(SnapshotStream { path: path.to_owned(), to, check: Check::begin(path)? }))
    }

    /// A sink for a backup that gets a name of its own on `shelf`.
    ///
    /// # Errors
    /// The folder cannot be created or written to.
    pub fn on(shelf: &Shelf, observer: &dyn ArchiveObserver) -> Result<Self, StoreError> {
        shelf.create()?;
        let bucket = match shelf {
            Shelf::Folder(folder) => return folder::begin(folder).map(Self::Replaces),
            Shelf::Bucket(bucket) => bucket.clone(),
        };
        let check = Check::begin(&bucket.join(""))?;
        let upload = SnapshotUpload {
            bucket,
            retrying: Retrying::Patiently(observer.retry_reporter()),
            begin: Vec::new(),
            stored_begin: Vec::new(),
            object: None,
            check,
        };
        Ok(Self::Uploads(Box::new(upload)))
    }

    /// Takes the next bytes of the snapshot, and `stored`, which are to be written for them: the same, or their ciphertext.
    pub(crate) async fn write(&mut self, bytes: &[u8], stored: &[u8]) -> Result<(), SaveError> {
        match self {
            Self::Replaces(partial) => Ok(partial.write(stored)?),
            Self::Streams(stream) => stream.write(bytes, stored),
            Self::Uploads(upload) => upload.write(bytes, stored).await,
        }
    }

    /// Discards what was written. Returns false if that has already been passed on.
    pub(crate) async fn start_over(&mut self, observer: &dyn ArchiveObserver) -> Result<bool, StoreError> {
        match self {
            Self::Replaces(partial) => partial.clear()?,
            Self::Streams(_) => return Ok(false),
            Self::Uploads(upload) => {
                let new = Self::on(&Shelf::Bucket(upload.bucket.clone()), observer)?;
                std::mem::replace(self, new).abort(observer).await;
            }
        }
        Ok(true)
    }

    /// Cleans up after a failure.
    pub async fn abort(self, observer: &dyn ArchiveObserver) {
        if let Self::Uploads(upload) = self
            && let Some(object) = upload.object
        {
            object.abort(observer).await;
        }
    }
}

impl SnapshotStream {
    fn write(&mut self, bytes: &[u8], stored: &[u8]) -> Result<(), SaveError> {
        self.to.write_all(stored).map_err(|error| StoreError::file("write", &self.path, error))?;
        self.check.write(bytes);
        Ok(())
    }

    /// What the snapshot says of itself, if it is whole, and its size in bytes.
    pub(crate) fn finish(mut self) -> Result<(About, Totals, u64), SaveError> {
        self.to.flush().map_err(|error| StoreError::file("write", &self.path, error))?;
        self.check.finish(SaveError::InvalidStream)
    }
}

impl SnapshotUpload {
    async fn write(&mut self, bytes: &[u8], stored: &[u8]) -> Result<(), SaveError> {
        self.check.write(bytes);
        if let Some(object) = &mut self.object {
            return Ok(object.write(stored).await?);
        }
        self.stored_begin.extend_from_slice(stored);
        self.begin.extend_from_slice(bytes);
        match describe(Box::new(&self.begin[..])) {
            Ok(about) => {
                let mut object = self.bucket.upload(&Backup::name_of(&about), self.retrying).await?;
                let written = object.write(&self.stored_begin).await;
                (self.begin, self.stored_begin) = (Vec::new(), Vec::new());
                self.object = Some(object);
                Ok(written?)
            }
            // The rest of the head comes with the next piece; if it is damaged, the check says how.
            Err(_) if self.begin.len() <= HEAD_BYTES_MAX => Ok(()),
            Err(error) => Err(SaveError::Invalid(error)),
        }
    }

    /// As [`SnapshotStream::finish`].
    pub(crate) async fn finish(
        self,
        observer: &dyn ArchiveObserver,
    ) -> Result<(About, Totals, u64), SaveError> {
        match (self.check.finish(SaveError::Invalid), self.object) {
            (Ok(checked), Some(object)) => Ok(object.finish().await.map(|()| checked)?),
            (Ok(_), None) => Err(SaveError::Empty),
            (Err(error), object) => {
                if let Some(object) = object {
                    object.abort(observer).await;
                }
                Err(error)
            }
        }
    }
}

impl Check {
    /// `path` is for messages.
    fn begin(path: &Path) -> Result<Self, StoreError> {
        let failed = |error| StoreError::file("check what is written to", path, error);
        let (from, to) = pipe().map_err(failed)?;
        // The pipe is read up to the end, or to the damage: what is written after that goes nowhere.
        let check = move || verify_chunks(Box::new(BufReader::with_capacity(1 << 20, from)));
        let result = std::thread::Builder::new().name("check".to_owned()).spawn(check).map_err(failed)?;
        Ok(Self { to, bytes: 0, result })
    }

    fn write(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        // It fails once the check has found damage, which the result tells.
        let _ = self.to.write_all(bytes);
    }

    /// What the snapshot says of itself and its size, if it is whole; `invalid` makes the error otherwise.
    fn finish(self, invalid: fn(FileError) -> SaveError) -> Result<(About, Totals, u64), SaveError> {
        drop(self.to);
        let checked = self.result.join().map_err(|_| SaveError::CheckPanicked)?;
        let (about, totals) = checked.map_err(invalid)?;
        Ok((about, totals, self.bytes))
    }
}
