//! What the core is told besides events: how much room the disks have, the time of day, and that time passes without any entry.

use super::{Dispatcher, Waiters};
use crate::kv::access::{AccessChange, Principal};
use crate::kv::internal::WallTime;
use crate::kv::{Submission, Work};
use crate::raft::internal::DiskRoom;
use crate::types::Instant;

/// Tells the core what is known of disks now.
pub fn set_disk_room<W: Waiters>(dispatcher: &mut Dispatcher<W>, now: Instant, room: DiskRoom) {
    dispatcher.core.set_room(now, room, &mut dispatcher.out);
}

/// Tells the core what the wall clock shows at `now`. Call it before each turn, because that clock can be set.
pub fn set_wall_clock<W: Waiters>(dispatcher: &mut Dispatcher<W>, now: Instant, time: WallTime) {
    dispatcher.core.set_wall_clock(now, time);
}

/// Gives the log and apply a job if they have none. Both do their upkeep as part of a job: compaction of history, a view for a
/// collection, removal of segments. A node whose disk is full has no entries to wait for.
pub fn request_upkeep<W: Waiters>(dispatcher: &mut Dispatcher<W>) {
    let is_running = dispatcher.stopping.is_none();
    dispatcher.is_log_tick_due = is_running && dispatcher.log_jobs == 0;
    dispatcher.is_apply_tick_due = is_running && dispatcher.apply_jobs == 0;
}

/// Tells the core that its connection to `peer` broke, and that a new one was refused.
pub fn note_refused<W: Waiters>(dispatcher: &mut Dispatcher<W>, now: Instant, peer: crate::types::NodeId) {
    dispatcher.core.note_refused(now, peer);
}

pub(super) fn memory_quota_entry(bytes: u64) -> bytes::Bytes {
    Submission {
        principal: Some(Principal::Member),
        shown: Vec::new(),
        work: Work::Access(AccessChange::SetMemoryQuota(bytes)),
    }
    .encode()
}

/// Turns pre-votes on or off, for the playground.
pub fn set_pre_vote<W: Waiters>(dispatcher: &mut Dispatcher<W>, is_on: bool) {
    dispatcher.core.set_pre_vote(is_on);
}
