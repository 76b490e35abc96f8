//! A node that cannot start examines its disks and carries out what [`RepairCase::judge`] decides, as `server/repair` does.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use kuberaft_core::internal::RepairKind;

use crate::membership::internal::{Loss, RepairAction, RepairCase, RepairGuard, Soundness};
use crate::replica::snapshot::IncomingSnapshot;
use crate::replica::turn::Request;
use crate::sim::cluster::{CLUSTER, Cluster, DIRECTORY, options};
use crate::sim::disk::Crash;
use crate::sim::founding::IDS;
use crate::sim::state::SharedStateDisk;
use crate::storage::data_dir::internal::loss_of;
use crate::storage::files::Files;
use crate::storage::internal::{CheckpointStore, salvage_log};
use crate::storage::wal::{Owner, RecoveredLog, Wal, inspect};
use crate::types::{Instant, LogIndex, LogPosition, NodeId, RequestId};

/// After so long without a step, the process exits.
const PATIENCE: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(in crate::sim) struct SimPatient {
    loss: Loss,
    committed: LogPosition,
    /// What the cluster had committed when this round began. A linearizable read waits for it.
    barrier: LogIndex,
    hopeful_at: Instant,
    guard: Option<RepairGuard>,
}

impl Cluster {
    fn owner(&self, node: usize) -> Owner {
        Owner { node_id: self.machines[node].id, cluster_id: CLUSTER }
    }

    fn readable_log(&self, node: usize) -> Option<RecoveredLog> {
        let found =
            inspect(&self.machines[node].files, Path::new(DIRECTORY), Some(self.owner(node)), &mut |_| {});
        found.ok().map(|found| found.recovered)
    }

    pub(in crate::sim) fn has_asked_for_replacement(&self, node: usize) -> bool {
        self.repairs.records.get(&node).is_some_and(|record| record.successor.is_some())
    }

    /// Finds out what a node has lost, after its start or its replica has failed.
    pub(in crate::sim) fn examine(&mut self, node: usize) {
        let machine = &self.machines[node];
        let log = self.readable_log(node);
        let state = machine.state.open_for_repairs().ok();
        if let Some(state) = state.as_ref().filter(|_| log.is_none()) {
            state.cache_values(0);
            let of_log = (self.owner(node), options(&self.setup));
            if state.restore(&mut drop).is_ok()
                && salvage_log(&machine.files, Path::new(DIRECTORY), of_log, state.checkpoint())
                    .expect("the disk works")
            {
                self.repairs.count("log at a start", 1);
                return self.note_repair(node, RepairKind::Log, 1);
            }
        }
        let (loss, committed) = loss_of(log.as_ref(), state.as_ref().map(CheckpointStore::checkpoint));
        let loss = if self.has_asked_for_replacement(node) { Loss::Promises } else { loss };
        self.tell(|| format!("n{} has lost: {loss:?}", node + 1));
        let barrier = self.invariants.committed();
        self.repairs
            .patients
            .insert(node, SimPatient { loss, committed, barrier, hopeful_at: self.now, guard: None });
    }

    fn soundness(&self, node: usize, barrier: LogIndex) -> Option<Soundness> {
        let (machine, status) = (&self.machines[node], self.status(node)?);
        let process = machine.process.as_ref()?;
        let peers = process.raft().peers(machine.clock.local(self.now));
        let is_current = status.leader.is_some() && process.applied() >= barrier;
        Some(Soundness {
            node_id: machine.id,
            version: String::new(),
            is_sound: is_current && self.is_intact(node),
            is_repairing: is_current && !self.is_intact(node),
            log: status.into(),
            digest: Some((process.applied(), process.store().hash())),
            copy_bytes: 0,
            in_touch: peers.iter().filter(|peer| peer.active).map(|peer| peer.id).collect(),
        })
    }

