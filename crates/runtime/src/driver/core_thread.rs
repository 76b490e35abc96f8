//! The core's turns, and who runs them: the thread that has something for it, if the core is idle; otherwise the core's thread.
//!
//! A turn takes a few microseconds and never blocks. Waking a thread for it takes longer than that, and a write needs many
//! turns on three nodes. A thread that finds the core busy uses the queue, which wakes the core's thread. So no thread but
//! that one ever waits for the lock, and nothing stays in a queue unnoticed.

use std::iter::{empty, once};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use crossbeam_channel::{Receiver, Select, SendError, Sender, TrySendError, bounded};
use kuberaft_platform::metrics::MutexMeter;
use kuberaft_raft::internal::Input;
use kuberaft_raft::{HaltReason, PeerStatus, RoleName};
use kuberaft_replica::parts::turn::{ApplyJob, Dispatcher, End, Task};
use kuberaft_types::{ClusterId, Instant, LogIndex, NodeId, StagedId};
use parking_lot::RwLock;
use tokio::sync::Notify;

use super::apply_thread::Applier;
use super::core_inputs::CoreInputs;
use super::messages::{Callers, Completion, Deliveries, FromPeer, LogJob, Receipt, Request};
use super::observe::Observer;
use super::shutdown::ReplicaFailure;
use super::{Departure, ReplicaStatus, Send, clock};
use crate::supervision::Beat;
use crate::time_slice;

/// Time between updates of a leader's peers in the status.
const PEERS_INTERVAL: Duration = Duration::from_millis(100);

/// The core, for as long as its thread runs.
#[derive(Clone, Default)]
pub(super) struct SharedCore {
    running: Arc<Mutex<Option<RunningCore>>>,
    /// Whether writes waited for admission after the latest turn.
    pub(super) has_backlog: Arc<AtomicBool>,
}

struct RunningCore {
    turns: CoreTurns,
    meter: MutexMeter,
    has_backlog: Arc<AtomicBool>,
    /// What the core's thread waits for.
    awaited: Awaited,
    /// Makes the core's thread check again.
    wake: Sender<()>,
    /// Set by the last turn.
    end: Option<Result<(), ReplicaFailure>>,
}

#[derive(Clone, Copy)]
struct Awaited {
    deadline: Instant,
    /// Messages and requests lead to a turn, and not only completions.
    has_credit: bool,
}

impl RunningCore {
    fn turn(&mut self, offered: Offered) -> Awaited {
        if self.end.is_none() {
            let _held = self.meter.hold(());
            // A panic must end the replica on whichever thread it happens. No turn follows it.
            let turn = catch_unwind(AssertUnwindSafe(|| self.turns.turn(offered)));
            self.end = turn.unwrap_or(Some(Err(ReplicaFailure::Panicked("core"))));
            self.has_backlog.store(self.turns.dispatcher.queued_writes() > 0, Ordering::Relaxed);
        }
        let deadline = if self.end.is_some() { Instant(0) } else { self.turns.next_deadline() };
        Awaited { deadline, has_credit: self.turns.dispatcher.has_credit() }
    }
}

