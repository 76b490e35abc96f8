//! Read rounds on the leader (thesis, 6.4).

use std::cmp::Reverse;

use super::reads::Confirming;
use crate::paper::leader::Leading;
use crate::types::{Instant, LogIndex, NodeId, ReadId};
use crate::{Effect, Signal};

impl Leading<'_> {
    /// Responds to a follower's question: at once if the two are a quorum, as among three voters, and otherwise after a round.
    pub(crate) fn on_read_index(&mut self, now: Instant, from: NodeId, id: ReadId, out: &mut Vec<Effect>) {
        let rules = self.node.settings.rules;
        let (index, announced) = (self.node.log.commit(), self.leader.announced_index(self.node));
        if rules.may_read(index, self.leader.noop_index)
            && rules.question_confirms(self.configuration(), self.node.id, from)
            && !(announced > index && self.is_commit_overdue(now))
        {
            let term = self.node.hard_state.term;
            out.push(Effect::Send { to: from, signal: Signal::ReadIndexAt { id, term, index, announced } });
            self.await_at(from, announced, out);
            // The leader's own reads need not wait for the round in flight: one that leaves with this response costs no frame of its
            // own, and its echo shares one with the follower's next question.
            if self.node.reads.take_ride() {
                self.start_read_round(now);
                self.start_round_with(now, Some(vec![from]), out);
            }
        } else {
            self.node.reads.add_remote(from, id);
            self.move_reads(now, out);
        }
    }

    /// Starts what the waiting reads need: nothing if the lease allows them, else a round.
    pub(crate) fn move_reads(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let commit = self.node.log.commit();
        if !self.node.settings.rules.may_read(commit, self.leader.noop_index) {
            return;
        }
        // A leader may have been replaced without knowing it, and the new one may have committed writes since. So it notes
        // its commit index, then starts a round. If a majority answers that round, no other leader had been elected when
        // the round began, and the index is at least as far as any write that was answered before the reads came (thesis,
        // 6.4). One round serves all reads that wait. Those that come meanwhile need a later one, with its own index.
        self.serve_by_lease(now, out);
        if self.node.reads.wants_round(now, self.leader.has_near_quorum) {
            self.start_read_round(now);
            self.ask_quickest_majority(now, out);
            self.confirm_reads(now, out);
        }
    }

    /// Lets the reads that wait await the next round.
    fn start_read_round(&mut self, now: Instant) {
        let round = self.node.settings.rules.round_to_await(self.leader.round, self.node.reads.confirming());
        let announced = self.leader.announced_index(self.node);
        self.node.reads.start_round(now, round, self.node.log.commit(), announced);
    }

    /// Starts a round that goes only to the voters that are needed for a majority, which saves the others' CPU time. If one
    /// of them does not answer, the next heartbeat confirms the reads, since it is a later round that goes to everybody.
    fn ask_quickest_majority(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let configuration = self.configuration();
        let mut voters: Vec<_> = (self.leader.progress.iter())
            .filter(|(id, progress)| configuration.is_voter(**id) && progress.echoed_round > 0)
            .map(|(id, progress)| (Reverse(progress.echoed_round), progress.round_trips.latest(), *id))
            .collect();
        voters.sort_unstable();
        let is_enough = |count: &usize| {
            self.node.is_quorum(|id| id == self.node.id || voters[..*count].iter().any(|voter| voter.2 == id))
        };
        // Until a majority has answered this leader, it cannot tell who is there.
        let count = (0..=voters.len()).find(is_enough);
        self.start_round_with(
            now,
            count.map(|count| voters[..count].iter().map(|voter| voter.2).collect()),
            out,
        );
    }

    /// Serves the rounds that a majority has echoed, and starts the next.
    pub(crate) fn confirm_reads(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let mut has_served = false;
        while let Some(Confirming { index, local, remote, .. }) = self.take_confirmed() {
            has_served = true;
            self.node.reads.add_ready(index, local);
            let term = self.node.hard_state.term;
            for (to, id) in remote {
                let signal = Signal::ReadIndexAt { id, term, index, announced: LogIndex(0) };
                out.push(Effect::Send { to, signal });
            }
        }
        if has_served {
            self.move_reads(now, out);
        }
    }

    /// Takes the oldest round, with its read index, once a majority has echoed it and that index is committed.
    fn take_confirmed(&mut self) -> Option<Confirming> {
        let oldest = self.node.reads.confirming()?;
        let echoed = |id: NodeId| match self.leader.progress.get(&id) {
            _ if id == self.node.id => u64::MAX,
            progress => progress.map_or(0, |progress| progress.echoed_round),
        };
        if !self.node.settings.rules.is_confirmed(self.configuration(), oldest, echoed) {
            return None;
        }
        let index = Some(self.read_index_of(oldest)).filter(|index| *index <= self.node.log.commit())?;
        let mut reads = self.node.reads.take_confirmed()?;
        reads.index = index;
        Some(reads)
    }
}
