//! A client of the whole cluster: finds a node that answers, repeats what may be repeated, never more.
//!
//! - Reads are repeated, at the next endpoint, until the deadline.
//! - A write is sent again only when it is certain that it was not applied: no connection, the request did
//!   not leave, or the server said so (503 or 504 with `not_applied`, 429). Anything else is returned as it is.
//! - A write with an idempotency key is repeated as a read is: it takes effect once.
//! - Every write goes only to a node that has just responded, so that one that hangs does not take it.

use std::time::Duration;

use bytes::Bytes;

use super::Credentials;
use super::connection::{
    Answered, ClientError, GetResult, PutResult, delete_request, get_request, named, parse_delete, parse_get,
    parse_put, parse_status, put_request, status_request,
};
use super::wire::{Consistency, StatusReport};
pub(super) use crate::link::policy::RequestKind;
use crate::link::{BuildRequest, Link};
use crate::tls::Connector;
use crate::types::{Condition, IdempotencyKey, Revision};

/// A client of several nodes; uses one of them until it fails. It has the whole HTTP API, including administration, and makes
/// one call at a time. An application is better served by [`Store`](crate::Store).
#[derive(Debug)]
pub struct ClusterClient {
    pub(crate) link: Link,
}

impl ClusterClient {
    /// A client of these endpoints (`host:port` or `http://host:port`; `https://host:port` needs [`ClusterClient::with_tls`]), tried in this order. Each request ends after `timeout` at the latest. Connects when needed.
    ///
    /// # Errors
    /// [`ClientError::Endpoint`] for an empty list or a malformed endpoint.
    pub fn new<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Ok(Self { link: Link::new(endpoints, timeout)? })
    }

    /// By what nodes at `https://` are verified.
    #[must_use]
    pub fn with_tls(self, tls: Connector) -> Self {
        Self { link: self.link.with(|settings| settings.tls = Some(tls)) }
    }

    /// Authenticates with this token, at the endpoints that were given.
    #[must_use]
    #[allow(clippy::needless_pass_by_value, reason = "the signature is public")]
    pub fn with_token(self, token: String) -> Self {
        Self { link: self.link.with(|settings| settings.credentials = Credentials::token(&token).ok()) }
    }

    /// Authenticates with a password, a token or a token file, at the endpoints that were given.
    #[must_use]
    pub fn with_credentials(self, credentials: Credentials) -> Self {
        Self { link: self.link.with(|settings| settings.credentials = Some(credentials)) }
    }

    /// Another client of the same cluster, which makes a connection of its own.
    #[must_use]
    pub fn another(&self) -> Self {
        Self { link: self.link.fork() }
    }

    /// The endpoint in use, `host:port`.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        self.link.endpoint()
    }

    /// Whether the connection to that endpoint is kept open for the next request.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.link.has_idle_connection()
    }

    /// Reads a key; `None` if it is not there.
    ///
    /// # Errors
    /// The last one before the deadline.
    pub async fn get(
        &mut self,
        key: &[u8],
        consistency: Consistency,
    ) -> Result<Option<GetResult>, ClientError> {
        parse_get(self.run(RequestKind::Read, &|timeout| get_request(key, consistency, Some(timeout))).await)
    }

    /// Sets a key.
    ///
    /// # Errors
    /// [`ClientError::outcome`] says whether the write may have been applied.
    pub async fn put(
        &mut self,
        key: &[u8],
        value: Bytes,
        condition: Condition,
    ) -> Result<PutResult, ClientError> {
        let request = |timeout| put_request(key, value.clone(), condition, Some(timeout));
        parse_put(self.run(RequestKind::Write, &request).await)
    }

    /// Sets a key, once: repeats the request until the deadline also where it may have been applied.
    ///
    /// # Errors
    /// As [`ClusterClient::put`]; [`ClientError::IdempotencyKey`], and the problem `idempotency_conflict` if the idempotency
    /// key was used for another request.
    pub async fn put_once(
        &mut self,
        key: &[u8],
        value: Bytes,
        condition: Condition,
        name: &IdempotencyKey,
    ) -> Result<PutResult, ClientError> {
        let request = |timeout| named(put_request(key, value.clone(), condition, Some(timeout))?, name);
        parse_put(self.run(RequestKind::Idempotent, &request).await)
    }

    /// Deletes a key and returns the store's revision after it.
    ///
    /// # Errors
    /// [`ClientError::outcome`] says whether the write may have been applied; a missing key is the
    /// problem `key_not_found`.
    pub async fn delete(&mut self, key: &[u8], condition: Condition) -> Result<Revision, ClientError> {
        parse_delete(
            self.run(RequestKind::Write, &|timeout| delete_request(key, condition, Some(timeout))).await,
        )
    }

    /// Deletes a key, once, as [`ClusterClient::put_once`] sets one.
    ///
    /// # Errors
    /// As [`ClusterClient::delete`] and [`ClusterClient::put_once`].
    pub async fn delete_once(
        &mut self,
        key: &[u8],
        condition: Condition,
        name: &IdempotencyKey,
    ) -> Result<Revision, ClientError> {
        let request = |timeout| named(delete_request(key, condition, Some(timeout))?, name);
        parse_delete(self.run(RequestKind::Idempotent, &request).await)
    }

    /// What the first node that answers knows of itself and its cluster.
    ///
    /// # Errors
    /// The last one before the deadline.
    pub async fn status(&mut self) -> Result<StatusReport, ClientError> {
        parse_status(self.run(RequestKind::Read, &|_| status_request()).await)
    }

    pub(super) async fn run(&self, kind: RequestKind, build: BuildRequest<'_>) -> Answered {
        self.link.run(kind, build).await
    }
}
