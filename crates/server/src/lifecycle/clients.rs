//! What the client port is told of this node's settings and surroundings.

use kuberaft_node::api::http::{AllowedHost, ConnectionSettings, HttpSettings, PlaygroundQuery, Scenarios};
use kuberaft_node::service::ServiceSettings;
use kuberaft_sim::scenario::{PlaygroundScript, SCENARIOS, Scenario};
use serde_json::json;

use super::descriptors::Connections;
use super::memory::part;
use crate::config::NodeSettings;

/// Where the names of a pod's cluster are found.
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// Limits of requests.
pub(super) fn service_settings(config: &NodeSettings) -> ServiceSettings {
    let given = &config.service;
    let long_key_bytes = if config.has_long_keys { given.value_bytes_max } else { 0 };
    ServiceSettings {
        key_bytes_max: given.key_bytes_max.max(long_key_bytes),
        feature_level: config.raft.feature_level,
        has_peer_tls: config.tls.peer.is_some()
            || config.ports.self_signs_for_peers
            || config.ports.peer_identity.is_some(),
        // A leader's own clients and what two members forward ahead of its answers (4 MiB each) are below what it takes
        // that is not committed and applied yet (`raft_settings`).
        request_memory_bytes: config.request_memory_bytes.unwrap_or_else(|| part(64, 8 << 20, 20 << 20)),
        answer_memory_bytes: config.answer_memory_bytes.unwrap_or_else(|| part(32, 16 << 20, 256 << 20)),
        ..given.clone()
    }
}

/// The core's settings, with what it may keep of entries that are not committed and applied yet: a member has as much again
/// where apply or the disk is behind.
pub(super) fn raft_settings(config: &NodeSettings) -> kuberaft_raft::Settings {
    kuberaft_raft::Settings { uncommitted_bytes_max: part(32, 32 << 20, 64 << 20), ..config.raft.clone() }
}

/// Each listener counts its own connections.
pub(super) fn per_listener(connections: u32, listeners: usize) -> u32 {
    connections / u32::try_from(listeners.max(1)).unwrap_or(u32::MAX)
}

/// Limits of connections.
pub(super) fn http_settings(config: &NodeSettings, connections: Connections) -> HttpSettings {
    let client_ports = usize::from(!config.ports.skips_client_addr)
        + usize::from(config.etcd_addr.is_some())
        + config.ports.listeners.len();
    let ops_ports = usize::from(config.ops_addr.is_some()) + config.ports.ops_listeners.len();
    HttpSettings {
        connections_max: per_listener(connections.clients, client_ports),
        operations_max: per_listener(connections.operations, ops_ports),
        drain_timeout: config.shutdown_timeout,
        allowed_hosts: allowed_hosts(config),
        scenarios: scenarios(),
        ..HttpSettings::default()
    }
}

/// Completes the limits of streams by the memory that there is.
pub(super) fn connection_settings(mut settings: ConnectionSettings) -> ConnectionSettings {
    settings
        .stream_memory_bytes
        .get_or_insert_with(|| part(8, ConnectionSettings::STREAM_MEMORY_BYTES, 1 << 30));
    settings
}

/// The stories that the page replays.
fn scenarios() -> Scenarios {
    let list = SCENARIOS
        .map(|&Scenario { name, title, about, .. }| json!({ "name": name, "title": title, "about": about }));
    Scenarios::new(json!({ "scenarios": list }).to_string(), Some(prepare_playground), |name, seed| {
        let story = Scenario::find(name)?.tell(seed);
        Some(serde_json::to_string(&story).expect("a story has only string keys"))
    })
}

fn prepare_playground(query: &PlaygroundQuery<'_>) -> Result<Box<dyn FnOnce() -> Vec<u8> + Send>, String> {
    let script =
        PlaygroundScript::parse(query.seed, query.nodes, query.scenario, query.actions, query.until_us)?;
    Ok(Box::new(move || script.play()))
}

/// Hosts under which clients may reach this node: those that the administrator allows, those that it tells others,
/// and the Services of the Kubernetes cluster that it runs in.
fn allowed_hosts(config: &NodeSettings) -> Vec<AllowedHost> {
    let mut hosts = config.allowed_hosts.clone();
    let own = [&config.client_addr, &config.peer_addr].into_iter();
    let further = [&config.ops_addr, &config.etcd_addr];
    let told = [&config.advertise_client_addr, &config.advertise_peer_addr];
    let optional = further.into_iter().chain(told).flatten();
    hosts.extend(own.chain(optional).filter_map(|address| address.host.parse().ok()));
    let resolv_conf = std::fs::read_to_string(RESOLV_CONF).unwrap_or_default();
    hosts.extend(AllowedHost::of_services(&resolv_conf));
    hosts
}
