//! A StatefulSet of the chart, seen from outside its pods: what a repair and a recovery both read.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Container, Pod, PodSpec};
use kube::Api;
use kuberaft_core::membership::Workload;

use super::admin::insist;
use super::workload::wishes;
use super::{Admin, KubeError};
use crate::config::Setting;

/// The name of the members' container.
pub(super) const CONTAINER: &str = "kuberaft";
const MEMBERS_MAX_DEFAULT: u32 = 9;

/// A StatefulSet at one moment.
pub struct Release {
    pub(super) set: StatefulSet,
    pub(super) workload: Workload,
}

impl Release {
    pub(super) fn new(set: StatefulSet) -> Self {
        Self { workload: wishes(&set), set }
    }

    pub(super) fn pod_spec(&self) -> Option<&PodSpec> {
        self.set.spec.as_ref()?.template.spec.as_ref()
    }

    pub(super) fn container(&self) -> Option<&Container> {
        self.pod_spec()?.containers.iter().find(|container| container.name == CONTAINER)
    }

    /// The literal value of an environment variable of the members.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.container()?.env.iter().flatten().find(|variable| variable.name == name)?.value.as_deref()
    }

    /// The value that the members get for a setting, if the pod template shows it.
    pub(super) fn setting(&self, setting: Setting) -> Option<&str> {
        self.variable(&setting.variable())
    }

    /// Whether the client port refuses plain text.
    pub(super) fn requires_tls(&self) -> bool {
        if let Some(required) = self.setting(Setting::ClientTlsRequire) {
            return required != "nothing";
        }
        // A StatefulSet that is not the chart's may name its container otherwise, or take the path from a ConfigMap.
        let name = Setting::ClientTlsCert.variable();
        let containers = self.pod_spec().into_iter().flat_map(|pod| &pod.containers);
        containers.flat_map(|container| container.env.iter().flatten()).any(|env| env.name == name)
    }

    /// Whether the members issue the client port's certificates themselves.
    #[must_use]
    pub fn has_own_ca(&self) -> bool {
        self.setting(Setting::KubeTlsNames).is_some()
    }

    pub(super) fn members_max(&self) -> u32 {
        self.variable("KUBERAFT_KUBE_MAX_MEMBERS")
            .and_then(|text| text.parse().ok())
            .unwrap_or(MEMBERS_MAX_DEFAULT)
    }

    /// The names of all pods that can be members. The chart's roles cover no others.
    pub(super) fn member_names(&self) -> Vec<String> {
        Workload { replicas: self.members_max(), ..self.workload.clone() }.pods()
    }
}

impl Release {
    /// Reads a StatefulSet; `None` if there is none.
    pub async fn read(admin: &Admin, name: &str) -> Result<Option<Self>, KubeError> {
        let sets: Api<StatefulSet> = admin.api();
        Ok(insist(|| sets.get_opt(name)).await?.map(Self::new))
    }
}

impl Admin {
    /// Reads the pods by name, which needs no right to list them.
    pub(super) async fn member_pods(&self, release: &Release) -> Result<Vec<Pod>, KubeError> {
        let (pods, mut found): (Api<Pod>, _) = (self.api(), Vec::new());
        for name in release.member_names() {
            found.extend(insist(|| pods.get_opt(&name)).await?);
        }
        Ok(found)
    }
}
