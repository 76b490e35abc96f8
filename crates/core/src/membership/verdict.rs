//! Whether a member's cluster has moved on without its directory, judging by the [`Testimony`] of other nodes.
//!
//! | the directory | proof | verdict |
//! | --- | --- | --- |
//! | is of a cluster that was recovered or restored elsewhere | the successor, at the address of a member | stop |
//! | was empty, and founded a cluster in a member's place | that member's cluster calls | rejoin |
//! | is a copy from when it was the only voter | a member that has committed more | rejoin |
//! | is a copy from before its first entry, and knows nobody | a member that counts it as a voter calls | rejoin |
//! | is any other earlier copy | a member to which it promised more | stop |
//! | has committed entries that the cluster has lost | the leader lacks them, or a majority has committed others | stop |
//!
//! No verdict deletes data. A cluster that merely responds at this node's addresses proves nothing.
//!
//! Only a witness can show that a directory went back, so these cases go unnoticed:
//!
//! - All directories went back, or the majority that did reaches no member that knows the newer entries to be committed. After a
//!   restart of all members, nobody may know that of the last entries.
//! - That majority has trimmed its log past a member's last commit before the member returns, which then takes a snapshot. If the
//!   majority has reused the same terms instead, the member may serve its own state until the state digests stop it.
//! - A VM is resumed with its memory, so its process asks nobody. It is replaced only if its leader notices the loss.

use std::collections::BTreeMap;

use kuberaft_raft::internal::{Caution, Promised};
use kuberaft_types::{ClusterId, LogIndex, Term};

use super::testimony::{Lineage, LogSummary, Testimony};
use super::{Astray, HelloAnswer, InitialCluster, Local, astray};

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
    /// The cluster lacks its entry `committed`: a majority of the disks went back, and this one did not.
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
    for peer in answers.iter().filter(|answer| own.is_peer_of(answer)) {
        if holds < peer.promised {
            return Err(Verdict::WentBack { witness: peer.name.clone(), promised: peer.promised, holds });
        }
        let Some(theirs) = cluster_log(own, peer) else { continue };
        caution.term = caution.term.max(theirs.term);
        if let Some(committed) = theirs.committed().filter(|at| at.index > caution.committed.index) {
            caution.committed = committed;
        }
    }
    on_fork(own, answers, log.term).map_or(Ok(caution), Err)
}

/// Returns the listed nodes of which one must respond before `own` starts. A sole voter would serve at once, but its directory may be
/// a copy from before they joined.
#[must_use]
pub fn awaited_at_start<'a>(own: &'a Testimony, list: &'a InitialCluster) -> Vec<&'a str> {
    // After a recovery or a removal, the list may well name nodes that are gone for good.
    let Some(log) = own.log.as_ref().filter(|log| log.has_sole_voter(own.node_id) && own.has_no_past())
    else {
        return Vec::new();
    };
    let never_votes = |name: &str| {
        log.configuration.learners.values().any(|learner| learner.stays_learner && learner.name == name)
    };
    list.others(&own.name).map(|listed| listed.name.as_str()).filter(|name| !never_votes(name)).collect()
}

/// Returns whether `answer`, from the address of the node `asked`, is of a copy of this cluster that takes no member's place. Lists
/// outlive members, and a removed member's machine is a likely place for a restore drill.
#[must_use]
pub fn is_bystander(own: &Testimony, asked: &str, answer: &Testimony) -> bool {
    let Some(log) = own.log.as_ref().filter(|_| answer.succeeds(own)) else { return false };
    let members = log.configuration.members();
    // A copy from before the cluster grew knows its later members only from the list.
    let knows_members = members.len() > 1 || !log.configuration.removed.is_empty();
    knows_members && members.values().all(|member| member.name != asked)
}

/// Returns the log of `peer`, if it says anything about the cluster of `own`.
fn cluster_log<'a>(own: &Testimony, peer: &'a Testimony) -> Option<&'a LogSummary> {
    let theirs = peer.log.as_ref().filter(|_| own.is_peer_of(peer))?;
    // A sole voter that went back has elected itself, and may have committed a history of its own.
    let is_stray = theirs.has_sole_voter(peer.node_id) && !theirs.has_heard_of(own.node_id);
    (!is_stray && !peer.is_outgrown_by(own)).then_some(theirs)
}

