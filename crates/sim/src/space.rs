//! The free space of the machines' disks. This module only measures it; production's `DiskPolicy` judges it.

use std::collections::BTreeSet;
use std::path::Path;

use kuberaft_core::supervisor::RoomMeasure;
use kuberaft_raft::internal::Advice;
use kuberaft_replica::parts::{Circumstances, DiskMeasurement, DiskVerdict};
use kuberaft_replica::storage::closed_segment_bytes;
use kuberaft_replica::storage::state::CheckpointStore;

use crate::cluster::{Cluster, DIRECTORY};
use crate::node::{Completion, Machine};
use crate::snapshots::RESERVE_BYTES;

/// What deleting a state frees on a disk without a size, unless other files have taken its reserve.
const STATE_BYTES: u64 = 1 << 20;

impl Machine {
    /// Does what the driver's watch over free space does, apart from telling the core.
    fn look_at_disk(&mut self) -> Option<DiskVerdict> {
        let process = self.process.as_mut().filter(|process| process.runs)?;
        if self.state.free_bytes().is_some() {
            // A small volume keeps no closed segment as trailing log.
            process.log.set_trailing_bytes(0);
        }
        let state = process.state.lock();
        let verdict = process.disk_policy.judge(DiskMeasurement {
            free_bytes: self.free_bytes,
            log_volume: None,
            segment_bytes: process.log.segment_bytes(),
            rewrite_bytes: state.rewrite_room_bytes(process.checkpointer.live_bytes()),
            // The moment for which a disk is crowded is over before anything measures it.
            is_checkpoint_refused: process.checkpointer.lacks_room() && !state.was_crowded,
            recovery: process.supervised.as_ref().and_then(|supervised| supervised.recovery),
        });
        process.log.heed_disk(&verdict);
        Some(verdict)
    }

    /// Returns whether the disk is low as `docs/disk.md` defines it: below the reserve, and then until a quarter more is free.
    pub(super) fn is_low(&self) -> bool {
        let was_low = self.process.as_ref().is_some_and(|process| process.disk_policy.is_low());
        self.free_bytes < if was_low { RESERVE_BYTES + RESERVE_BYTES / 4 } else { RESERVE_BYTES }
    }

    pub(super) fn measure_room(&self) -> RoomMeasure {
        let state_bytes = match self.state.free_bytes() {
            Some(_) => self.state.stored_bytes(),
            None if self.state.is_discarded() || self.free_bytes < RESERVE_BYTES => 0,
            None => STATE_BYTES,
        };
        // On a disk without a size, the log takes no room.
        let log_bytes = self
            .state
            .free_bytes()
            .and_then(|_| closed_segment_bytes(&self.files, Path::new(DIRECTORY)).ok());
        RoomMeasure {
            free_bytes: self.free_bytes,
            reserve_bytes: RESERVE_BYTES,
            state_bytes,
            log_bytes: log_bytes.unwrap_or(0),
            set_aside: Vec::new(),
        }
    }
}

impl Cluster {
    /// So much room is left on a node's disk.
    pub fn set_free_bytes(&mut self, node: usize, free_bytes: u64) {
        self.machines[node].free_bytes = free_bytes;
        self.machines[node].state.set_full(free_bytes == 0);
        self.with_disk(node, |disk| disk.set_full(free_bytes == 0));
        self.tell_space(node);
    }

    /// Brings the free space of a volume that has a size up to date.
    pub(super) fn measure_volume(&mut self, node: usize) {
        if let Some(free_bytes) = self.machines[node].state.free_bytes() {
            self.machines[node].free_bytes = free_bytes;
            self.tell_space(node);
        }
    }

    /// Tells each core how its disk stands, and what its supervisor advises.
    pub(super) fn tell_rooms(&mut self) {
        let verdicts: Vec<_> = self.machines.iter_mut().map(Machine::look_at_disk).collect();
        // Without a supervisor, the truth stands in for the bulletins, and every snapshot is taken to fit.
        let low = self.machines.iter().filter(|machine| machine.is_low());
        let low_peers: BTreeSet<_> = low.map(|machine| machine.id).collect();
        let unsupervised = Advice { snapshot_fits: low_peers.clone(), low_peers, ..Advice::default() };
        // Only every other member, since one of an earlier release does not report its watchers.
        let reporting = self.machines.iter().step_by(2).filter(|_| self.setup.watchers > 0);
        let watched: BTreeSet<_> = reporting.map(|machine| machine.id).collect();
        for (node, verdict) in verdicts.into_iter().enumerate() {
            let machine = &mut self.machines[node];
            let Some((verdict, process)) = verdict.zip(machine.process.as_mut()) else { continue };
            let damaged_through = process.repairs.as_ref().map(|repairs| repairs.log.damaged_through);
            let advice = process.supervised.as_ref().map_or(&unsupervised, |supervised| &supervised.advice);
            let known = Circumstances {
                room: verdict.room,
                log: process.log.extent(),
                damaged_through: damaged_through.unwrap_or_default(),
                advice: advice.clone(),
                watched: watched.clone(),
            };
            process.dispatcher.set_circumstances(machine.clock.local(self.now), known);
            if let Some(event) = verdict.event() {
                process.done(Completion::Event(event));
                self.wake(node);
            }
        }
    }

    /// As [`Cluster::tell_rooms`], and gives the node whose disk has changed a turn.
    pub(super) fn tell_space(&mut self, node: usize) {
        self.tell_rooms();
        self.wake(node);
    }
}
