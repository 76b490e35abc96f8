//! Proposes entries, and explains why apply has refused one.

pub(super) mod compression;
mod holdings;

use std::sync::Arc;

use bytes::Bytes;
use kuberaft_core::kv::access::{ACCESS_LEVEL, AccessChange, LOGOUT_LEVEL};
use kuberaft_core::kv::{
    BOUND_LEVEL, COMPRESSION_LEVEL, Command, Submission, SubmitError, TxnError, TxnResult, Work, with_bound,
};
use kuberaft_runtime::driver::{Refusal, RefusalReason, WriteOutcome};
use kuberaft_types::Revision;
use kuberaft_types::internal::Backoff;
use tokio::time::{Instant, sleep};

use self::compression::uncompressed;
use super::local::LocalReplica;
use super::local::space::RAISED;
use super::meters::MeterOps;
use super::time::left;
use super::{ErrorCode, Permit, RequestError};
use crate::traffic::RequestStage;

/// The largest entry that members from before feature level 3 accept.
const EARLIER_ENTRY_BYTES_MAX: usize = 3 << 20;

/// Has entries replicated and applied.
pub(crate) struct ProposalOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) meters: Arc<MeterOps>,
}

impl ProposalOps {
    /// Adds the bound of `permit` to an encoded write, if it has one and all members understand that.
    pub(super) fn bounded(&self, permit: &Permit, encoded: Bytes) -> Bytes {
        match permit.bound {
            Some(bound)
                if self.local.handle().is_ok_and(|replica| replica.feature_level() >= BOUND_LEVEL) =>
            {
                with_bound(bound, &encoded)
            }
            _ => encoded,
        }
    }

    /// Proposes what is encoded and within the limits. The entry itself names the principal that apply checks.
    pub(crate) async fn propose(
        &self,
        permit: &Permit,
        mut encoded: Bytes,
        deadline: Instant,
    ) -> Result<TxnResult, RequestError> {
        self.local.oversight.check_fit_to_write()?;
        if encoded.len() > EARLIER_ENTRY_BYTES_MAX && self.local.handle()?.feature_level() < ACCESS_LEVEL {
            let detail =
                "a member runs a version that accepts at most 3 MiB per request: upgrade all members first";
            return Err(RequestError::new(ErrorCode::ClusterVersion, detail));
        }
        let replica = self.local.handle()?;
        permit.trace.enter(RequestStage::Commit);
        let answer = loop {
            let payer = self.meters.payer(permit);
            let charge = Box::new(move |took| payer.charge_apply(took));
            match replica.submit_for(Some(charge), permit.source(), encoded.clone(), left(deadline)?).await {
                // The entry that raises the level is in this node's log, but is not committed yet.
                Err(
                    refusal @ Refusal {
                        reason: RefusalReason::ClusterVersion,
                        outcome: WriteOutcome::NotApplied,
                    },
                ) => match Command::feature_level(&encoded) {
                    COMPRESSION_LEVEL => encoded = uncompressed(&encoded).ok_or(refusal)?,
                    needed @ (ACCESS_LEVEL | BOUND_LEVEL | LOGOUT_LEVEL)
                        if replica.feature_level() >= needed =>
                    {
                        Box::pin(sleep(Backoff::LEADER.first())).await;
                    }
                    _ => return Err(refusal.into()),
                },
                Err(Refusal {
                    reason: RefusalReason::LeadershipLost | RefusalReason::NotHeard,
                    outcome: WriteOutcome::NotApplied,
                }) if permit.waits_for_leader => {
                    Box::pin(sleep(Backoff::LEADER.first())).await;
                }
                answer => break answer?,
            }
        };
        permit.trace.enter(RequestStage::Response);
        if let Some(explained) = answer.as_ref().err().and_then(|error| self.explain_holdings(permit, *error))
        {
            return Err(explained);
        }
        answer.map_err(|error| match error {
            SubmitError::Denied { refusal, .. } => permit.explain(refusal),
            SubmitError::Txn(TxnError::QuotaExceeded) if !self.local.raised_alarms().is_empty() => {
                RequestError::new(ErrorCode::NoSpace, RAISED)
            }
            SubmitError::Txn(error @ TxnError::QuotaExceeded) => self
                .local
                .memory_alarm()
                .map_or_else(|| error.into(), |detail| RequestError::new(ErrorCode::NoSpace, detail)),
            SubmitError::Txn(_) | SubmitError::ReadsGone { .. } | SubmitError::Forgotten => error.into(),
        })
    }

    pub(super) async fn propose_change(
        &self,
        permit: &Permit,
        change: AccessChange,
        deadline: Instant,
    ) -> Result<Revision, RequestError> {
        let submission = Submission {
            principal: Some(permit.principal.clone()),
            shown: Vec::new(),
            work: Work::Access(change),
        };
        self.await_access_level(deadline).await;
        Ok(self.propose(permit, submission.encode(), deadline).await?.revision)
    }

    /// A new cluster raises its feature level just after its first election, and set-up scripts are quicker than that.
    async fn await_access_level(&self, deadline: Instant) {
        let Ok(replica) = self.local.handle() else { return };
        let until = Instant::now() + deadline.saturating_duration_since(Instant::now()) / 2;
        let mut backoff = Backoff::LEADER;
        while replica.feature_level() < ACCESS_LEVEL && Instant::now() < until {
            tokio::time::sleep(backoff.pause()).await;
        }
    }
}
