//! For the other crates of the workspace. Not part of the API.

use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::HeaderName;
use hyper::{Method, Response, StatusCode};
use kuberaft_types::internal::HealthReport;
use serde::{Deserialize, Serialize};

use super::cluster::{ClusterClient, RequestKind};
use super::connection::{
    Client, ClientError, encode, parse_json, refused_by, request, status_request, timeout_parameter,
};
pub use super::diagnosis::{
    ChangePage, ChangesFrom, ExposedClient, Exposure, KeyChange, MemberLatency, Percentiles, SizeReport,
    SizeRow, SlowRequest, TopCause, TopClient, TopCounts, TopHolding, TopKeys, TopReport, TopRow, TopTable,
    changes, sizes, top,
};
pub use super::elections::{ElectionEntry, ElectionsReport, elections};
use super::wire::{ChangeResult, Consistency, FolderListing, StatusReport, StoreUsage};
pub use crate::link::silence::SilenceReporter;
use crate::link::silence::SilentEndpoints;
pub use crate::link::{Addresses, connect_to_responsive};

/// The seconds between the `progress` events of a quiet watch. A member that honours it repeats it in the response.
pub const X_PROGRESS: HeaderName = HeaderName::from_static("x-kuberaft-progress-interval");
/// The cluster's id, 16 hex digits.
pub const X_CLUSTER: HeaderName = HeaderName::from_static("x-kuberaft-cluster");
/// With a watch: the id of the cluster whose revisions this one continues, or `none`.
pub const X_CONTINUES: HeaderName = HeaderName::from_static("x-kuberaft-continues");
/// A log index that the member has applied. A write with an idempotency key sends back one from before its first attempt.
pub const X_APPLIED: HeaderName = HeaderName::from_static("x-kuberaft-applied");
/// Begins the idempotency keys that a client makes up for one call. Only those go with [`X_APPLIED`]: a caller's own key may come
/// again from another process, which does not know the first attempt's index, so the cluster must keep its outcome.
pub const GENERATED_KEY_PREFIX: &str = "auto~";
/// In a request, it asks for a successor of an ageing login token. The response has that.
pub const X_TOKEN: HeaderName = HeaderName::from_static("x-kuberaft-token");
/// The code of a write that was refused because of its [`X_APPLIED`].
pub const OUTCOME_FORGOTTEN: &str = "outcome_forgotten";
/// The lease of a key that was read, or `none`.
pub const X_LEASE: HeaderName = HeaderName::from_static("x-kuberaft-lease");

/// Whether the previous version can still run in this cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackReport {
    /// False once the upgrade is final.
    pub possible: bool,
    /// One sentence, which every tool shows as it is.
    pub summary: String,
    /// Present while a finalization is scheduled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finalizes_in_s: Option<u64>,
    /// The cluster has this member's feature level, and has not been upgraded since the member started. Tools then leave the sentence out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub settled: bool,
}

/// How full one of the store's quotas is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaUsage {
    /// For people.
    pub name: String,
    /// The flag that sets it.
    pub flag: String,
    /// What counts against it.
    pub bytes: u64,
    /// The limit.
    pub quota_bytes: u64,
    /// The number of leases.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub leases: u64,
    /// Their part of `bytes`. Keys take the rest.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lease_bytes: u64,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl QuotaUsage {
    /// Returns the used share, rounded down.
    #[must_use]
    pub fn percent(&self) -> u64 {
        self.bytes.saturating_mul(100).checked_div(self.quota_bytes).unwrap_or(0)
    }

    /// Returns whether leases are worth naming. Writes resume once a tenth of the quota is free, so revoking them would be enough.
    #[must_use]
    pub fn has_many_leases(&self) -> bool {
        self.lease_bytes > 0 && self.lease_bytes >= self.quota_bytes / 10
    }

    /// Says what takes the room and how to free it, in sentences without the last full stop.
    #[must_use]
    pub fn contents(&self) -> String {
        let [keys_kib, leases_kib] =
            [self.bytes.saturating_sub(self.lease_bytes), self.lease_bytes].map(|bytes| bytes >> 10);
        let delete = "keys (see `kuberaft du`)";
        if !self.has_many_leases() {
            return format!("Keys take {keys_kib} KiB. Delete {delete}");
        }
        let or_keys = if self.bytes.saturating_sub(self.lease_bytes) >= self.quota_bytes / 10 {
            format!(" or delete {delete}")
        } else {
            String::new()
        };
        format!(
            "{} leases take {leases_kib} KiB, and keys {keys_kib} KiB. Revoke leases (see `kuberaft lease list`){or_keys}",
            self.leases
        )
    }
}

