//! The first phase of a node's life: clients are answered, and learn why the node does not serve yet.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kuberaft_node::api::connection::{PortAccess, serve_port};
use kuberaft_node::logging::Lines;
use kuberaft_node::service::{MemberAddress, MemberLookup, OpenTo, Service, ServiceStart};
use kuberaft_platform::metrics::Metrics;
use kuberaft_runtime::supervision::Tasks;
use kuberaft_runtime::transport::{PeerDirectory, PeerInfo, directory_of};
use kuberaft_runtime::{AdvertisedUrls, MemberUrls};
use tokio::runtime;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};

use super::descriptors::Connections;
use super::listen::Listeners;
use super::tls::Tls;
use super::{ProcessContext, ServerError, access, clients, told};
use crate::config::{NodeSettings, Setting};

/// Longest wait for the audit log's file when the node stops.
const AUDIT_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// What is up as soon as the process is, and stays so in every phase.
pub(super) struct Listening {
    pub(super) config: NodeSettings,
    /// Where everything between peers runs.
    pub(super) peer_io: runtime::Handle,
    /// What must not end by itself.
    pub(super) tasks: Tasks,
    pub(super) connections: Connections,
    pub(super) metrics: Metrics,
    pub(super) service: Arc<Service>,
    /// What peers say of themselves.
    pub(super) directory: PeerDirectory,
    /// Where clients reach this node.
    pub(super) client_addr: String,
    pub(super) tls: Tls,
    pub(super) peers_stop: watch::Sender<bool>,
}

/// The ports of clients and of operations. They outlive every phase, so that what is in flight can be finished.
pub(super) struct ClientPorts {
    service: Arc<Service>,
    servers: Vec<JoinHandle<usize>>,
    stop: watch::Sender<bool>,
}

impl ClientPorts {
    /// Takes no more requests and waits for those under way.
    pub(super) async fn close(self) {
        self.service.set_waiting(Some("this node is stopping".into()));
        self.stop.send_replace(true);
        for server in self.servers {
            match server.await {
                Ok(0) => {}
                Ok(cut) => tracing::warn!(connections = cut, "requests took too long and were cut off"),
                Err(error) => tracing::error!(%error, "the HTTP server failed"),
            }
        }
        let _ = spawn_blocking(move || self.service.audit_log().flush(AUDIT_FLUSH_TIMEOUT)).await;
    }
}

impl Listening {
    /// Says "not ready" to clients from here on, and why.
    pub(super) fn start(
        config: NodeSettings,
        listeners: &Listeners,
        process: &ProcessContext<'_>,
    ) -> Result<(Self, ClientPorts), ServerError> {
        let client_addr = match (&config.advertise_client_addr, listeners.address(Setting::ClientAddr)) {
            (Some(address), _) => address.to_string(),
            (None, Some(bound)) => bound.to_string(),
            (None, None) => config.client_addr.to_string(),
        };
        let (metrics, connections) = (new_metrics(process.log)?, process.connections);
        let tasks = Tasks::default();
        let tls = Tls::load(&config, &metrics, &tasks)?;
        let urls = MemberUrls::new(advertised_urls(&config, listeners));
        let directory = directory_of(urls.clone());
        let node = MemberAddress { name: config.name.to_string(), client_addr: Some(client_addr.clone()) };
        let peers = directory.clone();
        let service = Arc::new(Service::new(ServiceStart {
            node,
            settings: clients::service_settings(&config),
            metrics: metrics.clone(),
            directory: peer_lookup(directory.clone()),
            connected_for: Some(Arc::new(move |id| peers.connected_for(id))),
            urls,
            auth: config.access.auth.clone(),
            audit: access::audit_log(&config.access, &metrics)?,
        }));
        let settings = clients::http_settings(&config, connections);
        let directory = directory.announcing(service.stale_readers());
        let streams = clients::connection_settings(config.connections);
        service.watch_threads(process.threads.clone());
        let http_stop = watch::Sender::new(false);
        let mut servers = Vec::new();
        for port in &listeners.ports {
            let name = match port.setting {
                Setting::OpsAddr => "operations port",
                Setting::EtcdAddr => "etcd port",
                _ => "client port",
            };
            let access = PortAccess {
                has_keys: port.setting != Setting::OpsAddr,
                tls: tls.client.clone().filter(|_| port.wanted.is_tls),
                also_plain: config.serves_plain_text || config.ports.also_plain.contains(&port.wanted.place),
            };
            let serving = serve_port(
                port.listener()?,
                access,
                Arc::clone(&service),
                settings.clone(),
                streams,
                Box::pin(told(&http_stop)),
            );
            servers.push(tokio::spawn(tasks.watched_until(name, http_stop.subscribe(), serving)));
        }
        log_start(&config, listeners, &client_addr, &tls);
        let ports = ClientPorts { service: Arc::clone(&service), servers, stop: http_stop };
        let listening = Self {
            config,
            peer_io: process.peer_io.clone(),
            tasks,
            connections,
            metrics,
            service,
            directory,
            client_addr,
            tls,
            peers_stop: watch::Sender::new(false),
        };
        Ok((listening, ports))
    }
}

fn log_start(config: &NodeSettings, listeners: &Listeners, client_addr: &str, tls: &Tls) {
    let bound = |setting| listeners.address(setting).map(tracing::field::display);
    tracing::info!(
        name = %config.name,
        clients = client_addr,
        peers = bound(Setting::PeerAddr),
        ops = bound(Setting::OpsAddr),
        etcd = bound(Setting::EtcdAddr),
        version = env!("CARGO_PKG_VERSION"),
        "started"
    );
    if config.access.auth.open_to == OpenTo::Trusted && tls.client.is_none() {
        tracing::info!(
            "other hosts get no keys until authentication is enabled; --auth-required=false opens the cluster to them"
        );
    }
}

fn new_metrics(log: &Lines) -> Result<Metrics, ServerError> {
    let metrics = Metrics::new();
    log.count_in(metrics.log_lines_dropped_total.clone());
    metrics.add_process().map_err(io::Error::other)?;
    let revision = option_env!("KUBERAFT_REVISION").unwrap_or("unknown");
    metrics.build_info.with_label_values(&[env!("CARGO_PKG_VERSION"), revision]).set(1);
    Ok(metrics)
}

fn peer_lookup(directory: PeerDirectory) -> MemberLookup {
    Arc::new(move |id| {
        let PeerInfo { name, client_addr, .. } = directory.get(id)?;
        Some(MemberAddress { name, client_addr: Some(client_addr) })
    })
}

fn advertised_urls(config: &NodeSettings, listeners: &Listeners) -> AdvertisedUrls {
    let bound = listeners.address(Setting::ClientAddr).zip(listeners.address(Setting::EtcdAddr));
    let etcd_port = bound.filter(|_| config.etcd_addr.is_some()).and_then(|(client, etcd)| {
        let is_on_same_host = etcd.ip().is_unspecified() || etcd.ip() == client.ip();
        // Something translates the client port, and may not pass the other one at all.
        let is_translated =
            config.advertise_client_addr.as_ref().is_some_and(|told| told.port != client.port());
        (is_on_same_host && !is_translated).then_some(etcd.port())
    });
    AdvertisedUrls { etcd_port, ..config.ports.urls.clone() }
}
