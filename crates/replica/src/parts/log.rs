//! The log's part: appends, flushes, acknowledges; installs snapshots, drops what nobody needs.

use std::sync::Arc;

use kuberaft_raft::{AppendEntries, Entry, Event, HardState, LogInput, Message, Snapshot};
use kuberaft_types::{IoId, LogIndex, NodeId, StagedId};
use parking_lot::Mutex;

use super::disk_policy::{DiskVerdict, LogExtent};
use super::log_hold::LogHold;
use super::log_repair::LogRepair;
use super::shared_store::read_store;
use super::snapshot::Shelf;
use crate::storage::files::Files;
use crate::storage::state::CheckpointStore;
use crate::storage::wal::{FlushStats, Wal};
use crate::storage::{Checkpoint, StorageError};

/// Bytes of closed segments that are kept for followers that return, unless a setting says otherwise.
pub const TRAILING_BYTES: u64 = 64 << 20;

/// The write-ahead log's part. It shares the state store with the part that writes checkpoints.
pub struct ReplicaLog<F: Files, S: CheckpointStore> {
    pub(super) wal: Wal<F>,
    pub(super) repair: LogRepair,
    state: Arc<Mutex<S>>,
    shelf: Shelf<S::Staging>,
    /// Bytes of closed segments that are kept although the core does not need them.
    retained_bytes: u64,
    /// Those beyond which the core keeps entries only for followers that are in touch.
    trailing_bytes: u64,
    is_short_of_space: bool,
    hold: LogHold,
    /// The core needs no entry up to here, but some of them are retained.
    unneeded: Option<LogIndex>,
}

/// What the log part did.
#[derive(Debug, Default)]
pub struct LogOutput {
    /// Promises that depend on what is durable now.
    pub sends: Vec<(NodeId, Message)>,
    /// For the core.
    pub events: Vec<Event>,
    /// The flush, if there was one.
    pub flush: Option<FlushStats>,
}

/// Entries of a log, for those who look at it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPage {
    /// The first entry that the log holds.
    pub first: LogIndex,
    /// In order; durable.
    pub entries: Vec<Entry>,
}

/// Bytes that a [`LogPage`] holds at most, unless its first entry is larger.
const PAGE_BYTES: usize = 1 << 20;

/// What waits for the next flush, or for what comes after it.
#[derive(Default)]
struct PendingFlush {
    io: Option<IoId>,
    loads: Vec<LoadRequest>,
    compact: Option<LogIndex>,
}

struct LoadRequest {
    peer: NodeId,
    from: LogIndex,
    through: LogIndex,
    bytes_max: usize,
}

impl<F: Files, S: CheckpointStore> ReplicaLog<F, S> {
    /// The part that writes to `wal`, and makes what is on `shelf` the state.
    #[must_use]
    pub fn new(wal: Wal<F>, state: Arc<Mutex<S>>, shelf: Shelf<S::Staging>) -> Self {
        Self {
            wal,
            state,
            shelf,
            retained_bytes: 0,
            trailing_bytes: TRAILING_BYTES,
            is_short_of_space: false,
            hold: LogHold::default(),
            unneeded: None,
            repair: LogRepair::default(),
        }
    }

    /// Keeps at least this many bytes of the log, so that an archiver can catch up after an interruption.
    pub fn retain(&mut self, bytes: u64) {
        self.retained_bytes = bytes;
    }

    /// What is kept for archivers in addition to that. A change takes effect with the next compaction, or [`Self::drop_unneeded`].
    pub fn hold(&mut self) -> &mut LogHold {
        &mut self.hold
    }

    /// Drops what the core has released, unless it is retained or held. Call it between two batches, about once a second.
    ///
    /// # Errors
    /// As [`Wal::compact_deferred`].
    pub fn drop_unneeded(&mut self) -> Result<(), StorageError> {
        let Some(through) = self.unneeded else { return Ok(()) };
        let wal = &self.wal;
        let retained = if self.is_short_of_space { 0 } else { self.retained_bytes };
        let surplus = if retained == 0 { through } else { through.min(wal.before_newest(retained)) };
        let dropped = self.hold.may_drop_through(wal.first_index(), surplus, |kept| wal.span(kept..=surplus));
        self.unneeded = (dropped < through).then_some(through);
        self.wal.compact_deferred(dropped)
    }

    /// Takes how much the disk can spare of what is retained and held.
    pub fn heed_disk(&mut self, verdict: &DiskVerdict) {
        self.set_short_of_space(verdict.drops_retained_log);
        self.hold.room_bytes = verdict.archive_room_bytes;
    }

    /// While space is short, nothing is retained.
    pub fn set_short_of_space(&mut self, is_short: bool) {
        self.is_short_of_space = is_short;
    }

    /// The log itself. Whoever runs this part also runs [`Wal::take_preparation`] and [`Wal::take_removal`].
    pub fn wal(&mut self) -> &mut Wal<F> {
        &mut self.wal
    }

    /// At most `entries_max` entries from `from` on, or from the first one.
    ///
    /// # Errors
    /// As [`Wal::read`].
    pub fn page(&self, from: LogIndex, entries_max: usize) -> Result<LogPage, StorageError> {
        let first = self.wal.first_index();
        let from = from.max(first);
        let through = LogIndex(from.0.saturating_add(entries_max as u64).saturating_sub(1));
        let entries = self.wal.read(from, through, PAGE_BYTES)?;
        Ok(LogPage { first, entries })
    }

