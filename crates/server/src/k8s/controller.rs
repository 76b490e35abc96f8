//! The leader's work in Kubernetes: members follow the StatefulSet, pods follow their template, the label follows the
//! leader. Runs on every member and acts only where this node leads; the StatefulSet is read again before each step.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use kube::ResourceExt;
use kube::runtime::{WatchStreamExt, watcher};
use kuberaft_core::internal::{FindingCode, MemberNews, News};
use kuberaft_core::membership::internal::{reconcile_with_pods, unless_repairing};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::events::{Announcement, Announcer};
use super::leader_zone::{LEADER_ZONE, ZonePreference};
use super::role_label::FOLLOWER;
use super::workload::wishes;
use super::{Kube, KubeError, WATCH_SECONDS};
use crate::driver::{Configuration, ReplicaStatus, RoleName};
use crate::membership::latch::{self, Latch};
use crate::membership::rollout::{self, RolloutStep};
use crate::membership::{AdminRequest, MemberHealth, Pod, Reconciliation, Workload, is_majority_on_one_node};
use crate::service::Service;
use crate::service::internal::{MemberOps, RequestError, oversight};
use crate::types::{ClusterId, LogIndex, NodeId};

/// Time between looks while nothing happens.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// Time between looks while something is under way.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// Reason of the Event that says what a rollout waits for.
const ROLLOUT_WAITS: &str = "RolloutWaits";
/// How long a change of members or leaders is waited for.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The label is asserted again this often.
const LABEL_INTERVAL: Duration = Duration::from_secs(30);

/// A cluster's members, as its leader sees them.
struct Led {
    cluster_id: ClusterId,
    node_id: NodeId,
    configuration: Arc<Configuration>,
    /// The entry that says so.
    index: LogIndex,
    /// How they are, the leader included.
    health: Vec<MemberHealth>,
}

impl Led {
    /// `None` where this node does not lead.
    fn new(status: ReplicaStatus) -> Option<Self> {
        if status.role != RoleName::Leader {
            return None;
        }
        let ReplicaStatus { cluster_id, node_id, configuration, configuration_index: index, peers, .. } =
            status;
        let health = |id: NodeId| match peers.iter().find(|peer| peer.id == id) {
            Some(peer) => MemberHealth { id, in_touch: peer.active, caught_up: peer.caught_up },
            // A new leader has not heard of the others yet.
            None => MemberHealth { id, in_touch: id == node_id, caught_up: true },
        };
        let health = configuration.members().into_keys().map(health).collect();
        Some(Self { cluster_id, node_id, configuration, index, health })
    }
}

/// Runs the leader's work.
pub struct Controller {
    kube: Kube,
    service: Arc<Service>,
    announcer: Announcer,
    /// What was last said to be waited for.
    waiting: String,
    /// The API server did not answer at the latest look.
    is_api_away: bool,
    /// When the labels are asserted again, as of which configuration they were.
    labelled: Option<(Instant, LogIndex)>,
    zone: ZonePreference,
}

impl Controller {
    /// Nothing happens before [`Controller::run`].
    #[must_use]
    pub fn new(kube: Kube, service: Arc<Service>, announcer: Announcer) -> Self {
        let (waiting, labelled) = (String::new(), None);
        Self {
            kube,
            service,
            announcer,
            waiting,
            is_api_away: false,
            labelled,
            zone: ZonePreference::default(),
        }
    }

    /// Runs until dropped. `wake` is notified when leadership changed; the StatefulSet's changes have the same effect.
    pub async fn run(mut self, wake: Arc<Notify>) {
        if let Err(error) = self.kube.label_own_pod(FOLLOWER).await {
            tracing::debug!(%error, "the pod's role label cannot be set");
        }
        let selector = format!("metadata.name={}", self.kube.settings().stateful_set);
        let config = watcher::Config::default().fields(&selector).timeout(WATCH_SECONDS);
        let mut changes = pin!(watcher(self.kube.stateful_sets(), config).default_backoff());
        let mut next = Instant::now();
        loop {
            tokio::select! {
                () = sleep_until(next) => {}
                () = wake.notified() => {}
                Some(_) = changes.next() => {}
            }
            let status = MemberOps(&self.service).status();
            let busy = if let Some(led) = status.ok().and_then(Led::new) {
                self.try_to_look(&led).await
            } else {
                self.labelled = None;
                self.zone.interrupt();
                self.set_crowded(false);
                self.go_on();
                false
            };
            next = Instant::now() + if busy { BUSY_INTERVAL } else { LOOK_INTERVAL };
        }
    }

    /// Looks, and says once when the API server lets no look end, and once when it does again.
    async fn try_to_look(&mut self, led: &Led) -> bool {
        let looked = self.look(led).await;
        let was_away = std::mem::replace(&mut self.is_api_away, looked.is_err());
        match &looked {
            Err(error) if !was_away => {
                tracing::warn!(%error, "scaling, rollouts and labels wait for the Kubernetes API");
            }
            Ok(_) if was_away => tracing::info!("the Kubernetes API answers again"),
            Ok(_) | Err(_) => {}
        }
        looked.unwrap_or(true)
    }

