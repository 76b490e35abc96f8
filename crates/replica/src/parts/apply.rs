//! The state machine's part: applies, answers, replaces the state by a snapshot, cuts snapshots for others.

use std::iter::once;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kuberaft_core::health::RepairKind;
use kuberaft_core::kv;
use kuberaft_core::kv::access::{AccessChange, AccessError};
use kuberaft_core::kv::{
    Action, ApplyHold, BriefWork, Command, CommandError, EntryError, EntryFrames, GIVE_UP_DISK_AFTER,
    Relocation, StateRecord, Submission, SubmitError, SubmitResult, TxnResult, ValueCache, ValueError,
    ValueFault, Work, bound_of, decode_entry,
};
use kuberaft_core::wall_time::{ClockReading, time_of};
use kuberaft_raft::{ApplyInput, Committed, Configuration, Event, Payload, Snapshot};
use kuberaft_types::{LogIndex, LogPosition, LogTime, NodeId, ProposalId, Session, StagedId, StateDigest};

use super::light::light_batch_time;
use super::retention::{HistoryCut, Retention, RetentionSettings, TwoQuotas};
use super::shared_store::StoreWriter;
use super::snapshot::{Cut, PendingLoads};
use super::turn::Completion;
use super::{BatchChanges, SharedStore, StoreGuard};
use crate::storage::{Checkpoint, StorageError};

/// Between two marks, by the log's clock.
const MARK_MICROS: u64 = 1_000_000;
/// How often an idle node frees memory under one lock: less than 200 µs of work.
const SWEEPS: usize = 8;
/// Each frees 32 changes, of at least 64 bytes each. So twice as much is freed as a batch of any size takes.
const BYTES_PER_SWEEP: u64 = 1 << 10;
/// A batch pauses once its changes hold this much. The size of its entries does not bound that: a few bytes can delete a million keys,
/// or copy a large value.
const PAUSE_BYTES: usize = 16 << 20;

/// Frees memory of what was forgotten. False if there is no more to do.
fn sweep(store: &mut kv::Store, times: usize) -> bool {
    (0..times).all(|_| store.sweep())
}

/// What changes keep in memory until a checkpoint has written them.
fn held_bytes(changes: &[StateRecord]) -> usize {
    size_of_val(changes) + changes.iter().map(StateRecord::size_bytes).sum::<usize>()
}

/// The state machine's part. Readers share the store; apply takes its lock once a batch.
pub struct Apply {
    store: SharedStore,
    /// Received snapshots.
    loads: PendingLoads,
    applied: LogPosition,
    /// The log's clock at that entry.
    time: LogTime,
    configuration: (LogIndex, Arc<Configuration>),
    view_wanted: Arc<AtomicBool>,
    retention: Retention,
    /// Why the last batch has stopped, and what is left of it.
    interrupted: Option<(ValueError, Vec<ApplyInput>)>,
    /// Leads to the replica's repairs, if they are on.
    cache: Option<Arc<ValueCache>>,
    standing: ApplyStanding,
    /// What the replay has applied, and found no room for. The checkpointer begins with it.
    pub(super) unwritten: Option<Vec<StateRecord>>,
}

/// Whether the state follows the entries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ApplyStanding {
    Current,
    /// An entry waits for a value.
    Held,
    /// The state is of no use, and entries are passed over until a snapshot replaces it.
    Void,
}

/// A committed entry that this program cannot apply. Without it, the state would differ from the other replicas'.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "entry {position} cannot be applied: {source}. Nothing was overwritten, and a restart will fail on the \
     same entry. If a newer version of kuberaft wrote the entry, run that version. As a last resort, run \
     `kuberaft recover --data-dir DIR --skip {}` on one stopped node: it creates a new cluster from all \
     other entries", position.index
)]
pub struct Unappliable {
    /// The entry.
    pub position: LogPosition,
    /// What is wrong with its command.
    pub source: CommandError,
}

