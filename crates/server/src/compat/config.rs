//! [`Config`], the part of a node's settings that was released first.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use super::ConfigError;
use crate::config::flags::{load_settings, parse_flags};
use crate::config::tls::GivenPeerTls;
use crate::config::{
    Admit, ClientSettings, InitialCluster, Join, Limits, LogSettings, NodeSettings, PeerTlsFlags,
};
use crate::k8s;
use crate::raft;
use crate::replica::RetentionSettings;
use crate::tls::{PeerSource, TlsSettings};
use crate::types::{Address, Name};

/// Everything `serve` needs to know, checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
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
    pub raft: raft::Settings,
    /// Longest time a client's request may take.
    pub request_timeout: Duration,
    /// Longest time to finish what is in flight after SIGTERM.
    pub shutdown_timeout: Duration,
    /// How long to continue to serve after SIGTERM.
    pub shutdown_delay: Duration,
    /// How long to wait for the data directory's lock; `None`: as long as it takes.
    pub lock_timeout: Option<Duration>,
    /// Time between checkpoints of the applied state.
    pub checkpoint_interval: Duration,
    /// Time between two times that the log's older files are read again; zero: never.
    pub log_scrub_interval: Duration,
    /// Free space below which no entries are taken, in bytes; 0: never.
    pub disk_reserve_bytes: u64,
    /// Size of the log's files.
    pub log_segment_bytes: u32,
    /// How much the state may hold. Without a quota, that depends on the memory that there is.
    pub retention: RetentionSettings,
    /// Largest key, value and request.
    pub limits: Limits,
    /// What clients may do, and how much.
    pub clients: ClientSettings,
    /// Which ports speak TLS, by which files.
    pub tls: TlsSettings,
    /// Threads that serve clients and peers, 1 or more.
    pub worker_threads: usize,
    /// How to log.
    pub log: LogSettings,
    /// Names and limits of a pod whose StatefulSet says who the members are; `initial_cluster` then holds itself alone.
    pub kubernetes: Option<k8s::PodSettings>,
    /// The process that this one must not outlive.
    pub exit_with_parent: Option<u32>,
}

impl Config {
    /// Reads and checks all settings. `args` is what follows `serve` on the command line; `env` looks up an
    /// environment variable.
    ///
    /// # Errors
    /// The first thing that is wrong, and what to do about it.
    pub fn load(
        args: impl IntoIterator<Item = impl Into<OsString>>,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, ConfigError> {
        let flags = parse_flags(args.into_iter().map(Into::into).collect(), env("HOME").as_ref())?;
        let settings = load_settings(&flags, env).map_err(ConfigError::of)?;
        Ok(Self::of(settings))
    }

    fn of(settings: NodeSettings) -> Self {
        Self {
            name: settings.name,
            initial_cluster: settings.initial_cluster,
            join: settings.join,
            admit: settings.admit,
            replace_after: settings.replace_after,
            data_dir: settings.data_dir,
            client_addr: settings.client_addr,
            peer_addr: settings.peer_addr,
            ops_addr: settings.ops_addr,
            etcd_addr: settings.etcd_addr,
            advertise_client_addr: settings.advertise_client_addr,
            advertise_peer_addr: settings.advertise_peer_addr,
            raft: settings.raft,
            request_timeout: settings.request_timeout,
            shutdown_timeout: settings.shutdown_timeout,
            shutdown_delay: settings.shutdown_delay,
            lock_timeout: settings.lock_timeout,
            checkpoint_interval: settings.checkpoint_interval,
            log_scrub_interval: settings.log_scrub_interval,
            disk_reserve_bytes: settings.disk_reserve_bytes,
            log_segment_bytes: settings.log_segment_bytes,
            retention: settings.retention,
            limits: settings.limits,
            clients: settings.clients,
            tls: settings.tls,
            worker_threads: settings.worker_threads,
            log: settings.log,
            kubernetes: settings.kubernetes,
            exit_with_parent: settings.exit_with_parent,
        }
    }
}

impl PeerTlsFlags {
    /// What they say; `None`: no TLS among peers.
    ///
    /// # Errors
    /// Only a part of what belongs together is given, or two things of which one is enough.
    pub fn settings(&self) -> Result<Option<PeerSource>, ConfigError> {
        GivenPeerTls::from(self).source().map_err(ConfigError::of)
    }
}
