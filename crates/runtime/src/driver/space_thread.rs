//! The thread that watches free space.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use kuberaft_core::supervisor::Ration;
use kuberaft_platform::metrics::{IntGauge, Metrics};
use kuberaft_raft::Event;
use kuberaft_replica::parts::{DiskMeasurement, DiskPolicy, DiskVerdict};
use kuberaft_replica::storage::StorageError;
use kuberaft_replica::storage::space::{SpaceChange, Volume};
use parking_lot::Mutex;

use super::checkpoint::CheckpointReport;
use super::core_inputs::CoreInputs;
use super::messages::Completion;

/// Time between two ticks of an idle replica.
const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// Asks the file system for the bytes that are free to the data directory.
pub type FreeBytes = Arc<dyn Fn() -> Result<u64, StorageError> + Send + Sync>;

/// Those that have a claim on the free space.
#[derive(Default)]
pub(super) struct Claimants {
    pub(super) log_directory: PathBuf,
    pub(super) segment_bytes: u64,
    pub(super) checkpoints: Arc<CheckpointReport>,
    pub(super) ration: Arc<Mutex<Ration>>,
}

/// Watches free space.
pub(super) struct FreeSpaceWatch {
    policy: DiskPolicy,
    free_bytes: FreeBytes,
    claimants: Claimants,
    core: Arc<CoreInputs>,
    /// For the log's thread.
    pub(super) verdict: Arc<Mutex<Option<DiskVerdict>>>,
    free_gauge: IntGauge,
    held_gauge: IntGauge,
    next_look: Duration,
    /// The last look failed, and that was logged.
    is_blind: bool,
}

impl FreeSpaceWatch {
    pub(super) fn new(
        reserve_bytes: u64,
        free_bytes: FreeBytes,
        claimants: Claimants,
        core: Arc<CoreInputs>,
        metrics: &Metrics,
    ) -> Self {
        Self {
            policy: DiskPolicy::new(reserve_bytes),
            free_bytes,
            claimants,
            core,
            verdict: Arc::default(),
            free_gauge: metrics.storage_free_bytes.clone(),
            held_gauge: metrics.storage_held_bytes.clone(),
            next_look: TICK_INTERVAL,
            is_blind: false,
        }
    }

    /// What the core must be told, if anything.
    fn look(&mut self) -> Option<Event> {
        let free_bytes = match (self.free_bytes)() {
            Ok(free_bytes) => free_bytes,
            Err(error) => {
                if !std::mem::replace(&mut self.is_blind, true) {
                    tracing::warn!(%error, "cannot read the free disk space; assuming that it has not changed");
                }
                return None;
            }
        };
        self.is_blind = false;
        let verdict = self.policy.judge(DiskMeasurement {
            free_bytes,
            log_volume: Volume::of(&self.claimants.log_directory),
            segment_bytes: self.claimants.segment_bytes,
            rewrite_bytes: self.claimants.checkpoints.rewrite_bytes(),
            is_checkpoint_refused: self.claimants.checkpoints.lacks_room(),
            recovery: self.claimants.ration.lock().recovery,
        });
        self.next_look = verdict.next_look;
        self.free_gauge.set(i64::try_from(free_bytes).unwrap_or(i64::MAX));
        self.held_gauge.set(i64::try_from(verdict.held_bytes).unwrap_or(i64::MAX));
        *self.verdict.lock() = Some(verdict);
        self.core.set_room(verdict.room);
        match verdict.change? {
            SpaceChange::Low => tracing::warn!(
                free_bytes,
                held_bytes = verdict.held_bytes,
                "disk space is below the reserve: new entries are rejected, unless they delete or compact"
            ),
            SpaceChange::Freed => tracing::info!(free_bytes, "there is disk space again"),
        }
        verdict.event()
    }

    /// Runs until the other side of `stop` is gone, or the core has ended.
    pub(super) fn run(mut self, stop: &Receiver<()>, done: &Sender<Completion>) {
        let mut ticked_at = Instant::now();
        loop {
            if ticked_at.elapsed() >= TICK_INTERVAL {
                ticked_at = Instant::now();
                self.core.request_upkeep();
            }
            let is_heard = self.look().is_none_or(|event| done.send(Completion::Event(event)).is_ok());
            if !is_heard || stop.recv_timeout(self.next_look) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use crossbeam_channel::{bounded, unbounded};

    use super::*;

    #[test]
    fn the_core_is_told_of_changes_only() {
        let (done_in, done) = unbounded();
        let found = Mutex::new(VecDeque::from([Some(99), None, Some(124), Some(10), Some(125), Some(500)]));
        let free_bytes = Arc::new(move || found.lock().pop_front().flatten().ok_or(StorageError::Poisoned));
        let metrics = Metrics::new();
        let mut watch = FreeSpaceWatch::new(100, free_bytes, Claimants::default(), Arc::default(), &metrics);
        let told: Vec<_> = (0..5).filter_map(|_| watch.look()).collect();
        assert!(matches!(told[..], [Event::SpaceLow, Event::SpaceFreed]), "{told:?}");
        let (_, stopped) = bounded(0);
        watch.run(&stopped, &done_in);
        assert!(done.try_recv().is_err(), "500 free bytes are no change");
        assert_eq!(metrics.storage_free_bytes.get(), 500);
    }

    #[test]
    fn the_thread_ends_with_the_core() {
        let (_lives, stop) = bounded(0);
        let watch =
            FreeSpaceWatch::new(1, Arc::new(|| Ok(0)), Claimants::default(), Arc::default(), &Metrics::new());
        let (done, _) = bounded(1);
        watch.run(&stop, &done);
    }
}
