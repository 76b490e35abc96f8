//! What a member tells other nodes about its data: which cluster it is of, where that came from, and how far its log reaches.
//!
//! A directory cannot know that it is out of date. It finds out by comparing its own testimony with that of others; see
//! [`verdict`](super::verdict).

use std::collections::BTreeMap;

use kuberaft_raft::internal::Promised;
use kuberaft_raft::{Configuration, Status};
use kuberaft_types::{ClusterId, LogIndex, LogPosition, NodeId, Term};
use serde::{Deserialize, Serialize};

/// One member's account of its data. On the wire it is JSON, and a later version may add fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Testimony {
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
    pub name: String,
    pub peer_addr: Option<String>,
    /// In Kubernetes, the StatefulSet that the node runs in. Pods of others may have had the same names and addresses.
    pub home: Option<String>,
    pub lineage: Lineage,
    /// `None` while the node is still reading its log.
    pub log: Option<LogSummary>,
    /// What the receiver of this testimony has promised to this process.
    pub promised: Promised,
    /// In a call, the address at which the receiver was reached.
    pub reached_at: Option<String>,
}

/// The clusters that a directory's data belonged to before. Only the member that was recovered or restored knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// Those that its cluster replaces.
    pub predecessors: Vec<ClusterId>,
    /// Those that it was adopted from. They continue next to it.
    pub originals: Vec<ClusterId>,
}

/// How far a member's log reaches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct LogSummary {
    pub term: Term,
    pub leader: Option<NodeId>,
    pub last: LogIndex,
    pub commit: LogIndex,
    /// Where the latest terms begin, rising.
    pub terms: Vec<LogPosition>,
    /// The latest configuration, committed or not.
    pub configuration: Configuration,
    pub configuration_index: LogIndex,
}

impl From<Status> for LogSummary {
    fn from(status: Status) -> Self {
        Self {
            term: status.term,
            leader: status.leader,
            last: status.last_log_index,
            commit: status.commit_index,
            terms: status.latest_terms.to_vec(),
            configuration: status.configuration.as_deref().cloned().unwrap_or_default(),
            configuration_index: status.configuration_index,
        }
    }
}

impl LogSummary {
    /// Returns the term of an entry, if the log has it and it is of one of the latest terms.
    pub(crate) fn term_at(&self, index: LogIndex) -> Option<Term> {
        let run = self.terms.iter().rfind(|run| run.index <= index).filter(|_| index <= self.last);
        run.map(|run| run.term)
    }

    pub(super) fn committed(&self) -> Option<LogPosition> {
        self.term_at(self.commit).map(|term| LogPosition { index: self.commit, term })
    }

    /// Whether this log certainly lacks the last entry that `other` has committed.
    pub(super) fn lacks_commit_of(&self, other: &Self) -> bool {
        let terms = self.term_at(other.commit).zip(other.term_at(other.commit));
        self.last < other.commit || terms.is_some_and(|(own, theirs)| own != theirs)
    }

    /// Whether both logs have committed an entry at one index, and those certainly differ. Raft never leads to that.
    pub(super) fn contradicts(&self, other: &Self) -> bool {
        let index = self.commit.min(other.commit);
        self.term_at(index).zip(other.term_at(index)).is_some_and(|(own, theirs)| own != theirs)
    }

    pub(super) fn has_sole_voter(&self, id: NodeId) -> bool {
        self.configuration.is_voter(id) && self.configuration.other_voters(id).next().is_none()
    }

    /// Whether `id` is a member, or was one.
    pub(super) fn has_heard_of(&self, id: NodeId) -> bool {
        self.configuration.member(id).is_some() || self.configuration.removed.contains_key(&id)
    }

    fn has_removed_a_member_of(&self, other: &Self) -> bool {
        other.configuration.members().keys().any(|id| self.configuration.removed.contains_key(id))
    }
}

