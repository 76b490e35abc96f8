//! Errors as clients see them: `application/problem+json` (RFC 9457) with a stable `code`.

use std::borrow::Cow;

use axum::http::StatusCode;
use kuberaft_client::client::wire::{NO_CREDENTIALS, Problem};
use kuberaft_core::kv::access::AccessError;
use kuberaft_core::membership::AdminReason;
use kuberaft_types::internal::{shown_message, shown_name};

use crate::service::{ErrorCode, RequestError};

fn problem(status: StatusCode, code: &'static str, detail: impl Into<Cow<'static, str>>) -> Problem {
    Problem {
        status: status.as_u16(),
        code: code.into(),
        // Libraries' errors repeat their input too, so this is done here for all.
        detail: match detail.into() {
            Cow::Owned(detail) => shown_message(&detail).into(),
            fixed @ Cow::Borrowed(_) => fixed,
        },
        outcome: None,
        reason: None,
        retry_after: None,
    }
}

impl ProblemKinds for Problem {}

/// Makes the problems that this layer finds by itself. It is a trait because the client crate defines [`Problem`].
pub(in crate::api) trait ProblemKinds {
    fn bad_request(detail: impl Into<Cow<'static, str>>) -> Problem {
        problem(StatusCode::BAD_REQUEST, "bad_request", detail)
    }

    fn not_found(detail: impl Into<Cow<'static, str>>) -> Problem {
        problem(StatusCode::NOT_FOUND, "not_found", detail)
    }

