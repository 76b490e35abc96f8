//! The one rule for giving something up. Every automatic action that takes capacity away asks it first.
//!
//! No answer is not an answer: an error, a timeout or a member of an older version permits nothing. And no two members can both rely
//! on each other, for the reason that each variant gives.

use std::time::Duration;

use kuberaft_raft::Configuration;
use kuberaft_types::NodeId;

use crate::health::{Ailment, SLOW_FACTOR};

/// How much a member can do for clients, the most first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    Whole,
    /// It serves all that needs no large value from the disk.
    ReadsStalled,
    /// It serves until apply is a window ahead of the log.
    LogStalled,
    /// It completes no linearizable read.
    Behind,
}

impl Fitness {
    /// Returns that of a member whose linearizable reads complete.
    pub(crate) fn of(ailment: Option<Ailment>) -> Self {
        match ailment {
            Some(Ailment::ReadsStalled) => Self::ReadsStalled,
            Some(Ailment::LogStalled) => Self::LogStalled,
            _ => Self::Whole,
        }
    }
}

/// What a member would give up, with the evidence.
#[derive(Clone, Copy)]
pub(crate) enum Sacrifice<'a> {
    /// Its clients, to another member, which is `None` if it takes none. The order is strict, so the fittest member keeps them.
    Clients { own: Fitness, other: Option<Fitness> },
    /// The leadership, because some work has stalled. The successor has lately completed such work in `successor_ms`, or has had none.
    Leadership { stalled_ms: u32, successor_ms: Option<u32> },
    /// Its vote. A member that would like to leave says so first, and then no longer `stays`.
    Vote { configuration: &'a Configuration, stays: &'a dyn Fn(NodeId) -> bool },
    /// Its copy of the data. It has asked the leader with `ticket`, and a leader that stays has `verified` all data since for that one.
    Copy { ticket: Option<u64>, verified: Option<u64> },
    /// Committed entries of its own log, which it has no state to put into. Only a member with a state `has_stored` them.
    Log { configuration: &'a Configuration, has_stored: &'a dyn Fn(NodeId) -> bool },
    /// The entries that a follower with a low disk lacks. It then needs a snapshot of `copy_bytes`, and has reported `room_bytes`.
    Entries { copy_bytes: Option<u64>, room_bytes: Option<u64> },
    /// The identity of a member that may be another process.
    Identity { is_own_address: bool, away_for: Duration, replace_after: Duration },
}

impl Sacrifice<'_> {
    pub(super) fn can_be_spared(self) -> bool {
        match self {
            Self::Clients { own, other } => other.is_some_and(|other| other < own),
            Self::Leadership { stalled_ms, successor_ms } => {
                successor_ms.is_some_and(|ms| ms <= stalled_ms / SLOW_FACTOR)
            }
            Self::Vote { configuration, stays } => configuration.has_quorum(stays),
            Self::Copy { ticket, verified } => ticket.is_some() && ticket == verified,
            Self::Log { configuration, has_stored } => configuration.has_quorum(has_stored),
            Self::Entries { copy_bytes, room_bytes } => copy_bytes.is_some() && copy_bytes <= room_bytes,
            Self::Identity { is_own_address, away_for, replace_after } => {
                is_own_address || away_for >= replace_after
            }
        }
    }
}
