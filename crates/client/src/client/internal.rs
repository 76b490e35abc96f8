//! For the other crates of the workspace. Not part of the API.

use bytes::Bytes;
use hyper::Method;
use serde::{Deserialize, Serialize};

use super::cluster::{ClusterClient, RequestKind};
use super::connection::{Client, ClientError, parse_json, request, status_request, timeout_parameter};
use super::wire::{ChangeResult, StatusReport, StoreUsage};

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

/// The fields of `GET /v1/status` that the released [`StatusReport`] cannot take. Older members send none of them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StatusExtras {
    /// What the store holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<StoreUsage>,
    /// Absent until the member has the cluster's state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollbackReport>,
    /// Keys are refused until authentication is enabled in this cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_auth: bool,
}

/// Returns the node's whole status.
///
/// # Errors
/// As [`Client::request`].
pub async fn full_status(client: &mut Client) -> Result<(StatusReport, StatusExtras), ClientError> {
    let response = client.request(status_request()?).await?;
    Ok((parse_json(&response)?, parse_json(&response)?))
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
