//! The state machine's part: applies, answers, replaces the state by a snapshot, cuts snapshots for others.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use super::Changes;
use super::retention::{Retention, RetentionSettings};
use super::snapshot::{Cut, StagedStores};
use super::turn::Completion;
use crate::kv::{self, Action, Command, CommandError, Record, TxnResult};
use crate::raft::{ApplyInput, Committed, Configuration, Event, Payload, Snapshot};
use crate::storage::Checkpoint;
use crate::types::{LogIndex, LogPosition, LogTime, NodeId, ProposalId, Session, StagedId, StateDigest};

/// Between two marks, by the log's clock.
const MARK_MICROS: u64 = 1_000_000;
/// How often an idle node frees memory under one lock: less than 200 µs of work.
const SWEEPS: usize = 8;
/// Each frees the memory of 32 changes. So twice as much is freed as a batch of any size takes.
const CHANGES_PER_SWEEP: usize = 16;

/// Frees memory of what was forgotten. False if there is no more to do.
fn sweep(store: &mut kv::Store, times: usize) -> bool {
    (0..times).all(|_| store.sweep())
}

/// The state machine's part. Readers share the store; apply takes its lock once a batch.
pub struct Apply {
    store: Arc<RwLock<kv::Store>>,
    /// Received snapshots.
    staged: StagedStores,
    applied: LogPosition,
    /// The log's clock at that entry.
    time: LogTime,
    configuration: (LogIndex, Arc<Configuration>),
    view_wanted: Arc<AtomicBool>,
    retention: Retention,
}

/// A committed entry that this program cannot apply. Without it, the state would differ from the other replicas'.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "entry {position} cannot be applied: {source}. Nothing was overwritten, and a restart meets it again. If a newer \
     version of this program wrote the entry, run that version. The last resort, on one stopped node, is `kuberaft \
     recover --data-dir DIR --skip {}`: it makes a new cluster of all other entries", position.index
)]
pub struct Unappliable {
    /// The entry.
    pub position: LogPosition,
    /// What is wrong with its command.
    pub source: CommandError,
}

/// What the apply part did.
#[derive(Debug, Default)]
pub struct ApplyOutput {
    /// What the transactions of this node's clients did, in the order of the entries.
    pub answers: Vec<(ProposalId, kv::Answer)>,
    /// All changes of the state, in the order of the entries. Those of a transaction are never split.
    pub changes: Vec<Record>,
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
}

impl ApplyOutput {
    /// Pairs those who wait for writes with their answers. Both are in the order of the entries. Nobody may wait for an
    /// answer any more, but whatever is waited for has one.
    pub fn answer<T>(
        &mut self,
        writers: Vec<(ProposalId, T)>,
    ) -> impl Iterator<Item = (T, kv::Answer)> + use<T> {
        let mut answers = std::mem::take(&mut self.answers).into_iter();
        writers.into_iter().filter_map(move |(id, writer)| {
            answers.find(|(answered, _)| *answered == id).map(|(_, answer)| (writer, answer))
        })
    }
}

impl Apply {
    /// A state machine whose `store` is the state of the checkpoint `covered`. What it is told to install is in
    /// `staged`.
    #[must_use]
    pub fn new(store: Arc<RwLock<kv::Store>>, staged: StagedStores, covered: &Checkpoint) -> Self {
        Self {
            store,
            staged,
            applied: covered.applied,
            time: covered.time,
            configuration: (covered.configuration_index, Arc::clone(&covered.configuration)),
            view_wanted: Arc::default(),
            retention: Retention::default(),
        }
    }

    /// Sets how much the state may hold while this node leads.
    pub fn retain(&mut self, settings: RetentionSettings) {
        self.retention.settings = settings;
    }

