//! One node: the machine, which outlives its processes, and the process, whose parts the simulator runs as the driver
//! does, each with a queue of its own.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::kv;
use kuberaft_core::kv::access::{Need, Principal, Right};
use kuberaft_core::kv::{
    Delivery, LeaseTimer, OpResult, RangeRequest, RevisionError, StateRecord, SubmitError, SubmitResult,
    TxnResult, WatchHub, WatcherId,
};
use kuberaft_core::supervisor::WitnessedTime;
use kuberaft_core::wall_time::WallTime;
use kuberaft_raft::{ApplyInput, Event, LogInput, Raft};
use kuberaft_replica::parts::recovery::RecoveredReplica;
use kuberaft_replica::parts::snapshot::{Cut, Shelf};
pub(super) use kuberaft_replica::parts::turn::Completion;
use kuberaft_replica::parts::turn::{ApplyJob, Dispatcher, LaneLimits, Request, Task, Waiters, WriteSource};
use kuberaft_replica::parts::{
    Apply, BatchChanges, BatchOutput, Checkpointer, DiskPolicy, LogOutput, ReplicaLog, ReplicaParts,
    RetentionSettings, SharedStore, StartSettings, StoreGuard, start_replica,
};
use kuberaft_replica::storage::{Checkpoint, StorageError};
use kuberaft_types::internal::Random;
use kuberaft_types::{Instant, LogIndex, NodeId, ProposalId, RequestId};
use parking_lot::Mutex;

use crate::clients::{Reply, Token};
use crate::clock::Clock;
use crate::files::SimFiles;
use crate::founding::{Founder, SimDirectory};
use crate::repair::NodeRepairs;
use crate::setup::Setup;
use crate::snapshots::{RESERVE_BYTES, Snapshots};
use crate::state::{SharedStateDisk, SimStaging, SimState};
use crate::supervision::Supervised;

/// What outlives a process.
pub(super) struct Machine {
    pub(super) id: NodeId,
    pub(super) files: SimFiles,
    pub(super) state: SharedStateDisk,
    pub(super) clock: Clock,
    /// What its wall clock showed when the simulation began, had it always been set as it is now.
    pub(super) wall_origin: WallTime,
    pub(super) random: Random,
    /// Whom it belongs to.
    pub(super) directory: SimDirectory,
    pub(super) process: Option<Box<Process>>,
    /// The process while it does not belong to a cluster.
    pub(super) founder: Option<Box<Founder>>,
    /// Counts processes: what an earlier one asked for is not for the next one.
    pub(super) incarnation: u64,
    /// Nothing of the process runs before this.
    pub(super) paused_until: Instant,
    /// The process is killed after this many effects.
    pub(super) fuse: Option<u32>,
    /// A stored bit was changed: damage may be found.
    pub(super) flipped: bool,
    /// The state in its process's memory was changed by hand.
    pub(super) spoiled: bool,
    /// Of its disk.
    pub(super) free_bytes: u64,
    /// Whether its process may be started.
    pub(super) standing: MachineState,
    /// Elections start only when asked for: for scripted runs.
    pub(super) holds_elections: bool,
}

/// Whether a machine's process may be started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MachineState {
    /// It may.
    Fit,
    /// Only when asked for by hand.
    KeptDown,
    /// Never: its disk was found damaged.
    Damaged,
    /// It belongs to no cluster.
    Unused,
    /// It was removed from its cluster, and its disk is set aside.
    Removed,
}

/// Clients wait by their tokens, the administrator by the number of its request.
pub(super) enum Tokens {}

/// So little that histories are compacted all the time. The quota is not the same for all processes, so that it changes with
/// the leader.
fn retention(setup: &Setup, first_id: u64) -> RetentionSettings {
    let quota_bytes = setup.quota_bytes.map(|bytes| bytes + first_id % 8);
    RetentionSettings { micros: 5_000_000, bytes: 1_000, quota_bytes, ..RetentionSettings::default() }
}

impl Waiters for Tokens {
    type Write = Token;
    type Read = Token;
    type Cut = Infallible;
    type Admin = RequestId;
    type Look = Infallible;

