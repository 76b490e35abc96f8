//! What the core is told besides events: how much room the disks have, and that time passes without any entry.

use super::{Dispatcher, Waiters};
use crate::raft::internal::DiskRoom;
use crate::types::Instant;

impl<W: Waiters> Dispatcher<W> {
    /// Tells the core what is known of disks now.
    #[doc(hidden)]
    pub fn set_room(&mut self, now: Instant, room: DiskRoom) {
        self.core.set_room(now, room, &mut self.out);
    }

    /// Gives the log and apply a job if they have none. Both do their upkeep as part of a job: compaction of history, a view for a
    /// collection, removal of segments. A node whose disk is full has no entries to wait for.
    #[doc(hidden)]
    pub fn tick(&mut self) {
        let is_running = self.stopping.is_none();
        self.is_log_tick_due = is_running && self.log_jobs == 0;
        self.is_apply_tick_due = is_running && self.apply_jobs == 0;
    }
}
