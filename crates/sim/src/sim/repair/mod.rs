//! Production's repairs on every node. This module stands in for the repair and scrub threads of a running node, `peers` for the
//! transport of values, and `treatment` for the phase of a node that cannot start.

mod peers;
mod treatment;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, PoisonError};

use kuberaft_core::internal::{RepairKind, RepairRecord};

use self::peers::ValuePorts;
use self::treatment::SimPatient;
use super::cluster::{Cluster, DIRECTORY};
use super::node::Process;
use crate::kv::Row;
use crate::kv::internal::{ValueCache, ValuePeers, scrub_rows};
use crate::replica::internal::{LogCondition, note_log_failure, tend_log};
use crate::storage::internal::{CheckpointStore, segment_checks};
use crate::storage::wal::inspect;

/// How often each kind of repair, and each situation of interest, has occurred.
pub(super) type RepairCounts = BTreeMap<&'static str, u64>;

#[derive(Default)]
pub(super) struct ClusterRepairs {
    pub(super) ports: ValuePorts,
    /// The nodes whose process runs no replica, because it could not start one.
    pub(super) patients: BTreeMap<usize, SimPatient>,
    /// The nodes that have to apply an entry whose value the others have compacted.
    pub(super) stranded: BTreeSet<usize>,
    pub(super) records: BTreeMap<usize, RepairRecord>,
    /// The time for the daily limits.
    pub(super) unix_ms: u64,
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
    fn knows_damage(&self) -> bool {
        self.has_damaged_files || self.log.damaged + self.cache.repairs.suspects() > 0
    }
}

impl Cluster {
    pub(super) fn start_repairs(&mut self, node: usize) {
        let process = self.process(node);
        let cache = process.state.lock().unwrap_or_else(PoisonError::into_inner).value_cache();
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
        let view = self.process(node).store().view();
        let Process { repairs: Some(repairs), log, log_job: None, state, .. } = self.process(node) else {
            return;
        };
        for segment in segment_checks(log.wal()) {
            if let Err(error) = segment.run(scrubs.then_some(&mut |_| ControlFlow::Continue(()))) {
                note_log_failure(log, &error);
            }
        }
        repairs.log = tend_log(log).expect("the disk works");
        if scrubs {
            // What stays damaged is tried again in each round.
            let _ = scrub_rows(&view.rows_by_revision());
        }
        repairs.cache.repairs.retry(&view, false);
        repairs.has_damaged_files = state.lock().unwrap_or_else(PoisonError::into_inner).check_files(scrubs);
        repairs.cache.repairs.count(RepairKind::Log, repairs.log.dropped);
        for (kind, count) in repairs.cache.repairs.take_done().into_iter().filter(|(_, count)| *count > 0) {
            self.note_repair(node, kind, count);
        }
        self.tell_rooms();
        self.prepare_segment(node);
        self.wake(node);
    }

    fn note_repair(&mut self, node: usize, kind: RepairKind, count: u64) {
        self.tell(|| format!("n{} {}", node + 1, kind.deed()));
        self.repairs.records.entry(node).or_default().add(kind, count, self.repairs.unix_ms);
        self.repairs.count(kind.as_str(), count);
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
        let process = self.machines[node].process.as_ref().filter(|process| process.interrupted.is_none());
        process.and_then(|process| process.repairs.as_ref()).is_some_and(|repairs| !repairs.knows_damage())
    }
}
