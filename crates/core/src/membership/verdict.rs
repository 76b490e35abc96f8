//! Whether a member's cluster has moved on without its directory, judging by the [`Testimony`] of other nodes.
//!
//! | the directory | proof | verdict |
//! | --- | --- | --- |
//! | is of a cluster that was recovered or restored elsewhere | the successor, at an address that this node knows | stop |
//! | was empty, and founded a cluster in a member's place | that member's cluster calls | rejoin |
//! | is a copy from when it was the only voter | a member that has committed more | rejoin |
//! | is any other earlier copy | a member to which it promised more | stop |
//! | has committed entries that the cluster has lost | the leader lacks them | stop |
//!
//! No verdict deletes data. A cluster that merely responds at this node's addresses proves nothing.

use std::collections::BTreeMap;

use super::testimony::{Lineage, Testimony};
use super::{Astray, HelloAnswer, InitialCluster, astray};
use crate::raft::internal::{Caution, Promised};
use crate::types::{ClusterId, LogIndex};

/// Why a member must not serve from its directory. `witness` is the name of the node whose testimony proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Verdict {
    /// Its cluster was replaced by `successor`.
    Superseded { witness: String, successor: ClusterId },
    /// It runs alone, and belongs in `cluster_id` instead. It sets its data aside, and joins through `contacts` as a new node.
    Displaced { witness: String, cluster_id: ClusterId, contacts: BTreeMap<String, String> },
    /// Its disk `holds` less than it has `promised`, so it may have forgotten votes and acknowledged entries.
    WentBack { witness: String, promised: Promised, holds: Promised },
    /// The leader lacks its entry `committed`: a majority of the disks went back, and this one did not.
    Forked { witness: String, committed: LogIndex },
}

/// Decides whether a member may start, and with what caution it votes. `answers` are from the nodes that it asked at the
/// addresses that it knows, after it had read its log.
///
/// # Errors
/// Why it must not start.
pub fn on_start(own: &Testimony, answers: &[Testimony]) -> Result<Caution, Verdict> {
    if let Some(verdict) = answers.iter().find_map(|answer| on_answer(own, answer)) {
        return Err(verdict);
    }
    let mut caution = Caution::default();
    let Some(log) = &own.log else { return Ok(caution) };
    let holds = Promised { term: log.term, index: log.last };
    let is_peer = |answer: &&Testimony| answer.cluster_id == own.cluster_id && answer.node_id != own.node_id;
    for peer in answers.iter().filter(is_peer) {
        let witness = peer.name.clone();
        if holds < peer.promised {
            return Err(Verdict::WentBack { witness, promised: peer.promised, holds });
        }
        let Some(theirs) = &peer.log else { continue };
        // A sole voter that went back has elected itself, and may have committed a history of its own.
        let is_stray = theirs.has_sole_voter(peer.node_id) && !theirs.has_heard_of(own.node_id);
        if is_stray || peer.is_outgrown_by(own) {
            continue;
        }
        // A leader holds all that was committed up to its term (paper, 5.4).
        let is_later_leader = theirs.leader == Some(peer.node_id) && theirs.term >= log.term;
        if is_later_leader && theirs.lacks_commit_of(log) {
            return Err(Verdict::Forked { witness, committed: log.commit });
        }
        caution.term = caution.term.max(theirs.term);
        if let Some(committed) = theirs.committed().filter(|at| at.index > caution.committed.index) {
            caution.committed = committed;
        }
    }
    Ok(caution)
}

/// Judges the answer of a node that this one asked at an address that it knows. `own` must not be older than `answer`.
#[must_use]
pub fn on_answer(own: &Testimony, answer: &Testimony) -> Option<Verdict> {
    if answer.succeeds(own) {
        return Some(Verdict::Superseded { witness: answer.name.clone(), successor: answer.cluster_id });
    }
    own.is_outgrown_by(answer).then(|| displaced_by(answer))
}

/// Judges the testimony of a node that called this one. `own` must not be older than `caller`. `is_listed_alone`: this node was
/// started without the address of any other, so it could not ask anybody before it founded its cluster.
///
/// A call never stops a cluster that has other voters. A test cluster that was restored from its backup may well call.
#[must_use]
pub fn on_call(own: &Testimony, caller: &Testimony, is_listed_alone: bool) -> Option<Verdict> {
    let is_later = own.has_no_past() || caller.succeeds(own);
    let is_in_the_way = is_listed_alone && is_later && own.stands_in_for_member_of(caller);
    (is_in_the_way || own.is_outgrown_by(caller)).then(|| displaced_by(caller))
}

fn displaced_by(other: &Testimony) -> Verdict {
    Verdict::Displaced {
        witness: other.name.clone(),
        cluster_id: other.cluster_id,
        contacts: other.contacts(),
    }
}

/// As [`astray`], but a majority of the list ends this node only if that cluster has a place for it. `known` has the latest
/// testimony of each node that was asked, by name.
#[must_use]
pub fn on_list(
    own: &Testimony,
    list: &InitialCluster,
    answers: &BTreeMap<String, HelloAnswer>,
    known: &BTreeMap<String, Testimony>,
) -> Astray {
    // These will stop or rejoin, and have no say meanwhile.
    let must_give_way = |name: &String, answer: &HelloAnswer| {
        let testimony = known.get(name).filter(|other| answer.cluster_id == Some(other.cluster_id));
        answer.cluster_id.is_some_and(|id| own.lineage.predecessors.contains(&id))
            || testimony.is_some_and(|other| own.succeeds(other))
    };
    let mut answers = answers.clone();
    answers.retain(|name, answer| !must_give_way(name, answer));
    let other = match astray(&own.name, own.cluster_id, list, &answers) {
        // In Kubernetes the list is the StatefulSet's, and its pods formed their cluster with the latch's permission.
        Astray::This(other) if own.home.is_none() => other,
        found => return found,
    };
    let mut logs =
        known.values().filter(|them| them.cluster_id == other).filter_map(|them| them.log.as_ref());
    let has_own_name =
        logs.any(|log| log.configuration.members().values().any(|member| member.name == own.name));
    let works_with_others = own.log.as_ref().is_some_and(|log| {
        log.leader.is_some() && log.configuration.other_voters(own.node_id).next().is_some()
    });
    // Somebody chose this directory for a recovery or a restore, so it is not here by mistake.
    let was_chosen = own.lineage != Lineage::default();
    if has_own_name && !works_with_others && !was_chosen {
        return Astray::This(other);
    }
    let why = format!(
        "this node belongs to cluster {}, but most of its member list belongs to cluster {other}, which is not its \
         successor: stop the nodes of the unwanted cluster, move their data directories away and restart them",
        own.cluster_id
    );
    // A list without this node only told it whom to ask when it joined.
    if list.address(&own.name).is_none() { Astray::Others(why) } else { Astray::Unclear(why) }
}

#[cfg(test)]
mod tests;
