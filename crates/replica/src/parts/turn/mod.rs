//! The turns of a core: requests become events in batches, and what the core wants done becomes tasks for the queues of
//! log and apply, for the network, and for those who wait for an answer.
//!
//! One turn is [`Dispatcher::take`], [`Dispatcher::check_time`], and [`Dispatcher::next_task`] until there is none. Then
//! come the observations and the administrators' answers, and [`Dispatcher::end`] says whether there is another turn.

mod admitting;
#[cfg(test)]
mod tests;
pub(super) mod upkeep;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::kv::{Action, Command};
use kuberaft_raft::{
    AdminRefusal, ApplyInput, Change, Event, HaltReason, LeaseCall, LogInput, Message, Observation, Proposal,
    Refusal, RoleName,
};
use kuberaft_types::{Instant, LogIndex, NodeId, ProposalId, ReadId, RequestId, StagedId};

pub use super::lanes::{LaneLimits, WriteSource};
use super::lanes::{Lanes, Ticket};
use super::renewals::RenewalProtocol;
pub use super::routing::{Core, CoreOutput};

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
        Self { log: 2048, apply: 32 }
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

    /// Returns whose share a write counts against. By default, all writes have the same source.
    fn source(_write: &Self::Write) -> WriteSource {
        WriteSource::default()
    }
}

/// How long an applied write spent in each stage.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct WriteStages {
    /// In the queue of its lane.
    pub admission: Duration,
    /// From its admission until this node knew that it was committed.
    pub commit: Duration,
    /// From then until it was applied.
    pub apply: Duration,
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
    /// A linearizable read that renews leases in memory, or learns when they were renewed. It fails at once without a leader.
    Leases {
        /// Which leases.
        call: Box<LeaseCall>,
        /// Answered at most a heartbeat interval later.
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
        /// See [`BatchOutput::upkeep`](super::BatchOutput::upkeep).
        upkeep: Option<Box<Action>>,
    },
    /// From checkpoints, transfers of snapshots, and whatever watches the disk.
    Event(Event),
}

/// What to apply, and who waits for it.
pub struct ApplyJob<W: Waiters> {
    /// In order.
    pub inputs: Vec<ApplyInput>,
    /// In the order of the entries; see [`BatchOutput::answer`](super::BatchOutput::answer).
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

struct ApplyingWrites {
    committed_at: Instant,
    tickets: Vec<Ticket>,
    awaits_delivery: bool,
}

type WriteObserver = Box<dyn Fn(WriteStages) + Send>;

/// A core, those who wait for its answers, and the credits for the queues that it fills.
pub struct Dispatcher<W: Waiters> {
    core: Core,
    out: CoreOutput,
    lanes: Lanes,
    /// Those without a ticket wait in `lanes`.
    writers: HashMap<ProposalId, (W::Write, Option<Ticket>)>,
    /// The writes of each job of apply.
    applying: VecDeque<ApplyingWrites>,
    /// Applied writes that keep their room until their job is delivered, and the deliveries that match no such job yet.
    undelivered: VecDeque<Vec<Ticket>>,
    deliveries: usize,
    /// A failed write has made room in a lane since the last admission.
    has_new_room: bool,
    on_applied: Option<WriteObserver>,
    /// The time of the current turn.
    now: Instant,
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
    /// The log and apply are each owed a job, even an empty one.
    is_log_tick_due: bool,
    /// Proposed with each quota.
    pub(super) memory_quota_bytes: Option<u64>,
    is_apply_tick_due: bool,
}

impl<W: Waiters> Dispatcher<W> {
    /// Numbers its requests from `first_id` on. That must be a random number: an answer to an earlier process must not
    /// fit.
    #[must_use]
    pub fn new(mut core: Core, first_id: u64, credits: Credits) -> Self {
        core.leases.last_id = first_id;
        Self {
            lanes: Lanes::new(LaneLimits::default(), core.raft().settings().uncommitted_bytes_max),
            core,
            out: CoreOutput::default(),
            writers: HashMap::new(),
            applying: VecDeque::new(),
            undelivered: VecDeque::new(),
            deliveries: 0,
            has_new_room: false,
            on_applied: None,
            now: Instant(0),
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
            is_log_tick_due: false,
            memory_quota_bytes: None,
            is_apply_tick_due: false,
        }
    }

    /// Replaces the default limits of admission control. Call it before the first turn.
    #[must_use]
    pub fn with_lanes(self, limits: LaneLimits) -> Self {
        Self { lanes: Lanes::new(limits, self.core.raft().settings().uncommitted_bytes_max), ..self }
    }

    /// Calls `observe` for each write of this node that is applied.
    #[must_use]
    pub fn with_observer(self, observe: Box<dyn Fn(WriteStages) + Send>) -> Self {
        Self { on_applied: Some(observe), ..self }
    }

    /// Returns how many writes wait for admission.
    #[must_use]
    pub fn queued_writes(&self) -> usize {
        self.lanes.len()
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
        !self.dropped.is_empty() || (self.has_new_room && self.has_credit())
    }

