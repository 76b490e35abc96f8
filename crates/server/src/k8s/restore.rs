//! The steps that restore a release whose volumes are all lost, as requests to the API server. `cli::restore_release` takes them
//! in order.
//!
//! The archive's claim may be bound to a node or a zone. So the first member's claim is created anew together with a pod that mounts
//! both, and the scheduler provisions it where the archive is.

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod};
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt};
use kuberaft_types::ClusterId;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::admin::insist;
use super::quorum_recovery::{RecoveryAdmin, RecoveryStepError, VOLUME, claim_of};
use super::release::Release;
use super::{KubeError, answer};

/// The annotation that holds a [`RestoreRecord`].
const RECORD: &str = "kuberaft.io/restore";
/// The key of the ConfigMap in which the chart renders the pod that restores.
const POD: &str = "pod.json";

/// How far a restore has come. It is kept on the StatefulSet, so that an interrupted one can be resumed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRecord {
    /// The replica count to go back to.
    pub replicas: u32,
    /// The cluster that the latch named before.
    pub lost: Option<ClusterId>,
    /// Tells one request of the chart's values from another.
    pub request: Option<String>,
    /// The last step that is complete.
    pub stage: RestoreStage,
}

/// A step of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreStage {
    /// The pods are stopped, and nothing else has changed.
    Stopped,
    /// No volume held data. What the first one holds from here on is this restore's own.
    Inspected,
    /// The release runs again.
    Done,
}

fn stuck(why: String) -> RecoveryStepError {
    RecoveryStepError::Stuck(why)
}

fn claims_of(pod: &Pod) -> impl Iterator<Item = &str> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes
        .filter(|volume| volume.name != VOLUME)
        .filter_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.as_str()))
}

impl Release {
    /// Returns the record of the last restore. One that is malformed counts as none: the volumes are then inspected again.
    #[must_use]
    pub fn restore_record(&self) -> Option<RestoreRecord> {
        serde_json::from_str(self.set.annotations().get(RECORD)?).ok()
    }

    /// Returns the name of the pod that forms the cluster.
    #[must_use]
    pub fn first_member(&self) -> String {
        format!("{}-{}", self.name(), self.workload.first_ordinal)
    }

    /// Returns the first member's claim, as the StatefulSet controller would create it.
    fn first_claim(&self) -> Option<PersistentVolumeClaim> {
        let spec = self.set.spec.as_ref()?;
        let mut claim =
            spec.volume_claim_templates.iter().flatten().find(|claim| claim.name_any() == VOLUME)?.clone();
        claim.metadata.name = Some(claim_of(&self.first_member()));
        claim.labels_mut().extend(spec.selector.match_labels.clone()?);
        claim.status = None;
        Some(claim)
    }
}

impl RecoveryAdmin {
    /// Sets the replica count and the record in one step.
    pub async fn scale_for_restore(
        &self,
        release: &Release,
        replicas: u32,
        record: Option<&RestoreRecord>,
    ) -> Result<(), KubeError> {
        self.scale_and_annotate(release, replicas, RECORD, record.map(|record| json!(record).to_string()))
            .await
    }

    /// Returns the pod that the chart has rendered for a restore, once it is sure that the claims which it reads exist.
    pub async fn restore_pod(&self, release: &Release) -> Result<Pod, RecoveryStepError> {
        let maps: Api<ConfigMap> = self.0.api();
        let name = format!("{}-restore", release.name());
        let Some(json) = insist(|| maps.get_opt(&name)).await?.and_then(|map| map.data?.remove(POD)) else {
            return Err(stuck(
                "the release has neither an archive nor backups. To restore from another claim, set restore.claim; for an object \
                 store, set restore.url"
                    .to_owned(),
            ));
        };
        let pod: Pod = serde_json::from_str(&json)
            .map_err(|error| stuck(format!("ConfigMap {name} was edited: {error}")))?;
        let claims: Api<PersistentVolumeClaim> = self.0.api();
        for claim in claims_of(&pod) {
            if insist(|| claims.get_opt(claim)).await?.is_none() {
                return Err(stuck(format!("there is no claim {claim} in namespace {}", self.0.namespace())));
            }
        }
        Ok(pod)
    }

    /// Deletes the claims of all members, and waits until they are gone.
    pub async fn delete_volumes(&self, release: &Release, pod: &Pod) -> Result<(), RecoveryStepError> {
        // One that an interrupted run has left would hold the first claim.
        self.remove_pod(&pod.name_any()).await?;
        let members = release.member_names();
        for member in &members {
            self.0.delete_volume(VOLUME, member).await?;
        }
        for member in &members {
            self.await_gone::<PersistentVolumeClaim>(&claim_of(member)).await?;
        }
        Ok(())
    }

    /// Creates the first member's claim, runs `pod` on it with these further `flags`, and returns all that it printed.
    ///
    /// # Panics
    /// Never: the node affinity that it parses is its own.
    pub async fn restore_in_pod(
        &self,
        release: &Release,
        pod: &Pod,
        flags: &[String],
    ) -> Result<String, RecoveryStepError> {
        let claim = release
            .first_claim()
            .ok_or_else(|| stuck(format!("{} was not created by the Helm chart", release.name())))?;
        let claims: Api<PersistentVolumeClaim> = self.0.api();
        match answer(claims.create(&PostParams::default(), &claim)).await {
            // An attempt with other flags has created it.
            Err(error) if error.code() == Some(409) => {}
            created => drop(created?),
        }
        let node = self.node_with_claims_of(pod).await?;
        let mut pod = pod.clone();
        if let Some(spec) = &mut pod.spec {
            spec.containers
                .iter_mut()
                .for_each(|container| container.args.get_or_insert_default().extend_from_slice(flags));
            // Not `nodeName`: without the scheduler, no volume would be provisioned.
            let on_node = |node: String| {
                let term = json!({ "matchFields": [{ "key": "metadata.name", "operator": "In", "values": [node] }] });
                let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } });
                serde_json::from_value(required).expect("it is a node affinity")
            };
            if let Some(node) = node {
                spec.affinity.get_or_insert_default().node_affinity = Some(on_node(node));
            }
        }
        self.run_pod(&pod).await
    }

    /// Returns the node on which another pod, such as the archiver, has one of the claims of `pod` attached.
    async fn node_with_claims_of(&self, pod: &Pod) -> Result<Option<String>, KubeError> {
        let pods: Api<Pod> = self.0.api();
        let running = ListParams::default().fields("status.phase=Running");
        let others = insist(|| pods.list(&running)).await?;
        let shares_claim =
            |other: &&Pod| claims_of(other).any(|claim| claims_of(pod).any(|own| own == claim));
        Ok(others.iter().filter(shares_claim).find_map(|other| other.spec.as_ref()?.node_name.clone()))
    }
}
