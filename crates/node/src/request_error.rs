//! Why a request was not done, whatever protocol it came by.

use std::borrow::Cow;
use std::time::Duration;

use kuberaft_core::kv::access::AccessError;
use kuberaft_core::kv::{RevisionError, SubmitError, TxnError};
use kuberaft_core::membership::{AdminError, AdminReason};
use kuberaft_runtime::driver::{Refusal, RefusalReason, WriteOutcome};

use crate::credentials::Busy;

/// When a request may be sent again that failed for a reason that passes.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Why a request was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct RequestError {
    /// For programs.
    pub code: ErrorCode,
    /// Whether the request may still take effect.
    pub outcome: WriteOutcome,
    /// After which time the same request may succeed; `None`: waiting alone does not help.
    pub retry_after: Option<Duration>,
    /// For people.
    pub detail: Cow<'static, str>,
}

/// What kind of error it is. Each protocol has its own names and numbers for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorCode {
    /// The request makes no sense.
    Invalid,
    /// A key is empty.
    EmptyKey,
    /// A transaction sets a key twice, or sets and deletes it.
    DuplicateKey,
    /// A transaction has too many operations.
    TooManyOps,
    /// The key is not there of which a put is to keep something.
    KeyNotFound,
    /// A key, a value or the request is longer than it may be.
    TooLarge,
    /// The caller may not do this.
    Forbidden,
    /// The caller has no valid credentials.
    Unauthenticated,
    /// Too many requests are in progress.
    Overloaded,
    /// The deadline passed.
    Timeout,
    /// No leader is known, or this node does not serve yet.
    NoLeader,
    /// No majority of the voters answers the leader.
    NoQuorum,
    /// The leader's disk is nearly full, or the store is as large as its quota allows.
    NoSpace,
    /// The history of the revision was dropped.
    Compacted,
    /// The revision is yet to come.
    FutureRevision,
    /// There is no such lease.
    LeaseNotFound,
    /// There is a lease with this id.
    LeaseExists,
    /// The idempotency key was used for another request.
    IdempotencyConflict,
    /// A member's program does not know what is asked for.
    ClusterVersion,
    /// A change of members or leaders was refused.
    Administration(AdminReason),
    /// Access control has refused it.
    Denied(AccessError),
    /// A stored value cannot be read at this member.
    Unreadable,
    /// A follower cannot serve it together with its source.
    Source,
    /// A follower has already forwarded a write with this idempotency key.
    Forwarded,
    /// An earlier attempt has applied the transaction, and its reads cannot be repeated.
    ReadsGone,
    /// An earlier attempt may have been applied, and its outcome is gone. This one was not applied.
    Forgotten,
    /// This member cannot serve, and others can.
    Unfit,
    /// The same, for a write of which nothing was done.
    WriteTurnedAway,
}

impl ErrorCode {
    /// Returns the code that a denial shares with other errors, such as `Forbidden` or `NoSpace`. Other codes stay as they are.
    pub(crate) fn general(self) -> Self {
        if let Self::Denied(refusal) = self { code_of(refusal) } else { self }
    }

    /// Returns whether this member does not serve now, so that the client should try another.
    pub(crate) fn needs_other_member(self) -> bool {
        matches!(self, Self::NoLeader | Self::Unfit | Self::WriteTurnedAway)
    }
}

impl RequestError {
    /// Nothing was done, and nothing will be.
    pub fn new(code: ErrorCode, detail: impl Into<Cow<'static, str>>) -> Self {
        let passes = match code {
            ErrorCode::Invalid
            | ErrorCode::EmptyKey
            | ErrorCode::DuplicateKey
            | ErrorCode::TooManyOps
            | ErrorCode::KeyNotFound
            | ErrorCode::TooLarge
            | ErrorCode::Forbidden
            | ErrorCode::Unauthenticated
            | ErrorCode::Compacted
            | ErrorCode::FutureRevision
            | ErrorCode::LeaseNotFound
            | ErrorCode::LeaseExists
            | ErrorCode::IdempotencyConflict
            | ErrorCode::Unreadable
            | ErrorCode::Forwarded
            | ErrorCode::ReadsGone
            | ErrorCode::Forgotten
            | ErrorCode::Timeout => false,
            ErrorCode::Administration(reason) => matches!(
                reason,
                AdminReason::NoLeader
                    | AdminReason::NotReady
                    | AdminReason::LeadershipLost
                    | AdminReason::Unknown
            ),
            _ => true,
        };
        let retry_after = passes.then_some(RETRY_AFTER);
        Self { code, outcome: WriteOutcome::NotApplied, retry_after, detail: detail.into() }
    }

    /// Returns whether access control has refused the request.
    #[must_use]
    pub fn is_denial(&self) -> bool {
        matches!(self.code, ErrorCode::Denied(_))
    }

    /// A write was carried out, but no memory for its answer became free in time. Its client must not hear "overloaded",
    /// which permits it to send the write again.
    #[must_use]
    pub fn unanswered() -> Self {
        let detail =
            "the request was executed, but other requests are using the memory needed for its response";
        Self { outcome: WriteOutcome::Unknown, ..Self::new(ErrorCode::Timeout, detail) }
    }

    /// A refusal by access control, with what the client should know in addition.
    pub(crate) fn refused(refusal: AccessError, why: impl std::fmt::Display) -> Self {
        Self { detail: format!("{refusal}: {why}").into(), ..refusal.into() }
    }

