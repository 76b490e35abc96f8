//! Tells users what they hold of leases and idempotency outcomes, and why apply has refused them more.

use kuberaft_core::kv::access::{AccessError, Principal};
use kuberaft_core::kv::{
    HOLDINGS_LEVEL, Holding, OUTCOME_BYTES_MAX, OUTCOMES_BYTES_MAX, PINNED_BYTES_MAX, SubmitError, TxnError,
    View, user_named,
};
use kuberaft_types::internal::shown_name;

use super::ProposalOps;
use crate::service::local::space::quotas;
use crate::service::{ErrorCode, Permit, RequestError};

impl ProposalOps {
    /// The leases and the outcomes of a tenant, as far as this node has applied.
    pub(crate) fn holdings_of(&self, permit: &Permit) -> Option<(Holding, Holding)> {
        let Principal::User { name, .. } = permit.principal() else { return None };
        let replica = self.local.handle().ok().filter(|replica| replica.feature_level() >= HOLDINGS_LEVEL)?;
        let store = replica.store()?;
        let is_tenant = store.access().is_enabled() && !user_named(store.access(), name)?.is_root();
        is_tenant.then(|| (store.leases_of_user(name), store.outcomes_of_user(name)))
    }

    /// Puts the numbers into a refusal, if it is about leases or outcomes.
    pub(super) fn explain_holdings(&self, permit: &Permit, error: SubmitError) -> Option<RequestError> {
        let refusal = match error {
            SubmitError::Denied { refusal, .. } => refusal,
            SubmitError::Txn(TxnError::QuotaExceeded) => {
                return full_of_leases(&*self.local.handle().ok()?.store()?);
            }
            SubmitError::Txn(_) | SubmitError::ReadsGone { .. } | SubmitError::Forgotten => return None,
        };
        let why = match (refusal, permit.principal()) {
            (AccessError::OutcomeTooLarge, _) => format!(
                "one request's may take {OUTCOME_BYTES_MAX} bytes, or about 16,000 operations. Split the \
                 transaction, or send it without the key"
            ),
            (AccessError::TooManyLeases, Principal::User { name, .. }) => {
                let name = shown_name(name);
                let (Holding { held, limit }, _) = self.holdings_of(permit)?;
                format!(
                    "user \"{name}\" holds {held}, and its limit is {limit}. Revoke leases, share them between keys, \
                     or raise --quota-bytes on all members"
                )
            }
            (AccessError::TooManyOutcomes, Principal::User { name, .. }) => {
                let name = shown_name(name);
                let (_, Holding { held, limit }) = self.holdings_of(permit)?;
                format!(
                    "user \"{name}\" holds {held} bytes of outcomes, its limit is {limit}, and all users share \
                     {OUTCOMES_BYTES_MAX}. Each expires after ten minutes"
                )
            }
            (AccessError::TooManyPinned, principal) => {
                let store = self.local.handle().ok()?.store()?;
                let share = match principal {
                    Principal::User { name, .. } if store.access().is_enabled() => {
                        let Holding { held, limit } = store.pinned_of_user(name);
                        format!(
                            "user \"{}\" holds {held} bytes of such outcomes, its limit is {limit}, and ",
                            shown_name(name)
                        )
                    }
                    _ => String::new(),
                };
                format!(
                    "{share}all clients share {PINNED_BYTES_MAX} bytes. Wait until some expire, or send the header \
                     `X-Kuberaft-Applied` with every attempt, as `Store` does"
                )
            }
            _ => return None,
        };
        Some(RequestError::refused(refusal, why))
    }
}

/// Apply's own refusal speaks only of keys.
fn full_of_leases(view: &View) -> Option<RequestError> {
    view.quota().filter(|quota| quota.is_exceeded)?;
    let [usage, _] = quotas(view);
    usage.has_many_leases().then(|| {
        let detail = format!(
            "the store has reached its quota: {}, or raise --quota-bytes on all members",
            usage.contents()
        );
        RequestError::new(ErrorCode::NoSpace, detail)
    })
}
