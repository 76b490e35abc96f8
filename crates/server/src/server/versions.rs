//! The feature level of the cluster: a leader raises it once all members' programs understand a higher one, and the
//! rollback window has passed.

use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::internal::permitted_level;

use crate::driver::{Change, Handle, ReplicaStatus, RoleName};
use crate::membership::AdminRequest;
use crate::service::Service;
use crate::service::internal::{ProcessCalls, facts, set_levels};
use crate::transport::PeerDirectory;
use crate::types::{FeatureLevel, NodeId};

/// Pause between two polls. A new cluster is founded at level 0, and its first clients should not notice.
const INTERVAL: Duration = Duration::from_millis(25);
/// Pause once there is nothing to raise.
const LONG_INTERVAL: Duration = Duration::from_secs(1);
/// How long raising the level may take.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the level with which a member last introduced itself. A request to join leaves an entry without a version.
pub(super) fn level_of(directory: &PeerDirectory, id: NodeId) -> Option<FeatureLevel> {
    directory.get(id).filter(|peer| !peer.version.is_empty()).map(|peer| peer.feature_level)
}

/// Looks again and again until it is dropped.
pub(super) async fn keep_raising(service: Arc<Service>, directory: PeerDirectory) {
    let peers = directory.clone();
    set_levels(&service, Arc::new(move |id| peers.connected_for(id).and(level_of(&peers, id))));
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Ok(status) = service.handle().map(Handle::status) else { continue };
        let of_peer = |id| level_of(&directory, id);
        let finalization = facts(&service).finalization;
        let own =
            permitted_level(status.configuration.feature_level, service.settings.feature_level, finalization);
        let Some(level) = level_to_raise_to(&status, own, of_peer) else {
            if status.configuration.feature_level >= own {
                tokio::time::sleep(LONG_INTERVAL).await;
            }
            continue;
        };
        let change = Change { feature_level: Some(level), ..Change::default() };
        let request = AdminRequest::Change { change, expected: Some(status.configuration_index) };
        match service.change_cluster_here(request, TIMEOUT).await {
            Ok(index) => tracing::info!(%level, index = index.0, "raised the cluster's feature level"),
            Err(error) => tracing::debug!(%error, "the feature level is not raised now"),
        }
    }
}

/// The level that all members understand, if this node leads and it is above the cluster's. A member that does not
/// answer now may come back with another program.
fn level_to_raise_to(
    status: &ReplicaStatus,
    own: FeatureLevel,
    of_peer: impl Fn(NodeId) -> Option<FeatureLevel>,
) -> Option<FeatureLevel> {
    if status.role != RoleName::Leader {
        return None;
    }
    let of_member = |id: NodeId| {
        if id == status.node_id {
            return Some(own);
        }
        let answers = status.peers.iter().any(|peer| peer.id == id && peer.active);
        of_peer(id).filter(|_| answers)
    };
    let levels: Option<Vec<_>> = status.configuration.members().into_keys().map(of_member).collect();
    levels?.into_iter().min().filter(|level| *level > status.configuration.feature_level)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::{Configuration, Member, PeerStatus};
    use crate::types::LogIndex;

    fn leader(active: [bool; 2]) -> ReplicaStatus {
        let member = |id| (NodeId(id), Member::default());
        let voters = [member(1), member(2)].into();
        let learners = [member(3)].into();
        let feature_level = FeatureLevel(1);
        let configuration = Configuration { voters, learners, feature_level, ..Configuration::default() };
        let peer = |(id, active)| PeerStatus {
            id: NodeId(id),
            match_index: LogIndex(0),
            next_index: LogIndex(1),
            is_learner: false,
            active,
            caught_up: true,
            silent_for: Duration::ZERO,
            in_flight: (0, 0),
            gets_snapshot: false,
        };
        let peers: Vec<_> = [2, 3].into_iter().zip(active).map(peer).collect();
        let (role, configuration) = (RoleName::Leader, Arc::new(configuration));
        ReplicaStatus { role, configuration, peers: peers.into(), ..ReplicaStatus::sample() }
    }

    #[test]
    fn the_level_is_that_of_the_lowest_member_learners_included() {
        let raised = |status: &ReplicaStatus, own, peers: [u64; 2]| {
            let of_peer = |id: NodeId| Some(FeatureLevel(peers[usize::try_from(id.0).unwrap() - 2]));
            level_to_raise_to(status, FeatureLevel(own), of_peer).map(|level| level.0)
        };
        let status = leader([true, true]);
        assert_eq!(raised(&status, 4, [3, 2]), Some(2));
        assert_eq!(raised(&status, 4, [3, 1]), None, "it is that already");
        assert_eq!(raised(&status, 0, [3, 3]), None, "it never falls");
        assert_eq!(raised(&leader([true, false]), 4, [3, 2]), None, "one is silent");
        let follower = ReplicaStatus { role: RoleName::Follower, ..status.clone() };
        assert_eq!(raised(&follower, 4, [3, 2]), None);
        assert_eq!(level_to_raise_to(&status, FeatureLevel(4), |_| None), None, "nobody has told");
    }
}
