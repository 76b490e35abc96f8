//! An impatient operator, and the accidents that happen meanwhile. The operator never destroys a majority's volumes, and does not
//! do what the manual forbids.

use std::time::Duration;

use kuberaft_core::supervisor::RolloutRepair;
use kuberaft_types::Instant;
use kuberaft_types::internal::Random;

use super::ReleaseRun;
use crate::cluster::Cluster;
use crate::health::{Affliction, Illness};
use crate::kubernetes::{ControlPlane, HOSTS, PODS, SimTemplate, TemplateFlaw};
use crate::snapshots::RESERVE_BYTES;

/// The operator takes a volume away only once a lower count can no longer be acted on. No controller can close that race.
pub(super) const COUNT_SETTLES: Duration = Duration::from_secs(3);

/// A number of a pod is taken modulo the replica count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Scale(usize),
    Upgrade {
        flaw: Option<TemplateFlaw>,
        replicas: Option<usize>,
    },
    /// An upgrade that takes the role from the running pods.
    NewAccount,
    /// So many of the first pods keep their template, for so many seconds.
    Partition(u32, u64),
    /// The same with a new template, and until the release works again.
    Canary(u32, Option<TemplateFlaw>),
    /// To the Helm revision that is so many steps back, with the count that it has recorded.
    Rollback(usize),
    DeletePod(usize),
    DeleteAllPods,
    /// Without a grace period. Its kubelet hears of it after so many seconds.
    ForcePod(usize, u64),
    /// The manual's two commands, the second after so many seconds, or never.
    ReplaceVolume(usize, Option<u64>),
    /// The node of this pod, for so many seconds.
    Drain(usize, u64),
    /// The same, or for good.
    PowerOff(usize, Option<u64>),
    /// That of this pod, for so many seconds.
    StopKubelet(usize, u64),
    StopApiServer(u64),
    /// No pod may be added to those that there are.
    Quota,

    // What only scripts do.
    /// That of this pod, for so many seconds.
    #[cfg_attr(not(test), expect(dead_code))]
    SlowDisk(usize, u64),
    /// The same with a disk below its reserve.
    #[cfg_attr(not(test), expect(dead_code))]
    FillDisk(usize, u64),
    /// The leader should be in this pod's zone.
    #[cfg_attr(not(test), expect(dead_code))]
    PreferZone(usize),
    /// The run fails unless this pod leads, or does not.
    #[cfg_attr(not(test), expect(dead_code))]
    ExpectLeader(usize, bool),

    // What follows from the others.
    DeletePodOfClaim(usize),
    EvictFrom(usize),
    Uncordon(usize),
    PowerOn(usize),
    StartKubelet(usize),
    LiftPartition,
    FreeDisk(usize),
}

pub(super) struct Operator {
    agenda: Vec<(Instant, Operation)>,
    /// The count and the template of each Helm revision.
    revisions: Vec<(usize, usize)>,
    /// The last count above zero.
    pub(super) awake_replicas: usize,
    pub(super) scaled_at: Instant,
    pub(super) gone_hosts: Vec<usize>,
    pub(super) story: Vec<String>,
}

impl Operator {
    pub(super) fn new(kubernetes: &ControlPlane, agenda: Vec<(Instant, Operation)>) -> Self {
        let replicas = kubernetes.replicas;
        Self {
            agenda,
            revisions: vec![(replicas, 0)],
            awake_replicas: replicas,
            scaled_at: Instant(0),
            gone_hosts: Vec::new(),
            story: vec![format!("an installation of {replicas}")],
        }
    }

    /// Returns whether only one revision has had this template, so that it is no rollback's.
    pub(super) fn is_new(&self, template: usize) -> bool {
        self.revisions.iter().filter(|(_, other)| *other == template).count() == 1
    }

    pub(super) fn is_done(&self) -> bool {
        self.agenda.is_empty()
    }
}

pub(super) fn draw(random: &mut Random) -> Vec<(Instant, Operation)> {
    // Some do not even wait for the installation.
    let mut at = if random.chance(150) { random.below(4_000_000) } else { 8_000_000 };
    let count = random.between(2, 6);
    let next = |_| {
        let longest = random.pick(&[1_000_000, 4_000_000, 15_000_000]);
        at += random.below(longest);
        (Instant(at), draw_operation(random))
    };
    (0..count).map(next).collect()
}

