//! What a supervisor measures of a replica, and does to it.

use std::ops::Index;
use std::sync::Arc;

use kuberaft_core::health::{Stage, StageTimer};
use kuberaft_core::kv::{Repairs, verify_values};
use kuberaft_core::supervisor::{KnownDamage, Ration, ReplicaFacts, SnapshotIntake, StorageFacts};
use kuberaft_raft::internal::{Advice, Succession};
use kuberaft_replica::parts::expected_disk_bytes;
use kuberaft_replica::storage::state::SledStagingArea;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::checkpoint::CheckpointReport;
use super::core_inputs::CoreInputs;
use super::log_thread::LogReport;
use super::observe::CoreReport;
use super::repair_thread::FoundDamage;
use super::{Handle, ReplicaStatus, clock};
use crate::time_slice::in_background;

/// The handle's ends of its links to a replica's threads. No thread has this struct: each is given the ends that it uses, and only the
/// module that defines a report can write it. Reading one waits for no thread.
#[derive(Default)]
pub(super) struct ReplicaLinks {
    pub(super) inputs: Arc<CoreInputs>,
    /// To the watch over free space, and to the receiver of snapshots.
    pub(super) ration: Arc<Mutex<Ration>>,

    /// The core, the timer of leases and requests all write it.
    pub(super) renewals: kuberaft_core::kv::Renewals,

    pub(super) core: Arc<CoreReport>,
    pub(super) log: Arc<LogReport>,
    pub(super) checkpoints: Arc<CheckpointReport>,
    /// From the receiver of snapshots.
    pub(super) intake: Arc<Mutex<SnapshotIntake>>,
    /// From the caretaker.
    pub(super) damage: Arc<Mutex<FoundDamage>>,
    pub(super) timers: StageTimers,
    /// Something has happened that cannot wait for the supervisor's next round.
    pub(super) attention: Arc<Notify>,
}

pub(super) struct StageTimers([Arc<StageTimer>; Stage::COUNT]);

impl Default for StageTimers {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Arc::new(StageTimer::new(clock::now))))
    }
}

impl Index<Stage> for StageTimers {
    type Output = Arc<StageTimer>;

    fn index(&self, stage: Stage) -> &Arc<StageTimer> {
        &self.0[stage as usize]
    }
}

/// Returns a status as the supervisor's rules take it.
#[must_use]
pub fn replica_facts(status: &ReplicaStatus) -> ReplicaFacts {
    let ReplicaStatus {
        node_id, term, leader, configuration_index, has_quorum, is_heard, is_space_low, ..
    } = *status;
    ReplicaFacts {
        id: node_id,
        term,
        leader,
        last: status.last_log_index,
        commit: status.commit_index,
        applied: status.applied_index,
        terms: status.log_terms.clone(),
        configuration: status.configuration.clone(),
        configuration_index,
        followers: status.peers.clone(),
        has_quorum,
        is_heard,
        is_space_low,
    }
}

/// A replica, as its supervisor sees it.
#[derive(Clone, Copy)]
pub struct SupervisedReplica<'a>(pub &'a Handle);

impl<'a> SupervisedReplica<'a> {
    /// Returns what a replica on a disk knows of its repairs.
    #[must_use]
    pub fn repairs(self) -> Option<&'a Repairs> {
        self.0.value_cache().map(|cache| &cache.repairs)
    }

    /// Returns how the latest leader came to lead.
    #[must_use]
    pub fn succession(self) -> Option<Succession> {
        self.0.succession()
    }

    /// Returns what is not repaired yet.
    #[must_use]
    pub fn damage(self) -> KnownDamage {
        let found = self.0.links().damage.lock().clone();
        KnownDamage {
            in_log: found.in_log,
            in_state: found.in_sled,
            in_values: self.0.damaged_values() > 0,
            state_differs: self.0.links().core.state_differs(),
        }
    }

    /// Takes what the threads have recorded since the last call.
    #[must_use]
    pub fn take_storage_facts(self) -> StorageFacts {
        let (links, repairs) = (self.0.links(), self.repairs());
        let found = links.damage.lock().clone();
        StorageFacts {
            stages: links.timers.0.each_ref().map(|timer| timer.take_sample()),
            repaired: repairs.map_or_default(Repairs::take_done),
            logged_bytes: links.log.logged_bytes(),
            first_entry: links.core.first_entry(),
            checkpointed: links.core.checkpointed(),
            intake: links.intake.lock().clone(),
            damage: self.damage(),
            hold: repairs.and_then(Repairs::hold),
            failed_disk: repairs.and_then(Repairs::failed_disk).or(found.failed_disk),
            stand_in: found.stand_in,
            failed_state: found.failed_state,
        }
    }

    /// Completes once the leader, the members or the disk's standing have changed since the last call.
    pub async fn needs_attention(self) {
        self.0.links().attention.notified().await;
    }

    /// Passes advice on to the core.
    pub fn advise(self, advice: Advice) {
        self.0.links().inputs.set_advice(advice);
    }

    /// Passes a ration on to the storage.
    pub fn ration(self, ration: Ration) {
        *self.0.links().ration.lock() = ration;
    }

    /// Returns the disk space with which another member could take this state, and go on accepting writes. It takes the store's lock.
    #[must_use]
    pub fn copy_bytes(self) -> Option<u64> {
        let store = self.0.store()?;
        let bytes = store.stored_bytes().0;
        // Value files take their content once, and sled up to 2.5 times, plus two segments.
        let taken = bytes / 16 * 17 + store.resident_bytes() / 2 * 3 + (8 << 20);
        let held = self.0.links().checkpoints.rewrite_bytes();
        Some((taken + held).max(expected_disk_bytes::<SledStagingArea>(bytes)))
    }

    /// Reads all values from the disk, and repairs them. Returns whether they are whole. It blocks, until the replica stops at most.
    #[must_use]
    pub fn verify(self) -> bool {
        let (view, revision) = (self.0.store().map(|store| store.view()), self.0.revision());
        view.is_some_and(|view| in_background(|| verify_values(&view, &|| revision.has_changed().is_err())))
    }
}
