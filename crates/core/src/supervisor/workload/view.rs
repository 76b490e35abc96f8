//! The one view of pods and members on which scaling and rollouts are decided.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kuberaft_plant::Planted;
use kuberaft_raft::Configuration;
use kuberaft_types::NodeId;

use super::staging::{Restarts, Staging};
use super::succession::Standing;
use crate::health::{FindingCode, MemberNews};
use crate::membership::{MemberHealth, Pod, SilenceCause, Workload};
use crate::supervisor::{MemberState, ReplicaFacts, Sacrifice};

/// What the kubelet last reported of a member's container.
///
/// The pod's `Ready` condition does not tell: the control plane clears it when it loses touch with a node, whose pods may
/// well be serving.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberProcess {
    #[default]
    Down,
    /// It runs, but does not pass the readiness probe, which needs a leader.
    Started,
    Serving,
}

/// The time that a deleted pod has until its process is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GracePeriod {
    pub length: Duration,
    pub left: Duration,
}

/// A pod and its claims.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodFacts {
    pub pod: Pod,
    pub process: MemberProcess,
    /// The control plane has marked it unready, although its kubelet last reported it as ready.
    pub is_node_lost: bool,
    /// A claim is being deleted. That waits only for the pod, so the data is gone at its next restart.
    pub loses_volume: bool,
    pub grace: Option<GracePeriod>,
    /// Kubernetes' reason why it does not run. It is only shown.
    pub cause: String,
    /// By the API server's clock. It only orders pods.
    pub created_s: i64,
    /// Since its `Ready` condition last changed.
    pub ready_for: Duration,
    pub restarts: Option<Restarts>,
    /// The settings in which members must agree to connect, by the chart's name for each.
    pub peering: BTreeMap<&'static str, String>,
    /// Its service account is no longer bound to the members' role. Only the upgrade's Job can read that.
    pub lacks_role: bool,
}

/// A StatefulSet, and its pods as they were read after it. So a scale-down sees every deletion that preceded it.
#[derive(Clone, Debug, Default)]
pub struct ReleaseView {
    pub namespace: String,
    pub workload: Workload,
    pub members_max: u32,
    pub pods: Vec<PodFacts>,
    pub staging: Staging,
    /// The data is known to be in an `emptyDir`.
    pub is_ephemeral: bool,
    /// Where the leader should be.
    pub leader_zone: Option<String>,
    /// The zone of each pod, by its name, as far as that is known.
    pub zones: BTreeMap<String, String>,
}

impl ReleaseView {
    /// Returns the names of the pods to read. `existing` is their number in the StatefulSet's status.
    #[must_use]
    pub fn pods_to_read(&self, existing: u32, configuration: &Configuration) -> Vec<String> {
        // The role may cover no pod beyond `members_max`.
        let mut names = Workload { replicas: self.members_max, ..self.workload.clone() }.pods();
        if existing <= self.workload.replicas {
            let members = configuration.members();
            names.retain(|name| {
                self.workload.wants(name) || members.values().any(|member| member.name == *name)
            });
        }
        names
    }

    /// Returns the names of the wanted pods that may become members.
    pub(super) fn wanted(&self) -> Vec<String> {
        self.workload.at_most(self.members_max).pods()
    }

    pub(super) fn pod(&self, name: &str) -> Option<&PodFacts> {
        self.pods.iter().find(|facts| facts.pod.name == name)
    }

    pub(super) fn is_surplus(&self, name: &str) -> bool {
        self.workload.ordinal(name).is_some() && !self.workload.wants(name)
    }

    pub(super) fn is_outdated(&self, facts: &PodFacts) -> bool {
        facts.pod.revision != self.workload.update_revision
    }

    /// Returns the wanted pods of an earlier template.
    pub(super) fn outdated(&self) -> Vec<&PodFacts> {
        let workload = &self.workload;
        // The revision in the status is that of the newest template only once the StatefulSet's controller has seen it.
        let is_known = !workload.is_deleted && workload.is_observed && !workload.update_revision.is_empty();
        self.pods
            .iter()
            .filter(|facts| is_known && workload.wants(&facts.pod.name) && self.is_outdated(facts))
            .collect()
    }

    /// Returns the pods of the newest template, including surplus ones.
    pub(super) fn updated(&self) -> impl Iterator<Item = &PodFacts> {
        self.pods.iter().filter(|facts| !self.is_outdated(facts))
    }

    /// Returns a command for people to copy.
    pub(super) fn kubectl(&self, arguments: &str) -> String {
        match self.namespace.as_str() {
            "" => format!("`kubectl {arguments}`"),
            namespace => format!("`kubectl {arguments} -n {namespace}`"),
        }
    }

    pub(super) fn scale_command(&self, replicas: u32) -> String {
        self.kubectl(&format!("scale statefulset {} --replicas={replicas}", self.workload.name))
    }

    /// Returns the lowest replica count that includes the pods of all voters.
    pub(super) fn replicas_for(&self, configuration: &Configuration) -> u32 {
        let voters = configuration.voters.values().chain(configuration.outgoing.values());
        let last = voters.filter_map(|voter| self.workload.ordinal(&voter.name)).max();
        last.map_or(0, |last| last.saturating_sub(self.workload.first_ordinal) + 1)
    }
}