/// Decides whether the cluster has lost entries that `own` has committed. A leader of `from_term` or later must have had those in
/// its log when it answered.
fn on_fork(own: &Testimony, answers: &[Testimony], from_term: Term) -> Option<Verdict> {
    let log = own.log.as_ref()?;
    let peers: Vec<_> = answers.iter().filter_map(|peer| Some((peer, cluster_log(own, peer)?))).collect();
    // The disks that went back have forgotten terms, too. So their leader may look like one that was deposed, or they may be about
    // to elect this node, which would leave them no way to follow it.
    let contradicts = |id| peers.iter().any(|(peer, theirs)| peer.node_id == id && theirs.contradicts(log));
    let is_outvoted = log.configuration.has_quorum(contradicts);
    let (witness, _) = peers.iter().find(|(peer, theirs)| {
        let leads = theirs.leader == Some(peer.node_id);
        // A leader holds all that was committed up to its term (paper, 5.4).
        let lacks = leads && theirs.term >= from_term && theirs.lacks_commit_of(log);
        lacks || ((leads || is_outvoted) && theirs.contradicts(log))
    })?;
    Some(Verdict::Forked { witness: witness.name.clone(), committed: log.commit })
}

/// Holds each new leader to what a running member had committed before that leader's term. The others may have gone back while
/// this member was cut off from them, or elect a leader only after it has started.
pub struct LeaderCheck {
    /// The member's last testimony of an earlier term than `latest`, if there is one. Later commits are of no use: the leader's
    /// testimony may be older than they are.
    before: Testimony,
    latest: Testimony,
    /// The last term whose leader has answered.
    checked: Term,
}

fn term_of(testimony: &Testimony) -> Term {
    testimony.log.as_ref().map_or(Term(0), |log| log.term)
}

impl LeaderCheck {
    /// Begins with the member's testimony at its start.
    #[must_use]
    pub fn new(own: Testimony) -> Self {
        Self { checked: term_of(&own), before: own.clone(), latest: own }
    }

    /// Takes the member's testimony as of now. Returns the name of a leader that has yet to be asked.
    pub fn observe(&mut self, own: &Testimony) -> Option<String> {
        let earlier = std::mem::replace(&mut self.latest, own.clone());
        if term_of(&earlier) < term_of(own) {
            self.before = earlier;
        }
        let log = own.log.as_ref().filter(|log| log.term > self.checked)?;
        let leader = log.leader.filter(|leader| *leader != own.node_id)?;
        Some(log.configuration.member(leader)?.name.clone())
    }

    /// Judges the latest answer of each node that is being asked.
    pub fn judge(&mut self, answers: &[Testimony]) -> Option<Verdict> {
        let leads = |peer: &&Testimony| {
            cluster_log(&self.latest, peer).is_some_and(|log| log.leader == Some(peer.node_id))
        };
        // The leader of a term that this member has yet to observe is asked again, and held to later commits.
        let term =
            answers.iter().filter(leads).map(term_of).filter(|term| *term <= term_of(&self.latest)).max();
        self.checked = self.checked.max(term.unwrap_or_default());
        on_fork(&self.before, answers, Term(term_of(&self.before).0.saturating_add(1)))
    }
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
    // It knows nobody who could vouch for the members, so it would refuse their streams for ever.
    let is_lost = is_listed_alone && own.is_blank_voter_of(caller);
    (is_in_the_way || is_lost || own.is_outgrown_by(caller)).then(|| displaced_by(caller))
}

/// Judges the testimony of a node that called `local`, which has no data and knows no other node. Returns the contacts through
/// which to join, if the caller's cluster misses a member at this place.
#[must_use]
pub fn on_call_when_empty(local: &Local, caller: &Testimony) -> Option<BTreeMap<String, String>> {
    let mut contacts = caller.contacts();
    contacts.remove(&local.name);
    (caller.expects(&local.name, local.peer_addr.as_ref()) && !contacts.is_empty()).then_some(contacts)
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
    // These will stop or rejoin, or are mere copies, and have no say.
    let must_give_way = |name: &String, answer: &HelloAnswer| {
        let testimony = known.get(name).filter(|other| answer.cluster_id == Some(other.cluster_id));
        answer.cluster_id.is_some_and(|id| own.lineage.predecessors.contains(&id))
            || testimony.is_some_and(|other| own.succeeds(other) || is_bystander(own, name, other))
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
