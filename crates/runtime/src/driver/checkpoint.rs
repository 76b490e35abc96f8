//! The checkpoint's thread, and the queue of what apply changed. [`Checkpointer`] decides what is written when.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, TrySendError, bounded};
use kuberaft_core::health::StageTimer;
use kuberaft_core::kv::StoredBytes;
use kuberaft_platform::metrics::{IntGauge, Metrics};
use kuberaft_raft::Event;
use kuberaft_replica::parts::{BatchChanges, Checkpointer};
use kuberaft_replica::storage::files::Files;
use kuberaft_replica::storage::state::CheckpointStore;
use kuberaft_types::Instant;
use parking_lot::Mutex;

use super::clock::now;
use super::messages::Completion;
use super::repair_thread::Caretaker;
use super::shutdown::ReplicaFailure;
use super::snapshots::SnapshotInbox;
use crate::time_slice;

/// The thread is woken before its time once so many batches wait, or so many bytes came; it takes this many at once at
/// most.
const WAKE_BATCHES: usize = 256;
const WAKE_BYTES: usize = Checkpointer::DUE_BYTES;
const TAKEN_MAX: usize = 1024;
/// Bytes that may wait in the queue; one batch always fits. Apply waits while there are more, which the core sees as
/// entries that are committed and not applied.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// A checkpointer without room may take nothing more, and its full queue would then keep this thread busy.
const NO_ROOM_PAUSE: Duration = Duration::from_millis(20);

/// One store's part in the gauge of all that is stored.
pub(super) struct SizeGauge<'a> {
    gauge: &'a IntGauge,
    bytes: i64,
}

impl<'a> SizeGauge<'a> {
    pub(super) fn new(gauge: &'a IntGauge) -> Self {
        Self { gauge, bytes: 0 }
    }

    pub(super) fn set(&mut self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.gauge.add(bytes - self.bytes);
        self.bytes = bytes;
    }
}

/// The queue of changes from apply to the checkpoint's thread, for so many batches. That thread sleeps between
/// checkpoints: waking it for each batch would cost every write a switch of threads on every node.
pub(super) fn queue(batches: usize) -> (ChangesIn, ChangesOut) {
    let (changes_in, changes) = bounded(batches);
    let (wake, woken) = bounded(1);
    let (room_in, room) = bounded(1);
    let waiting = Arc::<AtomicUsize>::default();
    (
        ChangesIn { changes: changes_in, wake, room, waiting: Arc::clone(&waiting), bytes: 0 },
        ChangesOut { changes, woken, room: room_in, waiting },
    )
}

/// Apply's end of the queue.
pub(super) struct ChangesIn {
    changes: Sender<BatchChanges>,
    wake: Sender<()>,
    /// Told after some were taken.
    room: Receiver<()>,
    /// Bytes in the queue.
    waiting: Arc<AtomicUsize>,
    /// What was sent since the thread was last woken.
    bytes: usize,
}

impl ChangesIn {
    /// Waits for room. False once the checkpoint's thread has ended.
    #[must_use]
    pub(super) fn send(&mut self, change: BatchChanges) -> bool {
        let bytes = change.size_bytes();
        // Apply waits only while so much is queued that the checkpoint's thread does not sleep.
        while self.waiting.load(Ordering::Relaxed) >= WAKE_BYTES
            && self.waiting.load(Ordering::Relaxed) + bytes > QUEUE_BYTES_MAX
        {
            self.wake();
            if self.room.recv().is_err() {
                return false;
            }
        }
        self.waiting.fetch_add(bytes, Ordering::Relaxed);
        self.bytes += bytes;
        let is_urgent = change.is_urgent();
        match self.changes.try_send(change) {
            Ok(()) => {}
            Err(TrySendError::Full(change)) => {
                self.wake();
                if self.changes.send(change).is_err() {
                    return false;
                }
            }
            Err(TrySendError::Disconnected(_)) => return false,
        }
        if is_urgent || self.bytes >= WAKE_BYTES || self.changes.len() >= WAKE_BATCHES {
            self.wake();
        }
        true
    }

    /// Returns whether a light batch would be taken at once.
    pub(super) fn has_room(&self) -> bool {
        !self.changes.is_full() && self.waiting.load(Ordering::Relaxed) <= QUEUE_BYTES_MAX / 2
    }

    fn wake(&mut self) {
        self.bytes = 0;
        // If it was woken already, that is enough.
        let _ = self.wake.try_send(());
    }

    /// Batches that wait.
    pub(super) fn len(&self) -> usize {
        self.changes.len()
    }
}

/// The checkpoint's end of the queue.
pub(super) struct ChangesOut {
    changes: Receiver<BatchChanges>,
    woken: Receiver<()>,
    room: Sender<()>,
    waiting: Arc<AtomicUsize>,
}

impl ChangesOut {
    /// Waits until `deadline`, or until much has come. True once nothing more will come.
    fn wait(&self, deadline: Instant) -> bool {
        // The signal may have come while the checkpointer could take nothing. Apply sends no other while it waits for room.
        let has_many = self.changes.is_full() || self.changes.len() >= WAKE_BATCHES;
        if has_many || self.waiting.load(Ordering::Relaxed) >= WAKE_BYTES {
            return false;
        }
        matches!(self.woken.recv_timeout(deadline.since(now())), Err(RecvTimeoutError::Disconnected))
    }

