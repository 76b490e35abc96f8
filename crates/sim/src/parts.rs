//! The life of a node's parts in virtual time: turns of the core, jobs of log and apply, checkpoints; starts and
//! ends of processes. Between any two effects a process may end.

use std::path::Path;

use kuberaft_core::health::Stage;
use kuberaft_core::supervisor::Halt;
use kuberaft_core::wall_time::WallTime;
use kuberaft_raft::internal::Input;
use kuberaft_raft::{ApplyInput, Event, HaltReason, LogInput, Message, Observation, RoleName, Signal};
use kuberaft_replica::parts::turn::{End, Task};
use kuberaft_types::{Instant, LogIndex, NodeId};

use crate::agenda::SimEvent;
use crate::clients::{Reply, Token};
use crate::cluster::Cluster;
use crate::disk::Crash;
use crate::lies::LieVerdict;
use crate::network::Fate;
use crate::node::{AppliedJob, ApplyStop, Completion, Process, Tokens};
use crate::state::is_state_error;
use crate::trace::{Happening, words};

const VALUE_RETRY_MICROS: u64 = 200_000;

impl Cluster {
    pub(super) fn process(&mut self, node: usize) -> &mut Process {
        self.machines[node].process.as_mut().expect("events of ended processes are dropped")
    }

    pub(super) fn incarnation(&self, node: usize) -> u64 {
        self.machines[node].incarnation
    }

    pub(super) fn wake_time(&mut self) -> u64 {
        self.random.between(1, self.setup.wake_micros)
    }

    // --- the core

    /// Plans the core's next turn, or its timer.
    pub(super) fn wake(&mut self, node: usize) {
        let wait = self.wake_time();
        let now = self.now;
        let machine = &mut self.machines[node];
        let incarnation = machine.incarnation;
        let Some(process) = machine.process.as_mut().filter(|process| process.runs) else { return };
        if process.turn_at.is_some() {
            return;
        }
        if process.has_work() {
            let at = Instant(now.0 + wait).max(process.busy_until).max(machine.paused_until);
            process.turn_at = Some(at);
            self.add(at, SimEvent::Turn { node, incarnation });
            return;
        }
        let is_leader = process.leads;
        if machine.holds_elections && !is_leader {
            return;
        }
        let at = machine.clock.when(process.dispatcher.next_deadline()).max(now);
        if process.timer_at.is_none_or(|planned| planned > at) {
            process.timer_at = Some(at);
            self.add(at, SimEvent::Timer { node, incarnation });
        }
    }

    pub(super) fn on_timer(&mut self, node: usize) {
        let now = self.now;
        let machine = &mut self.machines[node];
        let (clock, held) = (machine.clock, machine.holds_elections);
        let process = self.process(node);
        if process.timer_at.is_none_or(|planned| planned > now) {
            // An earlier one was planned later, and has come.
            return;
        }
        process.timer_at = None;
        let is_due = process.dispatcher.next_deadline() <= clock.local(now);
        let is_held = held && !process.leads;
        if is_due && !is_held && process.turn_at.is_none() {
            process.turn_at = Some(now.max(process.busy_until));
            let (at, incarnation) = (now.max(process.busy_until), self.incarnation(node));
            self.add(at, SimEvent::Turn { node, incarnation });
        } else {
            self.wake(node);
        }
    }

    pub(super) fn on_turn(&mut self, node: usize) {
        let now = self.now;
        let machine = &mut self.machines[node];
        let local = machine.clock.local(now);
        let held = machine.holds_elections;
        let wall = WallTime(machine.wall_origin.0 + now.0);
        let process = self.process(node);
        process.dispatcher.inform(local, Input::WallClock(wall));
        process.turn_at = None;
        let before = process.raft().status(local).commit_index;
        let may_time_out = !held || process.leads;
        let (tasks, busy_micros) = process.turn(local, may_time_out);
        let observations = process.dispatcher.take_observations();
        let status = process.raft().status(local);
        process.busy_until = Instant(now.0 + busy_micros);
        process.leads = status.role == RoleName::Leader;
        let words = [1 + node as u64, status.term.0 << 32 | status.last_log_index.0, status.commit_index.0];
        self.trace.mix(now, words);
        self.watch_turn(node, &observations, &tasks, local);
        if status.commit_index > before {
            let (index, term) = (status.commit_index, status.term);
            self.trace.note(now, [22, index.0, term.0], || Happening::Committed { node, index, term });
        }
        let log_waits = self.process(node).dispatcher.log_waits();
        let checked = self.invariants.turned(node, local, &status, log_waits, &self.setup.raft);
        self.check(checked);
        if status.role == RoleName::Leader {
            let peers = self.process(node).raft().peers(local);
            let checked = self
                .invariants
                .leading(node, &peers, &self.setup.raft)
                .and_then(|()| self.invariants.leads_with_disk(node, local, &status, &self.setup.raft));
            self.check(checked);
            self.watch_leases();
        }
        self.show_supervisor(node, &status);
        self.pass_on(node, tasks, local);
        self.wake(node);
    }

