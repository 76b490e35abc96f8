//! What the supervisor advises, and the one order by which members lead. Elections and commits are safe whatever it says.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::paper::node::Node;
use crate::paper::role::Role;
use crate::types::{Instant, LogIndex, NodeId};
use crate::{Configuration, Raft};

/// Elections that a node leaves to those of a better [`LeaderRank`].
const ELECTIONS_SKIPPED: u32 = 2;

/// What a member's supervisor tells its core.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advice {
    /// Members that lead only if no other can. This node may be one.
    pub sick: BTreeSet<NodeId>,
    /// Members whose disks have stalled. They may hold the whole log, but a majority that needs them will not commit for long.
    pub stalled: BTreeSet<NodeId>,
    /// Members that are about to stop, and would only have to hand the leadership on. This node may be one.
    pub leaving: BTreeSet<NodeId>,
    /// A leader that a majority has given up, because its messages come too late.
    pub ousted: Option<NodeId>,
    /// Other members whose disks are low.
    pub low_peers: BTreeSet<NodeId>,
    /// Those of them that have room for this member's snapshot.
    pub snapshot_fits: BTreeSet<NodeId>,
    /// Members that cannot apply until they get another state. This node may be one.
    pub stateless: BTreeSet<NodeId>,
    /// Those of them that ask this leader for its state.
    pub awaiting_state: BTreeSet<NodeId>,
    /// Other members that still load a snapshot. They acknowledge entries, but cannot serve or lead yet.
    pub loading: BTreeSet<NodeId>,
    /// This node's apply stands still, so committed entries must wait on the disk and not in memory.
    pub holds_apply: bool,
    /// The leader gets no further unless the followers with low disks catch up.
    pub is_needed: bool,
    /// A node without a state drops its entries up to here, to make room for a snapshot. The checkpoints of a majority have them.
    pub drop_log_through: LogIndex,
    /// The configuration at the beginning of this log, if it was lost with the state and a peer has supplied it.
    pub covered_configuration: Option<(LogIndex, Arc<Configuration>)>,
}

/// How much use a member is as the leader, the most first. Every choice of a successor follows this order, and an occasion
/// only says who is eligible. So no rule waits for another, or undoes its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LeaderRank {
    /// Nothing is known against it.
    Healthy,
    /// It takes all writes, however slowly.
    Sick,
    /// It takes deletes, and sends snapshots.
    LowDisk,
    /// It only passes entries on.
    Stateless,
    /// It appends nothing. Only the member itself knows this.
    FullDisk,
}

/// What others can know against a member as the leader.
#[derive(Clone, Copy, Debug)]
pub struct Handicaps {
    /// Its disk, network or processor is slow or has stalled.
    pub is_sick: bool,
    /// It would refuse writes.
    pub is_space_low: bool,
    /// It cannot apply.
    pub is_stateless: bool,
}

impl Handicaps {
    /// Returns the rank of a member whose disk is not full.
    #[must_use]
    pub fn rank(self) -> LeaderRank {
        match self {
            Self { is_stateless: true, .. } => LeaderRank::Stateless,
            Self { is_space_low: true, .. } => LeaderRank::LowDisk,
            Self { is_sick: true, .. } => LeaderRank::Sick,
            Self { .. } => LeaderRank::Healthy,
        }
    }
}

impl Raft {
    pub(crate) fn on_advice(&mut self, now: Instant, advice: Advice) {
        if let Some((index, configuration)) = &advice.covered_configuration {
            self.node.log.adopt_configuration(*index, configuration);
        }
        if let Some(leader) = advice.ousted.filter(|id| self.node.product.advice.ousted != Some(*id)) {
            self.oust(now, leader);
        }
        self.node.product.advice = advice;
        if let Role::Leader(leader) = &mut self.role {
            self.node.product.skipped_elections = 0;
            leader.shorten_futile_transfer(&self.node, now);
        }
    }
}

impl Node {
    pub(crate) fn rank(&self, id: NodeId) -> LeaderRank {
        let (advice, is_sick) = (&self.product.advice, self.is_sick(id));
        if id != self.id {
            let (is_space_low, is_stateless) =
                (advice.low_peers.contains(&id), advice.stateless.contains(&id));
            Handicaps { is_sick, is_space_low, is_stateless }.rank()
        } else if self.is_reserve_spent() {
            LeaderRank::FullDisk
        } else {
            Handicaps { is_sick, is_space_low: self.is_space_low(), is_stateless: self.is_stateless() }.rank()
        }
    }

    pub(crate) fn note_skipped_election(&mut self) {
        self.product.skipped_elections = self.product.skipped_elections.saturating_add(1);
    }

    /// Takes a leader's request to stand for election. One that is in trouble itself asks a member in trouble only if nobody better
    /// can lead.
    pub(crate) fn note_asked_by(&mut self, leader: NodeId) {
        if self.rank(self.id).min(self.rank(leader)) > LeaderRank::Sick {
            self.product.skipped_elections = ELECTIONS_SKIPPED;
        }
    }

    pub(crate) fn is_stalled(&self, id: NodeId) -> bool {
        self.product.advice.stalled.contains(&id)
    }

    pub(crate) fn is_leaving(&self, id: NodeId) -> bool {
        self.product.advice.leaving.contains(&id)
    }

    pub(crate) fn is_sick(&self, id: NodeId) -> bool {
        self.product.advice.sick.contains(&id)
    }

    /// Whether this node is sick, and still gives the others time to win.
    pub(crate) fn leaves_election_to_others(&self) -> bool {
        self.is_sick(self.id)
            && self.product.skipped_elections < ELECTIONS_SKIPPED
            && !self.other_voters().is_empty()
    }

    /// Whether a node with a low disk or without a state stands for election because no other one has won. Without a leader, nobody
    /// could delete, or get the entries that only this log has.
    pub(crate) fn is_last_resort(&self) -> bool {
        !self.is_reserve_spent() && self.product.skipped_elections >= ELECTIONS_SKIPPED
    }
}
