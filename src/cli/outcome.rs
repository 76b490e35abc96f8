//! The results that a script can tell apart with `--detailed-exit-codes`.

use kuberaft_archiver::SnapshotRefusal;
use kuberaft_client::client::ClientError;

/// Each value is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    NotFound = 6,
    ConditionFailed = 7,
    Unavailable = 8,
}

pub(super) fn is_outage(refusal: &SnapshotRefusal) -> bool {
    match refusal {
        SnapshotRefusal::Client(error) => Outcome::of(error) == Some(Outcome::Unavailable),
        SnapshotRefusal::Timeout(_) => true,
    }
}

impl Outcome {
    pub(super) fn of(error: &ClientError) -> Option<Self> {
        match error {
            ClientError::Connect { .. }
            | ClientError::NotSent(_)
            | ClientError::Broken(_)
            | ClientError::Timeout { .. } => Some(Self::Unavailable),
            ClientError::Problem(problem) => match &*problem.code {
                "not_found" | "key_not_found" | "lease_not_found" | "member_not_found" => {
                    Some(Self::NotFound)
                }
                "precondition_failed" => Some(Self::ConditionFailed),
                "no_leader" | "no_quorum" | "timeout" => Some(Self::Unavailable),
                _ => None,
            },
            _ => None,
        }
    }
}
