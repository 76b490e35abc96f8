//! The state of a node on its way: by checkpoints to its own disk, by snapshots over links that lose and delay to another
//! node. The parts that production runs decide what is written, asked and taken.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use kuberaft_core::health::Stage;
use kuberaft_raft::{Event, RoleName};
use kuberaft_replica::parts::snapshot::{Chunk, Cut, Header, Receiving, Sending, SnapshotRefused};
use kuberaft_replica::storage::state::CheckpointStore;
use kuberaft_types::{Instant, LogPosition, NodeId};

use crate::agenda::SimEvent;
use crate::cluster::Cluster;
use crate::health::Illness;
use crate::network::Fate;
use crate::node::{Completion, Process};
use crate::state::SimStaging;
use crate::trace::Happening;

/// How long an answer is waited for in addition to two round trips, in microseconds.
const PATIENCE: u64 = 400_000;

/// With less free space, nodes take no entries.
pub(super) const RESERVE_BYTES: u64 = 1 << 20;

/// A snapshot on its way out.
struct SnapshotSender {
    cut: Cut,
    header: Header,
    /// They are only read once the receiver wants them.
    chunks: Option<Vec<Chunk>>,
    sending: Sending,
    /// Counts questions and breaks: an answer to an earlier question does not count.
    asked: u64,
}

/// What the sender hears.
#[derive(Clone, Copy, Debug)]
pub(super) enum Heard {
    /// The first chunk that the receiver lacks, if it lacks any.
    Lacks(Option<u64>),
    /// The receiver does not answer, or refuses.
    Failed { is_final: bool },
    /// The pause before the next try is over.
    Rested,
}

/// What the sender says.
#[derive(Clone, Debug)]
pub(super) enum SnapshotMessage {
    Offer(Header),
    Chunk(u64, Chunk),
}

/// Snapshots of one process.
pub(super) struct Snapshots {
    outgoing: BTreeMap<u64, SnapshotSender>,
    pub(super) receiving: Receiving<SimStaging>,
}

impl Snapshots {
    pub(super) fn new(receiving: Receiving<SimStaging>) -> Self {
        Self { outgoing: BTreeMap::new(), receiving }
    }
}

impl Cluster {
    /// The checkpointer does one thing. Before the next one a snapshot may be installed, more may be applied, or the
    /// process may end.
    pub(super) fn on_checkpoint(&mut self, node: usize) {
        let (now, incarnation) = (self.now, self.incarnation(node));
        let mut done_at = Instant(now.0 + self.random.between(200, self.setup.checkpoint_micros));
        if let Some((Illness::SlowCheckpoints { takes_ms }, _)) = self.illness(node) {
            done_at = Instant(done_at.0 + takes_ms * 1000);
        }
        self.machines[node].state.begin(now, done_at);
        let Process { checkpointer, changes, state, snapshots, .. } = self.process(node);
        snapshots.receiving.expire(now);
        let waiting = std::iter::from_fn(|| changes.pop_front());
        let (before, written) = {
            let mut state = state.lock();
            (state.checkpoint().applied, checkpointer.work_on(now, waiting, &mut *state))
        };
        checkpointer.note_finished(done_at);
        let next_at = checkpointer.next_at();
        if let Ok(Some(position)) = written
            && position != before
        {
            self.time_stage(node, Stage::Checkpoint, done_at);
            let checked = self.invariants.stays_behind_log(node, "checkpoint", position.index);
            self.check(checked);
        }
        match written {
            Ok(Some(position)) => self.add(done_at, SimEvent::Checkpointed { node, incarnation, position }),
            Ok(None) => {}
            Err(error) => self.fail_checkpoints(node, &error),
        }
        self.measure_volume(node);
        if self.process(node).disk_policy.is_low() {
            // A refused checkpoint may have been all that kept the disk low.
            self.tell_rooms();
        }
        self.add(next_at.max(done_at), SimEvent::Checkpoint { node, incarnation });
    }

    /// The checkpoint is durable.
    pub(super) fn on_checkpointed(&mut self, node: usize, position: LogPosition) {
        self.process(node).done(Completion::Event(Event::SnapshotTaken { position }));
        self.wake(node);
    }

    /// Begins to send what apply has cut, in place of what is on its way to the same node.
    pub(super) fn send_snapshot(&mut self, node: usize, cut: Cut) {
        let id = self.random.next_u64();
        let header = cut.header(id);
        let (position, to) = (cut.snapshot.position, cut.to);
        self.note_snapshot(node, || format!("n{} sends snapshot {position} to {to}", node + 1));
        let outgoing = &mut self.process(node).snapshots.outgoing;
        let before = outgoing.iter().find(|(_, other)| other.cut.to == to).map(|(id, _)| *id);
        outgoing
            .insert(id, SnapshotSender { cut, header, chunks: None, sending: Sending::default(), asked: 0 });
        if let Some(before) = before {
            self.end_sending(node, before, false);
        }
        self.say(node, id, None);
    }

