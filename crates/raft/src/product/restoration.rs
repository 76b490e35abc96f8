//! A member whose log and votes are whole keeps voting and acknowledging, even if it cannot apply.
//!
//! ```text
//! apply stands still    committed entries leave the memory, so that only the disk bounds the log
//! it needs a new state  the leader sends a snapshot next to the entries, which never pause
//! that does not fit     the log drops the committed entries that the supervisor has found safe elsewhere
//! apply goes on         what has left the memory is read back from the log
//! ```
//!
//! Such a member stands for election only if nobody else has won, because its log may have entries that the others need.

use std::time::Duration;

use crate::paper::leader::Leading;
use crate::paper::node::{APPLY_ENTRIES_MAX, Node};
use crate::types::{Instant, LogIndex, LogPosition, NodeId};
use crate::{ApplyInput, Effect, Entry, LogInput, Observation, Payload, Raft};

/// Until a failed read of the log is repeated.
const LOAD_RETRY: Duration = Duration::from_secs(1);
/// A follower's request outlives the transfer that has met it, until the leader has its next bulletin.
const RESEND_AFTER: Duration = Duration::from_secs(5);

/// The read of the own log for apply.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum ReplayLoad {
    #[default]
    Idle,
    Running,
    FailedAt(Instant),
}

/// A snapshot for a follower that has the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Restoration {
    /// It is cut once this entry is applied, which the follower cannot have handed to its own apply.
    Due(LogIndex),
    Running(LogIndex),
    SentAt(Instant),
}

/// Returns the entry before the first one of the log.
#[must_use]
pub fn before_log(raft: &Raft) -> LogPosition {
    raft.node.log.before()
}

impl Node {
    /// The start has applied the log up to `applied`, below the commit index, and has dropped its first entries.
    pub(crate) fn on_replayed(&mut self, applied: Option<LogIndex>, dropped_through: LogIndex) {
        self.log.rewind(applied);
        if dropped_through > self.log.before().index {
            self.log.compact(dropped_through);
            self.covered = dropped_through;
        }
    }

    pub(crate) fn is_stateless(&self) -> bool {
        !self.log.has_state() || self.product.advice.stateless.contains(&self.id)
    }

    /// Whether committed entries leave the memory before they are applied.
    pub(crate) fn spills(&self) -> bool {
        self.product.advice.holds_apply || !self.log.has_state() || self.log.is_replaying()
    }

    /// Whether a snapshot may replace the state although the log has all of its entries. It must lie beyond what apply has been
    /// given, because apply may get the value that it waits for at any moment.
    pub(crate) fn may_restore(&self, snapshot: LogPosition) -> bool {
        self.is_stateless() && !self.log.is_installing() && snapshot.index > self.log.handed()
    }

    /// Gives up applying the entries that the supervisor wants dropped, and returns the last of them. Compaction then drops them like
    /// any others, so the term, the vote and the last entry's position stay, and with them every promise to a candidate or a leader.
    pub(crate) fn give_up_entries(&mut self) -> LogIndex {
        // A state, even one that cannot apply at present, would no longer fit its log at the next start.
        if self.log.has_state() {
            return LogIndex(0);
        }
        // Beyond the own commit index, this log may differ from the one that the others have applied.
        let settled = self.log.commit().min(self.log.durable());
        let through =
            self.product.advice.drop_log_through.min(settled).min(self.product.room.disk.closed_through);
        self.log.skip_through(through);
        self.covered = self.covered.max(through);
        through
    }

    /// Reads the next entries for apply from the disk, if they are no longer in memory.
    pub(crate) fn load_for_apply(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let is_free = match self.product.replay_load {
            ReplayLoad::Idle => true,
            ReplayLoad::Running => false,
            ReplayLoad::FailedAt(at) => now.since(at) >= LOAD_RETRY,
        };
        if let Some((from, through)) = self.log.next_to_load().filter(|_| is_free) {
            let through = through.min(LogIndex(from.0 + APPLY_ENTRIES_MAX as u64 - 1));
            let bytes_max = self.settings.window_bytes;
            out.push(Effect::Log(LogInput::Load { peer: self.id, from, through, bytes_max }));
            self.product.replay_load = ReplayLoad::Running;
        }
    }

    pub(crate) fn on_loaded_for_apply(&mut self, now: Instant, entries: Vec<Entry>, out: &mut Vec<Effect>) {
        self.product.replay_load =
            if entries.is_empty() { ReplayLoad::FailedAt(now) } else { ReplayLoad::Idle };
        if self.log.hand_out_loaded(&entries) {
            self.pass_to_apply(entries, out);
        }
    }
}

impl Leading<'_> {
    /// Sends the state to the followers that ask for it. Their entries keep flowing, since the quorum may depend on them.
    pub(crate) fn restore_followers(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let (term, timeout) = (self.node.hard_state.term, self.node.election_timeout());
        let (handed, next) = (self.node.log.handed(), self.node.log.last().index.next());
        let is_able = !self.node.is_stateless() && self.leader.transfer.is_none();
        let mut needs_entry = false;
        for (to, progress) in &mut self.leader.progress {
            let is_asked = self.node.product.advice.awaiting_state.contains(to);
            let may_begin =
                is_asked && is_able && progress.is_active(now, timeout) && !progress.gets_snapshot();
            progress.restoration = match progress.restoration {
                Some(Restoration::SentAt(at)) if now.since(at) >= RESEND_AFTER => None,
                Some(Restoration::Due(_)) if !is_asked => None,
                Some(Restoration::Due(index)) if may_begin && index <= handed => {
                    out.push(Effect::Apply(ApplyInput::SendSnapshot {
                        to: *to,
                        session: progress.session,
                        term,
                    }));
                    out.push(Effect::Observe(Observation::SnapshotStarted { to: *to }));
                    Some(Restoration::Running(index))
                }
                None if may_begin => {
                    needs_entry = true;
                    Some(Restoration::Due(next))
                }
                unchanged => unchanged,
            };
        }
        if needs_entry {
            self.append_batch(now, vec![Payload::Noop], out);
        }
    }

    /// Takes the end of a transfer to `to`. Returns false if it was not one of these.
    pub(crate) fn end_restoration(&mut self, now: Instant, to: NodeId, is_sent: bool) -> bool {
        let Some(progress) = self.leader.progress.get_mut(&to) else { return false };
        let Some(Restoration::Running(index)) = progress.restoration else { return false };
        progress.restoration = Some(if is_sent { Restoration::SentAt(now) } else { Restoration::Due(index) });
        true
    }
}
