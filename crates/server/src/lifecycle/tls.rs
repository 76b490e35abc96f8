//! The certificates of both ports, kept up to date for one life of a node.

use std::sync::Arc;
use std::time::Duration;

use kuberaft_client::internal::resolver::host_of;
use kuberaft_client::tls::TlsError;
use kuberaft_platform::metrics::Metrics;
use kuberaft_platform::tls::{
    Acceptor, HeldSecret, HostOf, PeerSource, PeerTls, Port, SecretSettings, SecretSource,
    peer_port_without_ca, watch,
};
use kuberaft_runtime::dialled;
use kuberaft_runtime::supervision::{Spawned, Tasks};
use kuberaft_runtime::transport::certified_address;

use super::kubernetes::HeldSecrets;
use crate::config::NodeSettings;

/// TLS, as far as it is on.
#[derive(Default)]
pub(super) struct Tls {
    pub(super) peer: Option<PeerTls>,
    pub(super) client: Option<Acceptor>,
    /// What the members of a Helm release have generated.
    pub(super) release: Option<Arc<HeldSecrets>>,
    _watch: Option<Spawned>,
}

impl Tls {
    /// Reads the files, and looks at them from now on.
    pub(super) fn load(config: &NodeSettings, metrics: &Metrics, tasks: &Tasks) -> Result<Self, TlsError> {
        let settings = &config.tls;
        let options = &config.ports;
        let mut tls = Self::default();
        let mut ports = Vec::new();
        let mut interval = settings.reload_interval;
        let peer = match &settings.peer {
            Some(peer) if is_elsewhere(peer) => None,
            Some(PeerSource::Files(files)) => {
                Some(Port::restricted_peer(files.clone(), options.peer_tls.clone(), metrics)?)
            }
            Some(peer @ PeerSource::Secret(SecretSettings { lifetime, .. })) => {
                interval = interval.min(look_interval(*lifetime));
                Some(Port::peer(peer.clone(), config.name.as_str(), metrics)?)
            }
            None => match config.ports.peer_identity.clone() {
                Some((identity, is_mutual)) => {
                    Some(peer_port_without_ca(identity, is_mutual, options.peer_tls.clone(), metrics)?)
                }
                None => options.self_signs_for_peers.then(|| Port::self_signed_peer(metrics)).transpose()?,
            },
        };
        if let Some(port) = peer.map(Arc::new) {
            verify_as_peers(&port, config)?;
            // Pods are dialled by their addresses, which no certificate has.
            let host_of =
                config.kubernetes.clone().map(|pods| -> HostOf { Arc::new(move |pod| pods.host(pod)) });
            tls.peer = Some(PeerTls::new(Arc::clone(&port), host_of, metrics));
            ports.push(port);
        }
        let restrictions = options.client_tls.clone();
        let client = match &settings.client {
            Some(files) => Some(Port::client(files.clone(), restrictions, metrics)?),
            None if options.self_signs_for_clients => {
                let told = config.advertise_client_addr.iter().map(|address| address.host.clone());
                Some(Port::self_signed_client(
                    told.chain(["localhost".into()]).collect(),
                    restrictions,
                    metrics,
                )?)
            }
            None => None,
        };
        if let Some(port) = client.map(Arc::new) {
            tls.client = Some(Acceptor::new(Arc::clone(&port), metrics));
            ports.push(port);
        }
        tls.release = HeldSecrets::load(config, metrics)?.map(Arc::new);
        if let Some(port) = tls.release.as_ref().and_then(|held| held.port()) {
            tls.client = Some(Acceptor::new(port, metrics));
        }
        let watch = (!ports.is_empty()).then(|| tasks.spawn("certificates", watch(ports, interval)));
        Ok(Self { _watch: watch, ..tls })
    }
}

/// Refuses a start after which the other members would refuse this one. A node that knows of no others only gets a warning.
fn verify_as_peers(port: &Port, config: &NodeSettings) -> Result<(), TlsError> {
    let (own, others): (Vec<_>, Vec<_>) =
        config.initial_cluster.peers().iter().partition(|peer| peer.name == config.name);
    let hosts = if let Some(pods) = &config.kubernetes {
        vec![pods.host(&pods.pod)]
    } else {
        let listed =
            config.ports.listed_urls.iter().filter(|(name, _)| *name == config.name).map(|(_, url)| url);
        let urls = listed
            .chain(&config.ports.urls.peer)
            .map(|url| host_of(certified_address(&dialled(url))).to_owned());
        let addresses = own.iter().map(|peer| &peer.address).chain(&config.advertise_peer_addr);
        urls.chain(addresses.map(|address| address.host.clone())).collect()
    };
    match port.verify_as_peers(hosts) {
        Err(error) if others.is_empty() && config.kubernetes.is_none() => {
            tracing::warn!("no member can join this one: {error}");
            Ok(())
        }
        verified => verified,
    }
}

/// Whether this is a secret that is read through the API server, once that answers.
fn is_elsewhere(peer: &PeerSource) -> bool {
    matches!(peer, PeerSource::Secret(SecretSettings { source: SecretSource::Kubernetes(_), .. }))
}

/// How often to look whether a certificate is at half of its time.
fn look_interval(lifetime: Duration) -> Duration {
    lifetime / 8
}

/// The peer port's TLS by a secret that is read through the API server, kept up to date until dropped.
pub(super) struct SecretTls {
    pub(super) peer: PeerTls,
    _watch: Spawned,
}

impl SecretTls {
    pub(super) fn new(
        config: &NodeSettings,
        secret: &SecretSettings,
        held: HeldSecret,
        metrics: &Metrics,
        tasks: &Tasks,
    ) -> Result<Self, TlsError> {
        let member = config.name.to_string();
        let port = Arc::new(Port::peer_by_secret(held, member, secret.lifetime, metrics)?);
        let interval = config.tls.reload_interval.min(look_interval(secret.lifetime));
        let watch = tasks.spawn("peers' certificates", watch(vec![Arc::clone(&port)], interval));
        Ok(Self { peer: PeerTls::new(port, None, metrics), _watch: watch })
    }
}
