//! A node as a pod: whom it expects, what the latch says, and the leader's work next to its replica.

mod announcements;
mod declaration;
mod held_secrets;
mod openness;
mod peer_secret;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

pub(super) use announcements::announce_finding;
use announcements::{follow, waits};
use declaration::Declarer;
pub(super) use held_secrets::HeldSecrets;
use kuberaft_core::membership::latch::{Latch, Wake};
use kuberaft_core::membership::{
    AdminError, AdminFuture, AdminReason, InitialCluster, InitialMember, JoinOrigin, Permission, PodCheck,
    Workload, latch,
};
use kuberaft_core::supervisor::{PodFate, surplus_pods};
use kuberaft_node::service::OpenTo;
use kuberaft_replica::storage::Place;
use kuberaft_runtime::driver::{Handle, NewMember};
use kuberaft_runtime::supervision::{Spawned, Tasks};
use kuberaft_runtime::transport::{Surroundings, SurroundingsFuture};
use kuberaft_types::ClusterId;
pub use peer_secret::kept_secret;
pub(super) use peer_secret::{PodSecret, write as write_private};
use tokio::sync::{Notify, mpsc, watch};

use super::ServerError;
use super::listening::Listening;
use crate::config::NodeSettings;
use crate::k8s::{Announcement, Announcer, Controller, Kube, PodAddresses, PodSettings, Publisher};

/// The Kubernetes that this node runs in.
pub(super) struct Kubernetes {
    kube: Kube,
    addresses: PodAddresses,
    announcer: Announcer,
    secrets: Option<Arc<HeldSecrets>>,
    tasks: Vec<Spawned>,
    watched: Tasks,
}

impl Kubernetes {
    /// Begins to follow the peers' addresses. Whether the API server answers is not waited for.
    pub(super) async fn connect(
        settings: &PodSettings,
        secrets: Option<Arc<HeldSecrets>>,
        watched: &Tasks,
    ) -> Result<Self, ServerError> {
        let kube = Kube::connect(settings.clone()).await?;
        let addresses = PodAddresses::new(settings.clone());
        let (announcer, publishing) = Announcer::new(&kube);
        let mut tasks = vec![
            watched.spawn("pods' addresses", addresses.clone().follow(kube.clone())),
            watched.spawn("events", publishing),
        ];
        if let Some(secrets) = &secrets {
            tasks.push(watched.spawn("the release's secrets", Arc::clone(secrets).follow(kube.clone())));
        }
        Ok(Self { kube, addresses, announcer, secrets, tasks, watched: watched.clone() })
    }

    /// As [`HeldSecrets::await_any`], if the release generates secrets.
    pub(super) async fn await_secrets(&self, waits: impl Fn(String)) {
        if let Some(secrets) = &self.secrets {
            secrets.await_any(&self.kube, waits).await;
        }
    }

    /// As [`Kube::peer_secret`].
    pub(super) async fn peer_secret(&self, name: &str) -> Result<Vec<u8>, String> {
        self.kube.peer_secret(name).await
    }

    pub(super) fn announcer(&self) -> Announcer {
        self.announcer.clone()
    }

    pub(super) fn clone_kube(&self) -> Kube {
        self.kube.clone()
    }

    pub(super) fn addresses(&self) -> PodAddresses {
        self.addresses.clone()
    }

    /// Says as Events what the way into a cluster waits for, once it has waited for long.
    pub(super) fn announce_waiting(
        &self,
        reasons: watch::Receiver<String>,
    ) -> impl Future<Output = Infallible> + use<> {
        waits(self.announcer.clone(), reasons)
    }

    pub(super) fn stateful_set(&self) -> StatefulSet {
        StatefulSet {
            kube: self.kube.clone(),
            addresses: self.addresses.clone(),
            notes_new_cluster: self.secrets.is_some(),
        }
    }

    /// Begins the leader's work, which continues until this is dropped.
    pub(super) fn control(&mut self, handle: &Handle, node: &Listening, refuse: mpsc::Sender<ServerError>) {
        let Listening { config, service, .. } = node;
        let wake = Arc::new(Notify::new());
        let announcer = self.announcer.clone();
        if let Some(name) = &config.access.config_map {
            let is_closed_by_default = config.access.auth.open_to == OpenTo::AsDeclared;
            if is_closed_by_default {
                let guarding =
                    openness::refuse_if_undecided(self.kube.clone(), name.clone(), handle.clone(), refuse);
                self.tasks.push(self.watched.spawn("the choice of access", guarding));
            }
            let declarer = Declarer {
                kube: self.kube.clone(),
                config_map: name.clone(),
                replica: handle.clone(),
                service: Arc::clone(service),
                secrets: self.secrets.clone(),
                is_closed_by_default,
            };
            self.tasks.push(self.watched.spawn("declared access", declarer.run(announcer.clone())));
        }
        let controller = Controller::new(self.kube.clone(), Arc::clone(service), announcer.clone());
        let following = follow(handle.clone(), Arc::clone(&wake), announcer);
        self.tasks.push(self.watched.spawn("controller", controller.run(wake)));
        self.tasks.push(self.watched.spawn("announcements", following));
    }

