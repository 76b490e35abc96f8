//! Following a leader: `AppendEntries`, and writes and reads on behalf of this node's clients.

use super::node::Node;
use super::role::{Follower, Role};
use crate::types::{Instant, LogIndex, LogPosition, NodeId, ReadId, Session, Term};
use crate::{Append, Effect, Entry, Observation, Promise, Raft, RejectionReason, Signal};

impl Follower {
    pub(crate) fn new(election_deadline: Instant, leader: Option<NodeId>) -> Self {
        Self {
            leader,
            election_deadline,
            leader_contact: None,
            unheard_since: None,
            verified: LogIndex(0),
            announced: LogIndex(0),
            acknowledged: None,
            echoed_round: 0,
            session: None,
        }
    }
}

/// A follower's view of its node, made where an event is dispatched: what only a follower does is a method of it.
pub(crate) struct Following<'a> {
    pub(crate) node: &'a mut Node,
    pub(crate) follower: &'a mut Follower,
}

impl Raft {
    pub(crate) fn on_append(&mut self, now: Instant, from: NodeId, append: Append, out: &mut Vec<Effect>) {
        if append.term < self.node.hard_state.term {
            self.reject_old_term(from, append.session, append.prev, out);
            return;
        }
        if self.node.has_ousted(from) {
            return;
        }
        if !matches!(self.role, Role::Leader(_)) {
            self.node.follow_timeout(append.election_timeout_ms);
        }
        // Foreign: this node leads that term itself.
        let Some(mut following) = self.hear_leader(now, from, append.term, out) else { return };
        following.on_append(now, from, append, out);
    }

    /// Responds to a leader of an old term, so that it learns of the new one.
    pub(crate) fn reject_old_term(
        &self,
        from: NodeId,
        session: Session,
        prev: LogPosition,
        out: &mut Vec<Effect>,
    ) {
        let term = self.node.hard_state.term;
        let signal = Signal::AppendRejected { term, session, prev, hint: LogPosition::default() };
        out.push(Effect::Observe(Observation::AppendRejected { from, reason: RejectionReason::OldTerm }));
        out.push(Effect::Send { to: from, signal });
    }

    /// Notes that `from` leads `term`, and follows it. `None` if this node leads that term itself, which no honest peer
    /// can claim.
    pub(crate) fn hear_leader(
        &mut self,
        now: Instant,
        from: NodeId,
        term: Term,
        out: &mut Vec<Effect>,
    ) -> Option<Following<'_>> {
        if matches!(self.role, Role::Leader(_)) {
            return None;
        }
        if self.leader() != Some(from) {
            self.become_follower(now, term, Some(from), "heard the leader", out);
        }
        let election_deadline = self.node.draw_election_deadline(now);
        self.node.promise_no_vote(now);
        self.node.note_leader(now, from, false, out);
        let following = self.following().expect("who has a leader follows it");
        following.follower.election_deadline = election_deadline;
        following.follower.leader_contact = Some(now);
        Some(following)
    }
}

