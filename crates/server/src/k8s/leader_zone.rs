//! The zone that the leader should be in: an annotation of the StatefulSet, so that changing it restarts nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_types::NodeId;
use tokio::time::Instant;

/// The annotation that names the zone.
pub(super) const LEADER_ZONE: &str = "kuberaft.io/leader-zone";
/// How long a member must have been healthy before it gets the leadership.
const PATIENCE: Duration = Duration::from_secs(30);

/// Decides when a leader outside the zone hands over.
#[derive(Debug, Default)]
pub(super) struct ZonePreference {
    healthy_since: BTreeMap<NodeId, Instant>,
}

impl ZonePreference {
    /// Takes the voters in the zone that are healthy now, and whether the pause since the cluster's last transfer is over.
    /// Returns the one to hand over to, if it is time.
    pub(super) fn successor(&mut self, now: Instant, healthy: &[NodeId], has_paused: bool) -> Option<NodeId> {
        let since = |id: &NodeId| (*id, self.healthy_since.get(id).copied().unwrap_or(now));
        self.healthy_since = healthy.iter().map(since).collect();
        let (&id, &since) = self.healthy_since.iter().min_by_key(|(_, since)| **since)?;
        if now - since < PATIENCE || !has_paused {
            return None;
        }
        self.interrupt();
        Some(id)
    }

    /// Nobody's health was observed, so it has to be proven anew.
    pub(super) fn interrupt(&mut self) {
        self.healthy_since.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_member_that_stays_healthy_gets_the_leadership() {
        let (mut preference, start) = (ZonePreference::default(), Instant::now());
        let mut look = |seconds, healthy: &[u64]| {
            let healthy: Vec<_> = healthy.iter().copied().map(NodeId).collect();
            preference.successor(start + Duration::from_secs(seconds), &healthy, seconds != 50)
        };
        assert_eq!([look(0, &[2]), look(20, &[3]), look(30, &[2, 3]), look(49, &[2, 3])], [None; 4]);
        assert_eq!(look(50, &[2, 3]), None, "the shared pause is not over");
        assert_eq!(look(51, &[2, 3]), Some(NodeId(3)));
    }
}
