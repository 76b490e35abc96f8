//! Reading and writing keys.

use bytes::Bytes;
use tokio::time::{Instant, timeout_at};

use super::health::LOADING;
use super::leases::check_ttl;
use super::time::left;
use super::{ErrorCode, Service, ServiceError};
use crate::driver::{Refusal, StoreGuard, WriteOutcome};
use crate::kv::{
    Action, Command, Keys, RangeRequest, RangeResult, Row, ShapeError, Txn, TxnLimits, TxnResult,
};
use crate::types::{Consistency, Revision};

/// Operations that a transaction may have, as in etcd.
pub const TXN_OPS_MAX: usize = 128;

impl Service {
    /// Has a command replicated and applied, and returns what it did. A transaction that only reads is not replicated.
    ///
    /// # Errors
    /// It is malformed or too large, or it was not applied, or that is not known.
    pub async fn write(&self, command: Command, deadline: Instant) -> Result<TxnResult, ServiceError> {
        let txn = match &command.action {
            Action::Txn(txn) => txn,
            Action::TxnWithLease { ttl_seconds, txn } => {
                check_ttl(*ttl_seconds)?;
                txn
            }
            _ => return self.propose(command.encode(), deadline).await,
        };
        if txn.is_read_only() {
            return self.read_txn(txn, Consistency::Linearizable, deadline).await;
        }
        self.check_txn(txn)?;
        let encoded = command.encode();
        // What it was made of takes as much memory, and is not needed while the entry is replicated.
        drop(command);
        self.propose(encoded, deadline).await
    }

    fn check_txn(&self, txn: &Txn) -> Result<(), ServiceError> {
        let (key_bytes, value_bytes) = (self.settings.key_bytes_max, self.settings.value_bytes_max);
        let limits = TxnLimits { ops: TXN_OPS_MAX, key_bytes, value_bytes };
        txn.check(&limits).map_err(|error| match error {
            ShapeError::LongKey => ServiceError::too_large("key", key_bytes),
            ShapeError::LongValue => ServiceError::too_large("value", value_bytes),
            ShapeError::EmptyKey => ServiceError::new(ErrorCode::EmptyKey, error.to_string()),
            ShapeError::DuplicateKey => ServiceError::new(ErrorCode::DuplicateKey, error.to_string()),
            ShapeError::TooManyOps => ServiceError::new(
                ErrorCode::TooManyOps,
                format!(
                    "{error}: the limit is {TXN_OPS_MAX} compares, and as many operations in each branch"
                ),
            ),
            ShapeError::TooDeep => ServiceError::new(ErrorCode::Invalid, error.to_string()),
        })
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
        self.check_txn(txn)?;
        let view = self.fresh(consistency, deadline).await?.view();
        view.check_not_skipped(txn)?;
        if view.is_brief_txn(txn) {
            return Ok(view.read(txn)?);
        }
        let txn = txn.clone();
        Ok(self.read_long(deadline, move |is_cancelled| view.read_unless(&txn, is_cancelled)).await??)
    }

    /// Runs a read that scans many rows off the I/O threads. `read` may poll its argument, and return `None` once that is
    /// true: the deadline has passed, or the client is gone.
    ///
    /// # Errors
    /// It did not finish before `deadline`.
    pub async fn read_long<T: Send + 'static>(
        &self,
        deadline: Instant,
        read: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
    ) -> Result<T, ServiceError> {
        // The box keeps the future of each brief read small.
        Box::pin(self.long_reads.run(deadline, read)).await
    }

    /// As [`Service::write`], for a command that is encoded and within the limits.
    ///
    /// # Errors
    /// It was not applied, or that is not known.
    pub async fn propose(&self, command: Bytes, deadline: Instant) -> Result<TxnResult, ServiceError> {
        Ok(self.replica()?.propose(command, left(deadline)?).await??)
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
        self.check_key(key)?;
        // The guard makes apply wait, so nothing happens under it but sharing the row.
        let store = self.fresh(consistency, deadline).await?;
        let found = match at {
            Some(at) => store.check_available(at).and_then(|()| store.get_at(key, at))?,
            None => store.get(key),
        };
        Ok((found.cloned(), store.revision()))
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
        let view = {
            let store = self.fresh(consistency, deadline).await?;
            if matches!(request.keys, Keys::One(_)) && request.at == Revision(0) {
                return Ok((store.range(request)?, store.revision()));
            }
            // Apply does not wait for the reader of a view, but it must copy what it changes meanwhile.
            store.view()
        };
        view.check_available(request.at)?;
        let revision = view.revision();
        if view.is_brief_range(request) {
            return Ok((view.range(request)?, revision));
        }
        let request = request.clone();
        Ok((self.read_long(deadline, move |_| Some(view.range(&request))).await??, revision))
    }

    /// Waits until this node holds all that was acknowledged before.
    ///
    /// # Errors
    /// No leader has confirmed it.
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), ServiceError> {
        self.fresh(Consistency::Linearizable, deadline).await.map(drop)
    }

    /// The state, once it is as fresh as `consistency` asks.
    pub(super) async fn fresh(
        &self,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<StoreGuard<'_>, ServiceError> {
        if consistency == Consistency::Linearizable {
            self.replica()?.read_barrier(left(deadline)?).await.map_err(read_refused)?;
        }
        self.store(deadline).await
    }

    /// The state of this node, which may be stale. Waits while a snapshot loads. Apply waits for the guard.
    ///
    /// # Errors
    /// No replica runs yet, or the snapshot is not loaded by `deadline`.
    pub async fn store(&self, deadline: Instant) -> Result<StoreGuard<'_>, ServiceError> {
        let replica = self.replica()?;
        loop {
            if let Some(store) = replica.store() {
                return Ok(store);
            }
            // This is rare. The box keeps the future of each read small.
            let loaded = Box::pin(timeout_at(deadline, replica.loaded())).await;
            loaded.map_err(|_| ServiceError::new(ErrorCode::Timeout, LOADING))?;
        }
    }

    /// Refuses a key that is empty or too long.
    ///
    /// # Errors
    /// Which of them.
    pub fn check_key(&self, key: &[u8]) -> Result<(), ServiceError> {
        if key.is_empty() {
            return Err(ServiceError::new(ErrorCode::EmptyKey, "the key is empty"));
        }
        if key.len() > self.settings.key_bytes_max {
            return Err(ServiceError::too_large("key", self.settings.key_bytes_max));
        }
        Ok(())
    }
}

/// A read never applies anything.
pub(super) fn read_refused(refusal: Refusal) -> ServiceError {
    Refusal { outcome: WriteOutcome::NotApplied, ..refusal }.into()
}