    /// Adds the `missing` permission, if this refuses the request for the lack of one.
    pub(crate) fn naming_permission(self, missing: impl FnOnce() -> Option<String>) -> Self {
        match (self.code == ErrorCode::Denied(AccessError::PermissionDenied)).then(missing).flatten() {
            Some(missing) => Self { detail: format!("{self}: it needs {missing}").into(), ..self },
            None => self,
        }
    }

    /// What is longer than `bytes_max`.
    #[must_use]
    pub fn too_large(what: &str, bytes_max: usize) -> Self {
        Self::new(ErrorCode::TooLarge, format!("the {what} is longer than {bytes_max} bytes"))
    }
}

impl From<Refusal> for RequestError {
    fn from(Refusal { reason, outcome }: Refusal) -> Self {
        let (code, detail) = match reason {
            RefusalReason::NoLeader => (ErrorCode::NoLeader, "no leader is known at this node"),
            RefusalReason::NotHeard => {
                (ErrorCode::NoLeader, "the leader does not receive this node's messages")
            }
            RefusalReason::NoQuorum => {
                (ErrorCode::NoQuorum, "the leader cannot reach a quorum of the voters")
            }
            RefusalReason::LeadershipLost => {
                (ErrorCode::NoLeader, "the leader changed before the request completed")
            }
            RefusalReason::Overloaded => (ErrorCode::Overloaded, "too many requests are already queued"),
            RefusalReason::SpaceLow => (
                ErrorCode::NoSpace,
                "the disk of the leader, or of its followers, is nearly full: only deletes and compactions are \
                 accepted. Delete keys and compact, or enlarge the disks",
            ),
            RefusalReason::ClusterVersion => (
                ErrorCode::ClusterVersion,
                "a member runs a version that does not support this command: upgrade all members first",
            ),
            RefusalReason::Timeout => {
                (ErrorCode::Timeout, "the deadline passed before the request completed")
            }
        };
        Self { outcome, ..Self::new(code, detail) }
    }
}

fn code_of(refusal: AccessError) -> ErrorCode {
    match refusal {
        AccessError::NoCredentials
        | AccessError::InvalidToken
        | AccessError::OldToken
        | AccessError::WrongPassword
        | AccessError::NoPassword => ErrorCode::Unauthenticated,
        AccessError::PermissionDenied | AccessError::UnknownUser => ErrorCode::Forbidden,
        AccessError::NotEnabledYet => ErrorCode::NoQuorum,
        AccessError::OverQuota | AccessError::TooManyLeases | AccessError::TooManyLogouts => {
            ErrorCode::NoSpace
        }
        // These tell the client that it may send the write again.
        AccessError::TooManyOutcomes | AccessError::TooManyPinned | AccessError::Garbled => {
            ErrorCode::Overloaded
        }
        AccessError::OutcomeTooLarge => ErrorCode::TooLarge,
        _ => ErrorCode::Invalid,
    }
}

impl From<AccessError> for RequestError {
    fn from(refusal: AccessError) -> Self {
        let error = Self::new(code_of(refusal), refusal.to_string());
        // Waiting does not lift a tenant's quota.
        let retry_after = error.retry_after.filter(|_| code_of(refusal) != ErrorCode::NoSpace);
        Self { code: ErrorCode::Denied(refusal), retry_after, ..error }
    }
}

impl From<Busy> for RequestError {
    fn from(Busy: Busy) -> Self {
        Self::new(ErrorCode::Overloaded, "too many password checks are queued")
    }
}

impl From<RevisionError> for RequestError {
    fn from(error: RevisionError) -> Self {
        let code = match error {
            RevisionError::Compacted => ErrorCode::Compacted,
            RevisionError::Future => ErrorCode::FutureRevision,
        };
        Self::new(code, error.to_string())
    }
}

impl From<TxnError> for RequestError {
    fn from(error: TxnError) -> Self {
        let code = match error {
            TxnError::Revision(error) => return error.into(),
            TxnError::KeyNotFound => ErrorCode::KeyNotFound,
            TxnError::LeaseNotFound => ErrorCode::LeaseNotFound,
            TxnError::LeaseExists => ErrorCode::LeaseExists,
            TxnError::IdempotencyConflict => ErrorCode::IdempotencyConflict,
            TxnError::TooManyChanges | TxnError::TooManyRows | TxnError::KeepsTooMuch => ErrorCode::Invalid,
            TxnError::QuotaExceeded => ErrorCode::NoSpace,
        };
        Self::new(code, error.to_string())
    }
}

impl From<SubmitError> for RequestError {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Denied { refusal, .. } => refusal.into(),
            SubmitError::Txn(error) => error.into(),
            SubmitError::Forgotten => Self::new(ErrorCode::Forgotten, error.to_string()),
            SubmitError::ReadsGone { .. } => Self {
                // It must not count as "not applied", which would invite a new attempt.
                outcome: WriteOutcome::Unknown,
                ..Self::new(ErrorCode::ReadsGone, error.to_string())
            },
        }
    }
}

impl From<AdminError> for RequestError {
    fn from(AdminError { reason, detail, .. }: AdminError) -> Self {
        let outcome = if reason.may_be_done() { WriteOutcome::Unknown } else { WriteOutcome::NotApplied };
        Self { outcome, ..Self::new(ErrorCode::Administration(reason), detail) }
    }
}
