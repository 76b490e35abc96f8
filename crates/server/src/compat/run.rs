//! Runs a node from a [`Config`] and [`RunOptions`].

use std::sync::OnceLock;

use super::Config;
use crate::api::http::ConnectionSettings;
use crate::config::{AccessSettings, NodeSettings, Setting};
use crate::logging::Lines;
use crate::server::process::{Program, run_node};
use crate::server::{PortOptions, ServerError};
use crate::service::RuleSettings;

/// Moves the calling thread to another arena of the allocator. Only the program knows which allocator it links.
#[doc(hidden)]
pub static OWN_ARENA: OnceLock<fn()> = OnceLock::new();

/// Settings of a node in addition to its [`Config`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunOptions {
    /// Limits of streams and times of keep-alive.
    pub connections: ConnectionSettings,
    /// Whether a node without data may form a new cluster with the listed members. If not, it only joins. Default true.
    /// Off loopback, it also waits for `kuberaft form-cluster`.
    pub may_form_cluster: bool,
    /// Authentication and the audit log.
    pub access: AccessSettings,
    /// Limits of transactions and of changes of members.
    pub rules: RuleSettings,
    /// Further listeners, and restrictions of TLS.
    pub ports: PortOptions,
    /// A removed member ends, and does not start again as a new node.
    pub exits_when_removed: bool,
    /// Only the limit of a value applies to a key. The HTTP API cannot name a key above 20 KiB.
    pub has_long_keys: bool,
    /// Bytes of the log that are kept for an archiver, while the disk has room.
    pub log_retention_bytes: u64,
    /// By how much busy clients may raise the latency of other clients' writes, in percent.
    pub fairness_slack_percent: u16,
}

impl Default for RunOptions {
    fn default() -> Self {
        let settings = NodeSettings::default();
        Self {
            connections: settings.connections,
            may_form_cluster: settings.may_form_cluster != Some(false),
            access: settings.access,
            rules: settings.rules,
            ports: settings.ports,
            exits_when_removed: settings.exits_when_removed,
            has_long_keys: settings.has_long_keys,
            log_retention_bytes: settings.log_retention_bytes,
            fairness_slack_percent: settings.fairness_slack_percent,
        }
    }
}

/// Runs one node until SIGTERM or SIGINT. A second signal ends it at once: like a crash, which loses nothing that was
/// acknowledged.
///
/// # Errors
/// Why it could not start or continue.
pub fn run(config: &Config, log: &Lines) -> Result<(), ServerError> {
    run_with(config, &RunOptions::default(), log)
}

/// As [`run`], with other options than the defaults.
///
/// # Errors
/// Why it could not start or continue.
pub fn run_with(config: &Config, options: &RunOptions, log: &Lines) -> Result<(), ServerError> {
    let program = Program { spell: Setting::flag, own_arena: OWN_ARENA.get().copied() };
    run_node(&settings(config, options), log, program)
}

/// A setting that neither type has keeps its default.
pub(super) fn settings(config: &Config, options: &RunOptions) -> NodeSettings {
    NodeSettings {
        name: config.name.clone(),
        initial_cluster: config.initial_cluster.clone(),
        join: config.join,
        admit: config.admit,
        replace_after: config.replace_after,
        data_dir: config.data_dir.clone(),
        client_addr: config.client_addr.clone(),
        peer_addr: config.peer_addr.clone(),
        ops_addr: config.ops_addr.clone(),
        etcd_addr: config.etcd_addr.clone(),
        advertise_client_addr: config.advertise_client_addr.clone(),
        advertise_peer_addr: config.advertise_peer_addr.clone(),
        raft: config.raft.clone(),
        request_timeout: config.request_timeout,
        shutdown_timeout: config.shutdown_timeout,
        shutdown_delay: config.shutdown_delay,
        lock_timeout: config.lock_timeout,
        checkpoint_interval: config.checkpoint_interval,
        log_scrub_interval: config.log_scrub_interval,
        disk_reserve_bytes: config.disk_reserve_bytes,
        log_segment_bytes: config.log_segment_bytes,
        retention: config.retention,
        limits: config.limits,
        clients: config.clients.clone(),
        tls: config.tls.clone(),
        worker_threads: config.worker_threads,
        log: config.log.clone(),
        kubernetes: config.kubernetes.clone(),
        exit_with_parent: config.exit_with_parent,
        connections: options.connections,
        may_form_cluster: (!options.may_form_cluster).then_some(false),
        access: options.access.clone(),
        rules: options.rules,
        ports: options.ports.clone(),
        exits_when_removed: options.exits_when_removed,
        has_long_keys: options.has_long_keys,
        log_retention_bytes: options.log_retention_bytes,
        fairness_slack_percent: options.fairness_slack_percent,
        ..NodeSettings::default()
    }
}
