//! The upgrade's Job, which replaces outdated pods while there is no leader to do it.

use std::time::Duration;

use kuberaft_core::internal::{ReleaseView, RepairStep, RolloutRepair};

use super::release::Release;
use super::workload::facts;
use super::{Admin, Deletion, KubeError};

/// Reads the pods, and deletes at most one. `now` is the time since any fixed moment.
pub async fn repair_rollout(
    repair: &mut RolloutRepair,
    admin: &Admin,
    release: &Release,
    now: Duration,
) -> Result<RepairStep, KubeError> {
    let view = ReleaseView {
        namespace: admin.namespace().to_owned(),
        workload: release.workload.clone(),
        members_max: release.members_max(),
        pods: admin.member_pods(release).await?.iter().map(facts).collect(),
    };
    let step = repair.decide(&view, now);
    if let RepairStep::Replace { pod, uid } = &step {
        admin.delete_pod(pod, uid, Deletion::Graceful).await?;
    }
    Ok(step)
}
