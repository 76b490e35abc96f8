//! Compaction: dropping the log's beginning (paper, 7). What the state covers durably is no longer needed for a
//! restart; some entries are kept for followers, since entries are cheaper to send than the whole state.
//!
//! | kept | for | up to |
//! | --- | --- | --- |
//! | the trailing log | anybody | `trailing_entries`, and a number of bytes |
//! | more | a follower that gets a snapshot or catches up | what the disk can spare |
//! | more | one that is in touch but gets no further | `transfer_log_entries_max` |

use std::time::Duration;

use crate::paper::node::Node;
use crate::paper::progress::{Flow, Progress, SnapshotTransfer};
use crate::paper::role::Role;
use crate::types::{Instant, LogIndex};
use crate::{Effect, LogInput, Observation, Raft};

/// The log is compacted when that drops at least one in this many of the trailing entries, not at every checkpoint.
const STEPS: u64 = 8;

/// For so long after it last got further, a follower counts as catching up. Loading a large snapshot takes a while.
const CATCH_UP_PATIENCE: Duration = Duration::from_mins(2);
/// The same if it is silent. On a saturated link, its answers may take longer than an election timeout.
const SILENT_PATIENCE: Duration = Duration::from_secs(10);
/// A follower with a low disk has this long to make room by itself.
const LOW_DISK_PATIENCE: Duration = Duration::from_secs(10);

/// How a follower that lacks entries is doing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerLag {
    match_index: LogIndex,
    /// Since when it has been there.
    since: Instant,
    /// It got there by a snapshot, or from beyond the trailing log. One that has merely stopped did not.
    is_catching_up: bool,
}

/// The last entry that nobody needs, without regard to followers.
#[derive(Clone, Copy)]
struct DropLimits {
    /// What is not part of the trailing log.
    trailing: LogIndex,
    /// What goes even if a follower that is in touch needs it.
    in_touch: LogIndex,
    /// What goes even if a follower that catches up needs it.
    catching_up: LogIndex,
}

impl Raft {
    /// Drops what nobody needs, if that is enough to be worth it.
    pub(crate) fn compact(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let given_up = self.node.give_up_entries();
        let node = &self.node;
        // What was applied is known a little later than what was made durable of it.
        let covered = node.covered.min(node.log.applied());
        let limits = node.drop_limits(covered);
        // What the followers can spare, and what is dropped so that one of them gets a snapshot.
        let (mut spared, mut forced) = (covered, LogIndex(0));
        let before = node.log.before().index;
        if let Role::Leader(leader) = &mut self.role {
            for (id, progress) in &mut leader.progress {
                progress.note_lag(now, covered, limits.trailing);
                if node.product.advice.snapshot_fits.contains(id)
                    && progress.has_lagged_for(now, LOW_DISK_PATIENCE)
                {
                    // It has no room for the entries before the deletes that would make some. A snapshot skips them.
                    // It drops what it is sent without a rejection, so only its acknowledgements say where it stands.
                    progress.probe_from(progress.match_index.next(), before);
                    forced = forced.max(progress.next_index);
                } else if let Some(spares) = progress.spares(now, node.election_timeout(), limits) {
                    spared = spared.min(spares);
                }
            }
        }
        // These go even if a follower lacks them.
        let doomed = node.product.room.disk.damaged_through.max(given_up);
        let unwanted = limits.trailing.max(forced).min(spared).max(doomed);
        let through = node.settings.rules.may_drop_through(&node.log, node.covered, unwanted);
        let is_pressing =
            node.is_space_low() || node.product.room.disk.surplus_through.max(forced).max(doomed) > before;
        let step = if is_pressing { 1 } else { (node.settings.trailing_entries / STEPS).max(1) };
        if through.0 < before.0.saturating_add(step) {
            return;
        }
        self.node.log.compact(through);
        if let Role::Leader(leader) = &mut self.role {
            for progress in leader.progress.values_mut() {
                progress.on_compacted(through);
            }
        }
        out.push(Effect::Log(LogInput::Compact { through }));
        out.push(Effect::Observe(Observation::LogCompacted { through }));
    }
}

impl Progress {
    /// The follower has received a snapshot of the entries up to `index`, and catches up from there.
    pub(crate) fn resume_after_snapshot(&mut self, now: Instant, index: LogIndex, before: LogIndex) {
        self.probe_from(index.next(), before);
        self.lag = Some(FollowerLag { match_index: self.match_index, since: now, is_catching_up: true });
    }

    /// Follows whether it gets further while it lacks entries up to `covered`.
    fn note_lag(&mut self, now: Instant, covered: LogIndex, trailing: LogIndex) {
        let lag = |is_catching_up| FollowerLag { match_index: self.match_index, since: now, is_catching_up };
        self.lag = match (&self.flow, self.lag) {
            // A transfer that gets no further is ended by its sender.
            (Flow::Snapshot(SnapshotTransfer::Running { .. }), _) => Some(lag(true)),
            (Flow::Snapshot(SnapshotTransfer::Due), _) => None,
            _ if self.match_index >= covered => None,
            (_, Some(known)) if known.match_index == self.match_index => Some(known),
            (_, known) => {
                Some(lag(known.is_some_and(|known| known.is_catching_up || self.match_index < trailing)))
            }
        };
    }

    /// Whether it has been stuck in the log for this long.
    fn has_lagged_for(&self, now: Instant, time: Duration) -> bool {
        self.lag.is_some_and(|lag| now.since(lag.since) >= time)
    }

    /// The last entry that may go as far as this follower is concerned. `None` if nothing is kept for it.
    fn spares(&self, now: Instant, election_timeout: Duration, limits: DropLimits) -> Option<LogIndex> {
        let needed = match self.flow {
            Flow::Snapshot(SnapshotTransfer::Running { from }) => from,
            Flow::Snapshot(SnapshotTransfer::Due) => return None,
            Flow::Probe | Flow::Replicate(_) => self.match_index,
        };
        let patience = if self.is_active(now, SILENT_PATIENCE) { CATCH_UP_PATIENCE } else { SILENT_PATIENCE };
        if self.lag.is_some_and(|lag| lag.is_catching_up) && !self.has_lagged_for(now, patience) {
            return Some(needed.max(limits.catching_up));
        }
        self.is_active(now, election_timeout).then(|| needed.max(limits.in_touch))
    }
}

impl Node {
    /// What may go of a log whose entries up to `covered` are not needed for a restart.
    fn drop_limits(&self, covered: LogIndex) -> DropLimits {
        let room = &self.product.room.disk;
        if self.is_space_low() {
            // While deletes are still replicated, followers get them from the open segment, which stays anyway.
            let through = if self.is_reserve_spent() { covered } else { covered.min(room.closed_through) };
            return DropLimits { trailing: through, in_touch: through, catching_up: through };
        }
        let keep = |entries: u64| LogIndex(covered.0.saturating_sub(entries));
        let surplus = covered.min(room.surplus_through);
        let catching_up = if room.is_short { surplus } else { LogIndex(0) };
        DropLimits {
            trailing: keep(self.settings.trailing_entries).max(surplus),
            in_touch: keep(self.settings.transfer_log_entries_max).max(catching_up),
            catching_up,
        }
    }
}
