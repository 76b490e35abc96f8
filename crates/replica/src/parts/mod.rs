//! A replica in parts without threads or I/O of their own: core, log and apply; in addition to them the checkpointer, and
//! snapshots from and to other replicas.
//!
//! Each part takes input and fills an output; the caller carries the outputs to the next part, in order.
//! The driver gives each part a thread and a bounded queue. What must stay in order travels in one queue: an
//! acknowledgement goes through the log's queue behind the append that it depends on, a confirmed read through apply's
//! queue behind the entries it must see.

pub mod admission;
mod apply;
pub mod archive;
mod checkpointer;
mod disk_policy;
mod lanes;
mod light;
mod log;
mod log_hold;
mod log_repair;
pub mod recovery;
mod renewals;
mod retention;
mod room;
mod routing;
mod shared_store;
pub mod snapshot;
mod start;
#[cfg(test)]
mod tests;
pub mod turn;

pub use apply::{Apply, ApplyError, BatchOutput, Unappliable};
pub use checkpointer::{BatchChanges, Checkpointer};
pub use disk_policy::{DiskMeasurement, DiskPolicy, DiskRoom, DiskVerdict, LogExtent};
pub use log::{LogOutput, LogPage, ReplicaLog, TRAILING_BYTES};
pub use log_hold::LogHold;
pub use log_repair::LogCondition;
pub use retention::{HistoryCut, RetentionSettings, TwoQuotas};
pub use room::{frees_space, quota_of_volume, volume_bytes};
pub use shared_store::{SharedStore, StoreGuard, StoreSummary};
pub use snapshot::incoming::NoStaging;
pub use snapshot::receiving::expected_disk_bytes;
pub use start::{ReplicaParts, StartSettings, recover_on_disk, start_replica};
pub use turn::upkeep::Circumstances;
pub use turn::{Core, CoreOutput};
