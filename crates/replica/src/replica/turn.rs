//! The turns of a core: requests become events in batches, and what the core wants done becomes tasks for the queues of
//! log and apply, for the network, and for those who wait for an answer.
//!
//! One turn is [`Dispatcher::take`], [`Dispatcher::check_time`], and [`Dispatcher::next_task`] until there is none. Then
//! come the observations and the administrators' answers, and [`Dispatcher::end`] says whether there is another turn.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::admission;
use crate::kv::{Action, Command};
use crate::raft::{
    AdminRefusal, ApplyInput, Change, Effect, Event, HaltReason, LogInput, Message, Observation, Proposal,
    Raft, Refusal, RefusalReason, RoleName,
};
use crate::types::{Instant, IoId, LogIndex, NodeId, ProposalId, ReadId, RequestId, StagedId};

/// Taken from one queue in one turn, so that no queue starves the others.
const MESSAGES_PER_TURN: usize = 256;
const REQUESTS_PER_TURN: usize = 4096;
/// How long a stopping core waits for what is on its way.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the leader tries to have its own proposals committed.
const UPKEEP_TIMEOUT: Duration = Duration::from_secs(1);

/// Jobs that may be under way. A queue needs room for one more: completions and timeouts are taken without a credit, and
/// may lead to a job.
#[derive(Clone, Copy, Debug)]
pub struct Credits {
    /// Each heartbeat is a job for the log, since its acknowledgement waits behind the appends. With few credits, a
    /// follower would not hear its leader while one flush takes a second. Their bytes are bounded elsewhere: by the
    /// leader's window, and by what a follower takes that is not durable.
    pub log: usize,
    /// Each is a batch of entries or a snapshot.
    pub apply: usize,
}

impl Default for Credits {
    fn default() -> Self {
        Self { log: 1024, apply: 32 }
    }
}

/// Where the answers to requests go.
pub trait Waiters {
    /// Who waits for a write.
    type Write;
    /// Who waits until the state may be read.
    type Read;
    /// Who waits for a cut of the state.
    type Cut;
    /// Who waits for a change of members or leaders.
    type Admin;
    /// Who wants to see entries of the log.
    type Look;
}

/// What the core is asked for. A `timeout` counts from when the core takes the request.
pub enum Request<W: Waiters> {
    /// Write.
    Write {
        /// Encoded.
        command: Bytes,
        /// Not answered later.
        timeout: Duration,
        /// For the answer.
        reply: W::Write,
    },
    /// A linearizable read.
    Read {
        /// Not answered later.
        timeout: Duration,
        /// For the answer.
        reply: W::Read,
    },
    /// Add and remove members.
    ChangeMembers {
        /// What changes.
        change: Change,
        /// Refused unless the configuration in force is that of this entry.
        expected: Option<LogIndex>,
        /// Not answered later.
        timeout: Duration,
        /// For the answer.
        reply: W::Admin,
    },
    /// Give leadership away.
    Transfer {
        /// The next leader; `None`: the voter that is furthest.
        to: Option<NodeId>,
        /// Not answered later.
        timeout: Duration,
        /// For the answer.
        reply: W::Admin,
    },
    /// The state as it is when apply comes to it.
    Cut {
        /// For the answer.
        reply: W::Cut,
    },
    /// Show entries of the log.
    Look(W::Look),
    /// Refuse writes from now on, and end when those under way are done.
    Stop,
}

/// What the core hears from those who work for it. Each job is reported once.
pub enum Completion {
    /// What is durable, and what the log was asked for.
    Log {
        /// How many are done.
        jobs: usize,
        /// What they led to.
        events: Vec<Event>,
    },
    /// One job.
    Apply {
        /// An [`Event::Applied`].
        event: Event,
        /// See [`ApplyOutput::upkeep`](super::ApplyOutput::upkeep).
        upkeep: Option<Box<Action>>,
    },
    /// From checkpoints, transfers of snapshots, and whatever watches the disk.
    Event(Event),
}