    fn note_snapshot(&mut self, node: usize, what: impl FnOnce() -> String) {
        self.trace.note(self.now, [50, node as u64, 0], || Happening::Fault { what: what() });
    }

    /// Offers a snapshot, or sends a chunk of it.
    fn say(&mut self, node: usize, id: u64, chunk: Option<u64>) {
        let (own, incarnation, chunk_bytes) =
            (self.machines[node].id, self.incarnation(node), self.setup.chunk_bytes);
        let Some(outgoing) = self.process(node).snapshots.outgoing.get_mut(&id) else { return };
        outgoing.asked += 1;
        let said = Box::new(match chunk {
            Some(number) => {
                let at = usize::try_from(number).expect("a chunk in memory");
                let chunks = outgoing.chunks.get_or_insert_with(|| {
                    let mut chunks = Vec::new();
                    outgoing.cut.chunks_of(chunk_bytes, id, 0, |chunk| {
                        chunks.push(chunk);
                        ControlFlow::Continue(())
                    });
                    chunks
                });
                // The chunks end early at a value that cannot be read.
                let Some(chunk) = chunks.get(at) else { return self.end_sending(node, id, false) };
                SnapshotMessage::Chunk(id, chunk.clone())
            }
            None => SnapshotMessage::Offer(outgoing.header.clone()),
        });
        let (asked, ids) = (outgoing.asked, (own, outgoing.cut.to));
        let to = Self::index_of(ids.1);
        if let Fate::Arrives(at, _) = self.network.send(self.now, node, to) {
            self.add(at, SimEvent::SnapshotSaid { from: node, incarnation, to, ids, asked, said });
        }
        let (patience, heard) =
            (PATIENCE + 4 * self.setup.network.delay_least, Heard::Failed { is_final: false });
        self.add_in(patience, SimEvent::SnapshotHeard { node, incarnation, id, asked, heard });
    }

    /// The receiver's side.
    pub(super) fn on_snapshot_said(
        &mut self,
        (from, incarnation): (usize, u64),
        to: usize,
        ids: (NodeId, NodeId),
        asked: u64,
        said: Box<SnapshotMessage>,
    ) {
        let machine = &mut self.machines[to];
        let until = machine.paused_until;
        let runs = machine.process.as_ref().is_some_and(|process| process.runs);
        if machine.id != ids.1 || !runs || self.network.is_cut(from, to) {
            return;
        }
        if until > self.now {
            self.add(until, SimEvent::SnapshotSaid { from, incarnation, to, ids, asked, said });
            return;
        }
        let (id, what, taken) = match *said {
            SnapshotMessage::Offer(header) => (header.id, "offer", self.take_offer(to, ids.0, header)),
            SnapshotMessage::Chunk(id, chunk) => (id, "chunk", self.take_chunk(to, ids.0, id, &chunk)),
        };
        let heard = match taken {
            Ok(next) => Heard::Lacks(next),
            Err(refused) => {
                self.note_snapshot(to, || format!("n{} refuses a snapshot's {what}: {refused}", to + 1));
                if let SnapshotRefused::Malformed(error) = &refused {
                    let what = format!("n{} was sent a bad one: {error}", to + 1);
                    self.report("snapshots arrive as they were", what);
                }
                Heard::Failed { is_final: refused.is_final() }
            }
        };
        if let Fate::Arrives(at, _) = self.network.send(self.now, to, from) {
            self.add(at, SimEvent::SnapshotHeard { node: from, incarnation, id, asked, heard });
        }
    }

    fn take_offer(
        &mut self,
        node: usize,
        from: NodeId,
        header: Header,
    ) -> Result<Option<u64>, SnapshotRefused> {
        let machine = &self.machines[node];
        let (now, free_bytes, local) = (self.now, machine.free_bytes, machine.clock.local(self.now));
        let replaced_bytes = machine.state.free_bytes().map_or(0, |_| machine.state.stored_bytes());
        let Process { dispatcher, state, snapshots, .. } = self.process(node);
        let term = dispatcher.core().raft().status(local).term;
        let state = state.lock();
        snapshots.receiving.set_replaced_bytes((!state.is_stand_in()).then_some(replaced_bytes));
        let next = snapshots.receiving.offer(now, term, free_bytes, from, header, move || state.stage())?;
        if next == Some(0) && !self.is_calm && self.random.chance(250) {
            self.fill_disk_soon(node);
        }
        Ok(next)
    }

    fn take_chunk(
        &mut self,
        node: usize,
        from: NodeId,
        id: u64,
        chunk: &Chunk,
    ) -> Result<Option<u64>, SnapshotRefused> {
        let (now, free_bytes) = (self.now, self.machines[node].free_bytes);
        let process = self.process(node);
        let taken = process.snapshots.receiving.chunk(now, free_bytes, from, id, chunk)?;
        let Some(received) = taken else {
            return Ok(Some(chunk.number + 1));
        };
        process.done(Completion::Event(received));
        self.wake(node);
        Ok(None)
    }

