//! The objects in the API server, and what Kubernetes' controllers do to them. The rules are those of its source for a StatefulSet
//! with `Parallel` and `OnDelete`, and a budget with `maxUnavailable: 1` and `IfHealthyBudget`.

use std::time::Duration;

use kuberaft_core::membership::{Pod, Workload};
use kuberaft_core::supervisor::{GracePeriod, MemberProcess, PodFacts, ReleaseView, RolloutRepair, Staging};
use kuberaft_raft::Configuration;
use kuberaft_types::Instant;
use kuberaft_types::internal::Random;

use super::kubelet::{Container, RunHistory};

/// The highest replica count.
pub(crate) const PODS: usize = 5;
/// More than pods, so that there is always one to move to.
pub(crate) const HOSTS: usize = 8;
/// Until the control plane marks the pods of a silent node as unready. This and the next are shorter than Kubernetes' defaults.
const NODE_GRACE: Duration = Duration::from_secs(16);
/// Until it deletes them.
pub(crate) const NODE_TOLERATION: Duration = Duration::from_mins(1);
/// The usual TTL of a cluster's DNS.
pub(crate) const DNS_TTL: Duration = Duration::from_secs(30);

pub(crate) fn pod_name(node: usize) -> String {
    format!("kv-{node}")
}

/// Why a request has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ApiError {
    Unanswered,
    Denied,
}

/// What is wrong with a pod template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TemplateFlaw {
    MissingImage,
    /// Its process exits so many seconds after each start.
    CrashesAfter(u64),
}

#[derive(Clone, Copy, Default)]
pub(crate) struct SimTemplate {
    pub(crate) flaw: Option<TemplateFlaw>,
    pub(crate) account: usize,
}

/// A Kubernetes node.
#[derive(Clone, Copy, Default)]
pub(crate) struct Host {
    pub(crate) off_since: Option<Instant>,
    /// Its containers run on meanwhile.
    pub(crate) kubelet_stopped_since: Option<Instant>,
    pub(crate) is_cordoned: bool,
    /// It has the taint `out-of-service`, or its object is deleted. Either way its pods are removed without their kubelet.
    pub(crate) is_written_off: bool,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Claim {
    /// The node that a local volume is bound to.
    pub(crate) host: Option<usize>,
    pub(crate) is_deleted: bool,
}

pub(crate) struct SimPod {
    pub(crate) uid: u64,
    pub(crate) template: usize,
    pub(crate) host: Option<usize>,
    pub(crate) deleted_at: Option<Instant>,
    /// When its `Ready` condition was last false.
    pub(super) unready_at: Instant,
    pub(crate) history: RunHistory,
    pub(super) reported_history: RunHistory,
    /// What its kubelet last reported.
    pub(super) reported: MemberProcess,
    /// The control plane has cleared its `Ready` condition.
    pub(super) is_marked: bool,
    pub(crate) container: Container,
}

impl SimPod {
    /// Returns its `Ready` condition, which a deleted pod may have too.
    pub(crate) fn is_serving(&self) -> bool {
        self.reported == MemberProcess::Serving && !self.is_marked
    }

    pub(crate) fn has_started(&self) -> bool {
        self.reported != MemberProcess::Down
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.is_serving() && self.deleted_at.is_none()
    }
}

/// A pod that was deleted by force. Its process runs on, with the volume and without a valid token.
pub(crate) struct Leftover {
    pub(crate) pod: SimPod,
    /// When its kubelet hears of it, and begins to stop it with the whole grace period.
    pub(super) noticed_at: Instant,
    /// From then on, no cache answers for its name with its address.
    pub(super) unlisted_at: Instant,
}

/// As the disruption controller last wrote it.
#[derive(Clone, Copy, Default)]
struct BudgetStatus {
    healthy: usize,
    desired: usize,
    allowed: usize,
}

/// What members have done to the cluster, for the oracle.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Deed {
    Replaced(usize),
    /// Its template has made it exit.
    Crashed(usize),
    /// It has exited of its own accord, and was told to stop at this time.
    Exited(usize, Instant),
    /// The leader has chosen this successor.
    HandedOver(usize),
}

