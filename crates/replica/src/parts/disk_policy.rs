//! What a measurement of the disk means for the core. A node and the simulator only measure, and pass the verdict on.
//!
//! ```text
//! DiskMeasurement ──▶ DiskPolicy ──▶ SpaceLow, SpaceFreed ───────────────▶ core
//!                                └─▶ DiskRoom ──┐
//! the log ─────────────────────────▶ LogExtent ─┴─▶ DiskFacts ───────────▶ core
//! ```
//!
//! The log reports its extent by itself, so that compaction does not wait for the next measurement.

use std::time::Duration;

use kuberaft_core::supervisor::{DiskBudget, DiskClaims, Recovery};
use kuberaft_raft::Event;
use kuberaft_raft::internal::{DiskFacts, ReserveLeft};
use kuberaft_types::LogIndex;

use crate::storage::space::{Space, SpaceChange, Volume};

/// The log for archivers leaves so many reserves free. By default, that is more than the alert on a low disk asks for.
const ARCHIVE_FLOOR_RESERVES: u64 = 3;
/// On a volume that is more than half full, that log may take one part in so many of the free space. The alert on a filling disk
/// looks at such volumes, and extrapolates an hour to six: a smaller step cannot make it fire.
const ARCHIVE_SHARE: u64 = 10;

/// The free space, and all that has a claim on it. It has no default, so that no caller can leave a claim out.
#[derive(Clone, Copy, Debug)]
pub struct DiskMeasurement {
    /// As the file system reports it.
    pub free_bytes: u64,
    /// The one that holds the log, which may not be that of the state.
    pub log_volume: Option<Volume>,
    /// The log grows and shrinks by so much at a time.
    pub segment_bytes: u64,
    /// What a rewrite of the state would need beyond the reserve.
    pub rewrite_bytes: u64,
    /// The latest checkpoint found no room.
    pub is_checkpoint_refused: bool,
    /// From the supervisor's ration.
    pub recovery: Option<Recovery>,
}

/// What follows from one [`DiskMeasurement`].
#[derive(Clone, Copy, Debug)]
pub struct DiskVerdict {
    /// For the core's [`Circumstances`](super::Circumstances).
    pub room: DiskRoom,
    /// Set if the disk has become low with this measurement, or is low no longer.
    pub change: Option<SpaceChange>,
    /// For [`ReplicaLog::set_short_of_space`](super::ReplicaLog::set_short_of_space).
    pub drops_retained_log: bool,
    /// For [`LogHold::room_bytes`](super::LogHold::room_bytes).
    pub archive_room_bytes: u64,
    /// The free space that new entries must leave, on top of the reserve.
    pub held_bytes: u64,
    /// When to measure again at the latest.
    pub next_look: Duration,
}

impl DiskVerdict {
    /// Returns the event that tells the core of the change.
    #[must_use]
    pub fn event(&self) -> Option<Event> {
        self.change.map(|change| match change {
            SpaceChange::Low => Event::SpaceLow,
            SpaceChange::Freed => Event::SpaceFreed,
        })
    }
}

/// The part of [`DiskFacts`] that depends on free space. Only a [`DiskPolicy`] sets it.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskRoom {
    reserve: ReserveLeft,
    spare_bytes: u64,
    is_short: bool,
}

/// The part of [`DiskFacts`] that depends on the log's segments. Only [`log_extent`](super::log_extent) sets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogExtent {
    pub(super) surplus_through: LogIndex,
    pub(super) closed_through: LogIndex,
}

/// The policy of one disk, for one life of a replica. It reads no clock and does no I/O.
#[derive(Clone, Copy, Debug)]
pub struct DiskPolicy {
    budget: DiskBudget,
    space: Space,
    reserve_bytes: u64,
}

impl DiskPolicy {
    /// Begins with a disk that is not low, as a new core does.
    #[must_use]
    pub fn new(reserve_bytes: u64) -> Self {
        Self { budget: DiskBudget::new(reserve_bytes), space: Space::new(reserve_bytes), reserve_bytes }
    }

