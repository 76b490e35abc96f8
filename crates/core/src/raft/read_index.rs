//! Read rounds on the leader (thesis, 6.4).

use super::leader::Leading;
use super::reads::Confirming;
use super::{Effect, Signal};
use crate::types::{Instant, NodeId};

impl Leading<'_> {
    /// Starts what the waiting reads need: nothing if the lease allows them, else a round.
    pub(super) fn move_reads(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let commit = self.node.log.commit();
        if !self.node.settings.rules.may_read(commit, self.leader.noop_index) {
            return;
        }
        // A leader may have been replaced without knowing it, and the new one may have committed writes since. So it notes
        // its commit index, then asks everybody. If a majority answers that round, no other leader had been elected when
        // the round began, and the index is at least as far as any write that was answered before the reads came (thesis,
        // 6.4). One round serves all reads that wait, and those that come meanwhile wait for the next one.
        self.serve_by_lease(now, out);
        if self.node.reads.wants_round() {
            self.node.reads.start_round(self.leader.round + 1, commit);
            self.start_round(now, out);
            self.confirm_reads(now, out);
        }
    }

    /// Serves the round that is being confirmed once a majority has echoed it, and starts the next.
    pub(super) fn confirm_reads(&mut self, now: Instant, out: &mut Vec<Effect>) {
        // No round is under way, or none that reads wait for.
        let Some(reads) = self.node.reads.confirming() else { return };
        let echoed = |id: NodeId| match self.leader.progress.get(&id) {
            _ if id == self.node.id => u64::MAX,
            progress => progress.map_or(0, |progress| progress.echoed_round),
        };
        if !self.node.settings.rules.is_confirmed(self.configuration(), reads, echoed) {
            return;
        }
        if let Some(Confirming { index, local, remote, .. }) = self.node.reads.take_confirmed() {
            self.node.reads.add_ready(index, local);
            let term = self.node.hard_state.term;
            for (to, id) in remote {
                out.push(Effect::Send { to, signal: Signal::ReadIndexAt { id, term, index } });
            }
        }
        self.move_reads(now, out);
    }
}