/// Why apply cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// Replicas would diverge if this one continued.
    #[error(transparent)]
    Unappliable(#[from] Unappliable),
    /// An installed snapshot, or a value that an entry needs, cannot be read from the disk.
    #[error(transparent)]
    Load(#[from] StorageError),
}

impl ApplyError {
    /// Converts it to an error type that has both causes.
    #[must_use]
    pub fn into_cause<E: From<Unappliable> + From<StorageError>>(self) -> E {
        match self {
            Self::Unappliable(error) => error.into(),
            Self::Load(error) => error.into(),
        }
    }
}

/// What the apply part did.
#[derive(Debug, Default)]
pub struct BatchOutput {
    /// What the transactions of this node's clients did, in the order of the entries.
    pub answers: Vec<(ProposalId, SubmitResult)>,
    /// All changes of the state, in the order of the entries. Those of a transaction are never split.
    pub changes: Vec<StateRecord>,
    /// The state was replaced: earlier changes than these are of no use to a checkpoint.
    pub installed: bool,
    /// Snapshots for peers.
    pub cuts: Vec<Cut>,
    /// Digest of the state after the last entry.
    pub digest: StateDigest,
    /// Digests after entries that set a mark: the first ones of each second of the log's clock. So all replicas have
    /// digests of the same states to compare, however they batch what they apply.
    pub marks: Vec<(LogIndex, StateDigest)>,
    /// What this node should propose if it leads: its quota, or a compaction because there is too much history.
    pub upkeep: Option<Box<Action>>,
    /// Reads the thread's CPU time, if `costs` are wanted.
    pub stopwatch: Option<fn() -> Duration>,
    /// What the costly ones among the answered entries took.
    pub costs: Vec<(ProposalId, Duration)>,
    /// Whether the batch may stop early, so that the caller can pass its changes on before they take too much memory.
    pub may_pause: bool,
    /// What is left of a batch that has paused. It is to be applied next, with the same output.
    pub rest: Vec<ApplyInput>,
}

impl BatchOutput {
    /// Pairs those who wait for writes with their answers. Both are in the order of the entries. Nobody may wait for an
    /// answer any more, but whatever is waited for has one.
    pub fn answer<T>(
        &mut self,
        writers: Vec<(ProposalId, T)>,
    ) -> impl Iterator<Item = (T, SubmitResult)> + use<T> {
        let mut answers = std::mem::take(&mut self.answers).into_iter();
        writers.into_iter().filter_map(move |(id, writer)| {
            answers.find(|(answered, _)| *answered == id).map(|(_, answer)| (writer, answer))
        })
    }
}

impl Apply {
    /// A state machine whose `store` is the state of the checkpoint `covered`. What it is told to install is in
    /// `loads`.
    #[must_use]
    pub fn new(store: SharedStore, loads: PendingLoads, covered: &Checkpoint) -> Self {
        store.change(|store| {
            store.set_level(covered.configuration.feature_level);
            store.release_previous(covered.configuration.feature_level);
        });
        Self {
            store,
            loads,
            applied: covered.applied,
            time: covered.time,
            configuration: (covered.configuration_index, Arc::clone(&covered.configuration)),
            view_wanted: Arc::default(),
            retention: Retention::default(),
            interrupted: None,
            cache: None,
            standing: ApplyStanding::Current,
            unwritten: None,
        }
    }

    /// Has apply wait for a value that it cannot read, or for a snapshot, instead of failing. Without `has_state`, it waits from now on.
    pub(super) fn repair_through(&mut self, cache: Arc<ValueCache>, has_state: bool) {
        self.cache = Some(cache);
        if !has_state {
            self.set_standing(ApplyStanding::Void, Some(ApplyHold::NoState));
        }
    }

    fn set_standing(&mut self, standing: ApplyStanding, hold: Option<ApplyHold>) {
        self.standing = standing;
        if let Some(cache) = &self.cache {
            cache.repairs.set_hold(hold);
        }
    }

    /// Sets how much the state may hold while this node leads.
    pub fn retain(&mut self, settings: RetentionSettings) {
        self.retention.settings = settings;
        self.retention.forget_marks();
    }

    /// Sets the quotas for a cluster whose feature level has two.
    pub fn set_two_quotas(&mut self, quotas: TwoQuotas) {
        self.retention.two_quotas = Some(quotas);
    }

    pub(super) fn memory_quota_bytes(&self) -> Option<u64> {
        self.retention.two_quotas.map(|quotas| quotas.memory_bytes)
    }

    /// Last applied index.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.applied.index
    }

    /// Frees some memory of what a compaction made the store forget. False if there is no more to do.
    pub fn sweep(&mut self) -> bool {
        self.store.change(|store| sweep(store, SWEEPS))
    }

    /// Takes a step of `pass`. Returns false after its last one.
    pub fn relocate(&mut self, pass: &mut Relocation) -> bool {
        let has_more = self.store.change(|store| pass.step(store));
        pass.free_vacated();
        has_more
    }

    /// The state, to look at for a moment: apply waits meanwhile.
    ///
    /// # Panics
    /// After [`ApplyError::Load`].
    #[must_use]
    pub fn store(&self) -> StoreGuard<'_> {
        self.store.read().expect("only apply unloads the state, and it stops if the load fails")
    }

    /// What a checkpoint of the state as it is now covers.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        let (configuration_index, configuration) = self.configuration.clone();
        let revision = self.store().revision();
        Checkpoint {
            applied: self.applied,
            time: self.time,
            revision,
            configuration,
            configuration_index,
            installed: false,
        }
    }

    /// Set by the checkpointer when it wants a view of the state with the next changes.
    #[must_use]
    pub fn view_wanted(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.view_wanted)
    }

    /// The state as of [`Apply::checkpoint`].
    #[must_use]
    pub fn view(&self) -> kv::View {
        self.store().view()
    }

    /// The state as it is now, for nobody in particular.
    #[must_use]
    pub fn cut(&self) -> Cut {
        let (to, session, term) = (NodeId(0), Session(0), self.applied.term);
        Cut { to, session, term, snapshot: self.snapshot(), view: self.view() }
    }

    /// Takes inputs up to the next snapshot, which it returns. An install must not hold the lock of the store.
    fn until_install(
        &mut self,
        store: &mut StoreWriter<'_>,
        mut inputs: impl Iterator<Item = ApplyInput>,
        out: &mut BatchOutput,
    ) -> Result<Option<(Snapshot, StagedId)>, ApplyError> {
        let (mut work, mut changed_bytes) = (BriefWork::default(), 0);
        'batch: while let Some(input) = inputs.next() {
            match input {
                ApplyInput::Entries(_) if self.standing == ApplyStanding::Void => {}
                ApplyInput::Entries(entries) => {
                    let mut entries = entries.into_iter();
                    while let Some(committed) = entries.next() {
                        if out.may_pause && changed_bytes >= PAUSE_BYTES {
                            let rest = ApplyInput::Entries(once(committed).chain(entries).collect());
                            out.rest = once(rest).chain(inputs).collect();
                            break 'batch;
                        }
                        let (before, earlier_changes) = ((self.applied, self.time), out.changes.len());
                        if let Some(error) = self.apply(store, &mut work, &committed, out)? {
                            // The entry has changed nothing but a mark of the time, which it may set again.
                            (self.applied, self.time) = before;
                            if self.cache.is_some() && self.loads.has_installed() {
                                // The snapshot's own input may wait behind more jobs than the queue has room for.
                                self.set_standing(ApplyStanding::Void, None);
                                break;
                            }
                            self.set_standing(ApplyStanding::Held, Some(ApplyHold::Value(error.clone())));
                            let rest = ApplyInput::Entries(once(committed).chain(entries).collect());
                            self.interrupted = Some((error.clone(), once(rest).chain(inputs).collect()));
                            return Err(StorageError::from(error).into());
                        }
                        changed_bytes += held_bytes(&out.changes[earlier_changes..]);
                    }
                }
                // They are answered at the end of the batch.
                ApplyInput::Reads { .. } => {}
                ApplyInput::Install { snapshot, staged } => return Ok(Some((snapshot, staged))),
                ApplyInput::SendSnapshot { to, session, term } => {
                    out.cuts.push(Cut { to, session, term, snapshot: self.snapshot(), view: store.view() });
                }
            }
        }
        out.digest = store.digest();
        match self.standing {
            ApplyStanding::Current => {}
            ApplyStanding::Held => self.set_standing(ApplyStanding::Current, None),
            ApplyStanding::Void => return Ok(None),
        }
        self.retention.set_level(self.configuration.1.feature_level);
        if out.rest.is_empty() {
            out.upkeep = self.retention.due(self.applied.term, self.time, store).map(Box::new);
        }
        let sweeps = out.changes.iter().map(StateRecord::footprint).sum::<u64>() / BYTES_PER_SWEEP;
        sweep(store, 1 + usize::try_from(sweeps).unwrap_or_default());
        Ok(None)
    }

    /// Replaces the state with a snapshot that the log's part has installed on the disk.
    fn install(
        &mut self,
        snapshot: Snapshot,
        staged: StagedId,
        out: &mut BatchOutput,
    ) -> Result<(), StorageError> {
        let Snapshot { position, time, configuration, configuration_index } = snapshot;
        assert!(
            position.index > self.applied.index,
            "snapshot {position} is to replace the state of {}",
            self.applied
        );
        out.changes.clear();
        if let Some(cache) = self.cache.as_ref().filter(|_| self.standing == ApplyStanding::Void) {
            cache.repairs.count(RepairKind::Snapshot, 1);
        }
        self.set_standing(ApplyStanding::Current, None);
        self.store.reload(|| self.loads.load(staged))?;
        self.store.change(|store| store.set_level(configuration.feature_level));
        (self.applied, self.time) = (position, time);
        self.configuration = (configuration_index, configuration);
        self.retention.forget_marks();
        out.installed = true;
        Ok(())
    }

    fn release_previous(&self, store: &mut StoreWriter<'_>) {
        let level = self.configuration.1.feature_level;
        if store.holds_previous(level) {
            // One revision may have changed millions of keys.
            store.release_readers();
        }
        store.release_previous(level);
    }

    /// The state's position in the log.
    fn snapshot(&self) -> Snapshot {
        let (configuration_index, configuration) = self.configuration.clone();
        Snapshot { position: self.applied, time: self.time, configuration, configuration_index }
    }

    fn execute(
        &mut self,
        store: &mut StoreWriter<'_>,
        work: &mut BriefWork,
        (submission, frames): (Submission, EntryFrames),
        bound: Option<LogIndex>,
        changes: &mut Vec<StateRecord>,
    ) -> Result<SubmitResult, ValueError> {
        let loads = match &submission.work {
            Work::Command(Command {
                action: Action::Txn(txn) | Action::TxnWithLease { txn, .. }, ..
            }) => store.reads_stubs(txn),
            Work::Access(AccessChange::FollowAbridged(_)) => true,
            _ => false,
        };

        if loads || !work.add_work(store, &submission.work) {
            store.release_readers();
        }
        let level = self.configuration.1.feature_level;
        let compacts = matches!(&submission.work, Work::Command(Command { action: Action::Compact(_), .. }));
        let observed =
            self.store.compaction_observer().filter(|_| compacts).map(|observe| (observe, store.view()));
        let compacted = store.compact_revision();
        // A follower compacts only because its source has.
        let was_asked = compacts || store.access().follow().is_passive();
        let (index, time, before) = (self.applied.index, self.time, changes.len());
        let execute = |store: &mut kv::Store| {
            frames.lend(store, |store| store.execute_bounded(level, index, time, submission, bound, changes))
        };
        let answer = if loads { store.loading(execute) } else { Ok(execute(store)) };
        let answer = answer.inspect_err(|_| changes.truncate(before))?;
        if store.compact_revision() > compacted {
            self.retention.note_compaction(store.compact_revision(), was_asked);
            self.store.offer_history(store, compacted);
        }
        if let Some((observe, before)) = observed
            && before.compact_revision() < store.compact_revision()
        {
            observe(before, store.compact_revision());
        }
        Ok(answer)
    }

    /// Applies one entry, or returns why a value that it needs cannot be loaded.
    fn apply(
        &mut self,
        store: &mut StoreWriter<'_>,
        work: &mut BriefWork,
        committed: &Committed,
        out: &mut BatchOutput,
    ) -> Result<Option<ValueError>, Unappliable> {
        let Committed { entry, proposal } = committed;
        assert!(
            entry.index == self.applied.index.next(),
            "entry {} was handed out for apply after {}",
            entry.position(),
            self.applied
        );
        let position = entry.position();
        let submission = match &entry.payload {
            Payload::Command(data) => match decode_entry(data) {
                Ok(decoded) => Some(decoded),
                Err(EntryError::Undecodable(source)) => return Err(Unappliable { position, source }),
                Err(EntryError::Garbled) => {
                    tracing::error!(%position, "refused a write whose compressed value is damaged");
                    let refusal =
                        SubmitError::Denied { refusal: AccessError::Garbled, revision: store.revision() };
                    out.answers.extend(proposal.map(|id| (id, Err(refusal))));
                    None
                }
            },
            Payload::Noop | Payload::Configuration(_) => None,
        };
        let is_migrated = matches!(&entry.payload, Payload::Command(data) if Command::is_migrated(data));
        let bound = if let Payload::Command(data) = &entry.payload { bound_of(data) } else { None };
        let sets_mark = entry.time.0 / MARK_MICROS != self.time.0 / MARK_MICROS;
        (self.applied, self.time) = (position, entry.time);
        match &entry.payload {
            Payload::Noop => {}
            Payload::Command(data) => {
                if let Some(wall) = time_of(data) {
                    store.mark_time(ClockReading { wall, log: entry.time }, &mut out.changes);
                }
            }
            Payload::Configuration(configuration) => {
                self.configuration = (entry.index, Arc::clone(configuration));
                store.set_level(configuration.feature_level);
            }
        }
        if let Some((submission, frames)) = submission {
            // The clock is a system call, which would cost more than a brief entry does.
            let is_costly =
                |_: &_| proposal.is_some() && !BriefWork::default().add_work(store, &submission.work);
            let timed = out.stopwatch.filter(is_costly).map(|read| (read, read()));
            let answer = match submission.work {
                Work::Command(command) if store.ignores(&command, entry.term) => {
                    Ok(TxnResult { revision: store.revision(), ..TxnResult::default() })
                }
                Work::Command(command) if is_migrated => store
                    .execute_migrated(entry.index, entry.time, command, &mut out.changes)
                    .map_err(Into::into),
                _ => match self.execute(store, work, (submission, frames), bound, &mut out.changes) {
                    Ok(answer) => answer,
                    Err(error) => return Ok(Some(error)),
                },
            };
            if let Some(id) = proposal {
                out.answers.push((*id, answer));
                out.costs.extend(timed.map(|(read, before)| (*id, read().saturating_sub(before))));
            }
        }
        self.release_previous(store);
        if sets_mark {
            out.marks.push((self.applied.index, store.digest()));
        }
        Ok(None)
    }
}

