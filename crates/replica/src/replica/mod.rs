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

#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::{ApplyOutput, Changes};
pub(crate) use apply::BatchOutput;
pub use apply::{Apply, ApplyError, Unappliable};

pub(crate) use checkpointer::BatchChanges;
pub use checkpointer::Checkpointer;
pub use log::{LogOutput, LogPage, ReplicaLog};
pub use retention::RetentionSettings;
pub use shared_store::{SharedStore, StoreGuard, StoreSummary};
pub use turn::{Core, CoreOutput};

/// What other crates of the workspace need of a replica. It is not part of the API.
#[doc(hidden)]
pub mod internal {
    pub use super::apply::{BatchApply, BatchOutput};
    pub use super::archive::replay::PageReplay;
    pub use super::checkpointer::{BatchChanges, CheckpointWork};
    pub use super::disk_policy::{DiskMeasurement, DiskPolicy, DiskRoom, DiskVerdict, LogExtent};
    pub use super::log::{TRAILING_BYTES, log_extent, segment_bytes, set_trailing_bytes};
    pub use super::log_hold::LogHold;
    pub use super::log_repair::{LogCondition, note_log_failure, tend_log};
    pub use super::retention::{HistoryCut, TwoQuotas};
    pub use super::room::{frees_space, quota_of_volume, volume_bytes};
    pub use super::routing::{checkpointed, heed};
    pub use super::shared_store::on_compacted_history;
    pub use super::snapshot::incoming::NoStaging;
    pub use super::snapshot::receiving::{expected_disk_bytes, intake, set_gate, set_replaced_bytes};
    pub use super::start::{ReplicaParts, StartSettings, recover_on_disk, start_replica};
    pub use super::turn::upkeep::{Circumstances, inform, request_upkeep, set_circumstances};
}
