//! Changes of members at the leader (thesis, chapter 4): adding and removing learners in one step, voters through a
//! joint configuration. A configuration is in force as soon as it is in the log; what follows from it waits for its
//! commit: leaving a joint one, telling who asked, telling who was removed.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::paper::leader::{Leadership, Leading};
use crate::paper::node::Node;
use crate::paper::progress::Progress;
use crate::paper::role::Leader;
use crate::types::{FeatureLevel, Instant, LogIndex, NodeId, RequestId, Session};
use crate::{AdminRefusal, Change, Configuration, Effect, Observation, Raft};

/// What an administrator asked for.
#[derive(Clone, Debug)]
pub(crate) struct ChangeRequest {
    pub(crate) request: RequestId,
    pub(crate) change: Change,
    pub(crate) expected: Option<LogIndex>,
    pub(crate) deadline: Instant,
}

/// Who waits for the change under way.
#[derive(Debug)]
pub(crate) struct PendingChange {
    request: RequestId,
    pub(crate) deadline: Instant,
}

impl Raft {
    /// The feature level of the cluster, as far as it is known to be committed: commands up to it may be appended.
    #[doc(hidden)]
    #[must_use]
    pub fn feature_level(&self) -> FeatureLevel {
        let committed = self.node.log.committed_configuration();
        committed.map_or(FeatureLevel(0), |(_, configuration)| configuration.feature_level)
    }
}

impl Leader {
    /// The first deadline of the administrators' requests.
    pub(crate) fn admin_deadline(&self) -> Option<Instant> {
        let change = self.change.as_ref().map(|change| change.deadline);
        let transfer = self.transfer.as_ref().map(|transfer| transfer.deadline);
        [change, transfer].into_iter().flatten().min()
    }
}

