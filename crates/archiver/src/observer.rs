//! How the caller learns of progress, and of events that do not end the work.

use std::path::Path;
use std::sync::Arc;

use crate::backup::{EtcdSnapshot, Shortfall};
use crate::client::Endpoint;
use crate::error::ArchiverError;
use crate::types::{ClusterId, LogIndex, Revision};

/// Receives progress and notices, from any thread.
pub trait ArchiveObserver: Send + Sync {
    /// Reports an event.
    fn notice(&self, notice: ArchiveNotice<'_>);

    /// Whether it has a use for the size of a snapshot, which costs one more request.
    fn wants_size(&self) -> bool;

    /// Begins a transfer, which ends when the result is dropped.
    fn transfer(&self, kind: TransferKind<'_>) -> Arc<dyn ByteProgress>;

    /// Begins the replay of this many log objects.
    fn replay(&self, objects: usize) -> Box<dyn ReplayProgress>;
}

/// Where the bytes of a backup come from.
#[derive(Clone, Copy, Debug)]
pub enum TransferKind<'a> {
    /// From a node.
    Saving {
        /// Whether a total will be set.
        is_sized: bool,
    },
    /// From an object store. The total is set once the store responds.
    Downloading,
    /// From this file, pipe or standard input. No total is set.
    Reading(&'a Path),
}

/// The progress of a transfer.
pub trait ByteProgress: Send + Sync {
    /// Sets or corrects the expected size.
    fn set_total(&self, bytes: u64);

    /// Counts bytes that were transferred.
    fn advance(&self, bytes: u64);
}

/// The progress of a replay.
pub trait ReplayProgress {
    /// Reports that `done` objects have led to `revision`, and that the next one is fetched.
    fn reached(&mut self, done: usize, revision: Revision);

    /// Reports that the replay has ended without an error.
    fn finish(&mut self);
}

/// Something that a user may want to know.
#[derive(Clone, Copy)]
#[allow(missing_docs, reason = "the variants explain the fields")]
pub enum ArchiveNotice<'a> {
    /// A backup turned out to be in etcd's format, and is converted.
    Converting(&'a EtcdSnapshot),
    /// A replay may have stopped before its goal.
    Shortfall(Shortfall),
    /// A replay has ended at this state.
    Replayed { revision: Revision, unix_ms: u64 },
    /// An upload could not be aborted, so its parts take up space.
    PartsRemain { url: &'a str, reason: &'a str },
    /// The archiver begins, or resumes, the archive of a cluster with the entry `next`.
    Archiving { cluster_id: ClusterId, to: &'a Path, next: LogIndex },
    /// The archiver tries again. A failure is not repeated until it has made progress.
    Retrying(&'a ArchiverError),
    /// No member has these entries any more.
    Gap { first: LogIndex, last: LogIndex },
    /// The archiver ends without the latest entries of this member.
    NotCaughtUp { endpoint: &'a Endpoint, error: &'a ArchiverError },
    /// A base backup is complete.
    BaseSaved { path: &'a Path, revision: Revision },
    /// A base backup has failed, and will be tried again.
    BaseFailed(&'a ArchiverError),
    /// Expired objects stay until the next base backup.
    NotPruned(&'a ArchiverError),
}
