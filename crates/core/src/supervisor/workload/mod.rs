//! What members do about their StatefulSet. The controller's task and the simulator read a [`ReleaseView`], pass it to
//! [`Steering::decide`], and carry out one step.
//!
//! | module | decides |
//! | --- | --- |
//! | [`scaling`] | when surplus members are removed |
//! | [`rollout`] | which pod gets the new template next |
//! | [`staging`] | when a template has proved itself, and which pods keep theirs |
//! | [`trial`] | whether a pod tries the template before a scale-down |
//! | [`stuck`] | which pods need a person, and for which command |
//! | [`placement`] | whether one node or zone holds a majority |
//! | [`leaderless`] | which pod the upgrade's Job replaces when there is no leader to do it |
//! | [`succession`] | who leads next |
//! | [`stopping`] | when a pod that was told to stop may exit |
//!
//! A scale-down comes before a rollout, because its pods are killed when their grace period ends. While it waits, the rollout still
//! replaces pods that are down. So neither waits for the other for ever.

mod leaderless;
mod placement;
mod rollout;
mod scaling;
mod staging;
mod stopping;
mod stuck;
mod succession;
#[cfg(test)]
mod tests;
mod trial;
mod view;

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_plant::{Plant, Planted};
use kuberaft_raft::Change;
use kuberaft_types::{Instant, LogIndex, NodeId};

pub use self::leaderless::{RepairStep, RolloutRepair};
pub use self::placement::ZoneSpread;
pub(crate) use self::rollout::Rollout;
pub(crate) use self::scaling::next_scaling_step;
pub use self::scaling::surplus_pods;
pub use self::staging::{Restarts, Staging};
pub use self::stopping::{ExitWait, PodFate};
use self::stuck::TroubledPods;
use self::succession::ZonePreference;
pub use self::succession::choose_successor;
pub(crate) use self::view::MemberRoll;
pub use self::view::{GracePeriod, MemberProcess, PodFacts, ReleaseView};
use super::timers::{
    BUSY_LOOK_INTERVAL, CALM_LOOK_INTERVAL, ENDPOINT_PATIENCE, GRACE_RESERVE, LEADERLESS_LOOK_INTERVAL,
    POD_STUCK_AFTER, REFUSAL_PATIENCE, VERIFICATION_LOOK_INTERVAL,
};
use super::{MemberState, ReplicaFacts, Sacrifice};
use crate::health::{FindingCode, MemberNews};
use crate::membership::rollout::RolloutStep;
use crate::membership::{Reconciliation, stranded};

/// What a member does next about its StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReleaseStep {
    /// Nothing is left to do, or this member does not lead.
    Settled,
    ScaleDownWaits(String),
    RolloutWaits(String),
    /// Only the partition keeps pods outdated.
    RolloutHeld(String),
    /// Have the supervisor verify this member's data, under its own id and this ticket.
    Verify {
        ticket: u64,
    },
    /// Look again soon. It is not worth an Event.
    Pause,
    HandOver(NodeId),
    /// Hand over to this voter in the preferred zone, and tell the supervisor, which spaces such transfers out.
    MoveToZone(NodeId),
    Remove {
        change: Change,
        expected: LogIndex,
    },
    /// Evict the pod, if it is still the one of this uid.
    Replace {
        pod: String,
        uid: String,
        /// Delete it if the disruption budget refuses. Pods that are down, or beyond `maxMembers`, use up the budget, and only the
        /// rollout can change that. It has checked the quorum itself.
        overrides_budget: bool,
    },
}

/// The outcome of one look.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Course {
    pub step: ReleaseStep,
    /// The way out for each pod that needs a person.
    pub stuck: BTreeMap<String, String>,
    /// Why there is no leader, if the replica count is to blame.
    pub too_few_replicas: Option<String>,
    /// The way out, if the API server keeps denying this member access.
    pub denied: Option<String>,
    /// Some pods may be outdated, so the upgrade must not be finalized. Only a leader that has looked knows better.
    pub is_rolling_out: bool,
    /// Until the next look, unless the StatefulSet, the leader or the members change before.
    pub pause: Duration,
}

