//! Limits that etcd's operators can set, and [`ServiceSettings`](super::ServiceSettings) has no field for.

use std::sync::Arc;
use std::time::Duration;

use crate::types::NodeId;

/// For how long this node has been connected to a member, if it is.
pub type ConnectedFor = Arc<dyn Fn(NodeId) -> Option<Duration> + Send + Sync>;

/// Limits of transactions and of changes of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct RuleSettings {
    /// Compares of a transaction, and operations in each of its branches. Default [`TXN_OPS_MAX`].
    pub txn_ops_max: usize,
    /// etcd's API adds or removes a voter only if the voters that have been connected for this long would be a majority
    /// afterwards. Default `None`: the present voters need a majority.
    pub settle_time: Option<Duration>,
    /// Hash the store at each compaction, as etcd does, and return that from `HashKV`. It reads every key. Default false.
    pub hashes_compactions: bool,
    /// Without a quorum, etcd's `Snapshot` sends this member's own state, as etcd does, instead of failing. Default false.
    pub sends_local_snapshot: bool,
    /// Calls of etcd's API wait until the node has been ready once. Default false.
    pub(super) waits_until_ready: bool,
    /// Large values of new writes are compressed, once the feature level allows it. Default true.
    pub(super) compresses: bool,
}

impl Default for RuleSettings {
    fn default() -> Self {
        Self {
            txn_ops_max: TXN_OPS_MAX,
            settle_time: None,
            hashes_compactions: false,
            sends_local_snapshot: false,
            waits_until_ready: false,
            compresses: true,
        }
    }
}

/// Operations that a transaction may have, as in etcd.
pub const TXN_OPS_MAX: usize = 128;
