//! The read barrier, and the view of the store.

use kuberaft_core::supervisor::LOADING;
use kuberaft_runtime::driver::{Handle, Refusal, StoreGuard, WriteOutcome};
use kuberaft_types::Consistency;
use tokio::time::{Instant, timeout_at};

use super::LocalReplica;
use crate::service::time::left;
use crate::service::{ErrorCode, RequestError};

/// After this time etcd repeats its request for a read index.
const SLOW_READ_INDEX: std::time::Duration = std::time::Duration::from_millis(500);

impl LocalReplica {
    /// Waits until this node holds all that was acknowledged before.
    ///
    /// # Errors
    /// No leader has confirmed it.
    pub(crate) async fn read_barrier(&self, deadline: Instant) -> Result<(), RequestError> {
        self.fresh(Consistency::Linearizable, deadline).await.map(drop)
    }

    /// The state, once it is as fresh as `consistency` asks.
    pub(in crate::service) async fn fresh(
        &self,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<StoreGuard<'_>, RequestError> {
        if consistency == Consistency::Linearizable {
            self.oversight.check_fit()?;
            let allowed = left(deadline)?;
            let confirmed = self.handle()?.read_barrier(allowed).await;
            if confirmed.is_err() {
                self.metrics.read_indexes_failed_total.inc();
            }
            if allowed.saturating_sub(left(deadline).unwrap_or_default()) > SLOW_READ_INDEX {
                self.metrics.slow_read_indexes_total.inc();
            }
            confirmed.map_err(read_refused)?;
        } else {
            self.await_state(deadline).await?;
        }
        self.loaded_store(deadline).await
    }

    /// The state of this node, which may be stale. Waits while a snapshot loads. Apply waits for the guard.
    ///
    /// # Errors
    /// No replica runs yet, or the snapshot is not loaded by `deadline`.
    pub(crate) async fn loaded_store(&self, deadline: Instant) -> Result<StoreGuard<'_>, RequestError> {
        loaded_store(self.handle()?, deadline).await
    }
}

/// A read never applies anything.
pub(in crate::service) fn read_refused(refusal: Refusal) -> RequestError {
    Refusal { outcome: WriteOutcome::NotApplied, ..refusal }.into()
}

pub(crate) async fn loaded_store(
    replica: &Handle,
    deadline: Instant,
) -> Result<StoreGuard<'_>, RequestError> {
    loop {
        if let Some(store) = replica.store() {
            return Ok(store);
        }
        // This is rare. The box keeps the future of each read small.
        let loaded = Box::pin(timeout_at(deadline, replica.loaded())).await;
        loaded.map_err(|_| RequestError::new(ErrorCode::Timeout, LOADING))?;
    }
}