/// What to apply, and who waits for it.
pub struct ApplyJob<W: Waiters> {
    /// In order.
    pub inputs: Vec<ApplyInput>,
    /// In the order of the entries; see [`ApplyOutput::answer`](super::ApplyOutput::answer).
    pub writers: Vec<(ProposalId, W::Write)>,
    /// Reads that may be served after the job.
    pub readers: Vec<W::Read>,
    /// Those who want the state as it is after the job.
    pub cuts: Vec<W::Cut>,
}

/// Something to do for the core.
pub enum Task<W: Waiters> {
    /// For the log's queue, which has room. [`Completion::Log`] reports it.
    Log(Vec<LogInput>),
    /// The same, for one who wants to see entries.
    Look(W::Look),
    /// If it is dropped at once, call [`Dispatcher::on_send_dropped`].
    Send(NodeId, Message),
    /// For apply's queue, which has room. [`Completion::Apply`] reports it.
    Apply(ApplyJob<W>),
    /// Discard a received snapshot.
    DropSnapshot(StagedId),
    /// The state may be read now, or the read failed.
    AnswerRead(W::Read, Result<(), Refusal>),
    /// The write ended other than by being applied here.
    RefuseWrite(W::Write, Refusal),
}

/// Why there is no further turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The core stopped itself.
    Halted(HaltReason),
    /// This entry removed the node from its cluster.
    Removed(LogIndex),
    /// The core was asked to stop, and nothing is under way, or it takes too long.
    Stopped,
}

/// A core, those who wait for its answers, and the credits for the queues that it fills.
pub struct Dispatcher<W: Waiters> {
    core: Core,
    out: CoreOutput,
    writers: HashMap<ProposalId, W::Write>,
    readers: HashMap<ReadId, W::Read>,
    cuts: Vec<W::Cut>,
    looks: Vec<W::Look>,
    administrators: HashMap<RequestId, W::Admin>,
    last_id: u64,
    credits: Credits,
    log_jobs: usize,
    apply_jobs: usize,
    /// Peers to which a message was dropped since the last turn, and the forwarded writes in it.
    dropped: Vec<(NodeId, Vec<ProposalId>)>,
    stopping: Option<Instant>,
}

impl<W: Waiters> Dispatcher<W> {
    /// Numbers its requests from `first_id` on. That must be a random number: an answer to an earlier process must not
    /// fit.
    #[must_use]
    pub fn new(core: Core, first_id: u64, credits: Credits) -> Self {
        Self {
            core,
            out: CoreOutput::default(),
            writers: HashMap::new(),
            readers: HashMap::new(),
            cuts: Vec::new(),
            looks: Vec::new(),
            administrators: HashMap::new(),
            last_id: first_id,
            credits,
            log_jobs: 0,
            apply_jobs: 0,
            dropped: Vec::new(),
            stopping: None,
        }
    }

    /// The core, to look at.
    #[must_use]
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// Jobs under way to the log and to apply.
    #[must_use]
    pub fn jobs(&self) -> (usize, usize) {
        (self.log_jobs, self.apply_jobs)
    }

    /// Whether something for the log waits for room in its queue.
    #[must_use]
    pub fn log_waits(&self) -> bool {
        !self.out.log.is_empty()
    }

    /// Whether messages and requests are taken. Otherwise they wait, and only completions lead to a turn.
    #[must_use]
    pub fn has_credit(&self) -> bool {
        self.log_jobs < self.credits.log
    }

    /// Whether the next turn is due at once, whatever waits.
    #[must_use]
    pub fn is_due(&self) -> bool {
        !self.dropped.is_empty()
    }

