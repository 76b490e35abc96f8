//! Replaces a crashed leader without waiting for the election timeout.
//!
//! When a process dies, its kernel resets its connections and refuses new ones. A follower that sees both stops counting on its
//! leader. That only allows a pre-vote, which the leader and all who still hear it ignore: so a majority must have lost it.

use std::time::Duration;

use crate::Raft;
use crate::paper::node::Node;
use crate::paper::role::Role;
use crate::types::{Instant, NodeId, Term};

/// The followers ask one after the other, this fraction of the election timeout apart. All at once, they would split the vote.
const STEP_PARTS: u32 = 25;

/// The leader of a term has refused a connection, or was ousted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostLeader {
    term: Term,
    at: Instant,
}

impl Raft {
    /// The connection to `peer` broke, and a new one was refused.
    pub(crate) fn on_refused(&mut self, now: Instant, peer: NodeId) {
        self.node.product.leaders.note_refused(peer);
        self.lose_leader(now, peer);
    }

    /// Stops counting on `peer`, if it is the leader, and asks for pre-votes soon.
    pub(crate) fn lose_leader(&mut self, now: Instant, peer: NodeId) {
        let (node, Role::Follower(follower)) = (&mut self.node, &mut self.role) else { return };
        // Without the first two, one follower could depose a living leader. A lease is a promise to wait.
        let is_safe = node.settings.pre_vote && node.settings.check_quorum && !node.settings.lease_reads;
        if is_safe && follower.leader == Some(peer) {
            node.product.lost_leader = Some(LostLeader { term: node.hard_state.term, at: now });
            let ahead = node.other_voters().into_iter().filter(|id| *id != peer && *id < node.id).count();
            // The first one also waits a little, until the others have noticed.
            follower.election_deadline =
                follower.election_deadline.min(now.after(node.steps(ahead) + node.steps(1) / 4));
        }
    }
}

impl Node {
    fn steps(&self, count: usize) -> Duration {
        self.election_timeout() / STEP_PARTS * u32::try_from(count).unwrap_or(STEP_PARTS)
    }

    fn lost_leader_at(&self) -> Option<Instant> {
        self.product.lost_leader.filter(|lost| lost.term == self.hard_state.term).map(|lost| lost.at)
    }

    /// Whether the leader has refused a connection since it was `heard`.
    pub(crate) fn has_lost_leader(&self, heard: Instant) -> bool {
        self.lost_leader_at().is_some_and(|at| at >= heard)
    }

    /// When to repeat a pre-vote, which the others may have ignored because they had not noticed yet.
    pub(crate) fn early_retry(&self, now: Instant) -> Option<Instant> {
        let is_recent = now.since(self.lost_leader_at()?) < self.election_timeout();
        is_recent.then(|| now.after(self.steps(self.other_voters().len())))
    }
}
