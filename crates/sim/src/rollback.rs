//! A disk goes back to an earlier copy of itself, as after the restore of a volume snapshot.
//!
//! In runs with this fault, every node that starts compares its testimony with that of the nodes that it reaches, and does
//! what [`on_start`] says, as in production. No invariant is relaxed for a node that passes: it is held to the votes and the
//! commits of its earlier life. Two more rules apply:
//!
//! | rule | how it is seen |
//! | --- | --- |
//! | a sound disk is not refused | no verdict and no halt for lost data on a node whose disk holds all that it flushed |
//! | liveness | once the faults end, a node that went back has stopped, or has caught up |
//!
//! No protocol can recover what nobody remembers. So a node that went back starts only when it reaches all others, and one of
//! them knows what is committed. Until it has caught up, its disk counts among those that the cluster must do without.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use kuberaft_core::membership::{Lineage, Testimony, on_call, on_start};
use kuberaft_raft::internal::Promised;
use kuberaft_raft::{Message, Status};
use kuberaft_replica::parts::Core;
use kuberaft_replica::storage::files::{File, Files};
use kuberaft_replica::storage::state::CheckpointStore;
use kuberaft_types::internal::Random;
use kuberaft_types::{Instant, LogIndex, NodeId};

use crate::agenda::SimEvent;
use crate::cluster::{CLUSTER, Cluster, DIRECTORY};
use crate::disk::{Crash, SimDisk};
use crate::files::SimFiles;
use crate::invariants::DiskHistory;
use crate::node::MachineState;
use crate::state::SharedStateDisk;

/// Pause before a node that went back tries again to reach the others, in microseconds.
const RETRY_MICROS: u64 = 20_000;
const SOUND_DISK: &str = "a sound disk is not refused";

/// The state of this fault in one run.
#[derive(Default)]
pub(super) struct Rollbacks {
    /// Nodes ask each other before they start.
    pub(super) is_on: bool,
    copies: BTreeMap<usize, DiskCopy>,
    /// The node that went back, and has neither stopped nor caught up. There is one at a time.
    open: Option<OpenRollback>,
    /// What a process has been promised: by its machine, its incarnation, and the sender.
    promised: BTreeMap<(usize, u64, NodeId), Promised>,
    /// When the last message that each machine has sent arrives.
    last_arrival: BTreeMap<usize, Instant>,
}

struct DiskCopy {
    id: NodeId,
    files: SimFiles,
    state: SharedStateDisk,
    history: DiskHistory,
}

#[derive(Clone, Copy)]
struct OpenRollback {
    id: NodeId,
    /// What was committed when it was let in again.
    admitted_at: Option<LogIndex>,
}

impl Rollbacks {
    pub(super) fn note_sent(&mut self, from: usize, arrives: Instant) {
        if self.is_on {
            let last = self.last_arrival.entry(from).or_insert(arrives);
            *last = arrives.max(*last);
        }
    }

    /// Remembers what a message promises to the process that receives it, as the transport does.
    pub(super) fn note_delivered(&mut self, to: usize, incarnation: u64, from: NodeId, message: &Message) {
        if let Some(promised) = Promised::by(message).filter(|_| self.is_on) {
            let most = self.promised.entry((to, incarnation, from)).or_default();
            *most = promised.max(*most);
        }
    }
}

impl Cluster {
    /// Copies a disk, or puts one back.
    pub(super) fn strike_rollback(&mut self, random: &mut Random) {
        self.close_rollback();
        let node =
            self.leader().filter(|_| random.chance(300)).unwrap_or_else(|| random.index(self.machines.len()));
        if self.machines[node].standing != MachineState::Fit || self.is_flipped(node) {
            return;
        }
        let has_copy = self.rollbacks.copies.get(&node).is_some_and(|copy| copy.id == self.machines[node].id);
        if !has_copy {
            self.copy_disk(node);
        } else if self.rollbacks.open.is_none() && self.may_lose(node) {
            self.put_back(node);
            // Then nobody remembers its promises, and only its caution protects the cluster.
            if random.chance(600) {
                for other in (0..self.machines.len()).filter(|other| *other != node) {
                    self.crash(other, Crash::Killed, "all restart");
                    self.restart_planned(other);
                }
            }
        }
        self.restart_planned(node);
    }

