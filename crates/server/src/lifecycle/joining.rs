//! The second phase of a node's life: from the data directory to a running replica of a cluster.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::membership::{
    AdminError, AdminReason, Bootstrap, Entrance, Formed, InitialCluster, JoinPolicy, Local, Standing,
    silent_before_replaced,
};
use kuberaft_node::api::http::own_reports;
use kuberaft_node::service::{Administration, JoinRules, Service};
use kuberaft_replica::parts::RetentionSettings;
use kuberaft_replica::parts::recovery::RecoveredReplica;
use kuberaft_replica::parts::turn::LaneLimits;
use kuberaft_replica::storage::data_dir::{
    record_contacts, recorded_contacts, recorded_notes, recorded_repairs,
};
use kuberaft_replica::storage::files::OsFiles;
use kuberaft_replica::storage::state::SledStore;
use kuberaft_runtime::driver::{Configuration, Handle, Inbox, ReplicaHost, RunningReplica, launch_on_disk};
use kuberaft_runtime::supervision::Spawned;
use kuberaft_runtime::transport::{
    BootstrapError, Neighbours, PeerService, Peers, PeersContext, ReplicaPort, Surroundings, Witness,
    bootstrap,
};
use kuberaft_runtime::{driver, transport};
use kuberaft_types::{ClusterId, NodeId};
use tokio::task::{JoinHandle, spawn_blocking};

use super::addresses::{PeerAddresses, initial_cluster, member_names};
use super::bootstrap_store::{BootstrapRecords, standing};
use super::forming::FormationGuard;
use super::kubernetes::{Kubernetes, PodSecret};
use super::listen::Listeners;
use super::listening::Listening;
use super::overtaken::{self, Inquiry};
use super::repair::{Restart, check_not_replaced};
use super::seeding::{self, Seeder};
use super::serving::Serving;
use super::supervising::Supervision;
use super::{ServerError, access, clients, data, memory, ready, recovery, told};
use crate::config::{Admit, Join};

/// Pause between two rounds of questions to the expected members.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);

/// A node that its peers may ask what it is, and that asks them, until it belongs to a cluster.
pub(super) struct Joining {
    pub(super) listening: Listening,
    pub(super) local: Local,
    pub(super) addresses: PeerAddresses,
    pub(super) settings: transport::TransportSettings,
    pub(super) kubernetes: Option<Kubernetes>,
    pub(super) inquiry: Inquiry,
    /// Serves the peer port.
    pub(super) peer_port: JoinHandle<()>,
    pub(super) peer_service: PeerService,
    pub(super) restart: Restart,
    /// The data directory, until its log is opened.
    records: BootstrapRecords,
    seeder: Option<Arc<Seeder>>,
    guard: Option<Arc<FormationGuard>>,
    /// Keeps the peer port's certificates up to date.
    _secret: Option<PodSecret>,
    _service_account_keys: Option<Spawned>,
}

/// How the wait for a cluster ends.
enum Belonging {
    /// This node is a member.
    Member(Formed),
    /// It is to seed a cluster from its source.
    Seeds,
    /// A cluster that misses it has called. It is to join through these peer addresses, by name.
    Called(BTreeMap<String, String>),
}