    /// Last applied index.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.applied.index
    }

    /// What the core is told of a batch.
    pub fn report(&self, out: &mut ApplyOutput) -> Completion {
        let marks = std::mem::take(&mut out.marks);
        let event = Event::Applied { index: self.applied(), digest: Some(out.digest), marks };
        Completion::Apply { event, upkeep: out.upkeep.take() }
    }

    /// Frees some memory of what a compaction made the store forget. False if there is no more to do.
    pub fn sweep(&mut self) -> bool {
        sweep(&mut self.store.write().unwrap_or_else(PoisonError::into_inner), SWEEPS)
    }

    /// The state, to look at for a moment: apply waits meanwhile.
    pub fn store(&self) -> RwLockReadGuard<'_, kv::Store> {
        self.store.read().unwrap_or_else(PoisonError::into_inner)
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

    /// Set by the checkpointer when it wants a view of the state with the next [`Changes`].
    #[must_use]
    pub fn view_wanted(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.view_wanted)
    }

    /// What [`Apply::handle`] just changed, for the checkpointer.
    #[must_use]
    pub fn changes(&self, records: Vec<Record>, installed: bool) -> Changes {
        let view = self.view_wanted.swap(false, Ordering::Relaxed).then(|| self.view());
        let live_bytes = self.store().size_bytes();
        Changes { records, checkpoint: self.checkpoint(), installed, live_bytes, view }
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

    /// Applies a batch.
    ///
    /// # Errors
    /// A committed command that does not parse. What came before it is applied, and in `out`. Replicas would diverge
    /// if this one continued, so the process must stop.
    ///
    /// # Panics
    /// A gap between entries.
    pub fn handle(&mut self, inputs: Vec<ApplyInput>, out: &mut ApplyOutput) -> Result<(), Unappliable> {
        let store = Arc::clone(&self.store);
        let mut replaced = Vec::new();
        let mut store = store.write().unwrap_or_else(PoisonError::into_inner);
        for input in inputs {
            match input {
                ApplyInput::Entries(entries) => {
                    for committed in entries {
                        self.apply(&mut store, committed, out)?;
                    }
                }
                // They are answered at the end of the batch.
                ApplyInput::Reads { .. } => {}
                ApplyInput::Install { snapshot, staged } => {
                    replaced.push(self.install(&mut store, snapshot, staged, out));
                }
                ApplyInput::SendSnapshot { to, session, term } => {
                    out.cuts.push(Cut { to, session, term, snapshot: self.snapshot(), view: store.view() });
                }
            }
        }
        out.digest = store.digest();
        out.upkeep = self.retention.due(self.applied.term, self.time, &store).map(Box::new);
        sweep(&mut store, 1 + out.changes.len() / CHANGES_PER_SWEEP);
        // Readers need not wait while a whole state is dropped.
        drop(store);
        Ok(())
    }

    /// Replaces the state, and returns the old one.
    fn install(
        &mut self,
        store: &mut kv::Store,
        snapshot: Snapshot,
        staged: StagedId,
        out: &mut ApplyOutput,
    ) -> kv::Store {
        let Snapshot { position, time, configuration, configuration_index } = snapshot;
        assert!(
            position.index > self.applied.index,
            "snapshot {position} is to replace the state of {}",
            self.applied
        );
        let new = self.staged.take(staged);
        let new = new.unwrap_or_else(|| panic!("snapshot {position} is to be installed, but is not staged"));
        (self.applied, self.time) = (position, time);
        self.configuration = (configuration_index, configuration);
        out.changes.clear();
        out.installed = true;
        store.replace(new)
    }

    /// The state's position in the log.
    fn snapshot(&self) -> Snapshot {
        let (configuration_index, configuration) = self.configuration.clone();
        Snapshot { position: self.applied, time: self.time, configuration, configuration_index }
    }

    fn apply(
        &mut self,
        store: &mut kv::Store,
        committed: Committed,
        out: &mut ApplyOutput,
    ) -> Result<(), Unappliable> {
        let Committed { entry, proposal } = committed;
        assert!(
            entry.index == self.applied.index.next(),
            "entry {} was handed out for apply after {}",
            entry.position(),
            self.applied
        );
        let position = entry.position();
        let command = match &entry.payload {
            Payload::Command(data) => {
                Some(Command::decode(data).map_err(|source| Unappliable { position, source })?)
            }
            Payload::Noop | Payload::Configuration(_) => None,
        };
        let sets_mark = entry.time.0 / MARK_MICROS != self.time.0 / MARK_MICROS;
        (self.applied, self.time) = (position, entry.time);
        match entry.payload {
            Payload::Noop | Payload::Command(_) => {}
            Payload::Configuration(configuration) => self.configuration = (entry.index, configuration),
        }
        if let Some(command) = command {
            let answer = if store.ignores(&command, entry.term) {
                Ok(TxnResult { revision: store.revision(), ..TxnResult::default() })
            } else {
                store.apply(entry.index, entry.time, command, &mut out.changes)
            };
            if let Some(id) = proposal {
                out.answers.push((id, answer));
            }
        }
        if sets_mark {
            out.marks.push((self.applied.index, store.digest()));
        }
        Ok(())
    }
}
