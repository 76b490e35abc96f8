//! Pre-votes: a node asks whether it could win before it starts an election (thesis, 9.6).

use std::collections::BTreeSet;

use crate::paper::election::ignored_vote;
use crate::paper::node::Node;
use crate::paper::role::{PreCandidate, Role};
use crate::types::{Instant, NodeId};
use crate::{Effect, Observation, Raft, Signal, VoteAnswer, VoteRequest};

impl Raft {
    pub(crate) fn start_pre_vote(&mut self, now: Instant, out: &mut Vec<Effect>) {
        // The term is not raised yet. A node that was cut off would otherwise return with a higher term than its cluster's
        // and force a healthy leader to step down. It asks first, and learns that it cannot win (thesis, 9.6).
        let election_deadline =
            self.node.early_retry(now).unwrap_or_else(|| self.node.draw_election_deadline(now));
        let granted = BTreeSet::from([self.node.id]);
        let role = Role::PreCandidate(PreCandidate { election_deadline, granted });
        let why =
            if self.node.product.leaders.has_refused() { "the leader crashed" } else { "election timeout" };
        self.change_role(role, why, out);
        let request = self.node.vote_request(self.node.hard_state.term.next(), false);
        for to in self.node.other_voters() {
            out.push(Effect::Send { to, signal: Signal::PreVote(request.clone()) });
        }
    }

    pub(crate) fn on_pre_vote(
        &mut self,
        now: Instant,
        from: NodeId,
        request: &VoteRequest,
        out: &mut Vec<Effect>,
    ) {
        if self.ignores_vote_requests(now) {
            out.push(Effect::Observe(ignored_vote(from, request.term, true)));
            return;
        }
        let answer = self.node.judge(from, request, self.leader());
        out.push(Effect::Observe(Observation::VoteAnswered {
            to: from,
            term: request.term,
            pre_vote: true,
            answer,
        }));
        let signal = match answer {
            VoteAnswer::Granted => Signal::PreVoteGranted { term: request.term },
            _ => self.node.refusal(true),
        };
        out.push(Effect::Send { to: from, signal });
    }
}

impl PreCandidate {
    pub(crate) fn has_won(&self, node: &Node) -> bool {
        node.is_quorum(|id| self.granted.contains(&id))
    }
}
