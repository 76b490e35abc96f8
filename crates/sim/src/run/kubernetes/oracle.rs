//! Judges a release by what is true of its pods and volumes, on top of the invariants of every run.
//!
//! | rule | what must hold |
//! | --- | --- |
//! | the data stays | a quorum of the voters has volumes that are neither being deleted nor on a node that is gone |
//! | no step costs the quorum | no eviction takes it from three or more voters, and no surplus pod that it needs exits by itself |
//! | the Service has an endpoint | while there is a quorum |
//! | the leader's Service has one | while another voter's pod is ready |
//! | a rollout keeps its pace | it replaces no working pod below the partition, and a template that crashes within `minReadySeconds` displaces one sound pod |
//! | a successor is well | no hand-over goes to a sick member or a low disk while a healthy voter stays |
//! | elections have a cause | each operation explains only a few |
//! | the release reaches its wishes | and stays there, once they stop changing and nothing needs a person |
//! | an Event names the way out | if something does, a member that runs names the pod and the command |

use std::time::Duration;

use kuberaft_types::Instant;

use super::ReleaseRun;
use super::obstacles::Obstacle;
use super::operator::{COUNT_SETTLES, Operation};
use crate::cluster::Cluster;
use crate::invariants::{Broken, CheckResult};
use crate::kubernetes::{DNS_TTL, Deed, NODE_TOLERATION, PODS, SimPod, TemplateFlaw, pod_name};
use crate::run::sick::demand;

pub(super) const WISHES: &str = "the release reaches its wishes";
const QUORUM: &str = "no step costs the quorum";

/// No member can know of what has happened within this time: a response may be on its way, and a peer not yet missed.
const REACTION: Duration = Duration::from_secs(2);
/// A process that has started within this time may not have responded to anyone yet.
const FIRST_RESPONSE: Duration = Duration::from_millis(500);
/// An election, a probe and the kubelet's report.
const ENDPOINT_GAP_MAX: Duration = Duration::from_secs(8);
/// The leader's next look, its patience with an unready pod, and another look.
const LEADER_GAP_MAX: Duration = Duration::from_secs(35);
/// From the creation of one pod to the next. It allows for a slow start, and for the Job's wait for an election.
const STEP_TIME_MAX: Duration = Duration::from_secs(45);
/// A pod below the partition must stay down for so long before it is replaced.
const HELD_POD_PATIENCE: Duration = Duration::from_secs(30);
/// A dead node has to be noticed first, and each new leader begins to count anew.
const ADVICE_TIME_MAX: Duration = Duration::from_secs(70);
/// The members have diagnosed a slow disk by then, and have heard of it again after a restart.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(30);
/// Longer than a pause between two looks of the controller.
const REST: Duration = Duration::from_secs(11);

#[derive(Default)]
pub(super) struct ReleaseWatch {
    /// When each pod last ran, and was not about to stop.
    staying_at: [Instant; PODS],
    /// When each was last without a process.
    down_at: [Instant; PODS],
    /// When each was last neither sick nor low on disk space.
    well_at: [Instant; PODS],
    /// When each was last not surplus.
    wanted_at: [Instant; PODS],
    /// When the Service last had an endpoint, or did not have to.
    served_at: Instant,
    /// The same for the leader's Service.
    leader_served_at: Instant,
    /// When each pod was last not below the partition.
    unheld_at: [Instant; PODS],
    /// What stood in the way and how many pods had been created, and since when that has been so.
    stage: (Vec<Obstacle>, u64),
    stage_since: Instant,
    allowance: Duration,
    /// How long the operator takes to read the Events this time.
    delay: Duration,
    settled_since: Option<Instant>,
    /// How many elections the operations so far explain.
    explained_elections: usize,
}