    /// Takes a crash-consistent copy. A power cut leaves just that on the disk, so the node loses power for it.
    fn copy_disk(&mut self, node: usize) {
        self.crash(node, Crash::PowerLost, "its disk is copied");
        let files = SimFiles::new(SimDisk::new(Random::new(self.random.next_u64(), 0), self.setup.disk));
        let machine = &self.machines[node];
        copy_log(&machine.files, &files).expect("a new disk takes what a sound one holds");
        let (original, state) = (machine.state.open(), SharedStateDisk::default());
        let mut records = Vec::new();
        let mut copy = state.open();
        let copied = original.restore(&mut |record| records.push(record)).and_then(|()| copy.write(&records));
        copied.and_then(|()| copy.commit(original.checkpoint().clone())).expect("a new disk takes a state");
        let copy = DiskCopy { id: machine.id, files, state, history: self.invariants.copy_of(node) };
        // A disk that has never been opened has no history yet.
        if machine.directory.was_opened {
            self.rollbacks.copies.insert(node, copy);
        }
    }

    fn put_back(&mut self, node: usize) {
        let DiskCopy { id, files, state, history } =
            self.rollbacks.copies.remove(&node).expect("a copy was taken");
        self.crash(node, Crash::PowerLost, "its disk goes back");
        self.tell(|| format!("n{}'s disk goes back to an earlier copy", node + 1));
        let ready = files.disk().end().max(self.now);
        files.disk().begin(ready);
        let machine = &mut self.machines[node];
        (machine.files, machine.state, machine.free_bytes) = (files, state, u64::MAX);
        self.invariants.went_back(node, history);
        self.rollbacks.open = Some(OpenRollback { id, admitted_at: None });
    }

    /// Whether a node's disk went back, and may still lack what the cluster counts on.
    pub(super) fn has_gone_back(&self, node: usize) -> bool {
        self.rollbacks.open.is_some_and(|open| open.id == self.machines[node].id)
    }

    fn is_rollback_over(&self) -> bool {
        let Some(OpenRollback { id, admitted_at }) = self.rollbacks.open else { return true };
        let node = Self::index_of(id);
        let machine = &self.machines[node];
        // It was replaced, or a flipped bit has stopped it.
        if machine.id != id || self.is_lost(node) {
            return true;
        }
        // An entry that was committed after its return is of a term in which it can cast no second vote.
        let has_caught_up =
            admitted_at.is_some_and(|index| self.applied(node).is_some_and(|applied| applied > index));
        has_caught_up && self.is_running(node)
    }

    fn close_rollback(&mut self) {
        if self.is_rollback_over() {
            self.rollbacks.open = None;
        }
    }

    /// Once the faults have ended, a member that went back stops or catches up within `patience`.
    pub(super) fn must_settle_rollback(&mut self, patience: Duration) {
        let Some(open) = self.rollbacks.open else { return };
        let node = Self::index_of(open.id);
        let is_out = |cluster: &Self| {
            let configuration = cluster.leader().and_then(|leader| cluster.status(leader)?.configuration);
            configuration.is_some_and(|configuration| configuration.member(open.id).is_none())
        };
        let limit = self.now.after(patience);
        if !self.run_until(limit, |cluster| cluster.is_rollback_over() || is_out(cluster)) {
            let what =
                format!("n{} went back, and neither stops nor catches up: {}", node + 1, self.summary());
            self.report("liveness", what);
        }
        self.close_rollback();
    }

    /// Whether a node's start is put off, because nobody could tell it what it has forgotten.
    pub(super) fn waits_for_witnesses(&mut self, node: usize) -> bool {
        if !self.has_gone_back(node) {
            return false;
        }
        let reached = self.reached_by(node);
        let may_run = |other: &usize| {
            matches!(self.machines[*other].standing, MachineState::Fit | MachineState::KeptDown)
        };
        let mut others = (0..self.machines.len()).filter(|other| *other != node).filter(may_run);
        let knows_commit = |status: &Status| {
            status.commit_index >= self.invariants.committed()
                && status.latest_terms.first().is_some_and(|run| run.index <= status.commit_index)
        };
        // A connection does not outlive its process, as a simulated message may.
        let is_silent = self.rollbacks.last_arrival.get(&node).is_none_or(|last| *last < self.now);
        if is_silent && others.all(|other| reached.contains_key(&other)) && reached.values().any(knows_commit)
        {
            return false;
        }
        self.add_in(RETRY_MICROS, SimEvent::Restart { node });
        true
    }