    /// Something else fills the disk while a snapshot comes.
    fn fill_disk_soon(&mut self, node: usize) {
        let free_bytes = self.random.pick(&[0, RESERVE_BYTES]);
        let (wait, lasts) = (self.random.around(2000), self.random.around(300_000));
        self.add_in(wait, SimEvent::DiskSpace { node, free_bytes });
        self.add_in(wait + lasts, SimEvent::DiskSpace { node, free_bytes: u64::MAX });
    }

    pub(super) fn on_disk_space(&mut self, node: usize, free_bytes: u64) {
        self.set_free_bytes(node, if self.is_calm { u64::MAX } else { free_bytes });
    }

    /// The sender's side.
    pub(super) fn on_snapshot_heard(&mut self, node: usize, id: u64, asked: u64, heard: Heard) {
        let breaks = !self.is_calm && self.random.chance(20);
        let status = self.status(node);
        let Some(outgoing) = self.process(node).snapshots.outgoing.get_mut(&id) else { return };
        if outgoing.asked != asked {
            return;
        }
        let term = outgoing.cut.term;
        let leads = status.is_some_and(|status| (status.role, status.term) == (RoleName::Leader, term));
        let is_final = match heard {
            Heard::Rested => return self.say(node, id, None),
            Heard::Lacks(None) => return self.end_sending(node, id, true),
            Heard::Lacks(Some(next)) => {
                outgoing.sending.lacks(next);
                if leads && !breaks {
                    return self.say(node, id, Some(next));
                }
                false
            }
            Heard::Failed { is_final } => is_final,
        };
        let Some(pause) = outgoing.sending.failed(is_final, leads) else {
            return self.end_sending(node, id, false);
        };
        outgoing.asked += 1;
        let (asked, incarnation, heard) = (outgoing.asked, self.incarnation(node), Heard::Rested);
        self.add(self.now.after(pause), SimEvent::SnapshotHeard { node, incarnation, id, asked, heard });
    }

    fn end_sending(&mut self, node: usize, id: u64, is_there: bool) {
        let process = self.process(node);
        let Some(SnapshotSender { cut, .. }) = process.snapshots.outgoing.remove(&id) else { return };
        let sent = is_there.then_some(cut.snapshot.position);
        let Cut { to, session, term, .. } = cut;
        process.done(Completion::Event(Event::SnapshotSent { to, session, term, sent }));
        self.wake(node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Crash;
    use crate::setup::Setup;

    impl Cluster {
        fn is_rewriting(&self, node: usize) -> bool {
            let process = self.machines[node].process.as_ref();
            process.is_some_and(|process| process.checkpointer.is_rewriting())
        }

        fn writes(&mut self, node: usize, count: usize) {
            for number in 0..count {
                self.put(node, &format!("key-{}", number % 100), "value");
                self.run_to(self.now().after(std::time::Duration::from_millis(10)));
            }
        }
    }

    /// The state of a follower is being written again when a snapshot takes its place, or when the power fails.
    #[test]
    fn a_rewrite_ends_with_its_state_or_its_process() {
        for is_crash in [false, true] {
            let mut setup = Setup::calm(1, 3);
            (setup.raft.trailing_entries, setup.raft.transfer_log_entries_max) = (0, 10);
            (setup.checkpoint_interval, setup.checkpoint_micros) = (50_000, 500_000);
            let mut cluster = Cluster::new(setup);
            assert!(cluster.run_until(Instant(5_000_000), Cluster::is_led));
            let leader = cluster.leader().unwrap();
            let away = (leader + 1) % 3;
            while !cluster.is_rewriting(away) {
                cluster.writes(leader, 1);
            }
            cluster.network.split(|node| node == away);
            // Until the leader has dropped them from its log.
            cluster.writes(leader, 200);
            if is_crash {
                cluster.crash(away, Crash::PowerLost, "in the middle of a rewrite");
                cluster.restart(away);
            }
            cluster.network.mend();
            let limit = Instant(cluster.now().0 + 10_000_000);
            let is_installed = |cluster: &Cluster| cluster.machines[away].state.open().checkpoint().installed;
            assert!(cluster.run_until(limit, is_installed));
            assert_eq!(cluster.is_rewriting(away), !is_crash);
            cluster.writes(leader, 300);
            assert!(cluster.run_until(Instant(cluster.now().0 + 10_000_000), Cluster::is_settled));
            cluster.crash(away, Crash::PowerLost, "later");
            cluster.restart(away);
            assert!(cluster.run_until(Instant(cluster.now().0 + 10_000_000), Cluster::is_settled));
            assert_eq!((cluster.violation(), cluster.state_hash(away)), (None, cluster.state_hash(leader)));
        }
    }
}
