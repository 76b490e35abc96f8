//! Why an archive does not give the state that was asked for.

use std::path::{Path, PathBuf};

use kuberaft_core::wall_time::WallTime;
use kuberaft_types::{LogIndex, Revision};

use super::ports::StoreFailure;
use crate::calendar::{rfc3339, utc};
use crate::names::{PREFIX, SUFFIX};

/// Why an archive does not give the state that was asked for.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum PointError {
    /// The store has failed, or no base backup can be read.
    #[error(transparent)]
    Store(#[from] StoreFailure),
    /// A log object before the goal cannot be read, and nothing leads around it.
    #[error("{0}. --accept-end restores the last state before that")]
    Damaged(StoreFailure),
    /// The store does not serve a log object before the goal.
    #[error("{0}. Try again, or choose an earlier state with --to-revision")]
    Unavailable(StoreFailure),
    /// A file that may be newer than the result cannot be read.
    #[error(
        "{0}. That file may have later writes than all that can be read. Try again once it is readable, or pass --accept-end \
         or name an older backup to do without them"
    )]
    NewerUnreadable(StoreFailure),
    /// A history ends with the log, and would lack what only this backup has.
    #[error(
        "the backup {name} is newer than the archived log. Read that file, or pass --accept-end for the history up to the log's end"
    )]
    LogEndsBefore { name: String },
    /// Nothing there has the name of a backup.
    #[error("{} holds no backup ({PREFIX}…{SUFFIX}){}", place.display(), single_object_hint(place))]
    NoBackup { place: PathBuf },
    /// The caller must choose a cluster.
    #[error(
        "{} holds backups of several clusters; specify a file, for example {newest} or {other}, or restore \
         with --cluster ID",
        place.display()
    )]
    SeveralClusters { place: PathBuf, newest: String, other: String },
    /// The caller must choose a backup.
    #[error(
        "{latest} has the latest time, but {furthest} is further in the log: a clock was wrong, or the cluster was put back to \
         an earlier state. Specify one of these files"
    )]
    SeveralNewest { latest: String, furthest: String },
    /// The caller must choose a timeline.
    #[error(
        "the target is ambiguous: the cluster was put back to an earlier state, and both timeline {abandoned} and the later \
         timeline {later} have passed it. Choose one with --timeline; `kuberaft snapshot list` shows them"
    )]
    SeveralTimelines { abandoned: u32, later: u32 },
    /// The caller must choose between a backup and the log.
    #[error(
        "the time of {name} does not fit its place in the archived log: the cluster was put back to an earlier state, or \
         a clock was wrong. Specify that file, or pass --timeline {timeline} for the log"
    )]
    StrayBackup { name: String, timeline: u32 },
    /// No archiver saw the cluster at that time, around which it went back.
    #[error(
        "timeline {timeline} ends at {}, with revision {revision}, and the next begins after the target: the cluster was put back \
         to an earlier state in between. --accept-end restores that end",
        rfc3339(*end)
    )]
    BetweenTimelines { timeline: u32, revision: Revision, end: WallTime },
    /// The chosen timeline does not exist.
    #[error("the archive has no timeline {0}; `kuberaft snapshot list` shows its timelines")]
    NoTimeline(u32),
    /// Even the oldest backup is beyond the goal.
    #[error("{} begins later, with revision {revision} at {}", place.display(), utc(*unix_ms))]
    BeginsLater { place: PathBuf, revision: Revision, unix_ms: u64 },
    /// The log is there, but no backup that it continues.
    #[error(
        "timeline {0} of the archive has no base backup before the target; `kuberaft snapshot list` shows what can be restored"
    )]
    NoBase(u32),
    /// Entries before the goal are missing.
    #[error("the archive has a gap: entries from {first} on are missing before {}. --to-revision {revision} or --accept-end restores \
         what precedes it", later.display())]
    Gap { first: LogIndex, later: PathBuf, revision: Revision },
    /// The log ends before the goal.
    #[error("the archive ends at revision {revision}, before {goal}")]
    EndsEarlier { revision: Revision, goal: Revision },
    /// Nothing shows that the cluster was idle from the end of the log until the goal.
    #[error(
        "the archive ends at {}, with revision {revision}, and the cluster may have been written to between then and {}. Wait for \
         a running archiver, or pass --accept-end to restore that end",
        rfc3339(*end), rfc3339(*goal)
    )]
    EndsBefore { revision: Revision, end: WallTime, goal: WallTime },
    /// The entries around the goal have no time.
    #[error(
        "that time lies between revisions {0} and {1}, whose times are not known: an older version wrote them, and a member \
         applied them late. Choose one with --to-revision"
    )]
    TimeUnknown(Revision, Revision),
    /// The entries around the goal have times that cannot be trusted.
    #[error(
        "that time lies between revisions {0} and {1}, but a clock was wrong while they were written. Choose one with --to-revision"
    )]
    TimeDisputed(Revision, Revision),
}

impl PointError {
    /// 2 if the caller has to say which history is meant, otherwise 1.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::SeveralClusters { .. }
            | Self::SeveralNewest { .. }
            | Self::SeveralTimelines { .. }
            | Self::StrayBackup { .. }
            | Self::NoTimeline(_) => 2,
            _ => 1,
        }
    }
}

fn single_object_hint(place: &Path) -> &'static str {
    if place.to_string_lossy().contains("://") {
        "; the URL of a single object must end in .snapshot"
    } else {
        ""
    }
}
