//! Commit at a follower: among three voters, a write takes one round trip at whichever of them it arrives.
//!
//! A follower normally learns of a commit from its leader, a round trip after it has the entry. But the two are a majority of
//! three. So the leader *announces* how far its own log is durable, and a follower that has flushed those entries commits them.
//!
//! # Why no entry is lost
//!
//! The follower decides as a leader does (paper, 5.4.2), on the same facts:
//!
//! 1. The entry is durable at the leader, which announces only what it has flushed, and at the follower.
//! 2. Both had it before they voted in any later term, because an announcement counts only in its own term.
//! 3. It is an entry of that term. One of an earlier term can be on a majority and still be replaced (paper, figure 8).
//! 4. The two are a majority. The leader announces only to a voter, and only while its latest configuration is committed and has
//!    three voters. A later configuration follows the announced entries in the log, so whoever has it has them too.
//!
//! So every later leader has the entry, and commits it with its no-op before it serves a read.
//!
//! # Why no read is stale
//!
//! A follower may now respond to a write that its leader does not know to be committed, so the leader's commit index is no longer
//! a read index (thesis, 6.4). But no follower commits more than was announced to it. So a read also waits for the highest index
//! that had been announced when it reached the leader. That index need not be committed yet, and never moves a commit index.
//!
//! # Why reads do not wait for stalled disks
//!
//! An announced entry is never committed if neither follower can flush it. Then the followers' echoes free the reads: one that
//! says how far its log is durable, *after* a read began, had committed no more than that before. Its commit index would not do,
//! since a restart lowers it. Only a silent follower may have committed all that was announced to it. Reads then wait until the
//! other one has flushed those entries.

use super::reads::Confirming;
use crate::paper::follower::Following;
use crate::paper::leader::Leading;
use crate::paper::node::Node;
use crate::paper::progress::{Flow, Progress};
use crate::paper::role::Leader;
use crate::types::{Instant, LogIndex, NodeId, Term};
use crate::{Effect, Signal};

/// What a leader knows of the entries that one follower may have committed by itself.
#[derive(Debug, Default)]
pub(crate) struct Announced {
    /// The highest index that was announced to it.
    index: LogIndex,
    /// The latest round whose echo said how far its log was durable.
    echoed_round: u64,
    echoed_durable: LogIndex,
}

impl Announced {
    pub(crate) fn note_echo(&mut self, round: u64, durable: LogIndex) {
        self.echoed_round = round;
        self.echoed_durable = durable;
    }
}

impl Progress {
    /// Returns how far the follower commits without being told: it has acknowledged these entries, and they were announced to it.
    pub(crate) fn commits_by_itself(&self) -> LogIndex {
        // Otherwise a message was dropped, which may have been the announcement.
        let is_in_step = matches!(self.flow, Flow::Replicate(_));
        if is_in_step { self.announced.index.min(self.match_index) } else { LogIndex(0) }
    }
}

impl Leader {
    /// Returns the index that a read must wait for beyond the commit index, or 0 if there is none.
    pub(crate) fn announced_index(&self, node: &Node) -> LogIndex {
        let highest = self.progress.values().map(|progress| progress.announced.index).max();
        let uncommitted = highest.filter(|index| *index > node.log.commit());
        node.settings.rules.read_awaits(uncommitted.unwrap_or_default())
    }
}

impl Leading<'_> {
    /// After a flush: announces it to the followers whose clients wait for these entries, as writers, readers or watchers.
    pub(crate) fn announce(&mut self, out: &mut Vec<Effect>) {
        let Node { settings, log, .. } = &*self.node;
        let Some(configuration) = log.configuration() else { return };
        let durable = settings.rules.may_announce_through(log);
        // Under a lease, a read takes no round trip, so it would notice the wait for an announced entry.
        let is_on = settings.follower_commit_level.is_some_and(|level| configuration.feature_level >= level)
            && !settings.lease_reads;
        if !is_on || durable <= log.commit() || log.configuration_index() > log.commit() {
            return;
        }
        for (to, progress) in &mut self.leader.progress {
            let awaited = progress.awaits_through(self.node.eager_followers().contains(to));
            // Reads would wait for an announced entry, so it must be on its way to this follower.
            let index = durable.min(progress.next_index.prev());
            if index.min(awaited) > progress.announced.index.max(log.commit())
                && matches!(progress.flow, Flow::Replicate(_))
                && !progress.lost
                && settings.rules.pair_commits(configuration, self.node.id, *to)
            {
                progress.announced.index = index;
                let signal = Signal::Announce { term: self.node.hard_state.term, index };
                out.push(Effect::Send { to: *to, signal });
            }
        }
    }

    /// A read at `peer` waits for the announced `index`, which that member must now be able to commit.
    pub(crate) fn await_at(&mut self, peer: NodeId, index: LogIndex, out: &mut Vec<Effect>) {
        let progress = self.leader.progress.get_mut(&peer);
        if let Some(progress) = progress.filter(|progress| index > progress.awaited_through) {
            progress.awaited_through = index;
            self.announce(out);
            self.tell_commit(out);
        }
    }

    /// Returns the index that the reads of a round must see, by what the followers have echoed so far.
    pub(crate) fn read_index_of(&self, reads: &Confirming) -> LogIndex {
        let rules = self.node.settings.rules;
        let may_have_committed = |Progress { announced, .. }: &Progress| {
            let is_bounded = rules.echo_bounds_commit(announced.echoed_round, reads.round);
            let index = announced.index.min(reads.announced);
            if is_bounded { index.min(announced.echoed_durable) } else { index }
        };
        self.leader.progress.values().map(may_have_committed).fold(reads.index, LogIndex::max)
    }

    /// Whether the followers seem unable to flush, so that a read should not wait for a commit without asking them.
    pub(crate) fn is_commit_overdue(&self, now: Instant) -> bool {
        let oldest = self.leader.batches.front();
        oldest.is_some_and(|batch| now.since(batch.appended_at) >= self.node.election_timeout())
    }
}

impl Following<'_> {
    pub(crate) fn on_announce(&mut self, term: Term, index: LogIndex) {
        // `Follower::announced` begins at 0 in each term, so only a late message could bring in an earlier one's.
        if term == self.node.hard_state.term {
            self.follower.announced = self.follower.announced.max(index);
            self.commit_announced();
        }
    }

    /// Commits what is durable both here and at the leader.
    pub(crate) fn commit_announced(&mut self) {
        let Node { log, settings, hard_state, .. } = &mut *self.node;
        let announced = self.follower.announced.min(self.follower.verified);
        if announced > log.commit() {
            log.commit_to(settings.rules.commit_announced(log, announced, hard_state.term));
        }
    }
}

impl Node {
    /// Lets the reads begin again whose announced entry is still not committed after an election timeout. Returns whether there
    /// were any. They then get a round, whose echoes may free them.
    pub(crate) fn restart_overdue_reads(&mut self, now: Instant) -> bool {
        let timeout = self.election_timeout();
        self.reads.restart_announced(self.log.commit(), |since| now.since(since) >= timeout)
    }
}