    /// A leader's turn is over: it may have won, or a lease may last longer.
    fn watch_leases(&mut self) {
        // Clocks that differ by more than the margin break this; that reads are stale then is for the checker.
        if !self.bears_leases() {
            return;
        }
        for node in 0..self.machines.len() {
            let machine = &self.machines[node];
            let Some(process) = machine.process.as_ref().filter(|process| process.leads) else { continue };
            let (raft, local) = (process.raft(), machine.clock.local(self.now));
            if raft.has_lease(local) {
                let checked = self.invariants.has_lease(node, raft.status(local).term);
                self.check(checked);
            }
        }
    }

    /// Shows a turn's output to those who check and tell.
    fn watch_turn(
        &mut self,
        node: usize,
        observations: &[Observation],
        tasks: &[Task<Tokens>],
        local: Instant,
    ) {
        for observation in observations {
            if !(self.had_liar && matches!(observation, Observation::MessageIgnored { .. })) {
                let checked = self.invariants.observed(node, observation);
                self.check(checked);
            }
            self.trace.note(self.now, [20, node as u64, 0], || Happening::Observed {
                node,
                observation: observation.clone(),
            });
        }
        let for_log = tasks.iter().filter_map(|task| match task {
            Task::Log(inputs) => Some(inputs),
            _ => None,
        });
        for input in for_log.flatten() {
            if let LogInput::Install { io, snapshot, hard_state, keep_log, .. } = input {
                let checked = self.invariants.installing(node, *io, snapshot, *hard_state, *keep_log, local);
                self.check(checked);
            }
            if let LogInput::Compact { through } = input {
                let checked = self.invariants.stays_behind_log(node, "compaction", *through);
                self.check(checked);
                self.check_dropped_entries(node, *through);
            }
            let LogInput::Append(append) = input else { continue };
            let checked = self.invariants.appending(node, append, local);
            self.check(checked);
            let after = append.entries.first().map_or(LogIndex(0), |entry| entry.index.prev());
            let last = append.entries.last().map_or(after, |entry| entry.index);
            self.trace.note_entries(node, &append.entries);
            self.trace.note(self.now, [21, after.0, last.0], || Happening::Appending {
                node,
                hard_state: append.hard_state,
                truncate_from: append.truncate_from,
                after,
                last,
            });
        }
    }

    /// Carries out what a turn wants done, in the driver's order. Any task may be the process's last.
    fn pass_on(&mut self, node: usize, tasks: Vec<Task<Tokens>>, local: Instant) {
        for task in tasks {
            if !self.lives_on(node) {
                return;
            }
            self.carry_out(node, task);
        }
        while let Some((request, result)) = self.process(node).dispatcher.next_admin_answer() {
            if !self.lives_on(node) {
                return;
            }
            self.on_admin_reply(node, request, &result);
        }
        let credits = self.setup.credits;
        let process = self.process(node);
        let (log, apply) = (process.log_queue.len(), process.apply_queue.len());
        if log > credits.log + 1 || apply > credits.apply + 1 {
            self.report("bounds", format!("n{} queues {log} jobs for its log, {apply} for apply", node + 1));
        }
        match self.process(node).dispatcher.end(|| local) {
            None => {}
            Some(End::Halted(reason)) => {
                if reason == HaltReason::Diverged && !self.machines[node].spoiled {
                    let what = format!("n{} halts, but its state is not another one", node + 1);
                    self.report("one state", what);
                }
                if reason == HaltReason::DataLost && self.rollbacks.is_on {
                    self.refuse_disk(node, "its leader says that it lost entries");
                }
                self.report_halt(node, Halt::Fatal, "the core halts");
            }
            Some(End::Removed(index)) => self.report_halt(node, Halt::Removed(index), "it was removed"),
            Some(End::Stopped) => self.on_core_stopped(node),
        }
    }

