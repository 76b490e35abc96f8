//! Reads that describe the store: a key's metadata and history, folders, a lease's remaining time, and usage.

use std::time::SystemTime;

use bytes::Bytes;
use hyper::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::admin::{json, json_request};
use super::cluster::{ClusterClient, RequestKind};
use super::connection::{Client, ClientError, encode, parse_json, request, timeout_parameter};
use super::wire::{
    FolderListing, GetRequest, HistoryPage, KeyEntry, LEASES_PREFIX, LeaseTime, OpReport, OpRequest,
    StatusReport, StoreUsage, Text, TxnReport, TxnRequest,
};
use crate::types::{LeaseId, Revision};

impl ClusterClient {
    /// Reads a key with all its metadata, including its lease. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// The last one before the deadline.
    pub async fn entry(&mut self, key: &[u8]) -> Result<Option<KeyEntry>, ClientError> {
        let get = GetRequest { key: Some(Text::new(key)), ..GetRequest::default() };
        let body = json(&TxnRequest { then: vec![OpRequest::Get(get)], ..TxnRequest::default() });
        let post = |timeout| {
            let target = format!("/v1/txn?timeout={}", timeout_parameter(Some(timeout)));
            json_request(Method::POST, target, body.clone())
        };
        let report: TxnReport = parse_json(&self.run(RequestKind::Read, &post).await?)?;
        match report.results.into_iter().next() {
            Some(OpReport::Get { mut keys, .. }) => Ok(keys.pop()),
            _ => {
                Err(ClientError::Unexpected { status: 200, what: "the result of the read is missing".into() })
            }
        }
    }

    /// Returns a page of the changes of a key after the revision `since`, or else from the oldest that is retained.
    ///
    /// # Errors
    /// The last one before the deadline; the problem `compacted` if changes after `since` are gone.
    pub async fn history(&mut self, key: &[u8], since: Option<Revision>) -> Result<HistoryPage, ClientError> {
        let since = since.map_or_else(String::new, |revision| format!("since={revision}&"));
        self.read_json(&format!("/v1/history?key={}&{since}", encode(key))).await
    }

    /// Returns the revision that the store had at `time`, by the clock of its leader.
    ///
    /// # Errors
    /// The last one before the deadline; the problem `compacted` if the history begins later, or status 404 from a version
    /// that records no times.
    pub async fn revision_at(&mut self, time: SystemTime) -> Result<Revision, ClientError> {
        #[derive(Deserialize)]
        struct RevisionField {
            revision: Revision,
        }
        let time = jiff::Timestamp::try_from(time).unwrap_or(jiff::Timestamp::MAX);
        Ok(self.read_json::<RevisionField>(&format!("/v1/revision?time={time}&")).await?.revision)
    }

    /// Returns a page of the folders and keys directly below `prefix`. Each page is read at the latest revision.
    ///
    /// # Errors
    /// The last one before the deadline.
    pub async fn folders(
        &mut self,
        prefix: &[u8],
        cursor: Option<&str>,
    ) -> Result<FolderListing, ClientError> {
        let cursor = cursor.map_or_else(String::new, |cursor| format!("cursor={cursor}&"));
        self.read_json(&format!("/v1/folders?prefix={}&limit=1000&{cursor}", encode(prefix))).await
    }

    /// Returns the remaining time of a lease, without renewing it.
    ///
    /// # Errors
    /// The problem `lease_not_found` if it has expired; otherwise the last error before the deadline.
    pub async fn lease_time(&mut self, lease: LeaseId) -> Result<LeaseTime, ClientError> {
        self.read_json(&format!("{LEASES_PREFIX}{lease}?")).await
    }

    /// `target` must be ready for one more parameter.
    pub(super) async fn read_json<T: DeserializeOwned>(&mut self, target: &str) -> Result<T, ClientError> {
        let get = |timeout| {
            request(
                Method::GET,
                format!("{target}timeout={}", timeout_parameter(Some(timeout))),
                Bytes::new(),
            )
        };
        parse_json(&self.run(RequestKind::Read, &get).await?)
    }
}

impl Client {
    /// Returns the node's status, and how much its store holds.
    ///
    /// # Errors
    /// As [`Client::request`].
    pub async fn status_and_usage(&mut self) -> Result<(StatusReport, Option<StoreUsage>), ClientError> {
        super::internal::full_status(self).await.map(|(status, extras)| (status, extras.usage))
    }
}
