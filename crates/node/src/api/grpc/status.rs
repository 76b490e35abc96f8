//! Errors, in etcd's codes and words. Clients recognize them by their text (`api/v3rpc/rpctypes/error.go` in etcd), and
//! continue a stream only after `Unavailable`.

use kuberaft_core::kv::access::AccessError;
use kuberaft_core::membership::AdminReason;
use kuberaft_runtime::driver::WriteOutcome;
use kuberaft_types::internal::shown_message;
use tonic::{Code, Status};

use crate::service::{ErrorCode, QueueError, RequestError};

/// The key of a request is empty.
pub(super) const EMPTY_KEY: (Code, &str) = (Code::InvalidArgument, "key is not provided");
/// A put is to keep the value of a key, and has another one.
pub(super) const VALUE_PROVIDED: (Code, &str) = (Code::InvalidArgument, "value is provided");
/// A put is to keep the lease of a key, and has another one.
pub(super) const LEASE_PROVIDED: (Code, &str) = (Code::InvalidArgument, "lease is provided");
/// An operation of a transaction is none, or what it is to keep is not there.
pub(super) const KEY_NOT_FOUND: (Code, &str) = (Code::InvalidArgument, "key not found");
/// An order that there is not.
pub(super) const INVALID_SORT: (Code, &str) = (Code::InvalidArgument, "invalid sort option");
/// A lease is to live too long.
pub(super) const LONG_LEASE: (Code, &str) = (Code::OutOfRange, "too large lease TTL");
/// Only the leader does this.
pub(super) const NOT_LEADER: (Code, &str) = (Code::FailedPrecondition, "not leader");
/// Leadership is to go to a node that is no voter.
pub(super) const BAD_TRANSFEREE: (Code, &str) = (Code::FailedPrecondition, "bad leader transferee");
/// A grant lacks its permission.
pub(super) const NO_PERMISSION: (Code, &str) = (Code::InvalidArgument, "permission not given");
/// A stream that needs a leader has none.
pub(super) const NO_LEADER: (Code, &str) = (Code::Unavailable, "no leader");
/// The same at a node that starts or stops. After any other text than [`NO_LEADER`], clients try again.
pub(super) const NO_LEADER_YET: (Code, &str) =
    (Code::Unavailable, "no leader while this node starts or stops");
/// The server stops.
pub(super) const STOPPED: (Code, &str) = (Code::Unavailable, "server stopped");
const NO_SPACE: (Code, &str) = (Code::ResourceExhausted, "mvcc: database space exceeded");

/// One of etcd's errors.
pub(super) fn refuse((code, text): (Code, &str)) -> Status {
    Status::new(code, format!("etcdserver: {text}"))
}

impl From<QueueError> for Status {
    fn from(error: QueueError) -> Self {
        match error {
            QueueError::Expired => Self::unknown("mutex: session is expired"),
            QueueError::NotQueued => Self::unknown("election: not leader"),
            QueueError::Stopped => refuse(STOPPED),
            QueueError::Failed(error) => error.into(),
        }
    }
}

/// The metadata that says which limit, quota or permission a refusal is about. The message must stay etcd's.
pub(super) const DETAIL: &str = "kuberaft-detail";
/// Clients limit the size of metadata.
const DETAIL_BYTES_MAX: usize = 2 << 10;

/// An error as etcd would name it. What etcd does not know keeps its own words.
pub(super) fn status(error: &RequestError) -> Status {
    let mut status = in_etcds_words(error);
    if matches!(status.code(), Code::ResourceExhausted | Code::PermissionDenied)
        || error.code == ErrorCode::WriteTurnedAway
    {
        let mut detail = String::new();
        for character in error.detail.chars() {
            if matches!(character, ' '..='~') {
                detail.push(character);
            } else {
                detail.extend(character.escape_default());
            }
        }
        detail.truncate(DETAIL_BYTES_MAX);
        if let Ok(detail) = detail.trim().parse() {
            status.metadata_mut().insert(DETAIL, detail);
        }
    }
    status
}

/// The failure of a response whose write has been applied. No refusal has this code, so no client takes it for one and repeats the write.
#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
pub(super) fn after_write(failure: Status) -> Status {
    let detail = failure.metadata().get(DETAIL).and_then(|detail| detail.to_str().ok());
    let why = detail.unwrap_or(failure.message());
    // The advice behind the colon is for a read, which can be repeated.
    let why = why.split_once(": ").map_or(why, |(cause, _)| cause);
    Status::unknown(format!("the request was applied, but its response could not be sent: {why}"))
}