impl Apply {
    /// Tells the next batch how long ago the last entry was applied, and whether writes are rejected for lack of disk space.
    pub fn observe(&mut self, idle: Duration, is_disk_low: bool) {
        self.retention.observe(idle, is_disk_low);
    }

    /// Applies a batch.
    ///
    /// # Errors
    /// A committed command does not parse, or an installed snapshot cannot be read. What came before it is applied, and in
    /// `out`. The process must stop.
    ///
    /// # Panics
    /// A gap between entries.
    pub fn apply_batch(&mut self, inputs: Vec<ApplyInput>, out: &mut BatchOutput) -> Result<(), ApplyError> {
        let (shared, mut inputs) = (self.store.clone(), inputs.into_iter());
        while let Some((snapshot, staged)) =
            shared.change(|store| self.until_install(store, &mut inputs, out))?
        {
            self.install(snapshot, staged, out)?;
        }
        Ok(())
    }

    /// If the last batch has failed for lack of a value, first `failing_for` ago, and is worth another attempt, returns the rest of it.
    /// That may be applied with the same output.
    pub fn take_interrupted(&mut self, failing_for: Duration) -> Option<Vec<ApplyInput>> {
        let (error, rest) = self.interrupted.take()?;
        // With repairs, only the supervisor knows whether the cluster can spare this member.
        let may_pass =
            self.cache.is_some() || (error.fault == ValueFault::Disk && failing_for < GIVE_UP_DISK_AFTER);
        may_pass.then_some(rest)
    }