    /// What waits now, at most so much that new batches cannot keep the caller from its other work.
    fn take(&self) -> impl Iterator<Item = BatchChanges> {
        self.changes.try_iter().take(TAKEN_MAX).inspect(|change| {
            self.waiting.fetch_sub(change.size_bytes(), Ordering::Relaxed);
            // If that is known already, it is enough.
            let _ = self.room.try_send(());
        })
    }

    fn len(&self) -> usize {
        self.changes.len()
    }
}

/// The state store, shared with the log's thread, which installs snapshots. Whoever holds it keeps the other waiting:
/// it is held for one checkpoint or for one piece of a rewrite.
pub(super) type SharedState<S> = Arc<Mutex<S>>;

/// What checkpoints need of the disk.
#[derive(Default)]
pub(super) struct CheckpointReport {
    rewrite_bytes: AtomicU64,
    lacks_room: AtomicBool,
}

impl CheckpointReport {
    /// Returns what a rewrite would need beyond the reserve.
    pub(super) fn rewrite_bytes(&self) -> u64 {
        self.rewrite_bytes.load(Ordering::Relaxed)
    }

    /// Returns whether a checkpoint waits for room.
    pub(super) fn lacks_room(&self) -> bool {
        self.lacks_room.load(Ordering::Relaxed)
    }

    /// Returns the report on a state that has just been opened.
    pub(super) fn of(state: &impl CheckpointStore, live_bytes: StoredBytes) -> Self {
        Self { rewrite_bytes: state.rewrite_room_bytes(live_bytes).into(), lacks_room: false.into() }
    }
}

/// Where the outcome of a checkpoint goes.
pub(super) struct CheckpointOutlets {
    pub(super) done: Sender<Completion>,
    pub(super) report: Arc<CheckpointReport>,
    pub(super) timer: Arc<StageTimer>,
}

/// The thread's whole life.
pub(super) fn run_supervised<F: Files, S: CheckpointStore>(
    checkpointer: Checkpointer,
    changes: &ChangesOut,
    outlets: &CheckpointOutlets,
    snapshots: &SnapshotInbox<S>,
    care: &Caretaker<F, S>,
) -> Result<(), ReplicaFailure> {
    let goes_on = |lacks_room: bool| {
        snapshots.expire();
        outlets.report.lacks_room.store(lacks_room, Ordering::Relaxed);
        // Apply may be waiting for this thread, and the log has all that is left.
        !lacks_room || care.waits(NO_ROOM_PAUSE)
    };
    run(checkpointer, &care.state, changes, outlets, goes_on, &care.metrics)
        .inspect_err(|failure| care.outlast(failure, &outlets.timer))
}

/// Runs until apply drops the queue; then writes what is left. `goes_on` is told after each round whether a checkpoint lacks room.
fn run<S: CheckpointStore>(
    mut checkpointer: Checkpointer,
    state: &SharedState<S>,
    changes: &ChangesOut,
    CheckpointOutlets { done, report, timer }: &CheckpointOutlets,
    goes_on: impl Fn(bool) -> bool,
    metrics: &Metrics,
) -> Result<(), ReplicaFailure> {
    time_slice::lengthen();
    let covered = state.lock().checkpoint().applied.index;
    metrics.raft_snapshot_index.set(i64::try_from(covered.0).unwrap_or(i64::MAX));
    let mut size = SizeGauge::new(&metrics.storage_bytes);
    size.set(state.lock().size_bytes()?);
    let waiting = metrics.queue_length.with_label_values(&["checkpoint"]);
    loop {
        waiting.set(i64::try_from(changes.len()).unwrap_or(i64::MAX));
        let is_last = changes.wait(checkpointer.next_at()) && changes.len() == 0;
        let written = {
            let state = &mut *state.lock();
            let (started, before) = (std::time::Instant::now(), state.checkpoint().applied);
            let work = || {
                if is_last {
                    checkpointer.write(state)
                } else {
                    checkpointer.work_on(now(), changes.take(), state)
                }
            };
            let written =
                timer.time(work, |written| matches!(written, Ok(Some(position)) if *position != before))?;
            checkpointer.note_finished(now());
            let index = state.checkpoint().applied.index;
            metrics.raft_snapshot_index.set(i64::try_from(index.0).unwrap_or(i64::MAX));
            // The tick of an idle node commits nothing.
            if written.is_some_and(|position| position != before) {
                metrics.etcd_disk_backend_commit_duration_seconds.observe(started.elapsed().as_secs_f64());
            }
            if written.is_some() {
                size.set(state.size_bytes()?);
                report
                    .rewrite_bytes
                    .store(state.rewrite_room_bytes(checkpointer.live_bytes()), Ordering::Relaxed);
            }
            written
        };
        if let Some(position) = written {
            // Fails only if the core has stopped, which needs no log any more.
            let _ = done.send(Completion::Event(Event::SnapshotTaken { position }));
        }
        if is_last || !goes_on(checkpointer.lacks_room()) {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests;
