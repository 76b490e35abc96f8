//! What an archiver reports.

#![allow(missing_docs, reason = "the variants explain the fields")]

use std::path::Path;
use std::time::Duration;

use kuberaft_core::wall_time::WallTime;
use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::{ClusterId, LogIndex, Revision};

use super::RestorableWindow;
use crate::archive::ports::{FailureCause, StoreFailure};

/// Something for the log or the metrics.
#[derive(Clone, Copy, Debug)]
pub enum ArchiverEvent<'a> {
    /// It begins, or resumes, a timeline with the entry `next`.
    Archiving { cluster_id: ClusterId, timeline: u32, next: LogIndex },
    /// A log object or a heartbeat was uploaded.
    Stored { last: LogIndex, bytes: u64 },
    /// All that `member` had a moment ago is uploaded. The cluster's clock is ahead by so much.
    CaughtUp { member: usize, clock_offset_micros: i64 },
    /// This is what a restore is known to succeed for. It `is_current` if it has all that this process has uploaded.
    Assessed { cluster_id: ClusterId, window: Option<RestorableWindow>, is_current: bool },
    /// Something has failed, and is tried again.
    Retrying(&'a ArchiverError),
    /// No member has these entries any more.
    Gap { first: LogIndex, last: LogIndex },
    /// The cluster's log does not continue this timeline. They agree at least up to `shared`, which may be 0.
    RolledBack { abandoned: u32, shared: Revision },
    /// A file cannot be used.
    Damaged(&'a StoreFailure),
    /// Files that were still needed are gone from the store.
    Lost { first: &'a Path, count: usize },
    /// A base backup is complete.
    BaseSaved(&'a About),
    /// Old heartbeats stay, because the store refuses to remove them. Nothing else was to be removed.
    HeartbeatsStay(&'a StoreFailure),
    /// The oldest states were removed for space, before their time. The earliest that stays is that of `from`.
    Shortened { from: WallTime, budget_bytes: u64 },
    /// Files of another cluster were removed for space: its oldest states, or all that was left.
    OtherClusterEvicted { cluster_id: ClusterId, is_gone: bool, budget_bytes: u64 },
}

/// A failure after which the archiver tries again.
#[derive(Debug, thiserror::Error)]
pub enum ArchiverError {
    /// A member could not be reached, or has refused.
    #[error("{0}")]
    Member(FailureCause),
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreFailure),
    /// The pages are of another cluster, or not in order.
    #[error("a member streams another log than before")]
    OtherLog,
    /// Another member may still have it.
    #[error("a member's log no longer has entry {0}")]
    EntryGone(LogIndex),
    /// A member or the store takes too long.
    #[error("no response within {0:?}")]
    Late(Duration),
    /// A base backup was not saved.
    #[error("the base backup failed: {0}")]
    Base(FailureCause),
    /// Retention has failed.
    #[error("cannot remove old objects: {0}")]
    Prune(StoreFailure),
    /// The route to the newest state and the base that is to replace it do not fit in the budget.
    #[error(
        "the archive is too small: the newest base backup, its log and the next base need {needed_bytes} bytes, but \
         --max-bytes and the volume allow {budget_bytes}. Give it more space"
    )]
    BudgetTooSmall { needed_bytes: u64, budget_bytes: u64 },
    /// A base is due, and cannot be written.
    #[error(
        "no room for a base backup: it needs about {needed_bytes} bytes, and the archive's volume has {free_bytes} left. \
         Enlarge the volume"
    )]
    NoRoomForBase { needed_bytes: u64, free_bytes: u64 },
}

/// Why an archiver that was stopped cannot vouch for the archive.
#[derive(Debug, thiserror::Error)]
pub enum StopError {
    /// It did not get, or could not store, the end of the log.
    #[error("the latest writes may be missing from the archive: {0}")]
    NotCaughtUp(ArchiverError),
    /// It has stored the end of the log, but nothing leads there.
    #[error(
        "the latest writes cannot be restored: the base backup that they need is missing. Start the archiver again to take it"
    )]
    NoBase,
}
