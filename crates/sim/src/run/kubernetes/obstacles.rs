//! What really keeps a release from its wishes until a person acts, what an Event must say about it, and what the person then does.

use kuberaft_core::membership::Standing;
use kuberaft_raft::Configuration;

use super::ReleaseRun;
use super::operator::Operation;
use crate::cluster::Cluster;
use crate::kubernetes::{PODS, SimPod, pod_name};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    BrokenTemplate,
    /// No pod that has the role can take the leadership.
    LostRole,
    /// An outdated pod cannot start, and neither a leader nor the upgrade's Job is there to replace it.
    BrokenPod(usize),
    /// A pod, and its node that is gone.
    DeadNode(usize, usize),
    /// A pod whose local volume is on such a node.
    DeadVolume(usize),
    Quota(usize),
    /// The first command of a replacement has been run, and the second has not.
    DeletedClaim(usize),
    /// The voters that a quorum needs have pods only at this count.
    TooFewReplicas(usize),
}

impl Obstacle {
    pub(super) fn is_named_by(self, warning: &str) -> bool {
        let (pod, command) = match self {
            Self::BrokenTemplate => (None, "helm rollback".to_owned()),
            Self::LostRole => (None, "RoleBinding".to_owned()),
            Self::BrokenPod(pod) | Self::DeletedClaim(pod) => {
                (Some(pod), format!("`kubectl delete pod {}`", pod_name(pod)))
            }
            Self::DeadNode(pod, host) => (Some(pod), format!("kubectl taint node node-{host} ")),
            Self::DeadVolume(pod) => (Some(pod), format!("kubectl delete pvc data-{}", pod_name(pod))),
            Self::Quota(pod) => (Some(pod), "ResourceQuota".to_owned()),
            Self::TooFewReplicas(replicas) => {
                (None, format!("kubectl scale statefulset kv --replicas={replicas}"))
            }
        };
        warning.contains(&command) && pod.is_none_or(|pod| warning.contains(&pod_name(pod)))
    }
}

