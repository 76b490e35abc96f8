//! Applies archived entries to a backup up to a revision or a time.

use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use kuberaft_core::kv::access::AccessChange;
use kuberaft_core::kv::follow::FollowChange;
use kuberaft_core::kv::{Row, StateRecord, Store, Submission, Work};
use kuberaft_core::wall_time::{WallTime, time_of, with_time};
use kuberaft_raft::{ApplyInput, Committed, Entry, Payload};
use kuberaft_types::{ClusterId, LogIndex, Revision};

use super::{ArchiveError, ArchivePage, StateStamp};
use crate::parts::snapshot::file::{FileError, SnapshotReader};
use crate::parts::snapshot::{Cut, PendingLoads};
use crate::parts::{Apply, ApplyError, BatchOutput, SharedStore};
use crate::storage::state::{Scratch, StagingArea};
use crate::storage::{Checkpoint, StorageError};

/// Where a replay stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplayGoal {
    /// After the last entry.
    End,
    /// At the last state whose revision is not above this one.
    Revision(Revision),
    /// At the last state that is known to have been applied by this Unix time, in milliseconds.
    Time(u64),
}

/// The state at which a replay has stopped.
#[non_exhaustive]
pub struct Replayed {
    /// The state and its position.
    pub cut: Cut,
    /// The time of the last stamp, or of the backup, that is not after this state.
    pub unix_ms: u64,
}

/// A replay in progress.
pub struct Replay {
    cluster_id: ClusterId,
    apply: Apply,
    goal: ReplayGoal,
    /// The time of the last stamp that was passed.
    unix_ms: u64,
    /// For a time, the result so far. For a revision, the result once the replay has gone beyond it.
    kept: Option<Replayed>,
    is_done: bool,
    trace: Option<KeyTrace>,
    scratch: Scratch,
}

struct InMemory(Scratch, Store);

impl StagingArea for InMemory {
    fn disk_bytes_max(_: u64) -> u64 {
        0
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        for record in records {
            self.0.load(&mut self.1, record.clone());
        }
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        Ok(())
    }
}

impl Replay {
    /// Loads a backup, which must not be beyond `goal`.
    ///
    /// # Errors
    /// The backup cannot be read, or is damaged.
    pub fn begin(backup: &mut dyn Read, goal: ReplayGoal) -> Result<Self, FileError> {
        Self::begin_with(backup, goal, None)
    }

    /// As [`Self::begin`], with the large values in files in `scratch`.
    ///
    /// # Errors
    /// The backup is damaged or unreadable, or `scratch` cannot be written.
    pub fn begin_with(
        backup: &mut dyn Read,
        goal: ReplayGoal,
        scratch: Option<&Path>,
    ) -> Result<Self, FileError> {
        let mut reader = SnapshotReader::open(backup)?;
        let (cluster_id, unix_ms) = (reader.about().cluster_id, reader.about().taken_unix_ms);
        let (scratch, store) = Scratch::with_store(scratch, reader.about().revision);
        let loaded = reader.restore(InMemory(scratch, store))?;
        let InMemory(scratch, store) = loaded.staging;
        let covered = Checkpoint {
            applied: loaded.snapshot.position,
            time: loaded.snapshot.time,
            revision: loaded.revision,
            configuration: loaded.snapshot.configuration,
            configuration_index: loaded.snapshot.configuration_index,
            installed: false,
        };
        let apply = Apply::new(SharedStore::new(store), PendingLoads::default(), &covered);
        let kept = matches!(goal, ReplayGoal::Time(_)).then(|| Replayed { cut: apply.cut(), unix_ms });
        Ok(Self { cluster_id, apply, goal, unix_ms, kept, is_done: false, trace: None, scratch })
    }

    /// Returns the last entry that was applied, and the revision after it.
    #[must_use]
    pub fn reached(&self) -> (LogIndex, Revision) {
        (self.apply.applied(), self.apply.store().revision())
    }

    /// Whether no further entry can change the result.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Returns the state at the goal, or the last one before it that the objects have given.
    #[must_use]
    pub fn finish(self) -> Replayed {
        self.kept.unwrap_or_else(|| Replayed { cut: self.apply.cut(), unix_ms: self.unix_ms })
    }

    fn pass(&mut self, stamp: StateStamp) -> Result<(), ArchiveError> {
        let (digest, revision) = (self.apply.store().digest(), self.reached().1);
        if digest.differs(stamp.digest) || revision != stamp.revision {
            return Err(ArchiveError::Diverged(stamp.index));
        }
        self.unix_ms = stamp.unix_ms;
        match self.goal {
            ReplayGoal::Time(goal) if stamp.unix_ms <= goal => {
                self.kept = Some(Replayed { cut: self.apply.cut(), unix_ms: stamp.unix_ms });
            }
            // A replay to a revision continues to the next stamp, which verifies it.
            ReplayGoal::Time(_) | ReplayGoal::Revision(_) => self.is_done = self.kept.is_some(),
            ReplayGoal::End => {}
        }
        Ok(())
    }

