//! The kubelets: they start containers, probe them, pass on deletions, and report what they see.

use std::time::Duration;

use kuberaft_core::supervisor::{MemberProcess, Restarts};
use kuberaft_types::Instant;

use super::member::PodMember;
use super::{ControlPlane, Deed, SimPod, TemplateFlaw, pod_name};
use crate::cluster::Cluster;
use crate::disk::Crash;

/// The chart's readiness probe.
const PROBE_PERIOD: Duration = Duration::from_secs(2);
const PROBE_FAILURES: u32 = 5;
/// The first restart is immediate. The wait before each later one doubles, until a container has run for twice the maximum.
const BACK_OFF_FIRST: Duration = Duration::from_secs(10);
const BACK_OFF_MAX: Duration = Duration::from_mins(5);

/// The runs of a pod's container.
#[derive(Clone, Copy, Default)]
pub(crate) struct RunHistory {
    started_at: Option<Instant>,
    pub(crate) exits: u32,
    pub(crate) last_run: Duration,
    back_off: Duration,
    pub(crate) backs_off_until: Instant,
}

impl RunHistory {
    fn end_run(&mut self, now: Instant) {
        let Some(started_at) = self.started_at.take() else { return };
        self.exits += 1;
        self.last_run = now.since(started_at);
        if self.last_run >= 2 * BACK_OFF_MAX {
            self.back_off = Duration::ZERO;
        }
        self.backs_off_until = now.after(self.back_off);
        self.back_off = (2 * self.back_off).clamp(BACK_OFF_FIRST, BACK_OFF_MAX);
    }

    pub(super) fn restarts(self, now: Instant) -> Option<Restarts> {
        let running_for = self.started_at.map_or_default(|at| now.since(at));
        (self.exits > 0).then_some(Restarts { exits: self.exits, last_run: self.last_run, running_for })
    }
}

/// What only its kubelet knows of a pod.
#[derive(Default)]
pub(crate) struct Container {
    pub(super) has_run: bool,
    start_at: Option<Instant>,
    probe_at: Instant,
    failed_probes: u32,
    probed: MemberProcess,
    signalled_at: Option<Instant>,
    /// What the process has in its memory.
    pub(crate) member: Option<PodMember>,
}

impl Container {
    /// Returns whether it passes its probe, whatever the API server last heard.
    pub(crate) fn is_serving(&self) -> bool {
        self.probed == MemberProcess::Serving
    }

    pub(crate) fn has_signal(&self) -> bool {
        self.signalled_at.is_some()
    }
}

impl Cluster {
    pub(super) fn pod_mut(&mut self, node: usize) -> &mut SimPod {
        let ControlPlane { pods, leftovers, .. } = self.kube_mut();
        let leftover = leftovers[node].as_mut().map(|leftover| &mut leftover.pod);
        leftover.or(pods[node].as_mut()).expect("only a pod has a process")
    }

    fn is_alive(&self, node: usize) -> bool {
        self.machines[node].process.is_some() || self.machines[node].founder.is_some()
    }

    fn run_container(&mut self, node: usize) {
        let now = self.now;
        let Some(started_at) = self.kube().pods[node].as_ref().and_then(|pod| pod.history.started_at) else {
            return;
        };
        let is_due = matches!(self.kube().flaw_of(node), Some(TemplateFlaw::CrashesAfter(seconds)) if now.since(started_at).as_secs() >= seconds);
        if is_due && self.is_alive(node) {
            self.crash(node, Crash::Killed, "its template crashes");
            self.kube_mut().deeds.push(Deed::Crashed(node));
        }
        if !self.is_alive(node) {
            self.pod_mut(node).history.end_run(now);
        }
    }