    fn reached_by(&self, node: usize) -> BTreeMap<usize, Status> {
        let responds = |other: &usize| {
            let is_cut = self.network.is_cut(node, *other) || self.network.is_cut(*other, node);
            *other != node && !is_cut && self.machines[*other].paused_until <= self.now
        };
        (0..self.machines.len())
            .filter(responds)
            .filter_map(|other| Some((other, self.status(other)?)))
            .collect()
    }

    pub(super) fn testimony(&self, node: usize, status: Status, receiver: NodeId) -> Testimony {
        let promised = self.rollbacks.promised.get(&(node, self.incarnation(node), receiver));
        Testimony {
            cluster_id: self.machines[node].directory.standing.cluster_id().unwrap_or(CLUSTER),
            node_id: self.machines[node].id,
            name: self.setup.name_of(node),
            peer_addr: None,
            home: None,
            reached_at: None,
            lineage: Lineage::default(),
            log: Some(status.into()),
            promised: promised.copied().unwrap_or_default(),
        }
    }

    /// Has a node that has read its log ask the others. Returns whether it may start.
    pub(super) fn ask_before_start(&mut self, node: usize, core: &mut Core) -> bool {
        if !self.rollbacks.is_on {
            return true;
        }
        let id = self.machines[node].id;
        let own = self.testimony(node, core.raft().status(self.machines[node].clock.local(self.now)), id);
        let reached = self.reached_by(node).into_iter().filter(|(other, _)| !self.has_gone_back(*other));
        let answers: Vec<_> = reached.map(|(other, status)| self.testimony(other, status, id)).collect();
        // Nodes that found a cluster together list each other. For all others, this is the stricter case.
        let is_listed_alone = !self.setup.founds;
        if let Some(verdict) = answers.iter().find_map(|called| on_call(called, &own, is_listed_alone)) {
            self.report(SOUND_DISK, format!("the call of n{} leads to {verdict:?}", node + 1));
        }
        match on_start(&own, &answers) {
            Ok(caution) => {
                core.heed(caution);
                if self.has_gone_back(node) {
                    self.tell(|| format!("n{} went back, and starts with {caution:?}", node + 1));
                    self.invariants.let_in(node);
                    let admitted_at = Some(self.invariants.committed());
                    self.rollbacks.open = Some(OpenRollback { id, admitted_at });
                }
                true
            }
            Err(verdict) => {
                self.refuse_disk(node, &format!("{verdict:?}"));
                false
            }
        }
    }

    /// A node has found that its disk lacks something, and stays out until it is replaced.
    pub(super) fn refuse_disk(&mut self, node: usize, why: &str) {
        if !self.is_flipped(node) {
            self.report(SOUND_DISK, format!("n{} stops: {why}", node + 1));
        }
        self.tell(|| format!("n{} stays out: {why}", node + 1));
        if self.has_gone_back(node) {
            self.rollbacks.open = None;
        }
        let machine = &mut self.machines[node];
        (machine.flipped, machine.standing) = (true, MachineState::Damaged);
    }
}

fn copy_log(from: &SimFiles, to: &SimFiles) -> std::io::Result<()> {
    let directory = Path::new(DIRECTORY);
    for name in from.list(directory)? {
        let path = directory.join(name);
        let original = from.open(&path)?;
        let mut bytes = vec![0; usize::try_from(original.size_bytes()?).expect("files fit into memory")];
        original.read_at(&mut bytes, 0)?;
        let copy = to.create(&path)?;
        copy.write_at(&bytes, 0)?;
        copy.sync_data()?;
    }
    to.sync_directory(directory)
}

#[cfg(test)]
mod tests;
