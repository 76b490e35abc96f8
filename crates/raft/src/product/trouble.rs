//! Trouble with the own disk: it stalls, it fills up, or it lost what it held.

use std::collections::VecDeque;

use crate::paper::leader::Leading;
use crate::paper::node::Node;
use crate::paper::progress::Progress;
use crate::paper::role::Role;
use crate::types::{Instant, IoId, LogIndex, LogPosition, NodeId, Session, Term};
use crate::{Effect, HaltReason, NUMBER_MAX, Observation, Raft, Signal};

/// Requests to take over that are less than so many election timeouts apart belong to one attempt.
const TURN_TIMEOUTS: u32 = 4;

/// What is known of the own disk's trouble.
#[derive(Default)]
pub(crate) struct DiskHealth {
    /// Steps whose appends are not durable yet: the last one of each, and when it was.
    unflushed: VecDeque<(IoId, Instant)>,
    is_stall_reported: bool,
    is_space_low: bool,
    /// When which node was last asked to take over for want of space.
    handed_over: Option<(Instant, NodeId)>,
    rejection: Option<Rejection>,
}

/// The latest append that did not match this log.
#[derive(Clone, Copy)]
struct Rejection {
    /// Of the leader that sent it.
    term: Term,
    /// Where this log ended then.
    last: LogPosition,
    agrees_through: LogIndex,
}

impl DiskHealth {
    /// After a step: the time of each append that is not durable is known.
    pub(crate) fn assert_invariants(&self, flushed: IoId, last: IoId) {
        let unflushed = (flushed < last).then_some(last);
        let known = self.unflushed.back().map(|(io, _)| *io);
        assert_eq!(known, unflushed, "the last append that is not durable");
        if let Some((first, _)) = self.unflushed.front() {
            assert!(*first > flushed, "{first:?} counts as not durable, but {flushed:?} is");
        }
    }
}

/// Returns the last entry that is both committed and durable here.
#[must_use]
pub fn settled_index(raft: &Raft) -> LogIndex {
    raft.node.log.commit().min(raft.node.log.durable())
}

impl Raft {
    /// Looks whether the own disk hangs: a leader then lets another one lead.
    pub(crate) fn watch_disk(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if !self.node.disk_stalls(now) {
            return;
        }
        if !std::mem::replace(&mut self.node.product.trouble.is_stall_reported, true) {
            let since = self.node.product.trouble.unflushed.front().map_or(now, |(_, since)| *since);
            let micros = u64::try_from(now.since(since).as_micros()).unwrap_or(u64::MAX);
            out.push(Effect::Observe(Observation::DiskStalls { micros }));
        }
        let leads = matches!(self.role, Role::Leader(_));
        if leads && !self.node.settings.rules.may_lead_on_stalled_disk(&self.node.other_voters()) {
            // This spares the others their election timeout.
            if let Some(mut leading) = self.leading() {
                leading.hand_over(now, out);
            }
            self.become_follower(now, self.node.hard_state.term, None, "own disk stalls", out);
        }
    }

    /// The disk is nearly full: only entries that free space (`room`), and nothing old that is not needed for a restart.
    /// Votes and terms still fit.
    pub(crate) fn on_space_low(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if std::mem::replace(&mut self.node.product.trouble.is_space_low, true) {
            return;
        }
        self.node.product.trouble.handed_over = None;
        out.push(Effect::Observe(Observation::SpaceLow));
        self.compact(now, out);
        self.move_proposals(now, out);
        if let Some(mut leading) = self.leading() {
            leading.hand_over(now, out);
        }
    }
}