    fn method_not_allowed() -> Problem {
        let detail = "method not allowed for this path; `Allow` lists the supported methods";
        problem(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", detail)
    }

    /// The request was meant for another host (RFC 9110, 15.5.20), as a web page's is that reaches this node under a
    /// name of its own.
    fn misdirected(host: &str) -> Problem {
        let host = shown_name(host);
        let detail = format!(
            "this node does not serve the host `{host}`: use its address, or add the host to \
             --allowed-hosts"
        );
        problem(StatusCode::MISDIRECTED_REQUEST, "misdirected", detail)
    }

    /// A page of another site sent the request.
    fn cross_site() -> Problem {
        let detail = "the browser request is cross-site, or its origin is unknown: nothing was changed";
        problem(StatusCode::FORBIDDEN, "cross_site", detail)
    }

    /// The client expects something that this node does not do (RFC 9110, 10.1.1).
    fn expectation_failed() -> Problem {
        let detail = "unsupported `Expect`: only `100-continue` is supported";
        problem(StatusCode::EXPECTATION_FAILED, "expectation_failed", detail)
    }

    /// The body is encoded in a way that this node does not undo.
    fn unsupported_encoding() -> Problem {
        let detail =
            "`Content-Encoding` is not supported: the body is stored as received, so send it unencoded";
        problem(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_media_type", detail)
    }

    fn unsupported_media_type() -> Problem {
        let detail = "the body is JSON, so `Content-Type` must be `application/json`";
        problem(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_media_type", detail)
    }

    fn key_not_found() -> Problem {
        problem(StatusCode::NOT_FOUND, "key_not_found", "no such key")
    }

    fn precondition_failed(detail: impl Into<Cow<'static, str>>) -> Problem {
        problem(StatusCode::PRECONDITION_FAILED, "precondition_failed", detail)
    }

    fn internal(detail: impl Into<Cow<'static, str>>) -> Problem {
        problem(StatusCode::INTERNAL_SERVER_ERROR, "internal", detail)
    }
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        let RequestError { code, outcome, retry_after, detail } = error;
        let (status, name) = status_of(code);
        let reason = match code {
            // No `outcome`: it was applied.
            ErrorCode::ReadsGone => return problem(status, name, detail),
            ErrorCode::Forwarded => Some(kuberaft_client::client::wire::ALREADY_FORWARDED.into()),
            ErrorCode::Unfit | ErrorCode::WriteTurnedAway => Some("member_unfit".into()),
            ErrorCode::Denied(AccessError::NoCredentials) => Some(NO_CREDENTIALS.into()),
            ErrorCode::Administration(reason) => Some(reason.code().into()),
            _ => None,
        };
        let outcome = status.is_server_error().then_some(outcome);
        Self { outcome, reason, retry_after, ..problem(status, name, detail) }
    }
}

fn status_of(code: ErrorCode) -> (StatusCode, &'static str) {
    match code {
        ErrorCode::Invalid
        | ErrorCode::EmptyKey
        | ErrorCode::DuplicateKey
        | ErrorCode::TooManyOps
        | ErrorCode::KeyNotFound
        | ErrorCode::FutureRevision
        | ErrorCode::LeaseExists => (StatusCode::BAD_REQUEST, "bad_request"),
        ErrorCode::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
        ErrorCode::Forbidden => (StatusCode::FORBIDDEN, "forbidden"),
        ErrorCode::Unauthenticated => (StatusCode::UNAUTHORIZED, "unauthenticated"),
        ErrorCode::Overloaded => (StatusCode::TOO_MANY_REQUESTS, "overloaded"),
        ErrorCode::Timeout => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
        // Clients go on to the next member after this code.
        ErrorCode::NoLeader | ErrorCode::Unfit | ErrorCode::WriteTurnedAway => {
            (StatusCode::SERVICE_UNAVAILABLE, "no_leader")
        }
        ErrorCode::NoQuorum => (StatusCode::SERVICE_UNAVAILABLE, "no_quorum"),
        ErrorCode::NoSpace => (StatusCode::SERVICE_UNAVAILABLE, "no_space"),
        ErrorCode::Compacted => (StatusCode::GONE, "compacted"),
        ErrorCode::LeaseNotFound => (StatusCode::NOT_FOUND, "lease_not_found"),
        ErrorCode::IdempotencyConflict => (StatusCode::UNPROCESSABLE_ENTITY, "idempotency_conflict"),
        ErrorCode::ClusterVersion => (StatusCode::SERVICE_UNAVAILABLE, "cluster_version"),
        ErrorCode::Administration(reason) => administration(reason),
        ErrorCode::Denied(refusal) => access(refusal).unwrap_or_else(|| status_of(code.general())),
        ErrorCode::Source | ErrorCode::Forwarded => (StatusCode::SERVICE_UNAVAILABLE, "no_source"),
        ErrorCode::Unreadable => (StatusCode::SERVICE_UNAVAILABLE, "unreadable"),
        ErrorCode::Forgotten => (StatusCode::CONFLICT, "outcome_forgotten"),
        // A 4xx promises that nothing was applied, and clients repeat a request after 503 and 504.
        ErrorCode::ReadsGone => (StatusCode::INTERNAL_SERVER_ERROR, "reads_gone"),
    }
}

/// The refusals of access control that [`ErrorCode`] has no kind for.
fn access(refusal: AccessError) -> Option<(StatusCode, &'static str)> {
    Some(match refusal {
        AccessError::UserNotFound
        | AccessError::RoleNotFound
        | AccessError::QuotaNotFound
        | AccessError::RoleNotGranted
        | AccessError::PermissionNotGranted => (StatusCode::NOT_FOUND, "not_found"),
        AccessError::UserExists
        | AccessError::RoleExists
        | AccessError::Passwordless
        | AccessError::NoRootUser
        | AccessError::NoRootRole
        | AccessError::RootProtected
        | AccessError::Declared
        | AccessError::WrongPhase
        | AccessError::QuotasOverlap => (StatusCode::CONFLICT, "conflict"),
        AccessError::ReadOnly | AccessError::Fenced => (StatusCode::CONFLICT, "read_only"),
        AccessError::NotEnabled => (StatusCode::CONFLICT, "auth_disabled"),
        AccessError::NotEnabledYet => (StatusCode::SERVICE_UNAVAILABLE, "auth_required"),
        // Not 503: no other member would accept it, and load balancers must not take this one for ill.
        AccessError::OverQuota | AccessError::TooManyLeases => (StatusCode::FORBIDDEN, "no_space"),
        _ => return None,
    })
}

fn administration(reason: AdminReason) -> (StatusCode, &'static str) {
    match reason {
        AdminReason::NoLeader
        | AdminReason::NotReady
        | AdminReason::LeadershipLost
        | AdminReason::Unknown => (StatusCode::SERVICE_UNAVAILABLE, "no_leader"),
        AdminReason::Timeout => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
        AdminReason::Unexpected => (StatusCode::PRECONDITION_FAILED, "precondition_failed"),
        AdminReason::NotAMember => (StatusCode::NOT_FOUND, "member_not_found"),
        AdminReason::Invalid => (StatusCode::BAD_REQUEST, "bad_request"),
        AdminReason::InProgress
        | AdminReason::Already
        | AdminReason::Removed
        | AdminReason::NotAdmitted
        | AdminReason::NameTaken
        | AdminReason::NameInUse
        | AdminReason::NameHeld
        | AdminReason::NeedsRecovery
        | AdminReason::NoVoters
        | AdminReason::NoQuorum
        | AdminReason::NotCaughtUp
        | AdminReason::TooMany
        | AdminReason::NoTarget
        | AdminReason::FeatureLevel => (StatusCode::CONFLICT, "conflict"),
    }
}