pub(crate) struct ControlPlane {
    pub(super) random: Random,
    pub(crate) replicas: usize,
    pub(crate) template: usize,
    pub(crate) templates: Vec<SimTemplate>,
    pub(crate) staging: Staging,
    /// The pod whose zone is preferred for the leader. Each has a zone of its own.
    pub(crate) leader_zone: Option<usize>,
    /// Otherwise only the newest template's account has the role, as after a rendering without the cluster.
    pub(crate) binds_all_accounts: bool,
    pub(crate) generation: u64,
    /// The generation and the template in the StatefulSet's status.
    observed: (u64, usize),
    pub(crate) grace: Duration,
    pub(crate) has_local_volumes: bool,
    pub(crate) pods: [Option<SimPod>; PODS],
    pub(crate) leftovers: [Option<Leftover>; PODS],
    pub(crate) claims: [Claim; PODS],
    pub(crate) hosts: [Host; HOSTS],
    /// The most pods that a `ResourceQuota` allows.
    pub(crate) quota: usize,
    budget: BudgetStatus,
    away_until: Instant,
    denies_until: Instant,
    next_uid: u64,
    /// The upgrade's Job, while it runs.
    pub(crate) job: Option<RolloutRepair>,
    pub(crate) deeds: Vec<Deed>,
    /// For the trace.
    pub(super) news: Vec<String>,
}

impl ControlPlane {
    pub(crate) fn new(mut random: Random) -> Self {
        Self {
            replicas: random.pick(&[1, 2, 3, 3, 3, 3, 5, 5]),
            template: 0,
            templates: vec![SimTemplate::default()],
            binds_all_accounts: false,
            leader_zone: None,
            generation: 1,
            observed: (0, 0),
            grace: Duration::from_secs(random.pick(&[30, 300, 300])),
            has_local_volumes: random.chance(600),
            staging: Staging { min_ready: Duration::from_secs(random.pick(&[0, 0, 10, 70])), partition: 0 },
            pods: Default::default(),
            leftovers: Default::default(),
            claims: Default::default(),
            hosts: Default::default(),
            quota: PODS,
            budget: BudgetStatus::default(),
            away_until: Instant(0),
            denies_until: Instant(0),
            next_uid: 0,
            job: None,
            deeds: Vec::new(),
            news: Vec::new(),
            random,
        }
    }

    // --- the API server

    /// One that has just started denies requests until it has loaded the roles.
    pub(crate) fn stop_api_server(&mut self, until: Instant) {
        self.away_until = until;
        self.denies_until = Instant(until.0 + self.random.below(2_000_000));
    }

    pub(crate) fn is_up(&self, now: Instant) -> bool {
        now >= self.denies_until
    }

    /// Decides whether a pod's request succeeds. Some fail although the server is up.
    pub(super) fn request(&mut self, now: Instant) -> Result<(), ApiError> {
        if now < self.away_until || self.random.chance(20) {
            Err(ApiError::Unanswered)
        } else if now < self.denies_until {
            Err(ApiError::Denied)
        } else {
            Ok(())
        }
    }

    /// The same for a request that needs the members' role.
    pub(super) fn request_by(&mut self, now: Instant, node: usize) -> Result<(), ApiError> {
        self.request(now)?;
        if self.lacks_role(node) || self.leftovers[node].is_some() { Err(ApiError::Denied) } else { Ok(()) }
    }

    /// Returns the pod to which the process on this volume belongs, whether the API server still has it or not.
    pub(crate) fn pod_of_process(&self, node: usize) -> Option<&SimPod> {
        self.leftovers[node].as_ref().map(|leftover| &leftover.pod).or(self.pods[node].as_ref())
    }

    pub(crate) fn lacks_role(&self, node: usize) -> bool {
        let bound = self.templates[self.template].account;
        !self.binds_all_accounts
            && self.pods[node].as_ref().is_some_and(|pod| self.templates[pod.template].account != bound)
    }

    pub(crate) fn flaw_of(&self, node: usize) -> Option<TemplateFlaw> {
        self.templates[self.pods[node].as_ref()?.template].flaw
    }

