//! How far a node may get ahead of its own disk. It may apply a committed entry before it has flushed it, but nothing that
//! outlives its process may depend on such an entry.

use kuberaft_core::kv::access::AccessChange;
use kuberaft_core::kv::{Submission, Work};
use kuberaft_raft::{Entry, Payload};
use kuberaft_types::LogIndex;

use super::{CheckResult, Invariants, broken};
use crate::marks::{Mark, place};

impl Invariants {
    /// Checks that a committed entry which a node applies is durable there, or need not be.
    pub(crate) fn may_run_ahead(&self, node: usize, entry: &Entry, bytes_max: usize) -> CheckResult {
        let durable = &self.nodes[node].durable;
        if durable.has(entry.index, Mark::of(entry)) {
            return Ok(());
        }
        let last = durable.last();
        let unflushed = self.agreed.iter().take(place(entry.index.next())).skip(durable.marks.len());
        let why = if last.term != entry.term {
            "that is another term"
        } else if unflushed.map(|agreed| agreed.mark.bytes).sum::<usize>() >= bytes_max {
            "too many bytes lie in between"
        } else if changes_members_or_access(entry) {
            "the entry changes members or access"
        } else {
            return Ok(());
        };
        let what = format!("n{} applies {} while its disk ends at {last}: {why}", node + 1, entry.position());
        broken("apply ahead of the flush", what)
    }

    /// Checks that a node's disk holds the committed entries that a checkpoint or a compaction covers.
    pub(crate) fn stays_behind_log(&self, node: usize, work: &str, through: LogIndex) -> CheckResult {
        let durable = &self.nodes[node].durable;
        if self.agreed.get(place(through)).is_some_and(|agreed| durable.has(through, agreed.mark)) {
            return Ok(());
        }
        let what =
            format!("n{}'s {work} covers entry {through}; its disk ends at {}", node + 1, durable.last());
        broken("the state stays behind the log", what)
    }
}

fn changes_members_or_access(entry: &Entry) -> bool {
    match &entry.payload {
        Payload::Noop => false,
        Payload::Configuration(_) => true,
        Payload::Command(data) => {
            Submission::decode(data).is_ok_and(|submission| match submission.work {
                // The quota only shares the encoding, and changes no permission.
                Work::Command(_) | Work::Access(AccessChange::SetMemoryQuota(_)) => false,
                Work::Access(_) => true,
            })
        }
    }
}
