//! Elections: timeouts and votes (paper, 5.2 and 5.4.1; thesis, 4.2.3).

use std::collections::BTreeSet;

use super::node::Node;
use super::role::{Candidate, Role};
use crate::types::{Instant, NodeId, Term};
use crate::{Effect, HardState, Message, Observation, Promise, Raft, Signal, VoteAnswer, VoteRequest};

impl Raft {
    pub(crate) fn on_election_timeout(&mut self, now: Instant, out: &mut Vec<Effect>) {
        // A node that is no voter, or does not know that it is one, votes when asked but never starts an election.
        if !self.node.is_voter() || self.node.sits_out_election(now) {
            self.put_off_election(now, out);
            return;
        }
        if let Role::Candidate(candidate) = &mut self.role
            && !candidate.granted.contains(&self.node.id)
        {
            // Its own vote is not flushed, so it has asked nobody yet. A next election would only queue another flush, and no
            // answer would ever show that the timeout is too short for this disk.
            candidate.election_deadline = self.node.draw_election_deadline(now);
            return;
        }
        let alone = self.node.other_voters().is_empty();
        if self.node.settings.pre_vote && !alone {
            self.start_pre_vote(now, out);
        } else {
            self.start_election(now, false, out);
        }
    }

    /// Stays out of an election that is due.
    fn put_off_election(&mut self, now: Instant, out: &mut Vec<Effect>) {
        self.node.note_skipped_election();
        if self.leader().is_some() {
            self.become_follower(now, self.node.hard_state.term, None, "the leader is silent", out);
        }
        let deadline = self.node.draw_election_deadline(now);
        match &mut self.role {
            Role::Follower(follower) => follower.election_deadline = deadline,
            Role::PreCandidate(candidate) => candidate.election_deadline = deadline,
            Role::Candidate(candidate) => candidate.election_deadline = deadline,
            Role::Leader(_) => unreachable!("a leader has no election timeout"),
        }
    }

    /// Stands for election; on behalf of the leader if this is a `transfer`.
    pub(crate) fn start_election(&mut self, now: Instant, transfer: bool, out: &mut Vec<Effect>) {
        if !self.node.may_campaign(now) {
            return;
        }
        // A candidate votes for itself, and its vote must be as durable as any other before it counts (paper, figure 2). So
        // the others are asked only when this append is flushed, by `count_own_vote`. Each election draws another timeout,
        // so that candidates that split the votes do not split them again (paper, 5.2).
        let term = self.node.hard_state.term.next();
        self.node.hard_state = HardState { term, voted_for: Some(self.node.id) };
        self.node.append(None, Vec::new(), out);
        self.node.timing.note_election(now, term);
        let election_deadline = self.node.draw_election_deadline(now);
        let own_vote = self.node.log.last_io();
        let role =
            Role::Candidate(Candidate { election_deadline, own_vote, transfer, granted: BTreeSet::new() });
        let why = if transfer { "starts an election, as the leader asked" } else { "starts an election" };
        self.change_role(role, why, out);
        out.push(Effect::Observe(Observation::ElectionStarted { term }));
    }

