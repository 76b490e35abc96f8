//! Charges requests to the [ledger](crate::ledger).

use std::convert::Infallible;
use std::sync::Arc;

use tokio::time::Instant;

use super::{Permit, RequestError, Service};
use crate::kv::Txn;
use crate::kv::access::{Need, Principal, requirements};
use crate::ledger::{Budget, ConnectionAccount, Holder, Resource, Share};

/// What an operation or a compare takes once it is decoded, with its result. It may be a few bytes in the request.
const TXN_PART_BYTES: usize = 256;
/// The charges of its stream and its body cover a transaction with this many parts.
const FREE_TXN_PARTS: usize = 32;

impl Service {
    pub(crate) fn budget(&self, resource: Resource) -> &Budget {
        self.ledger.of(resource)
    }

    fn needs_credentials(&self) -> bool {
        self.auth.settings.is_required || self.is_auth_enabled()
    }

    pub(crate) fn open_account(&self) -> Arc<ConnectionAccount> {
        ConnectionAccount::open(&self.ledger, self.needs_credentials())
    }

    /// Returns who is charged for the requests of `principal`, and gives it their connection.
    pub(super) fn claim(&self, principal: &Principal, connection: Option<&Arc<ConnectionAccount>>) -> Holder {
        let view = self.running.get().map(|running| running.replica.access());
        let holder = match (principal, view.filter(|view| view.access().is_enabled())) {
            (Principal::Member, _) => Holder::Members,
            (Principal::User { name, .. }, Some(view))
                if view.authorize(principal, Need::AnyUser).is_ok() =>
            {
                let is_root = view.authorize(principal, Need::Root).is_ok();
                if is_root { Holder::Administrator(Arc::clone(name)) } else { Holder::User(Arc::clone(name)) }
            }
            (_, None) if !self.auth.settings.is_required => {
                connection.map_or_else(Holder::default, |connection| Holder::Connection(connection.id()))
            }
            _ => Holder::Strangers,
        };
        if let Some(connection) = connection {
            connection.claim(&holder);
        }
        holder
    }

    /// Charges for memory that a request has already. Waiting would keep it allocated, so this fails at once.
    pub(crate) fn hold(&self, holder: &Holder, bytes: usize) -> Result<Share, RequestError> {
        let budget = self.budget(Resource::Streams);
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
