//! One step: an event is dispatched to the role that handles it, and the role changes.
//!
//! A handler of one role cannot be called in another one: it is a method of a view, [`Leading`] or [`Following`], that is
//! made where the event is dispatched.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::election::ignored_vote;
use super::follower::Following;
use super::leader::{Leadership, Leading};
use super::log::RecoveredState;
use super::node::Node;
use super::role::{Follower, Role};
use crate::extensions::install::StagedSnapshot;
use crate::extensions::lease::Echo;
use crate::extensions::members::ChangeRequest;
use crate::extensions::reads::LocalReads;
use crate::interface::input::Input;
use crate::product::commands::CommandFormat;
use crate::types::{Instant, IoId, NodeId, ProposalId, ReadId, RequestId, Term};
use crate::{
    AdminRefusal, Effect, Event, ForwardAnswer, HaltReason, HardState, Message, Observation, Promise,
    Proposal, Refusal, RefusalReason, Settings, SettingsError, Signal, WriteOutcome,
};

/// The consensus state of one node.
///
/// Call [`Raft::step`] with every event, in order, and with [`Event::Timeout`] no later than
/// [`Raft::next_deadline`]; hand on the effects of each step, in order, before the next one. The log and the state machine may
/// finish them later.
pub struct Raft {
    pub(crate) node: Node,
    pub(crate) role: Role,
}

impl Raft {
    /// Starts a node, as a follower without a leader. `hard_state` and `recovered` are what its disk holds.
    ///
    /// `seed` is the only source of randomness. It must differ between nodes and between starts: ids of
    /// questions to the leader are drawn from it, too.
    ///
    /// # Errors
    /// Settings that cannot work.
    ///
    /// # Panics
    /// If the recovered log does not continue the recovered state.
    pub fn new(
        now: Instant,
        id: NodeId,
        settings: Settings,
        seed: u64,
        hard_state: HardState,
        recovered: RecoveredState,
    ) -> Result<Self, SettingsError> {
        CommandFormat::OPAQUE.start(now, id, settings, seed, hard_state, recovered)
    }

    pub(crate) fn of(now: Instant, mut node: Node) -> Self {
        // A sole voter has nobody to wait for.
        let alone = node.is_voter() && node.other_voters().is_empty();
        let deadline = if alone { now } else { node.draw_election_deadline(now) };
        Self { node, role: Role::Follower(Follower::new(deadline, None)) }
    }

    /// Takes one [`Event`] as its `input`, and pushes what must be done to `out`. `now` must never go back.
    // The other inputs are kuberaft's own. Inlining lets each caller go straight to the handler of its input.
    #[inline]
    pub fn step(&mut self, now: Instant, input: impl Into<Input>, out: &mut Vec<Effect>) {
        match input.into() {
            Input::Event(event) => self.on_event(now, event, out),
            input => self.on_product_input(now, input, out),
        }
    }

    fn on_event(&mut self, now: Instant, mut event: Event, out: &mut Vec<Effect>) {
        self.node.before_event(&mut event);
        match event {
            Event::Timeout => self.on_timeout(now, out),
            Event::Message { from, message } => self.on_message(now, from, message, out),
            Event::SendDropped { to, unsent } => self.on_send_dropped(now, to, &unsent),
            Event::Propose { proposals } => self.on_propose(now, proposals, out),
            Event::Read { ids, deadline } => {
                self.node.reads.add(LocalReads { ids, deadline });
                self.move_reads(now, out);
            }
            Event::Appended { io } => self.on_durable(now, io, out),
            Event::AppendFailed => out.push(Effect::Halt(HaltReason::DiskFailed)),
            Event::Loaded { peer, entries } if peer != self.node.id => {
                // Late if the leadership that asked for them has ended.
                if let Some(mut leading) = self.leading() {
                    leading.on_loaded(peer, entries, out);
                }
            }
            Event::Applied { index, .. } => self.node.on_applied(index, out),
            Event::ChangeMembers { request, change, expected, deadline } => {
                self.on_change_members(now, ChangeRequest { request, change, expected, deadline }, out);
            }
            Event::TransferLeadership { request, to, deadline } => {
                self.on_transfer_leadership(now, request, to, deadline, out);
            }
            Event::SnapshotTaken { position } => {
                self.node.covered = self.node.covered.max(position.index);
                self.compact(now, out);
            }
            Event::SnapshotSent { to, session, term, sent } => {
                // Late if the leadership that began the transfer has ended.
                let mut leading = self.leading();
                if leading
                    .as_mut()
                    .is_some_and(|leading| leading.on_snapshot_sent(now, to, session, term, sent, out))
                {
                    self.compact(now, out);
                }
            }
            Event::SnapshotReceived { from, term, session, snapshot, staged } => {
                self.on_snapshot_received(now, StagedSnapshot { from, term, session, snapshot, staged }, out);
            }
            Event::Loaded { .. } | Event::SpaceLow | Event::SpaceFreed => {
                self.on_product_event(now, event, out);
            }
        }
        self.finish_step(now, out);
    }

