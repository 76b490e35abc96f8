//! The thread that sees repairs through: it retries values, notices lost files, and has damaged ones written anew.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError};
use kuberaft_core::health::{RepairKind, StageTimer};
use kuberaft_core::kv::{GIVE_UP_DISK_AFTER, ValueCache, ValueError, View};
use kuberaft_core::supervisor::DiskFault;
use kuberaft_platform::metrics::Metrics;
use kuberaft_replica::parts::{ReplicaLog, SharedStore};
use kuberaft_replica::storage::files::Files;
use kuberaft_replica::storage::state::{CheckpointStore, SledStore, with_sled};
use kuberaft_replica::storage::{SegmentCheck, StorageError};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::clock;
use super::core_inputs::CoreInputs;
use super::log_thread::LogReport;
use super::shutdown::ReplicaFailure;

pub(super) const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// Rounds between two checks that all files are there.
const PRESENCE_ROUNDS: u64 = 5;
/// Rounds between two attempts to rewrite, at most. Each one walks the whole state.
const REWRITE_ROUNDS_MAX: u64 = 16;

/// What the scrub and the repair thread know.
#[derive(Clone, Default)]
pub(super) struct FoundDamage {
    pub(super) in_log: bool,
    pub(super) in_sled: bool,
    pub(super) value_files: usize,
    pub(super) stand_in: Option<u64>,
    /// Files that were written anew cannot be scrubbed either.
    pub(super) failed_disk: Option<ValueError>,
    /// From the checkpoint's thread.
    pub(super) failed_state: Option<DiskFault>,
}

/// What the threads share that find and repair damage.
pub(super) struct Caretaker<F, S> {
    pub(super) state: Arc<Mutex<S>>,
    pub(super) store: SharedStore,
    pub(super) cache: Arc<ValueCache>,
    pub(super) damage: Arc<Mutex<FoundDamage>>,
    /// Wakes the supervisor.
    pub(super) attention: Arc<Notify>,
    pub(super) log: Arc<LogReport>,
    pub(super) metrics: Metrics,
    pub(super) scrub_interval: Duration,
    /// Disconnected once the replica stops.
    pub(super) stop: Receiver<()>,
    /// From the log's thread, and to it.
    pub(super) segments: Mutex<Arc<[SegmentCheck<F>]>>,
    pub(super) log_failures: Mutex<Vec<StorageError>>,
}

impl<F: Files, S: CheckpointStore> Caretaker<F, S> {
    /// Returns false if the replica stops first.
    pub(super) fn waits(&self, time: Duration) -> bool {
        self.stop.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }

    pub(super) fn view(&self) -> Option<View> {
        self.store.read().map(|store| store.view())
    }

    /// Whoever takes away the whole directory of a running node means it to start empty.
    pub(super) fn has_directory(&self) -> bool {
        with_sled(&self.state, |sled| sled.directory()).is_none_or(|data| data.exists())
    }

    /// Leaves it to the supervisor whether a failed checkpoint ends the replica. Until then, it is like one that hangs: apply stops once
    /// its queue is full, and the log goes on.
    pub(super) fn outlast(&self, failure: &ReplicaFailure, timer: &StageTimer) {
        let ReplicaFailure::Storage(error) = failure else { return };
        let Some(fault) = error.disk_fault().filter(|_| self.cache.repairs.is_enabled()) else { return };
        tracing::error!("checkpoints have stopped: {error}");
        self.damage.lock().failed_state = Some(fault);
        self.attention.notify_one();
        let _ = timer.time(|| self.stop.recv(), |_| false);
    }

    /// The log's share of a round, on its own thread.
    pub(super) fn tend_log(&self, log: &mut ReplicaLog<F, S>, core: &CoreInputs) -> Result<(), StorageError> {
        for failure in std::mem::take(&mut *self.log_failures.lock()) {
            log.note_failure(&failure);
        }
        let condition = log.tend()?;
        *self.segments.lock() = log.wal().segment_checks().into();
        self.metrics.storage_damaged_segments.set(i64::try_from(condition.damaged).unwrap_or(i64::MAX));
        self.damage.lock().in_log = condition.damaged > 0;
        if condition.damaged + condition.dropped > 0 {
            core.set_damaged_through(condition.damaged_through);
        }
        if condition.dropped > 0 {
            self.cache.repairs.count(RepairKind::Log, condition.dropped);
        }
        Ok(())
    }

    /// Shows the damage that the store knows of to findings, metrics and peers, and returns it.
    pub(super) fn publish_damage(&self) -> (bool, usize) {
        // Under the state's lock, so that an older result cannot overwrite a newer one.
        let publish = |sled: &mut SledStore| {
            let damage = sled.damage();
            let mut found = self.damage.lock();
            (found.in_sled, found.value_files) = damage;
            found.stand_in = sled.stand_in_number();
            damage
        };
        with_sled(&self.state, publish).unwrap_or_default()
    }

    pub(super) fn keep_repairing(&self) -> Result<(), ReplicaFailure> {
        let (mut round, mut damaged_rounds) = (0_u64, 0_u64);
        let mut retry_at = Instant::now();
        while self.waits(ROUND_INTERVAL) {
            round += 1;
            if !self.has_directory() {
                continue;
            }
            if round.is_multiple_of(PRESENCE_ROUNDS) && !self.scrub_interval.is_zero() {
                self.check_presence();
            }
            let began = Instant::now();
            if began >= retry_at {
                self.cache.repairs.tend(clock::now(), || self.view());
                // Values that are lost for good must not keep all members busy.
                retry_at = Instant::now() + (began.elapsed() * 10).min(GIVE_UP_DISK_AFTER / 3);
            }
            let damage = self.publish_damage();
            damaged_rounds = if damage == (false, 0) { 0 } else { damaged_rounds + 1 };
            if damaged_rounds % REWRITE_ROUNDS_MAX == 1 && self.cache.repairs.is_enabled() {
                with_sled(&self.state, SledStore::repair).transpose()?;
            }
        }
        Ok(())
    }

    /// An open file takes writes after it has lost its name, so nothing else would notice before the next scrub.
    fn check_presence(&self) {
        let segments = Arc::clone(&self.segments.lock());
        let lost = segments.iter().filter_map(|segment| segment.run(None).err());
        let lost: Vec<_> = lost.filter(|error| matches!(error, StorageError::Damaged(_))).collect();
        self.log_failures.lock().extend(lost);
        with_sled(&self.state, SledStore::check_presence);
        for file in with_sled(&self.state, |sled| sled.value_checks()).unwrap_or_default() {
            // Errors of the disk are left to reads and to the scrub.
            let _ = file.run(None);
        }
    }
}
