//! Who may use a disk's free space. Each user stops at its floor, and leaves the rest to those above it in this table.
//!
//! | user | floor |
//! | --- | --- |
//! | votes, and checkpoints, which let the log be cut | none |
//! | entries that free space; those before them, if the quorum needs this member | 1/16 of the reserve |
//! | a snapshot or a rewrite that frees more than it takes | 1/8 |
//! | entries that a low disk has missed | 1/3 |
//! | any other snapshot | the reserve |
//! | all other entries | the reserve, and what is held |
//! | the log for members that lag, and the scrub | twice the reserve |
//!
//! What is held is the room that a member needs to get well. A rewrite of sled needs a second copy of all small rows, and a member
//! that cannot apply needs room for a replay or a snapshot.

use std::time::Duration;

use kuberaft_raft::internal::ReserveLeft;

/// No disk fills faster than this, in bytes per millisecond.
const FILL_RATE_MAX: u64 = 1 << 20;
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(25);
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// An entry takes its size in the log, and up to 2.5 times that in sled.
const COPIES_PER_ENTRY: u64 = 4;

/// The budget of one disk. All sizes are stored bytes, after compression.
#[derive(Clone, Copy, Debug)]
pub struct DiskBudget {
    reserve_bytes: u64,
    /// The disk has had room for a rewrite. One that never had, since an earlier release filled it, gains nothing by rejecting writes.
    holds_rewrite: bool,
    /// The same for a recovery.
    holds_recovery: bool,
}

/// What a member that cannot apply will need room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    Replay,
    /// What is still to come of it.
    Snapshot {
        bytes: u64,
    },
}

/// What competes with new entries.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskClaims {
    /// What a rewrite would need beyond the reserve.
    pub rewrite_bytes: u64,
    pub recovery: Option<Recovery>,
    /// The log grows and shrinks by so much at a time.
    pub segment_bytes: u64,
    /// A checkpoint waits for space. Under a user's quota, the disk may still show plenty.
    pub is_refused: bool,
}

/// What a [`DiskBudget`] makes of one measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoomReading {
    pub held_bytes: u64,
    /// What is free beyond that. The disk is low if this is below the reserve.
    pub usable_bytes: u64,
    /// These three are described at [`DiskFacts`](kuberaft_raft::internal::DiskFacts).
    pub is_short: bool,
    pub reserve: ReserveLeft,
    pub spare_bytes: u64,
    /// When to measure again: before the fastest writer could reach the reserve unnoticed.
    pub next_look: Duration,
}

impl DiskBudget {
    /// With a reserve of 0, no disk is ever short.
    #[must_use]
    pub fn new(reserve_bytes: u64) -> Self {
        Self { reserve_bytes, holds_rewrite: false, holds_recovery: false }
    }

    pub fn read(&mut self, free_bytes: u64, claims: DiskClaims) -> RoomReading {
        let held_bytes = self.hold(free_bytes, claims);
        let free_bytes = if claims.is_refused { free_bytes.min(self.freeing_floor()) } else { free_bytes };
        let usable_bytes = free_bytes.saturating_sub(held_bytes);
        let for_entries = free_bytes.checked_sub(self.reserve_bytes / 16);
        let until_low =
            Duration::from_millis(usable_bytes.saturating_sub(self.reserve_bytes) / FILL_RATE_MAX);
        RoomReading {
            held_bytes,
            usable_bytes,
            is_short: usable_bytes < self.background_floor(),
            reserve: match for_entries {
                None => ReserveLeft::Spent,
                Some(_) if free_bytes < self.reserve_bytes / 3 => ReserveLeft::Thin,
                Some(_) => ReserveLeft::Ample,
            },
            spare_bytes: for_entries.unwrap_or(0) / COPIES_PER_ENTRY,
            next_look: until_low.clamp(LOOK_INTERVAL_MIN, LOOK_INTERVAL_MAX),
        }
    }

