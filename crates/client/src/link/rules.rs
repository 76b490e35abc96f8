//! The parts of the policy on which the guarantees of watches, leases and locks depend. `planted.rs` has a wrong version of each.
#![expect(clippy::unused_self, reason = "the rules that a client carries may be other ones")]

use std::time::Duration;

use crate::types::Revision;

/// How often a member is asked to confirm that a quiet watch is alive.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// A sign of life may be this late. It is longer than an election, and than most pauses of a process.
const LATENESS_MAX: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {}

impl Rules {
    /// Whether new calls avoid a member that has responded to none for so long, even if their callers have cancelled them.
    pub(super) fn avoids_member(self, silent_for: Duration, share: Duration) -> bool {
        silent_for >= share.min(LATENESS_MAX)
    }

    /// Returns how many of a name's addresses take turns.
    pub(super) fn addresses_in_turn(self, count: usize) -> usize {
        count
    }

    /// Whether a write tells the cluster since when it may have been applied.
    pub(super) fn bounds_writes(self) -> bool {
        true
    }

    /// Returns after how much silence a watch leaves a member that has promised an event in each `interval`.
    pub(super) fn watch_patience(self, interval: Duration) -> Duration {
        interval + LATENESS_MAX
    }

    /// Whether a member without a leader will do for a watch. It can still deliver its history.
    pub(super) fn watches_without_leader(self, has_tried_all: bool) -> bool {
        has_tried_all
    }

    /// Returns when such a watch looks for a leader again.
    pub(super) fn fallback_time(self) -> Duration {
        PROGRESS_INTERVAL
    }

    /// Returns after which revision a watch resumes that has received everything `through` this one.
    pub(super) fn resume_after(self, through: Option<Revision>) -> Option<Revision> {
        through
    }

    /// Whether a call that was cancelled while it joined a queue waits for that write, and then undoes it.
    pub(crate) fn undoes_pending_join(self) -> bool {
        true
    }

    /// Returns how long a renewal waits for one member. Two thirds of the TTL are left, which is enough to try six.
    pub(super) fn renewal_patience(self, ttl: Duration) -> Duration {
        (ttl / 10).min(LATENESS_MAX)
    }

    /// Returns how long a holder may count on its lease after it has sent a renewal. The margin is for clocks that run at
    /// different rates, and for the holder to react.
    pub(super) fn lease_time(self, ttl: Duration) -> Duration {
        ttl.saturating_sub(ttl / 20)
    }
}
