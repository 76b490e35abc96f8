//! The upgrade's Job, which replaces outdated pods while there is no leader to do it.

use std::time::Duration;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::rbac::v1::RoleBinding;
use kuberaft_core::supervisor::{PodFacts, RepairStep, RolloutRepair};

use super::pod::facts;
use super::release::Release;
use super::workload::view_without_pods;
use super::{Admin, Deletion, KubeError, answer};

/// Reads the pods, and deletes at most one. `now` is the time since any fixed moment.
pub async fn repair_rollout(
    repair: &mut RolloutRepair,
    admin: &Admin,
    release: &Release,
    now: Duration,
) -> Result<RepairStep, KubeError> {
    let mut view = view_without_pods(&release.set, admin.namespace(), release.members_max());
    for pod in admin.member_pods(release).await? {
        let mut facts = PodFacts { lacks_role: lacks_role(admin, release, &pod).await, ..facts(&pod) };
        // Only a role that covers the binding covers the claims.
        for name in
            release.workload.claims(std::slice::from_ref(&facts.pod.name)).iter().filter(|_| facts.lacks_role)
        {
            let claim = answer(admin.api::<PersistentVolumeClaim>().get_opt(name)).await?;
            facts.loses_volume |= claim.is_some_and(|claim| claim.metadata.deletion_timestamp.is_some());
        }
        view.pods.push(facts);
    }
    let step = repair.decide(&view, now);
    if let RepairStep::Replace { pod, uid } = &step {
        admin.delete_pod(pod, uid, Deletion::Graceful).await?;
    }
    Ok(step)
}

/// Returns whether the members' `RoleBinding` is known to leave out the pod's service account.
async fn lacks_role(admin: &Admin, release: &Release, pod: &Pod) -> bool {
    let account = pod.spec.as_ref().and_then(|spec| spec.service_account_name.as_ref());
    if account == release.pod_spec().and_then(|spec| spec.service_account_name.as_ref()) {
        return false;
    }
    let binding = answer(admin.api::<RoleBinding>().get(&release.workload.name)).await;
    binding
        .is_ok_and(|binding| binding.subjects.iter().flatten().all(|subject| Some(&subject.name) != account))
}
