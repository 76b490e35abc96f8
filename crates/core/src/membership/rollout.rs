//! The steps of a rollout.

use kuberaft_types::NodeId;

/// What the leader does about pods of an old revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutStep {
    /// All pods are of the newest revision, or it is not known yet.
    Done,
    /// One is being replaced, or another condition is not met; says what is waited for.
    Wait {
        /// For people.
        why: String,
    },
    /// Evict this pod, if it is still the one of this uid.
    Evict {
        /// The pod's name.
        pod: String,
        /// Its uid.
        uid: String,
    },
    /// Only this leader's own pod is left: this member, whose pod is new, shall lead and evict it.
    HandOver(NodeId),
}
