//! What a pod's process does about Kubernetes. As `k8s/controller.rs`, `lifecycle/serving.rs` and `k8s/repair.rs` do, it reads, lets
//! production's code decide, and carries that out.

use std::time::Duration;

use kuberaft_core::health::{Condition, FindingCode};
use kuberaft_core::supervisor::{
    Course, ExitWait, News, PodFate, ReleaseStep, ReleaseView, RepairStep, RolloutRepair, Steering,
    choose_successor,
};
use kuberaft_replica::parts::turn::Request;
use kuberaft_types::{Instant, LogIndex, NodeId, RequestId};

use super::control_plane::{ApiError, Deed};
use super::discovery::CHANGE_TIMEOUT;
use super::{KUBE_TICK, PODS, pod_name};
use crate::cluster::Cluster;

/// The chart's default.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(5);

/// The memory of a process whose replica runs.
pub(crate) struct PodMember {
    pub(crate) started_at: Instant,
    steering: Steering,
    look_at: Instant,
    /// A change of the StatefulSet, the leader or the members is a reason to look at once.
    seen: (u64, Option<NodeId>, LogIndex),
    /// What it has read, and when the last response arrives.
    reading: Option<(Instant, ReleaseView)>,
    /// Its warnings, as they are in its Events.
    pub(crate) warnings: Vec<String>,
    is_denied: bool,
    stopping: Option<Stopping>,
}

struct Stopping {
    began: Instant,
    wait: ExitWait,
    look_at: Instant,
    takes_clients: bool,
    is_over: bool,
}

impl Cluster {
    fn member(&mut self, node: usize) -> &mut PodMember {
        let (started_at, steering) = (self.now, Steering::new(self.setup.planted()));
        self.pod_mut(node).container.member.get_or_insert_with(|| PodMember {
            started_at,
            steering,
            look_at: started_at,
            seen: Default::default(),
            reading: None,
            warnings: Vec::new(),
            is_denied: false,
            stopping: None,
        })
    }

    /// Returns what the controller adds to a member's survey, as far as the others act on it.
    pub(crate) fn release_condition(&self, node: usize) -> Option<Condition> {
        let member = self.kubernetes.as_ref()?.pod_of_process(node)?.container.member.as_ref()?;
        member.is_denied.then(|| Condition::new(FindingCode::KubernetesDenied, ""))
    }

    pub(super) fn run_controller(&mut self, node: usize) {
        let Some(status) = self.status(node) else { return };
        let (now, seen) = (self.now, (self.kube().generation, status.leader, status.configuration_index));
        let member = self.member(node);
        if member.reading.is_none()
            && (std::mem::replace(&mut member.seen, seen) != seen || member.look_at <= now)
        {
            self.begin_look(node);
        }
        if let Some((_, view)) = self.member(node).reading.take_if(|(arrives, _)| *arrives <= now) {
            self.end_look(node, &view);
        }
    }

    fn begin_look(&mut self, node: usize) {
        let Some((replica, supervised)) = self.replica_facts(node).zip(self.supervised(node)) else { return };
        let state = supervised.state.clone();
        let (now, local) = (self.now, self.machines[node].clock.local(self.now));
        if !self.member(node).steering.should_look(local, &replica, &state) {
            return self.follow_course(node, Course::IDLE);
        }
        match self.kube_mut().request_by(now, node) {
            Ok(()) => {}
            Err(ApiError::Unanswered) => {
                self.member(node).look_at = now.after(Course::RETRY);
                return;
            }
            Err(ApiError::Denied) => {
                let course = self.member(node).steering.decide_denied(local, &replica, &state);
                return self.follow_course(node, course);
            }
        }
        let view = self.kube().view(now, Some(&replica.configuration));
        let random = &mut self.kube_mut().random;
        let delay = if random.chance(100) { random.below(1_500_000) } else { 0 };
        self.member(node).reading = Some((Instant(now.0 + delay), view));
    }

    fn end_look(&mut self, node: usize, view: &ReleaseView) {
        let Some((replica, supervised)) = self.replica_facts(node).zip(self.supervised(node)) else { return };
        let (state, local) = (supervised.state.clone(), self.machines[node].clock.local(self.now));
        let course = self.member(node).steering.decide(local, view, &replica, &state);
        self.tell(|| format!("{} decides {course:?}", pod_name(node)));
        self.follow_course(node, course);
    }

