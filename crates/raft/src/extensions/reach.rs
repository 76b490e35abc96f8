//! Whether what a follower sends reaches its leader. A network may let messages pass in one direction only: the follower
//! hears its leader, and nothing that it sends arrives. So each append says whether the leader hears the receiver.

use crate::paper::follower::Following;
use crate::paper::node::Node;
use crate::paper::role::{Follower, Role};
use crate::types::{Instant, NodeId, ProposalId};
use crate::{Effect, Raft, Refusal, RefusalReason, Signal, WriteOutcome};

impl Follower {
    /// Whether the leader is heard, and has said for an election timeout that it does not hear this node. Not at its
    /// first word: after a pause, a follower finds appends that were sent while it was silent.
    pub(crate) fn is_unheard(&self, node: &Node, now: Instant) -> bool {
        let is_long_ago = |since: Instant| now.since(since) >= node.election_timeout();
        self.leader.is_some() && self.unheard_since.is_some_and(is_long_ago)
    }
}

impl Raft {
    /// Notes that `from` has responded to a question or a forwarded write of this node.
    pub(crate) fn note_response(&mut self, from: NodeId) {
        // A leader takes only the responses to its appends for contact. Those may be a heartbeat away, after a stream has just
        // opened, or queued behind large forwarded writes. Its own response proves sooner that it hears this node.
        if let Role::Follower(follower) = &mut self.role
            && follower.leader == Some(from)
        {
            follower.unheard_since = None;
        }
    }

    /// A message to `to` was dropped. Forwarded writes that never left are free to be sent again.
    pub(crate) fn on_send_dropped(&mut self, now: Instant, to: NodeId, unsent: &[ProposalId]) {
        let before = self.node.log.before().index;
        match &mut self.role {
            Role::Leader(leader) => {
                if leader.only_asked.contains(&to) && self.node.reads.confirming().is_some() {
                    // The reads need another follower's echo.
                    leader.next_heartbeat = now;
                }
                let progress = leader.progress.get_mut(&to);
                if let Some(progress) = progress.filter(|progress| !progress.gets_snapshot()) {
                    progress.on_send_dropped(before);
                }
            }
            Role::Follower(follower) if follower.leader == Some(to) => self.node.reads.doubt_question(),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
        for id in unsent {
            self.node.proposals.requeue(*id);
        }
    }
}

impl Raft {
    /// A message of `peer` is taking long, and its bytes keep arriving.
    ///
    /// On a slow link, one large append takes longer than an election timeout, and the heartbeats wait behind it. Neither end may
    /// take that for silence.
    pub(crate) fn on_receiving(&mut self, now: Instant, peer: NodeId, out: &mut Vec<Effect>) {
        let node = &mut self.node;
        match &mut self.role {
            Role::Follower(follower) if follower.leader == Some(peer) && !node.has_ousted(peer) => {
                follower.election_deadline = node.draw_election_deadline(now);
                follower.leader_contact = Some(now);
                if let Some(session) = follower.session {
                    // The round is no news, so it confirms no read and extends no lease.
                    let (term, durable) = (node.hard_state.term, node.log.durable());
                    let signal = Signal::RoundEcho { term, session, round: 0, stickiness_ms: 0, durable };
                    out.push(Effect::Send { to: peer, signal });
                }
            }
            Role::Leader(leader) => {
                if let Some(progress) = leader.progress.get_mut(&peer) {
                    progress.last_contact = now;
                }
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
    }
}

impl Following<'_> {
    /// Notes whether the leader's append says that it does not hear this node.
    pub(crate) fn note_unheard(&mut self, now: Instant, unheard: bool, out: &mut Vec<Effect>) {
        self.follower.unheard_since = unheard.then(|| self.follower.unheard_since.unwrap_or(now));
        self.refuse_if_unheard(now, out);
    }

    /// Answers all who wait for the leader if it does not hear this node: what was not sent to it is certainly not
    /// applied, what was sent may still arrive.
    pub(crate) fn refuse_if_unheard(&mut self, now: Instant, out: &mut Vec<Effect>) -> bool {
        if !self.follower.is_unheard(self.node, now) {
            return false;
        }
        let refused = |outcome| Refusal { reason: RefusalReason::NotHeard, outcome };
        while let Some(queued) = self.node.proposals.dequeue() {
            self.node.proposals.fail(queued.id, refused(WriteOutcome::NotApplied), out);
        }
        for id in self.node.proposals.forwarded() {
            self.node.proposals.fail(id, refused(WriteOutcome::Unknown), out);
        }
        let ids = self.node.reads.take_unconfirmed();
        if !ids.is_empty() {
            out.push(Effect::ReadFailed { ids, refusal: refused(WriteOutcome::NotApplied) });
        }
        true
    }
}
