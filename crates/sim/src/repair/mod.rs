//! Production's repairs on every node. This module stands in for the repair and scrub threads of a running node, `peers` for the
//! transport of values, and `treatment` for the phase of a node that cannot start.

mod peers;
mod treatment;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use kuberaft_core::health::RepairKind;
use kuberaft_core::kv::{Row, ValueCache, ValuePeers, scrub_rows};
use kuberaft_core::supervisor::{KnownDamage, RepairGuard, StorageFacts};
use kuberaft_replica::parts::LogCondition;
use kuberaft_replica::storage::state::CheckpointStore;
use kuberaft_replica::storage::wal::inspect;
use kuberaft_types::LogIndex;

use self::peers::ValuePorts;
pub(super) use self::treatment::{REPLACE_AFTER, SimPatient};
use crate::cluster::{Cluster, DIRECTORY};
use crate::node::Process;

/// How often each kind of repair, and each situation of interest, has occurred.
pub(super) type RepairCounts = BTreeMap<&'static str, u64>;

#[derive(Default)]
pub(super) struct ClusterRepairs {
    pub(super) ports: ValuePorts,
    /// The nodes whose process runs no replica, because it could not start one.
    pub(super) patients: BTreeMap<usize, SimPatient>,
    /// Why each has last exited.
    pub(super) given_up: BTreeMap<usize, RepairGuard>,
    /// Who has exited for a failed disk since the oracle last looked.
    pub(super) exits: Vec<usize>,
    /// How often each member has changed its address.
    moves: BTreeMap<usize, u32>,
    /// The values that are never overwritten. No action may destroy the last good copy of one.
    pub(super) precious: Vec<String>,
    /// When a member last verified its values for another.
    pub(super) verified_at: Option<kuberaft_types::Instant>,
    pub(super) counts: RepairCounts,
}

/// One process's part.
pub(super) struct NodeRepairs {
    cache: Arc<ValueCache>,
    _peers: Arc<dyn ValuePeers>,
    pub(super) log: LogCondition,
    has_damaged_files: bool,
}

impl ClusterRepairs {
    pub(super) fn count(&mut self, what: &'static str, times: u64) {
        *self.counts.entry(what).or_default() += times;
    }
}

impl NodeRepairs {
    pub(super) fn damage(&self) -> KnownDamage {
        KnownDamage {
            in_log: self.log.damaged > 0,
            in_state: self.has_damaged_files,
            in_values: self.cache.repairs.suspects() > 0,
            state_differs: false,
        }
    }

    pub(super) fn take_facts(&self) -> StorageFacts {
        let repairs = &self.cache.repairs;
        let (repaired, hold, failed_disk) = (repairs.take_done(), repairs.hold(), repairs.failed_disk());
        StorageFacts { repaired, hold, failed_disk, damage: self.damage(), ..StorageFacts::default() }
    }
}

impl Cluster {
    pub(super) fn start_repairs(&mut self, node: usize) {
        let process = self.process(node);
        let cache = process.state.lock().value_cache();
        let Some(cache) = cache.filter(|cache| cache.repairs.is_enabled()) else { return };
        let store = process.store.clone();
        let peers = self.repairs.ports.open(node, self.machines.len(), store);
        cache.repairs.fetch_from(&peers);
        self.repairs.count("cut replay", cache.repairs.has_cut_replay().into());
        self.process(node).repairs = Some(NodeRepairs {
            cache,
            _peers: peers,
            log: LogCondition::default(),
            has_damaged_files: false,
        });
    }