    /// When the next turn is due at the latest.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        let deadline = self.core.raft().next_deadline();
        self.stopping.map_or(deadline, |since| deadline.min(since.after(DRAIN_TIMEOUT)))
    }

    /// Takes what waits: all completions, then messages and requests as far as credits go. `clock` is read for each event,
    /// since a lease may end while they are taken. `messages` are [`Event::Message`] and [`Event::SendDropped`].
    pub fn take(
        &mut self,
        clock: impl Fn() -> Instant,
        done: impl Iterator<Item = Completion>,
        messages: impl Iterator<Item = Event>,
        requests: impl Iterator<Item = Request<W>>,
    ) {
        for done in done {
            let event = match done {
                Completion::Log { jobs, events } => {
                    self.log_jobs -= jobs;
                    for event in events {
                        self.step(&clock, event);
                    }
                    continue;
                }
                Completion::Apply { event, upkeep } => {
                    self.apply_jobs -= 1;
                    if let Some(action) = upkeep {
                        self.propose_upkeep(&clock, *action);
                    }
                    event
                }
                Completion::Event(event) => event,
            };
            self.step(&clock, event);
        }
        for (to, unsent) in std::mem::take(&mut self.dropped) {
            self.step(&clock, Event::SendDropped { to, unsent });
        }
        if self.has_credit() {
            messages.take(MESSAGES_PER_TURN).for_each(|event| self.step(&clock, event));
            self.take_requests(clock, requests.take(REQUESTS_PER_TURN));
        }
    }

    /// Lets the core act on its deadline, if that has come.
    pub fn check_time(&mut self, clock: impl Fn() -> Instant) {
        if self.core.raft().next_deadline() <= clock() {
            self.step(clock, Event::Timeout);
        }
    }

    fn step(&mut self, clock: impl Fn() -> Instant, event: Event) {
        self.core.handle(clock(), event, &mut self.out);
    }

    /// Takes requests as one event for writes and one for reads of each deadline: most have the same.
    fn take_requests(&mut self, clock: impl Fn() -> Instant, requests: impl Iterator<Item = Request<W>>) {
        let now = clock();
        let mut proposals = Vec::new();
        let mut reads: BTreeMap<Instant, Vec<ReadId>> = BTreeMap::new();
        let mut administrative = Vec::new();
        for request in requests {
            self.last_id = self.last_id.wrapping_add(1);
            match request {
                Request::Write { command, timeout, reply } => {
                    let id = ProposalId(self.last_id);
                    self.writers.insert(id, reply);
                    if self.stopping.is_some() {
                        self.out.failed_writes.push_back((id, Refusal::not_applied(RefusalReason::NoLeader)));
                    } else {
                        proposals.push(Proposal { id, command, deadline: now.after(timeout) });
                    }
                }
                Request::Read { timeout, reply } => {
                    let id = ReadId(self.last_id);
                    self.readers.insert(id, reply);
                    reads.entry(now.after(timeout)).or_default().push(id);
                }
                Request::ChangeMembers { change, expected, timeout, reply } => {
                    let (request, deadline) = (self.administrator(reply), now.after(timeout));
                    administrative.push(Event::ChangeMembers { request, change, expected, deadline });
                }
                Request::Transfer { to, timeout, reply } => {
                    let (request, deadline) = (self.administrator(reply), now.after(timeout));
                    administrative.push(Event::TransferLeadership { request, to, deadline });
                }
                Request::Cut { reply } => self.cuts.push(reply),
                Request::Look(look) => self.looks.push(look),
                Request::Stop => self.stopping = self.stopping.or(Some(now)),
            }
        }
        if !proposals.is_empty() {
            self.step(&clock, Event::Propose { proposals });
        }
        for (deadline, ids) in reads {
            self.step(&clock, Event::Read { ids, deadline });
        }
        for event in administrative {
            self.step(&clock, event);
        }
    }

    /// Nobody waits for the outcome: if it is not applied, apply asks again.
    fn propose_upkeep(&mut self, clock: impl Fn() -> Instant, action: Action) {
        if self.stopping.is_some() || self.core.raft().status(clock()).role != RoleName::Leader {
            return;
        }
        self.last_id = self.last_id.wrapping_add(1);
        let command = Command::from(action).encode();
        let (id, deadline) = (ProposalId(self.last_id), clock().after(UPKEEP_TIMEOUT));
        self.step(clock, Event::Propose { proposals: vec![Proposal { id, command, deadline }] });
    }

    fn administrator(&mut self, reply: W::Admin) -> RequestId {
        let request = RequestId(self.last_id);
        self.administrators.insert(request, reply);
        request
    }

    /// The next thing to do, the slowest first. What the queues of log and apply have no room for waits for another turn.
    pub fn next_task(&mut self) -> Option<Task<W>> {
        if !self.out.log.is_empty() && self.log_jobs <= self.credits.log {
            self.log_jobs += 1;
            return Some(Task::Log(std::mem::take(&mut self.out.log)));
        }
        if self.log_jobs <= self.credits.log
            && let Some(look) = self.looks.pop()
        {
            self.log_jobs += 1;
            return Some(Task::Look(look));
        }
        if let Some((to, message)) = self.out.sends.pop_front() {
            return Some(Task::Send(to, message));
        }
        let has_work = !self.out.apply.is_empty() || !self.cuts.is_empty();
        if has_work && self.apply_jobs <= self.credits.apply {
            self.apply_jobs += 1;
            return Some(Task::Apply(self.apply_job()));
        }
        if let Some(staged) = self.out.dropped_snapshots.pop_front() {
            return Some(Task::DropSnapshot(staged));
        }
        while let Some((id, result)) = self.out.reads.pop_front() {
            if let Some(reply) = self.readers.remove(&id) {
                return Some(Task::AnswerRead(reply, result));
            }
        }
        while let Some((id, refusal)) = self.out.failed_writes.pop_front() {
            if let Some(reply) = self.writers.remove(&id) {
                return Some(Task::RefuseWrite(reply, refusal));
            }
        }
        None
    }

    fn apply_job(&mut self) -> ApplyJob<W> {
        let inputs = std::mem::take(&mut self.out.apply);
        let (mut writers, mut readers) = (Vec::new(), Vec::new());
        for input in &inputs {
            match input {
                ApplyInput::Entries(entries) => {
                    for id in entries.iter().filter_map(|committed| committed.proposal) {
                        writers.extend(self.writers.remove(&id).map(|reply| (id, reply)));
                    }
                }
                ApplyInput::Reads { ids, .. } => {
                    readers.extend(ids.iter().filter_map(|id| self.readers.remove(id)));
                }
                ApplyInput::Install { .. } | ApplyInput::SendSnapshot { .. } => {}
            }
        }
        ApplyJob { inputs, writers, readers, cuts: std::mem::take(&mut self.cuts) }
    }

    /// A message was dropped at once. `unsent` are the forwarded writes in it.
    pub fn on_send_dropped(&mut self, to: NodeId, unsent: Vec<ProposalId>) {
        self.dropped.push((to, unsent));
    }

    /// What the core reported in this turn.
    pub fn take_observations(&mut self) -> Vec<Observation> {
        std::mem::take(&mut self.out.observations)
    }

    /// The next answer to an administrator. Show the core's state first: the answer refers to it.
    pub fn next_admin_answer(&mut self) -> Option<(W::Admin, Result<LogIndex, AdminRefusal>)> {
        while let Some((request, result)) = self.out.replies.pop_front() {
            if let Some(reply) = self.administrators.remove(&request) {
                return Some((reply, result));
            }
        }
        None
    }

    /// Whether this was the last turn, and why.
    pub fn end(&self, clock: impl Fn() -> Instant) -> Option<End> {
        if let Some(reason) = self.out.halt {
            return Some(End::Halted(reason));
        }
        if let Some(index) = self.out.removed {
            return Some(End::Removed(index));
        }
        let is_drained = self.log_jobs == 0 && self.apply_jobs == 0 && self.writers.is_empty();
        let is_over = |since: Instant| is_drained || clock().since(since) >= DRAIN_TIMEOUT;
        self.stopping.is_some_and(is_over).then_some(End::Stopped)
    }
}