/// The fields of `GET /v1/status` that the command line shows beyond those of [`StatusReport`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StatusExtras {
    /// What the store holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<StoreUsage>,
    /// The fuller of the two.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<QuotaUsage>,
    /// Of the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<HealthReport>,
    /// Absent until the member has the cluster's state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollbackReport>,
    /// Keys are refused until authentication is enabled in this cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_auth: bool,
    /// `GET /v1/top` lists the clients that are anonymous or unencrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub notes_exposed_clients: bool,
}

/// Returns the client, which calls `report` instead of logging a warning when an endpoint stops responding.
#[must_use]
pub fn reporting_silence(cluster: &ClusterClient, report: SilenceReporter) -> ClusterClient {
    let silent = SilentEndpoints::reported_to(report).into();
    ClusterClient { link: cluster.link.with(|settings| settings.silent = silent) }
}

/// Returns the fuller of the store's quotas, if a leader has set them.
///
/// # Errors
/// The last one before the deadline.
pub async fn quota_usage(cluster: &mut ClusterClient) -> Result<Option<QuotaUsage>, ClientError> {
    let response = cluster.run(RequestKind::Read, &|_| status_request()).await?;
    parse_json::<StatusExtras>(&response).map(|extras| extras.quota)
}

/// Returns the node's whole status.
///
/// # Errors
/// As [`Client::request`].
pub async fn full_status(client: &mut Client) -> Result<(StatusReport, StatusExtras), ClientError> {
    let response = client.request(status_request()?).await?;
    Ok((parse_json(&response)?, parse_json(&response)?))
}

/// As [`Client::snapshot`]. The node gives its reason within `timeout` if it cannot begin.
///
/// # Errors
/// As [`Client::request`].
pub async fn snapshot_within(
    client: &mut Client,
    consistency: Consistency,
    timeout: Duration,
) -> Result<Response<Incoming>, ClientError> {
    let stale = if consistency == Consistency::Stale { "&consistency=stale" } else { "" };
    let target = format!("/v1/snapshot?timeout={}{stale}", timeout_parameter(Some(timeout)));
    let response = client.send(request(Method::GET, target, Bytes::new())?).await?;
    if response.status() == StatusCode::OK { Ok(response) } else { Err(refused_by(response).await) }
}

/// Raises the cluster to the feature level of its members.
///
/// # Errors
/// [`ClientError::outcome`] says whether it may have been done.
pub async fn finalize_upgrade(cluster: &mut ClusterClient) -> Result<ChangeResult, ClientError> {
    let post = |timeout| {
        let target = format!("/v1/upgrade/finalize?timeout={}", timeout_parameter(Some(timeout)));
        request(Method::POST, target, Bytes::new())
    };
    parse_json(&cluster.run(RequestKind::Write, &post).await?)
}

/// The body of `DELETE /v1/leases`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RevokedLeases {
    /// How many have ended.
    pub revoked: u64,
}

/// Revokes the leases without keys whose time to live is at least `seconds_min`.
///
/// # Errors
/// [`ClientError::outcome`] says whether it may have been done.
pub async fn revoke_empty_leases(
    cluster: &mut ClusterClient,
    seconds_min: u64,
) -> Result<RevokedLeases, ClientError> {
    let delete = |timeout| {
        let target =
            format!("/v1/leases?empty&min_ttl={seconds_min}s&timeout={}", timeout_parameter(Some(timeout)));
        request(Method::DELETE, target, Bytes::new())
    };
    parse_json(&cluster.run(RequestKind::Write, &delete).await?)
}

/// As [`ClusterClient::folders`], for the folders that are `depth` levels down, and the keys above them.
///
/// # Errors
/// The last one before the deadline.
pub async fn deep_folders(
    cluster: &mut ClusterClient,
    prefix: &[u8],
    depth: u8,
    cursor: Option<&str>,
) -> Result<FolderListing, ClientError> {
    let cursor = cursor.map_or_else(String::new, |cursor| format!("cursor={cursor}&"));
    cluster
        .read_json(&format!("/v1/folders?prefix={}&depth={depth}&limit=1000&{cursor}", encode(prefix)))
        .await
}
