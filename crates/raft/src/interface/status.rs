//! What others see of a node's consensus state.

use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;

use crate::paper::progress::Progress;
use crate::paper::role::Role;
use crate::types::{Instant, LogIndex, LogPosition, NodeId, Term};
use crate::{Configuration, Raft, RoleName};

/// Terms whose beginning is shown.
const TERMS_SHOWN: usize = 8;

/// First entries of terms.
pub type LatestTerms = SmallVec<LogPosition, TERMS_SHOWN>;

fn latest(runs: &[LogPosition]) -> LatestTerms {
    SmallVec::from(&runs[runs.len().saturating_sub(TERMS_SHOWN)..])
}

/// A node's consensus state, for those who look at it.
#[allow(clippy::struct_excessive_bools)] // what is reported, not what decides
#[derive(Clone, Debug)]
pub struct Status {
    /// Role now.
    pub role: RoleName,
    /// Term now.
    pub term: Term,
    /// Leader of the term, if known.
    pub leader: Option<NodeId>,
    /// Latest index known to be committed.
    pub commit_index: LogIndex,
    /// Last entry of the log.
    pub last_log_index: LogIndex,
    /// Where the latest terms begin in the log, rising; the first one may begin earlier than the log does.
    pub latest_terms: LatestTerms,
    /// First entry that the log holds or will hold: what is below it is only in the state.
    pub first_log_index: LogIndex,
    /// Members as of the latest configuration in the log.
    pub configuration: Option<Arc<Configuration>>,
    /// Index of that configuration's entry; 0 if there is none.
    pub configuration_index: LogIndex,
    /// Whether this node receives the log and does not count.
    pub is_learner: bool,
    /// Whether that configuration is joint, or not known to be committed.
    pub change_in_progress: bool,
    /// At a leader: the target of its leadership transfer.
    pub transfer_to: Option<NodeId>,
    /// At a leader: whether a majority answers; elsewhere: whether a leader is known.
    pub has_quorum: bool,
    /// False at a follower that hears its leader and is not heard by it: it can serve nobody.
    pub is_heard: bool,
    /// Election timeout in force: as configured, or longer where links or disks are slow.
    pub election_timeout: Duration,
    /// Time since the leader was last heard, in microseconds; 0 at the leader; `None` if it never was.
    pub leader_contact_micros: Option<u64>,
    /// Free space is below the reserve: this node takes no more entries.
    pub is_space_low: bool,
    /// Writes of this node's clients without an outcome.
    pub proposals_pending: usize,
}

/// One follower, as its leader sees it.
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
#[derive(Clone, Debug)]
pub struct PeerStatus {
    /// Which.
    pub id: NodeId,
    /// Last index known to be durable there.
    pub match_index: LogIndex,
    /// First index not sent yet.
    pub next_index: LogIndex,
    /// Whether it receives the log and does not count.
    pub is_learner: bool,
    /// Whether it answered within an election timeout.
    pub active: bool,
    /// Whether it lacks so little that it can count in a majority at once.
    pub caught_up: bool,
    /// Time since it was last heard, or since this node began to send to it.
    pub silent_for: Duration,
    /// Appends on their way to it: how many, and their entries' bytes.
    pub in_flight: (usize, usize),
    /// Whether it gets the whole state, since the log no longer holds what it needs next.
    pub gets_snapshot: bool,
}

impl Raft {
    /// The state as of the last step.
    #[must_use]
    pub fn status(&self, now: Instant) -> Status {
        let transfer_to = match &self.role {
            Role::Leader(leader) => leader.transfer_to(),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => None,
        };
        let is_unheard = match &self.role {
            Role::Follower(follower) => follower.is_unheard(&self.node, now),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => false,
        };
        let (has_quorum, contact) = match &self.role {
            Role::Leader(leader) => (leader.quorum_is_active(&self.node, now), Some(now)),
            Role::Follower(follower) => (follower.leader.is_some(), follower.leader_contact),
            Role::PreCandidate(_) | Role::Candidate(_) => (false, None),
        };
        Status {
            role: self.role.name(),
            term: self.node.hard_state.term,
            leader: self.leader(),
            commit_index: self.node.log.commit(),
            last_log_index: self.node.log.last().index,
            latest_terms: latest(self.node.log.runs()),
            first_log_index: self.node.log.before().index.next(),
            configuration: self.node.log.configuration().cloned(),
            configuration_index: self.node.log.configuration_index(),
            is_learner: self.node.log.configuration().is_some_and(|c| c.is_learner(self.node.id)),
            change_in_progress: self.node.change_is_open(),
            transfer_to,
            has_quorum,
            election_timeout: self.node.election_timeout(),
            is_heard: !is_unheard,
            leader_contact_micros: contact
                .map(|at| u64::try_from(now.since(at).as_micros()).unwrap_or(u64::MAX)),
            is_space_low: self.node.is_space_low(),
            proposals_pending: self.node.proposals.len(),
        }
    }

    /// The followers, at a leader; empty elsewhere.
    #[must_use]
    pub fn peers(&self, now: Instant) -> Vec<PeerStatus> {
        let Role::Leader(leader) = &self.role else { return Vec::new() };
        let last = self.node.log.last().index;
        let peer = |(id, progress): (&NodeId, &Progress)| PeerStatus {
            id: *id,
            match_index: progress.match_index,
            next_index: progress.next_index,
            is_learner: self.node.log.configuration().is_some_and(|c| c.is_learner(*id)),
            active: progress.is_active(now, self.node.election_timeout()),
            caught_up: leader.is_caught_up(*id, last, self.node.settings.rules) && !self.node.is_stalled(*id),
            silent_for: now.since(progress.last_contact),
            in_flight: progress.in_flight(),
            gets_snapshot: progress.gets_snapshot(),
        };
        leader.progress.iter().map(peer).collect()
    }
}
