//! Leadership transfer (thesis, 3.10): writes pause, the target's log is completed, then the target starts an election
//! at once.

use std::cmp::Reverse;
use std::ops::ControlFlow;
use std::time::Duration;

use super::members::ChangeRequest;
use crate::paper::leader::{Leadership, Leading};
use crate::paper::node::Node;
use crate::paper::role::{Follower, Leader, Role};
use crate::product::advice::LeaderRank;
use crate::types::{Instant, LogIndex, NodeId, RequestId, Term};
use crate::{AdminRefusal, Effect, Observation, Raft, Signal};

/// The longest that a transfer holds up writes, unless the configured election timeout is longer.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// A transfer under way at the leader.
#[derive(Debug)]
pub(crate) struct LeadershipTransfer {
    to: NodeId,
    /// When the leader takes writes again.
    pub(crate) deadline: Instant,
    purpose: Purpose,
}

#[derive(Debug)]
enum Purpose {
    /// An administrator wants another leader: this one, or any.
    Asked { request: RequestId, named: Option<NodeId>, deadline: Instant },
    /// The leader itself is to leave; the change is made by the next one.
    Change(ChangeRequest),
    /// The leader's disk is low. Nobody waits for an answer.
    Space { deadline: Instant },
}

/// A transfer whose leader leads no longer: the present leader shows what became of it.
#[derive(Debug)]
pub(crate) struct Handover {
    to: NodeId,
    purpose: Purpose,
    pub(crate) deadline: Instant,
}

impl Raft {
    /// The leader of `term` wants this node to start an election at once. Only a voter that is not a candidate does.
    pub(crate) fn on_timeout_now(&mut self, now: Instant, term: Term, out: &mut Vec<Effect>) {
        // Late, or doubled: this node has started an election since then, or leads.
        let waits = match self.role {
            Role::Follower(_) | Role::PreCandidate(_) => true,
            Role::Candidate(_) | Role::Leader(_) => false,
        };
        // The request may have crossed the news that this member stops.
        let is_willing = self.node.is_voter() && !self.node.is_leaving(self.node.id);
        if waits && term == self.node.hard_state.term && is_willing {
            if let Role::Follower(Follower { leader: Some(leader), .. }) = self.role {
                self.node.note_asked_by(leader);
            }
            self.start_election(now, true, out);
        }
    }
}

impl Leader {
    /// Ends a transfer soon if its target stops, and so declines. Not at once: the target may have begun its election just before,
    /// and would lose it if the log grew meanwhile.
    pub(crate) fn shorten_futile_transfer(&mut self, node: &Node, now: Instant) {
        if let Some(transfer) = self.transfer.as_mut().filter(|transfer| node.is_leaving(transfer.to)) {
            transfer.deadline = transfer.deadline.min(now.after(node.settings.heartbeat_interval));
        }
    }

    /// The target of its transfer.
    pub(crate) fn transfer_to(&self) -> Option<NodeId> {
        self.transfer.as_ref().map(|transfer| transfer.to)
    }
}

