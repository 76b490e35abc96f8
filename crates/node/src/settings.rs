//! Limits and times of requests.

use std::time::Duration;

use clap::ValueEnum;

use crate::types::FeatureLevel;

/// Limits and times of requests. All limits are inclusive: exactly at the limit is accepted.
#[derive(Clone, Debug)]
pub struct ServiceSettings {
    /// Longest a request may take; a client can only shorten it. Default 5 s.
    pub request_timeout: Duration,
    /// A request that takes as long is logged. Default 1 s.
    pub slow_request: Duration,
    /// Bytes of a key. Default 4 KiB.
    pub key_bytes_max: usize,
    /// Bytes of a value. Default 1.5 MiB.
    pub value_bytes_max: usize,
    /// Bytes of a whole request. Default 2 MiB.
    pub request_bytes_max: usize,
    /// Memory for bodies of requests that are in progress, in bytes: one waits for its share before it is read, and is
    /// refused if there is none before its deadline. Default 16 MiB.
    pub request_memory_bytes: usize,
    /// The same for answers with large values, until clients have taken them. Default 32 MiB.
    pub answer_memory_bytes: usize,
    /// Whether members connect to each other under TLS.
    pub has_peer_tls: bool,
    /// Where requests of administrators are taken from. Default: from loopback.
    pub admin_access: AdminAccess,
    /// Time over which a snapshot's pace is averaged before it counts as slow. Default one minute.
    pub snapshot_pace_time: Duration,
    /// A watcher of the etcd v3 API that asked for it hears after this time without changes how far it is. Default ten
    /// minutes.
    pub watch_progress_interval: Duration,
    /// The version of etcd whose API this is. Clients decide by it what they may ask for. Default 3.6.0.
    pub etcd_version: String,
    /// The highest feature level that this node's program understands; shown, not used.
    pub feature_level: FeatureLevel,
    /// A node further behind the commit index than this is not ready. Entries, default 5,000.
    pub ready_lag_entries_max: u64,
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
