//! When a running member asks other nodes whether its cluster has moved on without it, and what follows from their testimony.
//! The rules are those of [`membership`](crate::membership::Verdict).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kuberaft_raft::Configuration;
use kuberaft_types::{LogIndex, LogPosition, NodeId};

use super::peers::Peers;
use super::timers::{
    CALM_PLACE_INTERVAL, INQUIRY_INTERVAL, LATCH_INTERVAL, NEW_STREAM, PLACE_INTERVAL, Timer,
};
use super::{Action, Ending, Errand, Step};
use crate::membership::{LeaderCheck, Testimony, Verdict, is_bystander, on_answer, on_call};

/// Nodes other than a member that is missed are asked in one of so many rounds.
const ROUNDS_PER_ASK: usize = 5;

pub(super) struct Inquiry {
    /// As of this step.
    own: Testimony,
    before_log: LogPosition,
    listed: Option<Vec<String>>,
    leaders: LeaderCheck,
    /// A leader that has yet to be asked.
    unchecked: Option<String>,
    /// The latest answer of each node that is being asked, by name.
    known: BTreeMap<String, Testimony>,
    awaited: BTreeSet<String>,
    /// Since there was last nobody to ask.
    round: usize,
    is_reading_latch: bool,
    pub(super) is_stopping: bool,
    pub(super) covered_configuration: Option<(LogIndex, Arc<Configuration>)>,
}

/// Returns the members and the `listed` nodes, except those that a stream has long been open to: a stream proves the same cluster.
pub fn names_to_ask(
    own: &Testimony,
    listed: &[String],
    connected_for: impl Fn(NodeId) -> Option<Duration>,
) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = listed.iter().cloned().collect();
    for (id, member) in own.log.iter().flat_map(|log| log.configuration.members()) {
        if connected_for(id).is_some_and(|open| open > NEW_STREAM) {
            names.remove(&member.name);
        } else {
            names.insert(member.name.clone());
        }
    }
    names.remove(&own.name);
    names
}

fn end(step: &mut Step<'_>, verdict: Option<Verdict>) {
    step.actions.extend(verdict.map(|verdict| Action::End(Ending::Overtaken(verdict))));
}

impl Inquiry {
    pub(super) fn new(own: Testimony, before_log: LogPosition, listed: Option<Vec<String>>) -> Self {
        Self {
            leaders: LeaderCheck::new(own.clone()),
            own,
            before_log,
            listed,
            unchecked: None,
            known: BTreeMap::new(),
            awaited: BTreeSet::new(),
            round: 0,
            is_reading_latch: false,
            is_stopping: false,
            covered_configuration: None,
        }
    }

    /// Brings this member's testimony up to date. It must not be older than the ones that it is compared with.
    pub(super) fn observe(&mut self, step: &Step<'_>) {
        self.own.log = Some(step.replica.log_summary());
        self.unchecked = self.leaders.observe(&self.own);
    }

    pub(super) fn take_answer(&mut self, step: &mut Step<'_>, name: String, answer: Option<Testimony>) {
        self.awaited.remove(&name);
        let Some(answer) = answer else { return drop(self.known.remove(&name)) };
        self.learn_configuration(&answer);
        let verdict = on_answer(&self.own, &answer).filter(|_| !is_bystander(&self.own, &name, &answer));
        self.known.insert(name, answer);
        end(step, verdict.or_else(|| self.leaders.judge(&self.known.values().cloned().collect::<Vec<_>>())));
    }

    pub(super) fn take_call(&mut self, step: &mut Step<'_>, caller: &Testimony) {
        self.learn_configuration(caller);
        let is_listed_alone =
            self.listed.as_ref().is_some_and(|listed| listed.iter().all(|name| *name == self.own.name));
        end(step, on_call(&self.own, caller, is_listed_alone));
    }

    /// A member that has lost its state may have lost its configuration too, and could then never lead a lagging voter to the entries
    /// that only it has. A peer that has committed the beginning of this log, and no change of members since, has that configuration.
    fn learn_configuration(&mut self, peer: &Testimony) {
        let before = self.before_log;
        let is_missing = self.own.log.as_ref().is_some_and(|log| log.configuration_index == LogIndex(0));
        let Some(theirs) = peer.log.as_ref().filter(|_| is_missing && self.own.is_peer_of(peer)) else {
            return;
        };
        if (LogIndex(1)..=before.index).contains(&theirs.configuration_index)
            && theirs.commit >= before.index
            && theirs.term_at(before.index).is_none_or(|term| term == before.term)
            && theirs.configuration.member(self.own.node_id).is_some()
        {
            self.covered_configuration =
                Some((theirs.configuration_index, Arc::new(theirs.configuration.clone())));
        }
    }

    pub(super) fn step(&mut self, step: &mut Step<'_>, peers: &Peers) {
        self.ask(step, peers);
        let is_lost = step.replica.leader.is_none();
        if is_lost {
            step.timers.hasten(Timer::Place, step.now.after(PLACE_INTERVAL));
        }
        if step.fires(Timer::Place) {
            step.start(Errand::CheckPlace { known: self.known.clone(), rejoins: !self.is_stopping });
        }
        // The latch may have been empty, or out of reach, when this pod started.
        if !is_lost || self.listed.is_some() {
            step.timers.clear(Timer::Latch);
        } else if step.fires(Timer::Latch) {
            self.is_reading_latch = true;
            step.start(Errand::ReadLatch);
        } else if !self.is_reading_latch && !step.timers.is_pending(Timer::Latch, step.now) {
            step.set(Timer::Latch, LATCH_INTERVAL);
        }
    }

    fn ask(&mut self, step: &mut Step<'_>, peers: &Peers) {
        if step.timers.is_pending(Timer::Inquiry, step.now) {
            return;
        }
        let listed = self.listed.as_deref().unwrap_or_default();
        let mut names = names_to_ask(&self.own, listed, |id| peers.link(id)?.connected_for);
        names.extend(self.unchecked.clone());
        self.known.retain(|name, _| names.contains(name));
        if names.is_empty() {
            self.round = 0;
            return;
        }
        for name in names {
            // A pod finds its peers by itself, so it need not be called in a hurry.
            let is_missed =
                self.listed.is_some() && is_member(step, &name) && !self.known.contains_key(&name);
            // Each node is asked on its own, so that one that hangs delays no other.
            if (is_missed || self.round.is_multiple_of(ROUNDS_PER_ASK)) && self.awaited.insert(name.clone()) {
                step.start(Errand::Ask { name, attempt: self.round });
            }
        }
        self.round += 1;
        step.set(Timer::Inquiry, INQUIRY_INTERVAL);
    }

    pub(super) fn end_place_check(&self, step: &mut Step<'_>, has_problem: bool) {
        let has_strangers = self.listed.iter().flatten().any(|name| !is_member(step, name));
        step.set(
            Timer::Place,
            if has_problem || has_strangers { PLACE_INTERVAL } else { CALM_PLACE_INTERVAL },
        );
    }

    pub(super) fn end_latch_read(&mut self) {
        self.is_reading_latch = false;
    }
}

fn is_member(step: &Step<'_>, name: &str) -> bool {
    step.replica.configuration.members().values().any(|member| member.name == name)
}
