//! Production's [`Supervisor`] on every node. This module only measures and carries out, as `lifecycle/supervising` does: bulletins
//! cross the simulated network, and errands are requests to the simulated replica.

mod errands;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kuberaft_core::bulletin::{Bulletin, Notes, TEST_LEVEL};
use kuberaft_core::health::{RepairRecord, Stage};
use kuberaft_core::kv::ApplyHold;
use kuberaft_core::membership::PlaceInquiry;
use kuberaft_core::supervisor::{
    Action, Currency, DiskFault, EarlierStarts, Measurements, MemberState, News, PeerLink, ReadinessFacts,
    Recovery, ReplicaFacts, SnapshotGate, StorageFacts, Supervisor, SupervisorStart, obstacles,
};
use kuberaft_raft::Settings;
use kuberaft_raft::internal::{Advice, before_log, succession};
use kuberaft_types::{Instant, LogIndex, NodeId, Term};

use crate::agenda::SimEvent;
use crate::cluster::Cluster;
use crate::health::{ClusterHealth, StageClocks};
use crate::network::Fate;

/// Production's default.
const LAG_ENTRIES_MAX: u64 = 10_000;
/// The rollback window of the next version.
pub(super) const FINALIZE_AFTER: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct ClusterSupervision {
    is_on: bool,
    /// Rises when the supervisors are replaced, so that nothing of the old ones reaches the new.
    epoch: u64,
    /// What each machine has stored.
    notes: BTreeMap<usize, Notes>,
    pub(super) records: BTreeMap<usize, RepairRecord>,
    pub(super) earlier: BTreeMap<usize, EarlierStarts>,
    /// The machines that have the next version of the program.
    pub(super) upgraded: BTreeSet<usize>,
    /// The successor that the leader of a term chose first.
    pub(super) transfers: BTreeMap<Term, usize>,
}

impl ClusterSupervision {
    /// A machine has lost what it had stored.
    pub(super) fn forget(&mut self, node: usize) {
        self.notes.remove(&node);
        self.records.remove(&node);
    }
}

pub(super) enum SupervisionStep {
    Due,
    Hear(NodeId, Arc<Bulletin>),
    News(Box<News>),
}

/// One process's supervisor, and its inputs and outputs.
pub(super) struct Supervised {
    supervisor: Supervisor,
    due_at: Option<Instant>,
    /// The part of the replica's status whose change is a reason for a step.
    seen: (Term, Option<NodeId>, LogIndex, bool),
    bulletins: BTreeMap<NodeId, (Instant, Arc<Bulletin>)>,
    connected_since: BTreeMap<NodeId, Instant>,
    pub(super) stages: StageClocks,
    pub(super) place: PlaceInquiry,
    /// Whether each peer had the next version when it last introduced itself.
    upgraded: BTreeMap<NodeId, bool>,
    pub(super) failed_state: Option<DiskFault>,
    pub(super) recovery: Option<Recovery>,
    pub(super) advice: Advice,
    pub(super) state: Arc<MemberState>,
    /// When a probe last completed here.
    pub(super) read_at: Instant,
    /// The same for a canary write.
    pub(super) written_at: Instant,
    pub(super) deleted_at: Instant,
}

impl Cluster {
    /// Gives every process a new supervisor, or none. All illnesses end.
    pub(super) fn supervise(&mut self, is_on: bool) {
        self.health = ClusterHealth::default();
        self.supervision.is_on = is_on;
        self.supervision.epoch += 1;
        self.supervision.transfers.clear();
        for node in 0..self.machines.len() {
            if self.is_running(node) {
                self.process(node).supervised = None;
                self.process(node).snapshots.receiving.set_gate(SnapshotGate::Open);
                self.start_supervisor(node);
            }
        }
        self.tell_rooms();
    }

    pub(super) fn start_supervisor(&mut self, node: usize) {
        let Some(status) = self.status(node).filter(|_| self.supervision.is_on) else { return };
        let start = SupervisorStart {
            before_log: before_log(self.process(node).raft()),
            raft: &self.raft_settings(node),
            finalize_after: self.supervision.upgraded.contains(&node).then_some(FINALIZE_AFTER),
            repairs: self.setup.failures.damages_files,
            testimony: self.testimony(node, status, self.machines[node].id),
            listed: (!self.setup.is_on_kubernetes)
                .then(|| (0..self.machines.len()).map(|node| self.setup.name_of(node)).collect()),
            notes: self.supervision.notes.get(&node).cloned().unwrap_or_default(),
            record: self.record_of(node),
            earlier: self.supervision.earlier.get(&node).cloned().unwrap_or_default(),
        };
        self.process(node).log.hold().archived = start.notes.archived_entries();
        let supervisor =
            Supervisor::new(self.machines[node].clock.local(self.now), self.unix_ms(node), start);
        self.process(node).supervised = Some(Supervised {
            supervisor,
            due_at: None,
            seen: Default::default(),
            bulletins: BTreeMap::new(),
            connected_since: BTreeMap::new(),
            stages: StageClocks::default(),
            place: PlaceInquiry::default(),
            upgraded: BTreeMap::new(),
            failed_state: None,
            recovery: None,
            advice: Advice::default(),
            state: Arc::default(),
            read_at: self.now,
            written_at: self.now,
            deleted_at: Instant(0),
        });
        self.plan_supervisor_step(node, self.now);
    }