impl Course {
    /// That of a member which has no reason to read anything.
    pub const IDLE: Self = Self {
        step: ReleaseStep::Settled,
        stuck: BTreeMap::new(),
        too_few_replicas: None,
        denied: None,
        is_rolling_out: true,
        pause: LEADERLESS_LOOK_INTERVAL,
    };
    /// Until a failed look is repeated.
    pub const RETRY: Duration = BUSY_LOOK_INTERVAL;
}

/// What one member remembers between two looks.
#[derive(Default)]
pub struct Steering {
    planted: Planted,
    troubled: TroubledPods,
    leaderless_since: Option<Instant>,
    /// Since when the remaining voters have been able to do without the surplus ones.
    removable_since: Option<Instant>,
    /// Since when this leader's pod has been out of the Services.
    unready_since: Option<Instant>,
    denied_since: Option<Instant>,
    zone: ZonePreference,
}

impl Steering {
    #[must_use]
    pub fn new(planted: Planted) -> Self {
        Self { planted, ..Self::default() }
    }

    /// Returns whether to read the StatefulSet now: a leader steers, and without one every member explains why. If one member is
    /// denied access, all find out whether they could steer in its place.
    pub fn should_look(&mut self, now: Instant, replica: &ReplicaFacts, state: &MemberState) -> bool {
        self.leaderless_since = replica.leader.is_none().then(|| self.leaderless_since.unwrap_or(now));
        let is_lost = self.leaderless_since.is_some_and(|since| now.since(since) >= LEADERLESS_LOOK_INTERVAL);
        if !(replica.leads() || is_lost) {
            let Self { leaderless_since, denied_since, planted, .. } = *self;
            *self = Self { leaderless_since, denied_since, ..Self::new(planted) };
        }
        replica.leads() || is_lost || self.denied_since.is_some() || is_any_denied(state)
    }

    /// Returns what to do after a look that the API server has refused for lack of rights.
    pub fn decide_denied(&mut self, now: Instant, replica: &ReplicaFacts, state: &MemberState) -> Course {
        let lasted = now.since(*self.denied_since.get_or_insert(now));
        let members = MemberRoll::of(replica, state, self.planted);
        // By then the others have seen this member's finding, have looked, and have told the result.
        let knows_others = lasted >= REFUSAL_PATIENCE + 2 * LEADERLESS_LOOK_INTERVAL;
        let successor = members.healthy_successors().next().filter(|_| replica.leads() && knows_others);
        let advice = "it cannot scale the cluster or replace pods. Restore its ServiceAccount, Role and RoleBinding. If the pod \
                      template names a new service account, delete one pod instead, and its member takes over";
        Course {
            step: successor.map_or(ReleaseStep::Settled, ReleaseStep::HandOver),
            denied: (lasted >= REFUSAL_PATIENCE || is_any_denied(state)).then(|| advice.to_owned()),
            pause: Course::RETRY,
            ..Course::IDLE
        }
    }

