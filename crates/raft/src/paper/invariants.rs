//! What a node believes after each step. A state that contradicts itself stops the program at the step that made it,
//! and not where it does harm. Debug builds check it in each step, and so does the simulator.
//!
//! Each check takes constant time, or time for each member. None of them depends on what a peer claims: a peer that lies
//! must not be able to stop this node.

use std::collections::{BTreeMap, BTreeSet};

use super::node::{APPLY_ENTRIES_MAX, Node, UNAPPLIED_ENTRIES_MAX};
use super::role::{Candidate, Follower, Leader, PreCandidate, ROUNDS_REMEMBERED, Role};
use crate::types::{NodeId, Term};
use crate::{Configuration, Raft, RoleName};

impl Raft {
    /// Checks that the state does not contradict itself, between two calls of [`Raft::step`].
    ///
    /// # Panics
    /// If it does, which is a bug. The message says what was expected and what was found.
    pub(crate) fn assert_invariants(&self) {
        self.node.log.assert_invariants();
        self.node.proposals.assert_invariants();
        self.node.timing.assert_invariants(&self.node.settings);
        self.node.assert_product_invariants();
        self.node.assert_terms(self.role.name(), self.leader());
        self.node.assert_progress_of_apply();
        let (round, follows) = match &self.role {
            Role::Follower(follower) => {
                follower.assert_invariants(&self.node);
                (None, follower.leader.is_some())
            }
            Role::PreCandidate(candidate) => {
                candidate.assert_invariants(&self.node);
                (None, false)
            }
            Role::Candidate(candidate) => {
                candidate.assert_invariants(&self.node);
                (None, false)
            }
            Role::Leader(leader) => {
                leader.assert_invariants(&self.node);
                leader.assert_followers(&self.node);
                (Some(leader.round), false)
            }
        };
        let handed = self.node.log.is_applying().then_some(self.node.log.handed());
        self.node.reads.assert_invariants(round, follows, self.node.log.commit(), handed);
    }
}

impl Node {
    fn assert_terms(&self, role: RoleName, leader: Option<NodeId>) {
        let (term, last) = (self.hard_state.term, self.log.last());
        assert!(last.term <= term, "the log ends with {last}, but the term is {term}");
        assert!(self.started_in <= term, "this node started in term {}, and is in {term}", self.started_in);
        assert!(
            !self.must_write_hard_state(),
            "{:?} is not written, but {:?}",
            self.hard_state,
            self.written
        );
        assert_eq!(self.reported, (role, term), "role and term were reported when they changed");
        let last_leader_term = self.last_leader.map_or(Term(0), |(_, term)| term);
        assert!(last_leader_term <= term, "a leader of {last_leader_term} was heard in term {term}");
        if let Some(leader) = leader {
            assert_eq!(self.last_leader, Some((leader, term)), "the latest leader is the present one");
        }
    }

    fn assert_progress_of_apply(&self) {
        let (before, covered) = (self.log.before(), self.covered);
        assert!(before.index <= covered, "the log begins behind {before}, but {covered} is stored elsewhere");
        let unapplied = self.log.handed().0 - self.log.applied().0;
        let limit = UNAPPLIED_ENTRIES_MAX + APPLY_ENTRIES_MAX as u64;
        assert!(
            unapplied < limit || self.log.is_installing(),
            "{unapplied} entries are handed to apply, fewer than {limit} may be"
        );
    }

    /// A `role` that only a voter may have.
    fn assert_voter(&self, role: RoleName) {
        assert!(self.is_voter(), "{} is a {}, but no voter", self.id, role.as_str());
    }

    fn assert_granted(&self, granted: &BTreeSet<NodeId>) {
        let is_voter = |id: NodeId| self.log.configuration().is_some_and(|known| known.is_voter(id));
        for id in granted.iter().filter(|id| **id != self.id) {
            assert!(is_voter(*id), "{id} has granted its vote, but is no voter");
        }
    }
}

