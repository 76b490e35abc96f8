//! Limits and times of requests.

use std::time::Duration;

use clap::ValueEnum;
use kuberaft_types::FeatureLevel;

/// Operations that a transaction may have, as in etcd.
pub const TXN_OPS_MAX: usize = 128;

/// Limits and times of requests. All limits are inclusive: exactly at the limit is accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct ServiceSettings {
    /// Longest a request may take; a client can only shorten it.
    pub request_timeout: Duration,
    /// A request that takes as long is logged.
    pub slow_request: Duration,
    /// Bytes of a key.
    pub key_bytes_max: usize,
    /// Bytes of a value.
    pub value_bytes_max: usize,
    /// Bytes of a whole request.
    pub request_bytes_max: usize,
    /// Memory for bodies of requests that are in progress, in bytes: one waits for its share before it is read, and is
    /// refused if there is none before its deadline.
    pub request_memory_bytes: usize,
    /// The same for answers with large values, until clients have taken them.
    pub answer_memory_bytes: usize,
    /// Whether members connect to each other under TLS.
    pub has_peer_tls: bool,
    /// Where requests of administrators are taken from.
    pub admin_access: AdminAccess,
    /// Time over which a snapshot's pace is averaged before it counts as slow.
    pub snapshot_pace_time: Duration,
    /// A watcher of the etcd v3 API that asked for it hears after this time without changes how far it is.
    pub watch_progress_interval: Duration,
    /// The version of etcd whose API this is. Clients decide by it what they may ask for.
    pub etcd_version: String,
    /// The highest feature level that this node's program understands; shown, not used.
    pub feature_level: FeatureLevel,
    /// A node further behind the commit index than this is not ready. In entries.
    pub ready_lag_entries_max: u64,
    /// Compares of a transaction, and operations in each of its branches.
    pub txn_ops_max: usize,
    /// etcd's API adds or removes a voter only if the voters that have been connected for this long would be a majority
    /// afterwards. `None`: the present voters need a majority.
    pub settle_time: Option<Duration>,
    /// Hash the store at each compaction, as etcd does, and return that from `HashKV`. It reads every key.
    pub hashes_compactions: bool,
    /// Without a quorum, etcd's `Snapshot` sends this member's own state, as etcd does, instead of failing.
    pub sends_local_snapshot: bool,
    /// Calls of etcd's API wait until the node has been ready once, and no state from before the start is trusted.
    pub waits_until_ready: bool,
    /// Large values of new writes are compressed, once the feature level allows it.
    pub compresses: bool,
}

impl Default for ServiceSettings {
    fn default() -> Self {
        Self {
            request_timeout: Duration::from_secs(5),
            slow_request: Duration::from_secs(1),
            key_bytes_max: 4 << 10,
            value_bytes_max: 3 << 19,
            request_bytes_max: 2 << 20,
            request_memory_bytes: 16 << 20,
            answer_memory_bytes: 32 << 20,
            has_peer_tls: false,
            admin_access: AdminAccess::Loopback,
            snapshot_pace_time: Duration::from_mins(1),
            watch_progress_interval: Duration::from_mins(10),
            etcd_version: "3.6.0".into(),
            feature_level: FeatureLevel(0),
            ready_lag_entries_max: 5_000,
            txn_ops_max: TXN_OPS_MAX,
            settle_time: None,
            hashes_compactions: false,
            sends_local_snapshot: false,
            waits_until_ready: false,
            compresses: true,
        }
    }
}

/// Where requests of administrators are taken from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum AdminAccess {
    /// From loopback, and from administrators that show who they are.
    #[default]
    Loopback,
    /// From everywhere.
    Network,
}