impl Following<'_> {
    fn on_append(&mut self, now: Instant, from: NodeId, append: Append, out: &mut Vec<Effect>) {
        let Append { term, session, prev, entries, commit_index, round, unheard, .. } = append;
        let repeats_acknowledgement =
            self.follower.acknowledged.take() == Some(prev.index) && entries.is_empty();
        self.follower.session = Some(session);
        let leader_last = entries.last().map_or(prev.index, |entry| entry.index);
        self.node.before_append(now, leader_last, commit_index, out);
        self.note_unheard(now, unheard, out);
        // If this log holds the entry before the new ones, then by induction it equals the leader's up to there (paper, 5.3,
        // the log matching property). If not, the leader must go back. Only what this message compared is acknowledged, and
        // not the end of the log: behind it may be entries of an earlier leader that this one will replace.
        let (prev, entries) = self.node.log.skip_covered(prev, entries);
        if !self.node.settings.rules.continues_log(&self.node.log, prev, &entries) {
            if self.node.asks_for_nothing(now) && prev.index > self.node.log.last().index {
                // It lacks entries that it has no room for. Asking for them would have them sent for nothing.
                self.echo_round(from, term, session, round, out);
                self.forward_proposals(now, out);
                if self.node.restart_overdue_reads(now) {
                    self.move_reads(now, out);
                }
                return;
            }
            let limit = LogPosition { index: prev.index.prev(), term: prev.term };
            let hint = self.node.log.agreement_bound(limit).max(self.node.log.before());
            self.node.note_rejection(hint.index);
            let reason = RejectionReason::LogMismatch;
            out.push(Effect::Observe(Observation::AppendRejected { from, reason }));
            let signal = Signal::AppendRejected { term, session, prev, hint };
            out.push(Effect::Send { to: from, signal });
            return;
        }
        // Foreign: no correct leader sends these entries, and the reason was reported.
        let Some(taken) = self.take_entries(now, from, entries, out) else { return };
        let match_index = LogIndex(prev.index.0 + taken);
        let commit_before = self.node.log.commit();
        self.advance_commit(match_index, commit_index);
        self.follower.acknowledged = Some(match_index);
        let is_new_round = round > self.follower.echoed_round;
        let is_notice =
            self.node.settings.rules.is_commit_notice(is_new_round, self.node.log.commit() > commit_before);
        if !(repeats_acknowledgement && is_notice) {
            let stickiness_ms = self.node.stickiness_ms();
            self.answer_append(
                from,
                Promise::Appended { term, session, match_index, round, stickiness_ms },
                out,
            );
        }
        self.forward_proposals(now, out);
        self.node.restart_overdue_reads(now);
        self.move_reads(now, out);
    }

    /// Forwards queued writes to the leader, if one is known.
    pub(crate) fn forward_proposals(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some(to) = self.follower.leader
            && self.node.proposals.queue_len() > 0
            && !self.refuse_if_unheard(now, out)
        {
            let proposals = self.node.proposals.take_for_forwarding(to, self.node.settings.window_bytes);
            if !proposals.is_empty() {
                out.push(Effect::Send { to, signal: Signal::Forward { proposals } });
            }
        }
    }

    /// Asks the leader what the waiting reads need, if one is known.
    pub(crate) fn move_reads(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if let Some(leader) = self.follower.leader
            && !self.refuse_if_unheard(now, out)
        {
            self.node.ask_read_index(now, leader, out);
        }
    }

    /// Appends what the log does not hold yet; a conflicting tail is replaced (paper, 5.3). Returns how many of the
    /// entries the log holds then: all, unless there is no room for new ones. `None`: no correct leader sends them to this
    /// node, so they are ignored.
    fn take_entries(
        &mut self,
        now: Instant,
        from: NodeId,
        mut entries: Vec<Entry>,
        out: &mut Vec<Effect>,
    ) -> Option<u64> {
        let rules = self.node.settings.rules;
        let known = entries.iter().take_while(|entry| rules.holds(&self.node.log, entry)).count();
        let mut new = entries.split_off(known);
        // Doubled or late: the log holds all of them.
        let Some(first) = new.first() else { return Some(known as u64) };
        // A leader that contradicts committed entries breaks Raft's promise; this node's own log is sound.
        if let Some(why) = rules.contradiction(&self.node.log, first) {
            self.node.report_ignored(now, from, why, out);
            return None;
        }
        let first = first.index;
        let allowed =
            if self.node.is_backlogged() { 0 } else { self.node.entries_to_take(now, from, &new, out)? };
        new.truncate(allowed);
        let taken = (known + new.len()) as u64;
        if new.is_empty() {
            return Some(taken);
        }
        // Entries are removed only where the leader has others. A message that is late and has fewer entries than this log
        // must not shorten it: those behind it may have been acknowledged and counted since then (paper, figure 2, step 3
        // of the receiver). What is removed was never committed, as `contradiction` has checked.
        let truncate_from = (first <= self.node.log.last().index).then_some(first);
        if let Some(from) = truncate_from {
            self.node.log.truncate_from(from);
            self.follower.verified = self.follower.verified.min(from.prev());
        }
        for entry in &new {
            self.node.log.push(entry.clone());
        }
        self.node.append(truncate_from, new, out);
        Some(taken)
    }

    /// Adopts the leader's commit index up to the last entry that is known to equal the leader's.
    fn advance_commit(&mut self, match_index: LogIndex, commit_index: LogIndex) {
        // The leader may have committed more than it has compared with this log. Beyond that, this log may hold other
        // entries, which the leader will replace. So this node commits only as far as the logs agree (paper, 5.3).
        let verified = self.follower.verified.max(match_index);
        self.follower.verified = verified;
        let rules = self.node.settings.rules;
        self.node.log.commit_to(rules.commit_at_follower(&self.node.log, verified, commit_index));
    }

    /// Acknowledges once durable. If that has to wait, the read round is echoed at once.
    fn answer_append(&mut self, to: NodeId, promise: Promise, out: &mut Vec<Effect>) {
        // Reads need no disk: an echo says only that this node has seen no higher term, so it leaves at once. The
        // acknowledgement counts toward commit, so it leaves after the flush (thesis, 6.4 and 10.2.1).
        let waits = self.node.must_write_hard_state() || !self.node.log.is_flushed();
        if let Promise::Appended { term, session, round, .. } = &promise {
            if waits {
                self.echo_round(to, *term, *session, *round, out);
            } else {
                self.follower.echoed_round = self.follower.echoed_round.max(*round);
            }
        }
        self.node.acknowledge(to, promise, out);
    }

    /// Echoes a read round, once.
    fn echo_round(&mut self, to: NodeId, term: Term, session: Session, round: u64, out: &mut Vec<Effect>) {
        let stickiness_ms = self.node.stickiness_ms();
        if round > self.follower.echoed_round {
            self.follower.echoed_round = round;
            let durable = self.node.log.durable();
            let signal = Signal::RoundEcho { term, session, round, stickiness_ms, durable };
            out.push(Effect::Send { to, signal });
        }
    }

    pub(crate) fn on_read_index_at(
        &mut self,
        now: Instant,
        id: ReadId,
        term: Term,
        index: LogIndex,
        announced: LogIndex,
        out: &mut Vec<Effect>,
    ) {
        let (rules, verified) = (self.node.settings.rules, self.follower.verified);
        if let Some(reads) = self.node.reads.take_answered(now, |question| rules.answers(id, question)) {
            self.node.reads.add_announced(now, index, announced, reads);
            if term == self.node.hard_state.term {
                let leader_commit = rules.commit_in_read_index(index, announced);
                self.node.log.commit_to(rules.commit_at_follower(&self.node.log, verified, leader_commit));
            }
            // Those that came after the question was sent need one of their own.
            self.move_reads(now, out);
        }
    }
}

