//! The steps of a recovery from quorum loss, as requests to the API server. `cli::recover::release` takes them in order.

use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    Container, PersistentVolumeClaim, PersistentVolumeClaimVolumeSource, Pod, PodSpec, Volume,
};
use kube::api::{LogParams, ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use kuberaft_core::supervisor::MemberProcess;
use kuberaft_types::ClusterId;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::admin::insist;
use super::pod::facts;
use super::release::Release;
use super::{Admin, Deletion, FIELD_MANAGER, KubeError, answer};

/// The annotation that holds a [`RecoveryRecord`].
const RECORD: &str = "kuberaft.io/recovery";
/// The name of the members' claim template.
pub(super) const VOLUME: &str = "data";
/// How long a pod may take to start or to stop, and a claim to go.
const PATIENCE: Duration = Duration::from_mins(2);
/// How long `recover` may run in a pod. It loads the whole state.
const RUN_SECONDS_MAX: i64 = 3600;
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// How far a recovery has come. It is kept on the StatefulSet, so that an interrupted one can be resumed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRecord {
    /// The cluster that lost its quorum.
    pub cluster: ClusterId,
    /// The replica count to go back to.
    pub replicas: u32,
    /// The pod whose volume was chosen.
    pub survivor: Option<String>,
    pub is_done: bool,
}

/// Why a step failed.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryStepError {
    #[error(transparent)]
    Kube(#[from] KubeError),
    #[error("{0}")]
    Stuck(String),
    #[error("the StatefulSet's annotation {RECORD} is malformed ({0}); fix or remove it")]
    MalformedRecord(serde_json::Error),
}

impl Release {
    pub fn name(&self) -> &str {
        &self.workload.name
    }

    pub fn replicas(&self) -> u32 {
        self.workload.replicas
    }

    /// The smallest replica count that includes this pod.
    pub fn replicas_with(&self, pod: &str) -> u32 {
        self.workload
            .ordinal(pod)
            .map_or(0, |ordinal| ordinal.saturating_sub(self.workload.first_ordinal) + 1)
    }

    pub fn latch(&self) -> Option<&str> {
        self.variable("KUBERAFT_KUBE_LATCH")
    }

    /// Fails if the record is malformed: starting over could then choose among volumes that a recovery has already changed.
    pub fn recovery(&self) -> Result<Option<RecoveryRecord>, RecoveryStepError> {
        let record = self.set.annotations().get(RECORD).map(|text| serde_json::from_str(text)).transpose();
        record.map_err(RecoveryStepError::MalformedRecord)
    }

    /// Whether the members' data outlives a replica count of zero.
    pub fn keeps_volumes(&self) -> bool {
        let policy =
            self.set.spec.as_ref().and_then(|spec| spec.persistent_volume_claim_retention_policy.as_ref());
        self.workload.volumes.iter().any(|volume| volume == VOLUME)
            && policy.and_then(|policy| policy.when_scaled.as_deref()) != Some("Delete")
    }