    fn apply_all(&mut self, entries: Vec<Entry>) -> Result<(), ArchiveError> {
        let (ReplayGoal::Revision(goal), None) = (self.goal, &self.kept) else {
            let changes = apply_batch(&mut self.apply, &mut self.scratch, entries)?;
            if let Some(trace) = &mut self.trace {
                trace.take(changes);
            }
            return Ok(());
        };
        let (store, covered) = (self.apply.store().fork(), self.apply.checkpoint());
        apply_batch(&mut self.apply, &mut self.scratch, entries.clone())?;
        if self.reached().1 > goal {
            // The goal is within this batch, so a fork repeats it entry by entry.
            let mut fork = Apply::new(SharedStore::new(store), PendingLoads::default(), &covered);
            for entry in entries {
                self.kept = Some(Replayed { cut: fork.cut(), unix_ms: self.unix_ms });
                if let Some(part) = mirrored_through(&entry, goal) {
                    apply_batch(&mut fork, &mut self.scratch, vec![part])?;
                    self.kept = Some(Replayed { cut: fork.cut(), unix_ms: self.unix_ms });
                    break;
                }
                apply_batch(&mut fork, &mut self.scratch, vec![entry])?;
                if fork.store().revision() > goal {
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Returns the first part of an entry with which a follower has copied `goal` and later revisions at once.
fn mirrored_through(entry: &Entry, goal: Revision) -> Option<Entry> {
    let Payload::Command(data) = &entry.payload else { return None };
    let mut submission = Submission::decode(data).ok()?;
    let Work::Access(AccessChange::Follow(change)) = &mut submission.work else { return None };
    let FollowChange::Mirror(revisions) = &mut **change else { return None };
    let last = revisions.iter().position(|mirrored| mirrored.revision == goal)?;
    if revisions.drain(last + 1..).count() == 0 {
        return None;
    }
    let part = submission.encode();
    let payload = Payload::Command(time_of(data).map_or_else(|| part.clone(), |time| with_time(time, &part)));
    Some(Entry { payload, ..entry.clone() })
}

impl Replay {
    /// Applies one page. Entries that are applied already are skipped.
    ///
    /// # Errors
    /// The page cannot be used, and neither can this replay.
    pub fn take_page(&mut self, page: ArchivePage) -> Result<(), ArchiveError> {
        if self.is_done {
            return Ok(());
        }
        let ArchivePage { cluster_id, level, first, entries, stamps } = page;
        let next = self.apply.applied().next();
        if cluster_id != self.cluster_id {
            return Err(ArchiveError::Foreign(cluster_id));
        } else if !kuberaft_core::bulletin::is_supported(level) {
            return Err(ArchiveError::Level(level));
        } else if first > next {
            return Err(ArchiveError::Gap(next, first.prev()));
        }
        let mut entries = entries.into_iter().filter(|entry| entry.index >= next).peekable();
        for stamp in stamps.into_iter().filter(|stamp| stamp.index >= next) {
            self.apply_all(
                std::iter::from_fn(|| entries.next_if(|entry| entry.index <= stamp.index)).collect(),
            )?;
            self.pass(stamp)?;
            if self.is_done {
                return Ok(());
            }
        }
        self.apply_all(entries.collect())
    }

    /// Returns the state after the last entry that was applied.
    pub fn state(&self) -> Replayed {
        Replayed { cut: self.apply.cut(), unix_ms: self.unix_ms }
    }

    /// Collects the changes of a key: those that the state still has, and all that follow. Only for [`ReplayGoal::End`].
    pub fn trace(&mut self, key: Bytes) {
        self.trace
            .insert(KeyTrace { key, time: None, rows: Vec::new() })
            .take(self.apply.view().state_records());
    }

    /// Returns those changes, and when each was made.
    pub fn take_trace(&mut self) -> Vec<(Row, Option<WallTime>)> {
        self.trace.take().map_or_default(|trace| trace.rows)
    }
}

struct KeyTrace {
    key: Bytes,
    /// Of the last mark.
    time: Option<WallTime>,
    rows: Vec<(Row, Option<WallTime>)>,
}

impl KeyTrace {
    fn take(&mut self, records: impl IntoIterator<Item = StateRecord>) {
        for record in records {
            match record {
                StateRecord::Time(mark) => self.time = Some(mark.clock.wall),
                StateRecord::Row(row) if row.key() == self.key => self.rows.push((row, self.time)),
                _ => {}
            }
        }
    }
}

/// Returns the changes.
fn apply_batch(
    apply: &mut Apply,
    scratch: &mut Scratch,
    entries: Vec<Entry>,
) -> Result<Vec<StateRecord>, ArchiveError> {
    let entries = entries.into_iter().map(|entry| Committed { entry, proposal: None }).collect();
    let mut out = BatchOutput::default();
    let applied = apply.apply_batch(vec![ApplyInput::Entries(entries)], &mut out);
    for change in &out.changes {
        scratch.keep(change);
    }
    applied.map(|()| out.changes).map_err(|error| match error {
        ApplyError::Unappliable(entry) => ArchiveError::Unappliable(entry),
        // As an error of the archive, it would make a restore go around a sound object.
        ApplyError::Load(error) => panic!("a scratch file has failed: {error}"),
    })
}
