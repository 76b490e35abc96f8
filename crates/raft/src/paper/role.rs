//! The four roles and the state that only one of them has.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::progress::{Progress, Recent};
use crate::extensions::hold::IN_FLIGHT_MAX;
use crate::extensions::members::PendingChange;
use crate::extensions::transfer::LeadershipTransfer;
use crate::types::{Instant, IoId, LogIndex, LogTime, NodeId, Session};
use crate::{RoleName, Rules};

/// Rounds whose time of sending a leader remembers: all that reads may have in flight, and the heartbeats between them.
pub(crate) const ROUNDS_REMEMBERED: usize = IN_FLIGHT_MAX + 64;

pub(crate) enum Role {
    Follower(Follower),
    PreCandidate(PreCandidate),
    Candidate(Candidate),
    Leader(Box<Leader>),
}

/// Follows `leader`, or waits for one.
pub(crate) struct Follower {
    pub(crate) leader: Option<NodeId>,
    /// When to start an election.
    pub(crate) election_deadline: Instant,
    /// When the leader was last heard.
    pub(crate) leader_contact: Option<Instant>,
    /// Since when the leader says that it does not hear this node.
    pub(crate) unheard_since: Option<Instant>,
    /// Last entry known to equal the leader's (of this term).
    pub(crate) verified: LogIndex,
    /// How far this leader has [announced](crate::extensions::follower_commit) its own log to be durable.
    pub(crate) announced: LogIndex,
    /// What the response to the last append has acknowledged, or will after its flush. `None` after a rejection.
    pub(crate) acknowledged: Option<LogIndex>,
    /// Latest read round echoed to the leader.
    pub(crate) echoed_round: u64,
    /// Of the leader's latest append.
    pub(crate) session: Option<Session>,
}

/// Asks whether an election could be won (thesis, 9.6).
pub(crate) struct PreCandidate {
    pub(crate) election_deadline: Instant,
    pub(crate) granted: BTreeSet<NodeId>,
}

/// Asks for votes (paper, 5.2).
pub(crate) struct Candidate {
    pub(crate) election_deadline: Instant,
    /// When this append is durable, its own vote counts and it asks for the others'.
    pub(crate) own_vote: IoId,
    /// The leader before asked it to stand (thesis, 3.10).
    pub(crate) transfer: bool,
    pub(crate) granted: BTreeSet<NodeId>,
}

/// Replicates its log (paper, 5.3).
pub(crate) struct Leader {
    /// Every other member, and those removed by a configuration that is not committed yet.
    pub(crate) progress: BTreeMap<NodeId, Progress>,
    pub(crate) next_heartbeat: Instant,
    /// Read round; a new one starts with each heartbeat and each batch of reads.
    pub(crate) round: u64,
    /// When the latest rounds were sent, for round-trip times.
    pub(crate) rounds_sent: VecDeque<(u64, Instant)>,
    /// The followers that the latest round went to, unless it went to all.
    pub(crate) only_asked: Vec<NodeId>,
    /// Where the log ended an election timeout ago.
    pub(crate) recent: Recent,
    /// The no-op of this term. Reads wait until it is committed.
    pub(crate) noop_index: LogIndex,
    /// Batches of entries not yet committed, oldest first.
    pub(crate) batches: VecDeque<Batch>,
    /// When the writes that wait become a batch, if no commit comes first.
    pub(crate) writes_held_until: Option<Instant>,
    /// A majority is so near that its echoes can be quick.
    pub(crate) has_near_quorum: bool,
    /// When it won, and the log's clock at that moment.
    pub(crate) elected_at: Instant,
    pub(crate) elected_time: LogTime,
    /// The configuration whose commit was last acted on.
    pub(crate) settled: Option<LogIndex>,
    /// Who waits for a change of members.
    pub(crate) change: Option<PendingChange>,
    pub(crate) transfer: Option<LeadershipTransfer>,
    /// When the first of the learners that are to be promoted next had caught up for long enough.
    pub(crate) promotion_since: Option<Instant>,
    /// Another node was asked to take over, which overrides what followers promised: no more reads by lease in this
    /// term (thesis, 6.4.1).
    pub(crate) lease_given_up: bool,
}

/// Entries that a leader appended together.
pub(crate) struct Batch {
    pub(crate) last: LogIndex,
    pub(crate) bytes: usize,
    pub(crate) appended_at: Instant,
}

impl Leader {
    /// Whether a follower lacks so little of a log that ends at `last` that it can count in a majority.
    pub(crate) fn is_caught_up(&self, id: NodeId, last: LogIndex, rules: Rules) -> bool {
        let progress = self.progress.get(&id);
        progress.is_some_and(|progress| rules.is_caught_up(progress.match_index, last, self.recent.index()))
    }

    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.batches.iter().map(|batch| batch.bytes).sum()
    }
}

impl Role {
    pub(crate) fn name(&self) -> RoleName {
        match self {
            Self::Follower(_) => RoleName::Follower,
            Self::PreCandidate(_) => RoleName::PreCandidate,
            Self::Candidate(_) => RoleName::Candidate,
            Self::Leader(_) => RoleName::Leader,
        }
    }
}