fn draw_operation(random: &mut Random) -> Operation {
    // The first pods stay in a scale-down, so trouble matters most there.
    let pod = if random.chance(400) { 0 } else { random.index(PODS) };
    let replicas = random.pick(&[0, 1, 1, 1, 2, 2, 3, 3, 3, 4, 5, 5]);
    let seconds = random.between(2, 30);
    match random.below(30) {
        0..=5 => Operation::Scale(replicas),
        6..=8 => Operation::Upgrade {
            flaw: random.chance(600).then_some(TemplateFlaw::MissingImage),
            replicas: random.chance(300).then_some(replicas),
        },
        9 | 10 => Operation::Rollback(1 + random.index(2)),
        12 if seconds > 15 => Operation::DeleteAllPods,
        11 | 12 => Operation::DeletePod(pod),
        13 | 14 => Operation::ReplaceVolume(pod, random.pick(&[Some(0), Some(0), Some(seconds), None])),
        15 => Operation::Drain(pod, seconds),
        16 => Operation::PowerOff(pod, random.chance(400).then_some(seconds)),
        17 | 18 => Operation::StopApiServer(seconds.min(12)),
        19 | 20 => Operation::Upgrade { flaw: Some(TemplateFlaw::CrashesAfter(2 * seconds)), replicas: None },
        21 => Operation::NewAccount,
        22 => Operation::StopKubelet(pod, 3 * seconds),
        23 => Operation::Partition(random.pick(&[1, 2, 4]), 2 * seconds),
        24 | 25 => {
            let flaws = [None, Some(TemplateFlaw::MissingImage), Some(TemplateFlaw::CrashesAfter(seconds))];
            Operation::Canary(random.pick(&[1, 2, 4]), random.pick(&flaws))
        }
        26 | 27 => Operation::ForcePod(random.index(PODS), seconds),
        28 => Operation::DeleteAllPods,
        _ => Operation::Quota,
    }
}