    /// Returns whether the state has all entries that apply was given. If not, no read may be served from it.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.standing == ApplyStanding::Current
    }

    /// Returns whether a batch takes only microseconds: it is small, and would find nothing to wait for, and no deferred work.
    #[must_use]
    pub fn is_light(&self, inputs: &[ApplyInput]) -> bool {
        self.is_current() && self.store.is_at_rest(|state| light_batch_time(inputs, state))
    }

    /// Returns what has cut history short since the last call.
    pub fn take_history_cuts(&mut self) -> Vec<HistoryCut> {
        self.retention.take_cuts()
    }

    /// What the core is told of a batch.
    pub fn report_batch(&self, out: &mut BatchOutput) -> Completion {
        let marks = std::mem::take(&mut out.marks);
        let event = Event::Applied { index: self.applied(), digest: Some(out.digest), marks };
        Completion::Apply { event, upkeep: out.upkeep.take() }
    }

    /// What [`Self::apply_batch`] just changed, for the checkpointer.
    #[must_use]
    pub fn batch_changes(&self, records: Vec<StateRecord>, installed: bool) -> BatchChanges {
        let view = self.view_wanted.swap(false, Ordering::Relaxed).then(|| self.view());
        let live_bytes = self.store().stored_bytes();
        BatchChanges { records, checkpoint: self.checkpoint(), installed, live_bytes, view }
    }
}
