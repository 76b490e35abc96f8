//! What apply and the checkpointer pass on.

use super::{StateStore, internal, released};
use crate::kv::internal::{StoredBytes, released_answer, released_changes};
use crate::kv::{self, Action, Record, View};
use crate::raft::ApplyInput;
use crate::replica::internal::{BatchApply, BatchChanges, BatchOutput, CheckpointWork};
use crate::replica::snapshot::Cut;
use crate::replica::turn::Completion;
use crate::replica::{Apply, ApplyError, Checkpointer};
use crate::storage::{Checkpoint, StorageError};
use crate::types::{Instant, LogIndex, LogPosition, ProposalId, StateDigest};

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

/// What one batch changed, and what a checkpoint after it covers.
pub struct Changes {
    /// In the order of the log.
    pub records: Vec<Record>,
    /// The state after the batch.
    pub checkpoint: Checkpoint,
    /// The state was replaced by a snapshot, which is stored already: what changed before is of no use.
    pub installed: bool,
    /// What the state's records take now, encoded.
    pub live_bytes: u64,
    /// The state after the batch, if the checkpointer wanted it.
    pub view: Option<View>,
}

impl Changes {
    /// Of keys, values and the like.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.records.iter().map(Record::size_bytes).sum()
    }
}

impl Apply {
    /// Applies a batch.
    ///
    /// # Errors
    /// A committed command does not parse, or an installed snapshot cannot be read. What came before it is applied, and in
    /// `out`. The process must stop.
    ///
    /// # Panics
    /// A gap between entries.
    pub fn handle(&mut self, inputs: Vec<ApplyInput>, out: &mut ApplyOutput) -> Result<(), ApplyError> {
        // `out` may hold an earlier batch: an install drops its changes, and an error leaves its digest and upkeep.
        let mut batch = BatchOutput {
            changes: internal(out.changes.drain(..)),
            digest: out.digest,
            upkeep: out.upkeep.take(),
            ..BatchOutput::default()
        };
        let result = self.apply_batch(inputs, &mut batch);
        out.answers.extend(batch.answers.into_iter().map(|(id, result)| (id, released_answer(result))));
        out.changes = match self.shared_store().read() {
            Some(store) => released_changes(&store, &batch.changes),
            None => released(batch.changes),
        };
        out.installed |= batch.installed;
        out.cuts.extend(batch.cuts);
        out.digest = batch.digest;
        out.marks.extend(batch.marks);
        out.upkeep = batch.upkeep;
        result
    }

    /// What the core is told of a batch.
    pub fn report(&self, out: &mut ApplyOutput) -> Completion {
        let marks = std::mem::take(&mut out.marks);
        self.report_batch(&mut BatchOutput {
            marks,
            digest: out.digest,
            upkeep: out.upkeep.take(),
            ..BatchOutput::default()
        })
    }

    /// What [`Apply::handle`] just changed, for the checkpointer.
    #[must_use]
    pub fn changes(&self, records: Vec<Record>, installed: bool) -> Changes {
        let BatchChanges { checkpoint, live_bytes, view, .. } = self.batch_changes(Vec::new(), installed);
        Changes { records, checkpoint, installed, live_bytes: live_bytes.0, view }
    }
}

impl Checkpointer {
    /// Takes `changes`, in the order of the log, as many as fit before the next checkpoint. Then does one thing, if there
    /// is one to do: writes a piece of a rewrite, or a checkpoint, whose position it returns.
    ///
    /// # Errors
    /// The state could not be written: the process must stop.
    pub fn work(
        &mut self,
        now: Instant,
        changes: impl Iterator<Item = Changes>,
        state: &mut impl StateStore,
    ) -> Result<Option<LogPosition>, StorageError> {
        let changes =
            changes.map(|Changes { records, checkpoint, installed, live_bytes, view }| BatchChanges {
                records: internal(records),
                checkpoint,
                installed,
                live_bytes: StoredBytes(live_bytes),
                view,
            });
        self.work_on(now, changes, state)
    }
}
