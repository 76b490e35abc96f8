//! A leader raises the cluster's feature level once all members' programs understand a higher one, and the rollback window has passed.

use kuberaft_types::{FeatureLevel, NodeId};

use super::timers::{LEVEL_INTERVAL, Timer};
use super::{Errand, ReplicaFacts, Step, SupervisorParts};
use crate::bulletin::{Finalization, permitted_level};

impl SupervisorParts {
    pub(super) fn raise_level(&mut self, step: &mut Step<'_>) {
        let (replica, cluster) = (step.replica, step.replica.configuration.feature_level);
        // All members may have the new program while the rest of the upgrade is still on trial.
        let finalization =
            if self.is_rolling_out { Finalization::Unscheduled } else { self.state.facts.finalization };
        let own = permitted_level(cluster, self.level, finalization);
        if step.timers.is_pending(Timer::Level, step.now) || !replica.leads() || cluster >= own {
            return;
        }
        step.set(Timer::Level, LEVEL_INTERVAL);
        if !self.is_raising_level
            && let Some(level) = common_level(replica, own, |id| self.peers.link(id)?.level)
        {
            self.is_raising_level = true;
            step.start(Errand::RaiseLevel { level, expected: replica.configuration_index });
        }
    }
}

/// Returns the level that all members understand, if it is above the cluster's. A member that does not respond now may come back with
/// another program.
fn common_level(
    leader: &ReplicaFacts,
    own: FeatureLevel,
    of_peer: impl Fn(NodeId) -> Option<FeatureLevel>,
) -> Option<FeatureLevel> {
    let of_member = |id: NodeId| {
        let responds = leader.followers.iter().any(|peer| peer.id == id && peer.active);
        if id == leader.id { Some(own) } else { of_peer(id).filter(|_| responds) }
    };
    let levels: Option<Vec<_>> = leader.configuration.members().into_keys().map(of_member).collect();
    levels?.into_iter().min().filter(|level| *level > leader.configuration.feature_level)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kuberaft_raft::{Configuration, Member};

    use super::*;
    use crate::supervisor::tests::follower;

    fn leader(active: [bool; 2]) -> ReplicaFacts {
        let member = |id| (NodeId(id), Member::default());
        let (voters, learners) = ([member(1), member(2)].into(), [member(3)].into());
        let configuration =
            Configuration { voters, learners, feature_level: FeatureLevel(1), ..Configuration::default() };
        let followers = [2, 3].into_iter().zip(active).map(|(id, active)| follower(id, active)).collect();
        ReplicaFacts { configuration: Arc::new(configuration), followers, ..ReplicaFacts::blank(NodeId(1)) }
    }

    #[test]
    fn the_level_is_that_of_the_lowest_member_learners_included() {
        let raised = |leader: &ReplicaFacts, own, peers: [u64; 2]| {
            let of_peer = |id: NodeId| Some(FeatureLevel(peers[usize::try_from(id.0).unwrap() - 2]));
            common_level(leader, FeatureLevel(own), of_peer).map(|level| level.0)
        };
        let status = leader([true, true]);
        assert_eq!(raised(&status, 4, [3, 2]), Some(2));
        assert_eq!(raised(&status, 4, [3, 1]), None, "it is that already");
        assert_eq!(raised(&status, 0, [3, 3]), None, "it never falls");
        assert_eq!(raised(&leader([true, false]), 4, [3, 2]), None, "one is silent");
        assert_eq!(common_level(&status, FeatureLevel(4), |_| None), None, "nobody has told");
    }
}