impl Listening {
    /// Opens the data directory and serves the peer port.
    pub(super) async fn open(self, listeners: &Listeners, restart: Restart) -> Result<Joining, ServerError> {
        let data = self.open_data_dir().await?;
        let (node_id, standing) = standing(&data);
        self.service.identify(node_id);
        let kubernetes = self.connect_kubernetes(&standing).await?;
        let member_of = data.identity().cluster_id;
        if let Some(cluster_id) = member_of {
            overtaken::check_not_overtaken(&self.config.data_dir, cluster_id)?;
            check_not_replaced(&self.config)?;
        }
        let waits = |why| self.service.set_waiting(Some(why));
        let (metrics, tasks) = (&self.metrics, &self.tasks);
        let secret = PodSecret::wait(&self.config, kubernetes.as_ref(), metrics, tasks, waits).await?;
        let (settings, keys) =
            (self.peer_settings(secret.as_ref()), self.trust_service_accounts(kubernetes.as_ref()));
        // A node that was displaced or called knows of a cluster that its flags do not name.
        let contacts = recorded_contacts(&self.config.data_dir)?;
        let listed = self.listed(contacts.as_ref(), restart.has_state)?;
        let guard = match (&kubernetes, member_of) {
            (None, None) => FormationGuard::new(&self.config, &listed, contacts.is_some())?.map(Arc::new),
            _ => None,
        };
        let surroundings: Arc<dyn Surroundings> = match (&kubernetes, &guard) {
            (Some(kubernetes), _) => Arc::new(kubernetes.stateful_set()),
            (None, Some(guard)) => Arc::clone(guard) as _,
            (None, None) => Arc::new(listed.clone()),
        };
        let seeder = Seeder::new(&self.config, &surroundings);
        let surroundings = seeder.clone().map_or(surroundings, |seeder| seeder as _);
        let pods = kubernetes.as_ref().map(Kubernetes::addresses);
        let addresses =
            PeerAddresses::new(listed, &self.config.ports.listed_urls, self.directory.clone(), pods);
        let neighbours =
            Neighbours { surroundings, resolver: addresses.known_resolver(), settings: settings.clone() };
        let audit = data.audit()?;
        let (local, records) = (self.local(node_id), BootstrapRecords::new(data));
        let bootstrap = Bootstrap::new(local.clone(), standing, self.entrance())
            .advising(guard.as_ref().and_then(|guard| guard.how_to_form.clone()));
        let store = Arc::new(records.clone());
        let peer_service = PeerService::new(bootstrap, store, self.directory.clone(), neighbours);
        let mut inquiry = Inquiry::new(Witness::of(&peer_service), local.clone(), &self.config, &audit);
        if let Some(cluster_id) = member_of {
            inquiry.resume(cluster_id);
        }
        Ok(Joining {
            inquiry,
            peer_port: self.serve_peers(listeners, &peer_service)?,
            listening: self,
            local,
            addresses,
            settings,
            kubernetes,
            peer_service,
            restart,
            records,
            seeder,
            guard,
            _secret: secret,
            _service_account_keys: keys,
        })
    }

    /// Returns the nodes that the flags list, and those that the data directory remembers.
    fn listed(
        &self,
        contacts: Option<&BTreeMap<String, String>>,
        has_state: bool,
    ) -> Result<InitialCluster, ServerError> {
        let mut listed = initial_cluster(&self.config)?;
        if let Some(contacts) = contacts {
            listed = listed.and(contacts);
        }
        if !has_state {
            // The configuration may have been lost with it.
            listed = listed.and(&recorded_repairs(&self.config.data_dir).contacts);
        }
        Ok(listed)
    }

    /// Where the API server is; refuses to start on data of another cluster than the latch's.
    async fn connect_kubernetes(&self, standing: &Standing) -> Result<Option<Kubernetes>, ServerError> {
        let Some(settings) = &self.config.kubernetes else { return Ok(None) };
        let kubernetes = Kubernetes::connect(settings, self.tls.release.clone(), &self.tasks).await?;
        if let Standing::Member(formed) = standing {
            kubernetes.stateful_set().may_wake(formed.cluster_id).await?;
        }
        Ok(Some(kubernetes))
    }

    fn trust_service_accounts(&self, kubernetes: Option<&Kubernetes>) -> Option<Spawned> {
        let (kube, copy) =
            (kubernetes.map(Kubernetes::clone_kube), self.config.data_dir.with_file_name(access::KEYS_COPY));
        let (accounts, following) = access::service_accounts(&self.config.access, kube, copy)?;
        self.service.trust_service_accounts(accounts);
        Some(self.tasks.spawn("keys of service accounts", following))
    }

    pub(super) fn local(&self, node_id: NodeId) -> Local {
        Local {
            node_id,
            name: self.config.name.to_string(),
            client_addr: self.client_addr.clone(),
            peer_addr: self.config.advertise_peer_addr.as_ref().map(ToString::to_string),
        }
    }

    /// How peers are spoken to. Administrators are known by the same secret.
    pub(super) fn peer_settings(&self, pod_secret: Option<&PodSecret>) -> transport::TransportSettings {
        let tls = pod_secret.map(PodSecret::tls).or_else(|| self.tls.peer.clone());
        if let Some(tls) = &tls {
            self.service.oversight.watch_certificate(tls.dialled_port());
        }
        access::admit_administrators(self, tls.clone());
        transport::TransportSettings {
            tls,
            admission: access::peer_admission(self),
            feature_level: self.config.raft.feature_level,
            connections_max: clients::per_listener(
                self.connections.peers,
                self.config.ports.peer_listeners.len().max(1),
            ),
            ..transport::TransportSettings::default()
        }
    }