impl Leading<'_> {
    /// A leader without space, or with a stalled log, asks a voter that holds its whole log to take over, another one each time,
    /// once in an election timeout. One without space pauses its writes if that is all that keeps a voter behind.
    pub(crate) fn hand_over(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let asked = self.node.product.trouble.handed_over;
        if asked.is_some_and(|(at, _)| now.since(at) < self.node.election_timeout()) {
            return;
        }
        if self.leader.transfer.is_some() {
            return;
        }
        let (rules, last, commit) =
            (self.node.settings.rules, self.node.log.last().index, self.node.log.commit());
        if let Some(to) = self.next_heir(now, |match_index| rules.may_take_over(match_index, last)) {
            self.node.note_handed_over(now, to);
            self.leader.lease_given_up = true;
            out.push(Effect::Send { to, signal: Signal::TimeoutNow { term: self.node.hard_state.term } });
        } else if self.node.lacks_only_space(now)
            && !self.changes_or_transfers()
            // A voter that lacks committed entries could take long, and the deletes that free space would wait for it.
            && let Some(to) = self.next_heir(now, |match_index| match_index >= commit)
        {
            // Deletes are still appended. If one comes in each round trip, no voter ever holds the whole log without a pause.
            self.transfer_for_space(now, to, out);
        }
        // If nobody can take over, this leader refuses writes and continues to serve reads.
    }

    /// Returns whose turn it is among the voters that would lead better, and whose logs are far enough.
    fn next_heir(&self, now: Instant, is_far_enough: impl Fn(LogIndex) -> bool) -> Option<NodeId> {
        let is_voter = |id: &NodeId| self.configuration().voters.contains_key(id);
        let timeout = self.node.election_timeout();
        let keeps_up =
            |progress: &Progress| is_far_enough(progress.match_index) && progress.is_active(now, timeout);
        let mut able: Vec<NodeId> = self
            .leader
            .progress
            .iter()
            .filter(|(id, progress)| is_voter(id) && keeps_up(progress) && !self.node.is_leaving(**id))
            .filter(|(id, _)| {
                if self.node.lacks_only_space(now) {
                    self.node.rank(**id) < self.node.rank(self.node.id)
                } else {
                    !self.node.is_sick(**id)
                }
            })
            .map(|(id, _)| *id)
            .collect();
        let place = |id: NodeId| (self.node.rank(id), id);
        able.sort_by_key(|id| place(*id));
        // One that was just asked has declined, or cannot win. A request of long ago says nothing against it.
        let asked =
            self.node.product.trouble.handed_over.filter(|(at, _)| now.since(*at) < timeout * TURN_TIMEOUTS);
        let next = able.iter().find(|id| asked.is_none_or(|(_, before)| place(**id) > place(before)));
        next.or(able.first()).copied()
    }

    /// At a leader: whether a rejected append shows that the follower lacks what it acknowledged to this leader. What was
    /// sent since then has its `prev` at or behind `match_index`; a follower that holds all it acknowledged finds that
    /// the logs may agree there. One that says otherwise has lost entries, or said so before it acknowledged and the
    /// message is late. So it is told, and looks for itself. Until then it gets nothing: entries sent again would hide
    /// the loss.
    pub(crate) fn suspects_lost_data(
        &self,
        from: NodeId,
        prev: LogPosition,
        hint: LogPosition,
        out: &mut Vec<Effect>,
    ) -> bool {
        let progress = self.leader.progress.get(&from).expect("a follower in contact has progress");
        let match_index = progress.match_index;
        if prev.index < match_index || hint.index >= match_index {
            return false;
        }
        let (term, session) = (self.node.hard_state.term, progress.session);
        out.push(Effect::Send { to: from, signal: Signal::LostData { term, session, match_index } });
        true
    }
}

impl Node {
    /// At the end of each step: since when its appends wait.
    pub(crate) fn note_appends(&mut self, now: Instant) {
        let last_io = self.log.last_io();
        if self.log.flushed_io() < last_io
            && self.product.trouble.unflushed.back().is_none_or(|(known, _)| *known < last_io)
        {
            self.product.trouble.unflushed.push_back((last_io, now));
        }
    }

    /// Appends have become durable: a stall may be over.
    pub(crate) fn on_flushed(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let flushed = self.log.flushed_io();
        while let Some((_, since)) = self.product.trouble.unflushed.pop_front_if(|(io, _)| *io <= flushed) {
            let took = now.since(since);
            self.timing.note_flush(took);
            self.quick_flushes.note(now, took);
        }
        if self.product.trouble.is_stall_reported && !self.disk_stalls(now) {
            self.product.trouble.is_stall_reported = false;
            out.push(Effect::Observe(Observation::DiskWorks));
        }
    }

