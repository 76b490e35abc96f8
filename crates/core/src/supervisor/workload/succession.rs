//! Who leads next. The order is [`LeaderRank`]'s for every occasion, which supplies only a filter.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_plant::Planted;
use kuberaft_raft::PeerStatus;
use kuberaft_raft::internal::{Handicaps, LeaderRank};
use kuberaft_types::{Instant, LogIndex, NodeId};

use super::view::{MemberRoll, ReleaseView};
use crate::health::{FindingCode, MemberNews};
use crate::supervisor::{MemberState, ReplicaFacts};

/// How long a member must have been healthy before it gets the leadership for its zone's sake.
const ZONE_PATIENCE: Duration = Duration::from_secs(30);

/// A follower's place among the successors. The least one is the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Standing {
    /// Raft counts a member that has just been killed as active for another election timeout.
    is_disconnected: bool,
    rank: LeaderRank,
    match_index: Reverse<LogIndex>,
}

impl Standing {
    pub(super) fn of(peer: &PeerStatus, state: &MemberState) -> Self {
        let heard = match state.members.get(&peer.id) {
            Some(MemberNews::Heard(heard)) => Some(&**heard),
            _ => None,
        };
        let has = |code| heard.is_some_and(|(_, conditions)| conditions.has(code));
        let handicaps = Handicaps {
            is_sick: state.remedies.ailing.contains(&peer.id),
            // The cluster takes its quotas from its leader, so one that is too small would refuse writes as well.
            is_space_low: has(FindingCode::DiskLow) || has(FindingCode::QuotaTooSmall),
            is_stateless: heard.is_some_and(|(vitals, _)| vitals.is_stateless),
        };
        Self {
            is_disconnected: !state.levels.contains_key(&peer.id),
            rank: handicaps.rank(),
            match_index: Reverse(peer.match_index),
        }
    }
}

impl MemberRoll<'_> {
    /// Returns the other voters that could take over, the best first.
    pub(super) fn successors(&self) -> impl Iterator<Item = NodeId> {
        let can_lead = |id: &NodeId| {
            *id != self.own && self.is_in_touch(*id) && !self.impaired.contains(id) && !self.is_leaving(*id)
        };
        let mut voters: Vec<NodeId> = self.configuration.voters.keys().copied().filter(can_lead).collect();
        voters.sort_by_key(|id| self.standings.get(id));
        voters.into_iter()
    }

    /// Returns the successors that can go on with a scale-down or a rollout. One that is denied access would hand straight back.
    pub(super) fn steering_successors(&self) -> impl Iterator<Item = NodeId> {
        self.successors().filter(|id| self.is_caught_up(*id) && !self.denied.contains(id))
    }

    /// Returns those of them that would also keep the leadership, for a leader that does not have to go.
    pub(super) fn healthy_successors(&self) -> impl Iterator<Item = NodeId> {
        self.steering_successors().filter(|id| self.rank(*id) == LeaderRank::Healthy)
    }

    pub(super) fn rank(&self, id: NodeId) -> LeaderRank {
        self.standings.get(&id).map_or(LeaderRank::Healthy, |standing| standing.rank)
    }
}

/// Returns the voter to which a member that stops hands over now, if it leads and one can take over.
///
/// Where all others stop too, it keeps leading until its exit: each further election would only pause the writes again.
#[must_use]
pub fn choose_successor(replica: &ReplicaFacts, state: &MemberState) -> Option<NodeId> {
    MemberRoll::of(replica, state, Planted::NONE)
        .successors()
        .find(|id| replica.leads() && !state.leaving.contains(id))
}

/// Decides when a leader outside the preferred zone hands over.
#[derive(Default)]
pub(super) struct ZonePreference {
    healthy_since: BTreeMap<NodeId, Instant>,
}

impl ZonePreference {
    /// Returns the voter in the zone to hand over to, once one has stayed healthy and the pause after the last transfer is over.
    pub(super) fn successor(
        &mut self,
        now: Instant,
        members: &MemberRoll<'_>,
        view: &ReleaseView,
        state: &MemberState,
    ) -> Option<NodeId> {
        let is_inside =
            |id| view.leader_zone.is_some() && view.zones.get(members.name(id)) == view.leader_zone.as_ref();
        let is_ready = |id| view.pod(members.name(id)).is_some_and(|facts| facts.pod.is_ready);
        let is_eligible = |id: &NodeId| !is_inside(members.own) && is_inside(*id) && is_ready(*id);
        let eligible: Vec<NodeId> = members.healthy_successors().filter(is_eligible).collect();
        let since = |id: &NodeId| (*id, self.healthy_since.get(id).copied().unwrap_or(now));
        self.healthy_since = eligible.iter().map(since).collect();
        let is_proven = |id: &NodeId| now.since(self.healthy_since[id]) >= ZONE_PATIENCE;
        let to = eligible.into_iter().find(is_proven).filter(|_| state.remedies.allows_zone_transfer)?;
        self.healthy_since.clear();
        Some(to)
    }
}
