//! The errands by which a node finds out whether it is in the right place: removed from its cluster, or with the data of another one
//! than that of the nodes on its list. One whose addition was lost is added again.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use kuberaft_core::membership::{Local, Testimony, on_list, worth_asking};
use kuberaft_core::supervisor::Halt;
use kuberaft_node::service::Service;
use kuberaft_runtime::driver::{Handle, ReplicaFailure};
use kuberaft_runtime::transport::{
    Asker, MembershipProblem, MembershipQuery, Misplacement, PlaceCheck, Surroundings, TransportSettings,
    Witness,
};
use tokio::sync::Mutex;

use super::Halted;
use crate::config::Join;
use crate::lifecycle::ServerError;
use crate::lifecycle::addresses::PeerAddresses;
use crate::lifecycle::joining::Joining;
use crate::lifecycle::kubernetes::{Kubernetes, StatefulSet};

pub(super) struct PlaceWatch {
    replica: Handle,
    service: Arc<Service>,
    witness: Witness,
    local: Local,
    addresses: PeerAddresses,
    settings: TransportSettings,
    stateful_set: Option<StatefulSet>,
    root: PathBuf,
    /// Unless it was told to wait until it is added.
    may_rejoin: bool,
    check: Mutex<PlaceCheck>,
}

impl PlaceWatch {
    pub(super) fn new(node: &Joining, replica: Handle) -> Self {
        Self {
            replica,
            service: Arc::clone(&node.listening.service),
            witness: Witness::of(&node.peer_service),
            local: node.local.clone(),
            addresses: node.addresses.clone(),
            settings: node.settings.clone(),
            stateful_set: node.kubernetes.as_ref().map(Kubernetes::stateful_set),
            root: node.listening.config.data_dir.clone(),
            may_rejoin: node.listening.config.join != Some(Join::Wait),
            check: Mutex::default(),
        }
    }

    pub(super) async fn ask(&self, name: &str, attempt: usize) -> Option<Testimony> {
        self.witness.ask(name, &self.addresses.known_resolver(), attempt).await
    }

    /// Returns whether anything is in doubt. `known` has the latest testimony of the nodes that are being asked.
    pub(super) async fn check(
        &self,
        known: &BTreeMap<String, Testimony>,
        rejoins: bool,
    ) -> Result<bool, Halted> {
        let Some((query, testimony)) = self.whom(rejoins).await.zip(self.witness.own()) else {
            self.service.report_trouble(None, None);
            return Ok(false);
        };
        let pod_uid = match self.stateful_set.as_ref().filter(|_| query.is_lost && query.rejoins) {
            Some(stateful_set) => stateful_set.pod_uid().await,
            None => None,
        };
        let (own, resolver) = (testimony.cluster_id, &self.addresses.resolver());
        let asker =
            Asker { local: &self.local, cluster_id: own, resolver, settings: &self.settings, pod_uid };
        let mut has_problem = query.is_lost;
        let report = |MembershipProblem { astray, lost }| {
            has_problem |= astray.is_some();
            self.service.report_trouble(astray, lost);
        };
        let judge_list = |list: &_, answers: &_| on_list(&testimony, list, answers, known);
        match self.check.lock().await.round(&asker, &query, judge_list, report).await {
            None => Ok(has_problem),
            Some(Misplacement::Removed(index)) => {
                Err(Halted::of(ReplicaFailure::Removed { index }.into(), &self.root))
            }
            Some(Misplacement::OtherCluster(other)) => {
                Err(foreign(ServerError::OtherCluster { path: self.root.clone(), own, other }))
            }
        }
    }

    /// The pods that are wanted, where this is one: one that has received nothing yet knows no other member.
    async fn whom(&self, rejoins: bool) -> Option<MembershipQuery> {
        let pods = match &self.stateful_set {
            Some(stateful_set) => stateful_set.pods_and_surplus().await,
            None => None,
        };
        let (expected, surplus) = pods.unwrap_or_else(|| (self.addresses.listed().clone(), BTreeMap::new()));
        let status = self.replica.status();
        let query = MembershipQuery {
            everyone: self.addresses.everyone(&expected).and(&surplus),
            expected,
            rejoins: rejoins && self.may_rejoin,
            known: Arc::clone(&status.configuration),
            is_lost: status.leader.is_none(),
        };
        worth_asking(status.node_id, query)
    }

    pub(super) async fn read_latch(&self) -> Result<(), Halted> {
        let Some(stateful_set) = &self.stateful_set else { return Ok(()) };
        stateful_set.may_wake(self.replica.identity().0).await.map_err(foreign)
    }
}

fn foreign(error: ServerError) -> Halted {
    Halted(Halt::Foreign, error.into())
}