    /// Clients share sources, so that these have several writes in flight.
    fn source(token: &Token) -> WriteSource {
        WriteSource::Client(token.client as u64 % 3)
    }
}

/// Runs with a short queue of requests also have narrow lanes, so that writes wait for admission, overtake and expire there.
fn lane_limits(setup: &Setup) -> LaneLimits {
    let mut limits = LaneLimits::default();
    if setup.request_queue == 64 {
        (limits.small_bytes_max, limits.overhead_bytes) = (100, 10);
        (limits.allowance_bytes, limits.bulk_window_bytes_min) = (50, 200);
    }
    limits
}

/// What applying a job led to.
pub(super) struct AppliedJob {
    pub(super) written: Vec<(Token, Reply)>,
    /// Reads that may be served now.
    pub(super) ready: Vec<Token>,
    pub(super) changes: Vec<StateRecord>,
    pub(super) cuts: Vec<Cut>,
}

/// Why a job was not finished.
#[derive(Clone, Copy)]
pub(super) enum ApplyStop {
    /// It met a read that was made to fail.
    Unreadable,
    /// A peer may yet supply a value, or a snapshot take its place.
    Waits,
}

/// What is left of a job, and what it has led to so far.
pub(super) struct ApplyProgress {
    pub(super) began: Instant,
    inputs: Vec<ApplyInput>,
    places: BTreeMap<ProposalId, LogIndex>,
    out: BatchOutput,
}

impl ApplyProgress {
    fn new(began: Instant, inputs: Vec<ApplyInput>) -> Self {
        let entries = inputs.iter().filter_map(|input| match input {
            ApplyInput::Entries(entries) => Some(entries),
            _ => None,
        });
        let places =
            entries.flatten().filter_map(|entry| Some((entry.proposal?, entry.entry.index))).collect();
        Self { began, inputs, places, out: BatchOutput::default() }
    }
}

/// The log's part at work.
pub(super) struct LogJob {
    pub(super) jobs: usize,
    pub(super) out: LogOutput,
    pub(super) result: Result<(), StorageError>,
}

pub(super) struct Process {
    pub(super) dispatcher: Dispatcher<Tokens>,
    pub(super) log: ReplicaLog<SimFiles, SimState>,
    pub(super) apply: Apply,
    pub(super) store: SharedStore,
    pub(super) hub: WatchHub,
    pub(super) leases: LeaseTimer,
    pub(super) renewing: BTreeMap<Token, crate::leases::Renewing>,
    pub(super) witnessed: WitnessedTime,
    /// When the hub will be told of changes, if there are any.
    pub(super) publishes_at: Option<Instant>,
    pub(super) state: Arc<Mutex<SimState>>,
    pub(super) shelf: Shelf<SimStaging>,
    pub(super) snapshots: Snapshots,
    done: VecDeque<Completion>,
    pub(super) messages: VecDeque<Event>,
    pub(super) requests: VecDeque<Request<Tokens>>,
    pub(super) log_queue: VecDeque<Vec<LogInput>>,
    pub(super) log_job: Option<LogJob>,
    pub(super) apply_queue: VecDeque<ApplyJob<Tokens>>,
    pub(super) apply_job: Option<ApplyJob<Tokens>>,
    pub(super) changes: VecDeque<BatchChanges>,
    pub(super) checkpointer: Checkpointer,
    pub(super) disk_policy: DiskPolicy,
    pub(super) supervised: Option<Supervised>,
    pub(super) repairs: Option<NodeRepairs>,
    /// Apply waits for a value.
    pub(super) interrupted: Option<ApplyProgress>,
    /// Clients that it has not answered.
    pub(super) waiting: BTreeSet<Token>,
    /// Its recovery is done, and its core has not ended.
    pub(super) runs: bool,
    /// Its core has ended in order, and the other parts finish their work.
    pub(super) stops: bool,
    /// It led at the end of its last turn.
    pub(super) leads: bool,
    /// When the core's next turn is planned.
    pub(super) turn_at: Option<Instant>,
    /// When the core's timer is planned to fire.
    pub(super) timer_at: Option<Instant>,
    /// The core works until then.
    pub(super) busy_until: Instant,
}