impl Testimony {
    /// Encodes it for the wire.
    ///
    /// # Panics
    /// Never: string keys always encode.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a testimony has only string keys")
    }

    /// Returns `None` for no bytes, which a node without a cluster or of an earlier version sends, and for malformed ones.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }

    /// Whether `other` is another node of the same cluster.
    pub(crate) fn is_peer_of(&self, other: &Self) -> bool {
        self.cluster_id == other.cluster_id && self.node_id != other.node_id
    }

    /// Whether this node's cluster was recovered or restored from the cluster of `old`, directly or through others.
    pub(super) fn succeeds(&self, old: &Self) -> bool {
        let is_unrelated = self.cluster_id == old.cluster_id
            || self.home != old.home
            || self.lineage.originals.contains(&old.cluster_id);
        if is_unrelated || old.lineage.predecessors.contains(&self.cluster_id) {
            return false;
        }
        if self.lineage.predecessors.contains(&old.cluster_id) {
            return true;
        }
        // Members that joined later have no lineage, and a backup has none. But a recovery lists the old members as removed,
        // and that list is replicated. Node ids are random, so no unrelated cluster has them.
        let (Some(new), Some(before)) = (&self.log, &old.log) else { return false };
        // The survivor keeps its id, so an earlier copy of its directory is known only by the members that it lists.
        let is_survivor =
            new.configuration.member(old.node_id).is_some() && new.has_removed_a_member_of(before);
        let was_dropped = new.configuration.removed.contains_key(&old.node_id) || is_survivor;
        // Two survivors that were both recovered have dropped each other. Neither is the other's successor.
        was_dropped && !before.has_removed_a_member_of(new)
    }

    /// Whether this node is the only voter by its own log, and `other` proves that its cluster has gone further.
    ///
    /// Nothing is committed without a sole voter's disk, up to and including the next configuration. So lagging cannot
    /// explain it: the directory is an earlier copy.
    pub(super) fn is_outgrown_by(&self, other: &Self) -> bool {
        let (Some(own), Some(theirs)) = (&self.log, &other.log) else { return false };
        // If they list somebody that was removed here, theirs is the earlier copy.
        let is_comparable = self.cluster_id == other.cluster_id
            && own.has_sole_voter(self.node_id)
            && !own.has_removed_a_member_of(theirs);
        // This node may have written on alone since it went back, so a longer log proves nothing.
        let added_by = theirs.configuration.member(other.node_id).map(|member| LogIndex(member.session.0));
        let has_missed_member =
            added_by.is_some_and(|index| index <= theirs.commit) && !own.has_heard_of(other.node_id);
        let has_missed_change = own.configuration_index < theirs.configuration_index
            && theirs.configuration_index <= theirs.commit;
        is_comparable && (has_missed_member || has_missed_change || own.lacks_commit_of(theirs))
    }

    /// Whether this node is alone in its cluster, under the name and address of a member of `other`'s cluster.
    pub(super) fn stands_in_for_member_of(&self, other: &Self) -> bool {
        let is_alone = self.log.as_ref().is_some_and(|own| own.configuration.members().len() == 1);
        self.cluster_id != other.cluster_id && is_alone && other.expects(&self.name, self.peer_addr.as_ref())
    }

    /// Whether this caller's cluster has another member with the name and the address of the node that it called.
    pub(super) fn expects(&self, name: &str, peer_addr: Option<&String>) -> bool {
        let Some(log) = &self.log else { return false };
        let is_at_address = |address: &Option<String>| match (address, peer_addr) {
            // One address has many spellings, but the call shows where the recorded one leads.
            (Some(recorded), Some(advertised)) => recorded == advertised || *address == self.reached_at,
            _ => true,
        };
        let members = log.configuration.members();
        members.iter().any(|(id, member)| {
            *id != self.node_id && member.name == name && is_at_address(&member.peer_addr)
        })
    }

    /// Whether this node's log is empty, although `other` counts it as a voter. A member is promoted only after it has caught up,
    /// so the directory is a copy from the moment when it was added.
    pub(super) fn is_blank_voter_of(&self, other: &Self) -> bool {
        let (Some(own), Some(theirs)) = (&self.log, &other.log) else { return false };
        self.is_peer_of(other) && own.last == LogIndex(0) && theirs.configuration.is_voter(self.node_id)
    }

    /// Whether its cluster began empty and has never lost a member.
    pub(super) fn has_no_past(&self) -> bool {
        let has_removed_nobody = self.log.as_ref().is_some_and(|log| log.configuration.removed.is_empty());
        self.lineage == Lineage::default() && has_removed_nobody
    }

    /// The peer addresses of its cluster's members, by name, as far as it knows them.
    pub(super) fn contacts(&self) -> BTreeMap<String, String> {
        let members = self.log.iter().flat_map(|log| log.configuration.members().into_values());
        let addresses = members.map(|member| (&member.name, &member.peer_addr));
        let addresses = addresses.chain([(&self.name, &self.peer_addr)]);
        addresses.filter_map(|(name, address)| Some((name.clone(), address.clone()?))).collect()
    }
}
