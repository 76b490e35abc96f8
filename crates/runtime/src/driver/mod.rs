//! Runs a replica: a thread each for core, log, apply, checkpoint and segment preparation, bounded queues between them.
//!
//! ```text
//!  clients ──▶ ┌──────┐ appends, acknowledgements ┌─────┐ promises ──▶ peers
//!  peers ────▶ │ core │ ────────────────────────▶ │ log │
//!  (done) ───▶ └──────┘ ◀── durable, loaded ───── └─────┘
//!                 │ committed entries, confirmed reads
//!                 ▼
//!              ┌───────┐ answers ──▶ clients      ┌────────────┐
//!              │ apply │ ───────── changes ─────▶ │ checkpoint │ (sled)
//!              └───────┘                          └────────────┘
//! ```
//!
//! The core never blocks: it holds credits for the queues of log and apply, and takes no new messages or requests
//! without one for the log. What waits for apply is bounded by the core, in bytes. Queues back to the core have room
//! for every outstanding job.

mod apply_thread;
mod checkpoint;
mod clock;
mod core_inputs;
mod core_thread;
mod defragmenter;
mod doorbell;
mod events;
mod gathering;
mod handle;
mod inbox;
mod launch;
mod log_thread;
#[cfg(any(test, feature = "fuzzing"))]
#[allow(clippy::unwrap_used, dead_code, reason = "for tests, and for fuzz targets, which use less of it")]
mod memory_replica;
mod messages;
mod observe;
mod repair_thread;
mod samples;
mod scrub_thread;
mod segments_thread;
mod shutdown;
mod snapshots;
mod space_thread;
mod stamps;
mod supervised;
mod value_cache;

use std::sync::Arc;
use std::time::Duration;

pub use clock::{now, wall_time};
#[cfg(any(test, feature = "fuzzing"))]
pub use handle::MemoryReplica;
pub use handle::{
    AdminRefusal, Change, Configuration, Entry, EventStream, Events, Handle, LeaseCall, LogPage, Member,
    NewMember, NextEvent, Observation, Observed, Payload, PeerStatus, Refusal, RefusalReason, ReplicaStatus,
    RoleName, Sample, SampleStream, Save, StoreGuard, StoreSummary, WriteOutcome, WriteSource, unix_ms,
};
pub use inbox::{Inbox, PeerNews, note_news};
use kuberaft_raft::Message;
pub use kuberaft_raft::internal::ElectionCause;
use kuberaft_replica::storage::space::Space;
use kuberaft_replica::storage::wal::Options;
use kuberaft_types::NodeId;
pub use launch::{ReplicaHost, launch_on_disk};
#[cfg(any(test, feature = "fuzzing"))]
pub use memory_replica::cluster::MemoryCluster;
pub use shutdown::{ReplicaFailure, RunningReplica};
pub use snapshots::SendSnapshot;
pub use space_thread::FreeBytes;
pub use supervised::{SupervisedReplica, replica_facts};

/// Limits and intervals of the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriverSettings {
    /// Clients' requests that may wait for the core; one more is refused as overloaded.
    pub request_queue: usize,
    /// Peers' messages that may wait for the core; one more is dropped.
    pub message_queue: usize,
    /// The same in bytes; one message always fits.
    pub message_queue_bytes: usize,
    /// Time between checkpoints of the applied state.
    pub checkpoint_interval: Duration,
    /// With less free space on the data directory's disk the node takes no entries; in bytes, 0: never.
    pub disk_reserve_bytes: u64,
    /// Time between two scrubs of the stored data; zero: never.
    pub log_scrub_interval: Duration,
}

impl Default for DriverSettings {
    fn default() -> Self {
        Self {
            request_queue: 16_384,
            message_queue: 4_096,
            message_queue_bytes: 32 << 20,
            checkpoint_interval: Duration::from_secs(5),
            disk_reserve_bytes: Space::default_reserve_bytes(&Options::default()),
            log_scrub_interval: Duration::from_hours(24),
        }
    }
}

/// When a message leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// At once.
    Now,
    /// With the next one to the same peer, which the caller is about to send. They share a system call, and a turn of the peer's core.
    WithNext,
}

/// Hands a message to the transport; false if it was dropped.
pub type Send = Arc<dyn Fn(NodeId, Message, Departure) -> bool + std::marker::Send + Sync>;

/// Told of every configuration that comes into force, within a turn of the core.
pub type OnConfiguration = Box<dyn FnMut(&Configuration) + std::marker::Send>;

/// What a replica sends, and to whom.
pub struct Outlets {
    /// To the peers.
    pub send: Send,
    /// Snapshots to the peers.
    pub send_snapshot: SendSnapshot,
    /// Told of configurations.
    pub on_configuration: OnConfiguration,
}