    /// When the next turn is due at the latest.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        let deadline = self.core.raft().next_deadline();
        let deadline = self.core.leases.checks_at.map_or(deadline, |at| at.min(deadline));
        let resumes_at = self.lanes.resumes_at().filter(|_| self.has_credit());
        let deadline = self.lanes.next_deadline().into_iter().chain(resumes_at).fold(deadline, Instant::min);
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
                    self.finish_applied(clock());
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
        self.now = clock();
        while self.deliveries > 0
            && let Some(tickets) = self.undelivered.pop_front()
        {
            self.deliveries -= 1;
            self.lanes.finish(self.now, &tickets, true);
        }
        self.expire_queued();
        if self.has_credit() {
            messages.take(MESSAGES_PER_TURN).for_each(|event| self.step(&clock, event));
            self.take_requests(&clock, requests.take(REQUESTS_PER_TURN));
        }
        self.core.step_leases(clock(), &mut self.out, RenewalProtocol::advance);
        let checks = cfg!(debug_assertions) || self.core.raft().settings().self_checks;
        if checks && self.writers.is_empty() && self.applying.is_empty() && self.undelivered.is_empty() {
            self.lanes.assert_idle();
        }
    }

    /// Lets the core act on its deadline, if that has come.
    pub fn check_time(&mut self, clock: impl Fn() -> Instant) {
        if self.core.raft().next_deadline() <= clock() {
            self.step(&clock, Event::Timeout);
            self.core.step_leases(clock(), &mut self.out, RenewalProtocol::advance);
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
                    let (id, deadline) = (ProposalId(self.last_id), now.after(timeout));
                    proposals.extend(self.offer(now, Proposal { id, command, deadline }, reply));
                }
                Request::Read { timeout, reply } => {
                    let id = ReadId(self.last_id);
                    self.readers.insert(id, reply);
                    reads.entry(now.after(timeout)).or_default().push(id);
                }
                Request::Leases { call, timeout, reply } => {
                    let id = ReadId(self.last_id);
                    self.readers.insert(id, reply);
                    self.core.leases.add(id, *call, now.after(timeout));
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
        self.has_new_room = false;
        self.lanes.admit(now, |proposal, ticket| {
            self.writers.get_mut(&proposal.id).expect("a queued write has a writer").1 = Some(ticket);
            proposals.push(proposal);
        });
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
        // Below its feature level, admission drops it.
        let memory = self
            .memory_quota_bytes
            .filter(|_| matches!(action, Action::SetQuota(_)))
            .map(upkeep::memory_quota_entry);
        for command in memory.into_iter().chain([Command::from(action).encode()]) {
            self.last_id = self.last_id.wrapping_add(1);
            let (id, deadline) = (ProposalId(self.last_id), clock().after(UPKEEP_TIMEOUT));
            self.step(&clock, Event::Propose { proposals: vec![Proposal { id, command, deadline }] });
        }
    }

    fn administrator(&mut self, reply: W::Admin) -> RequestId {
        let request = RequestId(self.last_id);
        self.administrators.insert(request, reply);
        request
    }

    /// The next thing to do, the slowest first. What the queues of log and apply have no room for waits for another turn.
    pub fn next_task(&mut self) -> Option<Task<W>> {
        if (!self.out.log.is_empty() || self.is_log_tick_due) && self.log_jobs <= self.credits.log {
            self.is_log_tick_due = false;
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
        let has_work = !self.out.apply.is_empty() || !self.cuts.is_empty() || self.is_apply_tick_due;
        if has_work && self.apply_jobs <= self.credits.apply {
            self.is_apply_tick_due = false;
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
            if let Some((reply, ticket)) = self.writers.remove(&id) {
                self.lanes.finish(self.now, ticket.as_slice(), false);
                self.has_new_room = self.lanes.len() > 0;
                return Some(Task::RefuseWrite(reply, refusal));
            }
        }
        None
    }

    fn apply_job(&mut self) -> ApplyJob<W> {
        let inputs = std::mem::take(&mut self.out.apply);
        let (mut writers, mut tickets, mut readers) = (Vec::new(), Vec::new(), Vec::new());
        for input in &inputs {
            match input {
                ApplyInput::Entries(entries) => {
                    for id in entries.iter().filter_map(|committed| committed.proposal) {
                        let Some((reply, ticket)) = self.writers.remove(&id) else { continue };
                        writers.push((id, reply));
                        tickets.extend(ticket);
                    }
                }
                ApplyInput::Reads { ids, .. } => {
                    readers.extend(ids.iter().filter_map(|id| self.readers.remove(id)));
                }
                ApplyInput::Install { .. } | ApplyInput::SendSnapshot { .. } => {}
            }
        }
        self.applying.push_back(ApplyingWrites { committed_at: self.now, tickets, awaits_delivery: false });
        ApplyJob { inputs, writers, readers, cuts: std::mem::take(&mut self.cuts) }
    }

    /// Whether a later task of this turn sends `to` a message.
    #[must_use]
    pub fn has_message_for(&self, to: NodeId) -> bool {
        self.out.sends.iter().any(|(receiver, _)| *receiver == to)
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