impl Process {
    pub(super) fn new(
        mut recovered: RecoveredReplica<SimFiles, SimState>,
        first_id: u64,
        now: Instant,
        setup: &Setup,
    ) -> Self {
        recovered.apply.retain(retention(setup, first_id));
        let settings = StartSettings {
            first_id,
            credits: setup.credits,
            lanes: lane_limits(setup),
            checkpoint_interval: Duration::from_micros(setup.checkpoint_interval),
            disk_reserve_bytes: RESERVE_BYTES,
        };
        let ReplicaParts { dispatcher, log, apply, checkpointer, receiving, store, state, shelf } =
            start_replica(recovered, settings, now);
        let snapshots = Snapshots::new(receiving);
        let hub = WatchHub::new(&apply.store());
        let leases = LeaseTimer::new(dispatcher.core().renewals().clone());
        Self {
            dispatcher,
            log,
            apply,
            store,
            leases,
            renewing: BTreeMap::new(),
            witnessed: WitnessedTime::default(),
            hub,
            publishes_at: None,
            state,
            shelf,
            snapshots,
            done: VecDeque::new(),
            messages: VecDeque::new(),
            requests: VecDeque::new(),
            log_queue: VecDeque::new(),
            log_job: None,
            apply_queue: VecDeque::new(),
            apply_job: None,
            changes: VecDeque::new(),
            checkpointer,
            disk_policy: DiskPolicy::new(RESERVE_BYTES),
            supervised: None,
            repairs: None,
            interrupted: None,
            waiting: BTreeSet::new(),
            runs: false,
            stops: false,
            leads: false,
            turn_at: None,
            timer_at: None,
            busy_until: Instant(0),
        }
    }