    /// When the oldest append will have waited for too long. At least twice an election timeout: else a slow flush
    /// would cost an election, which costs more flushes.
    fn stall_deadline(&self) -> Option<Instant> {
        let timeout = self.settings.disk_stall_timeout.max(self.settings.election_timeout * 2);
        self.product.trouble.unflushed.front().map(|(_, since)| since.after(timeout))
    }

    /// Whether the oldest append has waited for too long.
    fn disk_stalls(&self, now: Instant) -> bool {
        self.stall_deadline().is_some_and(|deadline| deadline <= now)
    }

    /// When to look at the disk next: once for each stall.
    pub(crate) fn next_disk_check(&self) -> Option<Instant> {
        self.stall_deadline().filter(|_| !self.product.trouble.is_stall_reported)
    }

    /// Whether this node could lead if it were elected: its disk takes appends, and its log lacks nothing that it
    /// knows to be committed. A sole voter leads with a full disk, too: nobody else can serve reads.
    pub(crate) fn may_campaign(&self, now: Instant) -> bool {
        let alone = self.other_voters().is_empty();
        // Peers refuse a term at the ceiling: only `recover` starts terms again.
        let has_term_left = self.hard_state.term.next().0 < NUMBER_MAX;
        let is_able =
            alone || !(self.product.trouble.is_space_low || self.is_stateless()) || self.is_last_resort();
        has_term_left && !self.disk_stalls(now) && is_able && self.has_reached_peers()
    }

    pub(crate) fn is_space_low(&self) -> bool {
        self.product.trouble.is_space_low
    }

    fn lacks_only_space(&self, now: Instant) -> bool {
        self.is_space_low() && !self.disk_stalls(now)
    }

    /// Puts off the next attempt to hand over by an election timeout.
    pub(crate) fn note_handed_over(&mut self, now: Instant, to: NodeId) {
        self.product.trouble.handed_over = Some((now, to));
    }

    pub(crate) fn on_space_freed(&mut self, out: &mut Vec<Effect>) {
        if std::mem::take(&mut self.product.trouble.is_space_low) {
            out.push(Effect::Observe(Observation::SpaceFreed));
        }
    }

    /// The leader of the current term says that this node acknowledged entries and rejects appends behind them. In one term
    /// no entry is removed that was acknowledged to its leader, so a log without them has lost them. A late or doubled
    /// message finds the log whole, or another term.
    pub(crate) fn on_lost_data(&mut self, session: Session, match_index: LogIndex, out: &mut Vec<Effect>) {
        let own = self.log.configuration().and_then(|configuration| configuration.member(self.id));
        // Late: it was meant for an earlier membership.
        if own.is_some_and(|member| member.session != session) {
            return;
        }
        let (term, last) = (self.hard_state.term, self.log.last());
        let has_lost_its_end = self.started_in == term && last.index < match_index;
        // An earlier copy of the disk may be of an earlier term, and may even be longer, with entries that the leader
        // replaced. But it has rejected this leader's appends, and an acknowledgement since then would have changed the log.
        let still_disagrees = self.product.trouble.rejection.is_some_and(|rejection| {
            (rejection.term, rejection.last) == (term, last) && rejection.agrees_through < match_index
        });
        if has_lost_its_end || still_disagrees {
            out.push(Effect::Observe(Observation::DataLost { match_index, last_index: last.index }));
            out.push(Effect::Halt(HaltReason::DataLost));
        }
    }

    /// Notes that this log agrees with the current leader's up to `agrees_through` at most.
    pub(crate) fn note_rejection(&mut self, agrees_through: LogIndex) {
        self.product.trouble.rejection =
            Some(Rejection { term: self.hard_state.term, last: self.log.last(), agrees_through });
    }
}
