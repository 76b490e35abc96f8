//! That all nodes have one state: what applying the log led to.

use std::collections::BTreeMap;

use kuberaft_core::kv::{RowChange, StateRecord};
use kuberaft_types::LogIndex;

use super::{CheckResult, Invariants, broken};

/// What has been made of the log so far.
#[derive(Default)]
pub(super) struct States {
    outcomes: BTreeMap<(LogIndex, bool), StateRecord>,
    /// Digest of the whole state by the last entry applied.
    digests: BTreeMap<LogIndex, u64>,
}

impl Invariants {
    /// A node's state changed by these records, or a start found them.
    pub(crate) fn check_records(&mut self, node: usize, records: &[StateRecord]) -> CheckResult {
        for record in records {
            let row = match record {
                StateRecord::Row(row) => row,
                StateRecord::Compaction(_)
                | StateRecord::Quota(_)
                | StateRecord::Time(_)
                | StateRecord::Owner(_)
                | StateRecord::Eviction(_)
                | StateRecord::MemoryQuota(_)
                | StateRecord::Deletions(_)
                | StateRecord::Lease(_) => continue,
                StateRecord::Outcome(outcome) => {
                    self.remembered(node, outcome.index, record)?;
                    continue;
                }
                StateRecord::AccessDelta(delta) => {
                    self.remembered(node, delta.index, record)?;
                    continue;
                }
                StateRecord::Access(access) => {
                    self.remembered(node, access.index(), record)?;
                    continue;
                }
            };
            let made = self.replay.model.change_at(row.revision()).map(RowChange::row);
            if made != Some(row) {
                let (row, made) = (format!("{row:?}"), format!("{made:?}"));
                return broken("one state", format!("n{} made {row:.400}, not {made:.400}", node + 1));
            }
        }
        Ok(())
    }

    fn remembered(&mut self, node: usize, index: LogIndex, outcome: &StateRecord) -> CheckResult {
        // A snapshot has the whole state of access for an entry whose change a checkpoint has.
        let is_delta = matches!(outcome, StateRecord::AccessDelta(_));
        let known = self.states.outcomes.entry((index, is_delta)).or_insert_with(|| outcome.clone());
        if known == outcome {
            return Ok(());
        }
        let what = format!("n{} remembers another outcome of entry {index}", node + 1);
        broken("one state", what)
    }

    /// A node's state after it has applied everything up to `index`, however it came there.
    ///
    /// # Errors
    /// Another node's was another one.
    pub fn stands_at(&mut self, node: usize, index: LogIndex, digest: u64) -> CheckResult {
        if *self.states.digests.entry(index).or_insert(digest) == digest {
            return Ok(());
        }
        let what = format!("n{}'s state after entry {index} is not that of another node", node + 1);
        broken("one state", what)
    }
}
