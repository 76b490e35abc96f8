//! Replaces a leader that is heard, but too late to be of use.
//!
//! Behind a link that loses many packets, a leader's messages come in bursts, seconds apart. Each one puts off the election, and
//! the slow echoes make the timeout longer. The leader cannot hand over either, since that takes several messages. So a
//! majority of the supervisors agrees to give it up, and each of their cores then ignores its appends. That is always safe: the
//! network might have lost them.

use crate::Raft;
use crate::paper::node::Node;
use crate::paper::role::Role;
use crate::types::{Instant, NodeId};

impl Raft {
    /// Stops following `leader`, for the rest of the term or until the advice is withdrawn.
    pub(crate) fn oust(&mut self, now: Instant, leader: NodeId) {
        let Role::Follower(follower) = &mut self.role else { return };
        if follower.leader != Some(leader) {
            return;
        }
        self.node.product.ousted_in = Some(self.node.hard_state.term);
        // The timeout in force was measured over the bad link.
        self.node.follow_timeout(0);
        follower.election_deadline = follower.election_deadline.min(self.node.draw_election_deadline(now));
        self.lose_leader(now, leader);
    }
}

impl Node {
    /// Returns whether this node ignores `leader` in the current term.
    pub(crate) fn has_ousted(&self, leader: NodeId) -> bool {
        self.product.advice.ousted == Some(leader) && self.product.ousted_in == Some(self.hard_state.term)
    }
}