    /// A pod that runs `kuberaft recover` on a member's volume, with the members' image, settings and service account.
    fn recovery_pod(&self, member: &str, flags: &[&str]) -> Option<Pod> {
        let (spec, container) = (self.pod_spec()?.clone(), self.container()?.clone());
        let port = container.ports.iter().flatten().find(|port| port.name.as_deref() == Some("peer"))?;
        let mut args = vec![
            "recover".to_owned(),
            "--output=json".to_owned(),
            format!("--data-dir={}", self.variable("KUBERAFT_DATA_DIR")?),
            format!("--kube-peer-port={}", port.container_port),
        ];
        args.extend(flags.iter().map(ToString::to_string));
        let container = Container {
            args: Some(args),
            ports: None,
            startup_probe: None,
            liveness_probe: None,
            readiness_probe: None,
            ..container
        };
        let claim = PersistentVolumeClaimVolumeSource { claim_name: claim_of(member), read_only: None };
        let mut volumes = spec.volumes.clone().unwrap_or_default();
        volumes.push(Volume {
            name: VOLUME.into(),
            persistent_volume_claim: Some(claim),
            ..Volume::default()
        });
        // The NetworkPolicy admits this component to the peer port, and the StatefulSet does not select it.
        let mut labels = self.set.spec.as_ref()?.template.metadata.as_ref()?.labels.clone()?;
        labels.insert("app.kubernetes.io/component".into(), "recover".into());
        labels.insert("sidecar.istio.io/inject".into(), "false".into());
        let annotations = Some([("linkerd.io/inject".into(), "disabled".into())].into());
        let name = format!("{}-recover-{}", self.name(), self.workload.ordinal(member)?);
        Some(Pod {
            metadata: ObjectMeta {
                name: Some(name),
                labels: Some(labels),
                annotations,
                ..ObjectMeta::default()
            },
            spec: Some(PodSpec {
                containers: vec![container],
                init_containers: None,
                volumes: Some(volumes),
                restart_policy: Some("Never".into()),
                active_deadline_seconds: Some(RUN_SECONDS_MAX),
                topology_spread_constraints: None,
                ..spec
            }),
            status: None,
        })
    }
}

pub(super) fn claim_of(member: &str) -> String {
    format!("{VOLUME}-{member}")
}

/// An administrator who takes the steps of a recovery.
pub struct RecoveryAdmin(pub Admin);

impl RecoveryAdmin {
    /// A member that serves, which shows that the cluster has a quorum.
    pub async fn serving_member(&self, release: &Release) -> Result<Option<String>, KubeError> {
        let pods = self.0.member_pods(release).await?;
        Ok(pods.iter().find(|pod| facts(pod).process == MemberProcess::Serving).map(ResourceExt::name_any))
    }

    /// Sets the replica count and the record in one step.
    pub async fn scale_with(
        &self,
        release: &Release,
        replicas: u32,
        record: Option<&RecoveryRecord>,
    ) -> Result<(), KubeError> {
        self.scale_and_annotate(
            release,
            replicas,
            RECORD,
            record.map(|record| serde_json::json!(record).to_string()),
        )
        .await
    }

