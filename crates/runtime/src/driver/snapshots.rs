//! Snapshots that come in: taken by whichever thread the transport calls on, handed to the core when they are whole.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crossbeam_channel::Sender;
use kuberaft_core::supervisor::{Ration, SnapshotIntake};
use kuberaft_platform::metrics::Metrics;
use kuberaft_replica::parts::snapshot::{Chunk, Cut, Header, Receive, Receiving, Shelf, SnapshotRefused};
use kuberaft_replica::storage::StorageError;
use kuberaft_replica::storage::state::CheckpointStore;
use kuberaft_types::internal::Backoff;
use kuberaft_types::{NodeId, StagedId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::ReplicaStatus;
use super::clock::now;
use super::messages::Completion;
use super::shutdown::{ReplicaFailure, Reporter};
use super::space_thread::FreeBytes;

/// For so long, a whole snapshot waits here until the supervisor has recorded it. To resume, its sender would read all values again.
const GATE_PATIENCE: Duration = Duration::from_secs(3);

/// Hands a snapshot to the transport, from apply's thread. Its end must be told to [`Inbox::snapshot_sent`], once.
///
/// [`Inbox::snapshot_sent`]: super::Inbox::snapshot_sent
pub type SendSnapshot = Arc<dyn Fn(Cut) + std::marker::Send + Sync>;

const STOPPING: SnapshotRefused = SnapshotRefused::NotNow("this node is stopping");

/// What the transport passes snapshots to.
///
/// Only the replica's threads own the stored state, so its files are closed once they have ended. The transport lives as long as any
/// clone of the service, and would hold sled's lock against this process when it sets the data aside or opens it again.
pub(super) struct SnapshotPort<S: CheckpointStore>(pub(super) Weak<SnapshotInbox<S>>);

impl<S: CheckpointStore> Receive for SnapshotPort<S> {
    fn offer(&self, from: NodeId, header: Header) -> Result<Option<u64>, SnapshotRefused> {
        self.0.upgrade().ok_or(STOPPING)?.offer(from, header)
    }

    fn chunk(&self, from: NodeId, id: u64, chunk: &Chunk) -> Result<bool, SnapshotRefused> {
        self.0.upgrade().ok_or(STOPPING)?.chunk(from, id, chunk)
    }
}

/// Stages the snapshots. The checkpoint's thread owns it.
pub(super) struct SnapshotInbox<S: CheckpointStore> {
    pub(super) receiving: Mutex<Receiving<S::Staging>>,
    pub(super) state: Arc<Mutex<S>>,
    pub(super) status: Arc<RwLock<ReplicaStatus>>,
    pub(super) done: Sender<Completion>,
    pub(super) failures: Reporter,
    pub(super) free_bytes: FreeBytes,
    /// From the supervisor, and to it.
    pub(super) ration: Arc<Mutex<Ration>>,
    pub(super) intake: Arc<Mutex<SnapshotIntake>>,
    pub(super) attention: Arc<Notify>,
    pub(super) metrics: Metrics,
}

impl<S: CheckpointStore> SnapshotInbox<S> {
    /// Discards a snapshot whose sender has gone for good. To be called now and then.
    pub(super) fn expire(&self) {
        // Locked: something of it comes right now.
        if let Some(mut receiving) = self.receiving.try_lock() {
            receiving.expire(now());
            *self.intake.lock() = receiving.intake();
        }
    }

    /// Runs `work` under the supervisor's gate, and lets the supervisor see the outcome.
    fn receive<T>(
        &self,
        work: impl FnOnce(&mut Receiving<S::Staging>) -> Result<T, SnapshotRefused>,
    ) -> Result<T, SnapshotRefused> {
        let mut receiving = self.receiving.lock();
        receiving.set_gate(self.ration.lock().gate);
        let result = work(&mut receiving);
        *self.intake.lock() = receiving.intake();
        result.map_err(|refused| self.refused(refused))
    }

    fn free_bytes(&self) -> u64 {
        // The watch over free space says so if it cannot be read.
        let Ok(free_bytes) = (self.free_bytes)() else { return u64::MAX };
        self.metrics.storage_free_bytes.set(i64::try_from(free_bytes).unwrap_or(i64::MAX));
        free_bytes
    }

    fn refused(&self, refused: SnapshotRefused) -> SnapshotRefused {
        match refused {
            SnapshotRefused::Failed(error) => {
                // Only what was staged is lost, so a member that repairs itself leaves the rest to its supervisor.
                let repairs = self.state.lock().value_cache().is_some_and(|cache| cache.repairs.is_enabled());
                if !(repairs && matches!(error, StorageError::Disk { .. })) {
                    self.failures.report(ReplicaFailure::Storage(error));
                }
                return SnapshotRefused::NotNow("this node's disk failed");
            }
            SnapshotRefused::NoRoom(_) => self.metrics.raft_snapshots_refused_total.inc(),
            _ => {}
        }
        refused
    }
}

impl<S: CheckpointStore> Receive for SnapshotInbox<S> {
    fn offer(&self, from: NodeId, header: Header) -> Result<Option<u64>, SnapshotRefused> {
        let term = self.status.read().term;
        let free_bytes = self.free_bytes();
        let stage = || self.state.lock().stage();
        let replaced_bytes = Some(self.state.lock())
            .filter(|state| !state.is_stand_in())
            .map(|state| state.size_bytes().unwrap_or(0));
        self.receive(|receiving| {
            receiving.set_replaced_bytes(replaced_bytes);
            receiving.offer(now(), term, free_bytes, from, header, stage)
        })
    }

    fn chunk(&self, from: NodeId, id: u64, chunk: &Chunk) -> Result<bool, SnapshotRefused> {
        let free_bytes = self.free_bytes();
        let mut pauses = Backoff::LOCAL.within(GATE_PATIENCE);
        let received = loop {
            let taken = self.receive(|receiving| receiving.chunk(now(), free_bytes, from, id, chunk));
            let is_gated = matches!(taken, Err(SnapshotRefused::NotNow(_))) && self.intake.lock().is_whole;
            let Some(pause) = pauses.next().filter(|_| is_gated) else { break taken? };
            self.attention.notify_one();
            std::thread::sleep(pause);
        };
        let bytes = self.metrics.raft_snapshot_bytes_total.with_label_values(&["received"]);
        bytes.inc_by(chunk.records.len() as u64);
        let Some(received) = received else { return Ok(false) };
        self.metrics.raft_snapshots_received_total.inc();
        if self.done.send(Completion::Event(received)).is_err() {
            return Err(STOPPING);
        }
        Ok(true)
    }
}

/// Discards a snapshot that the core does not want.
pub(super) fn dropper<G: std::marker::Send + 'static>(
    shelf: Shelf<G>,
) -> Box<dyn Fn(StagedId) + std::marker::Send> {
    Box::new(move |staged| {
        let shelf = shelf.clone();
        // Its files take a while to remove, and the core does not wait. It is rare.
        let remove = move || shelf.remove(staged);
        if let Err(error) = std::thread::Builder::new().name("drop-snapshot".into()).spawn(remove) {
            tracing::error!(%error, "cannot start a thread to discard a snapshot; it stays on disk");
        }
    })
}

#[cfg(test)]
mod tests;
