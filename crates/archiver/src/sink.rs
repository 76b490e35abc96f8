//! Where `snapshot save` puts what comes: a file that is checked before it gets its name, or a stream that is checked while
//! it passes, such as standard output, a pipe or an object.

use std::io::{BufReader, PipeWriter, Write, pipe, stdout};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use super::super::CliError;
use super::super::file::{Destination, Partial, failed, open_special};
use super::bucket::{Bucket, Upload};
use super::names::Backup;
use super::read;
use crate::replica::snapshot::file::{About, FileError, SnapshotReader, Totals};

/// The head of a snapshot, which has its time and cluster, is shorter: it lists the members.
const HEAD_BYTES_MAX: usize = 17 << 20;

/// What a snapshot is written to.
pub(super) enum SnapshotSink {
    /// A regular file, which it will replace.
    Replaces(Partial),
    /// Something that takes bytes as they come.
    Streams(SnapshotStream),
    /// An object store.
    Uploads(Box<SnapshotUpload>),
}

/// A snapshot that passes through.
pub(super) struct SnapshotStream {
    /// For messages.
    path: PathBuf,
    to: Box<dyn Write + Send>,
    /// Whether it goes to standard output.
    pub(super) is_output: bool,
    check: Check,
}

/// A snapshot on its way to an object store. The object has no name there before the check has seen all of it.
pub(super) struct SnapshotUpload {
    bucket: Bucket,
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
    pub(super) fn open(target: Destination) -> Result<Self, CliError> {
        match target {
            Destination::Regular(path) => Ok(Self::Replaces(Partial::create(&path)?)),
            Destination::Output => {
                SnapshotStream::new(Path::new("-"), Box::new(stdout()), true).map(Self::Streams)
            }
            Destination::Special(path) => {
                SnapshotStream::new(&path, Box::new(open_special(&path)?), false).map(Self::Streams)
            }
        }
    }

    pub(super) fn upload(bucket: Bucket) -> Result<Self, CliError> {
        let check = Check::begin(&bucket.join(""))?;
        let upload =
            SnapshotUpload { bucket, begin: Vec::new(), stored_begin: Vec::new(), object: None, check };
        Ok(Self::Uploads(Box::new(upload)))
    }

    /// Takes the next bytes of the snapshot, and `stored`, which are to be written for them: the same, or their ciphertext.
    pub(super) async fn write(&mut self, bytes: &[u8], stored: &[u8]) -> Result<(), CliError> {
        match self {
            Self::Replaces(partial) => partial.write(stored),
            Self::Streams(stream) => stream.write(bytes, stored),
            Self::Uploads(upload) => upload.write(bytes, stored).await,
        }
    }

    /// Cleans up after a failure.
    pub(super) async fn abort(self) {
        if let Self::Uploads(upload) = self
            && let Some(object) = upload.object
        {
            object.abort().await;
        }
    }
}

impl SnapshotStream {
    fn new(path: &Path, to: Box<dyn Write + Send>, is_output: bool) -> Result<Self, CliError> {
        Ok(Self { path: path.to_owned(), to, is_output, check: Check::begin(path)? })
    }

    fn write(&mut self, bytes: &[u8], stored: &[u8]) -> Result<(), CliError> {
        self.to.write_all(stored).map_err(|error| failed("write", &self.path, &error))?;
        self.check.write(bytes);
        Ok(())
    }

    /// What the snapshot says of itself, if it is whole, and its size in bytes.
    pub(super) fn finish(mut self) -> Result<(About, Totals, u64), CliError> {
        self.to.flush().map_err(|error| failed("write", &self.path, &error))?;
        self.check.finish("what was written cannot be used")
    }
}

impl SnapshotUpload {
    async fn write(&mut self, bytes: &[u8], stored: &[u8]) -> Result<(), CliError> {
        self.check.write(bytes);
        if let Some(object) = &mut self.object {
            return object.write(stored).await;
        }
        self.stored_begin.extend_from_slice(stored);
        self.begin.extend_from_slice(bytes);
        match SnapshotReader::open(&self.begin[..]) {
            Ok(reader) => {
                let mut object = self.bucket.upload(&Backup::name_of(reader.about())).await?;
                let written = object.write(&self.stored_begin).await;
                (self.begin, self.stored_begin) = (Vec::new(), Vec::new());
                self.object = Some(object);
                written
            }
            // The rest of the head comes with the next piece; if it is damaged, the check says how.
            Err(_) if self.begin.len() <= HEAD_BYTES_MAX => Ok(()),
            Err(error) => Err(CliError::Failed(format!("the snapshot {error}; nothing was saved"))),
        }
    }

    /// As [`SnapshotStream::finish`].
    pub(super) async fn finish(self) -> Result<(About, Totals, u64), CliError> {
        match (self.check.finish("nothing was saved"), self.object) {
            (Ok(checked), Some(object)) => object.finish().await.map(|()| checked),
            (Ok(_), None) => Err(CliError::Failed("the node sent no snapshot".to_owned())),
            (Err(error), object) => {
                if let Some(object) = object {
                    object.abort().await;
                }
                Err(error)
            }
        }
    }
}

impl Check {
    /// `path` is for messages.
    fn begin(path: &Path) -> Result<Self, CliError> {
        let failed = |error| failed("check what is written to", path, &error);
        let (from, to) = pipe().map_err(failed)?;
        // The pipe is read up to the end, or to the damage: what is written after that goes nowhere.
        let check = move || {
            read(BufReader::with_capacity(1 << 20, from), |reader| {
                while reader.next_chunk()?.is_some() {}
                Ok(())
            })
        };
        let result = std::thread::Builder::new().name("check".to_owned()).spawn(check).map_err(failed)?;
        Ok(Self { to, bytes: 0, result })
    }

    fn write(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        // It fails once the check has found damage, which the result tells.
        let _ = self.to.write_all(bytes);
    }

    /// What the snapshot says of itself and its size, if it is whole; `if_not` is what to say otherwise.
    fn finish(self, if_not: &str) -> Result<(About, Totals, u64), CliError> {
        drop(self.to);
        let result = self.result.join();
        let checked =
            result.map_err(|_| CliError::Failed("the check of the snapshot panicked".to_owned()))?;
        let (about, totals) =
            checked.map_err(|error| CliError::Failed(format!("the snapshot {error}; {if_not}")))?;
        Ok((about, totals, self.bytes))
    }
}
