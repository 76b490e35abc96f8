//! Collects the values of settings from all sources, then checks them and derives what was left open.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use kuberaft_node::logging::FilterSettings;
use kuberaft_types::{Address, Name};

use super::access::GivenAccess;
use super::error::{SettingError, SettingProblem, ValueError};
use super::kubernetes::GivenPod;
use super::retention::GivenHistory;
use super::tls::GivenTls;
use super::{Discovery, InitialCluster, NodeSettings, Setting, addresses, layers, limits, settings};

/// [`NodeSettings`] that are not checked yet.
///
/// Sources take turns from the strongest to the weakest, and the first one that gives a setting wins. A command sets what
/// its flags say; [`build`](Self::build) adds the variables and the file.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs, reason = "each field is the setting of that name, if it was given")]
pub struct SettingsBuilder {
    /// Takes the settings that apply as they are given. The fields below hold those that only make sense together with
    /// others; `build` derives the corresponding fields of `node` from them.
    pub node: NodeSettings,
    pub name: Option<Name>,
    pub initial_cluster: Option<InitialCluster>,
    pub data_dir: Option<PathBuf>,
    pub advertise_client_addr: Option<Address>,
    pub advertise_peer_addr: Option<Address>,
    pub history: GivenHistory,
    pub allows_insecure_peers: bool,
    /// The node runs as `kuberaft etcd`, whose users rely on an open client port.
    pub is_etcd: bool,
    pub log_level: Option<String>,
    pub(super) file: Option<PathBuf>,
    pub(super) discovery: Discovery,
    /// The configuration gets no address for this member.
    pub hides_peer_addr: bool,
    pub(super) lock_timeout: Option<Duration>,
    pub(super) log_segment_bytes: Option<usize>,
    pub(super) cpus: Option<u16>,
    pub(super) worker_threads: Option<u16>,
    pub(super) access: GivenAccess,
    pub(super) tls: GivenTls,
    pub(super) pod: GivenPod,
    pub(super) source: super::follow::GivenSource,

    /// What `~` stands for in a path.
    pub(super) home: Option<OsString>,
    claimed: BTreeSet<Setting>,
}

impl SettingsBuilder {
    /// Starts with the defaults. `home` is the value of `HOME`.
    #[must_use]
    pub fn new(home: Option<OsString>) -> Self {
        Self { home, ..Self::default() }
    }

    /// Keeps weaker sources from changing `setting`, and returns the builder for the caller to assign its field.
    pub fn claim(&mut self, setting: Setting) -> &mut Self {
        self.claimed.insert(setting);
        self
    }

    /// Claims `setting`, and sets it to a value that is written as for its flag of `serve`.
    ///
    /// # Errors
    /// The text is no value of this setting.
    pub fn parse(&mut self, setting: Setting, text: &OsStr) -> Result<(), SettingError> {
        self.offer(setting, text).map_err(|error| SettingProblem::Flag(error).of(setting))
    }

    /// Sets `setting` unless a stronger source has claimed it. The entries of a list add up.
    pub(super) fn offer(&mut self, setting: Setting, text: &OsStr) -> Result<(), ValueError> {
        let definition = setting.definition();
        if self.claimed.insert(setting) || definition.adds_up {
            definition.assign(self, text)
        } else {
            // A wrong value is an error even where it is overridden: it would surface when the override is removed.
            definition.assign(&mut self.clone(), text)
        }
    }

    /// Adds the `KUBERAFT_` variables, which `env` looks up, and the TOML file. Then checks the settings.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn build(mut self, env: impl Fn(&str) -> Option<OsString>) -> Result<NodeSettings, SettingError> {
        layers::read_variables(&mut self, &env)?;
        layers::read_file(&mut self)?;
        self.check()
    }

    fn check(&self) -> Result<NodeSettings, SettingError> {
        let mut node = self.node.clone();
        let is_pod = self.discovery == Discovery::Kube;
        if is_pod && node.may_form_cluster == Some(false) {
            return Err(SettingProblem::LatchDecides.of(Setting::FormCluster));
        }
        limits::check_connections(&node.connections)?;
        self.access.complete(&mut node.access, is_pod)?;

        node.name = addresses::node_name(self)?;
        node.kubernetes = is_pod.then(|| self.pod.settings(self)).transpose()?;
        node.initial_cluster = addresses::members(self, &node.name, node.kubernetes.as_ref())?;
        node.data_dir = self.data_dir.clone().unwrap_or_else(|| settings::data_dir(&node.name));
        addresses::check(self)?;
        self.tls.check_reach(&node.peer_addr, is_pod, self.allows_insecure_peers)?;

        limits::check_durations(&node)?;
        limits::refuse_zero(Setting::MemoryQuotaBytes, node.memory_quota_bytes == Some(0))?;
        check_raft(&node.raft)?;
        limits::check_sizes(&node.service)?;
        if let Some(bytes) = self.log_segment_bytes {
            node.log_segment_bytes = limits::log_segment_bytes(bytes)?;
        }
        if let Some(level) = &self.log_level {
            node.log.level = FilterSettings::new(level)
                .map_err(|error| SettingProblem::LogFilter(error).of(Setting::LogLevel))?;
        }
        // A pod's previous process ends by itself; a pod that did not wait would be started over and over.
        node.lock_timeout = self.lock_timeout.or(node.lock_timeout.filter(|_| !is_pod));

        node.advertise_client_addr =
            addresses::advertised_to_clients(self, &node.name, &node.initial_cluster);
        node.advertise_peer_addr = if is_pod {
            // Peers look up the pod's name.
            None
        } else {
            addresses::advertised_to_peers(self, &node.name, &node.initial_cluster)?
        };
        self.history.complete(&mut node.retention)?;
        limits::check_clients(&node)?;
        self.tls.complete(&mut node.tls)?;
        self.tls.require(&mut node)?;
        node.source = self.source.complete(&node)?;
        node.access.auth.open_to = self.access.open_to(&node, self.is_etcd)?;
        node.is_verify_interval_set = self.source.verify_interval.is_some();
        node.worker_threads = self
            .worker_threads
            .map_or_else(|| settings::worker_threads(settings::cores(), self.cpus), usize::from);
        Ok(node)
    }
}

fn check_raft(settings: &kuberaft_raft::Settings) -> Result<(), SettingError> {
    settings.check().map_err(|error| {
        let setting = match error {
            kuberaft_raft::SettingsError::Heartbeat { .. } => Setting::HeartbeatInterval,
            kuberaft_raft::SettingsError::LeaseWithoutCheckQuorum => Setting::LeaseReads,
            kuberaft_raft::SettingsError::ClockDrift(_) => Setting::ClockDriftPpm,
            kuberaft_raft::SettingsError::Zero(limit) => {
                unreachable!("no setting changes {limit}, and it is zero")
            }
        };
        SettingProblem::Raft(error).of(setting)
    })
}
