//! Starts and ends of processes.

use std::path::Path;

use kuberaft_core::kv::View;
use kuberaft_raft::HardState;
use kuberaft_replica::parts::recovery::{RecoveryError, StoredReplica, recover};
use kuberaft_replica::storage::state::CheckpointStore;
use kuberaft_replica::storage::wal::{Owner, RecoveredLog, Wal};
use kuberaft_replica::storage::{Fit, check_fit};
use kuberaft_types::{Instant, LogIndex, LogPosition};

use crate::agenda::SimEvent;
use crate::clients::{Ending, Reply};
use crate::cluster::{Cluster, DIRECTORY, options};
use crate::disk::Crash;
use crate::files::UNREADABLE;
use crate::invariants::RestartState;
use crate::node::{MachineState, Process};
use crate::state::is_state_error;
use crate::trace::Happening;

/// From an opened log to a process that runs.
const RECOVERY_MICROS: u64 = 1000;

impl Cluster {
    /// Starts a node if it may be started and does not run.
    pub(super) fn restart_planned(&mut self, node: usize) {
        let machine = &self.machines[node];
        let runs = machine.process.is_some()
            || machine.founder.is_some()
            || self.repairs.patients.contains_key(&node);
        if !runs && machine.standing == MachineState::Fit {
            self.start(node);
        }
    }

    pub(super) fn start(&mut self, node: usize) {
        self.supervision.earlier.entry(node).or_default().fault = None;
        self.start_with(node, true);
    }

    pub(super) fn start_with(&mut self, node: usize, has_state: bool) {
        if self.waits_for_witnesses(node) {
            return;
        }
        let (id, files) = (self.machines[node].id, self.machines[node].files.clone());
        let machine = &mut self.machines[node];
        machine.incarnation += 1;
        (machine.fuse, machine.paused_until) = (None, self.now);
        files.disk().begin(self.now);
        if self.has_asked_for_replacement(node) {
            return self.examine(node);
        }
        let recovered = match self.settle_directory(node) {
            Ok(Some(cluster_id)) => self.recover(node, Owner { node_id: id, cluster_id }, has_state),
            Ok(None) => return self.start_founder(node),
            Err(error) => Err(error.into()),
        };
        match recovered {
            Ok(None) => {}
            Ok(Some(process)) => {
                let at = Instant(files.disk().end().0 + RECOVERY_MICROS);
                self.machines[node].process = Some(Box::new(process));
                let incarnation = self.incarnation(node);
                self.add(at, SimEvent::Started { node, incarnation });
            }
            Err(error) => {
                let why = error.to_string();
                self.trace.note(self.now, [8, node as u64, 0], || Happening::Down { node, why: why.clone() });
                let is_repaired =
                    self.machines[node].flipped && self.setup.failures.damages_files && has_state;
                let (fault, is_of_state) = match &error {
                    RecoveryError::Storage(error) => {
                        (error.disk_fault(), is_state_error(error) || why.contains(UNREADABLE))
                    }
                    _ => (None, false),
                };
                if fault.is_some() && !(is_repaired && is_of_state) {
                    // As if the process had been killed while it started.
                    self.machines[node].files.disk().crash(self.now, Crash::Killed);
                    // The phase that gives a volume its size restarts the process itself, and the two would add up.
                    if self.machines[node].state.free_bytes().is_none() {
                        self.plan_restart(node);
                    }
                } else if is_repaired {
                    self.supervision.earlier.entry(node).or_default().fault = fault;
                    self.examine(node);
                } else if self.machines[node].flipped {
                    self.machines[node].standing = MachineState::Damaged;
                } else {
                    self.report("a restart loses nothing", format!("n{} cannot start: {why}", node + 1));
                }
            }
        }
    }