impl Leading<'_> {
    pub(crate) fn on_change_members(
        &mut self,
        now: Instant,
        asked: ChangeRequest,
        out: &mut Vec<Effect>,
    ) -> Leadership {
        match self.plan_change(now, &asked) {
            Err(refusal) => {
                out.push(Effect::Reply { request: asked.request, result: Err(refusal) });
                ControlFlow::Continue(())
            }
            Ok(next) if next.voters.contains_key(&self.node.id) => self.begin_change(now, &asked, next, out),
            Ok(next) => match self.successor(now, &next) {
                // Whoever leads next makes the change; a leader that leaves would hold up its end.
                Some(to) => {
                    self.transfer_for_change(now, to, asked, out);
                    ControlFlow::Continue(())
                }
                None => self.begin_change(now, &asked, next, out),
            },
        }
    }

    /// A voter that can take over at once from a leader that `next` makes none.
    fn successor(&self, now: Instant, next: &Configuration) -> Option<NodeId> {
        let configuration = self.configuration();
        let last = self.node.log.last().index;
        let can_lead = |id: NodeId| {
            configuration.voters.contains_key(&id)
                && next.voters.contains_key(&id)
                && self.leader.is_caught_up(id, last, self.node.settings.rules)
        };
        self.best_voter(now, can_lead)
    }

    /// Whether a change can begin now, and the configuration that it begins with.
    pub(crate) fn plan_change(
        &self,
        now: Instant,
        asked: &ChangeRequest,
    ) -> Result<Configuration, AdminRefusal> {
        let rules = self.node.settings.rules;
        let configuration = self.configuration();
        let current = self.node.log.configuration_index();
        if asked.expected.is_some_and(|expected| expected != current) {
            return Err(AdminRefusal::Unexpected { current });
        }
        if !rules.may_change_members(self.node.log.commit(), self.leader.noop_index) {
            return Err(AdminRefusal::NotReady);
        }
        if self.changes_or_transfers() {
            return Err(AdminRefusal::InProgress);
        }
        configuration.check(&asked.change, rules)?;
        let last = self.node.log.last().index;
        let next = configuration.changed(&asked.change, last.next());
        if next.voters.is_empty() {
            return Err(AdminRefusal::NoVoters);
        }
        for id in &asked.change.promote {
            if !self.leader.is_caught_up(*id, last, rules) {
                let entries = self.leader.progress.get(id).map_or(last.0, |progress| progress.lacks(last));
                return Err(AdminRefusal::NotCaughtUp { id: *id, entries });
            }
        }
        self.check_voters_to_be(now, &next)?;
        self.check_state_stays(now, &next)?;
        Ok(next)
    }

    /// A learner counts for no quorum, but it may have the only state.
    fn check_state_stays(&self, now: Instant, next: &Configuration) -> Result<(), AdminRefusal> {
        let timeout = self.node.election_timeout();
        let has_state = |id: &NodeId| {
            !self.node.product.advice.stateless.contains(id)
                && self.leader.progress.get(id).is_some_and(|progress| progress.is_active(now, timeout))
        };
        let any_state = |configuration: &Configuration| configuration.members().keys().any(has_state);
        if self.node.is_stateless() && any_state(self.configuration()) && !any_state(next) {
            return Err(AdminRefusal::NoQuorum { active: 0, voters: next.voters.len() });
        }
        Ok(())
    }

    /// Whether a configuration is joint or not yet committed, or a transfer is under way.
    pub(crate) fn changes_or_transfers(&self) -> bool {
        self.node.change_is_open() || self.leader.transfer_to().is_some()
    }

    /// Voters change only while those to be could commit at once; else the cluster might stop for want of one that
    /// is not there.
    fn check_voters_to_be(&self, now: Instant, next: &Configuration) -> Result<(), AdminRefusal> {
        if !next.is_joint() {
            return Ok(());
        }
        let (last, rules, timeout) =
            (self.node.log.last().index, self.node.settings.rules, self.node.election_timeout());
        let is_active = |id: &NodeId| {
            self.leader.progress.get(id).is_some_and(|progress| progress.is_active(now, timeout))
        };
        let is_there = |id: &&NodeId| {
            **id == self.node.id
                || (is_active(id)
                    && !self.node.is_stalled(**id)
                    && self.leader.is_caught_up(**id, last, rules))
        };
        // One without a state acknowledges entries, but a member that leaves may take the last state with it.
        // A promotion must go ahead, because the learner may have that state.
        let loses_voter = self.configuration().voters.keys().any(|id| !next.voters.contains_key(id));
        let counts = |id: &&NodeId| !(loses_voter && self.node.product.advice.stateless.contains(id));
        let (active, voters) =
            (next.voters.keys().filter(counts).filter(is_there).count(), next.voters.len());
        if rules.may_enter_joint(active, voters) {
            Ok(())
        } else {
            Err(AdminRefusal::NoQuorum { active, voters })
        }
    }

    pub(crate) fn begin_change(
        &mut self,
        now: Instant,
        asked: &ChangeRequest,
        next: Configuration,
        out: &mut Vec<Effect>,
    ) -> Leadership {
        self.leader.change = Some(PendingChange { request: asked.request, deadline: asked.deadline });
        self.append_configuration(now, next, out)
    }

    /// The configuration in force.
    pub(crate) fn configuration(&self) -> &Arc<Configuration> {
        self.node.log.configuration().expect("a leader is a voter of a configuration")
    }

    /// After a commit: does what the commit of a configuration allows. The leader continues what an earlier leader
    /// began.
    pub(crate) fn settle_configuration(&mut self, now: Instant, out: &mut Vec<Effect>) -> Leadership {
        let (log, rules) = (&self.node.log, self.node.settings.rules);
        let (index, commit) = (log.configuration_index(), log.commit());
        let configuration = Arc::clone(self.configuration());
        let may_settle = if configuration.is_joint() {
            rules.may_leave_joint(index, commit)
        } else {
            rules.is_settled(index, commit)
        };
        if !may_settle || self.leader.settled.replace(index) == Some(index) {
            return ControlFlow::Continue(());
        }
        // While it is joint, both majorities must agree. Once the joint configuration is committed, a majority of the old
        // voters holds it, and no leader can be elected by the old ones alone: now the new ones may decide alone (thesis,
        // 4.3). Any leader finds this in its log, so a change that a crash interrupted is completed by the next leader.
        if configuration.is_joint() {
            let next = configuration.left(self.node.log.last().index.next());
            return self.append_configuration(now, next, out);
        }
        if let Some(change) = self.leader.change.take() {
            out.push(Effect::Reply { request: change.request, result: Ok(index) });
        }
        if !configuration.voters.contains_key(&self.node.id) {
            // The others learn of the commit before they lose their leader (thesis, 4.2.2).
            self.start_round(now, out);
        }
        // A leader that the change removes leads until here, although it is no voter: without it, nobody might be able to
        // commit the change (thesis, 4.2.2).
        self.drop_removed(&configuration, out);
        self.follow_configuration(now)?;
        // A removed node answers no round that is under way; a leader that is left alone needs no answer.
        self.confirm_reads(now, out);
        ControlFlow::Continue(())
    }

    /// The open configurations have changed: this node steps down if it is a voter of none, starts again with members of
    /// another session than before, and begins to send to those that were added.
    pub(crate) fn follow_configuration(&mut self, now: Instant) -> Leadership {
        if !self.node.is_voter() {
            return ControlFlow::Break("is a voter no longer");
        }
        let followers = self.node.followers();
        let (last, before) = (self.node.log.last().index, self.node.log.before().index);
        for (id, session) in followers {
            if self.leader.progress.get(&id).is_none_or(|progress| progress.session != session) {
                let mut progress = Progress::new(now, session, last);
                progress.probe_from(last.next(), before);
                self.leader.progress.insert(id, progress);
            }
        }
        ControlFlow::Continue(())
    }

    /// Answers administrators whose time is up.
    pub(crate) fn expire_admin(&mut self, now: Instant, out: &mut Vec<Effect>) -> Leadership {
        if let Some(change) = self.leader.change.take_if(|change| change.deadline <= now) {
            let result = Err(AdminRefusal::Timeout);
            out.push(Effect::Reply { request: change.request, result });
        }
        self.expire_transfer(now, out)
    }
}