impl Follower {
    fn assert_invariants(&self, node: &Node) {
        let last = node.log.last();
        let Follower { leader, leader_contact, unheard_since, verified, .. } = self;
        assert!(*verified <= last.index, "{verified} equals the leader's entry, but the log ends at {last}");
        assert_eq!(leader.is_some(), leader_contact.is_some(), "a leader is known exactly if it was heard");
        assert!(
            unheard_since.is_none() || leader.is_some(),
            "no leader is known, but one has said since {unheard_since:?} that it does not hear this node"
        );
    }
}

impl PreCandidate {
    fn assert_invariants(&self, node: &Node) {
        node.assert_voter(RoleName::PreCandidate);
        node.assert_granted(&self.granted);
        assert!(self.granted.contains(&node.id), "a pre-candidate would vote for itself");
    }
}

impl Candidate {
    fn assert_invariants(&self, node: &Node) {
        node.assert_voter(RoleName::Candidate);
        node.assert_granted(&self.granted);
        assert_eq!(node.hard_state.voted_for, Some(node.id), "a candidate votes for itself");
        let (own_vote, flushed) = (self.own_vote, node.log.flushed_io());
        assert!(
            own_vote <= node.log.last_io(),
            "the own vote depends on {own_vote:?}, but the last append is {:?}",
            node.log.last_io()
        );
        assert!(
            self.granted.contains(&node.id) || !node.settings.rules.own_vote_counts(own_vote, flushed),
            "the own vote of {own_vote:?} counts, since {flushed:?} is durable, but it was not counted"
        );
    }
}

impl Leader {
    fn assert_invariants(&self, node: &Node) {
        node.assert_voter(RoleName::Leader);
        let (term, last, commit) = (node.hard_state.term, node.log.last(), node.log.commit());
        assert_eq!(node.hard_state.voted_for, Some(node.id), "a leader has voted for itself");
        assert!(node.handover.is_none(), "this leader still waits for what became of its own transfer");
        let noop = self.noop_index;
        assert!(noop <= last.index, "the no-op is entry {noop}, but the log ends at {last}");
        assert_eq!(last.term, term, "the log ends with an entry of the leader's term, as {last}");
        if let (Some(first), Some(newest)) = (self.batches.front(), self.batches.back()) {
            assert!(first.last > commit, "a batch up to {} waits, but {commit} is committed", first.last);
            assert!(first.last <= newest.last, "{} comes before {} in batches", first.last, newest.last);
            assert_eq!(newest.last, last.index, "the last batch ends with the log");
        } else {
            assert_eq!(commit, last.index, "no batch waits, so the log is committed");
        }
        let batches = self.batches.len();
        let newest = batches.checked_sub(2).and_then(|place| self.batches.get(place));
        assert!(
            newest.is_none_or(|batch| batch.last < last.index),
            "the last of {batches} batches adds entries"
        );
        let sent = self.rounds_sent.back().map(|(round, _)| *round);
        assert_eq!(sent, Some(self.round), "the latest round was sent");
        let rounds = self.rounds_sent.len();
        assert!(rounds <= ROUNDS_REMEMBERED, "{rounds} rounds are known, at most {ROUNDS_REMEMBERED} may be");
        let recent = self.recent.index();
        assert!(recent <= last.index, "the log reached {recent} earlier, but it ends at {last}");
        let settled = self.settled.unwrap_or_default();
        assert!(settled <= commit, "the configuration of {settled} is settled, but {commit} is committed");
    }

