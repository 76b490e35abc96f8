//! The cluster's record of elections. `openapi.json` describes its fields.
#![allow(missing_docs)]

use std::collections::BTreeMap;

use bytes::Bytes;
use hyper::Method;
use serde::{Deserialize, Serialize};

use super::cluster::{ClusterClient, RequestKind};
use super::connection::{ClientError, parse_json, request};
use crate::types::{ClusterId, Term};

/// The body of `GET /v1/elections`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ElectionsReport {
    pub cluster_id: Option<ClusterId>,
    /// The latest ones, oldest first.
    pub elections: Vec<ElectionEntry>,
    /// Of all elections, by cause.
    pub totals: BTreeMap<String, u64>,
    /// The member knows no leader, or its record may still lack an election.
    pub pending: bool,
}

/// An election that was won.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ElectionEntry {
    pub term: Term,
    pub time_ms: u64,
    pub from: Option<String>,
    pub to: String,
    /// A label and not an enum, so that the causes of later versions pass through this one.
    pub cause: String,
    pub leaderless_ms: Option<u64>,
}

/// Returns the record of the first member that responds.
///
/// # Errors
/// The last one before the deadline.
pub async fn elections(cluster: &mut ClusterClient) -> Result<ElectionsReport, ClientError> {
    let get = |_| request(Method::GET, "/v1/elections".to_owned(), Bytes::new());
    parse_json(&cluster.run(RequestKind::Read, &get).await?)
}