    /// Reads why this pod stops.
    pub(super) async fn fate(&self) -> PodFate {
        self.kube.fate().await
    }
}

/// Where a pod is, as its data directory remembers it.
pub(super) fn place(settings: &PodSettings) -> Place {
    Place { namespace: settings.namespace.clone(), stateful_set: settings.stateful_set.clone() }
}

/// Says as an Event why a pod's node ends, where someone should have a look. Waits for the API server, but not for long.
pub(super) async fn announce_end(config: &NodeSettings, error: &ServerError) {
    if let Some(Announcement { reason, note, .. }) = announcements::end(error) {
        publish(config, reason, note).await;
    }
}

/// Publishes a warning, if this is a pod, and waits for that: the tasks of a life may end before they have.
pub(super) async fn publish(config: &NodeSettings, reason: &'static str, note: String) {
    if let Some(settings) = &config.kubernetes
        && let Ok(kube) = Kube::connect(settings.clone()).await
    {
        Publisher::new(&kube).publish(&Announcement { reason, note, is_warning: true }).await;
    }
}

/// The pods of a StatefulSet are the expected members, and its latch says which cluster was formed.
#[derive(Clone)]
pub(super) struct StatefulSet {
    kube: Kube,
    addresses: PodAddresses,
    notes_new_cluster: bool,
}

/// The wanted pods, as far as they may become members. This pod is among them, or else says why not.
fn members(
    settings: &PodSettings,
    addresses: &PodAddresses,
    workload: &Workload,
) -> Result<InitialCluster, String> {
    let PodSettings { pod, members_max, stateful_set, .. } = settings;
    if workload.is_deleted {
        return Err(format!("StatefulSet {stateful_set} is being deleted"));
    }
    if !workload.wants(pod) {
        return Err(format!(
            "StatefulSet {stateful_set} is scaled to {} replicas, so pod {pod} does not ask to join",
            workload.replicas
        ));
    }
    let names = member_pods(settings, workload);
    if !names.contains(pod) {
        return Err(format!(
            "a cluster has at most {members_max} members (maxMembers), so pod {pod} does not ask to join"
        ));
    }
    listed(names, addresses)
}

/// The wanted pods that may become members.
fn member_pods(settings: &PodSettings, workload: &Workload) -> Vec<String> {
    let mut names = workload.pods();
    names.truncate(settings.members_max as usize);
    names
}

fn listed(names: Vec<String>, addresses: &PodAddresses) -> Result<InitialCluster, String> {
    let member = |name: String| InitialMember { address: addresses.by_name(&name), name };
    let listed = InitialCluster::new(names.into_iter().map(member).collect());
    listed.map(InitialCluster::founded_by_first).map_err(|error| error.to_string())
}

impl StatefulSet {
    /// A cluster starts again only where the latch is its own, empty, or out of reach.
    pub(super) async fn may_wake(&self, own: ClusterId) -> Result<(), ServerError> {
        match latch::wake(self.kube.latch().await, own) {
            Wake::Start => Ok(()),
            Wake::StartAndFill => {
                // Too few volumes may be left to elect the leader that would fill it, and `recover` goes by the latch.
                if self.kube.latch_claims().all_name(own).await.unwrap_or(false) {
                    self.kube.fill_latch(own).await;
                }
                Ok(())
            }
            Wake::Refuse(other) => {
                Err(ServerError::Latch { own, other, config_map: self.kube.settings().latch.clone() })
            }
        }
    }

    /// The wanted pods that may become members, whether this one is among them or not; `None` if that is not known, or there
    /// are none.
    pub(super) async fn pods(&self) -> Option<InitialCluster> {
        self.pods_and_surplus().await.map(|(wanted, _)| wanted)
    }

    /// The same, and the addresses of the surplus pods, by name.
    pub(super) async fn pods_and_surplus(&self) -> Option<(InitialCluster, BTreeMap<String, String>)> {
        let workload = self.kube.workload().await.ok()??;
        Some((
            listed(member_pods(self.kube.settings(), &workload), &self.addresses).ok()?,
            self.surplus(&workload),
        ))
    }

    /// An empty ConfigMap may only be a new one, next to the claims of a cluster.
    async fn check_claims(&self) -> Result<(), String> {
        let claims = self.kube.latch_claims();
        match claims.earlier_cluster().await {
            Ok(None) => Ok(()),
            Ok(Some(earlier)) => Err(claims.explain(&earlier)),
            Err(error) => {
                Err(format!("the release's claims must be read before a cluster is formed: {error}"))
            }
        }
    }

    fn surplus(&self, workload: &Workload) -> BTreeMap<String, String> {
        let names = surplus_pods(workload, self.addresses.names());
        names.into_iter().map(|name| (name.clone(), self.addresses.by_name(&name))).collect()
    }

