//! The flags of `serve`, as clap reads them. The environment and the file are turned into the same flags (see
//! `layers.rs`), so that each has one name, one type, one check and one default, here.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{ArgAction, Args, ValueEnum};

use super::access::AccessControlFlags;
use super::admission::AdmissionFlags;
use super::clients::ClientPortFlags;
use super::cluster::InitialCluster;
use super::connections::ConnectionFlags;
use super::retention::RetentionFlags;
use super::tls::NodeTlsFlags;
use super::units::{Size, Span};
use super::versions::VersionFlags;
use crate::raft;
use crate::types::{Address, Name};

const LAYERS: &str = "Every flag can also be set as an environment variable (--client-addr is \
    KUBERAFT_CLIENT_ADDR) or as a key in the --config file. Flags override the environment, which overrides \
    the file.\nDurations look like 300ms, 1.5s or 1h30m; sizes like 4096, 512Mi, 1.5MiB or 1GB. The address \
    :7001 listens on all interfaces.";

/// The flags of `serve`, each value well-formed on its own.
#[derive(Clone, Debug, Args)]
#[command(next_line_help = true, after_help = LAYERS)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct Flags {
    /// TOML file with the same settings, for example client-addr = "0.0.0.0:7001"
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Name of this node [default: 1 for a single-node cluster]
    ///
    /// Must be listed in --initial-cluster, if that is set, unless --join is also set.
    #[arg(long, value_name = "NAME", visible_alias = "raft_id", help_heading = "Cluster")]
    pub(super) name: Option<Name>,

    /// Initial members, including this node, as name/host:port [default: this node alone]
    ///
    /// The port is that of --peer-addr. The first member forms the cluster once all have responded. For a
    /// node that joins later, list some existing members to contact.
    #[arg(long, value_name = "NAME/HOST:PORT,…", visible_alias = "raft_cluster", help_heading = "Cluster")]
    pub(super) initial_cluster: Option<InitialCluster>,

    /// How a node without data joins an existing cluster: auto, always or wait [default: auto]
    ///
    /// auto asks to be added, unless the node was removed from the cluster. always asks even after a removal.
    /// wait waits until an administrator adds it.
    #[arg(long, value_enum, value_name = "HOW", hide_possible_values = true, help_heading = "Cluster")]
    pub(super) join: Option<Join>,

    /// Allow a node without data to form a new cluster (true or false)
    ///
    /// If false, the node only joins its peers' cluster, so that empty volumes never look like a healthy,
    /// empty store. Cannot be used with --discovery kube.
    #[arg(
        long,
        value_name = "BOOL",
        default_value_t = true,
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Cluster"
    )]
    pub(super) form_cluster: bool,

    /// How to discover the other members: static (--initial-cluster) or kube (this pod's StatefulSet)
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "HOW",
        hide_possible_values = true,
        help_heading = "Cluster"
    )]
    pub(super) discovery: Discovery,

    /// Directory for this node's persistent data [default: ./kuberaft-data/<name>]
    #[arg(long, value_name = "DIR", help_heading = "Cluster")]
    pub(super) data_dir: Option<PathBuf>,

    /// Address to listen on for clients (HTTP)
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_parser = Address::parse_listen,
        visible_alias = "http_addr",
        default_value = "127.0.0.1:7001",
        help_heading = "Addresses"
    )]
    pub(super) client_addr: Address,

    /// Address to listen on for peers
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_parser = Address::parse_listen,
        visible_alias = "raft_addr",
        default_value = "127.0.0.1:7000",
        help_heading = "Addresses"
    )]
    pub(super) peer_addr: Address,

    /// Additional address that serves /livez, /readyz, /metrics, /ui and the status, never with TLS [default:
    /// none]
    #[arg(long, value_name = "HOST:PORT", value_parser = Address::parse_listen, help_heading = "Addresses")]
    pub(super) ops_addr: Option<Address>,

    /// Additional client address with all APIs, for etcd clients that expect port 2379 [default: none]
    #[arg(long, value_name = "HOST:PORT", value_parser = Address::parse_listen, help_heading = "Addresses")]
    pub(super) etcd_addr: Option<Address>,

    /// Client address to advertise [default: --client-addr; if that is a wildcard such as 0.0.0.0, this
    /// node's host in --initial-cluster]
    #[arg(long, value_name = "HOST:PORT", value_parser = Address::parse_listen, help_heading = "Addresses")]
    pub(super) advertise_client_addr: Option<Address>,

    /// Peer address to advertise [default: this node's entry in --initial-cluster, otherwise --peer-addr]
    #[arg(long, value_name = "HOST:PORT", value_parser = Address::parse_listen, help_heading = "Addresses")]
    pub(super) advertise_peer_addr: Option<Address>,

    /// Advertise no peer address, so each peer uses its own --initial-cluster entry, as `chaos` requires.
    #[arg(
        long,
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide = true
    )]
    pub(super) hide_peer_addr: Option<bool>,

    /// Time without a leader before a node starts an election
    ///
    /// Each timeout is randomized between one and two times this value, and extended when links or disks are
    /// slow.
    #[arg(
        long,
        value_name = "DURATION",
        default_value_t = Span(raft::Settings::default().election_timeout),
        help_heading = "Timing"
    )]
    pub(super) election_timeout: Span,

    /// Interval between the leader's heartbeats; at most half the election timeout
    #[arg(
        long,
        value_name = "DURATION",
        default_value_t = Span(raft::Settings::default().heartbeat_interval),
        help_heading = "Timing"
    )]
    pub(super) heartbeat_interval: Span,

    /// Run a pre-vote, to check that an election can be won before starting it (true or false)
    #[arg(
        long,
        value_name = "BOOL",
        default_value_t = raft::Settings::default().pre_vote,
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Timing"
    )]
    pub(super) pre_vote: bool,

    /// Make the leader step down when it loses contact with a quorum (true or false)
    #[arg(
        long,
        value_name = "BOOL",
        default_value_t = raft::Settings::default().check_quorum,
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Timing"
    )]
    pub(super) check_quorum: bool,

    /// Make the leader step down when a disk write takes longer than this
    ///
    /// The effective timeout is at least twice the election timeout.
    #[arg(
        long,
        value_name = "DURATION",
        default_value_t = Span(raft::Settings::default().disk_stall_timeout),
        help_heading = "Timing"
    )]
    pub(super) disk_stall_timeout: Span,

    /// Serve reads under a leader lease, without a quorum round trip for each (true or false)
    ///
    /// The lease holds while a majority has promised not to elect another leader, and relies on
    /// --clock-drift-ppm. Set this on all nodes or on none.
    #[arg(
        long,
        value_name = "BOOL",
        default_value_t = raft::Settings::default().lease_reads,
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Timing"
    )]
    pub(super) lease_reads: bool,

    /// Maximum clock drift between nodes, in parts per million, for --lease-reads
    #[arg(
        long,
        value_name = "PPM",
        default_value_t = raft::Settings::default().clock_drift_ppm,
        help_heading = "Timing"
    )]
    pub(super) clock_drift_ppm: u32,

    /// Maximum time a client request may take before it fails with 503 or 504
    #[arg(long, value_name = "DURATION", default_value = "5s", help_heading = "Timing")]
    pub(super) request_timeout: Span,

    /// Maximum time to finish in-flight requests after SIGTERM
    #[arg(long, value_name = "DURATION", default_value = "10s", help_heading = "Timing")]
    pub(super) shutdown_timeout: Span,

    /// How long to keep serving after SIGTERM, so that clients can be routed elsewhere
    ///
    /// During this time the node reports not ready and is no longer the leader.
    #[arg(long, value_name = "DURATION", default_value = "0s", help_heading = "Timing")]
    pub(super) shutdown_delay: Span,

    /// How long to wait for another process to release the data directory [default: 10s; unlimited in
    /// Kubernetes]
    #[arg(long, value_name = "DURATION", help_heading = "Timing")]
    pub(super) lock_timeout: Option<Span>,

    /// Maximum interval between checkpoints of the applied state
    ///
    /// A restart replays the log from the latest checkpoint.
    #[arg(long, value_name = "DURATION", default_value = "5s", help_heading = "Timing")]
    pub(super) checkpoint_interval: Span,

    /// Interval between scrubs, which slowly reread older log segments to detect corruption; 0 disables them
    #[arg(long, value_name = "DURATION", default_value = "24h", help_heading = "Timing")]
    pub(super) log_scrub_interval: Span,

    /// Stop accepting log entries when free space on the data disk falls below this; 0 disables the reserve
    #[arg(long, value_name = "SIZE", default_value = "192MiB", help_heading = "Limits")]
    pub(super) disk_reserve: Size,

    /// Maximum key size, up to 20KiB
    #[arg(long, value_name = "SIZE", default_value = "4KiB", help_heading = "Limits")]
    pub(super) key_bytes_max: Size,

    /// Maximum value size
    #[arg(long, value_name = "SIZE", default_value = "1536KiB", help_heading = "Limits")]
    pub(super) value_bytes_max: Size,

    /// Maximum request size, including key, value and overhead, up to 11MiB
    #[arg(long, value_name = "SIZE", default_value = "2MiB", help_heading = "Limits")]
    pub(super) request_bytes_max: Size,

    /// Number of log entries to keep behind the last checkpoint
    ///
    /// A node that lags by no more than this catches up from the log; otherwise it receives a snapshot.
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = raft::Settings::default().trailing_entries,
        help_heading = "Storage"
    )]
    pub(super) trailing_entries: u64,

    /// Maximum size of those entries, rounded up to whole log segments
    #[arg(long, value_name = "SIZE", default_value = "64MiB", help_heading = "Storage")]
    pub(super) trailing_bytes: Size,

    /// Maximum number of additional entries to keep for a node that responds but makes no progress
    ///
    /// For a node that receives a snapshot or catches up, only free disk space limits the log.
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = raft::Settings::default().transfer_log_entries_max,
        help_heading = "Storage"
    )]
    pub(super) transfer_log_entries_max: u64,

    /// Size of each log segment file; the log is trimmed one segment at a time
    #[arg(long, value_name = "SIZE", default_value = "64MiB", help_heading = "Storage")]
    pub(super) log_segment_bytes: Size,

    #[command(flatten)]
    pub(super) retention: RetentionFlags,

    #[command(flatten)]
    pub(super) clients: ClientPortFlags,

    #[command(flatten)]
    pub(super) connections: ConnectionFlags,

    #[command(flatten)]
    pub(super) admission: AdmissionFlags,

    #[command(flatten)]
    pub(super) access: AccessControlFlags,

    #[command(flatten)]
    pub(super) tls: NodeTlsFlags,

    #[command(flatten)]
    pub(super) versions: VersionFlags,

    /// Namespace of this pod
    #[arg(long, value_name = "NAME", hide_short_help = true, help_heading = "Kubernetes")]
    pub(super) kube_namespace: Option<String>,

    /// StatefulSet of this pod, whose name is given by --name
    #[arg(long, value_name = "NAME", hide_short_help = true, help_heading = "Kubernetes")]
    pub(super) kube_statefulset: Option<String>,

    /// Headless Service of the StatefulSet
    #[arg(long, value_name = "NAME", hide_short_help = true, help_heading = "Kubernetes")]
    pub(super) kube_service: Option<String>,

    /// Latch ConfigMap, which records the ID of the formed cluster; it must exist
    #[arg(long, value_name = "NAME", hide_short_help = true, help_heading = "Kubernetes")]
    pub(super) kube_latch: Option<String>,

    /// Maximum number of pods that become members
    #[arg(long, value_name = "COUNT", default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..=9), hide_short_help = true, help_heading = "Kubernetes")]
    pub(super) kube_max_members: u32,

    /// IP address of this pod, advertised unless --advertise-client-addr is set
    #[arg(long, value_name = "IP", hide_short_help = true, help_heading = "Kubernetes")]
    pub(super) pod_ip: Option<IpAddr>,

    /// Number of cores to use, if fewer than are available; sets the default of --worker-threads
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..), hide_short_help = true, help_heading = "Process")]
    pub(super) cpus: Option<u16>,

    /// Number of threads serving clients [default: half the cores, from 2 to 16; 1 on a single core]
    ///
    /// The same number of threads serves peers, but at most four, and at most half the cores.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=256), help_heading = "Process")]
    pub(super) worker_threads: Option<u16>,

    /// How far above its minimum a busy user or connection may raise the commit latency of the others' small writes
    ///
    /// A higher value gives the busy one more throughput while others write.
    #[arg(
        long,
        value_name = "PERCENT",
        default_value_t = 50,
        value_parser = clap::value_parser!(u16).range(10..=10_000),
        hide_short_help = true,
        help_heading = "Process"
    )]
    pub(super) fairness_slack: u16,

    /// Format of the log on standard error: text, or json (one object per line)
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "FORMAT",
        hide_possible_values = true,
        help_heading = "Process"
    )]
    pub(super) log_format: LogFormat,

    /// Log level: error, warn, info, debug or trace, optionally per module, as in warn,kuberaft=debug
    #[arg(long, value_name = "LEVEL", default_value = "info", help_heading = "Process")]
    pub(super) log_level: String,

    /// Exit when the parent process with this ID exits; used by `dev`.
    #[arg(long, value_name = "PID", hide = true)]
    pub(super) exit_with_parent: Option<u32>,
}

/// How members find each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Discovery {
    /// Use the list in --initial-cluster
    #[default]
    Static,
    /// Use the pod's StatefulSet
    Kube,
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