    fn serve_peers(
        &self,
        listeners: &Listeners,
        service: &PeerService,
    ) -> Result<JoinHandle<()>, ServerError> {
        let listeners = {
            // The listener's events are taken by the threads that serve it.
            let _entered = self.peer_io.enter();
            listeners.peers()?
        };
        let serve = |listener| transport::serve_peers(listener, service.clone(), told(&self.peers_stop));
        let all = futures_util::future::try_join_all(listeners.into_iter().map(serve));
        let serving = async move {
            if let Err(error) = all.await {
                tracing::error!(%error, "the peer port failed");
            }
        };
        let watched = self.tasks.watched_until("peer port", self.peers_stop.subscribe(), serving);
        Ok(self.peer_io.spawn(watched))
    }

    fn entrance(&self) -> Entrance {
        Entrance {
            policy: match self.config.join {
                None | Some(Join::Auto) => JoinPolicy::Auto,
                Some(Join::Always) => JoinPolicy::Always,
                Some(Join::Wait) => JoinPolicy::Wait,
            },
            // The node that had this name before and is gone has been silent for long enough by then.
            name_in_use_max: silent_before_replaced(self.config.raft.election_timeout),
            interval: ROUND_INTERVAL,
        }
    }
}

impl Joining {
    /// Waits until this node belongs to a cluster, recovers its replica and starts it. `None` if it must start again
    /// as another node: the cluster has given it another id, or has gone on without it.
    pub(super) async fn join(mut self) -> Result<Option<(Serving, RunningReplica)>, ServerError> {
        let formed = match &self.kubernetes {
            Some(kubernetes) => tokio::select! {
                formed = self.belong() => formed,
                never = kubernetes.announce_waiting(self.peer_service.reasons()) => match never {},
            },
            None => self.belong().await,
        };
        if let Err(ServerError::Bootstrap(BootstrapError::Refused(refusal))) = &formed
            && let Some(node_id) = next_id(refusal)?
        {
            return self.take_id(node_id).await.map(|()| None);
        }
        let formed = match formed? {
            Belonging::Member(formed) => formed,
            Belonging::Seeds => return self.seed().await.map(|()| None),
            Belonging::Called(contacts) => return self.take_contacts(contacts).await.map(|()| None),
        };
        if let Some(guard) = &self.guard {
            guard.inbox().remove();
        }
        let Listening { config, metrics, service, tasks, .. } = &self.listening;
        metrics.cluster_info.with_label_values(&[&formed.cluster_id.to_string()]).set(1);
        if let Some(kubernetes) = &self.kubernetes {
            kubernetes.await_secrets(|why| service.set_waiting(Some(why))).await;
        }
        service.set_waiting(Some("reading the log".into()));
        let data = self.records.take().ok_or(ServerError::Ended("the bootstrap"))?;
        let (mut recovered, lock) = recovery::recover((data, self.restart.has_state), config).await?;
        service.set_waiting(Some("asking the other members whether this node's data is up to date".into()));
        let status = recovered.core.raft().status(driver::now());
        let before_log = kuberaft_raft::internal::before_log(recovered.core.raft());
        match self.ask_before_start(formed.cluster_id, status).await {
            Ok(caution) => recovered.core.heed(caution),
            Err(verdict) => {
                let contacts = self.accept(verdict).await?;
                drop(recovered);
                self.listening.peers_stop.send_replace(true);
                self.peer_port.await.map_err(io::Error::other)?;
                return overtaken::set_aside(config, lock, contacts).await.map(|()| None);
            }
        }
        let (handle, running) = self.run_replica(recovered, formed.cluster_id)?;
        let peers = self.peer_service.peers().ok_or(ServerError::Ended("the peer service"))?;
        let supervision = Supervision::start(&self, &handle, peers, before_log);
        service.watch_threads(running.pulse());
        let (refuse, refused) = tokio::sync::mpsc::channel(1);
        if let Some(kubernetes) = &mut self.kubernetes {
            kubernetes.control(&handle, &self.listening, refuse.clone());
        }
        let announcing = tasks
            .spawn("announcement", ready::announce(Arc::clone(service), config.advertise_peer_addr.clone()));
        let has_own_data = seeding::has_own_data(config);
        let follower = Arc::clone(&service.following).keep_following();
        let following = tasks.spawn("follower", async move {
            follower.await;
            let _ = refuse.send(has_own_data).await;
            std::future::pending::<()>().await;
        });
        Ok(Some((
            Serving { joined: self, lock, handle, supervision, announcing, following, refused },
            running,
        )))
    }