    /// Returns what to do. `replica` and `state` must not be older than `view`.
    pub fn decide(
        &mut self,
        now: Instant,
        view: &ReleaseView,
        replica: &ReplicaFacts,
        state: &MemberState,
    ) -> Course {
        self.denied_since = None;
        let members = MemberRoll::of(replica, state, self.planted);
        if !replica.leads() && replica.leader.is_some() {
            return Course::IDLE;
        }
        let stuck = self.troubled.look(now, &members, view, replica.leads());
        if !replica.leads() {
            self.removable_since = None;
            let revived = leaderless::to_revive(&members, view, |name| stuck.contains_key(name));
            return Course {
                step: revived.map_or(ReleaseStep::Settled, |facts| replace(facts, view)),
                stuck,
                too_few_replicas: self.explain_lack_of_leader(now, view, replica),
                ..Course::IDLE
            };
        }
        let rollout = Rollout { members: &members, view, advice: &|name| stuck.get(name).cloned() };
        let mut step = match self.ready_successor(now, &members, view) {
            Some(to) => ReleaseStep::HandOver(to),
            None => self.scale_or_roll(now, &rollout, replica, state),
        };
        if step != ReleaseStep::Settled {
            // Scaling and rollouts come first, and health has to be proven anew after them.
            self.zone = ZonePreference::default();
        } else if let Some(to) = self.zone.successor(now, &members, view, state) {
            step = ReleaseStep::MoveToZone(to);
        }
        let is_calm = self.troubled.is_empty() && self.unready_since.is_none();
        let pause = match step {
            // Most stores are verified, and most members respond, within milliseconds.
            ReleaseStep::Verify { .. } | ReleaseStep::Pause => now
                .since(self.removable_since.unwrap_or(now))
                .clamp(VERIFICATION_LOOK_INTERVAL, BUSY_LOOK_INTERVAL),
            ReleaseStep::Settled | ReleaseStep::RolloutHeld(_) if is_calm => CALM_LOOK_INTERVAL,
            ReleaseStep::Settled | ReleaseStep::RolloutHeld(_) => LEADERLESS_LOOK_INTERVAL,
            _ => BUSY_LOOK_INTERVAL,
        };
        Course { step, stuck, pause, is_rolling_out: !view.outdated().is_empty(), ..Course::IDLE }
    }

    fn scale_or_roll(
        &mut self,
        now: Instant,
        rollout: &Rollout<'_>,
        replica: &ReplicaFacts,
        state: &MemberState,
    ) -> ReleaseStep {
        let Rollout { members, view, .. } = *rollout;
        let since = self.removable_since.take().unwrap_or(now);
        match next_scaling_step(members, view) {
            Reconciliation::Settled => of_rollout(rollout.next(), view),
            Reconciliation::HandOver(to) => ReleaseStep::HandOver(to),
            Reconciliation::Wait { why } => match rollout.replace_idle() {
                Some(step @ RolloutStep::Evict { .. }) if !self.planted.is(Plant::ScalingBlocksRollout) => {
                    of_rollout(step, view)
                }
                _ => ReleaseStep::ScaleDownWaits(why),
            },
            Reconciliation::Remove(change) => {
                self.removable_since = Some(since);
                // The status does not tell yet whether the same upgrade has changed the template.
                if view.is_fragile() && !view.workload.is_observed && now.since(since) < POD_STUCK_AFTER {
                    return ReleaseStep::Pause;
                }
                if let Some(facts) = trial::candidate(rollout) {
                    return replace(facts, view);
                }
                let removal = Removal { members, view, leaving: &change.remove, since };
                removal
                    .precaution(now, state)
                    .or_else(|| (!removal.is_backed(now, replica)).then_some(ReleaseStep::Pause))
                    .unwrap_or(ReleaseStep::Remove { change, expected: replica.configuration_index })
            }
        }
    }

    /// Returns who should lead instead, if Kubernetes routes no clients to this leader's pod.
    fn ready_successor(
        &mut self,
        now: Instant,
        members: &MemberRoll<'_>,
        view: &ReleaseView,
    ) -> Option<NodeId> {
        let pod_of = |id| view.pod(members.name(id));
        let own = pod_of(members.own).filter(|own| !own.pod.is_ready);
        self.unready_since = own.map(|_| self.unready_since.unwrap_or(now));
        // A member that has just started may win an election some probes before its pod is ready.
        if !own?.is_node_lost && now.since(self.unready_since?) < ENDPOINT_PATIENCE {
            return None;
        }
        let serves = |facts: &PodFacts| facts.pod.is_ready && view.workload.wants(&facts.pod.name);
        members.healthy_successors().find(|id| pod_of(*id).is_some_and(serves))
    }