    /// Returns those of the program on a machine.
    pub(super) fn raft_settings(&self, node: usize) -> Settings {
        let usual = self.setup.raft.clone();
        if self.supervision.upgraded.contains(&node) {
            Settings { feature_level: TEST_LEVEL, ..usual }
        } else {
            usual
        }
    }

    pub(super) fn supervised(&self, node: usize) -> Option<&Supervised> {
        self.machines[node].process.as_ref()?.supervised.as_ref()
    }

    pub(super) fn record_of(&self, node: usize) -> RepairRecord {
        self.supervision.records.get(&node).cloned().unwrap_or_default()
    }

    pub(super) fn unix_ms(&self, node: usize) -> u64 {
        (self.machines[node].wall_origin.0 + self.now.0) / 1000
    }

    fn plan_supervision(&mut self, node: usize, at: Instant, step: SupervisionStep) {
        self.add(
            at,
            SimEvent::Supervision {
                node,
                incarnation: self.incarnation(node),
                epoch: self.supervision.epoch,
                step,
            },
        );
    }

    /// Has the supervisor take a step at `at`, unless an earlier one is planned.
    fn plan_supervisor_step(&mut self, node: usize, at: Instant) {
        let Some(supervised) = &mut self.process(node).supervised else { return };
        if supervised.due_at.is_none_or(|planned| planned > at) {
            supervised.due_at = Some(at);
            self.plan_supervision(node, at, SupervisionStep::Due);
        }
    }

    pub(super) fn tell_supervisor(&mut self, node: usize, at: Instant, news: News) {
        self.plan_supervision(node, at, SupervisionStep::News(Box::new(news)));
    }

    /// Follows a turn of the core.
    pub(super) fn show_supervisor(&mut self, node: usize, status: &kuberaft_raft::Status) {
        let seen = (status.term, status.leader, status.configuration_index, status.is_space_low);
        if self
            .process(node)
            .supervised
            .as_mut()
            .is_some_and(|supervised| std::mem::replace(&mut supervised.seen, seen) != seen)
        {
            self.plan_supervisor_step(node, self.now);
        }
    }

    pub(super) fn on_supervision(&mut self, node: usize, epoch: u64, step: SupervisionStep) {
        let (now, is_current) = (self.now, epoch == self.supervision.epoch && self.is_running(node));
        let local = self.machines[node].clock.local(now);
        let Some(supervised) = self.process(node).supervised.as_mut().filter(|_| is_current) else { return };
        match step {
            SupervisionStep::Due if supervised.due_at.take_if(|planned| *planned <= now).is_none() => {}
            SupervisionStep::Due => self.step_supervisor(node, Vec::new()),
            SupervisionStep::News(news) => self.step_supervisor(node, vec![*news]),
            SupervisionStep::Hear(from, bulletin) => {
                supervised.bulletins.insert(from, (local, bulletin));
                self.step_supervisor(node, Vec::new());
            }
        }
    }

    pub(super) fn replica_facts(&self, node: usize) -> Option<ReplicaFacts> {
        let (machine, status) = (&self.machines[node], self.status(node)?);
        let process = machine.process.as_ref()?;
        Some(ReplicaFacts {
            id: machine.id,
            term: status.term,
            leader: status.leader,
            last: status.last_log_index,
            commit: status.commit_index,
            applied: process.dispatcher.core().applied(),
            terms: status.latest_terms,
            configuration: status.configuration.unwrap_or_default(),
            configuration_index: status.configuration_index,
            followers: process.raft().peers(machine.clock.local(self.now)).into(),
            has_quorum: status.has_quorum,
            is_heard: status.is_heard,
            is_space_low: status.is_space_low,
        })
    }

    /// Returns whether a stream can be open between two nodes.
    pub(super) fn reaches(&self, node: usize, other: usize) -> bool {
        other != node
            && self.is_running(other)
            && !self.network.is_cut(node, other)
            && !self.network.is_cut(other, node)
    }

