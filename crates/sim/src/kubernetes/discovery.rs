//! How a pod finds its cluster: the expected members, its request to join, and the check that it was not removed meanwhile. These
//! calls take no simulated time.

use std::collections::BTreeMap;
use std::time::Duration;

use kuberaft_core::membership::latch::{Latch, Wake};
use kuberaft_core::membership::{
    AdminError, AdminOutcome, AdminReason, ClusterView, HelloAnswer, InitialCluster, InitialMember,
    JoinOrigin, JoinStep, MembershipQuery, Misplacement, Round, Standing, Testimony, latch, on_join,
    on_join_without_leader, on_list, removed_by, silent_before_replaced, worth_asking,
};
use kuberaft_core::supervisor::{Halt, surplus_pods};
use kuberaft_raft::{Change, NewMember};
use kuberaft_replica::parts::turn::Request;
use kuberaft_types::internal::Random;
use kuberaft_types::{LogIndex, NodeId, RequestId};

use super::{PODS, pod_name};
use crate::cluster::Cluster;
use crate::disk::{Crash, SimDisk};
use crate::files::SimFiles;
use crate::founding::{IDS, SimDirectory};
use crate::state::SharedStateDisk;

pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

fn listed_pod(name: String) -> InitialMember {
    InitialMember { address: format!("{name}:1"), name }
}

impl Cluster {
    /// Returns whether a request to the API server succeeds now.
    pub(crate) fn reaches_api(&mut self) -> bool {
        let now = self.now;
        self.kube_mut().request(now).is_ok()
    }

    /// The same for a request of this pod, which may have lost its role.
    pub(super) fn is_served(&mut self, node: usize) -> bool {
        let now = self.now;
        self.kube_mut().request_by(now, node).is_ok()
    }

    pub(crate) fn expected_pods(&mut self, node: usize) -> Result<InitialCluster, String> {
        if !self.is_served(node) || node >= self.kube().replicas {
            return Err("the StatefulSet is not known to want this pod".into());
        }
        let mut names = self.kube().workload().pods();
        if matches!(self.founding.latch, Some(Latch::Filled(_))) {
            names.extend(self.surplus_pods());
        }
        Ok(InitialCluster::new(names.into_iter().map(listed_pod).collect())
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
    pub(crate) fn ask_to_join(&mut self, node: usize, peers: &[String]) -> AdminOutcome {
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
            .filter(kuberaft_core::supervisor::ReplicaFacts::leads);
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

    fn place_query(&mut self, node: usize, rejoins: bool) -> Option<MembershipQuery> {
        let own = self.replica_facts(node)?;
        let (wanted, surplus) = if self.is_served(node) {
            (self.kube().workload().pods(), self.surplus_pods())
        } else {
            Default::default()
        };
        let listed =
            |names: Vec<String>| InitialCluster::new(names.into_iter().map(listed_pod).collect()).ok();
        let expected = listed(wanted).or_else(|| listed(vec![pod_name(node)]))?;
        let members = own.configuration.members().into_keys().map(|id| pod_name(Self::index_of(id)));
        let others = members.chain(surplus).map(listed_pod).map(|pod| (pod.name, pod.address)).collect();
        let (everyone, is_lost) = (expected.and(&others), own.leader.is_none());
        worth_asking(
            own.id,
            MembershipQuery { expected, everyone, rejoins, known: own.configuration, is_lost },
        )
    }

    fn ask_pods(&mut self, node: usize, asked: &InitialCluster) -> Round {
        let (own, mut round) = (self.machines[node].id, Round::default());
        for other in (0..PODS).filter(|other| *other != node && asked.address(&pod_name(*other)).is_some()) {
            let Some(theirs) = self.replica_facts(other) else { continue };
            let removed_asker =
                removed_by(&theirs.configuration, theirs.configuration_index, theirs.commit, own);
            round
                .answers
                .insert(pod_name(other), HelloAnswer { removed_asker, ..self.hello(other, own, false) });
        }
        round
    }

    /// Runs one round of a member's inquiry into its place. Returns whether anything is in doubt, or `None` if it did not ask.
    pub(crate) fn check_place(
        &mut self,
        node: usize,
        known: &BTreeMap<String, Testimony>,
        rejoins: bool,
    ) -> Option<bool> {
        let query = self.place_query(node, rejoins)?;
        let own = self.testimony(node, self.status(node)?, self.machines[node].id);
        let asked = self.supervised(node)?.place.whom(&query);
        let found = self.ask_pods(node, &asked);
        let listed = on_list(&own, &query.expected, &found.answers, known);
        let inquiry = &mut self.process(node).supervised.as_mut()?.place;
        match inquiry.judge((own.cluster_id, own.node_id), &query, &found, listed) {
            Ok(doubts) => {
                // If that fails, it asks again in the next round.
                let _ = self.ask_to_join(node, &doubts.rejoins_through);
                return Some(query.is_lost || doubts.problem.astray.is_some());
            }
            Err(Misplacement::Removed(index)) => {
                self.report_halt(node, Halt::Removed(index), "it was removed");
            }
            Err(Misplacement::OtherCluster(other)) => {
                self.report(
                    "the latch names the cluster",
                    format!("{} finds cluster {other}", pod_name(node)),
                );
            }
        }
        Some(true)
    }

    /// Gives a pod a directory without data, which makes it another node.
    pub(crate) fn empty_volume(&mut self, node: usize, standing: Standing) {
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
