//! Charges requests to the [ledger](crate::ledger).

use std::convert::Infallible;
use std::sync::Arc;

use kuberaft_core::kv::Txn;
use kuberaft_core::kv::access::requirements;
use tokio::time::Instant;

use super::local::LocalReplica;
use super::{Permit, RequestError};
use crate::ledger::{Budget, Holder, Resource, Share};

/// What an operation or a compare takes once it is decoded, with its result. It may be a few bytes in the request.
const TXN_PART_BYTES: usize = 256;
/// The charges of its stream and its body cover a transaction with this many parts.
const FREE_TXN_PARTS: usize = 32;

/// Charges requests for their memory.
pub(crate) struct ChargeOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) answer_memory: Budget,
}

impl ChargeOps {
    /// Charges for memory that a request has already. Waiting would keep it allocated, so this fails at once.
    pub(crate) fn hold(&self, holder: &Holder, bytes: usize) -> Result<Share, RequestError> {
        let budget = self.local.budget(Resource::Streams);
        if bytes == 0 {
            Ok(Share::default())
        } else {
            budget.try_acquire(holder, bytes.min(budget.bound() / 2))
        }
    }

    pub(super) fn hold_txn(&self, permit: &Permit, txn: &Txn) -> Result<Share, RequestError> {
        let mut parts = 0_usize;
        let Ok(()) = requirements::<Infallible>(txn, &mut |_| {
            parts += 1;
            Ok(())
        });
        self.hold(permit.holder(), parts.saturating_sub(FREE_TXN_PARTS) * TXN_PART_BYTES)
    }

    /// Takes `bytes` of the memory for responses. While it waits, the response is charged for the `own_bytes` that it does
    /// not share with the store.
    pub(crate) async fn response_share(
        &self,
        holder: &Holder,
        bytes: usize,
        own_bytes: usize,
        deadline: Instant,
    ) -> Result<Share, RequestError> {
        if let Some(share) = self.answer_memory.take_if_free(holder, bytes) {
            return Ok(share);
        }
        let _waiting = self.hold(holder, own_bytes)?;
        self.answer_memory.acquire(holder, bytes, deadline).await
    }
}
