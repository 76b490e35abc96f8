//! The messages by which members renew the store's leases without an entry, and what their sender needs of Raft.
//!
//! A node ignores these messages. The replica around it takes them first, as `replica/src/parts/renewals` describes.

use std::time::Duration;

use kuberaft_types::LeaseId;

use crate::extensions::reads::LocalReads;
use crate::paper::role::Role;
use crate::types::{Instant, LogIndex, NodeId, ReadId, Term};
use crate::{Configuration, Raft};

/// A lease, as one entry has left it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseVersion {
    /// The lease.
    pub id: LeaseId,
    /// The entry that last set its time.
    pub set_by: LogIndex,
}

/// A time that belongs to one version of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTime {
    /// The version.
    pub lease: LeaseVersion,
    /// By the sender's countdown, which may pause.
    pub time: Duration,
}

/// Renewals to remember, or leases whose last renewal is wanted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseCall {
    /// Their time begins again.
    pub renewed: Vec<LeaseVersion>,
    /// The response has their ages.
    pub wanted: Vec<LeaseId>,
    /// It also has a page of all ages, from this lease on.
    pub all_from: Option<LeaseId>,
}

impl LeaseCall {
    /// Whether it asks for any age.
    #[must_use]
    pub fn wants_ages(&self) -> bool {
        !self.wanted.is_empty() || self.all_from.is_some()
    }

    /// How many leases it names.
    #[must_use]
    pub fn lease_count(&self) -> usize {
        self.renewed.len() + self.wanted.len()
    }
}

/// A [`LeaseCall`] from a follower to its leader, or the other way round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseQuestion {
    /// The response repeats it.
    pub id: ReadId,
    /// Only a member in this term responds.
    pub term: Term,
    /// What is asked.
    pub call: LeaseCall,
}

/// The response to a [`LeaseQuestion`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseAnswer {
    /// The question.
    pub id: ReadId,
    /// The term of both members.
    pub term: Term,
    /// From the leader: a read index.
    pub index: LogIndex,
    /// From the leader: as in [`Signal::ReadIndexAt`](crate::Signal::ReadIndexAt).
    pub announced: LogIndex,
    /// From the leader: the renewals that must go through the log instead.
    pub closed: Vec<LeaseVersion>,
    /// How long ago the wanted leases were last renewed in memory.
    pub ages: Vec<LeaseTime>,
    /// From the leader: how long they would live without those renewals.
    pub counted: Vec<LeaseTime>,
    /// Where the next page begins, if there is one.
    pub next_from: Option<LeaseId>,
    /// The sender may not know of renewals that are older than this.
    pub horizon: Duration,
    /// The sender has led the term before, and so has seen all renewals up to the horizon.
    pub is_complete: bool,
}

/// Where a node stands in its term.
#[derive(Clone, Copy, Debug)]
pub struct TermStanding<'a> {
    /// The node.
    pub node: NodeId,
    /// Its term.
    pub term: Term,
    /// The leader, unless none is known or it does not hear this node.
    pub leader: Option<NodeId>,
    /// At a leader that has committed an entry of its term: what a read would wait for.
    pub read_index: Option<LogIndex>,
    /// At a leader: a later entry that the read would wait for too, since a follower may have committed it. Otherwise 0.
    pub announced: LogIndex,
    /// Whether the node would still be in this term after a restart.
    pub is_term_durable: bool,
    /// The configuration in force.
    pub configuration: Option<&'a Configuration>,
    /// The entry of that configuration.
    pub configuration_index: LogIndex,
}

/// Returns where `raft` stands, without the cost of a whole status.
#[must_use]
#[inline]
pub fn term_standing(raft: &Raft, now: Instant) -> TermStanding<'_> {
    let Raft { node, role } = raft;
    let (term, commit) = (node.hard_state.term, node.log.commit());
    let is_unheard = matches!(role, Role::Follower(follower) if follower.is_unheard(node, now));
    let may_read =
        matches!(role, Role::Leader(leader) if node.settings.rules.may_read(commit, leader.noop_index));
    TermStanding {
        node: node.id,
        term,
        leader: raft.leader().filter(|_| !is_unheard),
        read_index: may_read.then_some(commit),
        announced: if let Role::Leader(leader) = role { leader.announced_index(node) } else { LogIndex(0) },
        is_term_durable: node.log.term_at(node.log.durable()) == Some(term),
        configuration: node.log.configuration().map(AsRef::as_ref),
        configuration_index: node.log.configuration_index(),
    }
}

impl Raft {
    /// Takes reads for which the leader of the present term has confirmed `index`, and that wait for `announced` too.
    pub(crate) fn on_confirmed(
        &mut self,
        now: Instant,
        reads: LocalReads,
        index: LogIndex,
        announced: LogIndex,
    ) {
        if let Role::Follower(follower) = &self.role {
            let commit =
                self.node.settings.rules.commit_at_follower(&self.node.log, follower.verified, index);
            self.node.log.commit_to(commit);
        }
        self.node.reads.add_announced(now, index, announced, vec![reads]);
    }
}