/// The members, as one of them sees them.
pub(crate) struct MemberRoll<'a> {
    pub(super) own: NodeId,
    pub(super) configuration: &'a Configuration,
    health: BTreeMap<NodeId, MemberHealth>,
    /// Those that say that they stop. A node that shuts down stops its pods without deleting them.
    leaving: BTreeSet<NodeId>,
    /// Those whose disk has stalled, or that have no state.
    pub(super) impaired: BTreeSet<NodeId>,
    /// Those at whose address nothing responds, not even with a refusal.
    unreachable: BTreeSet<NodeId>,
    /// Those with which the TLS handshake fails.
    pub(super) distrusted: BTreeSet<NodeId>,
    /// Those whose own quotas are below the stored data.
    pub(super) too_small: BTreeSet<NodeId>,
    /// Those that have not examined their data since they caught up, and so may yet turn out to be too small.
    pub(super) provisional: BTreeSet<NodeId>,
    /// Those that the API server denies access.
    pub(super) denied: BTreeSet<NodeId>,
    /// Only a leader knows them.
    pub(super) standings: BTreeMap<NodeId, Standing>,
    pub(super) damaged: Option<NodeId>,
    pub(super) planted: Planted,
}

impl<'a> MemberRoll<'a> {
    /// Returns a roll of members that say nothing about themselves.
    pub(crate) fn new(own: NodeId, configuration: &'a Configuration, health: &[MemberHealth]) -> Self {
        Self {
            own,
            configuration,
            health: health.iter().map(|health| (health.id, health.clone())).collect(),
            leaving: BTreeSet::new(),
            impaired: BTreeSet::new(),
            unreachable: BTreeSet::new(),
            distrusted: BTreeSet::new(),
            too_small: BTreeSet::new(),
            provisional: BTreeSet::new(),
            denied: BTreeSet::new(),
            standings: BTreeMap::new(),
            damaged: None,
            planted: Planted::NONE,
        }
    }

    pub(super) fn of(replica: &'a ReplicaFacts, state: &MemberState, planted: Planted) -> Self {
        let health = |id: NodeId| {
            if let Some(peer) = replica.followers.iter().find(|peer| peer.id == id) {
                return MemberHealth { id, in_touch: peer.active, caught_up: peer.caught_up };
            }
            // Only a leader gets responses. The others go by the bulletins.
            let is_heard = !replica.leads()
                && matches!(state.members.get(&id), Some(MemberNews::Heard(_) | MemberNews::Older));
            MemberHealth { id, in_touch: id == replica.id || is_heard, caught_up: true }
        };
        let health: Vec<_> = replica.configuration.members().into_keys().map(health).collect();
        let mut roll = Self {
            impaired: state.remedies.stalled.clone(),
            standings: replica.followers.iter().map(|peer| (peer.id, Standing::of(peer, state))).collect(),
            planted,
            ..Self::new(replica.id, &replica.configuration, &health)
        };
        for (id, news) in &state.members {
            if let MemberNews::Silent(silence) = news
                && silence.as_ref().is_none_or(|silence| silence.cause == Some(SilenceCause::Timeout))
            {
                roll.unreachable.insert(*id);
            }
            if matches!(news, MemberNews::Silent(Some(silence)) if silence.cause == Some(SilenceCause::Certificate))
            {
                roll.distrusted.insert(*id);
            }
            let MemberNews::Heard(heard) = news else { continue };
            let (vitals, conditions) = &**heard;
            roll.leaving.extend(vitals.is_leaving.then_some(*id));
            roll.impaired.extend(vitals.is_stateless.then_some(*id));
            roll.too_small.extend(conditions.has(FindingCode::QuotaTooSmall).then_some(*id));
            roll.provisional.extend(conditions.is_provisional.then_some(*id));
            roll.denied.extend(conditions.has(FindingCode::KubernetesDenied).then_some(*id));
            roll.damaged = roll.damaged.or(conditions.has_damage().then_some(*id));
        }
        roll
    }

    pub(super) fn id(&self, name: &str) -> Option<NodeId> {
        self.configuration.members().into_iter().find_map(|(id, member)| (member.name == name).then_some(id))
    }

    pub(super) fn name(&self, id: NodeId) -> &'a str {
        self.configuration.member(id).map_or("", |member| member.name.as_str())
    }

    pub(super) fn is_in_touch(&self, id: NodeId) -> bool {
        id == self.own || self.health.get(&id).is_some_and(|health| health.in_touch)
    }

    /// Returns whether the process of a pod is a member that responds. Ready or not, its vote may be needed.
    pub(super) fn responds(&self, pod: &str) -> bool {
        self.id(pod).is_some_and(|id| self.is_in_touch(id))
    }

    pub(super) fn is_unreachable(&self, pod: &str) -> bool {
        self.id(pod).is_some_and(|id| self.unreachable.contains(&id))
    }

    pub(super) fn is_caught_up(&self, id: NodeId) -> bool {
        self.health.get(&id).is_some_and(MemberHealth::is_caught_up)
    }

    pub(super) fn is_leaving(&self, id: NodeId) -> bool {
        self.leaving.contains(&id)
    }

    /// Returns whether a member can take part in commits now, and is not known to stop.
    pub(super) fn is_able(&self, id: NodeId) -> bool {
        self.is_caught_up(id) && !self.impaired.contains(&id) && !self.is_leaving(id)
    }

    /// Returns whether the voters for which `stays` holds form a quorum without the member of `pod`.
    pub(super) fn can_spare(&self, pod: &str, stays: impl Fn(NodeId) -> bool) -> bool {
        let stays = |id| self.name(id) != pod && stays(id);
        Sacrifice::Vote { configuration: self.configuration, stays: &stays }.is_allowed(self.planted)
    }

    /// Returns whether the volume of `pod` may go: a quorum of the others is caught up, and keeps its own.
    pub(super) fn can_spare_volume(&self, pod: &str, view: &ReleaseView) -> bool {
        self.can_spare(pod, |id| {
            self.is_caught_up(id) && view.pod(self.name(id)).is_none_or(|other| !other.loses_volume)
        })
    }
}
