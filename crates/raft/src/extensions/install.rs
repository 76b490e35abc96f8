//! Snapshots between nodes (paper, 7): a leader that no longer holds what a follower needs sends its state instead.
//!
//! The core sees the position of a snapshot in the log, never its content. At the receiver the log is changed in memory
//! at once, as if the entries up to the snapshot's had been appended; what depends on that waits for the disk as it
//! does for appends, and nothing is handed to apply until the snapshot is the applied state.

use crate::paper::follower::Following;
use crate::paper::leader::Leading;
use crate::paper::node::Node;
use crate::paper::progress::{Flow, Progress, SnapshotTransfer};
use crate::product::restoration::Restoration;
use crate::types::{Instant, LogIndex, LogPosition, NodeId, Session, StagedId, Term};
use crate::{
    ApplyInput, Effect, LogInput, Observation, Promise, Raft, Refusal, RefusalReason, Snapshot, WriteOutcome,
};

/// A snapshot that has arrived.
pub(crate) struct StagedSnapshot {
    pub(crate) from: NodeId,
    pub(crate) term: Term,
    pub(crate) session: Session,
    pub(crate) snapshot: Snapshot,
    pub(crate) staged: StagedId,
}

impl Raft {
    pub(crate) fn on_snapshot_received(
        &mut self,
        now: Instant,
        received: StagedSnapshot,
        out: &mut Vec<Effect>,
    ) {
        let StagedSnapshot { from, term, session, snapshot, staged } = received;
        let position = snapshot.position;
        if term < self.node.hard_state.term {
            self.reject_old_term(from, session, position, out);
            out.push(Effect::DropSnapshot { staged });
            return;
        }
        // It did not pass the checks of a message: it came on a connection of its own.
        if self.node.term_leaps(now, from, term) || self.node.snapshot_time_leaps(from, &snapshot) {
            out.extend(self.node.ignored(now, from, "snapshot_leap").map(Effect::Observe));
            out.push(Effect::DropSnapshot { staged });
            return;
        }
        if term > self.node.hard_state.term {
            self.become_follower(now, term, None, "saw a higher term", out);
        }
        let Some(mut following) = self.hear_leader(now, from, term, out) else {
            // Foreign: this node leads that term itself.
            out.push(Effect::DropSnapshot { staged });
            return;
        };
        following.on_snapshot(now, from, (term, session), snapshot, staged, out);
    }
}

impl Following<'_> {
    fn on_snapshot(
        &mut self,
        now: Instant,
        from: NodeId,
        (term, session): (Term, Session),
        snapshot: Snapshot,
        staged: StagedId,
        out: &mut Vec<Effect>,
    ) {
        let position = snapshot.position;
        if self.node.settings.rules.may_install(position, self.node.log.commit())
            || self.node.may_restore(position)
        {
            self.install(from, snapshot, staged, out);
        } else {
            out.push(Effect::DropSnapshot { staged });
        }
        // What is committed equals any leader's log (paper, 5.4.3), and is durable by then.
        let match_index = self.node.log.commit();
        let stickiness_ms = self.node.stickiness_ms();
        self.follower.verified = self.follower.verified.max(match_index);
        let round = self.follower.echoed_round;
        self.node.acknowledge(
            from,
            Promise::Appended { term, session, match_index, round, stickiness_ms },
            out,
        );
        self.forward_proposals(now, out);
        // Questions asked before are asked again: their answers may be of the time before the snapshot.
        self.node.reads.forget_questions();
        self.move_reads(now, out);
    }

    fn install(&mut self, from: NodeId, snapshot: Snapshot, staged: StagedId, out: &mut Vec<Effect>) {
        let position = snapshot.position;
        // The log changes in memory at once, and the state only when the disk has it. Until then nothing is handed to apply,
        // or a crash would find entries applied to a state that lacks those before them. If the log holds the snapshot's
        // last entry, what follows it is the leader's, too, and stays: it may have been acknowledged. Otherwise all of it
        // is discarded (paper, 7).
        let keep_log = self.node.settings.rules.keeps_log(&self.node.log, position);
        if !keep_log {
            // Nothing behind the snapshot is left.
            self.follower.verified = self.follower.verified.min(position.index);
        }
        self.node.log.install(&snapshot, keep_log);
        self.node.covered = self.node.covered.max(position.index);
        // They went by unseen.
        let refusal = Refusal { reason: RefusalReason::LeadershipLost, outcome: WriteOutcome::Unknown };
        for id in self.node.proposals.take_appended(position.index) {
            out.push(Effect::ProposalFailed { id, refusal });
        }
        self.node.written = self.node.hard_state;
        let (io, hard_state) = (self.node.log.begin_io(), self.node.hard_state);
        out.push(Effect::Observe(Observation::SnapshotReceived { from, index: position.index }));
        let install = LogInput::Install { io, snapshot: snapshot.clone(), staged, hard_state, keep_log };
        out.push(Effect::Log(install));
        out.push(Effect::Apply(ApplyInput::Install { snapshot, staged }));
    }
}

