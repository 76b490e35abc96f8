//! The latch's copy on the release's claims, which outlive the ConfigMap when the release is uninstalled.
//!
//! The leader writes the cluster's id into an annotation of each member's claim. While the ConfigMap is as the chart renders it,
//! these claims stand in for it. Whoever sets its `cluster-id` to the empty string has decided on a new cluster, and overrides them.
//!
//! The claims of the backups and the archive get no annotation, since the right to patch them would let a member have them
//! deleted. They count if they are older than the ConfigMap.

use futures_util::future::try_join_all;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim};
use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use kuberaft_types::ClusterId;

use super::latch::KEY;
use super::{FIELD_MANAGER, KubeError, LatchMap, answer};
use crate::config::cluster::MEMBERS_MAX;

const ANNOTATION: &str = "kuberaft.io/cluster-id";
/// On the ConfigMap, from the value `restore.claim`.
const RESTORE_FROM: &str = "kuberaft.io/restore-from";
/// One install creates the ConfigMap and its claims within so many seconds, in whatever order.
const INSTALL_SECONDS: i64 = 10;
/// The chart cuts the StatefulSet's name to this length for the backups' objects.
const BACKUP_PREFIX_CHARS: usize = 45;

/// The claims of one release. One that this client may not read counts as absent: the Role has none without persistence.
pub struct ReleaseClaims {
    maps: Api<ConfigMap>,
    claims: Api<PersistentVolumeClaim>,
    latch: String,
    stateful_set: String,
}

/// What the claims say while the ConfigMap says nothing.
#[derive(Debug, PartialEq, Eq)]
pub enum EarlierCluster {
    /// These claims were its members'.
    Members {
        /// The cluster that the first of them names.
        id: ClusterId,
        /// Their names.
        claims: Vec<String>,
    },
    /// Only this claim is left, with its backups or its archive.
    Backups(String),
    /// The values ask for a restore from this claim.
    Awaited(String),
}

impl LatchMap {
    /// Returns the claims of the release that has this latch and that StatefulSet.
    #[must_use]
    pub fn claims(&self, stateful_set: &str) -> ReleaseClaims {
        let namespace = self.maps.namespace().unwrap_or_default();
        ReleaseClaims {
            claims: Api::namespaced(self.maps.clone().into_client(), namespace),
            maps: self.maps.clone(),
            latch: self.name.clone(),
            stateful_set: stateful_set.to_owned(),
        }
    }
}

fn recorded_id(claim: &PersistentVolumeClaim) -> Option<ClusterId> {
    claim.annotations().get(ANNOTATION)?.parse().ok()
}

fn created_s(object: &impl Resource) -> Option<i64> {
    Some(object.meta().creation_timestamp.as_ref()?.0.as_second())
}

impl ReleaseClaims {
    /// Returns the cluster that the release had before its ConfigMap was created anew. `None` once that is filled or cleared.
    ///
    /// # Errors
    /// The API server does not respond, or fails.
    pub async fn earlier_cluster(&self) -> Result<Option<EarlierCluster>, KubeError> {
        let map = answer(self.maps.get(&self.latch)).await?;
        if map.data.as_ref().is_some_and(|data| data.contains_key(KEY)) {
            return Ok(None);
        }
        let members = self.of_members().await?;
        if let Some(id) = members.iter().find_map(recorded_id) {
            let recorded = members.iter().filter(|claim| recorded_id(claim).is_some());
            return Ok(Some(EarlierCluster::Members {
                id,
                claims: recorded.map(ResourceExt::name_any).collect(),
            }));
        }
        if let Some(claim) = map.annotations().get(RESTORE_FROM) {
            return Ok(Some(EarlierCluster::Awaited(claim.clone())));
        }
        let is_older = |claim: &PersistentVolumeClaim| {
            let times = created_s(claim).zip(created_s(&map));
            times.is_some_and(|(claim_s, map_s)| claim_s + INSTALL_SECONDS < map_s)
        };
        // The earlier install's members have left no id, so it never had a cluster, perhaps because of a wrong image.
        if members.iter().any(is_older) {
            return Ok(None);
        }
        let prefix: String = self.stateful_set.chars().take(BACKUP_PREFIX_CHARS).collect();
        let backup = format!("{}-backup", prefix.strip_suffix('-').unwrap_or(&prefix));
        let copies = self.read([backup, format!("{}-archive", self.stateful_set)]).await?;
        Ok(copies.into_iter().find(is_older).map(|claim| EarlierCluster::Backups(claim.name_any())))
    }

    /// Returns why no new cluster may form over these claims, with the ways to go on.
    #[must_use]
    pub fn explain(&self, earlier: &EarlierCluster) -> String {
        let restore = self.how_to_restore();
        let found = match earlier {
            EarlierCluster::Members { id, claims } => format!(
                "the annotation of {} says that cluster {id} was formed: scale the StatefulSet to its earlier size, so that \
                 the volumes with its data are in use, or, if that data is lost, {restore}",
                claims.join(", ")
            ),
            EarlierCluster::Backups(claim) => {
                format!("the claim {claim} is left from an earlier cluster of this release: {restore}")
            }
            EarlierCluster::Awaited(claim) => {
                format!(
                    "restore.claim is set, so the release waits for the Job that restores it from the claim {claim}"
                )
            }
        };
        let namespace = self.maps.namespace().unwrap_or_default();
        let clear = LatchMap::write_command(namespace, &self.latch, "");
        format!("{found}; to give that cluster up and form a new one, run: {clear}")
    }

    /// Returns the command for a release whose volumes are all lost.
    pub(crate) fn how_to_restore(&self) -> String {
        let namespace = self.maps.namespace().unwrap_or_default();
        format!(
            "restore it from the release's archive or backups with `kuberaft restore-release --kube {namespace}/{}`",
            self.stateful_set
        )
    }

    /// Returns whether the members' claims name the cluster `id`, and no other one.
    pub(crate) async fn all_name(&self, id: ClusterId) -> Result<bool, KubeError> {
        let ids: Vec<_> = self.of_members().await?.iter().filter_map(recorded_id).collect();
        Ok(!ids.is_empty() && ids.iter().all(|recorded| *recorded == id))
    }

    /// Writes `id` on the members' claims that lack it.
    pub(super) async fn record(&self, id: ClusterId) -> Result<(), KubeError> {
        let patch = Patch::Merge(
            serde_json::json!({ "metadata": { "annotations": { ANNOTATION: id.to_string() } } }),
        );
        let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.into()), ..PatchParams::default() };
        for claim in self.of_members().await?.iter().filter(|claim| recorded_id(claim) != Some(id)) {
            answer(self.claims.patch(&claim.name_any(), &parameters, &patch)).await?;
        }
        Ok(())
    }

    /// Includes those beyond the replica count, which may be lower after a reinstall.
    async fn of_members(&self) -> Result<Vec<PersistentVolumeClaim>, KubeError> {
        self.read((0..MEMBERS_MAX).map(|ordinal| format!("data-{}-{ordinal}", self.stateful_set))).await
    }

    /// Leaves out the claims that are being deleted: their owner has given them up.
    async fn read(
        &self,
        names: impl IntoIterator<Item = String>,
    ) -> Result<Vec<PersistentVolumeClaim>, KubeError> {
        let reads = names.into_iter().map(|name| async move {
            match answer(self.claims.get_opt(&name)).await {
                Err(error) if error.is_denial() => Ok(None),
                found => found,
            }
        });
        let found = try_join_all(reads).await?.into_iter().flatten();
        Ok(found.filter(|claim| claim.metadata.deletion_timestamp.is_none()).collect())
    }
}