    async fn expected_members(&self, workload: &Workload) -> Result<InitialCluster, String> {
        let (wanted, surplus) =
            (members(self.kube.settings(), &self.addresses, workload)?, self.surplus(workload));
        let is_formed = !surplus.is_empty() && matches!(self.kube.latch().await, Latch::Filled(_));
        Ok(if is_formed { wanted.and(&surplus).founded_by_first() } else { wanted })
    }
}

impl PodCheck for StatefulSet {
    fn check<'a>(&'a self, new: &'a NewMember, origin: &'a JoinOrigin) -> AdminFuture<'a, ()> {
        let unknown = |error: String| {
            let why =
                format!("cannot check whether {} is a desired pod of the StatefulSet: {error}", new.name);
            AdminError::new(AdminReason::NotReady, why)
        };
        Box::pin(async move {
            let workload = self.kube.workload().await.map_err(|error| unknown(error.to_string()))?;
            if !workload.is_some_and(|workload| workload.wants(&new.name)) {
                let why = format!(
                    "the desired pods of StatefulSet {} do not include {}",
                    self.kube.settings().stateful_set,
                    new.name
                );
                return Err(AdminError::new(AdminReason::NotAdmitted, why));
            }
            let pods = self.kube.pods_named(std::slice::from_ref(&new.name)).await;
            let pods = pods.map_err(|error| unknown(error.to_string()))?;
            origin.check_pod(&new.name, &pods, |ip| self.addresses.has(&new.name, ip))
        })
    }
}

impl Surroundings for StatefulSet {
    fn expected(&self) -> SurroundingsFuture<'_, InitialCluster> {
        Box::pin(async {
            let name = &self.kube.settings().stateful_set;
            match self.kube.workload().await {
                Ok(Some(workload)) => self.expected_members(&workload).await,
                Ok(None) => Err(format!("there is no StatefulSet {name}")),
                Err(error) => Err(format!("cannot read StatefulSet {name}: {error}")),
            }
        })
    }

    fn permits(&self, permission: Permission) -> SurroundingsFuture<'_, ()> {
        Box::pin(async move {
            let settings = self.kube.settings();
            let latch = match permission {
                Permission::Form(cluster_id) => self.kube.fill_latch(cluster_id).await,
                _ => self.kube.latch().await,
            };
            if (permission, latch) == (Permission::Intend, Latch::Empty) {
                self.check_claims().await?;
                if self.notes_new_cluster {
                    let noted = self.kube.latch_map().note_new_cluster().await;
                    noted.map_err(|error| format!("cannot write ConfigMap {}: {error}", settings.latch))?;
                }
            }
            // Only for people, who may look for the volumes of the cluster that the latch names.
            let workload = match (permission, latch) {
                (Permission::Form(own), Latch::Filled(id)) if id == own => None,
                (Permission::Intend | Permission::Form(_), Latch::Filled(_)) => {
                    self.kube.workload().await.ok()
                }
                _ => None,
            };
            let claims =
                workload.flatten().map(|workload| workload.claims(&member_pods(settings, &workload)));
            let is_lost = permission == Permission::Intend && matches!(latch, Latch::Filled(_));
            latch::permits(latch, permission, &settings.latch, &claims.unwrap_or_default()).map_err(|why| {
                if is_lost {
                    format!(
                        "{why}. If all of its volumes are lost, {}",
                        self.kube.latch_claims().how_to_restore()
                    )
                } else {
                    why
                }
            })
        })
    }

    fn pod_uid(&self) -> Pin<Box<dyn Future<Output = Option<String>> + Send + '_>> {
        Box::pin(async { self.kube.own_pod_uid().await })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expected(pod: &str, replicas: u32, members_max: u32) -> Result<Vec<String>, String> {
        let settings = PodSettings {
            namespace: "ns".into(),
            pod: pod.into(),
            stateful_set: "kv".into(),
            service: "kv-peers".into(),
            latch: "kv-cluster".into(),
            members_max,
            peer_port: 7000,
        };
        let workload = Workload { name: "kv".into(), replicas, ..Workload::default() };
        let cluster = members(&settings, &PodAddresses::new(settings.clone()), &workload)?;
        Ok(cluster.members().iter().map(|member| format!("{}/{}", member.name, member.address)).collect())
    }

    #[test]
    fn the_wanted_pods_are_expected_and_the_first_one_forms() {
        assert_eq!(
            expected("kv-1", 2, 9).unwrap(),
            ["kv-0/kv-0.kv-peers.ns.svc:7000", "kv-1/kv-1.kv-peers.ns.svc:7000"]
        );
        assert_eq!(expected("kv-0", 12, 9).unwrap().len(), 9);
    }

    #[test]
    fn a_pod_too_many_expects_nobody() {
        assert!(expected("kv-3", 3, 9).unwrap_err().contains("is scaled to 3 replicas"));
        assert!(expected("kv-0", 0, 9).unwrap_err().contains("is scaled to 0 replicas"));
        assert!(expected("kv-9", 12, 9).unwrap_err().contains("at most 9 members"));
    }
}