    async fn seed(self) -> Result<(), ServerError> {
        if let Some(guard) = &self.guard {
            guard
                .inbox()
                .report("it is copying its source, and goes on without this command; see its /readyz");
        }
        let snapshot =
            self.seeder.as_ref().ok_or(ServerError::Ended("the seeder"))?.download(&self.listening).await;
        self.listening.peers_stop.send_replace(true);
        self.peer_port.await.map_err(io::Error::other)?;
        seeding::install(
            &self.listening,
            self.records.take().ok_or(ServerError::Ended("the bootstrap"))?,
            snapshot,
        )
        .await
    }

    /// Closes the peer port, so that nothing answers under the old id, and stores the new one.
    async fn take_id(self, node_id: NodeId) -> Result<(), ServerError> {
        tracing::info!(%node_id, "starting again with another id, because the cluster has reserved that or removed this one");
        self.listening.peers_stop.send_replace(true);
        self.peer_port.await.map_err(io::Error::other)?;
        let data = self.records.take().ok_or(ServerError::Ended("the bootstrap"))?;
        Ok(spawn_blocking(move || data.assign_id(node_id)).await.map_err(io::Error::other)??)
    }

    /// Closes the peer port, and stores the contacts for the next life.
    async fn take_contacts(self, contacts: BTreeMap<String, String>) -> Result<(), ServerError> {
        tracing::info!(
            ?contacts,
            "a cluster misses a member of this name and address: starting again, to join it"
        );
        self.listening.peers_stop.send_replace(true);
        self.peer_port.await.map_err(io::Error::other)?;
        let data = self.records.take().ok_or(ServerError::Ended("the bootstrap"))?;
        // It may have begun to form a cluster in the same instant. The next call then displaces that.
        if data.intent().is_some() || data.identity().cluster_id.is_some() {
            return Ok(());
        }
        let root = self.listening.config.data_dir.clone();
        let recorded = spawn_blocking(move || record_contacts(&root, &contacts)).await;
        Ok(recorded.map_err(io::Error::other)??)
    }

    /// Waits until this node belongs to a cluster; says meanwhile what for.
    async fn belong(&self) -> Result<Belonging, ServerError> {
        let seeding = async {
            self.seeder.as_ref()?.is_due.notified().await;
            Some(())
        };
        let resolver = self.addresses.resolver();
        let mut reasons = self.peer_service.reasons();
        let report = async {
            loop {
                let reason = reasons.borrow_and_update().clone();
                if let Some(guard) = &self.guard {
                    guard.inbox().report(&reason);
                }
                self.listening.service.set_waiting(Some(reason));
                if reasons.changed().await.is_err() {
                    return;
                }
            }
        };
        // A node that knows others finds its cluster by asking them.
        let awaits_call =
            self.guard.is_some() && self.addresses.listed().others(&self.local.name).next().is_none();
        tokio::select! {
            formed = bootstrap(&self.peer_service, &resolver) => Ok(Belonging::Member(formed?)),
            Some(()) = seeding => Ok(Belonging::Seeds),
            contacts = self.inquiry.call_of_own_cluster(), if awaits_call => Ok(Belonging::Called(contacts)),
            () = report => Err(ServerError::Ended("the peer service")),
        }
    }

    /// Who may join this node's cluster while it leads.
    fn rules(&self) -> JoinRules {
        let config = &self.listening.config;
        let names = || config.initial_cluster.peers().iter().map(|peer| peer.name.to_string()).collect();
        JoinRules {
            election_timeout: config.raft.election_timeout,
            replace_after: config.replace_after,
            admitted: (config.admit == Admit::Names).then(names),
            pods: self.kubernetes.as_ref().map(|kubernetes| Arc::new(kubernetes.stateful_set()) as _),
        }
    }

    /// Connects a recovered replica with its peers and its clients, and starts it.
    fn run_replica(
        &self,
        mut recovered: RecoveredReplica<OsFiles, SledStore>,
        cluster_id: ClusterId,
    ) -> io::Result<(Handle, RunningReplica)> {
        let config = &self.listening.config;
        let quota_bytes = config.retention.quota_bytes.unwrap_or_else(memory::quota_bytes);
        let quotas = super::disks::quotas(config);
        self.listening.service.oversight.watch_quotas(quotas.total_bytes, quotas.memory_bytes);
        recovered.apply.set_two_quotas(quotas);
        let (apply, log) = (&mut recovered.apply, &mut recovered.log);
        log.retain(config.log_retention_bytes);
        log.hold().archived = recorded_notes(&config.data_dir).archived_entries();
        log.set_trailing_bytes(config.trailing_bytes);
        apply.retain(RetentionSettings { quota_bytes: Some(quota_bytes), ..config.retention });
        let limits = config.driver.clone();
        let mut lanes = LaneLimits::default();
        lanes.slack_percent = config.fairness_slack_percent;
        let host = ReplicaHost {
            cluster_id,
            node_id: self.local.node_id,
            free_bytes: data::free_bytes(config),
            metrics: self.listening.metrics.clone(),
            lanes,
        };
        launch_on_disk(recovered, host, &limits, &|handle, inbox| {
            if let Some(seeder) = &self.seeder {
                self.listening.service.following.set_source(
                    handle.clone(),
                    Arc::clone(&seeder.source),
                    config.is_verify_interval_set,
                );
            }
            self.connect(cluster_id, handle, inbox)
        })
    }