    fn explain_lack_of_leader(
        &self,
        now: Instant,
        view: &ReleaseView,
        replica: &ReplicaFacts,
    ) -> Option<String> {
        let lasted = now.since(self.leaderless_since.filter(|_| replica.leader.is_none())?);
        let replicas = view.replicas_for(&replica.configuration);
        let command = view.scale_command(replicas);
        if let Some(why) = stranded(&replica.configuration, &view.workload) {
            return Some(format!("{why} with {command}"));
        }
        // The wanted pods would be a majority, but they are not all there.
        (lasted >= POD_STUCK_AFTER && view.workload.replicas < replicas).then(|| {
            format!(
                "the scale-down to {} replicas has left no quorum: scale back with {command}",
                view.workload.replicas
            )
        })
    }
}

fn is_any_denied(state: &MemberState) -> bool {
    state
        .members
        .values()
        .any(|news| matches!(news, MemberNews::Heard(heard) if heard.1.has(FindingCode::KubernetesDenied)))
}

fn of_rollout(step: RolloutStep, view: &ReleaseView) -> ReleaseStep {
    match step {
        RolloutStep::Done if view.outdated().is_empty() => ReleaseStep::Settled,
        RolloutStep::Done => {
            let held: Vec<_> = view.outdated().iter().map(|facts| facts.pod.name.as_str()).collect();
            ReleaseStep::RolloutHeld(format!(
                "the rollout is held at partition {}: if the updated pods work, lower upgrade.partition to update {}",
                view.staging.partition,
                held.join(", ")
            ))
        }
        RolloutStep::Wait { why } => ReleaseStep::RolloutWaits(why),
        RolloutStep::HandOver(to) => ReleaseStep::HandOver(to),
        RolloutStep::Evict { pod, .. } => {
            replace(view.pod(&pod).expect("the rollout chose it from this view"), view)
        }
    }
}

fn replace(facts: &PodFacts, view: &ReleaseView) -> ReleaseStep {
    ReleaseStep::Replace {
        pod: facts.pod.name.clone(),
        uid: facts.pod.uid.clone(),
        overrides_budget: !facts.pod.is_ready || view.workload.replicas > view.members_max,
    }
}

/// A removal that leaves a quorum, by a leader that stays.
struct Removal<'a> {
    members: &'a MemberRoll<'a>,
    view: &'a ReleaseView,
    leaving: &'a [NodeId],
    since: Instant,
}

impl Removal<'_> {
    /// Returns whether a majority of the remaining voters has responded since the removal became due. A member counts as in touch
    /// for an election timeout after its death, and a change that needs it can be neither committed nor taken back.
    fn is_backed(&self, now: Instant, replica: &ReplicaFacts) -> bool {
        let mut remaining = self.members.configuration.clone();
        remaining.voters.retain(|id, _| !self.leaving.contains(id));
        let waited = now.since(self.since);
        let has_responded =
            |id| replica.followers.iter().any(|peer| peer.id == id && peer.silent_for <= waited);
        remaining.has_quorum(|id| id == replica.id || has_responded(id))
    }

    /// Returns what has to come first, because the surplus members take their copies and their clients with them.
    fn precaution(&self, now: Instant, state: &MemberState) -> Option<ReleaseStep> {
        let (members, view) = (self.members, self.view);
        // Those that are gone already have nothing left to give.
        let running: Vec<&str> =
            self.leaving.iter().filter(|id| members.is_in_touch(**id)).map(|id| members.name(*id)).collect();
        // Killed unremoved, they may take the quorum with them, which is worse than what these precautions prevent.
        let mut graces = running.iter().filter_map(|name| view.pod(name)?.grace);
        if running.is_empty() || graces.any(|grace| grace.left <= GRACE_RESERVE.min(grace.length / 2)) {
            return None;
        }
        let has_endpoint =
            view.pods.iter().any(|facts| facts.pod.is_ready && view.workload.wants(&facts.pod.name));
        // A sidecar or a readiness gate may keep the pods unready for good.
        if !has_endpoint && now.since(self.since) < ENDPOINT_PATIENCE {
            return Some(ReleaseStep::Pause);
        }
        let ticket = self.since.0;
        let copy =
            Sacrifice::Copy { ticket: Some(ticket), verified: state.verified.get(&members.own).copied() };
        (!copy.is_allowed(members.planted)).then_some(ReleaseStep::Verify { ticket })
    }
}