    /// Returns `None` if the other nodes prove that this one must not start.
    fn recover(
        &mut self,
        node: usize,
        owner: Owner,
        has_state: bool,
    ) -> Result<Option<Process>, RecoveryError> {
        let node_id = owner.node_id;
        let machine = &self.machines[node];
        let (files, directory) = (machine.files.clone(), Path::new(DIRECTORY));
        let (wal, found) = Wal::open(files, directory, owner, options(&self.setup))?;
        let repairs = self.setup.failures.damages_files;
        let state = match (has_state, repairs) {
            (false, _) => machine.state.stand_in()?,
            (true, true) => machine.state.open_for_repairs()?,
            (true, false) => machine.state.open(),
        };
        let state = state.started(self.setup.planted())?;
        let begins_anew = has_state && check_fit(directory, &found, state.checkpoint())? == Fit::BeginsAnew;
        let entries = match found.before.index.next() {
            first if first <= found.last.index => wal.read(first, found.last.index, usize::MAX)?,
            _ => Vec::new(),
        };
        let (mut hard_state, last) = (found.hard_state, found.last);
        let RecoveredLog { commit_index, before, .. } = found;
        let LogPosition { index: covered, term } = state.checkpoint().applied;
        if begins_anew && hard_state.term < term {
            // As recovery does.
            hard_state = HardState { term, voted_for: None };
        }
        if !std::mem::replace(&mut self.machines[node].directory.was_opened, true) {
            let joined = self.invariants.joined(node, node_id, hard_state, &entries);
            self.check(joined);
        }
        let found_there = RestartState {
            hard_state,
            before: found.before.index,
            entries: &entries,
            applied: commit_index.max(covered).max(found.before.index),
            begins_anew: begins_anew.then_some(covered),
        };
        let checked = self.invariants.recovered(node, &found_there);
        self.check(checked);
        let seed = self.machines[node].random.next_u64();
        let first_id = self.machines[node].random.next_u64();
        let now = self.machines[node].clock.local(self.now);
        // Recovery writes a checkpoint once the log is flushed, and not at once as this code runs.
        let flushed_at = self.machines[node].files.disk().end();
        self.machines[node].state.begin(flushed_at, Instant(flushed_at.0 + RECOVERY_MICROS));
        // Caches of a few rows, of another size in each process.
        state.cache_values(usize::from(first_id.to_le_bytes()[1] % 4) * 150);
        let cache = state
            .value_cache()
            .filter(|_| repairs)
            .inspect(|cache| cache.repairs.enable(self.setup.planted()));
        let disk = StoredReplica { node_id, wal, found, state };
        // A run that is recorded for an archive spends its time on that instead.
        let settings =
            kuberaft_raft::Settings { self_checks: self.applied_log.is_none(), ..self.raft_settings(node) };
        let mut recovered = recover(disk, settings, seed, now)?;
        if kuberaft_raft::internal::before_log(recovered.core.raft()).index > before.index && !begins_anew {
            // The replay has dropped entries, which it does only behind a durable checkpoint.
            self.machines[node].state.begin(self.now, self.now);
        }
        let applied = recovered.applied;
        if !has_state || cache.is_some_and(|cache| cache.repairs.has_cut_replay()) {
            self.invariants.replayed_only(node, applied.max(before.index), has_state);
        }
        self.trace.note(self.now, [9, node as u64, last.index.0], || Happening::Started {
            node,
            term: hard_state.term,
            last,
            applied,
        });
        self.check_recovered_state(node, &recovered.apply.view(), has_state.then_some(applied));
        let may_start = self.ask_before_start(node, &mut recovered.core);
        Ok(may_start.then(|| Process::new(recovered, first_id, self.now, &self.setup)))
    }

    fn check_recovered_state(&mut self, node: usize, view: &View, applied: Option<LogIndex>) {
        let found: Vec<_> = view.state_records().collect();
        let checked = self.invariants.check_records(node, &found);
        let checked = checked.and_then(|()| {
            applied.map_or(Ok(()), |applied| self.invariants.stands_at(node, applied, view.hash()))
        });
        self.check(checked);
    }

    pub(super) fn on_started(&mut self, node: usize) {
        self.process(node).runs = true;
        self.invariants.started(node);
        self.start_supervisor(node);
        self.start_repairs(node);
        self.prepare_segment(node);
        self.measure_volume(node);
        self.tell_rooms();
        let incarnation = self.incarnation(node);
        self.add_in(self.setup.checkpoint_interval, SimEvent::Checkpoint { node, incarnation });
        self.add_in(0, SimEvent::CountLeases { node, incarnation });
        self.wake(node);
    }

    /// The others find the port of `node` closed. One in three does not notice.
    fn refuse_connections(&mut self, node: usize) {
        for other in 0..self.machines.len() {
            if !self.network.is_cut(other, node) && self.random.chance(670) {
                self.note_refused(other, self.machines[node].id);
            }
        }
    }