/// The consensus core and the routing of its effects.
pub struct Core {
    raft: Raft,
    durable: IoId,
    applied: LogIndex,
    held: Option<DeferredApply>,
}

/// What apply is to do once a snapshot is durably the state: no change of the state may reach the state store while
/// that still holds the old one.
#[derive(Default)]
struct DeferredApply {
    until: IoId,
    inputs: Vec<ApplyInput>,
}

/// What the core wants done, sorted by who does it. Drained by the caller after every turn.
#[derive(Debug, Default)]
pub struct CoreOutput {
    /// For the log, in order.
    pub log: Vec<LogInput>,
    /// For apply, in order.
    pub apply: Vec<ApplyInput>,
    /// To send at once.
    pub sends: VecDeque<(NodeId, Message)>,
    /// Reads that are linearizable now, and those that failed.
    pub reads: VecDeque<(ReadId, Result<(), Refusal>)>,
    /// Writes that ended other than by being applied here.
    pub failed_writes: VecDeque<(ProposalId, Refusal)>,
    /// Administrators' requests that ended.
    pub replies: VecDeque<(RequestId, Result<LogIndex, AdminRefusal>)>,
    /// Received snapshots that are of no use.
    pub dropped_snapshots: VecDeque<StagedId>,
    /// The entry that removed this node from its cluster.
    pub removed: Option<LogIndex>,
    /// To count and log.
    pub observations: Vec<Observation>,
    /// Stop the process.
    pub halt: Option<HaltReason>,
}

