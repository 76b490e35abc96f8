//! How the caller learns of progress, and of events that do not end the work.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_backup::{ArchiverEvent, EtcdSnapshot, RestoreNotice};
use kuberaft_client::client::Endpoint;
use kuberaft_client::types::Revision;
use kuberaft_core::wall_time::WallTime;
use kuberaft_replica::parts::snapshot::file::About;

/// Receives progress and notices, from any thread.
pub trait ArchiveObserver: Send + Sync {
    /// Reports an event.
    fn notice(&self, notice: ArchiveNotice<'_>);

    /// Begins a transfer, which ends when the result is dropped.
    fn transfer(&self, kind: TransferKind<'_>) -> Arc<dyn ByteProgress>;

    /// Begins the replay of this many log objects.
    fn replay(&self, objects: usize) -> Box<dyn ReplayProgress>;

    /// Returns what reports that an object store is waited for. The store's client keeps it, so it cannot borrow the observer.
    fn retry_reporter(&self) -> RetryReporter;
}

/// Reports that a request to the store at `url` has failed, and for how long it is repeated.
pub type RetryReporter = fn(url: &str, reason: &str, patience: Duration);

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
    /// A restore has something to warn of.
    Restore(RestoreNotice<'a>),
    /// A replay has ended at this state. `unix_ms` is the time of the last stamp, for a revision whose own time is not known.
    Replayed { revision: Revision, made: Option<WallTime>, unix_ms: u64 },
    /// The newest backup of a place has turned out to be unreadable behind its head. The error follows.
    NewestUnreadable,
    /// The history of a key begins with this backup.
    TracedFrom(&'a About),
    /// A member did not begin its snapshot in time, and the next one is asked.
    Silent { endpoint: &'a Endpoint, waited: Duration },
    /// An upload could not be aborted, so its parts take up space.
    PartsRemain { url: &'a str, reason: &'a str },
    /// So many backups were not removed, because an archived log builds on them.
    BasesKept(usize),
    /// An event of the archiver that writes to `to`. A failure that persists is repeated once a minute.
    Archiver { to: &'a Path, event: ArchiverEvent<'a> },
    /// The cluster's clock and the archiver's disagree.
    ClockSkew { ahead_seconds: i64 },
}
