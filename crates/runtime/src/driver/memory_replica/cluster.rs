//! Three replicas around one shared log, without threads, for tests on virtual time. Consensus is proved elsewhere, so this only
//! shows what its users can see of it: elections that take time, members that fall behind, and writes that commit late.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crossbeam_channel::Receiver;
use kuberaft_core::consensus::FEATURE_LEVEL;
use kuberaft_core::kv::{Action, Command, Op, OpResult, Submission, Txn, TxnResult, View, Work, bound_of};
use kuberaft_types::{IdempotencyKey, LogIndex, LogTime, NodeId, Term};
use tokio::sync::oneshot;

use super::MemoryReplica;
use crate::driver::messages::{Callers, Request, WriteReply};
use crate::driver::{Refusal, RefusalReason, RoleName};

/// After so long without contact, a leader is replaced and a follower knows that it has none.
const ELECTION_TIME: Duration = Duration::from_millis(1_500);

pub struct MemoryCluster {
    /// A planted bug: a retried transaction reads the present state.
    pub rereads: bool,
    /// Another one: idempotency keys are ignored.
    pub forgets: bool,
    /// And one more: the outcome of a write without a bound can be evicted.
    pub pins_nothing: bool,
    members: Vec<MemoryMember>,
    log: Vec<MemoryEntry>,
    leader: usize,
    term: Term,
}

struct MemoryEntry {
    time: LogTime,
    bound: Option<LogIndex>,
    submission: Submission,
}

struct MemoryMember {
    replica: Arc<MemoryReplica>,
    requests: Receiver<Request<Callers>>,
    /// When it was last in contact with a leader.
    led_at: Duration,
    applied: usize,
    unsent: Vec<UnsentWrite>,
    /// By their place in the log.
    appended: BTreeMap<usize, WriteReply>,
    reads: Vec<(Duration, oneshot::Sender<Result<(), Refusal>>)>,
    seen_names: BTreeSet<Bytes>,
}

struct UnsentWrite {
    command: Bytes,
    deadline: Duration,
    /// It is on its way to a leader, and arrives when the partition heals, however late that is.
    is_forwarded: bool,
    reply: Option<WriteReply>,
}

impl Default for MemoryCluster {
    fn default() -> Self {
        let members = (0..3).map(MemoryMember::new).collect();
        Self {
            rereads: false,
            forgets: false,
            pins_nothing: false,
            members,
            log: Vec::new(),
            leader: 0,
            term: Term(4),
        }
    }
}

impl MemoryCluster {
    /// Replaces a member's replica with one that has the same state, and none of its requests.
    pub fn restart(&mut self, member: usize) -> &MemoryReplica {
        let applied = std::mem::replace(&mut self.members[member], MemoryMember::new(member)).applied;
        self.members[member].apply(&self.log[..applied], self.rereads);
        &self.members[member].replica
    }

    /// Returns how many entries the log has.
    #[must_use]
    pub fn entries(&self) -> usize {
        self.log.len()
    }

    /// Drops the whole history.
    pub fn compact(&mut self, now: Duration) {
        let revision = self.members[self.leader].replica.handle.summary().revision;
        let submission = Command::from(Action::Compact(revision)).into();
        self.log.push(MemoryEntry { time: log_time(now), bound: None, submission });
    }

    /// Fills the room for outcomes, so that all earlier ones that can be evicted are forgotten.
    pub fn flood_outcomes(&mut self, now: Duration) {
        // Nested transactions count most for the least work.
        let txn = Txn { success: vec![Op::Txn(Box::default()); 5_000].into(), ..Txn::default() };
        for _ in 0..70 {
            let idempotency_key = IdempotencyKey::new(format!("flood-{}", self.log.len())).ok();
            let submission = Command { action: txn.clone().into(), idempotency_key }.into();
            // Without a bound it would be pinned, and could take only a part of the room.
            let bound = Some(LogIndex(self.log.len() as u64 + 1));
            self.log.push(MemoryEntry { time: log_time(now), bound, submission });
        }
    }