    fn follow_course(&mut self, node: usize, course: Course) {
        let Course { step, stuck, too_few_replicas, denied, pause, .. } = course;
        let (now, own) = (self.now, self.machines[node].id);
        let member = self.member(node);
        member.look_at = now.after(pause);
        member.is_denied = denied.is_some();
        member.warnings = stuck.into_values().chain(too_few_replicas).chain(denied).collect();
        match step {
            ReleaseStep::Settled
            | ReleaseStep::Pause
            | ReleaseStep::ScaleDownWaits(_)
            | ReleaseStep::RolloutHeld(_)
            | ReleaseStep::RolloutWaits(_) => {}
            ReleaseStep::Verify { ticket } => {
                self.tell_supervisor(node, now, News::VerificationWanted { member: own, ticket });
            }
            ReleaseStep::HandOver(to) => self.transfer(node, to),
            ReleaseStep::MoveToZone(to) => {
                self.tell_supervisor(node, now, News::ZoneTransfer);
                self.transfer(node, to);
            }
            ReleaseStep::Remove { change, expected } => self.change_members(node, change, expected),
            ReleaseStep::Replace { pod, uid, overrides_budget } => {
                let Some(target) = self.find_pod(&pod, &uid).filter(|_| self.is_served(node)) else { return };
                let kube = self.kube_mut();
                if kube.evict(now, target) || overrides_budget {
                    kube.delete(now, target);
                    kube.deeds.push(Deed::Replaced(target));
                }
            }
        }
    }

    fn find_pod(&self, name: &str, uid: &str) -> Option<usize> {
        let has_uid =
            |node: &usize| self.kube().pods[*node].as_ref().is_some_and(|pod| pod.uid.to_string() == uid);
        (0..PODS).find(|node| pod_name(*node) == name).filter(has_uid)
    }

    fn transfer(&mut self, node: usize, to: NodeId) {
        self.kube_mut().deeds.push(Deed::HandedOver(Self::index_of(to)));
        self.process(node).requests.push_back(Request::Transfer {
            to: Some(to),
            timeout: CHANGE_TIMEOUT,
            reply: RequestId(0),
        });
        self.wake(node);
    }

    pub(super) fn begin_exit_wait(&mut self, node: usize) {
        let (now, local) = (self.now, self.machines[node].clock.local(self.now));
        let wait = ExitWait::new(local, SHUTDOWN_DELAY, &pod_name(node), self.setup.planted());
        self.member(node).stopping =
            Some(Stopping { began: now, wait, look_at: now, takes_clients: false, is_over: false });
        self.tell_supervisor(node, now, News::Stopping);
    }

    pub(super) fn takes_clients(&mut self, node: usize) -> bool {
        self.is_running(node)
            && self.member(node).stopping.as_ref().is_none_or(|stopping| stopping.takes_clients)
    }

    pub(super) fn run_exit_wait(&mut self, node: usize) {
        if !self.is_running(node) {
            return;
        }
        let Some(mut stopping) = self.member(node).stopping.take_if(|stopping| !stopping.is_over) else {
            return;
        };
        let Some((replica, supervised)) = self.replica_facts(node).zip(self.supervised(node)) else { return };
        let (now, local, state) =
            (self.now, self.machines[node].clock.local(self.now), supervised.state.clone());
        if let Some(to) = choose_successor(&replica, &state) {
            self.transfer(node, to);
        }
        if stopping.look_at <= now {
            stopping.look_at = now.after(ExitWait::INTERVAL);
            let fate = match self.kube_mut().request_by(now, node) {
                Ok(()) if self.kube().workload().is_scaled_below(&pod_name(node), "kv") => PodFate::Surplus,
                Ok(())
                    if self.kube().workload().wants(&pod_name(node))
                        && self.kube().claims[node].is_deleted =>
                {
                    PodFate::LosesData
                }
                Ok(()) => PodFate::Stays,
                Err(ApiError::Denied)
                    if self.kube().leftovers[node]
                        .as_ref()
                        .is_some_and(|leftover| leftover.unlisted_at <= now) =>
                {
                    PodFate::Stays
                }
                Err(_) => PodFate::Unanswered,
            };
            stopping.wait.note(local, fate);
            stopping.takes_clients = stopping.wait.takes_clients(local, &replica, &state);
            stopping.is_over = stopping.wait.may_exit(local, &replica, &state);
        }
        if stopping.is_over {
            self.kube_mut().deeds.push(Deed::Exited(node, stopping.began));
            self.stop(node);
        }
        self.member(node).stopping = Some(stopping);
    }

    pub(super) fn run_repair_job(&mut self) {
        let now = self.now;
        let is_due = now.since(Instant(0)).subsec_micros() < KUBE_TICK.subsec_micros();
        let Some(mut job) = self.kube_mut().job.take_if(|_| is_due) else { return };
        if !self.kube().is_up(now) {
            self.kube_mut().job = Some(RolloutRepair::default());
            return;
        }
        let step = job.decide(&self.kube().view(now, None), now.since(Instant(0)));
        self.tell(|| format!("the upgrade's Job decides {step:?}"));
        match step {
            RepairStep::Done(_) => return,
            RepairStep::Wait(_) => {}
            RepairStep::Replace { pod, uid } => {
                let target = self.find_pod(&pod, &uid).expect("it was just read");
                self.kube_mut().delete(now, target);
            }
        }
        self.kube_mut().job = Some(job);
    }
}