    pub(super) fn note_refused(&mut self, node: usize, peer: kuberaft_types::NodeId) {
        let machine = &mut self.machines[node];
        if let Some(process) = machine.process.as_mut().filter(|process| process.runs) {
            process
                .dispatcher
                .inform(machine.clock.local(self.now), kuberaft_raft::internal::Input::Refused(peer));
            self.wake(node);
        }
    }

    /// The process stops by itself, as production's would.
    pub(super) fn halt(&mut self, node: usize, why: &str) {
        self.end_process(node, Crash::Killed, why);
        self.plan_restart(node);
    }

    /// The core has ended as it was told to.
    pub(super) fn on_core_stopped(&mut self, node: usize) {
        let process = self.process(node);
        (process.runs, process.stops) = (false, true);
        self.finish(node);
    }

    /// Lets a process whose core has ended write its state, once log and apply have done all that was under way.
    pub(super) fn finish(&mut self, node: usize) {
        let process = self.process(node);
        if !process.stops || process.is_working() {
            return;
        }
        self.on_checkpoint(node);
        let incarnation = self.incarnation(node);
        self.add_in(self.setup.checkpoint_micros, SimEvent::Stopped { node, incarnation });
    }

    fn plan_restart(&mut self, node: usize) {
        if let Some(most) = self.setup.restart_micros {
            let wait = self.random.between(10_000, most);
            self.add_in(wait, SimEvent::Restart { node });
        }
    }

