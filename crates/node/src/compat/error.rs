//! The released error, which has no field for a denial: only its text tells one.

use std::borrow::Cow;
use std::time::Duration;

use tonic::Status;

use crate::client::wire::Problem;
use crate::credentials::Busy;
use crate::driver::{Refusal, WriteOutcome};
use crate::kv::access::AccessError;
use crate::kv::{RevisionError, TxnError};
use crate::membership::AdminError;
use crate::service::{ErrorCode, RequestError, RequestFailure};

/// Why a request was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct ServiceError {
    /// For programs.
    pub code: ErrorCode,
    /// Whether the request may still take effect.
    pub outcome: WriteOutcome,
    /// After which time the same request may succeed; `None`: waiting alone does not help.
    pub retry_after: Option<Duration>,
    /// For people.
    pub detail: Cow<'static, str>,
}

pub(super) fn released(error: RequestError) -> ServiceError {
    let code = error.code();
    let RequestError { outcome, retry_after, detail, .. } = error;
    ServiceError { code, outcome, retry_after, detail }
}

impl ServiceError {
    /// Nothing was done, and nothing will be.
    pub fn new(code: ErrorCode, detail: impl Into<Cow<'static, str>>) -> Self {
        released(RequestError::new(code, detail))
    }

    /// A write was carried out, but no memory for its answer became free in time.
    #[must_use]
    pub fn unanswered() -> Self {
        released(RequestError::unanswered())
    }

    /// What is longer than `bytes_max`.
    #[must_use]
    pub fn too_large(what: &str, bytes_max: usize) -> Self {
        released(RequestError::too_large(what, bytes_max))
    }

    /// The refusal by access control that this error was made of.
    #[must_use]
    pub fn refusal(&self) -> Option<AccessError> {
        AccessError::ALL.iter().copied().find(|refusal| {
            let plain = RequestError::from(*refusal);
            let rest = self.detail.strip_prefix(&*plain.detail);
            plain.code() == self.code && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
        })
    }

    fn into_internal(self) -> RequestError {
        let failure = self.refusal().map_or(RequestFailure::Failed(self.code), RequestFailure::Denied);
        RequestError { failure, outcome: self.outcome, retry_after: self.retry_after, detail: self.detail }
    }
}

macro_rules! released_from {
    ($($cause:ty),+) => {$(
        impl From<$cause> for ServiceError {
            fn from(cause: $cause) -> Self {
                released(cause.into())
            }
        }
    )+};
}

released_from!(AccessError, AdminError, Busy, Refusal, RevisionError, TxnError);

impl From<ServiceError> for Status {
    fn from(error: ServiceError) -> Self {
        error.into_internal().into()
    }
}

impl From<ServiceError> for Problem {
    fn from(error: ServiceError) -> Self {
        let error = error.into_internal();
        let is_denial = error.is_denial();
        let problem = Self::from(error);
        Self { reason: problem.reason.filter(|_| !is_denial), ..problem }
    }
}
