//! The ways in which a machine stays slow or stalled, and how each holds up the events of its process.

use std::time::Duration;

use kuberaft_core::health::Stage;
use kuberaft_types::Instant;
use kuberaft_types::internal::Random;

use crate::agenda::SimEvent;
use crate::cluster::Cluster;

/// Apply waits for a stalled checkpoint once so many batches are queued. Few, so that a light load gets there.
const QUEUED_BATCHES_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Illness {
    SlowDisk {
        flush_ms: u64,
    },
    /// The process is frozen for nine tenths of each period.
    SlowCpu {
        period_ms: u64,
    },
    /// In each direction.
    SlowNetwork {
        delay_ms: u64,
    },
    PacketLoss {
        of_thousand: u32,
    },
    /// Each checkpoint takes so long.
    SlowCheckpoints {
        takes_ms: u64,
    },
    StalledLog,
    StalledCheckpoint,
    /// Apply hangs in a read of values.
    StalledReads,
}

impl Illness {
    pub(crate) fn draw(random: &mut Random) -> Self {
        match random.below(7) {
            0 => Self::StalledLog,
            1 => Self::StalledCheckpoint,
            2 => Self::StalledReads,
            3 => Self::PacketLoss { of_thousand: random.pick(&[200, 250]) },
            _ => Self::draw_slowness(random),
        }
    }

    /// Draws one that is steady, so that members who share it are equally slow.
    pub(crate) fn draw_slowness(random: &mut Random) -> Self {
        match random.below(3) {
            0 => Self::SlowDisk { flush_ms: random.between(100, 500) },
            1 => Self::SlowCpu { period_ms: random.between(100, 300) },
            _ => Self::SlowNetwork { delay_ms: random.between(60, 120) },
        }
    }

    pub(crate) fn is_stall(self) -> bool {
        matches!(self, Self::StalledLog | Self::StalledCheckpoint | Self::StalledReads)
    }
}

/// One machine's illness.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Affliction {
    pub(crate) illness: Illness,
    /// It comes from the load of leading. Only for the disk and the CPU.
    pub(crate) only_as_leader: bool,
    pub(crate) until: Instant,
}

impl Cluster {
    /// Makes a machine ill. Its links stay bad until they are mended.
    pub(crate) fn afflict(&mut self, node: usize, affliction: Affliction) {
        self.tell(|| format!("n{} falls ill: {affliction:?}", node + 1));
        self.health.afflictions.insert(node, affliction);
        for (from, to) in (0..self.machines.len()).flat_map(|other| [(node, other), (other, node)]) {
            match affliction.illness {
                Illness::SlowNetwork { delay_ms } => self.network.set_slow(from, to, delay_ms * 1000),
                Illness::PacketLoss { of_thousand } => self.network.set_packet_loss(from, to, of_thousand),
                _ => {}
            }
        }
    }

    /// Returns what a node suffers from at the moment, and until when.
    pub(crate) fn illness(&self, node: usize) -> Option<(Illness, Instant)> {
        let Affliction { illness, only_as_leader, until } = *self.health.afflictions.get(&node)?;
        let leads = self.machines[node].process.as_ref()?.leads;
        (self.now < until && (leads || !only_as_leader)).then_some((illness, until))
    }

    /// Delays the flush of the job that a node's log is about to take.
    pub(crate) fn hold_up_flush(&mut self, node: usize) {
        let until = match self.illness(node) {
            Some((Illness::SlowDisk { flush_ms }, _)) => self.now.after(Duration::from_millis(flush_ms)),
            Some((Illness::StalledLog, until)) => until,
            _ => return,
        };
        let process = self.process(node);
        if process.log_job.is_none() && !process.log_queue.is_empty() {
            self.with_disk(node, |disk| disk.stall(until));
        }
    }

    /// Returns until when a node's illness holds up an event of its process. A stage that hangs is timed from now on.
    pub(crate) fn hold_up(&mut self, node: usize, event: &SimEvent) -> Option<Instant> {
        // A checkpoint that has failed is like one that hangs for as long as the process lives.
        let failed = self.supervised(node).filter(|supervised| supervised.failed_state.is_some());
        let failed =
            failed.filter(|_| matches!(event, SimEvent::Checkpoint { .. } | SimEvent::ApplyDone { .. }));
        let failed = failed.map(|_| (Illness::StalledCheckpoint, self.now.after(Duration::from_hours(1))));
        let (illness, until) = failed.or_else(|| self.illness(node))?;
        let is_queue_full = self.process(node).changes.len() >= QUEUED_BATCHES_MAX;
        let stages: &[Stage] = match (illness, event) {
            (Illness::SlowCpu { period_ms }, _) => {
                let period = period_ms * 1000;
                // Machines are not throttled in step.
                let phase = (self.now.0 + node as u64 * 37_000) % period;
                return Some(Instant(self.now.0 + (period / 10 * 9).saturating_sub(phase)));
            }
            (Illness::StalledCheckpoint, SimEvent::ApplyDone { .. }) if is_queue_full => &[Stage::Apply],
            (Illness::StalledCheckpoint, SimEvent::Checkpoint { .. }) => &[Stage::Checkpoint],
            (Illness::StalledReads, SimEvent::ApplyDone { .. }) => &[Stage::Reads, Stage::Apply],
            _ => return None,
        };
        for stage in stages {
            self.time_stage(node, *stage, until);
        }
        Some(until)
    }
}