    /// One look, and at most one step. Returns whether the next look is due soon.
    async fn look(&mut self, led: &Led) -> Result<bool, KubeError> {
        let Some(set) = self.kube.stateful_set().await? else { return Ok(false) };
        let workload = wishes(&set);
        let is_labelled = self.label(led, &workload).await;
        self.keep_latch(led.cluster_id).await;
        let members_max = self.kube.settings().members_max;
        let has_surplus = workload.replicas > members_max;
        if has_surplus {
            let note = format!(
                "{} replicas are requested, but only {members_max} members may join (maxMembers)",
                workload.replicas
            );
            self.announce("TooManyReplicas", note, true);
        }
        // Pods beyond that never get ready, and the role does not cover them.
        let covered = workload.at_most(members_max);
        // Read after the StatefulSet, so that a scale-down sees every deletion that preceded it.
        let pods = self.kube.pods_named(&covered.pods()).await?;
        if let Some(busy) = self.scale(led, &workload, &pods).await {
            self.zone.interrupt();
            return Ok(busy);
        }
        self.look_at_nodes(&led.configuration, &pods);
        let is_rolling = self.roll_out(led, &covered, &pods, has_surplus).await?;
        // A rollout moves the leadership by its own rules.
        match set.annotations().get(LEADER_ZONE).filter(|_| !is_rolling) {
            Some(zone) => self.move_to_zone(led, zone, &pods).await?,
            None => self.zone.interrupt(),
        }
        Ok(is_rolling || !is_labelled)
    }

    /// Hands over to a voter in the preferred zone, once that has been healthy for long enough.
    async fn move_to_zone(&mut self, led: &Led, zone: &str, pods: &[Pod]) -> Result<(), KubeError> {
        let inside = self.kube.pods_in_zone(zone).await.inspect_err(|_| self.zone.interrupt())?;
        if inside.is_empty() {
            self.announce("LeaderZoneEmpty", format!("no member runs in the preferred zone {zone}"), true);
        }
        let round = oversight(&self.service).state();
        let is_healthy = |health: &&MemberHealth| {
            let voter = led.configuration.voters.get(&health.id).filter(|voter| inside.contains(&voter.name));
            health.is_caught_up()
                && !round.remedies.ailing.contains(&health.id)
                && voter.is_some_and(|voter| pods.iter().any(|pod| pod.name == voter.name && pod.is_ready))
        };
        let healthy: Vec<NodeId> = led.health.iter().filter(is_healthy).map(|health| health.id).collect();
        if inside.contains(&self.kube.settings().pod) {
            self.zone.interrupt();
        } else if let Some(to) =
            self.zone.successor(Instant::now(), &healthy, round.remedies.allows_zone_transfer)
        {
            oversight(&self.service).tell(News::ZoneTransfer);
            self.announce(
                "LeaderMovesToZone",
                format!("transferring leadership to a member in zone {zone}"),
                false,
            );
            self.hand_over("hand over to the preferred zone", to).await;
        }
        Ok(())
    }

    /// Asserts the labels when they are due, or members have changed. They are hints: nothing else waits for them.
    async fn label(&mut self, led: &Led, workload: &Workload) -> bool {
        let now = Instant::now();
        if self.labelled.is_some_and(|(due, index)| now < due && index == led.index) {
            return true;
        }
        let learners: Vec<&str> =
            led.configuration.learners.values().map(|member| member.name.as_str()).collect();
        let members = led.configuration.members();
        let is_learner =
            |pod: &str| members.values().any(|member| member.name == pod).then(|| learners.contains(&pod));
        match self.kube.take_leader_label(workload, is_learner).await {
            Ok(()) => {
                self.labelled = Some((now + LABEL_INTERVAL, led.index));
                true
            }
            Err(error) => {
                tracing::debug!(%error, "the role labels cannot be set; trying again");
                false
            }
        }
    }

    /// A leader writes its cluster's id into an empty latch, and says so where it finds another one's, or none that it can
    /// use.
    async fn keep_latch(&self, own: ClusterId) {
        let latch = self.kube.fill_latch(own).await;
        let name = &self.kube.settings().latch;
        if let Latch::Filled(other) = latch
            && other != own
        {
            let note = format!(
                "this is cluster {own}, but ConfigMap {name} records {other}: its pods will not be able to \
                 restart"
            );
            self.announce("OtherCluster", note, true);
        } else if let Some(note) = latch::unusable(latch, name) {
            self.announce("LatchUnusable", format!("this is cluster {own}, but {note}"), true);
        }
    }