    pub(super) async fn scale_and_annotate(
        &self,
        release: &Release,
        replicas: u32,
        annotation: &str,
        value: Option<String>,
    ) -> Result<(), KubeError> {
        let patch = Patch::Merge(serde_json::json!({
            "metadata": { "uid": release.workload.uid, "annotations": { annotation: value } },
            "spec": { "replicas": replicas },
        }));
        let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.into()), ..PatchParams::default() };
        let sets: Api<StatefulSet> = self.0.api();
        insist(|| sets.patch(release.name(), &parameters, &patch)).await.map(drop)
    }

    /// Waits until no member's pod is left. One on an unreachable node stays, because it may still be running.
    pub async fn await_no_members(&self, release: &Release) -> Result<(), RecoveryStepError> {
        let deadline = Instant::now() + PATIENCE;
        while let Some(pod) = self.0.member_pods(release).await?.first() {
            if Instant::now() > deadline {
                return Err(RecoveryStepError::Stuck(format!(
                    "pod {} has not stopped and may still be running. If its node is permanently lost, \
                     delete the node; if a controller restores the replica count, suspend it",
                    pod.name_any()
                )));
            }
            sleep(LOOK_INTERVAL).await;
        }
        Ok(())
    }

    /// The members that have a claim which is not being deleted.
    pub async fn members_with_volumes(&self, release: &Release) -> Result<Vec<String>, KubeError> {
        let (claims, mut found): (Api<PersistentVolumeClaim>, _) = (self.0.api(), Vec::new());
        for member in release.member_names() {
            let name = claim_of(&member);
            let claim = insist(|| claims.get_opt(&name)).await?;
            found.extend(claim.filter(|claim| claim.metadata.deletion_timestamp.is_none()).map(|_| member));
        }
        Ok(found)
    }

    /// Deletes the volumes of all members but one, and waits until their claims are gone.
    pub async fn delete_other_volumes(
        &self,
        release: &Release,
        survivor: &str,
    ) -> Result<(), RecoveryStepError> {
        for member in release.member_names().iter().filter(|member| *member != survivor) {
            self.0.delete_volume(VOLUME, member).await?;
            self.await_gone::<PersistentVolumeClaim>(&claim_of(member)).await?;
        }
        Ok(())
    }

    /// Runs `kuberaft recover` on a member's volume, and returns all that it printed.
    pub async fn recover_in_pod(
        &self,
        release: &Release,
        member: &str,
        flags: &[&str],
    ) -> Result<String, RecoveryStepError> {
        let foreign =
            || RecoveryStepError::Stuck(format!("{} was not created by the Helm chart", release.name()));
        let pod = release.recovery_pod(member, flags).ok_or_else(foreign)?;
        self.run_pod(&pod).await
    }

    /// Runs a pod that mounts a member's volume to its end, removes it, and returns its log.
    pub(super) async fn run_pod(&self, pod: &Pod) -> Result<String, RecoveryStepError> {
        let (pods, name): (Api<Pod>, _) = (self.0.api(), pod.name_any());
        // An interrupted run may have left it.
        self.remove_pod(&name).await?;
        answer(pods.create(&PostParams::default(), pod)).await?;
        let output = self.output_of(&name).await;
        self.remove_pod(&name).await?;
        output
    }

    /// Waits for a pod to end, and returns its log.
    async fn output_of(&self, name: &str) -> Result<String, RecoveryStepError> {
        let (pods, deadline): (Api<Pod>, _) = (self.0.api(), Instant::now() + PATIENCE);
        loop {
            let Pod { spec, status, .. } = insist(|| pods.get(name)).await?;
            // A mesh may have injected its proxy all the same, and even in the first place. That does not mount the member's volume.
            let has_data = |container: &Container| {
                container.volume_mounts.iter().flatten().any(|mount| mount.name == VOLUME)
            };
            let (status, own) = (
                status.unwrap_or_default(),
                spec.unwrap_or_default().containers.into_iter().find(has_data).map(|own| own.name),
            );
            let mut statuses = status.container_statuses.into_iter().flatten();
            let state = statuses
                .find(|container| own.as_ref().is_none_or(|own| *own == container.name))
                .and_then(|container| container.state);
            let state = state.unwrap_or_default();
            if let Some(ended) = state.terminated {
                let parameters = LogParams { container: own, ..LogParams::default() };
                let log = insist(|| pods.logs(name, &parameters)).await?;
                return Ok(if log.is_empty() { ended.reason.unwrap_or_default() } else { log });
            }
            if state.running.is_none() && Instant::now() > deadline {
                let unscheduled =
                    status.conditions.into_iter().flatten().find_map(|condition| condition.message);
                let why =
                    state.waiting.and_then(|waiting| waiting.reason).or(unscheduled).unwrap_or_default();
                return Err(RecoveryStepError::Stuck(format!("its pod does not start: {why}")));
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    pub(super) async fn remove_pod(&self, name: &str) -> Result<(), RecoveryStepError> {
        let pods: Api<Pod> = self.0.api();
        if let Some(uid) = insist(|| pods.get_opt(name)).await?.and_then(|pod| pod.uid()) {
            self.0.delete_pod(name, &uid, Deletion::Graceful).await?;
            self.await_gone::<Pod>(name).await?;
        }
        Ok(())
    }

    pub(super) async fn await_gone<K>(&self, name: &str) -> Result<(), RecoveryStepError>
    where
        K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + serde::de::DeserializeOwned,
    {
        let (objects, deadline): (Api<K>, _) = (self.0.api(), Instant::now() + PATIENCE);
        while insist(|| objects.get_opt(name)).await?.is_some() {
            if Instant::now() > deadline {
                return Err(RecoveryStepError::Stuck(format!(
                    "{} {name} was not deleted in time",
                    K::kind(&())
                )));
            }
            sleep(LOOK_INTERVAL).await;
        }
        Ok(())
    }
}