    pub(super) fn workload(&self) -> Workload {
        Workload {
            name: "kv".into(),
            uid: "kv".into(),
            replicas: u32::try_from(self.replicas).expect("at most five"),
            is_observed: self.observed.0 == self.generation,
            update_revision: self.observed.1.to_string(),
            volumes: vec!["data".into()],
            ..Workload::default()
        }
    }

    pub(super) fn facts(&self, now: Instant, node: usize) -> Option<PodFacts> {
        let pod = self.pods[node].as_ref()?;
        Some(PodFacts {
            pod: Pod {
                name: pod_name(node),
                uid: pod.uid.to_string(),
                revision: pod.template.to_string(),
                is_ready: pod.is_ready(),
                is_terminating: pod.deleted_at.is_some(),
                node: pod.host.map_or_default(|host| format!("node-{host}")),
            },
            process: pod.reported,
            is_node_lost: pod.is_marked && pod.reported == MemberProcess::Serving,
            loses_volume: self.claims[node].is_deleted,
            grace: pod
                .deleted_at
                .map(|at| GracePeriod { length: self.grace, left: at.after(self.grace).since(now) }),
            created_s: pod.uid.cast_signed(),
            ready_for: now.since(pod.unready_at),
            restarts: pod.reported_history.restarts(now),
            lacks_role: self.lacks_role(node),
            ..PodFacts::default()
        })
    }

    /// Reads all pods, or those that a member with this configuration asks for.
    pub(super) fn view(&self, now: Instant, configuration: Option<&Configuration>) -> ReleaseView {
        let members_max = u32::try_from(PODS).expect("five");
        let mut view = ReleaseView {
            workload: self.workload(),
            members_max,
            staging: self.staging,
            leader_zone: self.leader_zone.map(pod_name),
            zones: (0..PODS).map(|node| (pod_name(node), pod_name(node))).collect(),
            ..ReleaseView::default()
        };
        let existing = u32::try_from(self.pod_count()).expect("at most five");
        let names = configuration.map(|configuration| view.pods_to_read(existing, configuration));
        let is_read = |node: &usize| names.as_ref().is_none_or(|names| names.contains(&pod_name(*node)));
        view.pods = (0..PODS).filter(is_read).filter_map(|node| self.facts(now, node)).collect();
        view
    }

    pub(crate) fn pod_count(&self) -> usize {
        self.pods.iter().flatten().count()
    }

    /// Counts the pods that were ever created.
    pub(crate) fn creations(&self) -> u64 {
        self.next_uid
    }

    pub(crate) fn delete(&mut self, now: Instant, node: usize) {
        let Some(pod) = self.pods[node].as_mut().filter(|pod| pod.deleted_at.is_none()) else { return };
        pod.deleted_at = Some(now);
        self.news.push(format!("{} is deleted", pod_name(node)));
        // No kubelet has to confirm it.
        if pod.host.is_none() {
            self.remove(node);
        }
    }

    pub(crate) fn remove(&mut self, node: usize) {
        if self.pods[node].take().is_some() {
            self.news.push(format!("{} is gone", pod_name(node)));
        }
    }

    pub(crate) fn force(&mut self, now: Instant, node: usize, noticed_after: Duration) {
        let Some(pod) = self.pods[node].take() else { return };
        self.news.push(format!("{} is deleted by force", pod_name(node)));
        let cached_for = DNS_TTL * u32::from(self.random.chance(300));
        let (noticed_at, unlisted_at) = (now.after(noticed_after), now.after(cached_for));
        // A pod that waits for an earlier one's process has none of its own.
        self.leftovers[node].get_or_insert(Leftover { pod, noticed_at, unlisted_at });
    }

    /// Returns false if the budget refuses.
    pub(crate) fn evict(&mut self, now: Instant, node: usize) -> bool {
        let Some(pod) = &self.pods[node] else { return true };
        let BudgetStatus { healthy, desired, allowed } = self.budget;
        let is_pending = pod.reported == MemberProcess::Down && !pod.container.has_run;
        let is_free = is_pending
            || pod.deleted_at.is_some()
            || (!pod.is_serving() && healthy >= desired && desired > 0);
        if !is_free {
            let Some(left) = allowed.checked_sub(1) else { return false };
            self.budget.allowed = left;
        }
        self.delete(now, node);
        true
    }