    fn step_supervisor(&mut self, node: usize, news: Vec<News>) {
        let Some(replica) = self.replica_facts(node) else { return };
        let (now, clock, unix_ms, planted) =
            (self.now, self.machines[node].clock, self.unix_ms(node), self.setup.planted());
        let others = 0..self.machines.len();
        let reached: Vec<_> =
            others.filter(|other| self.reaches(node, *other)).map(|other| self.machines[other].id).collect();
        // The model of the state has one level, so the peers understand no higher one, unless that has no features of its own.
        let usual_level = replica.configuration.feature_level;
        let copies = self.machines[node].state.volume(|volume| volume.copies as u64);
        let process = &mut **self.machines[node].process.as_mut().expect("it has a status");
        let Some(supervised) = &mut process.supervised else { return };
        supervised.connected_since.retain(|id, _| reached.contains(id));
        for id in reached {
            supervised.connected_since.entry(id).or_insert(now);
            supervised.upgraded.insert(id, self.supervision.upgraded.contains(&Self::index_of(id)));
        }
        let mut storage = StorageFacts {
            stages: supervised.stages.take_samples(now, planted),
            intake: process.snapshots.receiving.intake(),
            failed_state: supervised.failed_state.clone(),
            first_entry: before_log(process.dispatcher.core().raft()).index.next(),
            checkpointed: process.dispatcher.core().checkpointed(),
            // Simulated links have no limit of bandwidth, so load excuses no delay, and no bytes are counted.
            ..process.repairs.as_ref().map_or_default(crate::repair::NodeRepairs::take_facts)
        };
        storage.stand_in = (storage.hold == Some(ApplyHold::NoState)).then_some(copies);
        if let Some(interrupted) = &process.interrupted {
            storage.stages[Stage::Apply as usize].waiting = now.since(interrupted.began);
        }
        storage.repaired.iter().for_each(|(kind, count)| self.repairs.count(kind.as_str(), *count));
        let connected_for = |id| supervised.connected_since.get(&id).map(|since| now.since(*since));
        let level =
            |id| supervised.upgraded.get(&id).map(|is_so| if *is_so { TEST_LEVEL } else { usual_level });
        let measured = Measurements {
            unix_ms,
            replica,
            succession: succession(process.dispatcher.core().raft()),
            storage,
            bulletins: &supervised.bulletins,
            link_to: &|id| PeerLink {
                connected_for: connected_for(id),
                level: level(id),
                ..PeerLink::default()
            },
        };
        let actions = supervised.supervisor.step(clock.local(now), &measured, news);
        let next = clock.when(supervised.supervisor.next_deadline());
        self.plan_supervisor_step(node, next);
        for action in actions {
            if self.is_running(node) {
                self.take_action(node, action);
            }
        }
    }

    fn take_action(&mut self, node: usize, action: Action) {
        let Some(supervised) = &mut self.process(node).supervised else { return };
        match action {
            Action::Advise(advice) => {
                supervised.advice = advice.clone();
                self.tell(|| format!("n{} advises {advice:?}", node + 1));
                self.tell_rooms();
                self.wake(node);
            }
            Action::Ration(ration) => {
                supervised.recovery = ration.recovery;
                self.process(node).log.hold().archived = ration.archived;
                self.process(node).snapshots.receiving.set_gate(ration.gate);
                self.tell_space(node);
            }
            Action::Post(bulletin) => {
                for to in (0..self.machines.len()).filter(|to| *to != node) {
                    if let Fate::Arrives(at, _) = self.network.send(self.now, node, to) {
                        self.plan_supervision(
                            to,
                            at,
                            SupervisionStep::Hear(self.machines[node].id, Arc::clone(&bulletin)),
                        );
                    }
                }
            }
            Action::Publish(state) => {
                if std::mem::replace(&mut supervised.state, Arc::clone(&state)).remedies.unfit
                    != state.remedies.unfit
                {
                    self.tell(|| format!("n{} judges {:?} by {:?}", node + 1, state.remedies, state.members));
                }
            }
            Action::Warn(what) => self.tell(|| format!("n{} warns: {what}", node + 1)),
            Action::Report { begun, .. } => self.tell(|| format!("n{} finds {begun:?}", node + 1)),
            Action::End(ending) => self.end_replica(node, ending),
            Action::Errand(errand) => self.run_errand(node, errand),
        }
    }

    /// Returns whether a node would pass its readiness probe.
    pub(super) fn is_ready(&self, node: usize) -> bool {
        let Some((status, supervised)) = self.replica_facts(node).zip(self.supervised(node)) else {
            return false;
        };
        let age =
            supervised.state.confirmed.map(|began| self.machines[node].clock.local(self.now).since(began));
        let facts = ReadinessFacts {
            waiting: None,
            astray: None,
            status: Some(&status),
            is_loading: false,
            currency: age.map_or(Currency::Unconfirmed, Currency::AsOf),
            lag_entries_max: LAG_ENTRIES_MAX,
            state: &supervised.state,
        };
        obstacles(&facts).is_empty()
    }
}
