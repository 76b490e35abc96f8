//! What only kuberaft needs: full or failing disks, repair, health, and the format of its commands.
//!
//! A caller that only passes events need not read this. It then gets the checks on terms, on lost data and on stalled disks.

pub(crate) mod advice;
pub(crate) mod caution;
pub(crate) mod commands;
pub(crate) mod divergence;
pub(crate) mod failover;
pub(crate) mod hooks;
pub(crate) mod leap;
pub(crate) mod ousting;
pub(crate) mod renewals;
pub(crate) mod restoration;
pub(crate) mod room;
pub(crate) mod succession;
pub(crate) mod trouble;
pub(crate) mod wall_clock;

use std::collections::BTreeSet;

use self::advice::Advice;
use self::caution::Caution;
use self::divergence::Divergence;
use self::failover::LostLeader;
use self::leap::Leaps;
use self::restoration::ReplayLoad;
use self::room::RoomState;
use self::succession::LeaderHistory;
use self::trouble::DiskHealth;
use self::wall_clock::WallClock;
use crate::RecoveredState;
use crate::types::{NodeId, Term};

/// The part of a node's state that is not in the paper or the thesis.
#[derive(Default)]
pub(crate) struct Product {
    pub(crate) divergence: Divergence,
    pub(crate) leaders: LeaderHistory,
    pub(crate) trouble: DiskHealth,
    pub(crate) room: RoomState,
    pub(crate) advice: Advice,
    /// Elections that were left to others since a leader was last known.
    pub(crate) skipped_elections: u32,
    pub(crate) watched: BTreeSet<NodeId>,
    pub(crate) replay_load: ReplayLoad,
    pub(crate) lost_leader: Option<LostLeader>,
    /// The latest term whose leader this node has ousted.
    pub(crate) ousted_in: Option<Term>,
    pub(crate) leaps: Leaps,
    pub(crate) caution: Caution,
    pub(crate) wall_clock: WallClock,
}

impl Product {
    pub(crate) fn new(recovered: &RecoveredState) -> Self {
        Self { divergence: Divergence::new(recovered.applied, recovered.digest), ..Self::default() }
    }
}
