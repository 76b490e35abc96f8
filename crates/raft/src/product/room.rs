//! A cluster whose disks are below their reserve still takes what frees space: deletes, revocations and compactions.
//!
//! ```text
//! leader     rejects other writes while its own disk is low, or while no majority has room for them
//! follower   takes entries that free space; takes others only if the leader's commit index stands still
//! ```
//!
//! The leader has to know of its followers' disks. Otherwise it would append puts that no majority takes, and every delete
//! would wait behind them. The few that it appended before it knew are why a follower may take other entries at all.
//!
//! Disks of one size also run low a few entries apart. The first one would miss the deletes that follow those entries, and a
//! snapshot may not fit next to its state. So it catches up once the others have stopped growing.

use bytes::Bytes;

use crate::paper::node::Node;
use crate::paper::role::{Leader, Role};
use crate::types::{Instant, LogIndex, NodeId};
use crate::{Effect, Entry, Payload, Raft};

/// Election timeouts without a commit after which a follower with a low disk uses its reserve. By then, the leader knows of that disk.
const STALL_TIMEOUTS: u32 = 2;

/// How much of its reserve a low disk still has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReserveLeft {
    /// Only enough for votes.
    #[default]
    Spent,
    /// Enough for entries that free space, and for those before them if the quorum depends on it.
    Thin,
    /// Also enough to catch up unasked.
    Ample,
}

/// What the core knows of its own disk, in addition to whether that is low.
#[derive(Clone, Copy, Debug)]
pub struct DiskFacts {
    /// Only counts while the disk is low.
    pub reserve: ReserveLeft,
    /// The entries that a thin reserve can take before the next measurement.
    pub spare_bytes: u64,
    /// The disk is close to being low, so the log must not grow for a follower that lags.
    pub is_short: bool,
    /// The entries up to here lie beyond the bytes of trailing log that are kept.
    pub surplus_through: LogIndex,
    /// The entries up to here are in closed segments. Dropping later ones frees nothing.
    pub closed_through: LogIndex,
    /// The entries up to here share a segment with damage, and go as soon as a checkpoint covers them.
    pub damaged_through: LogIndex,
    /// Returns whether a command adds no keys or leases. Commands are opaque to the core.
    pub frees_space: fn(&Bytes) -> bool,
}

impl Default for DiskFacts {
    fn default() -> Self {
        Self {
            reserve: ReserveLeft::Spent,
            spare_bytes: 0,
            is_short: false,
            surplus_through: LogIndex(0),
            closed_through: LogIndex(0),
            damaged_through: LogIndex(0),
            frees_space: |_| false,
        }
    }
}

/// A node's [`DiskFacts`], and what it has observed while its disk is low.
#[derive(Default)]
pub(crate) struct RoomState {
    pub(crate) disk: DiskFacts,
    /// The leader's commit index, and since when it has stood still although entries were uncommitted, or missing here.
    stalled: Option<(LogIndex, Instant)>,
}

impl Raft {
    pub(crate) fn on_disk_facts(&mut self, now: Instant, disk: DiskFacts, out: &mut Vec<Effect>) {
        self.node.product.room.disk = disk;
        self.compact(now, out);
    }
}

/// Returns whether this node takes only writes that free space.
#[must_use]
pub fn rejects_growth(raft: &Raft, now: Instant) -> bool {
    match &raft.role {
        Role::Leader(leader) => leader.rejects_growth(&raft.node, now),
        Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => raft.node.is_space_low(),
    }
}

impl Leader {
    /// Whether this leader, or every majority that responds, has a low disk.
    pub(crate) fn rejects_growth(&self, node: &Node, now: Instant) -> bool {
        let low = &node.product.advice.low_peers;
        if node.is_space_low() || low.is_empty() {
            return node.is_space_low();
        }
        let responds = |id: NodeId| {
            id == node.id
                || self.progress.get(&id).is_some_and(|peer| peer.is_active(now, node.election_timeout()))
        };
        // Without any majority, the disks are not what clients should be told of.
        node.is_quorum(responds) && !node.is_quorum(|id| responds(id) && !low.contains(&id))
    }
}

impl Node {
    /// Returns the test for the commands that this leader appends while it rejects growth.
    pub(crate) fn freeing_commands(&self) -> fn(&Bytes) -> bool {
        if self.is_reserve_spent() { |_| false } else { self.product.room.disk.frees_space }
    }

    pub(crate) fn is_reserve_spent(&self) -> bool {
        self.is_space_low() && self.product.room.disk.reserve == ReserveLeft::Spent
    }

    /// Takes what an append says of the leader's log: it reaches at least `last`, and is committed up to `commit_index`.
    pub(crate) fn note_leader_log(&mut self, now: Instant, last: LogIndex, commit_index: LogIndex) {
        self.product.skipped_elections = 0;
        // Only a commit ends a stall. The probe that follows this node's request for the entries does not show them.
        let is_low = self.is_space_low();
        self.product.room.stalled.take_if(|(stalled_at, _)| !is_low || *stalled_at != commit_index);
        if is_low && (last > commit_index || commit_index > self.log.last().index) {
            self.product.room.stalled.get_or_insert((commit_index, now));
        }
    }

    /// Whether this follower's disk is low, but it has some reserve left, and the leader's commit index stands still.
    pub(crate) fn may_use_reserve(&self, now: Instant) -> bool {
        let patience = self.election_timeout() * STALL_TIMEOUTS;
        let has_stalled = self.product.room.stalled.is_some_and(|(_, since)| now.since(since) >= patience);
        has_stalled && !self.is_reserve_spent() && self.is_voter()
    }

    /// Returns how many of the leader's `entries` this follower has room for.
    pub(crate) fn room_for(&mut self, now: Instant, entries: &[Entry]) -> usize {
        let may_use_reserve = self.may_use_reserve(now);
        let DiskFacts { reserve, frees_space, .. } = self.product.room.disk;
        // A member that cannot apply needs its reserve to replay the log later.
        let has_plenty = reserve == ReserveLeft::Ample && !self.product.advice.holds_apply;
        if !self.is_space_low() || (may_use_reserve && has_plenty) {
            return entries.len();
        }
        if self.is_reserve_spent() {
            return 0;
        }
        let (is_needed, spare_bytes) =
            (may_use_reserve && self.product.advice.is_needed, &mut self.product.room.disk.spare_bytes);
        let fits = |entry: &&Entry| match &entry.payload {
            Payload::Command(command) if !frees_space(command) => {
                let left = spare_bytes.checked_sub(command.len() as u64).filter(|_| is_needed);
                *spare_bytes = left.unwrap_or(*spare_bytes);
                left.is_some()
            }
            _ => true,
        };
        let count = entries.iter().take_while(fits).count();
        if may_use_reserve && count < entries.len() {
            // Otherwise it would ask for the same entries with every heartbeat.
            self.product.room.stalled = None;
        }
        count
    }
}