    fn carry_out(&mut self, node: usize, task: Task<Tokens>) {
        match task {
            Task::Log(inputs) => {
                self.process(node).log_queue.push_back(inputs);
                self.wake_log(node);
            }
            Task::Send(to, message) => {
                let forwarded = message.forwarded();
                if !self.send(node, to, message) {
                    self.process(node).dispatcher.on_send_dropped(to, forwarded);
                }
            }
            Task::Apply(job) => {
                self.process(node).apply_queue.push_back(job);
                self.wake_apply(node);
            }
            Task::Look(never) => match never {},
            Task::DropSnapshot(staged) => self.process(node).shelf.remove(staged),
            Task::AnswerRead(token, Ok(())) => self.serve(node, token),
            Task::AnswerRead(token, Err(refusal)) | Task::RefuseWrite(token, refusal) => {
                let words = [13, node as u64, refusal.reason as u64];
                self.trace.note(self.now, words, || Happening::Refused { node, refusal });
                if !self.end_renewal(node, token, false) {
                    self.answer(node, token, Reply::Ended(refusal.into()));
                }
            }
        }
    }

    /// Counts an effect; false if the process ends instead.
    fn lives_on(&mut self, node: usize) -> bool {
        match &mut self.machines[node].fuse {
            Some(0) => {
                self.end_process(node, Crash::Killed, "killed between two effects");
                false
            }
            Some(left) => {
                *left -= 1;
                true
            }
            None => true,
        }
    }

    // --- messages

    /// False if the message is known to be lost.
    fn send(&mut self, from: usize, to: NodeId, message: Message) -> bool {
        let mut checked = self.invariants.sending(from, to, &message);
        if !self.setup.raft.lease_reads && !self.had_liar {
            checked = checked.and_then(|()| self.invariants.check_read_quorum(from, to, &message));
        }
        self.check(checked);
        let ids = (self.machines[from].id, to);
        let to = Self::index_of(to);
        if to >= self.machines.len() {
            // Its place was reserved, and it has never started.
            return false;
        }
        self.trace.note(self.now, [2, (from * 8 + to) as u64, words(&message)], || Happening::Sent {
            from,
            to,
            message: message.clone(),
        });
        let mut message = message;
        match self.liar.as_mut().and_then(|liar| liar.tell(from, &message)) {
            None => {}
            Some(LieVerdict::Lie(lie)) => {
                self.tell(|| format!("n{} lies to n{}: {message:?} becomes {lie:?}", from + 1, to + 1));
                message = lie;
            }
            Some(LieVerdict::Refused) => {
                self.tell(|| format!("n{} refuses a lie of n{}", to + 1, from + 1));
                return false;
            }
        }
        match self.network.send(self.now, from, to) {
            Fate::Lost(is_told) => {
                self.trace.note(self.now, [3, from as u64, to as u64], || Happening::Lost {
                    from,
                    to,
                    why: "on the way",
                });
                // Known at once, or told when the connection breaks, or never.
                if is_told && self.random.chance(500) {
                    return false;
                }
                if is_told {
                    let wait = self.random.between(100, 20_000);
                    let incarnation = self.incarnation(from);
                    self.add_in(wait, SimEvent::SendDropped { node: from, incarnation, to: ids.1 });
                }
                true
            }
            Fate::Refused => {
                let why = "no stream takes it";
                self.trace.note(self.now, [3, from as u64, to as u64], || Happening::Lost { from, to, why });
                false
            }
            Fate::Arrives(at, again) => {
                self.rollbacks.note_sent(from, again.map_or(at, |again| again.max(at)));
                if let Some(again) = again.filter(|_| may_be_doubled(&message)) {
                    self.add(again, SimEvent::Deliver { from, to, ids, message: Box::new(message.clone()) });
                }
                self.add(at, SimEvent::Deliver { from, to, ids, message: Box::new(message) });
                true
            }
        }
    }

    fn finish_apply_job(&mut self, node: usize) -> Result<AppliedJob, ApplyStop> {
        let is_unreadable = self.setup.failures.fails_reads && self.clients_run && self.random.chance(20);
        let (now, state) = (self.now, self.machines[node].state.clone());
        let before = is_unreadable.then(|| state.set_unreadable(usize::MAX));
        let applied = self.process(node).finish_apply_job(now);
        if let Some(before) = before {
            state.set_unreadable(before);
        }
        applied
    }