impl ReleaseRun<'_> {
    pub(super) fn operate(&mut self) {
        let now = self.cluster.now();
        let is_up = self.cluster.kube().is_up(now);
        // Commands wait for the API server, and then come all at once.
        let is_due = |(at, operation): &(Instant, Operation)| {
            *at <= now && (is_up || matches!(operation, Operation::PowerOn(_)))
        };
        while let Some(due) = self.operator.agenda.iter().position(is_due) {
            let (_, operation) = self.operator.agenda.remove(due);
            self.perform(operation);
        }
    }

    fn plan(&mut self, seconds: u64, operation: Operation) {
        self.operator.agenda.push((self.cluster.now().after(Duration::from_secs(seconds)), operation));
    }

    pub(super) fn note(&mut self, what: &str) {
        self.cluster.tell(|| format!("the operator: {what}"));
        self.operator.story.push(format!("{what} at {} s", self.cluster.now().0 / 1_000_000));
    }

    pub(super) fn perform(&mut self, operation: Operation) {
        let now = self.cluster.now();
        if !matches!(operation, Operation::EvictFrom(_)) {
            self.note(&format!("{operation:?}"));
        }
        self.allow_elections(operation);
        let kube = self.cluster.kube_mut();
        let replicas = kube.replicas.max(1);
        let host_of = |kube: &ControlPlane, pod: usize| kube.pods[pod % replicas].as_ref()?.host;
        match operation {
            Operation::Scale(replicas) => self.scale(replicas),
            Operation::Upgrade { flaw, replicas } => {
                let template = SimTemplate { flaw, ..kube.templates[kube.template] };
                self.upgrade(template, replicas);
            }
            Operation::NewAccount => {
                let account = kube.templates.len();
                self.upgrade(SimTemplate { flaw: None, account }, None);
            }
            Operation::Partition(partition, seconds) => {
                kube.staging.partition = partition;
                self.plan(seconds, Operation::LiftPartition);
            }
            Operation::Canary(partition, flaw) => {
                kube.staging.partition = partition;
                let template = SimTemplate { flaw, ..kube.templates[kube.template] };
                self.upgrade(template, None);
            }
            Operation::LiftPartition => {
                kube.staging.partition = 0;
                kube.job = Some(RolloutRepair::default());
            }
            Operation::Rollback(steps) => self.roll_back(steps),
            Operation::DeletePod(pod) => kube.delete(now, pod % replicas),
            Operation::DeleteAllPods => (0..PODS).for_each(|pod| kube.delete(now, pod)),
            Operation::ForcePod(pod, seconds) => {
                kube.force(now, pod % replicas, Duration::from_secs(seconds));
            }
            Operation::ReplaceVolume(pod, pause) => self.replace_volume(pod % replicas, pause),
            Operation::DeletePodOfClaim(pod) if kube.claims[pod].is_deleted => kube.delete(now, pod),
            Operation::Drain(pod, seconds) => {
                let Some(host) = host_of(kube, pod) else { return };
                kube.hosts[host].is_cordoned = true;
                self.plan(0, Operation::EvictFrom(host));
                self.plan(seconds, Operation::Uncordon(host));
            }
            Operation::EvictFrom(host) if kube.hosts[host].is_cordoned => self.evict_from(host),
            Operation::Uncordon(host) => kube.hosts[host].is_cordoned = false,
            Operation::PowerOff(pod, seconds) => {
                if let Some(host) = host_of(kube, pod).filter(|host| kube.hosts[*host].off_since.is_none()) {
                    self.power_off(host, seconds);
                }
            }
            Operation::PowerOn(host) => kube.hosts[host].off_since = None,
            Operation::StopKubelet(pod, seconds) => {
                let Some(host) = host_of(kube, pod) else { return };
                kube.hosts[host].kubelet_stopped_since.get_or_insert(now);
                self.plan(seconds, Operation::StartKubelet(host));
            }
            Operation::StartKubelet(host) => kube.hosts[host].kubelet_stopped_since = None,
            Operation::StopApiServer(seconds) => {
                kube.stop_api_server(now.after(Duration::from_secs(seconds)));
            }
            Operation::Quota => kube.quota = kube.pod_count().max(1),
            Operation::SlowDisk(pod, seconds) => self.slow_disk(pod, seconds),
            Operation::FillDisk(pod, seconds) => self.fill_disk(pod, seconds),
            Operation::PreferZone(pod) => kube.leader_zone = Some(pod),
            Operation::ExpectLeader(pod, leads) => self.expect_leader(pod, leads),
            Operation::FreeDisk(pod) => self.cluster.set_free_bytes(pod, u64::MAX),
            Operation::DeletePodOfClaim(_) | Operation::EvictFrom(_) => {}
        }
    }

    fn fill_disk(&mut self, pod: usize, seconds: u64) {
        self.cluster.set_free_bytes(pod, RESERVE_BYTES * 9 / 10);
        self.plan(seconds, Operation::FreeDisk(pod));
    }

    fn expect_leader(&self, pod: usize, leads: bool) {
        assert_eq!(self.cluster.leader() == Some(pod), leads, "{:?}", self.operator.story);
    }

    fn slow_disk(&mut self, pod: usize, seconds: u64) {
        let until = self.cluster.now().after(Duration::from_secs(seconds));
        let illness = Illness::SlowDisk { flush_ms: 300 };
        self.cluster.afflict(pod, Affliction { illness, only_as_leader: false, until });
    }

    fn scale(&mut self, replicas: usize) {
        let (now, kube) = (self.cluster.now(), self.cluster.kube_mut());
        // The manual says to wake a release with the count that it had.
        kube.replicas = if kube.replicas == 0 && replicas > 0 {
            replicas.max(self.operator.awake_replicas)
        } else {
            replicas
        };
        kube.generation += 1;
        self.operator.scaled_at = now;
        if replicas > 0 {
            self.operator.awake_replicas = kube.replicas;
        }
    }

    fn evict_from(&mut self, host: usize) {
        let (now, kube) = (self.cluster.now(), self.cluster.kube_mut());
        let there: Vec<_> = (0..PODS)
            .filter(|pod| kube.pods[*pod].as_ref().is_some_and(|pod| pod.host == Some(host)))
            .collect();
        if !there.into_iter().all(|pod| kube.evict(now, pod)) {
            self.plan(5, Operation::EvictFrom(host));
        }
    }

    fn upgrade(&mut self, template: SimTemplate, replicas: Option<usize>) {
        let kube = self.cluster.kube_mut();
        kube.templates.push(template);
        let (replicas, template) = (replicas.unwrap_or(kube.replicas), kube.templates.len() - 1);
        self.apply_revision(replicas, template);
    }

    fn roll_back(&mut self, steps: usize) {
        let revision = self.operator.revisions.len().saturating_sub(1 + steps);
        let (replicas, template) = self.operator.revisions[revision];
        self.apply_revision(replicas, template);
        // The first revision was rendered as an install.
        self.cluster.kube_mut().job.take_if(|_| revision == 0);
    }

    fn apply_revision(&mut self, replicas: usize, template: usize) {
        self.scale(replicas);
        self.operator.revisions.push((replicas, template));
        let kube = self.cluster.kube_mut();
        kube.template = template;
        kube.job = Some(RolloutRepair::default());
    }

    fn replace_volume(&mut self, pod: usize, pause: Option<u64>) {
        if !self.may_lose(|node| node == pod) {
            return self.note("which is called off");
        }
        self.cluster.repairs.count("volume replaced", 1);
        self.cluster.kube_mut().claims[pod].is_deleted = true;
        if let Some(seconds) = pause {
            self.plan(seconds, Operation::DeletePodOfClaim(pod));
        }
    }

    fn power_off(&mut self, host: usize, seconds: Option<u64>) {
        let claims = self.cluster.kube().claims;
        let has_room = self.operator.gone_hosts.len() < HOSTS - PODS;
        let is_bearable =
            !self.cluster.kube().has_local_volumes || self.may_lose(|node| claims[node].host == Some(host));
        match seconds {
            None if has_room && is_bearable => self.operator.gone_hosts.push(host),
            _ => self.plan(seconds.unwrap_or(20), Operation::PowerOn(host)),
        }
        let now = self.cluster.now();
        self.cluster.kube_mut().hosts[host].off_since = Some(now);
    }

    /// Returns whether the volume of a pod is being deleted, or is on a node that is gone.
    pub(super) fn is_doomed(&self, node: usize) -> bool {
        let claim = self.cluster.kube().claims[node];
        claim.is_deleted || claim.host.is_some_and(|host| self.operator.gone_hosts.contains(&host))
    }

    /// Returns whether the voters keep a majority of their volumes without these, now and at the count that is wanted.
    fn may_lose(&self, is_lost: impl Fn(usize) -> bool) -> bool {
        let cluster = &*self.cluster;
        let is_whole = |id| {
            let node = Cluster::index_of(id);
            cluster.machines[node].id == id
                && cluster.machines[node].directory.was_opened
                && !self.is_doomed(node)
                && !is_lost(node)
        };
        let is_safe = |configuration: &kuberaft_raft::Configuration, below: usize| {
            // A learner counts once it is promoted, and a member that is replaced is missing for a while.
            let members = configuration.members().into_keys().filter(|id| Cluster::index_of(*id) < below);
            // So does a pod that is about to join.
            let is_member =
                |node: usize| configuration.members().into_keys().any(|id| Cluster::index_of(id) == node);
            let newcomers = (0..cluster.kube().replicas).filter(|node| !is_member(*node));
            let lost = members.filter(|id| !is_whole(*id)).count()
                + newcomers.filter(|node| is_lost(*node) || self.is_doomed(*node)).count();
            let voters = configuration.voters.keys().filter(|id| Cluster::index_of(**id) < below).count();
            !configuration.is_joint() && 2 * lost < voters
        };
        let open = cluster.invariants.open_configurations();
        cluster.invariants.committed_configuration().is_some()
            && cluster.now().since(self.operator.scaled_at) >= COUNT_SETTLES
            && open.iter().all(|open| is_safe(open, PODS) && is_safe(open, cluster.kube().replicas))
    }
}
