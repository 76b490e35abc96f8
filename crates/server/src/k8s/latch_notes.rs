//! What the members note on the latch about the release's access control.
//!
//! These are annotations, which an upgrade and a rollback both leave alone. The latch is the one ConfigMap that members may write.

use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{FIELD_MANAGER, KubeError, LatchMap, answer};

const IS_NEW: &str = "kuberaft.io/new-cluster";
const WAS_OPEN: &str = "kuberaft.io/was-open";
const HAS_DECLARED: &str = "kuberaft.io/has-declared";
const APPLIED: &str = "kuberaft.io/access-applied";

/// The annotations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LatchNotes {
    /// The cluster was formed or restored in this release, and has no declared access yet. So it has no client to lock out.
    pub is_new: bool,
    /// A leader has closed a cluster that had been serving without authentication.
    pub was_open: bool,
    /// The declared users, roles and quotas come from the `auth` values, and so go when those list nothing any more.
    pub has_declared: bool,
    /// The leader's last attempt.
    pub applied: Option<AppliedAccess>,
}

/// What the leader has last applied, for those who wait for a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedAccess {
    /// The version of the ConfigMap with the declaration.
    pub version: String,
    /// The generation of the release's secrets.
    pub generation: u64,
    /// Why not all of it is in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl LatchMap {
    /// Reads the notes.
    ///
    /// # Errors
    /// There is no latch, or the API server refuses or does not respond.
    pub async fn notes(&self) -> Result<LatchNotes, KubeError> {
        let map = answer(self.maps.get(&self.name)).await?;
        let annotations = map.annotations();
        Ok(LatchNotes {
            is_new: annotations.contains_key(IS_NEW),
            was_open: annotations.contains_key(WAS_OPEN),
            has_declared: annotations.contains_key(HAS_DECLARED),
            applied: annotations.get(APPLIED).and_then(|json| serde_json::from_str(json).ok()),
        })
    }

    /// Notes that the cluster which is being formed or restored is new.
    ///
    /// # Errors
    /// As [`LatchMap::notes`].
    pub async fn note_new_cluster(&self) -> Result<(), KubeError> {
        self.write_notes(&LatchNotes { is_new: true, ..LatchNotes::default() }).await
    }

    pub(crate) async fn write_notes(&self, notes: &LatchNotes) -> Result<(), KubeError> {
        let patch = json!({ "metadata": { "annotations": {
            IS_NEW: notes.is_new.then_some("true"),
            WAS_OPEN: notes.was_open.then_some("true"),
            HAS_DECLARED: notes.has_declared.then_some("true"),
            APPLIED: notes.applied.as_ref().map(|applied| json!(applied).to_string()),
        } } });
        let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.into()), ..PatchParams::default() };
        answer(self.maps.patch(&self.name, &parameters, &Patch::Merge(patch))).await.map(drop)
    }
}