    /// Applies what the last tick has appended, and appends what has arrived, at the members that are `connected`.
    pub fn tick(&mut self, now: Duration, connected: [bool; 3]) {
        let has_majority = connected.iter().filter(|is_connected| **is_connected).count() >= 2;
        if has_majority && !connected[self.leader] && now >= self.members[self.leader].led_at + ELECTION_TIME
        {
            (self.leader, self.term) = ((self.leader + 1) % 3, Term(self.term.0 + 1));
        }
        let committed = self.log.len();
        for (at, member) in self.members.iter_mut().enumerate() {
            let is_led = has_majority && connected[self.leader] && connected[at];
            member.receive(now);
            if is_led {
                member.led_at = now;
                member.apply(&self.log[..committed], self.rereads);
                member.reads.drain(..).for_each(|(_, reply)| _ = reply.send(Ok(())));
                member.send(&mut self.log, self.term, now);
            } else {
                member.time_out(now);
            }
            let mut status = member.replica.status.write();
            if is_led {
                let index = LogIndex(committed as u64 + 1);
                (status.commit_index, status.applied_index, status.last_log_index) = (index, index, index);
                (status.term, status.leader) = (self.term, Some(NodeId(self.leader as u64 + 1)));
            } else if now >= member.led_at + ELECTION_TIME {
                status.leader = None;
            }
            status.has_quorum = status.leader.is_some();
            status.role =
                if status.leader == Some(status.node_id) { RoleName::Leader } else { RoleName::Follower };
        }
        for MemoryEntry { submission, .. } in self.log[committed..].iter_mut().filter(|_| self.forgets) {
            if let Work::Command(command) = &mut submission.work {
                command.idempotency_key = None;
            }
        }
        if self.pins_nothing {
            for (at, entry) in self.log.iter_mut().enumerate().skip(committed) {
                // The entry just before it, so the write is never refused.
                entry.bound.get_or_insert(LogIndex(at as u64 + 1));
            }
        }
    }
}

fn log_time(now: Duration) -> LogTime {
    LogTime(now.as_micros().try_into().unwrap())
}

impl MemoryMember {
    fn new(at: usize) -> Self {
        let (replica, requests) = MemoryReplica::without_thread();
        {
            let mut status = replica.status.write();
            status.node_id = NodeId(at as u64 + 1);
            Arc::make_mut(&mut status.configuration).feature_level = FEATURE_LEVEL;
        }
        let (led_at, applied, unsent, appended, reads, seen_names) = Default::default();
        Self { replica, requests, led_at, applied, unsent, appended, reads, seen_names }
    }

    fn receive(&mut self, now: Duration) {
        for request in self.requests.try_iter() {
            match request {
                Request::Write { command, timeout, reply } => self.unsent.push(UnsentWrite {
                    command,
                    deadline: now + timeout,
                    is_forwarded: now < self.led_at + ELECTION_TIME,
                    reply: Some(reply),
                }),
                Request::Read { timeout, reply } => self.reads.push((now + timeout, reply)),
                other => self.replica.take(other),
            }
        }
    }

    fn send(&mut self, log: &mut Vec<MemoryEntry>, term: Term, now: Duration) {
        for UnsentWrite { command, reply, .. } in self.unsent.drain(..) {
            let submission = Submission::decode(&command).unwrap();
            if !matches!(&submission.work, Work::Command(command) if command.is_void(term, kuberaft_core::consensus::FEATURE_LEVEL))
            {
                self.appended.extend(reply.map(|reply| (log.len(), reply)));
                log.push(MemoryEntry { time: log_time(now), bound: bound_of(&command), submission });
            }
        }
    }

    fn time_out(&mut self, now: Duration) {
        let not_applied = Refusal::not_applied(RefusalReason::NoLeader);
        for (_, reply) in self.reads.extract_if(.., |(deadline, _)| *deadline <= now) {
            let _ = reply.send(Err(not_applied));
        }
        self.unsent.retain_mut(|write| {
            if let Some(reply) = write.reply.take_if(|_| write.deadline <= now) {
                reply.respond(Err(if write.is_forwarded {
                    Refusal::unknown(RefusalReason::Timeout)
                } else {
                    not_applied
                }));
            }
            write.is_forwarded || write.reply.is_some()
        });
    }

    fn apply(&mut self, log: &[MemoryEntry], rereads: bool) {
        let MemoryReplica { handle, store, revision, .. } = &*self.replica;
        for (at, MemoryEntry { time, bound, submission }) in log.iter().enumerate().skip(self.applied) {
            // The status counts a first entry that is not in the log.
            let (level, index) = (handle.feature_level(), LogIndex(at as u64 + 2));
            let mut result = store.change(|store| {
                store.execute_bounded(level, index, *time, submission.clone(), *bound, &mut Vec::new())
            });
            if rereads
                && let Work::Command(Command { action: Action::Txn(txn), idempotency_key: Some(name) }) =
                    &submission.work
                && !self.seen_names.insert(name.as_bytes().clone())
                && let Ok(result) = &mut result
            {
                reread(&store.read().unwrap(), txn, result);
            }
            revision.send_replace(store.summary().revision);
            if let Some(reply) = self.appended.remove(&at) {
                reply.respond(Ok(result));
            }
        }
        self.applied = log.len();
    }
}

fn reread(view: &View, txn: &Txn, result: &mut TxnResult) {
    for pair in txn.success.iter().zip(&mut result.results) {
        if let (Op::Range(request), OpResult::Range(found)) = pair {
            *found = view.range(request).unwrap();
        }
    }
}
