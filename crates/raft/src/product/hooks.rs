//! Calls from `paper` that several parts of the product take part in. `paper/mod.rs` lists all calls, with what a reader may take each for.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::extensions::reads::LocalReads;
use crate::interface::input::Input;
use crate::paper::leader::Leading;
use crate::paper::node::Node;
use crate::types::{Instant, LogIndex, LogPosition, NodeId, Term};
use crate::{Effect, Entry, Event, Message, Raft, Signal};

impl Raft {
    #[inline]
    pub(crate) fn on_product_input(&mut self, now: Instant, input: Input, out: &mut Vec<Effect>) {
        match input {
            Input::Event(_) => unreachable!("`step` handles events"),
            Input::Disk(disk) => self.on_disk_facts(now, disk, out),
            Input::Advice(advice) => self.on_advice(now, *advice),
            Input::Watched(watched) => self.node.product.watched = watched,
            Input::Refused(peer) => self.on_refused(now, peer),
            Input::Receiving(peer) => self.on_receiving(now, peer, out),
            Input::WallClock(time) => self.node.product.wall_clock.reading = Some((now, time)),
            Input::Confirmed { ids, deadline, index, announced } => {
                self.on_confirmed(now, LocalReads { ids, deadline }, index, announced);
                self.finish_step(now, out);
            }
            Input::Awaited { peer, index } => {
                if let Some(mut leading) = self.leading() {
                    leading.await_at(peer, index, out);
                }
            }
            Input::PreVote(is_on) => self.node.settings.pre_vote = is_on,
            Input::Replayed { applied, dropped_through } => self.node.on_replayed(applied, dropped_through),
            Input::Caution(caution) => self.node.heed(caution),
            Input::ApplyAheadOfFlush => self.node.log.ahead_bytes_max = self.node.settings.window_bytes,
        }
    }

    pub(crate) fn on_product_event(&mut self, now: Instant, event: Event, out: &mut Vec<Effect>) {
        match event {
            Event::Loaded { entries, .. } => self.node.on_loaded_for_apply(now, entries, out),
            Event::SpaceLow => self.on_space_low(now, out),
            Event::SpaceFreed => self.node.on_space_freed(out),
            _ => unreachable!("`on_event` handles the others"),
        }
    }

    pub(crate) fn on_product_timeout(&mut self, now: Instant, out: &mut Vec<Effect>) {
        self.watch_disk(now, out);
    }
}

// In any role.
impl Node {
    pub(crate) fn on_product_signal(&mut self, from: NodeId, signal: Signal, out: &mut Vec<Effect>) {
        match signal {
            Signal::StateDigests { digests } => {
                let configuration = self.log.configuration().map(Arc::as_ref);
                self.product.divergence.on_state_digests(from, (self.id, configuration), digests, out);
            }
            Signal::LostData { term, session, match_index } => {
                // Late if the term has changed: its leader leads no more.
                if term == self.hard_state.term {
                    self.on_lost_data(session, match_index, out);
                }
            }
            Signal::LeaseQuestion(_) | Signal::LeaseAnswer(_) => {}
            _ => unreachable!("`on_message` handles the others"),
        }
    }

    pub(crate) fn product_deadline(&self) -> Option<Instant> {
        self.next_disk_check()
    }

    pub(crate) fn assert_product_invariants(&self) {
        self.product.trouble.assert_invariants(self.log.flushed_io(), self.log.last_io());
    }

    pub(crate) fn before_event(&mut self, event: &mut Event) {
        self.product.divergence.note_state(event);
    }

    pub(crate) fn drops_message(
        &mut self,
        now: Instant,
        from: NodeId,
        message: &Message,
        out: &mut Vec<Effect>,
    ) -> bool {
        // No correct peer's term is so far ahead.
        let leaps = message.term().is_some_and(|term| self.term_leaps(now, from, term));
        if leaps {
            self.report_ignored(now, from, "term_leap", out);
        }
        leaps
    }

    pub(crate) fn report_ignored(
        &mut self,
        now: Instant,
        from: NodeId,
        why: &'static str,
        out: &mut Vec<Effect>,
    ) {
        out.extend(self.ignored(now, from, why).map(Effect::Observe));
    }

    /// Tells all other members the newest digests of the state, when it is time.
    fn tell_state(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let configuration = self.log.configuration().map(Arc::as_ref);
        let interval = self.settings.state_check_interval;
        self.product.divergence.tell_state(now, interval, (self.id, configuration), out);
    }
}

// In elections.
impl Node {
    pub(crate) fn sits_out_election(&self, now: Instant) -> bool {
        !self.may_campaign(now) || self.leaves_election_to_others()
    }

    /// Returns the last entry that a candidate's log must reach, or `None` if this node may have voted in `term` and forgotten it.
    pub(crate) fn position_for_vote(&self, term: Term) -> Option<LogPosition> {
        let may_have_voted = term == self.hard_state.term && self.may_have_voted();
        (!may_have_voted).then(|| self.position_to_beat())
    }
}

// At a follower.
impl Node {
    pub(crate) fn before_append(
        &mut self,
        now: Instant,
        leader_last: LogIndex,
        commit: LogIndex,
        out: &mut Vec<Effect>,
    ) {
        self.tell_state(now, out);
        self.note_leader_log(now, leader_last, commit);
    }

    /// Returns how many of the `new` entries the disk has room for, or `None` if no correct leader sends them.
    pub(crate) fn entries_to_take(
        &mut self,
        now: Instant,
        from: NodeId,
        new: &[Entry],
        out: &mut Vec<Effect>,
    ) -> Option<usize> {
        let count = self.room_for(now, new);
        if count > 0 {
            if self.time_leaps(now, from, &new[..count]) {
                self.report_ignored(now, from, "time_leap", out);
                return None;
            }
            self.product.leaps.on_taken();
        }
        Some(count)
    }

    pub(crate) fn is_disk_full(&self, now: Instant) -> bool {
        self.is_space_low() && !self.may_use_reserve(now)
    }

    pub(crate) fn eager_followers(&self) -> &BTreeSet<NodeId> {
        &self.product.watched
    }
}

impl Leading<'_> {
    pub(crate) fn before_batches(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.leader.rejects_growth(self.node, now) {
            let frees_space = self.node.freeing_commands();
            self.node.proposals.refuse_for_space(frees_space, out);
        }
    }

    pub(crate) fn before_heartbeat(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.node.is_space_low() {
            self.hand_over(now, out);
        }
    }

    pub(crate) fn after_heartbeat(&mut self, now: Instant, out: &mut Vec<Effect>) {
        self.node.tell_state(now, out);
    }
}
