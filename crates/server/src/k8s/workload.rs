//! The StatefulSet and its pods, read from the API server each time: a watch can be minutes behind and replays old
//! states.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod as KubePod};
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Preconditions};
use kube::api::{DeleteParams, PostParams};
use kube::{Api, ResourceExt};
use kuberaft_core::membership::{Pod, Workload};
use kuberaft_core::supervisor::{MemberProcess, PodFacts, PodFate, ReleaseView, Staging};
use kuberaft_runtime::driver::Configuration;

use super::departure::has_lost_name;
use super::pod::{facts, view};
use super::{Kube, KubeError, answer};

/// The annotation that names the zone for the leader. It is on the StatefulSet, so that changing it restarts nothing.
const LEADER_ZONE: &str = "kuberaft.io/leader-zone";

/// The StatefulSet's own field is valid only with `RollingUpdate`.
const PARTITION: &str = "kuberaft.io/partition";

impl Kube {
    /// The StatefulSet as it is now; `None` if there is none.
    ///
    /// # Errors
    /// The API server does not answer, or refuses.
    pub async fn workload(&self) -> Result<Option<Workload>, KubeError> {
        Ok(self.stateful_set().await?.as_ref().map(wishes))
    }

    pub(super) async fn stateful_set(&self) -> Result<Option<StatefulSet>, KubeError> {
        answer(self.stateful_sets().get_opt(&self.settings.stateful_set)).await
    }

    /// This pod, as it is now; `None` if it is gone, or another one has its name.
    ///
    /// # Errors
    /// As [`Kube::workload`].
    pub(super) async fn own_pod(&self) -> Result<Option<KubePod>, KubeError> {
        let Some(pod) = answer(self.pods().get_opt(&self.settings.pod)).await? else { return Ok(None) };
        let is_own = pod.uid().is_some_and(|uid| *self.own_uid.get_or_init(|| uid.clone()) == uid);
        Ok(is_own.then_some(pod))
    }

    /// The uid of this pod; `None` if it is not known now.
    pub async fn own_pod_uid(&self) -> Option<String> {
        self.own_pod().await.ok().flatten()?.uid()
    }

    /// The uid of the StatefulSet that owns this pod.
    async fn owner_uid(&self) -> Result<Option<String>, KubeError> {
        let Some(pod) = self.own_pod().await? else { return Ok(None) };
        let owner = pod.owner_references().iter().find(|owner| owner.kind == "StatefulSet");
        Ok(owner.map(|owner| owner.uid.clone()))
    }

    /// Reads why this pod stops.
    pub(crate) async fn fate(&self) -> PodFate {
        let error = match self.read_fate().await {
            Ok(fate) => return fate,
            Err(error) => error,
        };
        tracing::debug!(%error, "the StatefulSet cannot be read");
        if error.is_denial() && (self.uninstall.is_recent() || has_lost_name(&self.settings).await) {
            PodFate::Stays
        } else {
            PodFate::Unanswered
        }
    }

    async fn read_fate(&self) -> Result<PodFate, KubeError> {
        let pod = &self.settings.pod;
        let (Some(workload), Some(owner)) = tokio::try_join!(self.workload(), self.owner_uid())? else {
            return Ok(PodFate::Stays);
        };
        if workload.is_scaled_below(pod, &owner) {
            return Ok(PodFate::Surplus);
        }
        let loses_data = workload.wants(pod)
            && !workload.is_deleted
            && (workload.volumes.is_empty() || self.loses_volume(pod, &workload).await?);
        Ok(if loses_data { PodFate::LosesData } else { PodFate::Stays })
    }

    /// Reads the pods and claims of `set` that matter to a cluster of this configuration, all at once, so that none of it is old.
    pub(super) async fn release_view(
        &self,
        set: &StatefulSet,
        configuration: &Configuration,
    ) -> Result<ReleaseView, KubeError> {
        let mut view = view_without_pods(set, &self.settings.namespace, self.settings.members_max);
        let existing =
            set.status.as_ref().and_then(|status| u32::try_from(status.replicas).ok()).unwrap_or(0);
        let names = view.pods_to_read(existing, configuration);
        let pods = try_join_all(names.iter().map(|name| self.pod_facts(name, &view.workload))).await?;
        view.pods = pods.into_iter().flatten().collect();
        Ok(view)
    }

    async fn pod_facts(&self, name: &String, workload: &Workload) -> Result<Option<PodFacts>, KubeError> {
        let pods = self.pods();
        let (pod, loses_volume) =
            tokio::try_join!(answer(pods.get_opt(name)), self.loses_volume(name, workload))?;
        Ok(pod.map(|pod| PodFacts { loses_volume, ..facts(&pod) }))
    }

    async fn loses_volume(&self, pod: &String, workload: &Workload) -> Result<bool, KubeError> {
        let claims = workload.claims(std::slice::from_ref(pod));
        Ok(try_join_all(claims.iter().map(|claim| self.is_claim_deleted(claim))).await?.contains(&true))
    }

