//! Whether a member already counts as what it was added to be.

use kuberaft_raft::{Configuration, NewMember};
use kuberaft_types::NodeId;

/// Returns whether `id` was added to become a voter, and cannot stand in for another voter yet.
///
/// That lasts through the joint configuration that promotes it, in which the outgoing voters need a majority without it.
#[must_use]
pub fn awaits_promotion(configuration: &Configuration, id: NodeId) -> bool {
    if configuration.voters.contains_key(&id) {
        return configuration.is_joint() && !configuration.outgoing.contains_key(&id);
    }
    configuration.learners.get(&id).is_some_and(|learner| !learner.stays_learner)
}

/// Returns `new` in the role of the member whose name it takes. A lost disk must not turn a permanent learner into a voter.
#[must_use]
pub fn replacement(configuration: &Configuration, new: &NewMember) -> NewMember {
    let was_learner =
        configuration.learners.values().any(|learner| learner.name == new.name && learner.stays_learner);
    NewMember { stays_learner: new.stays_learner || was_learner, ..new.clone() }
}

#[cfg(test)]
mod tests {
    use kuberaft_raft::Member;

    use super::*;
    use crate::membership::rollout::RolloutStep;
    use crate::membership::{MemberHealth, Pod, Workload};

    fn member(id: u64) -> (NodeId, Member) {
        (NodeId(id), Member { name: format!("kv-{}", id - 1), ..Member::default() })
    }

    /// The pod's readiness may be out of date, or come from a release that calls a learner ready.
    #[test]
    fn a_rollout_evicts_no_voter_while_a_ready_pod_does_not_vote() {
        let workload = Workload {
            name: "kv".into(),
            replicas: 3,
            is_observed: true,
            update_revision: "new".into(),
            ..Workload::default()
        };
        let pod = |name: String| Pod { name, revision: "old".into(), is_ready: true, ..Pod::default() };
        let pods: Vec<_> = workload.pods().into_iter().map(pod).collect();
        let health = [1, 2, 3].map(|id| MemberHealth { id: NodeId(id), in_touch: true, caught_up: true });
        let step = |configuration: &Configuration| {
            crate::membership::fuzzing::next_rollout_step(NodeId(1), configuration, &health, &workload, &pods)
        };

        let (two, three) = ([1, 2].map(member), [1, 2, 3].map(member));
        let mut joining = Configuration { voters: two.clone().into(), ..Configuration::default() };
        joining.learners.extend([member(3)]);
        let joint = Configuration { voters: three.into(), outgoing: two.into(), ..Configuration::default() };
        for configuration in [&joining, &joint] {
            assert_eq!(step(configuration), RolloutStep::Wait { why: "kv-2 does not vote yet".into() });
        }
        joining.learners.get_mut(&NodeId(3)).unwrap().stays_learner = true;
        assert!(matches!(step(&joining), RolloutStep::Evict { .. }), "it will never vote");
    }
}
