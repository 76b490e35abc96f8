//! The first phase of a node's life: clients are answered, and learn why the node does not serve yet.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};

use super::descriptors::Connections;
use super::listen::{Listeners, Socket};
use super::tls::Tls;
use super::{ProcessContext, ServerError, access, clients, told};
use crate::api::http::{self, Access};
use crate::config::NodeSettings;
use crate::logging::Lines;
use crate::metrics::Metrics;
use crate::service::{MemberAddress, MemberLookup, Service};
use crate::supervision::Tasks;
use crate::transport::{PeerDirectory, PeerInfo};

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
        let client_listener = listeners.client()?;
        let client_addr = match (&config.advertise_client_addr, &client_listener) {
            (Some(address), _) => address.to_string(),
            (None, Some(listener)) => listener.local_addr()?.to_string(),
            (None, None) => config.client_addr.to_string(),
        };
        let (metrics, connections) = (new_metrics(process.log)?, process.connections);
        let tasks = Tasks::default();
        let tls = Tls::load(&config, &metrics, &tasks)?;
        let directory = PeerDirectory::default();
        let node = MemberAddress { name: config.name.to_string(), client_addr: Some(client_addr.clone()) };
        let settings = clients::service_settings(&config);
        let peers = directory.clone();
        let service = Service::new(node, settings, metrics.clone(), peer_lookup(directory.clone()))
            .with_rules(config.rules, Arc::new(move |id| peers.connected_for(id)))
            .with_auth(config.access.auth.clone(), access::audit_log(&config.access, &metrics)?);
        let (service, settings) = (Arc::new(service), clients::http_settings(&config, connections));
        let streams = clients::connection_settings(config.connections);
        service.watch_threads(process.threads.clone());
        let http_stop = watch::Sender::new(false);
        let serve = |name, socket, access| {
            let (service, settings, stop) = (Arc::clone(&service), settings.clone(), told(&http_stop));
            let serving = async move {
                match socket {
                    Socket::Tcp(tcp) => http::serve_with(tcp, access, service, settings, streams, stop).await,
                    Socket::Unix(unix) => {
                        http::serve_unix(unix, access, service, settings, streams, stop).await
                    }
                }
            };
            tokio::spawn(tasks.watched_until(name, http_stop.subscribe(), serving))
        };
        let clients = |is_tls| Access::Clients(tls.client.clone().filter(|_| is_tls));
        let mut servers =
            Vec::from_iter(client_listener.map(|tcp| serve("client port", Socket::Tcp(tcp), clients(true))));
        let (ops, etcd) = (listeners.ops()?, listeners.etcd()?);
        let ops_addr = ops.as_ref().map(tokio::net::TcpListener::local_addr).transpose()?;
        let etcd_addr = etcd.as_ref().map(tokio::net::TcpListener::local_addr).transpose()?;
        servers.extend(ops.map(|tcp| serve("operations port", Socket::Tcp(tcp), Access::Operations)));
        servers.extend(etcd.map(|tcp| serve("etcd port", Socket::Tcp(tcp), clients(true))));
        for further in listeners.further() {
            servers
                .push(further.map(|(socket, is_tls)| serve("further client port", socket, clients(is_tls)))?);
        }
        tracing::info!(
            name = %config.name,
            clients = client_addr,
            peers = %listeners.peer()?.local_addr()?,
            ops = ops_addr.map(tracing::field::display),
            etcd = etcd_addr.map(tracing::field::display),
            version = env!("CARGO_PKG_VERSION"),
            "started"
        );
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
