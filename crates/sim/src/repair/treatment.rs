//! A node that cannot start examines its disks, and carries out production's [`Diagnosis`] and [`Treatment`], as `lifecycle/repair` does.

use std::path::Path;
use std::time::Duration;

use kuberaft_core::health::{RepairKind, RepairRecord};
use kuberaft_core::supervisor::{
    Diagnosis, News, RepairAction, RepairCase, RepairGuard, RepairPlan, Soundness, Treatment, TreatmentStep,
};
use kuberaft_replica::parts::turn::Request;
use kuberaft_replica::storage::data_dir::loss_of;
use kuberaft_replica::storage::files::Files;
use kuberaft_replica::storage::salvage_log;
use kuberaft_replica::storage::state::CheckpointStore;
use kuberaft_replica::storage::wal::{Owner, RecoveredLog, Wal, inspect};
use kuberaft_types::{LogIndex, LogPosition, NodeId, RequestId};

use crate::agenda::SimEvent;
use crate::cluster::{CLUSTER, Cluster, DIRECTORY, options};
use crate::disk::Crash;
use crate::founding::IDS;

/// Shorter than production's default, so that a disk that was moved gets its turn within a run.
pub(crate) const REPLACE_AFTER: Duration = Duration::from_secs(20);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A process that asks to be replaced.
#[derive(Debug)]
pub(crate) struct SimPatient {
    id: NodeId,
    address: String,
    committed: LogPosition,
    /// What the cluster had committed when this round began. A linearizable read waits for it.
    barrier: LogIndex,
    treatment: Treatment,
    record: RepairRecord,
    guard: Option<RepairGuard>,
}

impl SimPatient {
    pub(crate) fn is_of(&self, member: NodeId) -> bool {
        self.id == member
    }

    pub(crate) fn has_asked(&self) -> bool {
        self.record.successor.is_some()
    }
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

    pub(crate) fn has_asked_for_replacement(&self, node: usize) -> bool {
        self.supervision.records.get(&node).is_some_and(|record| record.successor.is_some() || record.is_copy)
    }

    /// Finds out what a node has lost, after its start or its replica has failed, and goes on as the plan says.
    pub(crate) fn examine(&mut self, node: usize) {
        let (machine, log, record) = (&self.machines[node], self.readable_log(node), self.record_of(node));
        let state = machine.state.open_for_repairs().ok();
        if let Some(state) = state.as_ref().filter(|_| log.is_none()) {
            state.cache_values(0);
            let of_log = (self.owner(node), options(&self.setup));
            if state.restore(&mut drop).is_ok()
                && salvage_log(&machine.files, Path::new(DIRECTORY), of_log, state.checkpoint())
                    .expect("the disk works")
            {
                self.repairs.count("log at a start", 1);
                self.note_repair(node, RepairKind::Log);
                return self.start(node);
            }
        }
        let checkpoint = state.as_ref().map(CheckpointStore::checkpoint);
        let (loss, committed) = loss_of(log.as_ref(), checkpoint);
        let in_log = log.as_ref().and_then(|log| Some(&*log.configurations.last()?.1));
        let diagnosis = Diagnosis {
            node_id: machine.id,
            loss,
            configuration: in_log.or(checkpoint.map(|checkpoint| &*checkpoint.configuration)),
            record: &record,
            has_listed_peers: true,
            planted: self.setup.planted(),
        };
        let plan = diagnosis.plan();
        self.tell(|| format!("n{} has lost {loss:?}: {plan:?}", node + 1));
        match plan {
            RepairPlan::StartWithoutState => {
                if log.is_none() {
                    self.empty_log(node);
                }
                self.repairs.count("start without state", 1);
                self.invariants.postpones_installation(node);
                self.start_with(node, false);
            }
            RepairPlan::Replace => {
                let patient = self.new_patient(node, committed, record);
                self.repairs.patients.insert(node, patient);
                self.add(self.now, SimEvent::Treat { node, incarnation: self.incarnation(node) });
            }
            RepairPlan::GiveUp(guard) => self.give_up(node, guard),
        }
    }