impl ReleaseRun<'_> {
    /// Adds the elections that `operation` may cause. Operations overlap, so only their sum can be checked.
    pub(super) fn allow_elections(&mut self, operation: Operation) {
        // A leader may hand over to a pod that has not had its signal yet, but to each only once.
        let all_stop = self.cluster.kube().pod_count() + 1;
        self.watch.explained_elections += match operation {
            Operation::DeleteAllPods
            | Operation::Scale(_)
            | Operation::Upgrade { .. }
            | Operation::Canary(..)
            | Operation::Rollback(_) => all_stop,
            // Denied members may pass the leadership to one that does not know of its own denial yet.
            Operation::NewAccount => all_stop + 2,
            // One to replace a leader, and one more if the quorum is lost until the pod returns.
            Operation::DeletePod(_)
            | Operation::ForcePod(..)
            | Operation::ReplaceVolume(..)
            | Operation::Drain(..)
            | Operation::StopKubelet(..)
            | Operation::PowerOff(..) => 2,
            // The partition may have kept the leader from going last, so the rest of the rollout needs a hand-over of its own.
            Operation::LiftPartition
            | Operation::SlowDisk(..)
            | Operation::FillDisk(..)
            | Operation::PreferZone(_) => 1,
            Operation::StopApiServer(_)
            | Operation::Quota
            | Operation::FreeDisk(_)
            | Operation::ExpectLeader(..)
            | Operation::Partition(..)
            | Operation::StartKubelet(_)
            | Operation::DeletePodOfClaim(_)
            | Operation::EvictFrom(_)
            | Operation::Uncordon(_)
            | Operation::PowerOn(_) => 0,
        };
    }

    fn check_elections(&self) -> CheckResult {
        // The first one belongs to the installation.
        let elections = self.cluster.invariants.elections().saturating_sub(1);
        let explained = self.watch.explained_elections;
        demand(elections <= explained, "elections have a cause", || {
            format!("there were {elections}, and the operations explain {explained}")
        })
    }

    pub(super) fn check_safety(&mut self) -> CheckResult {
        self.check_elections()?;
        for deed in std::mem::take(&mut self.cluster.kube_mut().deeds) {
            match deed {
                Deed::Crashed(node) => self.allow_elections(Operation::DeletePod(node)),
                Deed::Replaced(node) => self.check_pace(node)?,
                Deed::HandedOver(node) => self.check_successor(node)?,
                Deed::Exited(..) => {}
            }
            self.check_deed(deed)?;
        }
        self.check_leader_service()?;
        let (now, cluster) = (self.cluster.now(), &*self.cluster);
        let kube = cluster.kube();
        let mut has_server = false;
        for node in 0..PODS {
            let is_surplus = kube.replicas > 0 && node >= kube.replicas;
            if !is_surplus {
                self.watch.wanted_at[node] = now;
            }
            if !cluster.is_running(node) {
                self.watch.down_at[node] = now;
            }
            if !is_unwell(cluster, node) {
                self.watch.well_at[node] = now;
            }
            if node >= kube.staging.partition as usize {
                self.watch.unheld_at[node] = now;
            }
            if cluster.is_running(node)
                && kube.leftovers[node].is_none()
                && (is_surplus || kube.pods[node].as_ref().is_some_and(|pod| pod.deleted_at.is_none()))
            {
                self.watch.staying_at[node] = now;
                let host = kube.pods[node].as_ref().and_then(|pod| pod.host);
                let is_probed = host.is_some_and(|host| kube.hosts[host].kubelet_stopped_since.is_none());
                has_server |= is_probed && cluster.invariants.is_voter(cluster.machines[node].id);
            }
        }
        let has_quorum = || {
            cluster.leader().and_then(|leader| cluster.status(leader)).is_some_and(|status| status.has_quorum)
        };
        if kube.has_endpoint() || !kube.is_up(now) || !has_server || !has_quorum() {
            self.watch.served_at = now;
        }
        let gap = now.since(self.watch.served_at);
        demand(gap <= ENDPOINT_GAP_MAX, "the Service has an endpoint", || {
            format!("it has had none for {gap:?}")
        })?;

        let lasts =
            |id| cluster.machines[Cluster::index_of(id)].id == id && !self.is_doomed(Cluster::index_of(id));
        let is_kept = cluster
            .invariants
            .committed_configuration()
            .is_none_or(|configuration| configuration.has_quorum(lasts));
        demand(is_kept, "the data stays", || "the voters have no quorum of volumes that last".to_owned())
    }

    fn check_leader_service(&mut self) -> CheckResult {
        let (now, cluster) = (self.cluster.now(), &*self.cluster);
        let kube = cluster.kube();
        let could_serve = |node: usize| {
            let is_voter = cluster.is_running(node) && cluster.invariants.is_voter(cluster.machines[node].id);
            is_voter && !kube.lacks_role(node) && kube.pods[node].as_ref().is_some_and(SimPod::is_ready)
        };
        let is_empty = |leader: usize| {
            !kube.lacks_role(leader)
                && kube.leftovers[leader].is_none()
                && !kube.pods[leader].as_ref().is_some_and(SimPod::is_serving)
        };
        if !(kube.is_up(now) && cluster.leader().is_some_and(is_empty) && (0..kube.replicas).any(could_serve))
        {
            self.watch.leader_served_at = now;
        }
        let gap = now.since(self.watch.leader_served_at);
        demand(gap <= LEADER_GAP_MAX, "the leader's Service has an endpoint", || {
            format!("it has had none for {gap:?}")
        })
    }

    fn check_successor(&self, successor: usize) -> CheckResult {
        let (now, cluster) = (self.cluster.now(), &*self.cluster);
        let kube = cluster.kube();
        let is_known = |node: usize| now.since(self.watch.down_at[node]) > DIAGNOSIS_TIME;
        let is_known_unwell =
            is_known(successor) && now.since(self.watch.well_at[successor]) > DIAGNOSIS_TIME;
        let is_better = |node: &usize| {
            let stays =
                kube.pods[*node].as_ref().is_some_and(|pod| pod.is_ready() && pod.deleted_at.is_none());
            let is_follower =
                cluster.leader() != Some(*node) && cluster.invariants.is_voter(cluster.machines[*node].id);
            stays && is_follower && is_known(*node) && !is_unwell(cluster, *node) && !kube.lacks_role(*node)
        };
        let better = (0..kube.replicas).find(is_better).filter(|_| is_known_unwell);
        demand(better.is_none(), "a successor is well", || {
            format!("{} was chosen, although {} stays", pod_name(successor), better.map_or_default(pod_name))
        })
    }

    fn check_pace(&self, node: usize) -> CheckResult {
        const PACE: &str = "a rollout keeps its pace";
        let (now, kube) = (self.cluster.now(), self.cluster.kube());
        if !self.operator.is_new(kube.template) || now.since(self.operator.scaled_at) < COUNT_SETTLES {
            return Ok(());
        }
        // The partition may have been lifted in this very tick.
        let is_broken = kube.flaw_of(node).is_some() || !self.cluster.is_running(node);
        demand(
            kube.staging.partition == 0 || is_broken || now.since(self.watch.unheld_at[node]) <= REACTION,
            PACE,
            || format!("{} is below the partition", pod_name(node)),
        )?;
        let Some(TemplateFlaw::CrashesAfter(seconds)) = kube.templates[kube.template].flaw else {
            return Ok(());
        };
        let is_sound = self.cluster.is_running(node)
            && kube.flaw_of(node).is_none()
            && kube.pods[node].as_ref().is_some_and(|pod| pod.history.exits < 2);
        let is_tried = kube.pods[..kube.replicas]
            .iter()
            .flatten()
            .any(|pod| pod.template == kube.template && pod.is_ready());
        demand(!(is_sound && is_tried && seconds < kube.staging.min_ready.as_secs()), PACE, || {
            format!("{} is the second to get a template that crashes", pod_name(node))
        })
    }

    /// Returns for how long the manual lets the next step wait: for `minReadySeconds`, the kubelet's back-off, a pod that has restarted,
    /// a stopping pod that may not ask why, and a process whose pod is gone, of which its kubelet and DNS each hear late.
    fn allowance(&self) -> Duration {
        let kube = self.cluster.kube();
        let of_pod = |(node, pod): (usize, &Option<SimPod>)| {
            let history = pod.as_ref()?.history;
            let life = match kube.flaw_of(node) {
                Some(TemplateFlaw::CrashesAfter(seconds)) => Duration::from_secs(seconds),
                _ => history.last_run,
            };
            let probation = if life.is_zero() { life } else { (2 * life).max(Duration::from_secs(30)) };
            let grace = if kube.lacks_role(node) { kube.grace } else { Duration::ZERO };
            let cached = if kube.leftovers[node].is_some() { 2 * DNS_TTL } else { Duration::ZERO };
            let is_held = node < kube.staging.partition as usize && pod.as_ref()?.template != kube.template;
            let held = if is_held { HELD_POD_PATIENCE } else { Duration::ZERO };
            Some(cached + held + history.backs_off_until.since(self.watch.stage_since) + probation + grace)
        };
        kube.staging.min_ready + kube.pods.iter().enumerate().filter_map(of_pod).max().unwrap_or_default()
    }

    fn check_deed(&self, deed: Deed) -> CheckResult {
        let (now, cluster) = (self.cluster.now(), &*self.cluster);
        let Some(configuration) = cluster.invariants.committed_configuration() else { return Ok(()) };
        let (Deed::Replaced(node) | Deed::Exited(node, _) | Deed::Crashed(node) | Deed::HandedOver(node)) =
            deed;
        if !cluster.is_running(node) || !configuration.is_voter(cluster.machines[node].id) {
            return Ok(());
        }
        match deed {
            Deed::Crashed(_) | Deed::HandedOver(_) => Ok(()),
            Deed::Replaced(_) if now.since(self.watch.down_at[node]) <= FIRST_RESPONSE => Ok(()),
            Deed::Replaced(_) => {
                let stays = |id| {
                    let other = Cluster::index_of(id);
                    // It may have started in this very tick.
                    let is_back = cluster.is_running(other)
                        && cluster.kube().pods[other].as_ref().is_some_and(|pod| pod.deleted_at.is_none());
                    other != node && (is_back || now.since(self.watch.staying_at[other]) <= REACTION)
                };
                // One or two voters cannot be updated without a pause, and a higher count may be too new to be known.
                let was_small =
                    configuration.voters.len() <= 2 && now.since(self.operator.scaled_at) <= REACTION;
                demand(
                    cluster.kube().replicas <= 2 || was_small || configuration.has_quorum(stays),
                    QUORUM,
                    || format!("{} is evicted although the quorum needs it", pod_name(node)),
                )
            }
            Deed::Exited(_, told_at) => {
                // A pod that may not read the count goes by the others, and one whose kubelet is late looks as if it stayed.
                let is_wanted = |id| {
                    let (other, kube) = (Cluster::index_of(id), cluster.kube());
                    let has_no_signal =
                        kube.pod_of_process(other).is_some_and(|pod| !pod.container.has_signal());
                    other < kube.replicas || (kube.lacks_role(node) && has_no_signal)
                };
                demand(
                    node < cluster.kube().replicas
                        // At zero, the cluster stops and keeps its members.
                        || cluster.kube().replicas == 0
                        || cluster.kube().leftovers[node].is_some()
                        || self.watch.wanted_at[node] >= told_at
                        || configuration.has_quorum(is_wanted),
                    QUORUM,
                    || format!("{} exits unremoved, and the remaining pods have no quorum", pod_name(node)),
                )
            }
        }
    }

    /// Returns whether the run is over. The operator removes an obstacle only once an Event has named it, or if no member could.
    pub(super) fn check_progress(&mut self) -> Result<bool, Broken> {
        let now = self.cluster.now();
        let stage = (self.obstacles(), self.cluster.kube().creations());
        let is_new = stage != self.watch.stage;
        if is_new || !self.cluster.kube().is_up(now) {
            self.watch.stage = stage;
            self.watch.stage_since = now;
            self.watch.allowance = Duration::ZERO;
            self.watch.delay = Duration::from_secs(self.random.pick(&[0, 0, 0, 35]));
        }
        self.watch.allowance = self.watch.allowance.max(self.allowance());
        let lasted = now.since(self.watch.stage_since);
        if !self.watch.stage.0.is_empty() {
            return self.follow_advice(lasted).map(|()| false);
        }
        if now.since(self.operator.scaled_at) < COUNT_SETTLES || !self.is_settled() {
            demand(self.watch.settled_since.is_none(), WISHES, || "it does not stay there".to_owned())?;
            demand(lasted <= STEP_TIME_MAX + self.watch.allowance, WISHES, || {
                format!("it has made no progress for {lasted:?}")
            })?;
            return Ok(false);
        }
        if self.cluster.kube().staging.partition > 0 {
            self.perform(Operation::LiftPartition);
            self.watch.stage_since = now;
            return Ok(false);
        }
        if self.cluster.kube().replicas == 0 {
            self.perform(Operation::Scale(self.operator.awake_replicas));
            return Ok(false);
        }
        Ok(now.since(*self.watch.settled_since.get_or_insert(now)) >= REST)
    }

    fn follow_advice(&mut self, lasted: Duration) -> CheckResult {
        let (now, cluster) = (self.cluster.now(), &*self.cluster);
        let pods = (0..PODS)
            .filter(|node| cluster.is_running(*node))
            .filter_map(|node| cluster.kube().pod_of_process(node));
        let members: Vec<_> = pods.filter_map(|pod| pod.container.member.as_ref()).collect();
        let obstacles = &self.watch.stage.0;
        let is_named = |obstacle: &&Obstacle| {
            members.iter().flat_map(|member| &member.warnings).any(|text| obstacle.is_named_by(text))
        };
        let next = if members.is_empty() && lasted >= Duration::from_secs(15) {
            // Kubernetes' own Events have to do. A careful operator deletes a claim last.
            obstacles.iter().min_by_key(|obstacle| matches!(obstacle, Obstacle::DeadVolume(_)))
        } else {
            obstacles.iter().find(is_named)
        };
        let could_tell = members.iter().any(|member| now.since(member.started_at) >= ADVICE_TIME_MAX);
        // A pod that has not joined or started cannot be told from a slow one, until Kubernetes deletes it.
        let is_newcomer = |obstacle: &Obstacle| {
            let Obstacle::DeadNode(node, _) = *obstacle else { return false };
            let has_started = cluster.kube().pods[node].as_ref().is_some_and(SimPod::has_started);
            !(has_started && cluster.invariants.is_voter(cluster.machines[node].id))
        };
        let limit = if obstacles.iter().any(is_newcomer) {
            ADVICE_TIME_MAX + NODE_TOLERATION
        } else {
            ADVICE_TIME_MAX
        };
        demand(
            next.is_some() || !could_tell || lasted <= limit + self.watch.allowance,
            "an Event names the way out",
            || format!("none has named any of {obstacles:?} for {lasted:?}"),
        )?;
        if let Some(obstacle) = next.copied().filter(|_| lasted >= self.watch.delay) {
            self.remove(obstacle);
        }
        Ok(())
    }

    /// Returns whether exactly the wanted pods exist, ready and of the newest template or held, and are the voters.
    fn is_settled(&self) -> bool {
        let cluster = &*self.cluster;
        let kube = cluster.kube();
        let is_voter =
            |node: usize| cluster.is_running(node) && cluster.invariants.is_voter(cluster.machines[node].id);
        let is_right = |(node, pod): (usize, &Option<SimPod>)| match pod {
            Some(pod) => {
                let has_template = pod.template == kube.template || node < kube.staging.partition as usize;
                node < kube.replicas
                    && pod.is_ready()
                    && pod.container.is_serving()
                    && has_template
                    && is_voter(node)
            }
            None => node >= kube.replicas,
        };
        let has_no_others = cluster.invariants.committed_configuration().is_some_and(|configuration| {
            !configuration.is_joint() && configuration.members().len() == kube.replicas
        });
        kube.pods.iter().enumerate().all(is_right) && (has_no_others || kube.replicas == 0)
    }
}

fn is_unwell(cluster: &Cluster, node: usize) -> bool {
    cluster.illness(node).is_some() || cluster.machines[node].is_low()
}
