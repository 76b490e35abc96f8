//! Scaling down: which members leave when the StatefulSet wants fewer pods, and when that is safe.
//!
//! All that leave go in one change. The StatefulSet deletes all surplus pods within milliseconds; removing one by one
//! would get stuck, since after the first removal the next one to leave may be needed for the majority.

use kuberaft_plant::Plant;
use kuberaft_raft::{Change, Configuration};
use kuberaft_types::NodeId;

use super::view::{MemberRoll, ReleaseView};
use crate::membership::{Reconciliation, Workload};
use crate::supervisor::Sacrifice;

/// Compares the members with what the StatefulSet wants. Members that are no pods of this StatefulSet are left alone.
pub(crate) fn next_scaling_step(members: &MemberRoll<'_>, view: &ReleaseView) -> Reconciliation {
    let configuration = members.configuration;
    let is_surplus = |id: &NodeId| view.is_surplus(members.name(*id));
    let casualty =
        super::trial::casualty(members, view).filter(|_| configuration.voters.keys().any(is_surplus));
    let leaves = |id: &NodeId| is_surplus(id) || casualty == Some(*id);
    let leaving: Vec<NodeId> = configuration.members().into_keys().filter(leaves).collect();
    // After a scale to zero or a deletion, the same members may start again.
    if leaving.is_empty() || view.workload.is_deleted || view.workload.replicas == 0 {
        return Reconciliation::Settled;
    }
    if configuration.is_joint() {
        return Reconciliation::Wait { why: "another membership change is in progress".into() };
    }
    let mut voters = configuration.voters.clone();
    voters.retain(|id, _| !leaves(id));
    let remaining = Configuration { voters, ..Configuration::default() };
    let stays = |id| is_heir(members, view, id);
    let heirs: Vec<NodeId> = remaining.voters.keys().copied().filter(|id| stays(*id)).collect();
    let sacrifice = Sacrifice::Vote { configuration: &remaining, stays: &stays };
    if heirs.is_empty() || !sacrifice.is_allowed(members.planted) {
        return Reconciliation::Wait { why: explain_wait(members, view, &remaining) };
    }
    if !leaves(&members.own) {
        return Reconciliation::Remove(Change { remove: leaving, ..Change::default() });
    }
    match members.steering_successors().find(|id| heirs.contains(id)) {
        Some(heir) => Reconciliation::HandOver(heir),
        None => Reconciliation::Wait {
            why: format!(
                "waiting to scale down to {}: the Kubernetes API denies access to the remaining voters. The surplus pods are \
                 killed when their grace period ends{}",
                view.workload.replicas,
                way_back(members, view),
            ),
        },
    }
}

/// Returns those of the `existing` pods that a node without a leader asks besides the wanted ones, once a cluster has been formed.
///
/// While a scale-down waits, they may be the only members that run: the pod that it waits for may have lost its volume, and has to
/// join through them. They take no part in forming a cluster, because they are about to go.
pub fn surplus_pods(workload: &Workload, existing: impl IntoIterator<Item = String>) -> Vec<String> {
    existing.into_iter().filter(|name| workload.ordinal(name).is_some() && !workload.wants(name)).collect()
}

/// Returns whether the data may be left to a remaining voter.
fn is_heir(members: &MemberRoll<'_>, view: &ReleaseView, id: NodeId) -> bool {
    if members.planted.is(Plant::RelyOnDeletedPod) {
        return members.is_caught_up(id);
    }
    members.is_able(id) && !is_deleted(view, members.name(id))
}

/// A member still responds while its pod drains, and its volume may go with that pod.
fn is_deleted(view: &ReleaseView, name: &str) -> bool {
    view.workload.wants(name)
        && view.pod(name).is_none_or(|facts| facts.pod.is_terminating || facts.loses_volume)
}

fn explain_wait(members: &MemberRoll<'_>, view: &ReleaseView, remaining: &Configuration) -> String {
    let able = remaining.voters.keys().filter(|id| is_heir(members, view, **id)).count();
    let awaited = view.wanted().into_iter().filter(|name| {
        members.id(name).is_none_or(|id| !remaining.is_voter(id) || !is_heir(members, view, id))
    });
    let (deleted, others): (Vec<_>, Vec<_>) = awaited.partition(|name| is_deleted(view, name));
    let list = |what: &str, names: Vec<String>| {
        if names.is_empty() { String::new() } else { format!("; {what} ({})", names.join(", ")) }
    };
    let cause = match remaining.voters.len() {
        0 => "none of the remaining pods is a voter".to_owned(),
        all => format!("only {able} of the {all} remaining voters are reachable and caught up"),
    };
    format!(
        "waiting to scale down to {}: {cause}{}{}. The surplus pods are killed when their grace period ends{}",
        view.workload.replicas,
        list("deleted pods and claims do not count", deleted),
        list("some are down or behind", others),
        way_back(members, view),
    )
}

/// A pod that is being deleted cannot be kept. Scaling back restarts it, which helps only if its data outlives it.
fn way_back(members: &MemberRoll<'_>, view: &ReleaseView) -> String {
    let configuration = members.configuration;
    let stays = |id| {
        let name = members.name(id);
        let loses_data =
            view.workload.volumes.is_empty() || view.pod(name).is_some_and(|facts| facts.loses_volume);
        !(view.is_surplus(name) && loses_data)
    };
    if (Sacrifice::Vote { configuration, stays: &stays }).is_allowed(members.planted) {
        format!("; to restart them as members, run {}", view.scale_command(view.replicas_for(configuration)))
    } else {
        ", and their data goes with them. Do not scale back: bring up the remaining pods, and save a backup now".to_owned()
    }
}