    pub(super) fn end_process(&mut self, node: usize, crash: Crash, why: &str) {
        let now = self.now;
        self.repairs.patients.remove(&node);
        self.supervision.earlier.remove(&node);
        self.repairs.ports.table().stores.remove(&node);
        let machine = &mut self.machines[node];
        machine.fuse = None;
        machine.spoiled = false;
        machine.files.disk().crash(now, crash);
        machine.directory.crash(now, &mut machine.random);
        if machine.founder.take().is_some() {
            self.tell(|| format!("n{} ended before it was in a cluster: {why}", node + 1));
            return;
        }
        let Some(process) = machine.process.take() else {
            if crash == Crash::PowerLost {
                self.tell(|| format!("n{} loses power while it is down", node + 1));
            }
            return;
        };
        machine.state.crash(now, &mut machine.random);
        self.invariants.crashed(node);
        self.churn.forget(node);
        self.lose_watches(node);
        self.trace.note(now, [10, node as u64, crash as u64], || Happening::Crashed {
            node,
            crash,
            why: why.to_owned(),
        });
        if crash == Crash::Killed && self.setup.failures.refuses_connections {
            self.refuse_connections(node);
        }
        for token in process.waiting {
            // A broken connection is seen at once; a machine without power is only silent.
            if crash == Crash::Killed && self.random.chance(700) {
                self.reply(token, Reply::Ended(Ending::Unknown));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::Setup;

    impl Cluster {
        /// Goes on for so long.
        fn run_for(&mut self, micros: u64) {
            self.run_to(Instant(self.now().0 + micros));
        }

        /// The disk of a node flushes nothing for so long.
        fn stall(&mut self, node: usize, micros: u64) {
            let until = Instant(self.now().0 + micros);
            self.with_disk(node, |disk| disk.stall(until));
        }
    }

    /// Seed 2603: a start that was killed while it flushed the log left a checkpoint of what it read from there.
    #[test]
    fn a_start_that_is_killed_leaves_no_checkpoint_ahead_of_the_log() {
        for seed in 0..20 {
            let mut cluster = Cluster::new(Setup::calm(seed, 3));
            assert!(cluster.run_until(Instant(5_000_000), Cluster::is_led));
            let leader = cluster.leader().unwrap();
            // The others commit what waits for the leader's disk; its next record knows of that.
            cluster.stall(leader, 200_000);
            for key in ["a", "b", "c", "d"] {
                cluster.put(leader, key, key);
                cluster.run_for(30_000);
            }
            cluster.stall(leader, 1_000_000);
            cluster.run_for(150_000);
            cluster.crash(leader, Crash::Killed, "while its log is flushed");
            cluster.restart(leader);
            assert!(cluster.applied(leader) > Some(cluster.invariants.durable(leader).index));
            cluster.run_for(10_000);
            cluster.crash(leader, Crash::Killed, "while its log is flushed at the start");
            cluster.crash(leader, Crash::PowerLost, "while it is down");
            cluster.restart(leader);
            assert_eq!(cluster.violation(), None, "seed {seed}");
        }
    }

    fn led(setup: Setup) -> (Cluster, usize) {
        let mut cluster = Cluster::new(setup);
        assert!(cluster.run_until(Instant(5_000_000), Cluster::is_led));
        cluster.run_for(1_000_000);
        let leader = cluster.leader().unwrap();
        (cluster, leader)
    }

    #[test]
    fn a_leader_that_refuses_connections_is_replaced_at_once_unless_it_has_a_lease() {
        for (seed, nodes, lease_reads) in
            (0..12).map(|seed| (seed, if seed % 2 == 0 { 3 } else { 5 }, seed < 2))
        {
            let mut setup = Setup::calm(seed, nodes);
            (setup.raft.lease_reads, setup.raft.election_timeout) =
                (lease_reads, std::time::Duration::from_secs(1));
            let (mut cluster, leader) = led(setup);
            cluster.crash(leader, Crash::Killed, "killed");
            cluster.keep_down(leader);
            // They notice one after the other.
            for node in 0..nodes {
                cluster.run_for(10_000);
                cluster.note_refused(node, cluster.machines[leader].id);
            }
            cluster.run_for(200_000);
            assert_eq!((cluster.leader().is_none(), cluster.violation()), (lease_reads, None), "seed {seed}");
        }
    }

    #[test]
    fn one_follower_whose_connections_are_refused_never_deposes_its_leader() {
        for nodes in [2, 3, 5] {
            let (mut cluster, leader) = led(Setup::calm(1, nodes));
            let term = cluster.status(leader).unwrap().term;
            for _ in 0..200 {
                cluster.note_refused((leader + 1) % nodes, cluster.machines[leader].id);
                cluster.run_for(7_000);
            }
            assert_eq!((cluster.leader(), cluster.status(leader).unwrap().term), (Some(leader), term));
        }
    }

    /// After a node installed a snapshot, its log holds no entry and so no time. If that node is the first leader after a
    /// restart, its entries must still have later times than those that the snapshot covers.
    #[test]
    fn the_logs_clock_continues_at_a_leader_that_started_behind_a_snapshot() {
        let mut setup = Setup::calm(1, 3);
        (setup.raft.trailing_entries, setup.raft.transfer_log_entries_max) = (0, 10);
        (setup.checkpoint_interval, setup.segment_bytes) = (50_000, 8 << 10);
        let mut cluster = Cluster::new(setup);
        // Nobody else fills a disk: a node that ends by itself is not started again here.
        cluster.is_calm = true;
        assert!(cluster.run_until(Instant(5_000_000), Cluster::is_led));
        let leader = cluster.leader().unwrap();
        let away = (leader + 1) % 3;
        cluster.crash(away, Crash::Killed, "away");
        cluster.keep_down(away);
        for _ in 0..50 {
            cluster.put(leader, "key", &"v".repeat(1000));
            cluster.run_for(100_000);
        }
        cluster.restart(away);
        let limit = Instant(cluster.now().0 + 5_000_000);
        assert!(cluster.run_until(limit, |cluster| cluster.applied(away) == cluster.applied(leader)));
        let status = cluster.status(away).unwrap();
        assert!(status.first_log_index > status.last_log_index, "its log is empty behind the snapshot");
        for node in 0..3 {
            cluster.hold_elections(node, true);
            cluster.crash(node, Crash::Killed, "all restart");
            cluster.restart(node);
        }
        cluster.run_for(2_000_000);
        assert_eq!(cluster.leader(), None);
        cluster.time_out(away);
        let limit = Instant(cluster.now().0 + 5_000_000);
        let leads = cluster.run_until(limit, |cluster| cluster.leader() == Some(away));
        assert_eq!((cluster.violation(), leads), (None, true));
        cluster.put(away, "key", "later");
        cluster.run_for(1_000_000);
        assert_eq!(cluster.violation(), None);
        assert_eq!(cluster.value(leader, b"key").unwrap().value(), b"later");
    }
}
