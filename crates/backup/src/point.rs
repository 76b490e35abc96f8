//! The state of an archive at a revision or a time: which backup it may start from, and whether the replay got there.

use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::calendar::utc;
use crate::log_objects::LogObject;
use crate::names::{PREFIX, SUFFIX};
use crate::replica::archive::{ArchiveError, ArchivePage, Replay, ReplayGoal, Replayed, StateStamp};
use crate::replica::snapshot::file::About;
use crate::types::{LogIndex, Revision};

/// Why an archive does not have the state that was asked for.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum PointError {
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
    /// Even the oldest backup is beyond the goal.
    #[error("{} begins later, with revision {revision} at {}", place.display(), utc(*unix_ms))]
    BeginsLater { place: PathBuf, revision: Revision, unix_ms: u64 },
    /// Entries before the goal are missing. The state at `revision` can be restored.
    #[error(
        "the archive has a gap: entries {first} to {last} are missing before {}. --to-revision {revision} restores what precedes it",
        later.display()
    )]
    Gap { first: LogIndex, last: LogIndex, later: PathBuf, revision: Revision },
    /// The log ends before the goal.
    #[error("the archive ends at revision {revision}, before {goal}")]
    EndsEarlier { revision: Revision, goal: Revision },
}

impl PointError {
    /// 2 if the caller has to be more specific, otherwise 1.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        if matches!(self, Self::SeveralClusters { .. }) { 2 } else { 1 }
    }
}

fn single_object_hint(place: &Path) -> &'static str {
    if place.to_string_lossy().contains("://") {
        "; the URL of a single object must end in .snapshot"
    } else {
        ""
    }
}

/// Why a replay that has succeeded may have stopped before its goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortfall {
    /// One entry took the store past this revision, so no state has it.
    Skipped(Revision),
    /// The archive ends at this Unix time, in milliseconds: the cluster was idle, or the archiver did not run.
    EndsAt(u64),
}

/// Whether the backup `base` is too new for a replay to `goal`.
#[must_use]
pub fn is_beyond(base: &About, goal: ReplayGoal) -> bool {
    match goal {
        ReplayGoal::Revision(revision) => base.revision > revision,
        ReplayGoal::Time(unix_ms) => base.taken_unix_ms > unix_ms,
        _ => false,
    }
}

/// Checks that a replay which has run out of objects is at `goal`. `objects` are all those in the folder `log`, sorted.
///
/// # Errors
/// [`PointError::Gap`], [`PointError::EndsEarlier`].
pub fn conclude(
    replay: Replay,
    goal: ReplayGoal,
    log: &Path,
    objects: &[LogObject],
) -> Result<(Replayed, Option<Shortfall>), PointError> {
    let (index, revision) = replay.reached();
    let is_there = replay.is_done() || matches!(goal, ReplayGoal::Revision(goal) if revision >= goal);
    let replayed = replay.finish();
    let shortfall = match (objects.iter().find(|object| object.last > index), goal) {
        (_, ReplayGoal::Revision(goal)) if is_there && replayed.cut.view.revision() != goal => {
            Some(Shortfall::Skipped(goal))
        }
        _ if is_there => None,
        (Some(later), _) => {
            let (first, last) = (index.next(), later.first.prev());
            return Err(PointError::Gap { first, last, later: log.join(later.name()), revision });
        }
        (None, ReplayGoal::Revision(goal)) => return Err(PointError::EndsEarlier { revision, goal }),
        (None, ReplayGoal::Time(goal)) if goal / 1_000 > replayed.unix_ms / 1_000 + 1 => {
            Some(Shortfall::EndsAt(replayed.unix_ms))
        }
        _ => None,
    };
    Ok((replayed, shortfall))
}

/// Returns the last stamp in the pages of a log object.
///
/// # Errors
/// A page is damaged, or a later version wrote it.
pub fn last_stamp(mut pages: Bytes) -> Result<Option<StateStamp>, ArchiveError> {
    let mut last = None;
    while !pages.is_empty() {
        last = ArchivePage::decode(&mut pages)?.stamps.last().copied().or(last);
    }
    Ok(last)
}
