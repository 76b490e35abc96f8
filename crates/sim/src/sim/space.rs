//! The free space of the machines' disks, as production's budget reads it.

use std::collections::BTreeSet;

use kuberaft_core::internal::{DiskClaims, RoomMeasure, RoomReading};

use super::cluster::Cluster;
use super::node::{Completion, Machine};
use super::snapshots::RESERVE_BYTES;
use crate::raft::Event;
use crate::raft::internal::{Advice, DiskFacts};
use crate::replica::internal::{Circumstances, log_surplus, segment_bytes, set_circumstances};

/// What deleting a state frees on a disk without a size, unless other files have taken its reserve.
const STATE_BYTES: u64 = 1 << 20;

impl Machine {
    fn read_room(&mut self) -> Option<RoomReading> {
        let process = self.process.as_mut().filter(|process| process.runs)?;
        let recovery = process.supervised.as_ref().and_then(|supervised| supervised.recovery);
        let claims =
            DiskClaims { recovery, segment_bytes: segment_bytes(&process.log), ..DiskClaims::default() };
        Some(process.budget.read(self.free_bytes, claims))
    }

    pub(super) fn measure_room(&self) -> RoomMeasure {
        let state_bytes = match self.state.free_bytes() {
            Some(_) => self.state.stored_bytes(),
            None if self.state.is_discarded() || self.free_bytes < RESERVE_BYTES => 0,
            None => STATE_BYTES,
        };
        RoomMeasure {
            free_bytes: self.free_bytes,
            reserve_bytes: RESERVE_BYTES,
            state_bytes,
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
        // Without a supervisor, the truth stands in for the bulletins, and every snapshot is taken to fit.
        let low = self.machines.iter().filter(|machine| machine.free_bytes < RESERVE_BYTES);
        let low_peers: BTreeSet<_> = low.map(|machine| machine.id).collect();
        let unsupervised = Advice { snapshot_fits: low_peers.clone(), low_peers, ..Advice::default() };
        // Only every other member, since one of an earlier release does not report its watchers.
        let reporting = self.machines.iter().step_by(2).filter(|_| self.setup.watchers > 0);
        let watched: BTreeSet<_> = reporting.map(|machine| machine.id).collect();
        for machine in &mut self.machines {
            let Some((reading, process)) = machine.read_room().zip(machine.process.as_mut()) else {
                continue;
            };
            let mut disk = DiskFacts {
                reserve: reading.reserve,
                spare_bytes: reading.spare_bytes,
                damaged_through: process
                    .repairs
                    .as_ref()
                    .map(|repairs| repairs.log.damaged_through)
                    .unwrap_or_default(),
                ..DiskFacts::default()
            };
            if machine.state.free_bytes().is_some() {
                // A small volume keeps no closed segment as trailing log.
                let (_, closed) = log_surplus(&process.log);
                (disk.is_short, disk.surplus_through, disk.closed_through) =
                    (reading.is_short, closed, closed);
            }
            let advice =
                process.supervised.as_ref().map_or(&unsupervised, |supervised| &supervised.advice).clone();
            let known = Circumstances { disk, advice, watched: watched.clone() };
            set_circumstances(&mut process.dispatcher, machine.clock.local(self.now), known);
        }
    }

    /// Tells a node's process of its disk's room.
    pub(super) fn tell_space(&mut self, node: usize) {
        self.tell_rooms();
        if let Some(reading) = self.machines[node].read_room() {
            let event =
                if reading.usable_bytes < RESERVE_BYTES { Event::SpaceLow } else { Event::SpaceFreed };
            self.process(node).done(Completion::Event(event));
        }
        self.wake(node);
    }
}