    /// One round of a patient: it asks the others, and takes a step if it may.
    pub(in crate::sim) fn treat(&mut self, node: usize) {
        let Some(mut patient) = self.repairs.patients.remove(&node) else { return };
        let barrier = std::mem::replace(&mut patient.barrier, self.invariants.committed());
        let reached = (0..self.machines.len()).filter(|other| !self.network.is_cut(node, *other));
        let others: Vec<_> = reached.filter_map(|other| self.soundness(other, barrier)).collect();
        let node_id = self.machines[node].id;
        let case = RepairCase {
            node_id,
            name: &format!("n{}", node + 1),
            version: "",
            loss: patient.loss,
            committed: patient.committed,
            room_bytes: u64::MAX,
            record: self.repairs.records.entry(node).or_default(),
            unix_ms: self.repairs.unix_ms,
            new_id: NodeId(node_id.0 + IDS),
            others: &others,
            has_older_peer: false,
            planted: self.setup.planted(),
        };
        let judgement = case.judge();
        self.tell(|| format!("n{} judges {judgement:?}", node + 1));
        patient.guard = judgement.clone().err();
        let is_over = match judgement {
            Ok(action) => {
                patient.hopeful_at = self.now;
                self.take_step(node, action)
            }
            // No run gives a reason for one.
            Err(guard) if guard.is_final() => {
                return self.report("damage heals", format!("n{} gives up, because {guard}", node + 1));
            }
            Err(_) => self.now.since(patient.hopeful_at) > PATIENCE,
        };
        if !is_over {
            self.repairs.patients.insert(node, patient);
        }
    }

    /// Returns whether the node can start.
    fn take_step(&mut self, node: usize, action: RepairAction) -> bool {
        let kind = match action {
            RepairAction::Fetch { leader_id, .. } => {
                self.fetch_state(node, leader_id).then_some(RepairKind::Snapshot)
            }
            RepairAction::Replace { leader, successor, change, expected } => {
                self.repairs.records.entry(node).or_default().successor = Some(successor);
                if self.random.chance(200) {
                    self.crash(node, Crash::PowerLost, "before it asks for its replacement");
                    return true;
                }
                let leader = leader[1..].parse::<usize>().expect("names are numbered") - 1;
                let request = Request::ChangeMembers {
                    change,
                    expected: Some(expected),
                    timeout: PATIENCE,
                    reply: RequestId(0),
                };
                self.process(leader).requests.push_back(request);
                self.wake(leader);
                None
            }
            RepairAction::SetAside { successor, .. } => {
                let checked = self.invariants.setting_aside(node);
                self.check(checked);
                self.provision(node);
                assert_eq!(successor, Some(self.machines[node].id), "nobody else removes members");
                self.repairs.records.entry(node).or_default().successor = None;
                Some(RepairKind::Replacement)
            }
        };
        let Some(kind) = kind else { return false };
        self.repairs.stranded.remove(&node);
        self.note_repair(node, kind, 1);
        true
    }

    /// Returns false if the leader cannot read one of its values.
    fn fetch_state(&mut self, node: usize, leader: NodeId) -> bool {
        let apply = &self.process(Self::index_of(leader)).apply;
        let (cut, checkpoint) = (apply.cut(), apply.checkpoint());
        let disk = SharedStateDisk::default();
        let mut state = disk.open();
        let mut incoming =
            IncomingSnapshot::new(leader, cut.header(0), state.stage().expect("the disk works"));
        let mut is_whole = false;
        cut.chunks(0, 0, |chunk| {
            is_whole = incoming.take(&chunk).expect("the leader's state is sound");
            ControlFlow::Continue(())
        });
        if !is_whole {
            return false;
        }
        let received = incoming.finish().expect("the leader's state is sound");
        state.install(received.staging, checkpoint).expect("the disk works");
        self.machines[node].state = disk;
        let log = self.readable_log(node).unwrap_or_else(|| self.empty_log(node));
        let checked = self.invariants.fetched(node, &cut.snapshot, log.hard_state);
        self.check(checked);
        true
    }

    /// Lets a node run that a planted bug has left without a log.
    fn empty_log(&self, node: usize) -> RecoveredLog {
        let (files, directory) = (&self.machines[node].files, Path::new(DIRECTORY));
        for name in files.list(directory).expect("the disk works") {
            files.unlink(&directory.join(name)).expect("the disk works");
        }
        Wal::create(files.clone(), directory, self.owner(node), options(&self.setup), None)
            .expect("the disk works");
        RecoveredLog::default()
    }
}