impl PendingChange {
    /// Leadership ended while the change was under way: another leader continues it, or replaces it.
    pub(crate) fn give_up(&self, out: &mut Vec<Effect>) {
        let result = Err(AdminRefusal::LeadershipLost);
        out.push(Effect::Reply { request: self.request, result });
    }
}

impl Node {
    /// Whether the configuration in force is joint, or not known to be committed.
    pub(crate) fn change_is_open(&self) -> bool {
        self.log.configuration().is_some_and(|configuration| configuration.is_joint())
            || self.log.configuration_index() > self.log.commit()
    }

    /// Everybody whom a leader sends entries to, with their sessions: all members, and those that are removed as long
    /// as that is not committed.
    pub(crate) fn followers(&self) -> BTreeMap<NodeId, Session> {
        let mut followers = BTreeMap::new();
        for (_, configuration) in self.log.open_configurations() {
            followers.extend(configuration.members().into_iter().map(|(id, member)| (id, member.session)));
        }
        followers.remove(&self.id);
        followers
    }

    /// After each step: reports a configuration that came into force, and the commit of this node's own removal.
    pub(crate) fn tell_configuration(&mut self, out: &mut Vec<Effect>) {
        let removed = self.log.committed_configuration().and_then(|(_, c)| c.removed.get(&self.id).copied());
        if let Some(index) = removed {
            self.told.tell_removal(index, out);
        }
        let in_force = self.log.configuration();
        let is_told = match (in_force, &self.told.in_force) {
            (Some(in_force), Some(told)) => Arc::ptr_eq(in_force, told),
            (in_force, told) => in_force.is_none() && told.is_none(),
        };
        if is_told {
            return;
        }
        self.told.in_force = in_force.cloned();
        if let Some(configuration) = &self.told.in_force {
            out.push(Effect::Observe(Observation::ConfigurationChanged {
                index: self.log.configuration_index(),
                joint: configuration.is_joint(),
                voters: configuration.voters.keys().copied().collect(),
                learners: configuration.learners.keys().copied().collect(),
            }));
        }
    }
}
