//! What can go wrong: at the store, when a backup is read or saved, and while the archiver follows a member.

#![allow(missing_docs, reason = "the messages explain the fields")]

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kuberaft_backup::{PointError, RestoreError, StopError, StoreFailure};
use kuberaft_client::client::{ClientError, Endpoint};
use kuberaft_replica::parts::archive::ArchiveError;
use kuberaft_replica::parts::snapshot::file::FileError;

use crate::bucket::reason;

/// Why a file, a directory or an object store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file system refused an operation.
    #[error("cannot {action} {}: {error}", path.display())]
    File { action: &'static str, path: PathBuf, error: io::Error },
    /// The object store refused an operation, or could not be reached.
    #[error("cannot {action} {url}: {}{hint}", reason(error))]
    Object { hint: &'static str, action: String, url: String, error: Box<object_store::Error> },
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
    /// A `file://` URL has a host, a query or a fragment.
    #[error("{0} is not the URL of a local path: use file:///ABSOLUTE/PATH, or just the path")]
    InvalidFileUrl(String),
    /// An archiver without a key does not continue an encrypted archive.
    #[error("{} is encrypted, so nothing is written there in plain text: pass --encryption-key-file, with a new key if the old one is lost", .0.display())]
    WouldBePlain(PathBuf),
    /// `AWS_PROFILE` names a profile that does not exist.
    #[error("AWS_PROFILE: there is no profile `{0}` in ~/.aws/credentials or ~/.aws/config")]
    NoProfile(String),
    /// That profile needs more than access keys.
    #[error(
        "AWS_PROFILE: the profile `{name}` uses {setting}, but only access keys are supported. Set the variables that \
         `aws configure export-credentials --format env` prints"
    )]
    UnsupportedProfile { name: String, setting: &'static str },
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
            | Self::InvalidFileUrl(_)
            | Self::WouldBePlain(_)
            | Self::NoProfile(_)
            | Self::UnsupportedProfile { .. }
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
        "--to-revision, --to-time, --cluster and --timeline need the directory or URL of an archive, and {} is not one",
        .0.display()
    )]
    NotAnArchive(PathBuf),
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
            Self::TemporaryCopy(_) => 1,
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
    #[error("no node provided a snapshot{}\n  {}", likely_cause(.0), lines(.0))]
    NoNode(Vec<(Endpoint, SnapshotRefusal)>),
    /// The node stopped sending.
    #[error("the snapshot was interrupted: no data for {0:?}; nothing was saved")]
    Stalled(Duration),
    /// The connection broke.
    #[error(
        "the snapshot was interrupted: {0}; nothing was saved (if the member gave up, its log says why, and `kuberaft status` shows damage)"
    )]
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
    NotPruned { saved: PathBuf, error: StoreFailure },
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

fn likely_cause(refusals: &[(Endpoint, SnapshotRefusal)]) -> &'static str {
    let problems = refusals.iter().filter_map(|(_, refusal)| match refusal {
        SnapshotRefusal::Client(ClientError::Problem(problem)) => Some(problem),
        _ => None,
    });
    if problems
        .clone()
        .any(|problem| matches!(&*problem.code, "no_leader" | "no_quorum") && problem.reason.is_none())
    {
        ", because there is no quorum. `snapshot save FILE --consistency stale` saves a member's own state, which may lack \
         the latest writes. If it serves no stale reads either, use `kuberaft recover`"
    } else if problems.clone().any(|problem| problem.code == "no_source") {
        ", because this secondary may be behind its source. `snapshot save FILE --consistency stale` saves what it has"
    } else if problems.count() == 0 {
        "; check --endpoints"
    } else {
        ""
    }
}

fn lines(refusals: &[(Endpoint, SnapshotRefusal)]) -> String {
    let lines: Vec<_> = refusals.iter().map(|(endpoint, refusal)| format!("{endpoint}: {refusal}")).collect();
    lines.join("\n  ")
}

/// Why a member's log cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamError {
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
}

/// Why the archiver cannot read from a member.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MemberError {
    /// Its log cannot be read.
    #[error("{endpoint}: {error}")]
    Stream { endpoint: Endpoint, error: Box<StreamError> },
    /// Certificates or credentials cannot be read; see [`Reconnect`](crate::connection::Reconnect).
    #[error("{0}")]
    Access(Box<dyn Error + Send + Sync>),
    /// A base backup cannot be begun.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A base backup cannot be saved.
    #[error(transparent)]
    Save(#[from] SaveError),
}

/// Why an archiver has ended without success.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveRunError {
    /// It did not start.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// It was stopped, and cannot vouch for the archive.
    #[error(transparent)]
    Stop(#[from] StopError),
}
