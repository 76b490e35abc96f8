//! How a pod finds its cluster: the expected members, its request to join, and the check that it was not removed meanwhile. These
//! calls take no simulated time.

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_core::internal::surplus_pods;

use super::{PODS, pod_name};
use crate::membership::latch::{self, Latch, Wake};
use crate::membership::{
    AdminError, AdminOutcome, AdminReason, ClusterView, HelloAnswer, InitialCluster, InitialMember,
    JoinOrigin, JoinStep, Removal, Standing, forgotten_by, on_join, on_join_without_leader, proven_removal,
    removed_by, silent_before_replaced,
};
use crate::raft::{Change, NewMember};
use crate::random::Random;
use crate::replica::turn::Request;
use crate::sim::cluster::Cluster;
use crate::sim::disk::{Crash, SimDisk};
use crate::sim::files::SimFiles;
use crate::sim::founding::{IDS, SimDirectory};
use crate::sim::state::SharedStateDisk;
use crate::types::{LogIndex, NodeId, RequestId};

pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Returns whether a request to the API server succeeds now.
    pub(in crate::sim) fn reaches_api(&mut self) -> bool {
        let now = self.now;
        self.kube_mut().request(now).is_ok()
    }

    /// The same for a request of this pod, which may have lost its role.
    pub(super) fn is_served(&mut self, node: usize) -> bool {
        let now = self.now;
        self.kube_mut().request_by(now, node).is_ok()
    }

    pub(in crate::sim) fn expected_pods(&mut self, node: usize) -> Result<InitialCluster, String> {
        if !self.is_served(node) || node >= self.kube().replicas {
            return Err("the StatefulSet is not known to want this pod".into());
        }
        let member = |name: String| InitialMember { address: format!("{name}:1"), name };
        let mut names = self.kube().workload().pods();
        if matches!(self.founding.latch, Some(Latch::Filled(_))) {
            names.extend(self.surplus_pods());
        }
        Ok(InitialCluster::new(names.into_iter().map(member).collect())
            .expect("different names")
            .founded_by_first())
    }

    fn surplus_pods(&self) -> Vec<String> {
        let kube = self.kube();
        surplus_pods(&kube.workload(), (0..PODS).filter(|node| kube.pods[*node].is_some()).map(pod_name))
    }

    pub(super) fn check_latch(&mut self, node: usize) {
        let (Standing::Member(formed), Some(latch)) =
            (&self.machines[node].directory.standing, self.founding.latch)
        else {
            return;
        };
        if let Wake::Refuse(other) = latch::wake(latch, formed.cluster_id) {
            self.report("the latch names the cluster", format!("{} finds cluster {other}", pod_name(node)));
        }
    }

    /// Asks the first of `peers` that runs, which passes the request on to its leader. Each call takes one step of a replacement.
    pub(in crate::sim) fn ask_to_join(&mut self, node: usize, peers: &[String]) -> AdminOutcome {
        let new = NewMember {
            id: self.machines[node].id,
            name: pod_name(node),
            peer_addr: None,
            stays_learner: false,
        };
        let asked = (0..PODS)
            .filter(|peer| peers.contains(&pod_name(*peer)))
            .find_map(|peer| self.replica_facts(peer));
        let asked = asked.ok_or_else(|| AdminError::new(AdminReason::NotReady, "no peer runs"))?;
        let leader = asked
            .leader
            .and_then(|id| self.replica_facts(Self::index_of(id)))
            .filter(kuberaft_core::internal::ReplicaFacts::leads);
        let leader = leader.ok_or_else(|| on_join_without_leader(&asked.configuration, &new))?;
        let election_timeout = self.setup.raft.election_timeout;
        let view = ClusterView {
            own: leader.id,
            configuration: &leader.configuration,
            silent: &leader.followers.iter().map(|peer| (peer.id, peer.silent_for)).collect(),
            election_timeout,
            replace_after: silent_before_replaced(election_timeout),
            not_admitted: self.check_pod(Self::index_of(leader.id), node).err(),
        };
        match on_join(&view, &new) {
            JoinStep::Done => Ok(leader.configuration_index),
            JoinStep::Refuse(error) => Err(error),
            JoinStep::Claim(..) => unreachable!("nobody reserves a place here"),
            JoinStep::Change(change) => {
                self.change_members(Self::index_of(leader.id), change, leader.configuration_index);
                Err(AdminError::new(AdminReason::InProgress, "the change is under way"))
            }
        }
    }

    fn check_pod(&mut self, leader: usize, node: usize) -> Result<(), AdminError> {
        if !self.is_served(leader) || node >= self.kube().replicas {
            return Err(AdminError::new(
                AdminReason::NotAdmitted,
                "the StatefulSet is not known to want this pod",
            ));
        }
        let pods = Vec::from_iter(self.kube().facts(self.now, node).map(|facts| facts.pod));
        let origin = JoinOrigin { pod_uid: pods.first().map(|pod| pod.uid.clone()), asked_from: None };
        origin.check_pod(&pod_name(node), &pods, |_| true)
    }

    pub(super) fn change_members(&mut self, leader: usize, change: Change, expected: LogIndex) {
        self.tell(|| format!("{} changes the members: {change:?}", pod_name(leader)));
        let request = Request::ChangeMembers {
            change,
            expected: Some(expected),
            timeout: CHANGE_TIMEOUT,
            reply: RequestId(0),
        };
        self.process(leader).requests.push_back(request);
        self.wake(leader);
    }

    /// A member without a leader asks the pods, and the members that it knows, whether they still count it. Returns whether
    /// it has had to.
    pub(in crate::sim) fn check_place(&mut self, node: usize, rejoins: bool) -> bool {
        let Some(own) = self.replica_facts(node).filter(|own| own.leader.is_none()) else { return false };
        let Some(cluster_id) = self.machines[node].directory.standing.cluster_id() else { return false };
        let pods = if self.is_served(node) {
            [self.kube().workload().pods(), self.surplus_pods()].concat()
        } else {
            Vec::new()
        };
        let members = own.configuration.members();
        let is_asked = |other: &usize| {
            pods.contains(&pod_name(*other)) || members.keys().any(|id| Self::index_of(*id) == *other)
        };
        let mut answers = BTreeMap::new();
        for other in (0..PODS).filter(is_asked).filter(|other| *other != node) {
            let Some(theirs) = self.replica_facts(other) else { continue };
            let removed_asker =
                removed_by(&theirs.configuration, theirs.configuration_index, theirs.commit, own.id);
            answers
                .insert(pod_name(other), HelloAnswer { removed_asker, ..self.hello(other, own.id, false) });
        }
        if let Removal::Proven(index) = proven_removal(own.id, cluster_id, &own.configuration, &answers) {
            self.report_halt(node, kuberaft_core::internal::Halt::Removed(index), "it was removed");
        } else if rejoins && !own.configuration.is_voter(own.id) {
            // It asks again in the next round.
            let _ = self.ask_to_join(node, &forgotten_by(cluster_id, &answers));
        }
        true
    }

    /// Gives a pod a directory without data, which makes it another node.
    pub(in crate::sim) fn empty_volume(&mut self, node: usize, standing: Standing) {
        self.end_process(node, Crash::Killed, "its data is out of use");
        self.invariants.lost(node);
        self.supervision.forget(node);
        let disk = SimDisk::new(Random::new(self.random.next_u64(), 0), self.setup.disk);
        let machine = &mut self.machines[node];
        machine.id = NodeId(machine.id.0 + IDS);
        machine.files = SimFiles::new(disk);
        machine.state = SharedStateDisk::default();
        machine.directory = SimDirectory::default();
        machine.directory.standing = standing;
    }
}