impl SharedCore {
    /// The core's thread. Runs until told to stop, or until the core halts. Then it drops the core, which closes its queues.
    pub(super) fn run(&self, turns: CoreTurns, beat: &Beat) -> Result<(), ReplicaFailure> {
        let CoreQueues { done, messages, requests, .. } = &turns.queues;
        let (done, messages, requests) = (done.clone(), messages.clone(), requests.clone());
        let (wake, woken) = (turns.deliveries.wake.clone(), turns.woken.clone());
        let awaited = Awaited { deadline: Instant(0), has_credit: true };
        let meter = turns.observer.meter("core");
        let has_backlog = Arc::clone(&self.has_backlog);
        *self.lock() = Some(RunningCore { turns, meter, has_backlog, awaited, wake, end: None });
        let mut has_short_slice = false;
        loop {
            // Waiting for the lock counts as work, so a turn that hangs on another thread shows here.
            beat.works(std::time::Instant::now());
            let mut slot = self.lock();
            let core = slot.as_mut().expect("only this thread removes it");
            let _ = woken.try_recv();
            core.awaited = core.turn(Offered::default());
            if let Some(end) = core.end.take() {
                *slot = None;
                return end;
            }
            let (awaited, is_late) = (core.awaited, core.turns.are_messages_slow());
            drop(slot);
            if std::mem::replace(&mut has_short_slice, is_late) != is_late {
                if is_late { time_slice::shorten() } else { time_slice::restore() }
            }
            beat.waits();
            let mut select = Select::new();
            select.recv(&woken);
            select.recv(&done);
            if awaited.has_credit {
                select.recv(&messages);
                select.recv(&requests);
            }
            // The next turn finds out whether something came or time is up.
            let _ = select.ready_timeout(awaited.deadline.since(clock::now()));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<RunningCore>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The way to the core that falls back on `queue`.
    pub(super) fn sender<T>(&self, queue: Sender<T>) -> CoreSender<T> {
        CoreSender { core: self.clone(), queue }
    }
}

/// What the core takes.
pub(super) trait CoreInput {
    /// Whether a turn takes it only with a credit for the log.
    const NEEDS_CREDIT: bool = true;

    fn offered(self) -> Offered;
}

impl CoreInput for Completion {
    const NEEDS_CREDIT: bool = false;

    fn offered(self) -> Offered {
        Offered { done: Some(self), ..Offered::default() }
    }
}

impl CoreInput for FromPeer {
    fn offered(self) -> Offered {
        Offered { message: Some(self), ..Offered::default() }
    }
}

impl CoreInput for Vec<FromPeer> {
    fn offered(self) -> Offered {
        Offered { frame: self, ..Offered::default() }
    }
}

impl CoreInput for Vec<Request<Callers>> {
    fn offered(self) -> Offered {
        Offered { requests: self, ..Offered::default() }
    }
}

/// Gives the core something: by a turn on the caller's thread, or through a queue. The caller must hold no lock that a
/// turn takes: that of the status, or of the transport's peers.
pub(super) struct CoreSender<T> {
    core: SharedCore,
    queue: Sender<T>,
}

impl<T> Clone for CoreSender<T> {
    fn clone(&self) -> Self {
        self.core.sender(self.queue.clone())
    }
}

impl<T: CoreInput> CoreSender<T> {
    /// Waits for room in the queue, if it needs that.
    pub(super) fn send(&self, input: T) -> Result<(), SendError<T>> {
        self.run_turn(input).or_else(|input| self.queue.send(input))
    }

    /// Never waits.
    pub(super) fn try_send(&self, input: T) -> Result<(), TrySendError<T>> {
        self.run_turn(input).or_else(|input| self.queue.try_send(input))
    }
}

impl<T> CoreSender<T> {
    /// For callers that may hold a lock.
    pub(super) fn queue(&self) -> &Sender<T> {
        &self.queue
    }

    /// Whether writes wait for admission.
    pub(super) fn has_backlog(&self) -> bool {
        self.core.has_backlog.load(Ordering::Relaxed)
    }

    /// Runs a turn with `input` if the core is idle, and otherwise gives it back.
    pub(super) fn run_turn<I: CoreInput>(&self, input: I) -> Result<(), I> {
        // It must not overtake what its sender has queued. What has left the queue is handled before the lock is free.
        if !self.queue.is_empty() {
            return Err(input);
        }
        let Ok(mut slot) = self.core.running.try_lock() else { return Err(input) };
        // Slow messages mean a busy machine. The system could suspend the caller in the middle of the turn, whereas the
        // core's thread has a short time slice then.
        let is_free = |core: &&mut RunningCore| core.end.is_none() && !core.turns.are_messages_slow();
        let Some(core) = slot
            .as_mut()
            .filter(is_free)
            .filter(|core| !I::NEEDS_CREDIT || core.turns.dispatcher.has_credit())
        else {
            return Err(input);
        };
        let next = core.turn(input.offered());
        if next.deadline < core.awaited.deadline || next.has_credit != core.awaited.has_credit {
            let _ = core.wake.try_send(());
        }
        Ok(())
    }
}

pub(super) struct ApplyWay {
    pub(super) queue: SyncSender<ApplyJob<Callers>>,
    /// It ends with its thread, and so closes the queue of the checkpoint.
    /// The standard library's mutex, whose poison keeps the core from applying to a state that a panic has left half changed.
    pub(super) applier: Weak<Mutex<Applier>>,
}

pub(super) struct CoreQueues {
    pub(super) done: Receiver<Completion>,
    pub(super) messages: Receiver<FromPeer>,
    pub(super) requests: Receiver<Request<Callers>>,
    pub(super) log: SyncSender<LogJob>,
    pub(super) apply: ApplyWay,
    pub(super) inputs: Arc<CoreInputs>,
    /// Wakes the supervisor.
    pub(super) attention: Arc<Notify>,
}

/// Takes what waits, in order of urgency, steps the core, and passes its output on.
pub(super) struct CoreTurns {
    dispatcher: Dispatcher<Callers>,
    queues: CoreQueues,
    deliveries: Arc<Deliveries>,
    woken: Receiver<()>,
    send: Send,
    drop_snapshot: Box<dyn Fn(StagedId) + std::marker::Send>,
    observer: Observer,
    status: Arc<RwLock<ReplicaStatus>>,
    /// When to show how far each peer is.
    peers_due: Instant,
    /// The election timeout as it is configured, and as it is in force.
    usual_timeout: Duration,
    election_timeout: Duration,
}

/// What the thread that runs a turn brings with it. It comes before what waits in the queues.
#[derive(Default)]
pub(super) struct Offered {
    done: Option<Completion>,
    message: Option<FromPeer>,
    frame: Vec<FromPeer>,
    requests: Vec<Request<Callers>>,
}

/// What the handle shows of the core.
pub(super) fn status(
    (cluster_id, node_id): (ClusterId, NodeId),
    applied_index: LogIndex,
    raft: kuberaft_raft::Status,
    peers: Arc<[PeerStatus]>,
    now: Instant,
) -> ReplicaStatus {
    ReplicaStatus {
        cluster_id,
        node_id,
        role: raft.role,
        term: raft.term,
        leader: raft.leader,
        commit_index: raft.commit_index,
        applied_index,
        last_log_index: raft.last_log_index,
        log_terms: raft.latest_terms,
        election_timeout: raft.election_timeout,
        leader_heard: raft.leader_contact_micros.map(|micros| Instant(now.0.saturating_sub(micros))),
        configuration: raft.configuration.unwrap_or_default(),
        configuration_index: raft.configuration_index,
        peers,
        has_quorum: raft.has_quorum,
        is_heard: raft.is_heard,
        is_space_low: raft.is_space_low,
    }
}

impl CoreTurns {
    pub(super) fn new(
        dispatcher: Dispatcher<Callers>,
        queues: CoreQueues,
        send: Send,
        drop_snapshot: Box<dyn Fn(StagedId) + std::marker::Send>,
        observer: Observer,
        status: Arc<RwLock<ReplicaStatus>>,
    ) -> Self {
        let usual_timeout = dispatcher.core().raft().status(clock::now()).election_timeout;
        let (wake, woken) = bounded(1);
        Self {
            deliveries: Arc::new(Deliveries { count: 0.into(), wake }),
            woken,
            usual_timeout,
            election_timeout: usual_timeout,
            dispatcher: dispatcher.with_observer(observer.of_writes()),
            queues,
            send,
            drop_snapshot,
            observer,
            status,
            peers_due: Instant::default(),
        }
    }

    /// Runs one turn. If it was the last one, returns how the core has ended.
    fn turn(&mut self, offered: Offered) -> Option<Result<(), ReplicaFailure>> {
        let CoreQueues { done, messages, requests, .. } = &self.queues;
        self.queues.inputs.deliver(&mut self.dispatcher);
        let (now, time) = clock::both();
        // Before each turn, because that clock can be set.
        self.dispatcher.inform(now, Input::WallClock(time));
        self.dispatcher.on_delivered(self.deliveries.count.swap(0, Ordering::Acquire));
        self.dispatcher.take(
            clock::now,
            offered.done.into_iter().chain(done.try_iter()),
            offered
                .message
                .into_iter()
                .chain(offered.frame)
                .chain(messages.try_iter())
                .map(|FromPeer(event, _room)| event),
            offered.requests.into_iter().chain(requests.try_iter()),
        );
        self.dispatcher.check_time(clock::now);
        while let Some(task) = self.dispatcher.next_task() {
            self.carry_out(task);
        }
        self.publish();
        Some(match self.dispatcher.end(clock::now)? {
            // The log's thread has told why.
            End::Stopped | End::Halted(HaltReason::DiskFailed) => Ok(()),
            End::Halted(HaltReason::DataLost) => Err(ReplicaFailure::DataLost),
            End::Halted(HaltReason::Diverged) => Err(ReplicaFailure::Diverged),
            // Nobody counts on this node any more; the other threads end as their queues do.
            End::Removed(index) => Err(ReplicaFailure::Removed { index }),
        })
    }

    /// When the next turn is due if nothing comes.
    fn next_deadline(&self) -> Instant {
        if self.dispatcher.is_due() { Instant(0) } else { self.dispatcher.next_deadline() }
    }

    /// Whether slow messages have made the election timeout longer than it is configured.
    fn are_messages_slow(&self) -> bool {
        self.election_timeout > self.usual_timeout
    }

    fn carry_out(&mut self, task: Task<Callers>) {
        // Queues have room for every job. Those who are answered may have gone, and threads may have ended.
        match task {
            Task::Log(inputs) => drop(self.queues.log.try_send(LogJob::Inputs(inputs))),
            Task::Look(read) => drop(self.queues.log.try_send(LogJob::Read(read))),
            Task::Send(to, message) => {
                let forwarded = message.forwarded();
                let departure =
                    if self.dispatcher.has_message_for(to) { Departure::WithNext } else { Departure::Now };
                if !(self.send)(to, message, departure) {
                    self.dispatcher.on_send_dropped(to, forwarded);
                }
            }
            Task::Apply(mut job) => {
                if let Some((_, last)) = job.writers.last_mut()
                    && self.dispatcher.hold_until_delivered()
                {
                    last.receipt = Some(Receipt(Arc::clone(&self.deliveries)));
                }
                self.apply(job);
            }
            Task::DropSnapshot(staged) => (self.drop_snapshot)(staged),
            Task::AnswerRead(reply, result) => drop(reply.send(result)),
            Task::RefuseWrite(reply, refusal) => {
                self.observer.count_failed_write(refusal);
                reply.respond(Err(refusal));
            }
        }
    }

    fn apply(&mut self, job: ApplyJob<Callers>) {
        // It must not overtake an earlier job. And on a machine so busy that messages are late, turns must stay as short as they can.
        if self.dispatcher.jobs().1 == 1
            && !self.are_messages_slow()
            && let Some(applier) = self.queues.apply.applier.upgrade()
            && let Ok(mut applier) = applier.try_lock()
            && applier.is_free_for(&job)
        {
            return self.dispatcher.take(clock::now, once(applier.do_light(job)), empty(), empty());
        }
        let _ = self.queues.apply.queue.try_send(job);
    }

    fn publish(&mut self) {
        let now = clock::now();
        let raft = self.dispatcher.core().raft().status(now);
        self.election_timeout = raft.election_timeout;
        let observations = self.dispatcher.take_observations();
        self.observer.observe(now, self.dispatcher.core(), &raft, observations);
        let CoreQueues { done, messages, requests, .. } = &self.queues;
        let (log, apply) = self.dispatcher.jobs();
        let admission = self.dispatcher.queued_writes();
        self.observer.queues([messages.len(), requests.len(), admission, log, apply, done.len()]);
        let peers = self.show_peers(now, &raft);
        let mut status = self.status.write();
        let peers = peers.unwrap_or_else(|| Arc::clone(&status.peers));
        let (ids, applied) = ((status.cluster_id, status.node_id), self.dispatcher.core().applied());
        let urgent = |status: &ReplicaStatus| {
            (status.term, status.leader, status.configuration_index, status.is_space_low)
        };
        let before = urgent(&status);
        *status = self::status(ids, applied, raft, peers, now);
        let has_changed = before != urgent(&status);
        drop(status);
        if has_changed {
            self.queues.attention.notify_one();
        }
        // Whoever is answered finds the outcome in the status.
        while let Some((reply, result)) = self.dispatcher.next_admin_answer() {
            let _ = reply.send(result);
        }
    }

    /// How far each peer is, when it is time to show it.
    fn show_peers(&mut self, now: Instant, raft: &kuberaft_raft::Status) -> Option<Arc<[PeerStatus]>> {
        if raft.role != RoleName::Leader {
            self.peers_due = now;
            return Some(Arc::default());
        }
        (now >= self.peers_due).then(|| {
            self.peers_due = now.after(PEERS_INTERVAL);
            self.dispatcher.core().raft().peers(now).into()
        })
    }
}
