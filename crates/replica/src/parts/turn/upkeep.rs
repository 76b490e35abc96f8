//! What the core is told besides events: how much room the disks have, the time of day, and that time passes without any entry.

use std::collections::BTreeSet;

use kuberaft_core::kv::access::{AccessChange, Principal};
use kuberaft_core::kv::{Submission, Work};
use kuberaft_raft::internal::{Advice, Input};
use kuberaft_types::{Instant, LogIndex, NodeId};

use super::{Dispatcher, Waiters};
use crate::parts::disk_policy::{DiskRoom, LogExtent};

/// The core's inputs that change seldom.
#[derive(Clone, Default)]
pub struct Circumstances {
    /// From the disk policy.
    pub room: DiskRoom,
    /// From the log.
    pub log: LogExtent,
    /// From the log's repair.
    pub damaged_through: LogIndex,
    /// From the supervisor.
    pub advice: Advice,
    /// From the transport: the members that have watchers.
    pub watched: BTreeSet<NodeId>,
}

pub(super) fn memory_quota_entry(bytes: u64) -> bytes::Bytes {
    Submission {
        principal: Some(Principal::Member),
        shown: Vec::new(),
        work: Work::Access(AccessChange::SetMemoryQuota(bytes)),
    }
    .encode()
}

impl<W: Waiters> Dispatcher<W> {
    /// Tells them to the core.
    pub fn set_circumstances(&mut self, now: Instant, known: Circumstances) {
        self.core.set_circumstances(now, known, &mut self.out);
    }

    /// Gives the core an input that is no event, such as the time of day.
    #[inline]
    pub fn inform(&mut self, now: Instant, input: Input) {
        self.core.inform(now, input, &mut self.out);
    }

    /// Gives the log and apply a job if they have none. Both do their upkeep as part of a job: compaction of history, a view for a
    /// collection, removal of segments. A node whose disk is full has no entries to wait for.
    pub fn request_upkeep(&mut self) {
        let is_running = self.stopping.is_none();
        self.is_log_tick_due = is_running && self.log_jobs == 0;
        self.is_apply_tick_due = is_running && self.apply_jobs == 0;
    }
}
