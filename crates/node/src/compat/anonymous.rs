//! The service for a program that embeds it. These calls have no credentials, so they are refused once authentication is
//! enabled.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::ServiceError;
use super::error::released;
use crate::kv::{Command, Keys, Lease, RangeRequest, RangeResult, Row, Txn, TxnResult};
use crate::service::{Permit, Service, Watch, WatchStream};
use crate::types::{Consistency, LeaseId, Revision};

impl Service {
    /// Has a command replicated and applied, and returns what it did. A transaction that only reads is not replicated.
    ///
    /// # Errors
    /// It is malformed or too large, or it was not applied, or that is not known.
    pub async fn write(&self, command: Command, deadline: Instant) -> Result<TxnResult, ServiceError> {
        self.parts_now().keys.write(&Permit::default(), command, deadline).await.map_err(released)
    }

    /// As [`Service::write`], for a command that is encoded and within the limits.
    ///
    /// # Errors
    /// It was not applied, or that is not known.
    pub async fn propose(&self, command: Bytes, deadline: Instant) -> Result<TxnResult, ServiceError> {
        self.parts_now().proposals.propose(&Permit::default(), command, deadline).await.map_err(released)
    }

    /// What a transaction reads that changes nothing. It needs no entry of the log.
    ///
    /// # Errors
    /// The transaction is refused, or no leader has confirmed the read.
    pub async fn read_txn(
        &self,
        txn: &Txn,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<TxnResult, ServiceError> {
        self.parts_now().keys.read_txn(&Permit::default(), txn, consistency, deadline).await.map_err(released)
    }

    /// What a key holds at a revision, or now, and the revision of the store.
    ///
    /// # Errors
    /// The key is too long, the revision is compacted or in the future, or no leader has confirmed the read.
    pub async fn read(
        &self,
        key: &[u8],
        at: Option<Revision>,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<(Option<Row>, Revision), ServiceError> {
        self.parts_now()
            .keys
            .read(&Permit::default(), Bytes::copy_from_slice(key), at, consistency, deadline)
            .await
            .map_err(released)
    }

    /// The keys of a range, and the revision of the store.
    ///
    /// # Errors
    /// The revision is compacted or in the future, or no leader has confirmed the read.
    pub async fn range(
        &self,
        request: &RangeRequest,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<(RangeResult, Revision), ServiceError> {
        self.parts_now()
            .keys
            .range(&Permit::default(), request, consistency, deadline)
            .await
            .map_err(released)
    }

    /// Grants a lease for `ttl_seconds`, and returns its id: the `wanted` one, or one that nobody can guess.
    ///
    /// # Errors
    /// The time is out of range, or the lease was not granted, or that is not known.
    pub async fn grant_lease(
        &self,
        wanted: Option<LeaseId>,
        ttl_seconds: u64,
        deadline: Instant,
    ) -> Result<LeaseId, ServiceError> {
        self.parts_now()
            .leasing
            .grant(&Permit::default(), wanted, ttl_seconds, deadline)
            .await
            .map_err(released)
    }

    /// Renews a lease: its time begins again. Returns how many seconds it lives.
    ///
    /// # Errors
    /// The lease has ended, or it was not renewed, or that is not known.
    pub async fn renew_lease(&self, lease: LeaseId, deadline: Instant) -> Result<u64, ServiceError> {
        self.parts_now().leasing.renew(&Permit::default(), lease, deadline).await.map_err(released)
    }

    /// Ends a lease. Returns the revision of the store after that, and how many keys were deleted.
    ///
    /// # Errors
    /// As [`Service::renew_lease`].
    pub async fn revoke_lease(
        &self,
        lease: LeaseId,
        deadline: Instant,
    ) -> Result<(Revision, u64), ServiceError> {
        self.parts_now().leasing.revoke(&Permit::default(), lease, None, deadline).await.map_err(released)
    }

    /// A lease, and how long it still lives; `None` if there is none with this id.
    ///
    /// # Errors
    /// No leader has confirmed the read.
    pub async fn lease(
        &self,
        lease: LeaseId,
        deadline: Instant,
    ) -> Result<Option<(Lease, Duration)>, ServiceError> {
        self.parts_now().leasing.get(&Permit::default(), lease, true, deadline).await.map_err(released)
    }

    /// All leases, by id.
    ///
    /// # Errors
    /// No leader has confirmed the read.
    pub async fn leases(&self, deadline: Instant) -> Result<Vec<Lease>, ServiceError> {
        let leases = self.parts_now().leasing.list(&Permit::default(), deadline).await.map_err(released)?;
        Ok(leases.iter().cloned().collect())
    }

    /// A stream without watchers yet.
    ///
    /// # Errors
    /// There are too many, or no replica runs yet.
    pub fn watch_stream(&self) -> Result<WatchStream, ServiceError> {
        self.parts_now().watches.stream(Permit::default()).map_err(released)
    }

    /// Watches keys, from behind the revision `after` on or, without it, from now on.
    ///
    /// # Errors
    /// As [`Service::watch_stream`] and [`WatchStream::watch`].
    pub fn watch(&self, keys: Keys, after: Option<Revision>) -> Result<Watch, ServiceError> {
        Watch::new(self.watch_stream()?, keys, after).map_err(released)
    }
}