    fn connect(&self, cluster_id: ClusterId, handle: &Handle, inbox: &Inbox) -> driver::Outlets {
        let Listening { metrics, service, directory, tasks, peer_io, .. } = &self.listening;
        let (core, sink, leads) = (inbox.clone(), inbox.clone(), handle.clone());
        let context = PeersContext {
            tasks: tasks.clone(),
            local: self.local.clone(),
            cluster_id,
            resolver: self.addresses.resolver(),
            on_lost: Arc::new(move |to, unsent| {
                if !core.send_dropped(to, unsent) {
                    // The next heartbeat finds the loss, too.
                    tracing::debug!(%to, "the core is too busy to be told of a lost stream");
                }
            }),
            on_snapshot_end: {
                let core = inbox.clone();
                Arc::new(move |outcome| core.snapshot_sent(outcome))
            },
            still_leads: Arc::new(move |term| leads.leads(term)),
            directory: directory.reporting_news({
                let (handle, inbox) = (handle.clone(), inbox.clone());
                move |peer, news| driver::note_news(&handle, &inbox, peer, news)
            }),
            metrics: metrics.clone(),
            settings: self.settings.clone(),
        };
        let peers = Peers::new(context, peer_io.clone());
        let (members, addresses) = (peers.clone(), self.addresses.clone());
        let configure = move |configuration: &Configuration| {
            addresses.configure(configuration);
            members.set_peers(&member_names(configuration));
        };
        // Before anybody is let in: the members are known by it.
        configure(&handle.status().configuration);
        let (replica, to_leader) = (handle.clone(), Arc::new(peers.clone()));
        let administration = Arc::new(Administration { replica, to_leader, rules: self.rules() });
        self.peer_service.run(ReplicaPort {
            snapshots: inbox.snapshots(),
            sink: Arc::new(move |from, messages| sink.deliver_frame(from, messages)),
            peers: peers.clone(),
            administrator: administration.clone(),
            reports: {
                let service = Arc::clone(service);
                Arc::new(move || own_reports(Arc::clone(&service)))
            },
        });
        self.exchange_questions(service, handle, &peers);
        let others = peers.clone();
        service.serve_from(
            handle.clone(),
            administration,
            Arc::new(move |member| others.member_reports(member)),
        );
        let snapshots = peers.clone();
        driver::Outlets {
            send: Arc::new(move |to, message, departure| peers.send(to, message, departure).is_ok()),
            send_snapshot: Arc::new(move |cut| snapshots.send_snapshot(cut)),
            on_configuration: Box::new(configure),
        }
    }

    /// Lets the service ask the other members about their traffic and their locks, and respond to them.
    fn exchange_questions(&self, service: &Arc<Service>, handle: &Handle, peers: &Peers) {
        let own = Arc::clone(service);
        self.peer_service.serve_traffic(Box::new(move || Arc::clone(&own.top).own_traffic()));
        let others = peers.clone();
        service.top.gather_traffic_by(Box::new(move |member| others.clone().member_traffic(member)));

        let queues = Arc::clone(&service.queues);
        self.peer_service.serve_holds(Box::new(move |request| queues.on_holds(request)));
        let others = peers.clone();
        let handle = handle.clone();
        service.queues.ask_members_by(Box::new(move |request| {
            let status = handle.status();
            let is_committed = status.configuration_index <= status.commit_index;
            others.ask_about_holds(&status.configuration, is_committed, request)
        }));
    }
}

/// Returns the id under which a node that was refused can try again.
fn next_id(refusal: &AdminError) -> io::Result<Option<NodeId>> {
    if refusal.reason != AdminReason::Removed {
        return Ok(refusal.assigned_id);
    }
    Ok(Some(NodeId(getrandom::u64().map_err(io::Error::other)?.max(1))))
}