    fn on_durable(&mut self, now: Instant, io: IoId, out: &mut Vec<Effect>) {
        self.node.log.on_durable(io);
        self.node.on_flushed(now, out);
        self.lead(now, out, |leading, out| {
            leading.advance_commit(now, out)?;
            leading.announce(out);
            leading.form_batches(now, out);
            ControlFlow::Continue(())
        });
        if let Some(mut following) = self.following() {
            following.commit_announced();
        }
    }

    /// Writes and hands out what a step has changed.
    pub(crate) fn finish_step(&mut self, now: Instant, out: &mut Vec<Effect>) {
        self.count_own_vote(now, out);
        self.node.write_hard_state(out);
        self.node.hand_out(now, matches!(self.role, Role::Leader(_)), out);
        self.node.note_appends(now);
        self.node.tell_configuration(out);
        if cfg!(debug_assertions) || self.node.settings.self_checks {
            self.assert_invariants();
        }
    }

    /// When to call [`Raft::step`] with [`Event::Timeout`] at the latest.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        let role = super::election::role_deadline(self);
        let leader = if let Role::Leader(leader) = &self.role { Some(leader) } else { None };
        let others = [
            self.node.proposals.next_deadline(),
            self.node.reads.next_deadline(),
            self.node.handover.as_ref().map(|handover| handover.deadline),
            leader.and_then(|leader| leader.admin_deadline()),
            leader.and_then(|leader| leader.writes_held_until),
            self.node.product_deadline(),
        ];
        others.into_iter().flatten().fold(role, Instant::min)
    }

    /// Timing and limits.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.node.settings
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Follower(follower) => follower.leader,
            Role::Leader(_) => Some(self.node.id),
            Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    /// The leader's view of this node, if it leads.
    pub(crate) fn leading(&mut self) -> Option<Leading<'_>> {
        let Role::Leader(leader) = &mut self.role else { return None };
        Some(Leading { node: &mut self.node, leader })
    }

    /// A follower's view of this node, if it is one.
    pub(crate) fn following(&mut self) -> Option<Following<'_>> {
        let Role::Follower(follower) = &mut self.role else { return None };
        Some(Following { node: &mut self.node, follower })
    }

    /// Lets the leader handle something, if this node leads, and follows if that ends its leadership. What arrives at a
    /// node that does not lead is late: it was meant for a leadership that has ended.
    fn lead(
        &mut self,
        now: Instant,
        out: &mut Vec<Effect>,
        handle: impl FnOnce(&mut Leading<'_>, &mut Vec<Effect>) -> Leadership,
    ) {
        if let Some(mut leading) = self.leading()
            && let ControlFlow::Break(why) = handle(&mut leading, out)
        {
            self.become_follower(now, self.node.hard_state.term, None, why, out);
        }
    }

    fn on_timeout(&mut self, now: Instant, out: &mut Vec<Effect>) {
        self.expire(now, out);
        self.node.expire_handover(now, out);
        self.lead(now, out, |leading, out| leading.expire_admin(now, out));
        self.on_product_timeout(now, out);
        self.end_holds(now, out);
        let is_due = match &self.role {
            Role::Follower(follower) => follower.election_deadline <= now,
            Role::PreCandidate(candidate) => candidate.election_deadline <= now,
            Role::Candidate(candidate) => candidate.election_deadline <= now,
            Role::Leader(leader) => leader.next_heartbeat <= now,
        };
        if !is_due {
            // Another deadline has come: that of a request, or of the disk.
            return;
        }
        if matches!(self.role, Role::Leader(_)) {
            self.node.note_leader(now, self.node.id, false, out);
            self.lead(now, out, |leading, out| leading.on_heartbeat_due(now, out));
        } else {
            self.on_election_timeout(now, out);
        }
    }

    /// Sends the writes and reads that batching has held back for long enough.
    fn end_holds(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some(mut leading) = self.leading()
            && leading.leader.writes_held_until.is_some_and(|end| end <= now)
        {
            leading.form_batches(now, out);
        }
        if self.node.reads.end_hold(now) {
            self.move_reads(now, out);
        }
    }

    /// Answers the clients whose time is up.
    fn expire(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let reason = match &self.role {
            Role::Leader(leader) if !leader.quorum_is_active(&self.node, now) => RefusalReason::NoQuorum,
            _ if self.leader().is_none() => RefusalReason::NoLeader,
            _ => RefusalReason::Timeout,
        };
        self.node.proposals.expire_orphans(now, self.node.settings.rules, out);
        for (id, outcome) in self.node.proposals.take_expired(now) {
            out.push(Effect::ProposalFailed { id, refusal: Refusal { reason, outcome } });
        }
        let ids = self.node.reads.take_expired(now);
        if !ids.is_empty() {
            out.push(Effect::ReadFailed {
                ids,
                refusal: Refusal { reason, outcome: WriteOutcome::NotApplied },
            });
        }
    }

    /// Whether a message concerns this node now. A higher term that it tells is adopted first (paper, 5.1).
    fn admits(&mut self, now: Instant, from: NodeId, message: &Message, out: &mut Vec<Effect>) -> bool {
        if let Some(index) = self.node.removed_sender(from, message) {
            // Foreign: its sender was removed, and does not know it yet.
            out.push(Effect::Send { to: from, signal: Signal::Removed { index } });
            return false;
        }
        if self.node.drops_message(now, from, message, out) {
            return false;
        }
        if let Some(term) = message.term().filter(|term| *term > self.node.hard_state.term) {
            if let Message::Signal(Signal::RequestVote(request)) = message
                && !request.transfer
                && self.ignores_vote_requests(now)
            {
                // Foreign: its sender does not hear the leader that this node hears.
                out.push(Effect::Observe(ignored_vote(from, request.term, false)));
                return false;
            }
            self.become_follower(now, term, None, "saw a higher term", out);
        }
        !self.node.is_out_of_place(from, message)
    }

    fn on_message(&mut self, now: Instant, from: NodeId, message: Message, out: &mut Vec<Effect>) {
        if !self.admits(now, from, &message, out) {
            return;
        }
        match message {
            Message::Signal(Signal::PreVote(request)) => self.on_pre_vote(now, from, &request, out),
            Message::Signal(Signal::RequestVote(request)) => self.on_request_vote(now, from, &request, out),
            Message::Signal(Signal::PreVoteGranted { .. } | Signal::VoteRefused { .. })
            | Message::Promise(Promise::VoteGranted { .. }) => self.on_vote_answer(now, from, &message, out),
            Message::Signal(Signal::Append(append)) => self.on_append(now, from, append, out),
            Message::Promise(Promise::Appended { term, session, match_index, round, stickiness_ms }) => {
                let echo = Some(Echo { round, stickiness_ms, durable: None });
                self.lead(now, out, |leading, out| {
                    if !leading.on_contact(now, from, term, session, echo, out) {
                        return ControlFlow::Continue(());
                    }
                    leading.on_appended_at(now, from, match_index, out)
                });
            }
            Message::Signal(Signal::RoundEcho { term, session, round, stickiness_ms, durable }) => {
                let echo = Some(Echo { round, stickiness_ms, durable: Some(durable) });
                self.lead(now, out, |leading, out| {
                    leading.on_contact(now, from, term, session, echo, out);
                    ControlFlow::Continue(())
                });
            }
            Message::Signal(Signal::AppendRejected { term, session, prev, hint }) => {
                self.lead(now, out, |leading, out| {
                    if leading.on_contact(now, from, term, session, None, out) {
                        leading.on_append_rejected(now, from, prev, hint, out);
                    }
                    ControlFlow::Continue(())
                });
            }
            Message::Signal(Signal::Announce { term, index }) => {
                if let Some(mut following) = self.following() {
                    following.on_announce(term, index);
                }
            }
            Message::Signal(Signal::Forward { proposals }) => self.on_forward(now, from, proposals, out),
            Message::Signal(Signal::Forwarded { answers }) => self.on_forwarded(now, from, answers, out),
            Message::Signal(Signal::ReadIndex { id }) => self.on_read_index(now, from, id, out),
            Message::Signal(Signal::ReadIndexAt { id, term, index, announced }) => {
                self.note_response(from);
                // Late if this node follows nobody any more: it has asked a leader.
                if let Some(mut following) = self.following() {
                    following.on_read_index_at(now, id, term, index, announced, out);
                }
            }
            Message::Signal(Signal::ReadIndexRefused { id }) => self.node.reads.on_refused(id),
            Message::Signal(Signal::TimeoutNow { term }) => self.on_timeout_now(now, term, out),
            Message::Signal(Signal::Removed { index }) => self.node.on_removed(from, index, out),
            Message::Signal(
                signal @ (Signal::StateDigests { .. }
                | Signal::LostData { .. }
                | Signal::LeaseQuestion(_)
                | Signal::LeaseAnswer(_)),
            ) => {
                self.node.on_product_signal(from, signal, out);
            }
        }
    }

    fn on_propose(&mut self, now: Instant, proposals: Vec<Proposal>, out: &mut Vec<Effect>) {
        let mut bytes = match &self.role {
            Role::Leader(leader) => self.node.unfinished_bytes(leader.uncommitted_bytes()),
            // A follower's backlog comes from the leader and has its own bound, so it does not count against its clients.
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                self.node.proposals.kept_bytes()
            }
        };
        for proposal in proposals {
            let size = self.node.log.commands.command_bytes(&proposal.command);
            if self.node.is_too_much(bytes + size) {
                let refusal = Refusal::not_applied(RefusalReason::Overloaded);
                out.push(Effect::ProposalFailed { id: proposal.id, refusal });
            } else {
                bytes += size;
                self.node.proposals.add_local(proposal);
            }
        }
        self.move_proposals(now, out);
    }

    /// Appends queued writes, forwards them, or leaves them until a leader is known.
    pub(crate) fn move_proposals(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some(mut leading) = self.leading() {
            leading.form_batches(now, out);
        } else if let Some(mut following) = self.following() {
            following.forward_proposals(now, out);
        }
    }

    /// Starts what the waiting reads need: a round on the leader, a question to the leader elsewhere.
    fn move_reads(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some(mut leading) = self.leading() {
            leading.move_reads(now, out);
        } else if let Some(mut following) = self.following() {
            following.move_reads(now, out);
        }
    }

    fn on_read_index(&mut self, now: Instant, from: NodeId, id: ReadId, out: &mut Vec<Effect>) {
        if let Some(mut leading) = self.leading() {
            leading.on_read_index(now, from, id, out);
        } else {
            out.push(Effect::Send { to: from, signal: Signal::ReadIndexRefused { id } });
        }
    }

    fn on_forward(
        &mut self,
        now: Instant,
        from: NodeId,
        proposals: Vec<(ProposalId, Bytes)>,
        out: &mut Vec<Effect>,
    ) {
        if let Some(mut leading) = self.leading() {
            leading.on_forward(now, from, proposals, out);
            return;
        }
        let refusal = Refusal::not_applied(RefusalReason::NoLeader);
        let answers: Vec<_> = proposals.into_iter().map(|(id, _)| (id, Err(refusal))).collect();
        if !answers.is_empty() {
            out.push(Effect::Send { to: from, signal: Signal::Forwarded { answers } });
        }
    }

    fn on_forwarded(
        &mut self,
        now: Instant,
        from: NodeId,
        answers: Vec<ForwardAnswer>,
        out: &mut Vec<Effect>,
    ) {
        self.note_response(from);
        let (handed, rules) = (self.node.log.handed(), self.node.settings.rules);
        self.node.proposals.on_forwarded(from, answers, handed, rules, out);
        // What a former leader has refused goes to its successor. The same member would only refuse it again.
        if self.leader() != Some(from) {
            self.move_proposals(now, out);
        }
    }

    fn on_change_members(&mut self, now: Instant, asked: ChangeRequest, out: &mut Vec<Effect>) {
        if matches!(self.role, Role::Leader(_)) {
            self.lead(now, out, |leading, out| leading.on_change_members(now, asked, out));
        } else {
            let result = Err(AdminRefusal::NotLeader { leader: self.leader() });
            out.push(Effect::Reply { request: asked.request, result });
        }
    }

    fn on_transfer_leadership(
        &mut self,
        now: Instant,
        request: RequestId,
        named: Option<NodeId>,
        deadline: Instant,
        out: &mut Vec<Effect>,
    ) {
        if let Some(mut leading) = self.leading() {
            leading.on_transfer_leadership(now, request, named, deadline, out);
        } else {
            let result = Err(AdminRefusal::NotLeader { leader: self.leader() });
            out.push(Effect::Reply { request, result });
        }
    }

    /// Follows `leader` (or waits for one) in `term`, which is the current one or a later one.
    pub(crate) fn become_follower(
        &mut self,
        now: Instant,
        term: Term,
        leader: Option<NodeId>,
        why: &'static str,
        out: &mut Vec<Effect>,
    ) {
        if term > self.node.hard_state.term {
            self.node.hard_state = HardState { term, voted_for: None };
        }
        // A higher term alone is no sign of a leader: the time to the next election continues (paper, 5.2).
        let election_deadline = match (&self.role, leader) {
            (Role::Follower(follower), None) => follower.election_deadline,
            _ => self.node.draw_election_deadline(now),
        };
        let mut follower = Follower::new(election_deadline, leader);
        follower.leader_contact = leader.map(|_| now);
        self.change_role(Role::Follower(follower), why, out);
    }

    /// The only place where the role changes: what depended on the old role is abandoned or moved.
    pub(crate) fn change_role(&mut self, role: Role, why: &'static str, out: &mut Vec<Effect>) {
        let old_leader = self.leader();
        let old_role = std::mem::replace(&mut self.role, role);
        let term = self.node.hard_state.term;
        let report = (self.role.name(), term);
        if std::mem::replace(&mut self.node.reported, report) != report {
            out.push(Effect::Observe(Observation::RoleChanged { role: report.0, term, why }));
        }
        if let Role::Leader(old) = old_role {
            self.node.proposals.refuse_remote(out);
            self.node.give_up_admin(*old, out);
        }
        let leader = self.leader();
        if leader == old_leader {
            return;
        }
        out.push(Effect::Observe(Observation::LeaderChanged { leader, term }));
        if let Some(leader) = leader {
            self.node.last_leader = Some((leader, term));
            self.node.on_leader_known(leader, out);
        }
        // The next leader's log may end before an index that this one has announced.
        self.node.reads.restart_announced(self.node.log.commit(), |_| true);
        for (to, id) in self.node.reads.reset() {
            out.push(Effect::Send { to, signal: Signal::ReadIndexRefused { id } });
        }
    }
}