impl Node {
    /// Asks the leader for a read index for all reads that wait, unless an answer is to be expected.
    pub(crate) fn ask_read_index(&mut self, now: Instant, leader: NodeId, out: &mut Vec<Effect>) {
        if self.reads.wants_to_ask(now, self.settings.heartbeat_interval * 2) {
            self.next_read_id = self.next_read_id.wrapping_add(1);
            let id = ReadId(self.next_read_id);
            self.reads.ask(now, id);
            out.push(Effect::Send { to: leader, signal: Signal::ReadIndex { id } });
        }
    }

    /// Whether there is no room for new entries, on the disk or in memory. The leader is answered all the same, and sends
    /// them again with a later heartbeat.
    fn asks_for_nothing(&self, now: Instant) -> bool {
        self.is_disk_full(now) || self.is_backlogged()
    }

    /// Whether so much is committed and not yet applied, or not yet durable, that the log takes no new entries: apply or
    /// the disk is slower than the leader. Of what is durable only committed entries count, since they can always be
    /// applied. No correct leader sends so much ahead of the disk.
    fn is_backlogged(&self) -> bool {
        let limit = self.settings.uncommitted_bytes_max;
        self.log.backlog_bytes(limit) >= limit || self.log.unflushed_bytes(limit) >= limit
    }
}
