//! What a node runs with, and the defaults.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use kuberaft_core::consensus::raft_settings;
use kuberaft_node::api::http::{AllowedHost, ConnectionSettings};
use kuberaft_node::logging::FilterSettings;
use kuberaft_node::service::ServiceSettings;
use kuberaft_platform::tls::TlsSettings;
use kuberaft_replica::parts::turn::LaneLimits;
use kuberaft_replica::parts::{RetentionSettings, TRAILING_BYTES};
use kuberaft_runtime::driver::DriverSettings;
use kuberaft_types::{Address, Name};

use super::kubernetes::ReleaseSettings;
use super::ports::PortOptions;
use super::{AccessSettings, InitialCluster};
use crate::k8s;

/// All settings of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct NodeSettings {
    /// This node's name.
    pub name: Name,
    /// The first members; the first of them forms the cluster. This node is among them, unless `join` is given.
    pub initial_cluster: InitialCluster,
    /// What to do without data when the others have a cluster.
    pub join: Option<Join>,
    /// Which nodes may join without an administrator, while this node leads.
    pub admit: Admit,
    /// For how long a member must have been silent before a new node under its name replaces it, outside Kubernetes.
    pub replace_after: Duration,
    /// Where this node keeps its data.
    pub data_dir: PathBuf,
    /// Where to listen for clients.
    pub client_addr: Address,
    /// Where to listen for peers. What others dial is this node's entry in `initial_cluster`.
    pub peer_addr: Address,
    /// Where to serve health and metrics besides.
    pub ops_addr: Option<Address>,
    /// Where to listen for clients besides: those of etcd expect port 2379.
    pub etcd_addr: Option<Address>,
    /// The client address to tell others; `None` means where `client_addr` came to be bound.
    pub advertise_client_addr: Option<Address>,
    /// The peer address to tell others; `None` for a node that was started alone on a wildcard.
    pub advertise_peer_addr: Option<Address>,
    /// Timing and limits of consensus; passed its own check.
    pub raft: kuberaft_raft::Settings,
    /// Limits and times of requests. What depends on the machine or on other settings is filled in at the start.
    pub service: ServiceSettings,
    /// Checkpoints, scrubs and the disk reserve.
    pub driver: DriverSettings,
    /// Hosts that requests may name, besides those that are always allowed.
    pub allowed_hosts: Vec<AllowedHost>,
    /// Memory for bodies of requests in bytes; `None`: by the memory that there is.
    pub request_memory_bytes: Option<usize>,
    /// Memory for large answers in bytes; `None`: by the memory that there is.
    pub answer_memory_bytes: Option<usize>,
    /// Where the write-ahead log goes, if not into the data directory.
    pub wal_dir: Option<PathBuf>,
    /// The data directory gets the folder by which etcd's installers recognize an existing member.
    pub marks_member: bool,
    /// Longest time to finish what is in flight after SIGTERM.
    pub shutdown_timeout: Duration,
    /// How long to continue to serve after SIGTERM.
    pub shutdown_delay: Duration,
    /// How long to wait for the data directory's lock; `None`: as long as it takes.
    pub lock_timeout: Option<Duration>,
    /// Size of the log's files.
    pub log_segment_bytes: u32,
    /// How much the state may hold. Without a quota, that depends on the memory that there is.
    pub retention: RetentionSettings,
    /// Which ports speak TLS, by which files.
    pub tls: TlsSettings,
    /// Threads that serve clients and peers, 1 or more.
    pub worker_threads: usize,
    /// How to log.
    pub log: LogSettings,
    /// Names and limits of a pod whose StatefulSet says who the members are; `initial_cluster` then holds itself alone.
    pub kubernetes: Option<k8s::PodSettings>,
    /// What the members of a Helm release generate.
    pub release: ReleaseSettings,
    /// The client ports also take connections without TLS.
    pub serves_plain_text: bool,
    /// The process that this one must not outlive.
    pub exit_with_parent: Option<u32>,
    /// Limits of streams and times of keep-alive.
    pub connections: ConnectionSettings,
    /// Whether a node without data may form a new cluster with the listed members. If not, it only joins. `None`: on
    /// loopback it may, and elsewhere it waits for `kuberaft form-cluster`.
    pub may_form_cluster: Option<bool>,
    /// Authentication and the audit log.
    pub access: AccessSettings,
    /// Further listeners, and restrictions of TLS.
    pub ports: PortOptions,
    /// A removed member ends, and does not start again as a new node.
    pub exits_when_removed: bool,
    /// Only the limit of a value applies to a key. The HTTP API cannot name a key above 20 KiB.
    pub has_long_keys: bool,
    /// Bytes of the log that are kept for an archiver, while the disk has room.
    pub log_retention_bytes: u64,
    /// Bytes of closed log segments that are kept for followers that return.
    pub trailing_bytes: u64,
    /// `--memory-quota-bytes`.
    pub memory_quota_bytes: Option<u64>,
    /// `--value-memory`.
    pub value_memory_bytes: Option<usize>,
    /// `--follow`.
    pub source: Option<kuberaft_node::source::SourceSettings>,
    /// The source's `verify_interval` is not the default.
    pub is_verify_interval_set: bool,
    /// By how much busy clients may raise the latency of other clients' writes, in percent.
    pub fairness_slack_percent: u16,
    /// For how long an upgrade can be rolled back; `None`: until an administrator finalizes it.
    pub finalize_after: Option<Duration>,
    /// Whether damaged data is repaired, and not only reported.
    pub repairs: bool,
}