    /// Returns whether the client Service has a pod. Without a ready one, kube-proxy uses deleted pods that still pass their probe.
    pub(crate) fn has_endpoint(&self) -> bool {
        self.pods.iter().flatten().any(SimPod::is_serving)
    }

    // --- the controllers

    /// Runs each controller by chance, so that they lag behind each other. Returns the pods whose volumes are deleted.
    pub(super) fn reconcile(&mut self, now: Instant) -> Vec<usize> {
        for pod in self.pods.iter_mut().flatten().filter(|pod| !pod.is_serving()) {
            pod.unready_at = now;
        }
        if !self.is_up(now) {
            return Vec::new();
        }
        if self.random.chance(400) {
            self.follow_stateful_set(now);
        }
        if self.random.chance(400) {
            let healthy = self.pods.iter().flatten().filter(|pod| pod.is_ready()).count();
            let desired = self.replicas.saturating_sub(1);
            self.budget = BudgetStatus { healthy, desired, allowed: healthy.saturating_sub(desired) };
        }
        if self.random.chance(300) {
            (0..PODS).for_each(|node| self.schedule(node));
            (0..PODS).for_each(|node| self.follow_host(now, node));
        }
        // Only a pod that is scheduled protects its claim.
        let is_free = |node: &usize| self.pod_of_process(*node).is_none_or(|pod| pod.host.is_none());
        let released: Vec<_> =
            (0..PODS).filter(|node| self.claims[*node].is_deleted).filter(is_free).collect();
        for node in &released {
            self.claims[*node] = Claim::default();
        }
        released
    }

    fn follow_stateful_set(&mut self, now: Instant) {
        self.observed = (self.generation, self.template);
        for node in 0..self.replicas {
            if self.pods[node].is_some() {
                continue;
            }
            // After a failure, the controller does not go on to the surplus pods.
            if self.pod_count() >= self.quota || self.claims[node].is_deleted {
                return;
            }
            self.next_uid += 1;
            self.news.push(format!("{} is created from template {}", pod_name(node), self.template));
            self.pods[node] = Some(SimPod {
                uid: self.next_uid,
                template: self.template,
                host: None,
                deleted_at: None,
                unready_at: now,
                history: RunHistory::default(),
                reported_history: RunHistory::default(),
                reported: MemberProcess::Down,
                is_marked: false,
                container: Container::default(),
            });
        }
        (self.replicas..PODS).for_each(|node| self.delete(now, node));
    }

    fn schedule(&mut self, node: usize) {
        let claim = self.claims[node];
        if claim.is_deleted || self.pods[node].as_ref().is_none_or(|pod| pod.host.is_some()) {
            return;
        }
        let fits = |host: &usize| {
            let Host { off_since, kubelet_stopped_since, is_cordoned, .. } = self.hosts[*host];
            off_since.or(kubelet_stopped_since).is_none()
                && !is_cordoned
                && claim.host.is_none_or(|bound| bound == *host)
        };
        let load = |host: &usize| self.pods.iter().flatten().filter(|pod| pod.host == Some(*host)).count();
        let host = (0..HOSTS).filter(fits).min_by_key(load);
        self.claims[node].host = claim.host.or(host).filter(|_| self.has_local_volumes);
        self.pods[node].iter_mut().for_each(|pod| pod.host = host);
    }

    fn follow_host(&mut self, now: Instant, node: usize) {
        let Some(pod) = &mut self.pods[node] else { return };
        let Some(host) = pod.host.map(|host| self.hosts[host]) else { return };
        let Some(since) = host.kubelet_stopped_since.into_iter().chain(host.off_since).min() else { return };
        pod.is_marked = now.since(since) >= NODE_GRACE;
        if host.is_written_off && pod.is_marked {
            self.remove(node);
        } else if now.since(since) >= NODE_GRACE + NODE_TOLERATION {
            self.delete(now, node);
        }
    }
}