    fn new_patient(&self, node: usize, committed: LogPosition, record: RepairRecord) -> SimPatient {
        let (id, address) = (self.machines[node].id, self.address_of(node));
        let treatment = Treatment::new(self.now, self.unix_ms(node));
        SimPatient {
            id,
            address,
            committed,
            barrier: self.invariants.committed(),
            treatment,
            record,
            guard: None,
        }
    }

    fn address_of(&self, node: usize) -> String {
        format!("n{}:{}", node + 1, self.repairs.moves.get(&node).unwrap_or(&0))
    }

    fn note_repair(&mut self, node: usize, kind: RepairKind) {
        self.tell(|| format!("n{} {}", node + 1, kind.deed()));
        let unix_ms = self.unix_ms(node);
        self.supervision.records.entry(node).or_default().add(kind, 1, unix_ms);
        self.repairs.count(kind.as_str(), 1);
    }

    fn give_up(&mut self, node: usize, guard: RepairGuard) {
        self.tell(|| format!("n{} gives up, because {guard}", node + 1));
        for other in (0..self.machines.len()).filter(|other| self.reaches(node, *other)).collect::<Vec<_>>() {
            self.tell_supervisor(
                other,
                self.now,
                News::Blocked { member: self.machines[node].id, why: guard.to_string() },
            );
        }
        self.repairs.given_up.insert(node, guard);
        self.halt(node, "it cannot repair itself");
    }

    fn consult(&mut self, node: usize, patient: &SimPatient) -> Option<Soundness> {
        let (facts, process) = (self.replica_facts(node)?, self.machines[node].process.as_ref()?);
        let is_current =
            facts.leader.is_some() && process.is_current() && process.applied() >= patient.barrier;
        let (damage, state) = (process.repairs.as_ref()?.damage(), &process.supervised.as_ref()?.state);
        let digest = Some((process.applied(), process.store().hash()));
        let soundness = Soundness { digest, ..Soundness::of("", &facts, damage, state, is_current) };
        if let Some(ticket) = patient.treatment.ticket() {
            self.tell_supervisor(node, self.now, News::VerificationWanted { member: patient.id, ticket });
        }
        Some(soundness)
    }

    /// One round of questions to the nodes that it `reaches`.
    fn ask_for_treatment(
        &mut self,
        node: usize,
        patient: &mut SimPatient,
        reaches: &dyn Fn(&Self, usize) -> bool,
    ) -> TreatmentStep {
        let responds =
            |other: &usize| reaches(self, *other) && self.machines[*other].paused_until <= self.now;
        let asked: Vec<_> = (0..self.machines.len()).filter(responds).collect();
        let others: Vec<_> = asked.into_iter().filter_map(|other| self.consult(other, patient)).collect();
        patient.barrier = self.invariants.committed();
        let case = RepairCase {
            node_id: patient.id,
            name: &format!("n{}", node + 1),
            peer_addr: Some(&patient.address),
            version: "",
            replace_after: REPLACE_AFTER,
            committed: patient.committed,
            room_bytes: u64::MAX,
            record: &patient.record,
            new_id: NodeId(patient.id.0 + IDS),
            others: &others,
            has_older_peer: false,
            has_foreign_peer: false,
            planted: self.setup.planted(),
        };
        let step = patient.treatment.round(self.now, &case, false);
        let guard = if let TreatmentStep::Wait(guard) = &step { Some(guard.clone()) } else { None };
        if std::mem::replace(&mut patient.guard, guard) != patient.guard || patient.guard.is_none() {
            self.tell(|| format!("{} judges {step:?}", patient.address));
        }
        step
    }