    /// One round of a running node. It checks that all files are there and, if it `scrubs`, reads them.
    pub(super) fn tend(&mut self, node: usize, scrubs: bool) {
        self.machines[node].files.disk().begin(self.now);
        let local = self.machines[node].clock.local(self.now);
        let view = self.process(node).store().view();
        let Process { repairs: Some(repairs), log, log_job: None, state, .. } = self.process(node) else {
            return;
        };
        for segment in log.wal().segment_checks() {
            if let Err(error) = segment.run(scrubs.then_some(&mut |_| ControlFlow::Continue(()))) {
                log.note_failure(&error);
            }
        }
        repairs.log = log.tend().expect("the disk works");
        if scrubs {
            // What stays damaged is tried again in each round.
            let _ = scrub_rows(&view.rows_by_revision());
        }
        repairs.cache.repairs.tend(local, || Some(view));
        repairs.has_damaged_files = state.lock().check_files(scrubs);
        repairs.cache.repairs.count(RepairKind::Log, repairs.log.dropped);
        if self.machines[node].state.free_bytes().is_some() {
            // A full disk has no entries that would bring the next checkpoint.
            self.process(node).dispatcher.request_upkeep();
        }
        self.tell_rooms();
        self.prepare_segment(node);
        self.wake(node);
    }

    /// Checks that entries which a node drops without having a state stay on the disks of a majority.
    pub(super) fn check_dropped_entries(&mut self, node: usize, through: LogIndex) {
        if !self.process(node).state.lock().is_stand_in() {
            return;
        }
        self.repairs.count("log dropped", 1);
        let others = (0..self.machines.len()).filter(|other| *other != node);
        let holders = others.filter(|other| self.invariants.durable(*other).index >= through);
        let holders: Vec<_> = holders.map(|other| self.machines[other].id).collect();
        let configurations = self.invariants.open_configurations();
        if !configurations.iter().any(|configuration| configuration.has_quorum(|id| holders.contains(&id))) {
            let what =
                format!("n{} has no state and drops entry {through}, which only {holders:?} have", node + 1);
            self.report("a majority keeps each entry", what);
        }
    }

    /// Checks that the data which a node is about to delete, or to leave behind, has no last good copy.
    pub(super) fn check_copies(&mut self, node: usize) {
        let holds = |holder: usize, value: &String| self.machines[holder].state.holds(value.as_bytes());
        let is_last = |value: &&String| {
            holds(node, value) && (0..self.machines.len()).all(|other| other == node || !holds(other, value))
        };
        if let Some(value) = self.repairs.precious.iter().find(is_last) {
            self.report(
                "the last copy stays",
                format!("n{} gives up the last good copy of {}", node + 1, value.trim_end_matches('~')),
            );
        }
    }

    /// Loads a row as a response does, so that the model compares every byte. Returns false if the response fails.
    pub(super) fn load(&mut self, node: usize, row: &mut Row) -> bool {
        let Err(error) = row.whole().map(|whole| *row = whole) else { return true };
        assert!(self.setup.failures.damages_files, "{error}");
        if self.repairs.ports.can_supply(node, row) {
            self.report("one good copy is enough", format!("n{} fails a request: {error}", node + 1));
        }
        self.repairs.count("failed read", 1);
        false
    }

    /// Returns why a node is not a sound voter. It reads the disks as a start without repairs would.
    pub(super) fn audit(&self, node: usize) -> Result<(), String> {
        let machine = &self.machines[node];
        if let Some(patient) = self.repairs.patients.get(&node) {
            return Err(format!("it cannot start: {patient:?}"));
        }
        let configuration = self.status(node).and_then(|status| status.configuration);
        if configuration.is_none_or(|known| known.is_joint() || !known.is_voter(machine.id)) {
            return Err("it is not a running voter".into());
        }
        if !self.is_intact(node) {
            return Err("it knows of damage".into());
        }
        machine.state.audit().map_err(|error| error.to_string())?;
        let log = inspect(&machine.files, Path::new(DIRECTORY), None, &mut |_| {})
            .map_err(|error| error.to_string())?;
        if log.recovered.last.index < self.invariants.durable(node).index {
            return Err("its log has lost its end".into());
        }
        Ok(())
    }

    /// Returns whether a node runs, and knows of no damage.
    fn is_intact(&self, node: usize) -> bool {
        let process = self.machines[node].process.as_ref().filter(|process| process.is_current());
        process
            .and_then(|process| process.repairs.as_ref())
            .is_some_and(|repairs| !repairs.damage().needs_repair())
    }
}