    /// Whether vote requests are ignored because a leader is alive: only with `check_quorum`, since only then
    /// a leader that lost its majority is known to step down (thesis, 4.2.3).
    pub(crate) fn ignores_vote_requests(&self, now: Instant) -> bool {
        if !self.node.settings.check_quorum {
            return false;
        }
        if self.node.has_promised_no_vote(now) {
            return true;
        }
        match &self.role {
            Role::Leader(leader) => leader.quorum_is_active(&self.node, now),
            Role::Follower(follower) => {
                let contact =
                    follower.leader.and(follower.leader_contact).filter(|at| !self.node.has_lost_leader(*at));
                let timeout = self.node.election_timeout();
                contact.is_some_and(|at| self.node.settings.rules.is_leader_alive(now, at, timeout))
            }
            Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }

    pub(crate) fn on_request_vote(
        &mut self,
        now: Instant,
        from: NodeId,
        request: &VoteRequest,
        out: &mut Vec<Effect>,
    ) {
        if self.node.has_promised_no_vote(now) && !request.transfer {
            out.push(Effect::Observe(ignored_vote(from, request.term, false)));
            return;
        }
        // A higher term has been adopted by now, unless a leader is alive.
        let answer = self.node.judge(from, request, self.leader());
        let term = self.node.hard_state.term;
        out.push(Effect::Observe(Observation::VoteAnswered {
            to: from,
            term: request.term,
            pre_vote: false,
            answer,
        }));
        if answer != VoteAnswer::Granted {
            out.push(Effect::Send { to: from, signal: self.node.refusal(false) });
            return;
        }
        // The vote leaves after the flush of the record that remembers it. Else this node could crash, forget it, and vote
        // for another candidate of the term (paper, figure 2). A voter also waits another election timeout: its own
        // election now would split the votes (paper, 5.2).
        self.node.hard_state.voted_for = Some(from);
        self.node.await_candidate(request.election_timeout_ms);
        let deadline = self.node.draw_election_deadline(now);
        // A pre-candidate keeps its own deadline: nobody has said yet that its candidate leads.
        if let Role::Follower(follower) = &mut self.role {
            follower.election_deadline = deadline;
        }
        self.node.acknowledge(from, Promise::VoteGranted { term }, out);
    }

    /// An answer to this node's question for votes or pre-votes. A refusal tells no more than its sender's term, which
    /// the caller has looked at. An answer that comes too late changes nothing.
    pub(crate) fn on_vote_answer(
        &mut self,
        now: Instant,
        from: NodeId,
        answer: &Message,
        out: &mut Vec<Effect>,
    ) {
        if let Message::Promise(Promise::VoteGranted { term })
        | Message::Signal(Signal::VoteRefused { term, pre_vote: false }) = answer
        {
            self.node.note_vote_answer(now, *term);
        }
        // Only voters were asked. What anybody else says would count for nothing.
        if !self.node.log.configuration().is_some_and(|configuration| configuration.is_voter(from)) {
            return;
        }
        let (rules, term) = (self.node.settings.rules, self.node.hard_state.term);
        match &mut self.role {
            Role::PreCandidate(candidate) if rules.is_pre_vote(answer, term) => {
                candidate.granted.insert(from);
                if candidate.has_won(&self.node) {
                    self.start_election(now, false, out);
                }
            }
            Role::Candidate(candidate) if rules.is_vote(answer, term) => {
                candidate.granted.insert(from);
                if candidate.has_won(&self.node) {
                    self.become_leader(now, out);
                }
            }
            // A refusal, or late: an election has been decided or begun since it was asked for.
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Follower(_) | Role::Leader(_) => {}
        }
    }

    /// After each step: once a candidate's own vote counts, the others are asked for theirs.
    pub(crate) fn count_own_vote(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let (id, rules, flushed) = (self.node.id, self.node.settings.rules, self.node.log.flushed_io());
        if let Role::Candidate(candidate) = &mut self.role
            && rules.own_vote_counts(candidate.own_vote, flushed)
            && candidate.granted.insert(id)
        {
            let request = self.node.vote_request(self.node.hard_state.term, candidate.transfer);
            for to in self.node.other_voters() {
                out.push(Effect::Send { to, signal: Signal::RequestVote(request.clone()) });
            }
            if candidate.has_won(&self.node) {
                self.become_leader(now, out);
            }
        }
    }
}

impl Candidate {
    fn has_won(&self, node: &Node) -> bool {
        let may_win = node.settings.rules.own_vote_counts(self.own_vote, node.log.flushed_io());
        may_win && node.is_quorum(|id| self.granted.contains(&id))
    }
}

impl Node {
    pub(crate) fn judge(&self, from: NodeId, request: &VoteRequest, leader: Option<NodeId>) -> VoteAnswer {
        let Some(last) = self.position_for_vote(request.term) else { return VoteAnswer::VotedForAnother };
        self.settings.rules.answer_vote(from, request, self.hard_state, leader, last)
    }

    pub(crate) fn vote_request(&self, term: Term, transfer: bool) -> VoteRequest {
        VoteRequest { term, last: self.log.last(), transfer, election_timeout_ms: self.told_timeout_ms() }
    }

    pub(crate) fn refusal(&self, pre_vote: bool) -> Signal {
        Signal::VoteRefused { term: self.settings.rules.refusal_term(self.hard_state.term), pre_vote }
    }

    /// Whether the members that `has` accepts decide by the configuration in force.
    pub(crate) fn is_quorum(&self, has: impl Fn(NodeId) -> bool) -> bool {
        self.log.configuration().is_some_and(|c| self.settings.rules.has_quorum(c, &has))
    }
}

/// What is reported of a request that was not answered because a leader is alive.
pub(crate) fn ignored_vote(to: NodeId, term: Term, pre_vote: bool) -> Observation {
    Observation::VoteAnswered { to, term, pre_vote, answer: VoteAnswer::LeaderAlive }
}

/// Returns when `raft` starts an election or, if it leads, sends its next heartbeat.
#[must_use]
pub fn role_deadline(raft: &Raft) -> Instant {
    match &raft.role {
        Role::Follower(follower) => follower.election_deadline,
        Role::PreCandidate(candidate) => candidate.election_deadline,
        Role::Candidate(candidate) => candidate.election_deadline,
        Role::Leader(leader) => leader.next_heartbeat,
    }
}