fn in_etcds_words(error: &RequestError) -> Status {
    let is_unknown = error.outcome == WriteOutcome::Unknown;
    refuse(match error.code {
        ErrorCode::Denied(refusal) => return access(refusal, &error.detail),
        // etcd's Go client repeats a write at another member only after this exact text (`isSafeRetryMutableRPC`).
        ErrorCode::WriteTurnedAway => return Status::unavailable("there is no connection available"),
        // After this code, etcd's clients repeat a read, and resume a watch, at another member.
        ErrorCode::Unfit
        | ErrorCode::Unreadable
        | ErrorCode::Source
        | ErrorCode::ReadsGone
        | ErrorCode::Forgotten
        | ErrorCode::Forwarded => {
            return Status::unavailable(error.detail.clone());
        }
        ErrorCode::EmptyKey => EMPTY_KEY,
        ErrorCode::KeyNotFound => KEY_NOT_FOUND,
        ErrorCode::DuplicateKey => (Code::InvalidArgument, "duplicate key given in txn request"),
        ErrorCode::TooManyOps => (Code::InvalidArgument, "too many operations in txn request"),
        ErrorCode::TooLarge => (Code::InvalidArgument, "request is too large"),
        ErrorCode::Compacted => (Code::OutOfRange, "mvcc: required revision has been compacted"),
        ErrorCode::FutureRevision => (Code::OutOfRange, "mvcc: required revision is a future revision"),
        ErrorCode::LeaseNotFound => (Code::NotFound, "requested lease not found"),
        ErrorCode::LeaseExists => (Code::FailedPrecondition, "lease already exists"),
        ErrorCode::NoSpace => NO_SPACE,
        ErrorCode::Overloaded => (Code::ResourceExhausted, "too many requests"),
        ErrorCode::NoLeader if is_unknown => (Code::Unavailable, "leader changed"),
        ErrorCode::NoLeader => NO_LEADER,
        ErrorCode::NoQuorum | ErrorCode::Timeout => (Code::Unavailable, "request timed out"),
        ErrorCode::Forbidden => (Code::PermissionDenied, "permission denied"),
        ErrorCode::Unauthenticated => (Code::Unauthenticated, "invalid auth token"),
        ErrorCode::ClusterVersion => (Code::FailedPrecondition, "not capable"),
        ErrorCode::Administration(reason) => administration(reason),
        ErrorCode::Invalid | ErrorCode::IdempotencyConflict => {
            return refuse((Code::InvalidArgument, &shown_message(&error.detail)));
        }
    })
}

/// Clients log in again after the first three.
fn access(refusal: AccessError, detail: &str) -> Status {
    use Code::{FailedPrecondition, InvalidArgument};
    refuse(match refusal {
        AccessError::NoCredentials | AccessError::EmptyUserName => (InvalidArgument, "user name is empty"),
        AccessError::InvalidToken => (Code::Unauthenticated, "invalid auth token"),
        AccessError::OldToken => (InvalidArgument, "revision of auth store is old"),
        AccessError::WrongPassword => (InvalidArgument, "authentication failed, invalid user ID or password"),
        AccessError::NoPassword => {
            return Status::unknown("auth: authentication failed, password was given for no password user");
        }
        AccessError::VerifyOnly => {
            return Status::unknown("auth: token signing attempted with verify-only key");
        }
        AccessError::PermissionDenied => (Code::PermissionDenied, "permission denied"),
        AccessError::NotEnabled => (FailedPrecondition, "authentication is not enabled"),
        AccessError::NotEnabledYet | AccessError::Garbled => (Code::Unavailable, detail),
        AccessError::NoRootUser => (FailedPrecondition, "root user does not exist"),
        AccessError::NoRootRole => (FailedPrecondition, "root user does not have root role"),
        AccessError::RootProtected | AccessError::InvalidRange => {
            (InvalidArgument, "invalid auth management")
        }
        AccessError::EmptyRoleName => (InvalidArgument, "role name is empty"),
        AccessError::UserExists => (FailedPrecondition, "user name already exists"),
        AccessError::RoleExists => (FailedPrecondition, "role name already exists"),
        AccessError::UserNotFound | AccessError::UnknownUser => (FailedPrecondition, "user name not found"),
        AccessError::RoleNotFound => (FailedPrecondition, "role name not found"),
        AccessError::RoleNotGranted => (FailedPrecondition, "role is not granted to the user"),
        AccessError::PermissionNotGranted => (FailedPrecondition, "permission is not granted to the role"),
        AccessError::OverQuota => NO_SPACE,
        AccessError::Fenced => (Code::DataLoss, "corrupt cluster"),
        AccessError::TooManyLeases | AccessError::TooManyOutcomes | AccessError::TooManyPinned => {
            (Code::ResourceExhausted, detail)
        }
        _ => (FailedPrecondition, detail),
    })
}

fn administration(reason: AdminReason) -> (Code, &'static str) {
    match reason {
        AdminReason::NoLeader => NO_LEADER,
        AdminReason::LeadershipLost | AdminReason::Unknown => (Code::Unavailable, "leader changed"),
        AdminReason::Timeout => (Code::Unavailable, "request timed out"),
        AdminReason::InProgress | AdminReason::NotReady | AdminReason::Unexpected => {
            (Code::Unavailable, "unhealthy cluster")
        }
        AdminReason::NotAMember | AdminReason::Removed => (Code::NotFound, "member not found"),
        AdminReason::Already => (Code::FailedPrecondition, "can only promote a learner member"),
        AdminReason::NotCaughtUp => {
            (Code::FailedPrecondition, "can only promote a learner member which is in sync with leader")
        }
        AdminReason::NoTarget => BAD_TRANSFEREE,
        AdminReason::TooMany => (Code::FailedPrecondition, "too many learner members in cluster"),
        AdminReason::Invalid => (Code::InvalidArgument, "given member URLs are invalid"),
        AdminReason::NameTaken | AdminReason::NameInUse | AdminReason::NameHeld => {
            (Code::FailedPrecondition, "Peer URLs already exists")
        }
        AdminReason::NoQuorum
        | AdminReason::NoVoters
        | AdminReason::NeedsRecovery
        | AdminReason::NotAdmitted
        | AdminReason::FeatureLevel => {
            (Code::FailedPrecondition, "re-configuration failed due to not enough started members")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Any other code ends a client's watchers for good.
    #[test]
    fn clients_continue_after_an_election_and_after_the_end_of_a_server() {
        for code in [ErrorCode::NoLeader, ErrorCode::NoQuorum, ErrorCode::Timeout] {
            assert_eq!(status(&RequestError::new(code, "")).code(), Code::Unavailable, "{code:?}");
        }
        assert_eq!([refuse(NO_LEADER), refuse(STOPPED)].map(|status| status.code()), [Code::Unavailable; 2]);
    }
}
