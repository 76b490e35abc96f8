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
mod retention;
mod room;
mod routing;
mod shared_store;
pub mod snapshot;
mod start;
#[cfg(test)]
mod tests;
pub mod turn;

pub use apply::{Apply, ApplyError, Unappliable};
pub use checkpointer::Checkpointer;
pub use log::{LogOutput, LogPage, ReplicaLog};
pub use retention::RetentionSettings;
pub use shared_store::{SharedStore, StoreGuard, StoreSummary};
pub use turn::{Core, CoreOutput};

pub use crate::parts::apply::BatchOutput;
pub use crate::parts::checkpointer::BatchChanges;
pub use crate::parts::disk_policy::{DiskMeasurement, DiskPolicy, DiskRoom, DiskVerdict, LogExtent};
pub use crate::parts::log::TRAILING_BYTES;
pub use crate::parts::log_hold::LogHold;
pub use crate::parts::log_repair::LogCondition;
pub use crate::parts::retention::{HistoryCut, TwoQuotas};
pub use crate::parts::room::{frees_space, quota_of_volume, volume_bytes};
pub use crate::parts::snapshot::incoming::NoStaging;
pub use crate::parts::snapshot::receiving::expected_disk_bytes;
pub use crate::parts::start::{ReplicaParts, StartSettings, recover_on_disk, start_replica};
pub use crate::parts::turn::upkeep::Circumstances;