    async fn is_claim_deleted(&self, name: &str) -> Result<bool, KubeError> {
        let claims: Api<PersistentVolumeClaim> =
            Api::namespaced(self.client.clone(), &self.settings.namespace);
        match answer(claims.get_opt(name)).await {
            // Kubernetes keeps a claim for as long as a pod uses it, so a pod without one has no data.
            Ok(claim) => Ok(claim.is_some_and(|claim| claim.metadata.deletion_timestamp.is_some())),
            // A role that the user supplies may not cover claims.
            Err(error) if error.is_denial() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The pods of these names that there are.
    ///
    /// # Errors
    /// As [`Kube::workload`].
    pub async fn pods_named(&self, names: &[String]) -> Result<Vec<Pod>, KubeError> {
        let mut pods = Vec::with_capacity(names.len());
        for name in names {
            pods.extend(answer(self.pods().get_opt(name)).await?.as_ref().map(view));
        }
        Ok(pods)
    }

    /// Returns whether the pod of this name is known to be gone, or its member not to run.
    pub(crate) async fn is_down(&self, name: &str) -> bool {
        let found = answer(self.pods().get_opt(name)).await;
        found.is_ok_and(|pod| pod.is_none_or(|pod| facts(&pod).process == MemberProcess::Down))
    }

    /// Evicts the pod of this name if it is still the one of this uid; the disruption budget may refuse.
    ///
    /// # Errors
    /// As [`Kube::workload`]; 429 if the budget does not allow it now.
    pub async fn evict(&self, name: &str, uid: &str) -> Result<(), KubeError> {
        let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
        let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
        let delete_options =
            Some(DeleteOptions { preconditions: Some(preconditions), ..DeleteOptions::default() });
        // Not by `Api::evict`: kube 5.0 misspells the options there, and the API server passes over them.
        let (pods, parameters) = (self.pods(), PostParams::default());
        let eviction = Eviction { metadata, delete_options };
        let done = pods.create_subresource::<_, serde_json::Value>("eviction", name, &parameters, &eviction);
        answer(done).await.map(drop)
    }

    /// As [`Kube::evict`], but without asking the disruption budget.
    pub(super) async fn delete_pod(&self, name: &str, uid: &str) -> Result<(), KubeError> {
        let preconditions = kube::api::Preconditions { uid: Some(uid.to_owned()), resource_version: None };
        answer(self.pods().delete(name, &DeleteParams::default().preconditions(preconditions)))
            .await
            .map(drop)
    }
}

/// What a StatefulSet wants.
pub(super) fn wishes(set: &StatefulSet) -> Workload {
    let spec = set.spec.as_ref();
    let status = set.status.as_ref();
    let number = |value: Option<i32>| u32::try_from(value.unwrap_or(0)).unwrap_or(0);
    let ordinals = spec.and_then(|spec| spec.ordinals.as_ref());
    let volumes = spec.and_then(|spec| spec.volume_claim_templates.as_ref());
    Workload {
        name: set.name_any(),
        uid: set.uid().unwrap_or_default(),
        // Left out, it is 1.
        replicas: number(spec.map(|spec| spec.replicas.unwrap_or(1))),
        first_ordinal: number(ordinals.and_then(|ordinals| ordinals.start)),
        is_deleted: set.metadata.deletion_timestamp.is_some(),
        is_observed: status.and_then(|status| status.observed_generation) == set.metadata.generation,
        update_revision: status.and_then(|status| status.update_revision.clone()).unwrap_or_default(),
        volumes: volumes.into_iter().flatten().map(ResourceExt::name_any).collect(),
    }
}

pub(super) fn staging(set: &StatefulSet) -> Staging {
    let min_ready_s = set.spec.as_ref().and_then(|spec| u64::try_from(spec.min_ready_seconds?).ok());
    Staging {
        min_ready: Duration::from_secs(min_ready_s.unwrap_or(0)),
        // Whoever has misspelt it wanted to hold some pods back. The status then shows that all are.
        partition: set.annotations().get(PARTITION).map_or(0, |text| text.parse().unwrap_or(u32::MAX)),
    }
}

pub(super) fn view_without_pods(set: &StatefulSet, namespace: &str, members_max: u32) -> ReleaseView {
    let volumes = set.spec.as_ref().and_then(|spec| spec.template.spec.as_ref()?.volumes.as_ref());
    ReleaseView {
        namespace: namespace.to_owned(),
        workload: wishes(set),
        members_max,
        pods: Vec::new(),
        staging: staging(set),
        leader_zone: set.annotations().get(LEADER_ZONE).cloned(),
        zones: BTreeMap::new(),
        is_ephemeral: volumes
            .into_iter()
            .flatten()
            .any(|volume| volume.name == "data" && volume.empty_dir.is_some()),
    }
}