    async fn scale(&mut self, led: &Led, workload: &Workload, pods: &[Pod]) -> Option<bool> {
        let Led { node_id, configuration, index, health, .. } = led;
        match reconcile_with_pods(*node_id, configuration, health, workload, pods) {
            Reconciliation::Settled => None,
            Reconciliation::Wait { why } => {
                self.wait("ScaleDownWaits", why);
                Some(true)
            }
            Reconciliation::HandOver(to) => {
                self.hand_over("hand over before leaving", to).await;
                Some(true)
            }
            Reconciliation::Remove(change) => {
                let members = configuration.members();
                let names: Vec<_> = change.remove.iter().map(|id| members[id].name.clone()).collect();
                let request = AdminRequest::Change { change, expected: Some(*index) };
                match MemberOps(&self.service).change_cluster_here(request, CHANGE_TIMEOUT).await {
                    Ok(_) => {
                        let note =
                            format!("removed {}: scaled to {} replicas", names.join(", "), workload.replicas);
                        self.announce("MembersRemoved", note, false);
                    }
                    Err(error) => report("remove members", &error),
                }
                Some(true)
            }
        }
    }

    async fn roll_out(
        &mut self,
        led: &Led,
        workload: &Workload,
        pods: &[Pod],
        has_surplus: bool,
    ) -> Result<bool, KubeError> {
        let round = oversight(&self.service).state();
        let damaged = round
            .members
            .iter()
            .find(|(_, news)| matches!(news, MemberNews::Heard(heard) if heard.1.has_damage()));
        let damaged = damaged.and_then(|(id, _)| led.configuration.member(*id));
        let step = rollout::next(led.node_id, &led.configuration, &led.health, workload, pods);
        match unless_repairing(step, damaged.map(|member| member.name.as_str()), pods) {
            RolloutStep::Done => {
                self.go_on();
                Ok(false)
            }
            RolloutStep::Wait { why } => {
                self.wait(ROLLOUT_WAITS, why);
                Ok(true)
            }
            RolloutStep::Evict { pod, uid } => {
                let mut replaced = self.kube.evict(&pod, &uid).await;
                // Pods that are down, or above `maxMembers`, use up the disruption budget, and only the rollout can
                // change that. It has checked the quorum itself.
                let is_down = pods.iter().any(|seen| seen.name == pod && !seen.is_ready);
                if (is_down || has_surplus) && replaced.as_ref().is_err_and(|error| error.code() == Some(429))
                {
                    replaced = self.kube.delete_pod(&pod, &uid).await;
                }
                match replaced {
                    Ok(()) => {
                        self.announce(
                            "PodEvicted",
                            format!("updating {pod} to the latest pod template"),
                            false,
                        );
                    }
                    // The budget says no, the pod is another one now, or two budgets cover it.
                    Err(error) if error.code().is_some() => {
                        self.wait(ROLLOUT_WAITS, format!("{pod} cannot be evicted yet: {error}"));
                    }
                    Err(error) => return Err(error),
                }
                Ok(true)
            }
            RolloutStep::HandOver(to) => {
                self.hand_over("hand over for the rollout", to).await;
                Ok(true)
            }
        }
    }

    /// A majority on one Kubernetes node is lost with it: a metric as long as it is so, an Event when it begins.
    fn look_at_nodes(&self, configuration: &Configuration, pods: &[Pod]) {
        let is_so = is_majority_on_one_node(configuration, pods);
        if self.set_crowded(is_so) && is_so {
            let note = "a majority of the voters runs on one node: losing that node stops the cluster".into();
            self.announce("MajorityOnOneNode", note, true);
        }
    }

    /// Returns whether that is a change.
    fn set_crowded(&self, is_so: bool) -> bool {
        self.service.metrics.kube_majority_on_one_node.set(is_so.into());
        oversight(&self.service).flag(FindingCode::MajorityOnOneMachine, is_so)
    }

    async fn hand_over(&self, what: &'static str, to: NodeId) {
        let request = AdminRequest::Transfer { to: Some(to) };
        if let Err(error) = MemberOps(&self.service).change_cluster_here(request, CHANGE_TIMEOUT).await {
            report(what, &error);
        }
    }

    /// Nothing is waited for any more.
    fn go_on(&mut self) {
        self.waiting.clear();
        self.service.mention(None);
    }

    /// Says what is waited for, once.
    fn wait(&mut self, reason: &'static str, why: String) {
        if self.waiting != why {
            self.service.mention(Some(why.clone()));
            tracing::info!(reason, "{why}");
            // A rollout waits at each of its steps.
            self.announce(reason, why.clone(), reason != ROLLOUT_WAITS);
            self.waiting = why;
        }
    }

    fn announce(&self, reason: &'static str, note: String, is_warning: bool) {
        self.announcer.announce(Announcement { reason, note, is_warning });
    }
}

fn report(what: &'static str, error: &RequestError) {
    tracing::info!(what, %error, "not done; trying again");
}

#[cfg(test)]
mod tests;
