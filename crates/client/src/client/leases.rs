//! Leases, from the client's side.

use bytes::Bytes;
use hyper::Method;

use super::cluster::{ClusterClient, RequestKind};
use super::connection::{
    ClientError, PutResult, named, parse_json, parse_put, request, target, timeout_parameter, with_condition,
};
use super::wire::{DeletedReport, LEASES_PREFIX, LeaseEntry, LeaseListing, LeasesReport};
use crate::link::Link;
use crate::link::feed::ContactSender;
use crate::types::{Condition, IdempotencyKey, LeaseId};

impl ClusterClient {
    /// Grants a lease. If the outcome is unknown, a lease may exist that nobody renews; it ends by itself.
    ///
    /// # Errors
    /// As [`ClusterClient::put`].
    pub async fn grant_lease(&mut self, ttl_seconds: u64) -> Result<LeaseEntry, ClientError> {
        Ok(self.link.grant(RequestKind::Write, ttl_seconds).await?.entry)
    }

    /// Sets a key that is deleted when the lease ends, as [`ClusterClient::put_once`] sets one.
    ///
    /// # Errors
    /// As [`ClusterClient::put_once`]; the problem `lease_not_found`.
    pub async fn put_leased_once(
        &mut self,
        key: &[u8],
        value: Bytes,
        condition: Condition,
        lease: LeaseId,
        name: &IdempotencyKey,
    ) -> Result<PutResult, ClientError> {
        self.put_with(("lease", &lease.to_string()), key, value, condition, name).await
    }

    /// Sets a key that is deleted after `ttl_seconds` unless it is set again, as [`ClusterClient::put_once`] sets one.
    ///
    /// # Errors
    /// As [`ClusterClient::put_once`].
    pub async fn put_expiring_once(
        &mut self,
        key: &[u8],
        value: Bytes,
        condition: Condition,
        ttl_seconds: u64,
        name: &IdempotencyKey,
    ) -> Result<PutResult, ClientError> {
        self.put_with(("ttl", &format!("{ttl_seconds}s")), key, value, condition, name).await
    }

    async fn put_with(
        &mut self,
        parameter: (&str, &str),
        key: &[u8],
        value: Bytes,
        condition: Condition,
        name: &IdempotencyKey,
    ) -> Result<PutResult, ClientError> {
        let put = |timeout| {
            let target = target(key, &[parameter, ("timeout", &timeout_parameter(Some(timeout)))]);
            named(with_condition(request(Method::PUT, target, value.clone())?, condition), name)
        };
        parse_put(self.run(RequestKind::Idempotent, &put).await)
    }

    /// Renews a lease: its time begins again.
    ///
    /// # Errors
    /// The problem `lease_not_found` if it has ended; otherwise the last error before the deadline.
    pub async fn renew_lease(&mut self, lease: LeaseId) -> Result<LeaseEntry, ClientError> {
        // To renew twice does no harm.
        Ok(self.link.renew(RequestKind::Read, lease).await?.entry)
    }

    /// Ends a lease and deletes its keys.
    ///
    /// # Errors
    /// As [`ClusterClient::put`]; the problem `lease_not_found`.
    pub async fn revoke_lease(&mut self, lease: LeaseId) -> Result<DeletedReport, ClientError> {
        let path = format!("{LEASES_PREFIX}{lease}");
        self.link.ask(RequestKind::Write, Method::DELETE, &path).await
    }

    /// All leases, by id.
    ///
    /// # Errors
    /// The last one before the deadline.
    pub async fn leases(&mut self) -> Result<LeasesReport, ClientError> {
        self.link.ask(RequestKind::Read, Method::GET, "/v1/leases").await
    }

    /// As [`ClusterClient::leases`], with the users that the caller may see.
    ///
    /// # Errors
    /// The last one before the deadline.
    pub async fn leases_with_users(&mut self) -> Result<LeaseListing, ClientError> {
        self.link.ask(RequestKind::Read, Method::GET, "/v1/leases").await
    }

    /// Renews a lease three times in its time to live, until it ends.
    ///
    /// Returns why it ended: the problem `lease_not_found`, or the last error if no renewal has succeeded just
    /// before its time is up.
    pub async fn keep_lease(&mut self, lease: LeaseEntry) -> ClientError {
        let mut held = self.link.adopt(lease);
        loop {
            match self.link.keep(held, held.valid_until, &ContactSender::default()).await {
                Ok(renewed) => held = renewed,
                Err(error) => return error,
            }
        }
    }
}

impl Link {
    /// Makes a request that has no body and no parameters.
    pub(crate) async fn ask<T: serde::de::DeserializeOwned>(
        &self,
        kind: RequestKind,
        method: Method,
        path: &str,
    ) -> Result<T, ClientError> {
        let request = |timeout| {
            request(
                method.clone(),
                format!("{path}?timeout={}", timeout_parameter(Some(timeout))),
                Bytes::new(),
            )
        };
        parse_json(&self.run(kind, &request).await?)
    }
}