    /// Takes everything that waits: one write and one flush for all of it, then what rested on it. Only the install of
    /// a snapshot has a flush of its own before it.
    ///
    /// # Errors
    /// The log or the state could not be written, flushed or read. Nothing was acknowledged that is not durable; nothing
    /// more may be: the process must stop.
    pub fn handle(&mut self, inputs: Vec<LogInput>, out: &mut LogOutput) -> Result<(), StorageError> {
        let result = self.take(inputs, out);
        if result.is_err() {
            out.sends.clear();
        }
        result
    }

    fn take(&mut self, inputs: Vec<LogInput>, out: &mut LogOutput) -> Result<(), StorageError> {
        let mut waiting = PendingFlush::default();
        for input in inputs {
            match input {
                LogInput::Append(append) => {
                    // The core sends no entries when it waits for the commit index itself to be durable.
                    if append.entries.is_empty() {
                        self.wal.require_record();
                    }
                    self.wal.append(&append);
                    waiting.io = Some(append.io);
                }
                LogInput::Acknowledge { to, promise, .. } => out.sends.push((to, promise.into())),
                LogInput::Load { peer, from, through, bytes_max } => {
                    waiting.loads.push(LoadRequest { peer, from, through, bytes_max });
                }
                LogInput::Install { io, snapshot, staged, hard_state, keep_log } => {
                    self.settle(&mut waiting, out)?;
                    self.install(io, &snapshot, staged, hard_state, keep_log)?;
                    out.events.push(Event::Appended { io });
                }
                LogInput::Compact { through } => waiting.compact = waiting.compact.max(Some(through)),
            }
        }
        self.settle(&mut waiting, out)
    }

    /// Flushes, reads what was asked for, and drops last: what is to be read may be what is dropped.
    fn settle(&mut self, waiting: &mut PendingFlush, out: &mut LogOutput) -> Result<(), StorageError> {
        let PendingFlush { io, loads, compact } = std::mem::take(waiting);
        if let Some(io) = io {
            out.flush = Some(self.wal.flush()?);
            out.events.push(Event::Appended { io });
        }
        for LoadRequest { peer, from, through, bytes_max } in loads {
            let entries = match self.wal.read(from, through, bytes_max) {
                // The follower gets a snapshot once the damage is dropped.
                Err(error @ (StorageError::Damaged(_) | StorageError::Disk { .. }))
                    if self.repair.is_enabled =>
                {
                    self.note_failure(&error);
                    Vec::new()
                }
                read => read?,
            };
            out.events.push(Event::Loaded { peer, entries });
        }
        let Some(through) = compact.or_else(|| self.unneeded.filter(|_| self.is_short_of_space)) else {
            return Ok(());
        };
        self.repair.released = self.repair.released.max(through);
        self.unneeded = Some(through);
        self.drop_unneeded()
    }

    /// First the state, by one durable record, then the log: a crash in between leaves a state that is ahead of its
    /// log, which the next start puts right.
    fn install(
        &mut self,
        io: IoId,
        snapshot: &Snapshot,
        staged: StagedId,
        hard_state: HardState,
        keep_log: bool,
    ) -> Result<(), StorageError> {
        let (staging, revision) = self.shelf.take_staging(staged).unwrap_or_else(|| {
            panic!("snapshot {} is to be installed, but is not staged", snapshot.position)
        });
        let checkpoint = Checkpoint {
            applied: snapshot.position,
            time: snapshot.time,
            revision,
            configuration: Arc::clone(&snapshot.configuration),
            configuration_index: snapshot.configuration_index,
            installed: true,
        };
        self.state.lock().install(staging, checkpoint)?;
        let (state, position) = (Arc::clone(&self.state), snapshot.position);
        let load = move || {
            let state = state.lock();
            assert_eq!(state.checkpoint().applied, position, "the state changed before apply loaded it");
            read_store(&*state)
        };
        self.shelf.set_installed(staged, Box::new(load));
        self.repair.released = self.repair.released.max(snapshot.position.index);
        if !keep_log {
            return self.wal.reset(snapshot.position, hard_state);
        }
        self.wal.append(&AppendEntries {
            io,
            truncate_from: None,
            hard_state,
            commit_index: snapshot.position.index,
            entries: Vec::new(),
        });
        self.wal.flush()?;
        self.wal.compact_deferred(snapshot.position.index)
    }

    /// Sets how many bytes of closed segments the trailing log may take.
    pub fn set_trailing_bytes(&mut self, bytes: u64) {
        self.trailing_bytes = bytes;
    }

    /// Returns which entries lie beyond those bytes, and which in closed segments.
    #[must_use]
    pub fn extent(&self) -> LogExtent {
        let closed_through = self.wal.before_active();
        let surplus_through = if self.trailing_bytes == 0 {
            closed_through
        } else {
            self.wal.before_newest(self.trailing_bytes)
        };
        LogExtent { surplus_through, closed_through }
    }

    /// Returns by how many bytes the log grows at a time.
    #[must_use]
    pub fn segment_bytes(&self) -> u64 {
        self.wal.segment_bytes().into()
    }
}