impl Leading<'_> {
    pub(crate) fn on_transfer_leadership(
        &mut self,
        now: Instant,
        request: RequestId,
        named: Option<NodeId>,
        deadline: Instant,
        out: &mut Vec<Effect>,
    ) {
        match self.choose_target(now, named) {
            Ok(to) => {
                self.start_transfer(now, to, Purpose::Asked { request, named, deadline }, out);
            }
            Err(refusal) => out.push(Effect::Reply { request, result: Err(refusal) }),
        }
    }

    fn choose_target(&self, now: Instant, named: Option<NodeId>) -> Result<NodeId, AdminRefusal> {
        let configuration = self.configuration();
        if self.changes_or_transfers() {
            return Err(AdminRefusal::InProgress);
        }
        let Some(to) = named else {
            // One with less room than this leader would hand straight back.
            let rank_max = self.node.rank(self.node.id).max(LeaderRank::Sick);
            let can_lead = |id| configuration.voters.contains_key(&id) && self.node.rank(id) <= rank_max;
            return self.best_voter(now, can_lead).ok_or(AdminRefusal::NoTarget);
        };
        if to == self.node.id {
            return Err(AdminRefusal::Already(to));
        }
        if configuration.is_learner(to) {
            return Err(AdminRefusal::Invalid("a learner cannot become the leader"));
        }
        let progress = self.leader.progress.get(&to).ok_or(AdminRefusal::NotAMember(to))?;
        let is_fit = !self.node.is_stalled(to) && !self.node.is_leaving(to);
        if is_fit && progress.is_active(now, self.node.election_timeout()) {
            Ok(to)
        } else {
            Err(AdminRefusal::NoTarget)
        }
    }

    /// Of the others that answer, that stay and that `can_lead` accepts, the one of the best rank whose log is furthest.
    pub(crate) fn best_voter(&self, now: Instant, can_lead: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let timeout = self.node.election_timeout();
        let able = self.leader.progress.iter().filter(|(id, progress)| {
            progress.is_active(now, timeout) && !self.node.is_leaving(**id) && can_lead(**id)
        });
        // A stalled member could not even finish its election, whatever its rank.
        able.min_by_key(|(id, progress)| {
            (self.node.is_stalled(**id), self.node.rank(**id), Reverse(progress.match_index))
        })
        .map(|(id, _)| *id)
    }

    /// Transfers leadership to `to`, because a change leaves this leader out.
    pub(crate) fn transfer_for_change(
        &mut self,
        now: Instant,
        to: NodeId,
        asked: ChangeRequest,
        out: &mut Vec<Effect>,
    ) {
        self.start_transfer(now, to, Purpose::Change(asked), out);
    }

    /// Transfers leadership to `to`, because this leader's disk is low.
    pub(crate) fn transfer_for_space(&mut self, now: Instant, to: NodeId, out: &mut Vec<Effect>) {
        // One timeout is for the target to catch up, and one for its election.
        let deadline = now.after(self.node.election_timeout() * 2);
        self.start_transfer(now, to, Purpose::Space { deadline }, out);
    }

    fn start_transfer(&mut self, now: Instant, to: NodeId, purpose: Purpose, out: &mut Vec<Effect>) {
        // On a lossy link, the timeout in force grows to many seconds, and the target may be the member that gets nothing.
        let pause = self.node.election_timeout().min(self.node.settings.election_timeout.max(PAUSE_MAX));
        let deadline = now.after(pause).min(purpose.deadline());
        self.leader.transfer = Some(LeadershipTransfer { to, deadline, purpose });
        out.push(Effect::Observe(Observation::TransferStarted { to }));
        self.advance_transfer(out);
    }

    /// Tells the target to stand once its log is complete; again with each heartbeat, in case that is lost.
    pub(crate) fn advance_transfer(&mut self, out: &mut Vec<Effect>) {
        // Heartbeats and answers ask, whether or not a transfer is under way.
        let Some(LeadershipTransfer { to, .. }) = self.leader.transfer else { return };
        // The target can win only with a log that is at least as far as any voter's. Its election overrides what followers
        // promised to this leader, so reads by lease end with it (thesis, 3.10 and 6.4.1).
        let (rules, last) = (self.node.settings.rules, self.node.log.last().index);
        if self
            .leader
            .progress
            .get(&to)
            .is_some_and(|progress| rules.may_take_over(progress.match_index, last))
        {
            self.leader.lease_given_up = true;
            out.push(Effect::Send { to, signal: Signal::TimeoutNow { term: self.node.hard_state.term } });
        }
    }

    /// The target has not taken over in time: this leader continues.
    pub(crate) fn expire_transfer(&mut self, now: Instant, out: &mut Vec<Effect>) -> Leadership {
        let Some(transfer) = self.leader.transfer.take_if(|transfer| transfer.deadline <= now) else {
            // There is none, or its time is not up.
            return ControlFlow::Continue(());
        };
        out.push(Effect::Observe(Observation::TransferEnded { to: transfer.to, done: false }));
        match transfer.purpose {
            Purpose::Change(asked) if asked.deadline > now => match self.plan_change(now, &asked) {
                Ok(next) => self.begin_change(now, &asked, next, out)?,
                Err(refusal) => out.push(Effect::Reply { request: asked.request, result: Err(refusal) }),
            },
            // The deletes that have waited get their turn before the next pause.
            Purpose::Space { .. } => self.node.note_handed_over(now, transfer.to),
            purpose => {
                let has_declined =
                    matches!(purpose, Purpose::Asked { .. }) && self.node.is_leaving(transfer.to);
                let result = Err(if has_declined { AdminRefusal::NoTarget } else { AdminRefusal::Timeout });
                purpose.answer(result, out);
            }
        }
        self.form_batches(now, out);
        ControlFlow::Continue(())
    }
}

impl Node {
    /// Answers the administrator who waits for the next leader, if the time is up.
    pub(crate) fn expire_handover(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some(handover) = self.handover.take_if(|handover| handover.deadline <= now) {
            handover.purpose.answer(Err(AdminRefusal::Timeout), out);
        }
    }

    /// Leadership ended: who asked for a change may find it done by another leader; what became of a transfer shows
    /// once there is one.
    pub(crate) fn give_up_admin(&mut self, leader: Leader, out: &mut Vec<Effect>) {
        if let Some(change) = &leader.change {
            change.give_up(out);
        }
        if let Some(LeadershipTransfer { to, purpose, .. }) = leader.transfer {
            let deadline = purpose.deadline();
            self.handover = Some(Handover { to, purpose, deadline });
        }
    }

    /// A leader is known: answers who asked the one before for it.
    pub(crate) fn on_leader_known(&mut self, leader: NodeId, out: &mut Vec<Effect>) {
        let Some(Handover { to, purpose, .. }) = self.handover.take() else { return };
        out.push(Effect::Observe(Observation::TransferEnded { to, done: leader == to }));
        let result = match &purpose {
            Purpose::Space { .. } => return,
            Purpose::Change(_) => Err(AdminRefusal::NotLeader { leader: Some(leader) }),
            Purpose::Asked { named, .. }
                if leader != self.id && named.is_none_or(|named| named == leader) =>
            {
                Ok(self.log.last().index)
            }
            Purpose::Asked { .. } => Err(AdminRefusal::LeadershipLost),
        };
        purpose.answer(result, out);
    }
}

impl Purpose {
    fn answer(&self, result: Result<LogIndex, AdminRefusal>, out: &mut Vec<Effect>) {
        let request = match self {
            Self::Asked { request, .. } => *request,
            Self::Change(asked) => asked.request,
            Self::Space { .. } => return,
        };
        out.push(Effect::Reply { request, result });
    }

    /// When it expires.
    fn deadline(&self) -> Instant {
        match self {
            Self::Asked { deadline, .. } | Self::Space { deadline } => *deadline,
            Self::Change(asked) => asked.deadline,
        }
    }
}