    pub(super) fn on_send_dropped(&mut self, node: usize, to: NodeId) {
        let limit = self.setup.message_queue;
        let process = self.process(node);
        if process.messages.len() < limit {
            process.messages.push_back(Event::SendDropped { to, unsent: Vec::new() });
        }
        self.wake(node);
    }

    /// `ids` are those of sender and receiver, as the sender knew them.
    pub(super) fn deliver(&mut self, from: usize, to: usize, ids: (NodeId, NodeId), message: Box<Message>) {
        let limit = self.setup.message_queue;
        let (id, target) = ids;
        let own = self.machines[to].id;
        let is_cut = self.network.is_cut(from, to);
        let incarnation = self.incarnation(to);
        let process = self.machines[to].process.as_mut().filter(|process| process.runs);
        let lost = match &process {
            _ if own != target => Some("it is for another node"),
            None => Some("the receiver does not run"),
            Some(process) if process.messages.len() >= limit => Some("the receiver's queue is full"),
            Some(_) if is_cut => Some("the link was cut"),
            Some(_) => None,
        };
        if let Some(why) = lost {
            if !is_cut {
                self.on_first_contact(from, to);
            }
            self.trace.note(self.now, [4, from as u64, to as u64], || Happening::Lost { from, to, why });
            let incarnation = self.incarnation(from);
            if self.random.chance(self.network.traits.told) {
                self.add_in(500, SimEvent::SendDropped { node: from, incarnation, to: target });
            }
            return;
        }
        self.rollbacks.note_delivered(to, incarnation, id, &message);
        self.trace.note(self.now, [5, (from * 8 + to) as u64, words(&message)], || Happening::Delivered {
            from,
            to,
            message: (*message).clone(),
        });
        if let Some(process) = process {
            process.messages.push_back(Event::Message { from: id, message: *message });
        }
        self.wake(to);
    }

    // --- the log

    fn wake_log(&mut self, node: usize) {
        let wait = self.wake_time();
        let begin = Instant(self.now.0 + wait);
        let files = self.machines[node].files.clone();
        files.disk().begin(self.now);
        files.disk().delay_to(begin);
        self.hold_up_flush(node);
        if !self.process(node).start_log_job() {
            return;
        }
        self.invariants.writing(node);
        let at = files.disk().end().max(begin);
        if self.process(node).log_job.as_ref().is_some_and(|job| job.out.flush.is_some()) {
            self.time_stage(node, Stage::Log, at);
        }
        let incarnation = self.incarnation(node);
        self.add(at, SimEvent::LogDone { node, incarnation });
    }

    pub(super) fn on_log_done(&mut self, node: usize) {
        let Some(job) = self.process(node).log_job.take() else { return };
        if let Err(error) = job.result {
            let halt = if is_state_error(&error) { Halt::Installation } else { Halt::Fatal };
            return self.report_halt(node, halt, &error.to_string());
        }
        let io = job.out.events.iter().rev().find_map(|event| match event {
            Event::Appended { io } => Some(*io),
            _ => None,
        });
        let is_flushed = self.machines[node].files.disk().is_flushed(is_segment);
        let kept = self.process(node).log.wal().durable_hard_state();
        let checked = self.invariants.written(node, io, is_flushed, kept);
        self.check(checked);
        let last = self.invariants.durable(node).index;
        self.trace.note(self.now, [6, node as u64, last.0], || Happening::Durable { node, last });
        let mut events = job.out.events;
        for (to, message) in job.out.sends {
            if !self.lives_on(node) {
                return;
            }
            if !self.send(node, to, message) {
                events.push(Event::SendDropped { to, unsent: Vec::new() });
            }
        }
        if !self.lives_on(node) {
            return;
        }
        self.process(node).done(Completion::Log { jobs: job.jobs, events });
        self.prepare_segment(node);
        self.measure_volume(node);
        self.wake_log(node);
        self.finish(node);
        self.wake(node);
    }

    /// Makes the next segment ready and removes old ones when it is time; on a thread of its own in the driver.
    pub(super) fn prepare_segment(&mut self, node: usize) {
        let wal = self.process(node).log.wal();
        let (preparation, removal) = (wal.take_preparation(), wal.take_removal());
        if preparation.is_none() && removal.is_none() {
            return;
        }
        self.machines[node].files.disk().begin(self.now);
        let removed = removal.map_or(Ok(()), |removal| removal.run());
        if let Err(error) = removed.and_then(|()| preparation.map_or(Ok(()), |preparation| preparation.run()))
        {
            let at = self.machines[node].files.disk().end();
            let (incarnation, why) = (self.incarnation(node), error.to_string());
            self.add(at, SimEvent::PreparationFailed { node, incarnation, why });
        }
    }