impl Default for NodeSettings {
    /// Returns what `kuberaft serve` runs with if nothing is set: a cluster of one, on loopback.
    fn default() -> Self {
        let name: Name = "1".parse().expect("a digit is a name");
        let loopback = |port| Address { host: "127.0.0.1".into(), port };
        Self {
            initial_cluster: InitialCluster::single(name.clone(), loopback(7000)),
            data_dir: data_dir(&name),
            name,
            join: None,
            admit: Admit::default(),
            replace_after: Duration::from_mins(1),
            client_addr: loopback(7001),
            peer_addr: loopback(7000),
            ops_addr: None,
            etcd_addr: None,
            advertise_client_addr: Some(loopback(7001)),
            advertise_peer_addr: Some(loopback(7000)),
            raft: raft_settings(),
            service: ServiceSettings::default(),
            driver: DriverSettings::default(),
            allowed_hosts: Vec::new(),
            request_memory_bytes: None,
            answer_memory_bytes: None,
            wal_dir: None,
            marks_member: false,
            shutdown_timeout: Duration::from_secs(10),
            shutdown_delay: Duration::ZERO,
            lock_timeout: Some(Duration::from_secs(10)),
            log_segment_bytes: 64 << 20,
            retention: RetentionSettings::default(),
            tls: TlsSettings { peer: None, client: None, reload_interval: Duration::from_secs(30) },
            worker_threads: worker_threads(cores(), None),
            log: LogSettings {
                format: LogFormat::default(),
                level: FilterSettings::new("info").expect("it is a level"),
                to_stdout: false,
                files: Vec::new(),
                to_files_only: false,
            },
            kubernetes: None,
            release: ReleaseSettings::default(),
            serves_plain_text: false,
            exit_with_parent: None,
            connections: ConnectionSettings::default(),
            may_form_cluster: None,
            access: AccessSettings::default(),
            ports: PortOptions::default(),
            exits_when_removed: false,
            has_long_keys: false,
            log_retention_bytes: 0,
            trailing_bytes: TRAILING_BYTES,
            memory_quota_bytes: None,
            value_memory_bytes: None,
            source: None,
            is_verify_interval_set: false,
            finalize_after: Some(Duration::from_hours(24)),
            repairs: true,
            fairness_slack_percent: LaneLimits::default().slack_percent,
        }
    }
}

/// Returns the default data directory of the node `name`.
pub(super) fn data_dir(name: &Name) -> PathBuf {
    format!("./kuberaft-data/{name}").into()
}

pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The default number of I/O threads on `cores`, of which the node is meant to use `cpus`. One thread saturates long before two cores
/// do. Half of any further cores are left to peers, log and apply, and beyond 16 threads apply is the limit.
pub(super) fn worker_threads(cores: usize, cpus: Option<u16>) -> usize {
    (cpus.map_or(cores, usize::from).min(cores) / 2).clamp(2, 16).min(cores)
}

/// How to log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// Text or JSON.
    pub format: LogFormat,
    /// Which lines are logged.
    pub level: FilterSettings,
    /// Standard output takes the place of standard error.
    pub to_stdout: bool,
    /// The log is also appended to these.
    pub files: Vec<PathBuf>,
    /// It goes to neither standard stream.
    pub to_files_only: bool,
}

/// Which nodes may join without an administrator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Admit {
    /// Nodes in the member list; in Kubernetes, pods within the StatefulSet's replica count
    #[default]
    Names,
    /// Any node that asks to join
    Anyone,
}

/// What a node without data does when its peers have a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Join {
    /// Ask to be added, unless previously removed
    Auto,
    /// Always ask to be added
    Always,
    /// Wait to be added
    Wait,
}

/// How log lines look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text
    #[default]
    Text,
    /// One JSON object per line
    Json,
}
