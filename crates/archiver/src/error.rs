//! What can go wrong: at the store, when a backup is read or saved, and while the archiver follows a member.

#![allow(missing_docs, reason = "the messages explain the fields")]

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::backup::{PointError, RestoreError};
use crate::bucket::reason;
use crate::client::{ClientError, Endpoint};
use crate::replica::archive::ArchiveError;
use crate::replica::snapshot::file::FileError;
use crate::types::LogIndex;

/// Why a file, a directory or an object store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file system refused an operation.
    #[error("cannot {action} {}: {error}", path.display())]
    File { action: &'static str, path: PathBuf, error: io::Error },
    /// The object store refused an operation, or could not be reached.
    #[error("cannot {action} {url}: {}", reason(error))]
    Object { action: String, url: String, error: Box<object_store::Error> },
    /// The path of a file names a directory.
    #[error("{} is a directory: specify a file", .0.display())]
    IsDirectory(PathBuf),
    /// The path of a file names a socket.
    #[error("{} is a socket: specify a file", .0.display())]
    IsSocket(PathBuf),
    /// The path has no last component, or its links form a cycle.
    #[error("{} is not a valid file name", .0.display())]
    InvalidName(PathBuf),
    /// The URL cannot be parsed.
    #[error("{url}: {error}")]
    InvalidUrl { url: String, error: Box<dyn Error + Send + Sync> },
    /// The URL is not that of an object store.
    #[error("{0} is not a supported object store URL: use s3://BUCKET/…, gs://BUCKET/… or az://CONTAINER/…")]
    UnsupportedUrl(String),
    /// The system has no resources left for a transfer in the background.
    #[error("cannot start a runtime: {0}")]
    Runtime(io::Error),
}

impl StoreError {
    pub(crate) fn file(action: &'static str, path: &Path, error: io::Error) -> Self {
        Self::File { action, path: path.to_owned(), error }
    }

    /// 2 if the path or URL is wrong, otherwise 1.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::File { .. } | Self::Object { .. } | Self::Runtime(_) => 1,
            Self::IsDirectory(_)
            | Self::IsSocket(_)
            | Self::InvalidName(_)
            | Self::InvalidUrl { .. }
            | Self::UnsupportedUrl(_) => 2,
        }
    }
}

/// Why a backup, or a state of an archive, cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The backup cannot be used.
    #[error(transparent)]
    Backup(#[from] RestoreError),
    /// The archive does not have that state.
    #[error(transparent)]
    Point(#[from] PointError),
    /// A point or a cluster was chosen, but the path names a single backup.
    #[error(
        "--to-revision, --to-time and --cluster need the directory or URL of an archive, and {} is not one",
        .0.display()
    )]
    NotAnArchive(PathBuf),
    /// The entries of a log object cannot be applied.
    #[error("cannot replay {}: {error}", object.display())]
    Replay { object: PathBuf, error: ArchiveError },
    /// A log object ends at another entry than its name says.
    #[error("cannot replay {}: it is damaged: it ends at entry {last}", object.display())]
    WrongEnd { object: PathBuf, last: LogIndex },
    /// A page of a log object cannot be decoded.
    #[error("{}: {error}", object.display())]
    Page { object: PathBuf, error: ArchiveError },
    /// A snapshot of etcd needs random access, and there is no place for a copy.
    #[error("cannot make a temporary copy of the snapshot: {0}")]
    TemporaryCopy(io::Error),
}

impl ReadError {
    /// 2 if what was asked for makes no sense; for a backup, as [`RestoreError::exit_code`]; otherwise 1.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Store(error) => error.exit_code(),
            Self::Backup(error) => error.exit_code(),
            Self::Point(error) => error.exit_code(),
            Self::NotAnArchive(_) => 2,
            Self::Replay { .. } | Self::WrongEnd { .. } | Self::Page { .. } | Self::TemporaryCopy(_) => 1,
        }
    }
}

/// Why saving a backup has failed.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Every endpoint was asked in vain.
    #[error("no node provided a snapshot; check --endpoints\n  {}", lines(.0))]
    NoNode(Vec<(Endpoint, SnapshotRefusal)>),
    /// The node stopped sending.
    #[error("the snapshot was interrupted: no data for {0:?}; nothing was saved")]
    Stalled(Duration),
    /// The connection broke.
    #[error("the snapshot was interrupted: {0}; nothing was saved")]
    Broken(hyper::Error),
    /// The node's response had no content.
    #[error("the node sent no snapshot")]
    Empty,
    /// What was received failed the check, and was discarded.
    #[error("the snapshot {0}; nothing was saved")]
    Invalid(FileError),
    /// What was received failed the check, but a stream has already passed it on.
    #[error("the snapshot {0}; what was written cannot be used")]
    InvalidStream(FileError),
    /// The check has a bug.
    #[error("the check of the snapshot panicked")]
    CheckPanicked,
    /// The target is no longer a regular file.
    #[error("{} was replaced during the backup", .0.display())]
    Replaced(PathBuf),
    /// The new backup is complete; only retention has failed.
    #[error("{} was saved, but an older backup could not be removed: {error}", saved.display())]
    NotPruned { saved: PathBuf, error: StoreError },
}

impl SaveError {
    /// 2 if the path or URL is wrong, otherwise 1.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        if let Self::Store(error) = self { error.exit_code() } else { 1 }
    }
}

/// Why one node provided no snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotRefusal {
    /// It could not be reached, or has refused.
    #[error(transparent)]
    Client(ClientError),
    /// It was silent.
    #[error("no response within {0:?}")]
    Timeout(Duration),
}

fn lines(refusals: &[(Endpoint, SnapshotRefusal)]) -> String {
    let lines: Vec<_> = refusals.iter().map(|(endpoint, refusal)| format!("{endpoint}: {refusal}")).collect();
    lines.join("\n  ")
}

/// Why a member's log cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// It could not be reached, or has refused.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// It did not begin to respond.
    #[error("no response in time")]
    Timeout,
    /// It stopped sending.
    #[error("the stream is silent")]
    Silent,
    /// It ended the response.
    #[error("the stream has ended")]
    Ended,
    /// The connection broke.
    #[error("the stream broke: {0}")]
    Broken(hyper::Error),
    /// It sent something that is not a page.
    #[error("bad stream: {0}")]
    Invalid(ArchiveError),
    /// Its pages are of another cluster, or go back.
    #[error("it streams another log than before")]
    OtherLog,
    /// It has discarded the next entry. Another member may still have it.
    #[error("its log no longer has entry {0}")]
    EntryGone(LogIndex),
    /// It did not send the latest entries before the archiver had to end.
    #[error("no response within {0:?}")]
    Late(Duration),
}

/// A failure after which the archiver tries again.
#[derive(Debug, thiserror::Error)]
pub enum ArchiverError {
    /// It happened while the archiver followed this member.
    #[error("{endpoint}: {error}")]
    Following { endpoint: Endpoint, error: Box<Self> },
    /// Certificates or credentials cannot be read; see [`Reconnect`](crate::connection::Reconnect).
    #[error("{0}")]
    Access(Box<dyn Error + Send + Sync>),
    /// A member's log cannot be read.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A base backup cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A base backup cannot be saved.
    #[error(transparent)]
    Save(#[from] SaveError),
}
