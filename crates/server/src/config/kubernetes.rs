//! The settings that only a pod has.

use std::net::IpAddr;

use clap::ValueEnum;
use kuberaft_types::{Address, Name};

use super::builder::SettingsBuilder;
use super::error::{SettingError, SettingProblem};
use super::{InitialCluster, Setting};
use crate::k8s;

/// The default of `--kube-max-members`: as many as a cluster may have.
const MEMBERS_MAX: u32 = 9;

/// How members find each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Discovery {
    /// Use the list in --initial-cluster
    #[default]
    Static,
    /// Use the pod's StatefulSet
    Kube,
}

/// What the members of a Helm release generate for themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReleaseSettings {
    /// The Secret that holds it.
    pub secret: Option<String>,
    /// The hosts for the client port's certificate. If there are none, the members issue no certificate.
    pub tls_names: Vec<String>,
}

/// What a pod was told of itself. An empty name counts as not given.
#[derive(Clone, Debug, Default)]
pub(super) struct GivenPod {
    pub(super) namespace: String,
    pub(super) stateful_set: String,
    pub(super) service: String,
    pub(super) latch: String,
    pub(super) members_max: Option<u32>,
    pub(super) ip: Option<IpAddr>,
}

impl GivenPod {
    /// Returns the names and limits of a node that is a pod.
    pub(super) fn settings(&self, given: &SettingsBuilder) -> Result<k8s::PodSettings, SettingError> {
        let name = given.name.as_ref().ok_or_else(|| SettingProblem::RequiredInPod.of(Setting::Name))?;
        if given.initial_cluster.is_some() {
            return Err(SettingProblem::StatefulSetDecides.of(Setting::InitialCluster));
        }
        let required = |setting, value: &str| {
            if value.is_empty() {
                Err(SettingProblem::RequiredInPod.of(setting))
            } else {
                Ok(value.to_owned())
            }
        };
        let stateful_set = required(Setting::KubeStatefulset, &self.stateful_set)?;
        let own = name.as_str().strip_prefix(stateful_set.as_str()).and_then(|rest| rest.strip_prefix('-'));
        if own.is_none_or(|ordinal| ordinal.parse::<u32>().is_err()) {
            return Err(SettingProblem::NotAPod { name: name.clone(), stateful_set }.of(Setting::Name));
        }
        Ok(k8s::PodSettings {
            namespace: required(Setting::KubeNamespace, &self.namespace)?,
            pod: name.to_string(),
            service: required(Setting::KubeService, &self.service)?,
            latch: required(Setting::KubeLatch, &self.latch)?,
            members_max: self.members_max.unwrap_or(MEMBERS_MAX),
            peer_port: given.node.peer_addr.port,
            stateful_set,
        })
    }
}

/// A pod's list of members holds the pod alone; the others are read from the StatefulSet.
pub(super) fn own_entry(settings: &k8s::PodSettings, name: &Name) -> InitialCluster {
    let address = Address { host: settings.host(name.as_str()), port: settings.peer_port };
    InitialCluster::single(name.clone(), address)
}
