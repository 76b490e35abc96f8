//! Why a call to the source, or a step of a follower, has failed.

use kuberaft_core::kv::TxnError;
use kuberaft_core::kv::follow::FollowFault;
use kuberaft_types::ClusterId;

/// Only after [`FollowError::Lost`] may a forwarded write have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FollowError {
    /// The request has not reached the source's store.
    #[error("cannot use the source: {0}")]
    Unreachable(String),
    /// There is no response.
    #[error("a request to the source has failed: {0}")]
    Lost(String),
    /// The source takes no writes.
    #[error("the source is fenced by the alarm CORRUPT")]
    Fenced,
    /// The source's state does not allow a write.
    #[error("at the source, {0}")]
    Refused(TxnError),
    /// The source finds the request itself wrong.
    #[error("the source refuses the request: {0}")]
    Rejected(String),
    /// The endpoints lead to the first cluster instead of the second.
    #[error(
        "wrong source: --follow leads to cluster {0}, but this cluster was seeded from {1}. Either the flag is wrong, or the source was restored or replaced"
    )]
    WrongSource(ClusterId, ClusterId),
    /// Following cannot go on.
    #[error("following has stopped: {0}")]
    Fault(#[from] FollowFault),
    /// Writes are not forwarded.
    #[error("this cluster does not forward writes")]
    ReadOnly,
    /// The phase has changed meanwhile.
    #[error("the phase has changed")]
    Superseded,
    /// The follower has no leader, or lags.
    #[error("{0}")]
    Delayed(String),
    /// An administrator must act.
    #[error("{0}")]
    Blocked(String),
}
