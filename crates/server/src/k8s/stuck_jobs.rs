//! Deletes a backup's Job that cannot start, once its `CronJob` has another template.
//!
//! A `CronJob` starts no run while one is active, and a Job whose pod never starts stays active. Kubernetes' only remedy is a deadline,
//! which would also cut off a long backup.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use kube::api::{DeleteParams, Preconditions};
use kube::{Api, ResourceExt};
use tokio::time::Instant;

use super::{Kube, KubeError, answer};

/// On the StatefulSet: the names of the `CronJob`s, with commas.
const CRON_JOBS: &str = "kuberaft.io/cron-jobs";
/// On a Job and its template. Admission webhooks may change a Job, so their contents cannot be compared.
const TEMPLATE_HASH: &str = "kuberaft.io/template-hash";
/// A run that began just before an upgrade may only be pulling its image.
const PATIENCE: Duration = Duration::from_mins(1);

/// Since when each outdated Job, by its uid, has had no running pod.
#[derive(Default)]
pub(super) struct StuckJobs(BTreeMap<String, Instant>);

impl StuckJobs {
    /// Returns the names of the Jobs that it has deleted.
    pub(super) async fn clear(
        &mut self,
        now: Instant,
        kube: &Kube,
        set: &StatefulSet,
    ) -> Result<Vec<String>, KubeError> {
        let cron_jobs: Api<CronJob> = Api::namespaced(kube.client.clone(), &kube.settings.namespace);
        let jobs: Api<Job> = Api::namespaced(kube.client.clone(), &kube.settings.namespace);
        let before = std::mem::take(&mut self.0);
        let mut deleted = Vec::new();
        for name in set.annotations().get(CRON_JOBS).into_iter().flat_map(|names| names.split(',')) {
            let Some(cron_job) = answer(cron_jobs.get_opt(name)).await? else { continue };
            let hash =
                cron_job.spec.and_then(|spec| spec.job_template.metadata?.annotations?.remove(TEMPLATE_HASH));
            for name in cron_job
                .status
                .and_then(|status| status.active)
                .into_iter()
                .flatten()
                .filter_map(|job| job.name)
            {
                let Some(job) = answer(jobs.get_opt(&name)).await? else { continue };
                let is_running = job.status.as_ref().and_then(|status| status.ready) > Some(0);
                if is_running || job.annotations().get(TEMPLATE_HASH) == hash.as_ref() {
                    continue;
                }
                let uid = job.uid().unwrap_or_default();
                let since = before.get(&uid).copied().unwrap_or(now);
                self.0.insert(uid, since);
                if now - since >= PATIENCE {
                    let unchanged =
                        Preconditions { uid: job.uid(), resource_version: job.resource_version() };
                    answer(jobs.delete(&name, &DeleteParams::background().preconditions(unchanged))).await?;
                    deleted.push(name);
                }
            }
        }
        Ok(deleted)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::k8s::api_server::ApiServer;

    #[tokio::test]
    async fn only_a_job_that_is_both_outdated_and_not_running_is_deleted() {
        let server = ApiServer::start().await;
        let runs = [("stuck", "old", 0), ("long", "old", 1), ("slow", "new", 0)];
        for (name, hash, ready) in runs {
            let metadata = json!({"name": name, "uid": name, "annotations": {TEMPLATE_HASH: hash}});
            server.put("jobs", json!({"metadata": metadata, "status": {"ready": ready}}));
        }
        let spec =
            json!({"schedule": "", "jobTemplate": {"metadata": {"annotations": {TEMPLATE_HASH: "new"}}}});
        let active = runs.map(|(name, ..)| json!({"name": name}));
        server.put(
            "cronjobs",
            json!({"metadata": {"name": "backup"}, "spec": spec, "status": {"active": active}}),
        );
        let set = serde_json::from_value(json!({"metadata": {"annotations": {CRON_JOBS: "absent,backup"}}}))
            .unwrap();

        let kube = crate::k8s::tests::kube(&server);
        let mut jobs = StuckJobs::default();
        let now = Instant::now();
        assert_eq!(jobs.clear(now, &kube, &set).await.unwrap(), [""; 0]);
        assert_eq!(jobs.clear(now + PATIENCE, &kube, &set).await.unwrap(), ["stuck"]);
    }
}