impl ReleaseRun<'_> {
    pub(super) fn obstacles(&self) -> Vec<Obstacle> {
        let kube = self.cluster.kube();
        let is_led = self.cluster.leader().is_some();
        let is_gone = |host: &usize| self.operator.gone_hosts.contains(host);
        // A partition may keep a template from all pods.
        let is_in_use = |node: usize| {
            node >= kube.staging.partition as usize
                || kube.pods[node].as_ref().is_some_and(|pod| pod.template == kube.template)
        };
        let is_broken = kube.templates[kube.template].flaw.is_some() && (0..kube.replicas).any(is_in_use);
        let mut found = Vec::from_iter(is_broken.then_some(Obstacle::BrokenTemplate));
        for node in 0..PODS {
            let is_wanted = node < kube.replicas;
            let Some(pod) = &kube.pods[node] else {
                found.extend((is_wanted && kube.pod_count() >= kube.quota).then_some(Obstacle::Quota(node)));
                continue;
            };
            if let Some(host) = pod.host.filter(is_gone) {
                found.extend((!kube.hosts[host].is_written_off).then_some(Obstacle::DeadNode(node, host)));
            } else if pod.deleted_at.is_some() || !is_wanted {
            } else if kube.claims[node].is_deleted {
                found.push(Obstacle::DeletedClaim(node));
            } else if kube.claims[node].host.as_ref().is_some_and(is_gone) {
                found.push(Obstacle::DeadVolume(node));
            } else if kube.flaw_of(node).is_some() && pod.template != kube.template && !is_led {
                found.push(Obstacle::BrokenPod(node));
            }
        }
        // The Job tries a template on one pod first, so another obstacle may hold it up.
        if kube.job.is_some() && found.iter().all(|obstacle| matches!(obstacle, Obstacle::BrokenPod(_))) {
            found.clear();
        }
        let could_steer = |node: &usize| {
            let is_voter = self.cluster.invariants.is_voter(self.cluster.machines[*node].id);
            !kube.lacks_role(*node) && kube.flaw_of(*node).is_none() && is_voter && !self.is_doomed(*node)
        };
        let is_whole = (0..PODS).all(|node| {
            kube.pods[node].as_ref().map(SimPod::is_ready) == (node < kube.replicas).then_some(true)
        });
        let has_way = is_led
            && found.is_empty()
            && ((0..kube.replicas).any(|node| could_steer(&node)) || (kube.job.is_some() && is_whole));
        // The pod that follows has the new account.
        let is_replacing = kube.pods[..kube.replicas].iter().flatten().any(|pod| pod.deleted_at.is_some());
        if (0..PODS).any(|node| kube.lacks_role(node)) && !has_way && !(is_replacing && found.is_empty()) {
            found.push(Obstacle::LostRole);
        }
        if !is_led && kube.replicas > 0 {
            found.extend(
                self.configurations().iter().filter_map(|configuration| self.lack_of_pods(configuration)),
            );
        }
        found
    }

    /// Returns the configurations that any directory goes by, including one that is being founded.
    fn configurations(&self) -> Vec<Configuration> {
        let cluster = &*self.cluster;
        let founded = cluster.machines.iter().filter_map(|machine| match &machine.directory.standing {
            Standing::Intent(intent) => Some(intent.configuration.clone()),
            Standing::Member(formed) if cluster.invariants.committed_configuration().is_none() => {
                formed.configuration.clone()
            }
            _ => None,
        });
        let running = (0..PODS).filter_map(|node| cluster.status(node)?.configuration);
        running
            .chain(cluster.invariants.open_configurations())
            .map(|configuration| (*configuration).clone())
            .chain(founded)
            .collect()
    }

    fn lack_of_pods(&self, configuration: &Configuration) -> Option<Obstacle> {
        let cluster = &*self.cluster;
        let replicas = cluster.kube().replicas;
        let can_vote = |id| {
            let node = Cluster::index_of(id);
            cluster.machines[node].id == id
                && (cluster.is_running(node) || (node < replicas && !self.is_doomed(node)))
        };
        let needed = configuration
            .voters
            .keys()
            .chain(configuration.outgoing.keys())
            .map(|id| Cluster::index_of(*id) + 1)
            .max()?;
        (needed > replicas && !configuration.has_quorum(can_vote)).then_some(Obstacle::TooFewReplicas(needed))
    }

    pub(super) fn remove(&mut self, obstacle: Obstacle) {
        self.note(&format!("a remedy for {obstacle:?}"));
        let (now, coin) = (self.cluster.now(), self.random.chance(500));
        let kube = self.cluster.kube_mut();
        let kind = match obstacle {
            Obstacle::BrokenTemplate => {
                // Helm 3 applies the recorded count too, which may be lower.
                let replicas = coin.then_some(1 + self.random.index(kube.replicas.max(1)));
                self.perform(Operation::Upgrade { flaw: None, replicas });
                "template corrected"
            }
            Obstacle::BrokenPod(pod) | Obstacle::DeletedClaim(pod) => {
                kube.delete(now, pod);
                "pod deleted"
            }
            Obstacle::DeadNode(pod, host) => {
                if coin {
                    kube.hosts[host].is_written_off = true;
                } else {
                    kube.remove(pod);
                }
                "pod freed"
            }
            Obstacle::DeadVolume(pod) => {
                kube.claims[pod].is_deleted = true;
                kube.delete(now, pod);
                "claim deleted"
            }
            Obstacle::LostRole => {
                kube.binds_all_accounts = true;
                "role restored"
            }
            Obstacle::Quota(_) => {
                kube.quota = PODS;
                "quota raised"
            }
            Obstacle::TooFewReplicas(replicas) => {
                self.perform(Operation::Scale(replicas));
                "scaled back"
            }
        };
        self.cluster.repairs.count(kind, 1);
    }
}