impl Core {
    /// Wraps a core whose entries up to `applied` have been applied.
    #[must_use]
    pub fn new(raft: Raft, applied: LogIndex) -> Self {
        Self { raft, durable: IoId(0), applied, held: None }
    }

    /// The consensus state, to look at.
    #[must_use]
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The last applied index that the core was told of.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Takes one event.
    pub fn handle(&mut self, now: Instant, event: Event, out: &mut CoreOutput) {
        match &event {
            Event::Appended { io } => {
                self.durable = self.durable.max(*io);
                self.release(out);
            }
            Event::Applied { index, .. } => self.applied = self.applied.max(*index),
            _ => {}
        }
        let event = admission::without_unappliable(event, self.raft.feature_level(), out);
        let mut effects = Vec::new();
        self.raft.step(now, event, &mut effects);
        for effect in effects {
            self.route(effect, out);
        }
    }

    /// Passes on what waited for a snapshot to be durable.
    fn release(&mut self, out: &mut CoreOutput) {
        if let Some(held) = self.held.take_if(|held| held.until <= self.durable) {
            out.apply.extend(held.inputs);
        }
    }

    fn route(&mut self, effect: Effect, out: &mut CoreOutput) {
        match effect {
            Effect::Log(LogInput::Acknowledge { to, promise, after })
                if self.raft.settings().rules.may_acknowledge(after, self.durable) =>
            {
                out.sends.push_back((to, promise.into()));
            }
            Effect::Log(input) => {
                if let LogInput::Install { io, .. } = &input {
                    // What was held for an earlier one stays before it.
                    self.held.get_or_insert_default().until = *io;
                }
                out.log.push(input);
            }
            Effect::Apply(ApplyInput::Reads { ids, index }) if index <= self.applied => {
                out.reads.extend(ids.into_iter().map(|id| (id, Ok(()))));
            }
            Effect::Apply(input) => match &mut self.held {
                Some(held) => held.inputs.push(input),
                None => out.apply.push(input),
            },
            Effect::Send { to, signal } => out.sends.push_back((to, signal.into())),
            Effect::ReadFailed { ids, refusal } => {
                out.reads.extend(ids.into_iter().map(|id| (id, Err(refusal))));
            }
            Effect::ProposalFailed { id, refusal } => out.failed_writes.push_back((id, refusal)),
            Effect::Reply { request, result } => out.replies.push_back((request, result)),
            Effect::DropSnapshot { staged } => out.dropped_snapshots.push_back(staged),
            Effect::Removed { index } => out.removed = Some(index),
            Effect::Observe(observation) => out.observations.push(observation),
            Effect::Halt(reason) => out.halt = Some(reason),
        }
    }
}