    pub(super) fn store(&self) -> StoreGuard<'_> {
        self.apply.store()
    }

    /// Reads the state as it is now.
    pub(super) fn read(&self, who: &Principal, request: &RangeRequest) -> Reply {
        let store = self.store();
        if let Err(refusal) = store.authorize(who, Need::Keys(Right::Read, &request.keys)) {
            return Reply::to_call(
                self.applied(),
                Err(SubmitError::Denied { refusal, revision: store.revision() }),
            );
        }
        let result = |found| {
            let results = [OpResult::Range(found)].into_iter().collect();
            TxnResult { revision: store.revision(), unmet: None, results }
        };
        let answer = store.range(request).map(result).map_err(|error| SubmitError::Txn(error.into()));
        Reply::to_call(self.applied(), answer)
    }

    /// Offers new changes to the watchers. Returns those who have something to take.
    pub(super) fn publish(&mut self) -> Vec<WatcherId> {
        let unpublished = self.hub.unpublished(&self.store());
        let mut woken = Vec::new();
        self.hub.publish(unpublished, |id| woken.push(id));
        woken
    }

    /// What a watcher receives next.
    pub(super) fn take_changes(
        &mut self,
        id: WatcherId,
        bytes_max: usize,
    ) -> Result<Delivery, RevisionError> {
        self.hub.take(id, &self.apply.store(), bytes_max)
    }

    pub(super) fn raft(&self) -> &Raft {
        self.dispatcher.core().raft()
    }

    /// Whether the core has something to do before its next deadline.
    pub(super) fn has_work(&self) -> bool {
        let waits = !(self.messages.is_empty() && self.requests.is_empty());
        !self.done.is_empty() || self.dispatcher.is_due() || (waits && self.dispatcher.has_credit())
    }

    /// A turn of the core. Returns what it wants done, and for how many microseconds it works.
    pub(super) fn turn(&mut self, now: Instant, may_time_out: bool) -> (Vec<Task<Tokens>>, u64) {
        let before = self.waits_for_core();
        let clock = || now;
        let (done, messages) = (take_from(&mut self.done), take_from(&mut self.messages));
        self.dispatcher.take(clock, done, messages, take_from(&mut self.requests));
        if may_time_out {
            self.dispatcher.check_time(clock);
        }
        let mut tasks = Vec::new();
        while let Some(task) = self.dispatcher.next_task() {
            // There are no I/O threads here, so a response is picked up as soon as it is made.
            if matches!(task, Task::Apply(_)) && self.dispatcher.hold_until_delivered() {
                self.dispatcher.on_delivered(1);
            }
            tasks.push(task);
        }
        (tasks, 2 + (before - self.waits_for_core()) as u64)
    }

    /// Whether the log or apply has something to do.
    pub(super) fn is_working(&self) -> bool {
        let log_works = self.log_job.is_some() || !self.log_queue.is_empty();
        log_works || self.apply_job.is_some() || !self.apply_queue.is_empty()
    }

    fn waits_for_core(&self) -> usize {
        self.done.len() + self.messages.len() + self.requests.len()
    }

    /// The log's part takes everything that waits. False if nothing does or it is at work.
    pub(super) fn start_log_job(&mut self) -> bool {
        if self.log_job.is_some() || self.log_queue.is_empty() {
            return false;
        }
        let jobs = self.log_queue.len();
        let inputs = self.log_queue.drain(..).flatten().collect();
        let mut out = LogOutput::default();
        let result = self.log.handle(inputs, &mut out);
        self.log_job = Some(LogJob { jobs, out, result });
        true
    }

    /// Apply takes the next job.
    pub(super) fn start_apply_job(&mut self) -> bool {
        if self.apply_job.is_some() {
            return false;
        }
        self.apply_job = self.apply_queue.pop_front();
        self.apply_job.is_some()
    }

    /// Carries out the job that apply has taken, or what is left of it.
    pub(super) fn finish_apply_job(&mut self, now: Instant) -> Result<AppliedJob, ApplyStop> {
        let mut job = self.apply_job.take().expect("a job is under way");
        let ApplyProgress { began, inputs, places, mut out } = self
            .interrupted
            .take()
            .unwrap_or_else(|| ApplyProgress::new(now, std::mem::take(&mut job.inputs)));
        if let Err(failure) = self.apply.apply_batch(inputs, &mut out) {
            let why = failure.to_string();
            return Err(
                match self.apply.take_interrupted(now.since(began)).filter(|_| self.repairs.is_some()) {
                    Some(inputs) => {
                        self.interrupted = Some(ApplyProgress { began, inputs, places, out });
                        self.apply_job = Some(job);
                        ApplyStop::Waits
                    }
                    _ if why.contains(crate::files::UNREADABLE) => ApplyStop::Unreadable,
                    _ => panic!("{why}"),
                },
            );
        }

        let writers = job.writers.into_iter().map(|(id, token)| (id, (token, places.get(&id).copied())));
        let answers = out.answer(writers.collect());
        let told = |((token, place), answer): ((Token, Option<LogIndex>), SubmitResult)| {
            (token, Reply::to_call(place.unwrap_or_default(), answer))
        };
        let written = answers.map(told).collect();
        self.changes.push_back(self.apply.batch_changes(out.changes.clone(), out.installed));
        self.done.push_back(self.apply.report_batch(&mut out));
        Ok(AppliedJob { written, ready: job.readers, changes: out.changes, cuts: out.cuts })
    }

    /// Changes the state in memory as no entry did: it remembers a request that nobody made. What is written to disk
    /// stays as it is.
    pub(super) fn spoil_state(&mut self) {
        let Checkpoint { applied, time, revision, .. } = self.apply.checkpoint();
        let result = kv::TxnResult { revision, ..kv::TxnResult::default() };
        let key = Bytes::from_static(b"nobody");
        let outcome = kv::Remembered { index: applied.index, time, key, request_hash: 0, result };
        self.store.change(|store| store.load(StateRecord::Outcome(outcome.into())));
    }

    pub(super) fn done(&mut self, done: Completion) {
        self.done.push_back(done);
    }

    /// Whether the state has all entries that apply was given.
    pub(super) fn is_current(&self) -> bool {
        self.apply.is_current()
    }

    /// Last index applied to the state.
    pub(super) fn applied(&self) -> LogIndex {
        self.apply.applied()
    }
}

/// What waits in a queue, as it is taken.
fn take_from<T>(queue: &mut VecDeque<T>) -> impl Iterator<Item = T> {
    std::iter::from_fn(|| queue.pop_front())
}
