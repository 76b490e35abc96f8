//! Compaction: dropping the log's beginning (paper, 7). What the state covers durably is no longer needed for a
//! restart; some entries are kept for followers, since entries are cheaper to send than the whole state.

use std::time::Duration;

use super::node::Node;
use super::progress::{Flow, Progress, SnapshotTransfer};
use super::role::{Leader, Role};
use super::{Effect, LogInput, Observation, Raft};
use crate::types::{Instant, LogIndex};

/// The log is compacted when that drops at least one in this many of the trailing entries, not at every checkpoint.
const STEPS: u64 = 8;

impl Raft {
    /// Drops what nobody needs, if that is enough to be worth it.
    pub(super) fn compact(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let needed = match &self.role {
            Role::Leader(leader) => leader.needs_of_log(now, self.node.election_timeout()),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => None,
        };
        let through = self.node.compactable(needed);
        let trailing = self.node.settings.trailing_entries;
        let step = if self.node.is_space_low() { 1 } else { (trailing / STEPS).max(1) };
        let before = self.node.log.before().index;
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

impl Leader {
    /// The last entry that no follower needs: what those in touch lack is kept, and what will be needed behind snapshots
    /// under way. `None` if nobody needs any.
    fn needs_of_log(&self, now: Instant, election_timeout: Duration) -> Option<LogIndex> {
        let needed = |progress: &Progress| match progress.flow {
            Flow::Snapshot(SnapshotTransfer::Running { from }) => Some(from),
            Flow::Snapshot(SnapshotTransfer::Due) => None,
            Flow::Probe | Flow::Replicate(_) => {
                progress.is_active(now, election_timeout).then_some(progress.match_index)
            }
        };
        self.progress.values().filter_map(needed).min()
    }
}

impl Node {
    /// The last entry that nobody needs. Kept are the trailing entries and, at a leader, what its followers need behind
    /// `needed`; the latter only up to `transfer_log_entries_max` entries. While space is low, nothing is kept but what a
    /// restart needs.
    fn compactable(&self, needed: Option<LogIndex>) -> LogIndex {
        // What was applied is known a little later than what was made durable of it.
        let covered = self.covered.min(self.log.applied());
        let keep = |entries: u64| LogIndex(covered.0.saturating_sub(entries));
        let mut unwanted = covered;
        if !self.is_space_low() {
            unwanted = keep(self.settings.trailing_entries);
            if let Some(needed) = needed {
                unwanted = unwanted.min(needed.max(keep(self.settings.transfer_log_entries_max)));
            }
        }
        self.settings.rules.may_drop_through(&self.log, self.covered, unwanted)
    }
}