    // --- apply

    fn wake_apply(&mut self, node: usize) {
        if !self.process(node).start_apply_job() {
            return;
        }
        let wait = 1 + self.wake_time();
        self.time_stage(node, Stage::Apply, Instant(self.now.0 + wait));
        let incarnation = self.incarnation(node);
        self.add_in(wait, SimEvent::ApplyDone { node, incarnation });
    }

    pub(super) fn on_apply_done(&mut self, node: usize) {
        let process = self.machines[node].process.as_mut().expect("events of ended processes are dropped");
        let mut checked = Ok(());
        for input in process.apply_job.iter().flat_map(|job| &job.inputs) {
            if let (Some(log), ApplyInput::Entries(entries)) = (&mut self.applied_log, input) {
                log.extend(entries.iter().map(|committed| (self.now, committed.entry.clone())));
            }
            checked = checked.and_then(|()| match input {
                ApplyInput::Entries(entries) => {
                    self.invariants.applying(node, entries)?;
                    let bytes_max = self.setup.raft.window_bytes;
                    entries
                        .iter()
                        .try_for_each(|next| self.invariants.may_run_ahead(node, &next.entry, bytes_max))
                }
                ApplyInput::Install { snapshot, .. } => self.invariants.installed(node, snapshot.position),
                ApplyInput::Reads { .. } | ApplyInput::SendSnapshot { .. } => Ok(()),
            });
        }
        let applied = match self.finish_apply_job(node) {
            Ok(applied) => applied,
            Err(stop) => {
                self.check(checked);
                return self.on_apply_stopped(node, stop);
            }
        };
        let index = self.process(node).applied();
        checked = checked.and_then(|()| self.invariants.check_records(node, &applied.changes));
        let digest = self.state_hash(node).unwrap_or_default();
        let is_current = self.process(node).is_current();
        if is_current && !self.machines[node].spoiled {
            checked = checked.and_then(|()| self.invariants.stands_at(node, index, digest));
        }
        self.check(checked);
        self.trace.note(self.now, [7, node as u64, index.0], || Happening::Applied { node, last: index });
        self.plan_publishing(node);
        for (token, answer) in applied.written {
            if !self.lives_on(node) {
                return;
            }
            self.answer(node, token, answer);
        }
        for token in applied.ready {
            if !self.lives_on(node) {
                return;
            }
            if is_current {
                self.serve(node, token);
            } else {
                self.answer(node, token, Reply::Ended(crate::clients::Ending::NotApplied));
            }
        }
        for cut in applied.cuts {
            if !self.lives_on(node) {
                return;
            }
            self.send_snapshot(node, cut);
        }
        self.wake_apply(node);
        self.finish(node);
        self.wake(node);
    }

    fn on_apply_stopped(&mut self, node: usize, stop: ApplyStop) {
        match stop {
            ApplyStop::Unreadable => self.halt(node, "an entry needs a value that cannot be read"),
            ApplyStop::Waits => {
                self.tell(|| format!("n{} waits for a value", node + 1));
                self.repairs.count("wait for a value", 1);
                self.add_in(
                    VALUE_RETRY_MICROS,
                    SimEvent::ApplyDone { node, incarnation: self.incarnation(node) },
                );
            }
        }
    }

    // --- clients

    /// A read is linearizable now: the request's own task reads the store a little later.
    fn serve(&mut self, node: usize, token: Token) {
        if self.end_probe(node, token, None) {
            return;
        }
        let wait = self.wake_time();
        let incarnation = self.incarnation(node);
        self.add_in(wait, SimEvent::ReadStore { node, incarnation, token });
    }
}

/// Raft's messages may come twice. Clients' writes may not: the transport's streams never repeat a message, and the
/// core relies on that (a write forwarded twice would be applied twice).
fn may_be_doubled(message: &Message) -> bool {
    !matches!(message, Message::Signal(Signal::Forward { .. }))
}

/// Whether a file is a part of the log, and not one that is being made ready.
fn is_segment(path: &Path) -> bool {
    path.file_name().is_some_and(|name| u64::from_str_radix(&name.to_string_lossy(), 16).is_ok())
}
