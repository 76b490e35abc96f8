//! For the other crates of the workspace. Not part of the API.

use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::{Method, Response, StatusCode};
use kuberaft_types::internal::HealthReport;
use serde::{Deserialize, Serialize};

use super::cluster::{ClusterClient, RequestKind};
use super::connection::{
    Client, ClientError, parse_json, refused_by, request, status_request, timeout_parameter,
};
pub use super::diagnosis::{
    ChangePage, ChangesFrom, KeyChange, MemberLatency, Percentiles, SizeReport, SizeRow, SlowRequest,
    TopClient, TopCounts, TopKeys, TopReport, TopRow, TopTable, changes, sizes, top,
};
pub use super::silence::SilenceReporter;
use super::wire::{ChangeResult, Consistency, StatusReport, StoreUsage};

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
}

/// How full one of the store's quotas is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaUsage {
    /// For people.
    pub name: String,
    /// The flag that sets it.
    pub flag: String,
    /// What counts against it.
    pub bytes: u64,
    /// The limit.
    pub quota_bytes: u64,
}

impl QuotaUsage {
    /// Returns the used share, rounded down.
    #[must_use]
    pub fn percent(&self) -> u64 {
        self.bytes.saturating_mul(100).checked_div(self.quota_bytes).unwrap_or(0)
    }
}

/// The fields of `GET /v1/status` that the released [`StatusReport`] cannot take. Older members send none of them.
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
}

/// Returns the client, which calls `report` instead of logging a warning when an endpoint stops responding.
#[must_use]
pub fn reporting_silence(cluster: ClusterClient, report: SilenceReporter) -> ClusterClient {
    cluster.reporting_silence(report)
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
    // Older members refuse the parameter.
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
    parse_json(&cluster.run(RequestKind::Write, post).await?)
}
