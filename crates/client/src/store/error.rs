//! Why a call has failed.

use std::fmt;
use std::sync::Arc;

use crate::client::{ClientError, WriteOutcome};
use crate::link::policy::is_outage;

/// What a program can do about an [`Error`]. A write was not applied unless its kind says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// No member served the call within the timeout. It is safe to make it again.
    Unavailable,
    /// The write may have been applied, or may still be. A new call would be a second write.
    OutcomeUnknown,
    /// The transaction was applied. Its response was lost or too large, and what it read cannot be had from the history.
    ReadsGone,
    /// The history no longer has the revision. List the keys, and watch from there.
    Compacted,
    /// The lease has expired or was revoked, or could not be renewed in time.
    LeaseLost,
    /// The lock's key was deleted.
    LockLost,
    /// The credentials are missing or invalid.
    Unauthenticated,
    /// The user lacks a permission.
    PermissionDenied,
    /// A quota is reached, or the disks are nearly full.
    NoSpace,
    /// The cluster follows another one, or is fenced.
    ReadOnly,
    /// A setting or the request is invalid or too large.
    InvalidInput,
    /// Only one side uses TLS, or one does not accept the other's certificate.
    Tls,
    /// Anything else, such as a response that is not from a member.
    Other,
}

/// A failed call.
#[derive(Clone)]
pub struct Error {
    kind: ErrorKind,
    message: String,
    cause: Option<Arc<ClientError>>,
}

impl Error {
    /// Returns what kind of error it is.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns the failed request behind it, which has the HTTP API's `code` if a member has refused.
    #[must_use]
    pub fn request_error(&self) -> Option<&ClientError> {
        self.cause.as_deref()
    }

    pub(super) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), cause: None }
    }

    pub(super) fn of_read(cause: Arc<ClientError>) -> Self {
        Self { kind: kind_of(&cause), message: cause.to_string(), cause: Some(cause) }
    }

    pub(super) fn of_write(cause: ClientError) -> Self {
        let is_unknown = cause.outcome() == WriteOutcome::Unknown;
        let error = Self::from(cause);
        if is_unknown && error.kind != ErrorKind::ReadsGone {
            error.leading_to(ErrorKind::OutcomeUnknown, "the outcome of the write is unknown")
        } else {
            error
        }
    }

    pub(super) fn leading_to(self, kind: ErrorKind, effect: &str) -> Self {
        Self { kind, message: format!("{effect}: {}", self.message), ..self }
    }

    pub(super) fn is_outage(&self) -> bool {
        self.cause.as_deref().is_some_and(is_outage)
    }
}

fn kind_of(error: &ClientError) -> ErrorKind {
    match error {
        _ if error.is_misunderstanding() => ErrorKind::Tls,
        _ if is_outage(error) => ErrorKind::Unavailable,
        ClientError::Problem(problem) => match &*problem.code {
            "reads_gone" => ErrorKind::ReadsGone,
            "compacted" => ErrorKind::Compacted,
            "lease_not_found" => ErrorKind::LeaseLost,
            "unauthenticated" => ErrorKind::Unauthenticated,
            "forbidden" => ErrorKind::PermissionDenied,
            "no_space" => ErrorKind::NoSpace,
            "read_only" => ErrorKind::ReadOnly,
            "bad_request" | "too_large" => ErrorKind::InvalidInput,
            _ => ErrorKind::Other,
        },
        ClientError::Endpoint(_) | ClientError::TargetTooLong => ErrorKind::InvalidInput,
        _ => ErrorKind::Other,
    }
}

impl From<ClientError> for Error {
    fn from(cause: ClientError) -> Self {
        Self::of_read(cause.into())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// This is what a `main` that returns the error prints.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {self}", self.kind)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.cause.as_deref().map(|cause| cause as _)
    }
}