    /// Ends the process of a pod that is gone. Returns whether it still holds the volume, for which the next pod waits.
    fn run_leftover(&mut self, node: usize) -> bool {
        let (now, kube) = (self.now, self.kube());
        let Some(leftover) = &kube.leftovers[node] else { return false };
        let host = leftover.pod.host.map_or_default(|host| kube.hosts[host]);
        match leftover.pod.container.signalled_at {
            _ if !self.is_alive(node) => self.kube_mut().leftovers[node] = None,
            _ if host.off_since.is_some() => self.crash(node, Crash::PowerLost, "its node is off"),
            _ if host.kubelet_stopped_since.is_some() => {}
            None if now >= leftover.noticed_at && kube.is_up(now) => self.signal(node),
            Some(at) if now.since(at) >= kube.grace => {
                self.crash(node, Crash::Killed, "its grace period is over");
            }
            _ => {}
        }
        self.kube().leftovers[node].is_some()
    }

    pub(super) fn run_kubelet(&mut self, node: usize) {
        if self.run_leftover(node) {
            return;
        }
        self.run_container(node);
        let (now, kube) = (self.now, self.kube());
        let Some((pod, host)) = kube.pods[node].as_ref().and_then(|pod| Some((pod, pod.host?))) else {
            return;
        };
        let (is_up, grace) = (kube.is_up(now), kube.grace);
        let may_start =
            kube.flaw_of(node) != Some(TemplateFlaw::MissingImage) && now >= pod.history.backs_off_until;
        if kube.hosts[host].off_since.is_some() {
            if self.is_alive(node) {
                self.crash(node, Crash::PowerLost, "its node is off");
            }
            let container = &mut self.pod_mut(node).container;
            *container = Container { has_run: container.has_run, ..Container::default() };
            return;
        }
        if kube.hosts[host].kubelet_stopped_since.is_some() {
            return;
        }
        let is_deleted = pod.deleted_at.is_some();
        let signalled_at = pod.container.signalled_at;
        match signalled_at {
            None if is_deleted && is_up => self.signal(node),
            None if !self.is_alive(node) && may_start => self.start_container(node),
            Some(at) if self.is_alive(node) && now.since(at) >= grace => {
                self.crash(node, Crash::Killed, "its grace period is over");
            }
            Some(_) if !self.is_alive(node) && is_up && self.kube_mut().random.chance(200) => {
                return self.kube_mut().remove(node);
            }
            _ => {}
        }
        self.probe(node);
        if is_up && self.kube_mut().random.chance(500) {
            let pod = self.pod_mut(node);
            pod.reported = pod.container.probed;
            pod.is_marked = false;
            pod.reported_history = pod.history;
        }
    }

    fn start_container(&mut self, node: usize) {
        let now = self.now;
        // Most starts are quick, and some pull an image first.
        let random = &mut self.kube_mut().random;
        let longest = if random.chance(100) { 12_000_000 } else { 2_000_000 };
        let due = Instant(now.0 + random.between(300_000, longest));
        let container = &mut self.pod_mut(node).container;
        if *container.start_at.get_or_insert(due) <= now {
            *container =
                Container { has_run: true, probe_at: now.after(PROBE_PERIOD), ..Container::default() };
            self.pod_mut(node).history.started_at = Some(now);
            self.tell(|| format!("{} starts", pod_name(node)));
            self.check_latch(node);
            self.start(node);
        }
    }

    fn signal(&mut self, node: usize) {
        self.pod_mut(node).container.signalled_at = Some(self.now);
        if self.is_running(node) {
            self.begin_exit_wait(node);
        } else if self.is_alive(node) {
            self.crash(node, Crash::Killed, "it stops before it serves");
        }
    }

    fn probe(&mut self, node: usize) {
        let (now, is_alive) = (self.now, self.is_alive(node));
        let is_due = now >= self.pod_mut(node).container.probe_at;
        let passes = is_due && self.takes_clients(node) && self.is_ready(node);
        let container = &mut self.pod_mut(node).container;
        if !is_alive {
            container.probed = MemberProcess::Down;
        } else if is_due {
            container.probe_at = now.after(PROBE_PERIOD);
            container.failed_probes = if passes { 0 } else { container.failed_probes + 1 };
            let was_serving =
                container.probed == MemberProcess::Serving && container.failed_probes < PROBE_FAILURES;
            container.probed =
                if passes || was_serving { MemberProcess::Serving } else { MemberProcess::Started };
        }
    }
}