    fn hold(&mut self, free_bytes: u64, claims: DiskClaims) -> u64 {
        if self.reserve_bytes == 0 {
            return 0;
        }
        let recovery_bytes = match claims.recovery {
            None => 0,
            // A whole segment goes into the state before it can be dropped. The default reserve has room for that.
            Some(Recovery::Replay) => (2 * claims.segment_bytes).saturating_sub(self.reserve_bytes),
            Some(Recovery::Snapshot { bytes }) => bytes.saturating_add(claims.segment_bytes),
        };
        // The quorum may need this log, so it does not stop for a recovery that cannot fit anyway.
        let margin_bytes = if self.holds_recovery { 0 } else { self.reserve_bytes };
        self.holds_recovery = recovery_bytes > 0 && free_bytes >= recovery_bytes.saturating_add(margin_bytes);
        self.holds_rewrite |= free_bytes >= claims.rewrite_bytes;
        let held = |holds: bool, bytes: u64| if holds { bytes } else { 0 };
        held(self.holds_rewrite, claims.rewrite_bytes).max(held(self.holds_recovery, recovery_bytes))
    }

    /// Returns the floor of work that frees more than it takes.
    #[must_use]
    pub fn freeing_floor(self) -> u64 {
        self.reserve_bytes / 8
    }

    /// Returns the floor of work that nothing depends on.
    #[must_use]
    pub fn background_floor(self) -> u64 {
        self.reserve_bytes.saturating_mul(2)
    }

    /// Returns the floor of a snapshot that begins with `free_bytes`, and replaces a state of `replaced_bytes`. It may use the reserve
    /// as long as it is the smaller one: that is how a member with a full disk learns of the deletes that have made room on the others.
    #[must_use]
    pub fn snapshot_floor(self, free_bytes: u64, replaced_bytes: u64) -> u64 {
        free_bytes
            .saturating_sub(replaced_bytes)
            .saturating_add(1)
            .clamp(self.freeing_floor(), self.reserve_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_for_a_rewrite_is_held_once_there_was_some() {
        let (mut budget, claims) =
            (DiskBudget::new(100), DiskClaims { rewrite_bytes: 500, ..DiskClaims::default() });
        assert_eq!(budget.read(300, claims).usable_bytes, 300);
        assert_eq!(budget.read(900, claims).usable_bytes, 400);
        let reading = budget.read(300, claims);
        assert_eq!((reading.usable_bytes, reading.is_short, reading.reserve), (0, true, ReserveLeft::Ample));
        assert_eq!(DiskBudget::new(0).read(900, claims).held_bytes, 0);
    }

    #[test]
    fn the_log_leaves_room_for_a_recovery_that_can_fit() {
        let claims =
            |recovery| DiskClaims { recovery: Some(recovery), segment_bytes: 80, ..DiskClaims::default() };
        let mut budget = DiskBudget::new(100);
        let held = [590, 600, 520, 499]
            .map(|free| budget.read(free, claims(Recovery::Snapshot { bytes: 420 })).held_bytes);
        assert_eq!(held, [0, 500, 500, 0]);
        assert_eq!(budget.read(900, claims(Recovery::Replay)).held_bytes, 60);
    }

    #[test]
    fn a_disk_that_refuses_space_is_low_whatever_it_shows() {
        let reading =
            DiskBudget::new(1_600).read(u64::MAX, DiskClaims { is_refused: true, ..DiskClaims::default() });
        assert_eq!((reading.usable_bytes, reading.reserve), (200, ReserveLeft::Thin));
    }

    #[test]
    fn a_disk_is_measured_more_often_the_closer_it_is_to_its_reserve() {
        let next_look = |mebibytes: u64| {
            DiskBudget::new(192 << 20).read(mebibytes << 20, DiskClaims::default()).next_look.as_millis()
        };
        assert_eq!([100_000, 692, 200, 0].map(next_look), [1000, 500, 25, 25]);
    }
}