impl Leading<'_> {
    /// Starts the transfers that are due, to followers in touch.
    pub(crate) fn start_transfers(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let (term, from) = (self.node.hard_state.term, self.node.log.applied());
        let timeout = self.node.election_timeout();
        if self.node.is_stateless() {
            return;
        }
        for (to, progress) in &mut self.leader.progress {
            // A new transfer would break off the running one, whose end would then be taken for its own.
            let is_free = !matches!(progress.restoration, Some(Restoration::Running(_)));
            if is_free
                && progress.is_active(now, timeout)
                && matches!(progress.flow, Flow::Snapshot(SnapshotTransfer::Due))
            {
                progress.flow = Flow::Snapshot(SnapshotTransfer::Running { from });
                let send = ApplyInput::SendSnapshot { to: *to, session: progress.session, term };
                out.push(Effect::Apply(send));
                out.push(Effect::Observe(Observation::SnapshotStarted { to: *to }));
            }
        }
    }

    /// A transfer has ended. The follower's log is assumed to continue behind the snapshot, until it says otherwise;
    /// that it is durable there is known only when it says so. What failed is tried again with the next heartbeat. True if
    /// the transfer ended now: then the log need not be kept for it.
    pub(crate) fn on_snapshot_sent(
        &mut self,
        now: Instant,
        to: NodeId,
        session: Session,
        term: Term,
        sent: Option<LogPosition>,
        out: &mut Vec<Effect>,
    ) -> bool {
        let (before, is_current) = (self.node.log.before().index, term == self.node.hard_state.term);
        // Late: the leadership, the follower's membership or the transfer has ended.
        if !is_current || self.leader.progress.get(&to).is_none_or(|progress| progress.session != session) {
            return false;
        }
        if self.end_restoration(now, to, sent.is_some()) {
            out.push(Effect::Observe(Observation::SnapshotSent { to, index: sent.map(|sent| sent.index) }));
            return false;
        }
        let is_running = |progress: &&mut Progress| {
            matches!(progress.flow, Flow::Snapshot(SnapshotTransfer::Running { .. }))
        };
        let Some(progress) = self.leader.progress.get_mut(&to).filter(is_running) else { return false };
        match sent {
            // What follows may have been dropped meanwhile: then there will be another transfer.
            Some(position) => progress.resume_after_snapshot(now, position.index, before),
            None => progress.flow = Flow::Snapshot(SnapshotTransfer::Due),
        }
        out.push(Effect::Observe(Observation::SnapshotSent { to, index: sent.map(|sent| sent.index) }));
        true
    }
}

impl Node {
    /// The state of a snapshot is the applied one, or some later one is.
    pub(crate) fn on_applied(&mut self, index: LogIndex, out: &mut Vec<Effect>) {
        if self.log.on_applied(index) {
            self.product.divergence.forget_own_states();
            out.push(Effect::Observe(Observation::SnapshotInstalled { index }));
        }
    }
}
