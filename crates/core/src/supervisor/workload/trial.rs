//! One upgrade brings a new template and shrinks the cluster to one or two voters.
//!
//! So few voters cannot try a template: the first pod that fails takes the quorum with it. So one remaining pod tries it first, while
//! the surplus members still vote. The scale-down then waits for that pod like for any other.

use kuberaft_types::NodeId;

use super::rollout::Rollout;
use super::view::{GracePeriod, MemberRoll, PodFacts, ReleaseView};
use crate::supervisor::timers::GRACE_RESERVE;

impl ReleaseView {
    /// Returns whether the wanted pods have no quorum once one of them fails.
    pub(super) fn is_fragile(&self) -> bool {
        self.workload.replicas <= 2
    }

    fn surplus_graces(&self) -> impl Iterator<Item = GracePeriod> {
        self.pods.iter().filter(|facts| self.is_surplus(&facts.pod.name)).filter_map(|facts| facts.grace)
    }
}

/// Returns the pod to replace before the surplus members are removed.
pub(super) fn candidate<'a>(rollout: &'a Rollout<'_>) -> Option<&'a PodFacts> {
    let Rollout { members, view, .. } = rollout;
    let has_time =
        view.surplus_graces().all(|grace| grace.length >= GRACE_RESERVE && grace.left > grace.length * 2 / 3);
    let is_untried = view.updated().all(|facts| view.is_surplus(&facts.pod.name));
    if !(view.is_fragile() && has_time && is_untried) || view.is_ephemeral || members.damaged.is_some() {
        return None;
    }
    let can_try = |facts: &&PodFacts| {
        members.configuration.voters.keys().all(|id| members.is_caught_up(*id))
            && members.can_spare_volume(&facts.pod.name, view)
    };
    rollout
        .due()
        .into_iter()
        .filter(can_try)
        .min_by_key(|facts| members.id(&facts.pod.name) == Some(members.own))
}

/// Returns the member whose trial has failed, once the surplus pods are about to be killed. Removing it with them leaves the other
/// remaining voter a quorum. Its pod joins again when it has a template that works.
pub(super) fn casualty(members: &MemberRoll<'_>, view: &ReleaseView) -> Option<NodeId> {
    let is_late = view.surplus_graces().any(|grace| grace.left <= grace.length / 3);
    if view.workload.replicas != 2 || !is_late || view.outdated().len() != 1 {
        return None;
    }
    let tried = view.updated().find(|facts| view.workload.wants(&facts.pod.name))?;
    members.id(&tried.pod.name).filter(|id| !members.is_in_touch(*id))
}
