//! The outcome of comparing the members with their StatefulSet.

use kuberaft_raft::Change;
use kuberaft_types::NodeId;

/// What the leader does about its StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reconciliation {
    /// The members are those that are wanted.
    Settled,
    /// Not now; says what is waited for.
    Wait {
        /// For people.
        why: String,
    },
    /// This leader is among those that leave: this member that stays shall lead.
    HandOver(NodeId),
    /// Remove these, at once.
    Remove(Change),
}