    fn ask_for_replacement(&mut self, action: RepairAction) {
        let RepairAction::Replace { leader, change, expected, .. } = action else { return };
        let leader = leader[1..].parse::<usize>().expect("names are numbered") - 1;
        let request = Request::ChangeMembers {
            change,
            expected: Some(expected),
            timeout: CHANGE_TIMEOUT,
            reply: RequestId(0),
        };
        self.process(leader).requests.push_back(request);
        self.wake(leader);
    }

    fn set_aside(&mut self, node: usize, successor: Option<NodeId>) {
        let checked = self.invariants.setting_aside(node);
        self.check(checked);
        self.provision(node);
        assert_eq!(successor, Some(self.machines[node].id), "nobody else removes members");
        self.supervision.records.entry(node).or_default().successor = None;
        self.note_repair(node, RepairKind::Replacement);
    }

    pub(crate) fn treat(&mut self, node: usize, incarnation: u64) {
        let is_current = incarnation == self.incarnation(node);
        let Some(mut patient) = is_current.then(|| self.repairs.patients.remove(&node)).flatten() else {
            return;
        };
        match self.ask_for_treatment(node, &mut patient, &|cluster, other| cluster.reaches(node, other)) {
            TreatmentStep::Wait(_) => {}
            TreatmentStep::GiveUp(guard) => return self.give_up(node, guard),
            TreatmentStep::Take(RepairAction::SetAside { successor, .. }) => {
                return self.set_aside(node, successor);
            }
            TreatmentStep::Take(action @ RepairAction::Replace { successor, .. }) => {
                patient.record.successor = Some(successor);
                self.supervision.records.insert(node, patient.record.clone());
                if self.random.chance(200) {
                    self.crash(node, Crash::PowerLost, "before it asks for its replacement");
                    return self.start(node);
                }
                self.check_copies(node);
                self.ask_for_replacement(action);
            }
        }
        self.repairs.patients.insert(node, patient);
        self.add(self.now.after(Treatment::INTERVAL), SimEvent::Treat { node, incarnation });
    }

    /// Returns the process on an earlier copy of a member's directory, at another address. It has found that it went back.
    pub(crate) fn start_copy(&self, node: usize) -> SimPatient {
        let patient = self.new_patient(node, LogPosition::default(), RepairRecord::default());
        SimPatient {
            address: format!("n{}:{}", node + 1, self.repairs.moves.get(&node).unwrap_or(&0) + 1),
            ..patient
        }
    }

    /// One round of such a copy, which is restarted whenever it exits. Returns whether it has asked for the member's place.
    pub(crate) fn treat_copy(&mut self, node: usize, copy: &mut SimPatient) -> bool {
        match self.ask_for_treatment(node, copy, &|cluster, other| cluster.is_running(other)) {
            TreatmentStep::Wait(_) | TreatmentStep::Take(RepairAction::SetAside { .. }) => {}
            TreatmentStep::GiveUp(guard) => {
                copy.record.is_copy |= guard == RepairGuard::Running { is_certain: true };
                copy.treatment = Treatment::new(self.now, self.unix_ms(node));
            }
            TreatmentStep::Take(action @ RepairAction::Replace { successor, .. }) => {
                copy.record.successor = Some(successor);
                self.ask_for_replacement(action);
                return true;
            }
        }
        false
    }

    /// Gives a copy the machine of the member that it has replaced. That one is gone for good.
    pub(crate) fn let_copy_succeed(&mut self, node: usize) {
        *self.repairs.moves.entry(node).or_default() += 1;
        self.supervision.records.remove(&node);
        self.set_aside(node, Some(NodeId(self.machines[node].id.0 + IDS)));
    }

    /// Lets a node run that a planted bug has left without a log.
    fn empty_log(&self, node: usize) {
        let (files, directory) = (&self.machines[node].files, Path::new(DIRECTORY));
        for name in files.list(directory).expect("the disk works") {
            files.unlink(&directory.join(name)).expect("the disk works");
        }
        Wal::create(files.clone(), directory, self.owner(node), options(&self.setup), None)
            .expect("the disk works");
    }
}
