//! The reports behind `top`, `du` and `history --prefix`. `openapi.json` describes their fields.
#![allow(missing_docs)]

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::cluster::ClusterClient;
use super::connection::{ClientError, encode};
use super::wire::Text;
use crate::types::Revision;

/// The last minute of one member, or of several.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TopReport {
    pub members: Vec<MemberLatency>,
    pub clients: TopTable<TopClient>,
    pub prefixes: TopTable<TopKeys>,
    pub keys: TopTable<TopKeys>,
    /// The slowest first.
    pub slow: Vec<SlowRequest>,
    /// One for each row of `clients` whose work has a known cause.
    #[serde(default)]
    pub causes: Vec<TopCause>,
    /// The most memory first.
    #[serde(default)]
    pub holdings: Vec<TopHolding>,
    /// Only the members of a Helm release note them, and for longer than a minute.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exposed: Vec<ExposedClient>,
}

/// A client that would be locked out if authentication, or TLS, were required.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExposedClient {
    pub exposure: Exposure,
    pub address: std::net::IpAddr,
    /// Seconds since it last connected; `None` while it is connected.
    pub gone_for_s: Option<u64>,
}

/// What an [`ExposedClient`] lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Exposure {
    Anonymous,
    Unencrypted,
}

/// The rows that lead in at least one of their counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopTable<N> {
    /// Exact, and including what has no row.
    pub total: TopCounts,
    /// Some names have no row.
    pub partial: bool,
    pub rows: Vec<TopRow<N>>,
}

impl<N> Default for TopTable<N> {
    fn default() -> Self {
        Self { total: TopCounts::default(), partial: false, rows: Vec::new() }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopRow<N> {
    #[serde(flatten)]
    pub name: N,
    #[serde(flatten)]
    pub counts: TopCounts,
    /// The counts are lower bounds.
    pub estimated: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopCounts {
    /// CPU time.
    pub work_us: u64,
    pub requests: u64,
    pub bytes: u64,
    pub scanned_rows: u64,
    pub errors: u64,
    pub watch_events: u64,
    /// Those that are open now.
    pub watchers: u64,
}

impl TopCounts {
    pub const MEASURES: usize = 7;

    /// Returns the counts in the order of the fields.
    #[must_use]
    #[inline]
    pub fn to_array(self) -> [u64; Self::MEASURES] {
        [
            self.work_us,
            self.requests,
            self.bytes,
            self.scanned_rows,
            self.errors,
            self.watch_events,
            self.watchers,
        ]
    }
}

impl std::ops::AddAssign for TopCounts {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        // No report of another member can make this panic.
        self.work_us = self.work_us.wrapping_add(other.work_us);
        self.requests = self.requests.wrapping_add(other.requests);
        self.bytes = self.bytes.wrapping_add(other.bytes);
        self.scanned_rows = self.scanned_rows.wrapping_add(other.scanned_rows);
        self.errors = self.errors.wrapping_add(other.errors);
        self.watch_events = self.watch_events.wrapping_add(other.watch_events);
        self.watchers = self.watchers.wrapping_add(other.watchers);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TopClient {
    pub user: Option<String>,
    pub address: Option<IpAddr>,
    pub user_agent: Option<String>,
}

/// The method that causes most of a client's work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopCause {
    #[serde(flatten)]
    pub client: TopClient,
    /// Empty for connections that have sent no request.
    pub request: String,
    /// Absent if the method has no keys, or if no prefix stands out.
    pub prefix: Option<String>,
    pub work_us: u64,
}

/// What a client holds now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopHolding {
    #[serde(flatten)]
    pub client: TopClient,
    pub connections: u64,
    /// Watch and event streams, waiting locks, and downloads of backups.
    pub streams: u64,
    pub memory_bytes: u64,
}

/// Escaped and shortened for display.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TopKeys {
    Key(String),
    Prefix(String),
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberLatency {
    pub name: String,
    /// Why it is missing from all tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent: Option<String>,
    pub leader: bool,
    pub reads: Percentiles,
    /// With transactions.
    pub writes: Percentiles,
    pub failed: u64,
    pub apply_lag: u64,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Percentiles {
    pub count: u64,
    pub p50_us: Option<u64>,
    pub p99_us: Option<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowRequest {
    pub time_ms: u64,
    pub member: String,
    pub request: String,
    pub status: String,
    pub took_ms: u64,
    /// Where it spent the most time.
    pub stage: String,
    pub stage_ms: u64,
    pub user: Option<String>,
    pub address: Option<SocketAddr>,
    pub user_agent: Option<String>,
    pub keys: Option<String>,
    pub request_bytes: u64,
    pub response_bytes: u64,
    pub scanned_rows: u64,
}

/// What takes the most room below a prefix, in current values or in earlier ones.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SizeReport {
    pub count: u64,
    pub bytes: u64,
    pub largest: Vec<SizeRow>,
    /// Only for the history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub prefixes: Vec<SizeRow>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SizeRow {
    pub name: Text,
    pub count: u64,
    pub bytes: u64,
    pub is_prefix: bool,
}

/// One page of the changes below a prefix, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ChangePage {
    pub revision: Revision,
    pub compact_revision: Revision,
    pub changes: Vec<KeyChange>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyChange {
    pub revision: Revision,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    pub key: Text,
    pub deleted: bool,
    pub value_bytes: usize,
}

/// Where a listing of changes begins.
#[derive(Clone, Debug)]
pub enum ChangesFrom {
    Oldest,
    /// So many before the end.
    Last(u64),
    Cursor(String),
}

/// Returns the last minute of all members, with the first `limit` rows by each count.
///
/// # Errors
/// The last one before the deadline.
pub async fn top(cluster: &mut ClusterClient, limit: u64) -> Result<TopReport, ClientError> {
    cluster.read_json(&format!("/v1/top?limit={limit}&")).await
}

/// Returns the `limit` keys below `prefix` whose values, or whose `history`, take the most room.
///
/// # Errors
/// The last one before the deadline.
pub async fn sizes(
    cluster: &mut ClusterClient,
    prefix: &[u8],
    limit: u64,
    history: bool,
) -> Result<SizeReport, ClientError> {
    cluster.read_json(&format!("/v1/sizes?prefix={}&limit={limit}&history={history}&", encode(prefix))).await
}

/// Returns a page of the changes below `prefix`, or of those that `deleted` a key.
///
/// # Errors
/// The last one before the deadline.
pub async fn changes(
    cluster: &mut ClusterClient,
    prefix: &[u8],
    deleted: bool,
    from: &ChangesFrom,
) -> Result<ChangePage, ClientError> {
    let from = match from {
        ChangesFrom::Oldest => String::new(),
        ChangesFrom::Last(count) => format!("last={count}&"),
        ChangesFrom::Cursor(cursor) => format!("cursor={cursor}&"),
    };
    cluster.read_json(&format!("/v1/changes?prefix={}&deleted={deleted}&{from}", encode(prefix))).await
}