    /// Every member of an open configuration has its progress. Members that only an earlier configuration names keep it
    /// until the latest one is settled.
    fn assert_followers(&self, node: &Node) {
        for progress in self.progress.values() {
            progress.assert_invariants(&node.log, self.round, node.settings.window_messages);
        }
        assert!(!self.progress.contains_key(&node.id), "a leader sends nothing to itself, {}", node.id);
        for (index, configuration) in node.log.open_configurations() {
            for id in member_ids(configuration).filter(|id| *id != node.id) {
                assert!(self.progress.contains_key(&id), "member {id} of {index} has no progress");
            }
        }
        let configuration = node.log.configuration().expect("a leader is a voter of a configuration");
        for (id, progress) in &self.progress {
            let session = configuration.member(*id).map(|member| member.session);
            assert!(
                session.is_none_or(|session| session == progress.session),
                "{id} has session {session:?}, but its progress is of {:?}",
                progress.session
            );
        }
        if self.settled == Some(node.log.configuration_index()) && !configuration.is_joint() {
            for id in self.progress.keys() {
                assert!(configuration.member(*id).is_some(), "{id} is no member, but it has progress");
            }
        }
    }
}

/// Some may come twice.
fn member_ids(configuration: &Configuration) -> impl Iterator<Item = NodeId> + '_ {
    let Configuration { voters, outgoing, learners, .. } = configuration;
    [voters, outgoing, learners].into_iter().flat_map(BTreeMap::keys).copied()
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::Arc;

    use super::*;
    use crate::paper::progress::Flow;
    use crate::types::{Instant, LogIndex, LogPosition};
    use crate::{HardState, Member, RecoveredState, Settings};

    /// Node 1 of three, which leads term 2.
    fn leader() -> Raft {
        let voters = (1..=3).map(|id| (NodeId(id), Member::default())).collect();
        let configuration = Arc::new(Configuration { voters, ..Configuration::default() });
        let last = LogPosition { index: LogIndex(1), term: Term(1) };
        let recovered = RecoveredState {
            last,
            runs: vec![last],
            configurations: vec![(LogIndex(1), configuration)],
            applied: LogIndex(1),
            ..RecoveredState::default()
        };
        let hard_state = HardState { term: Term(2), voted_for: Some(NodeId(1)) };
        let raft = Raft::new(Instant(0), NodeId(1), Settings::default(), 1, hard_state, recovered);
        let mut raft = raft.unwrap();
        raft.become_leader(Instant(1), &mut Vec::new());
        raft.node.note_appends(Instant(1));
        raft
    }

    fn notices(contradict: impl FnOnce(&mut Node, &mut Leader), expected: &str) {
        let mut raft = leader();
        raft.assert_invariants();
        let Role::Leader(leader) = &mut raft.role else { panic!("it leads") };
        contradict(&mut raft.node, leader);
        let noticed = catch_unwind(AssertUnwindSafe(|| raft.assert_invariants()));
        let message = *noticed.expect_err(expected).downcast::<String>().expect("assertions have arguments");
        assert!(message.contains(expected), "{message:?} should say {expected:?}");
    }

    #[test]
    fn a_state_that_contradicts_itself_is_noticed() {
        let of = |leader: &mut Leader, id: u64, change: fn(&mut crate::paper::progress::Progress)| {
            change(leader.progress.get_mut(&NodeId(id)).unwrap());
        };
        notices(|node, _| node.hard_state.term = Term(1), "the log ends with 2@2, but the term is 1");
        notices(|node, _| node.hard_state.voted_for = None, "is not written");
        notices(|_, leader| leader.noop_index = LogIndex(9), "the no-op is entry 9");
        notices(|_, leader| leader.round = 7, "the latest round was sent");
        notices(|_, leader| leader.batches.clear(), "no batch waits, so the log is committed");
        notices(|_, leader| drop(leader.progress.remove(&NodeId(3))), "3 of 1 has no progress");
        notices(|_, leader| of(leader, 2, |peer| peer.next_index = LogIndex(0)), "0 is to be sent next");
        notices(|_, leader| of(leader, 2, |peer| peer.match_index = LogIndex(5)), "5 matches");
        notices(|_, leader| of(leader, 2, |peer| peer.echoed_round = 5), "round 5 was echoed");
        notices(
            |_, leader| {
                of(leader, 2, |peer| {
                    let Flow::Replicate(window) = &mut peer.flow else { panic!("it replicates") };
                    window.push(LogIndex(2), 7);
                });
            },
            "appends on their way end at 2, then at 2",
        );
    }
}