    /// Judges the next measurement. Each change is returned only once, so the core must get every [`DiskVerdict::event`].
    #[must_use]
    pub fn judge(&mut self, measured: DiskMeasurement) -> DiskVerdict {
        let DiskMeasurement {
            free_bytes,
            log_volume,
            segment_bytes,
            rewrite_bytes,
            is_checkpoint_refused,
            recovery,
        } = measured;
        let claims = DiskClaims { rewrite_bytes, recovery, segment_bytes, is_refused: is_checkpoint_refused };
        let reading = self.budget.read(free_bytes, claims);
        // The snapshot may need the room, and its installation drops those entries anyway.
        let awaits_snapshot = matches!(recovery, Some(Recovery::Snapshot { .. }));
        let volume = log_volume.unwrap_or(Volume { size_bytes: u64::MAX, free_bytes });
        let floor_bytes = self.reserve_bytes.saturating_mul(ARCHIVE_FLOOR_RESERVES);
        let archive_room_bytes =
            if awaits_snapshot || reading.usable_bytes.min(volume.free_bytes) < floor_bytes {
                0
            } else if volume.free_bytes < volume.size_bytes / 2 {
                volume.free_bytes / ARCHIVE_SHARE
            } else {
                u64::MAX
            };
        DiskVerdict {
            room: DiskRoom {
                reserve: reading.reserve,
                spare_bytes: reading.spare_bytes,
                is_short: reading.is_short,
            },
            change: self.space.observe(reading.usable_bytes),
            // What is retained goes well before the node would have to refuse writes.
            drops_retained_log: reading.is_short || awaits_snapshot,
            archive_room_bytes,
            held_bytes: reading.held_bytes,
            next_look: reading.next_look,
        }
    }

    /// Returns whether the disk counts as low after the latest measurement.
    #[must_use]
    pub fn is_low(&self) -> bool {
        self.space.is_low()
    }
}

pub(super) fn disk_facts(room: DiskRoom, log: LogExtent, damaged_through: LogIndex) -> DiskFacts {
    let DiskRoom { reserve, spare_bytes, is_short } = room;
    let LogExtent { surplus_through, closed_through } = log;
    let frees_space = super::room::frees_space;
    DiskFacts {
        reserve,
        spare_bytes,
        is_short,
        surplus_through,
        closed_through,
        damaged_through,
        frees_space,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free(free_bytes: u64) -> DiskMeasurement {
        DiskMeasurement {
            free_bytes,
            log_volume: Some(Volume { size_bytes: 10_000, free_bytes }),
            segment_bytes: 10,
            rewrite_bytes: 0,
            is_checkpoint_refused: false,
            recovery: None,
        }
    }

    #[test]
    fn a_low_disk_stays_low_until_a_quarter_more_than_the_reserve_is_free() {
        let mut policy = DiskPolicy::new(100);
        let changes = [100, 99, 124, 125, 100].map(|bytes| policy.judge(free(bytes)).change);
        assert_eq!(changes, [None, Some(SpaceChange::Low), None, Some(SpaceChange::Freed), None]);
    }

    #[test]
    fn the_log_for_archivers_stops_short_of_the_disk_alerts() {
        let room = |bytes| DiskPolicy::new(100).judge(free(bytes)).archive_room_bytes;
        assert_eq!([5_000, 4_000, 300, 299].map(room), [u64::MAX, 400, 30, 0]);
    }

    #[test]
    fn each_claim_can_make_a_disk_low() {
        for claimed in [
            DiskMeasurement { rewrite_bytes: 450, ..free(500) },
            DiskMeasurement { is_checkpoint_refused: true, ..free(500) },
            DiskMeasurement { recovery: Some(Recovery::Snapshot { bytes: 440 }), ..free(500) },
            DiskMeasurement { recovery: Some(Recovery::Replay), segment_bytes: 275, ..free(500) },
        ] {
            let mut policy = DiskPolicy::new(100);
            // Room is only held once there has been enough.
            let _ = policy.judge(DiskMeasurement { free_bytes: 1_000, ..claimed });
            let verdict = policy.judge(claimed);
            assert!(policy.is_low() && verdict.drops_retained_log, "{claimed:?}");
        }
    }
}
