//! Gives a retried transaction the reads of its first attempt.
//!
//! An outcome stores no rows, so they come from the history. That changes only the response, and never the state.

use kuberaft_types::{Revision, RowRevision};

use super::submission::{SubmitError, SubmitResult};
use super::txn::SCANNED_MAX;
use super::{Keys, Op, OpResult, Txn, TxnResult, View};

impl View {
    /// Completes `remembered`, which is the outcome of `txn`.
    pub(super) fn with_original_reads(&self, txn: &Txn, mut remembered: TxnResult) -> SubmitResult {
        let TxnResult { revision, unmet, .. } = remembered;
        // A transaction that changed nothing took no revision.
        let main = if has_changes(&remembered) { revision } else { revision.next() };
        let mut reader = PastReader { view: self, next: RowRevision { main, sub: 0 }, scanned: 0 };
        match reader.fill(txn, &mut remembered) {
            Some(()) => Ok(remembered),
            None => Err(SubmitError::ReadsGone { revision, succeeded: unmet.is_none() }),
        }
    }
}

fn has_changes(result: &TxnResult) -> bool {
    result.results.iter().any(|result| match result {
        OpResult::Put { .. } => true,
        OpResult::Delete { deleted, .. } => *deleted > 0,
        OpResult::Range(_) => false,
        OpResult::Txn(result) => has_changes(result),
    })
}

/// Walks through a transaction's operations, because a range has seen the changes before it and none after it.
struct PastReader<'a> {
    view: &'a View,
    /// The first change that the next operation did not see.
    next: RowRevision,
    scanned: u64,
}

impl PastReader<'_> {
    fn fill(&mut self, txn: &Txn, result: &mut TxnResult) -> Option<()> {
        for (op, result) in txn.branch(result.unmet).iter().zip(&mut result.results) {
            match (op, result) {
                (Op::Range(request), OpResult::Range(found)) => {
                    self.charge(&request.keys)?;
                    *found = if request.at == Revision(0) {
                        self.view.check_revision(self.next.main.prev()).ok()?;
                        self.view.range_before(request, self.next)
                    } else {
                        self.view.range(request).ok()?
                    };
                }
                (Op::Txn(txn), OpResult::Txn(result)) => self.fill(txn, result)?,
                (_, OpResult::Put { .. }) => self.next = self.next.next(),
                (_, OpResult::Delete { deleted, .. }) => {
                    self.next = (0..*deleted).fold(self.next, |next, _| next.next());
                }
                _ => {}
            }
        }
        Some(())
    }

    /// Keeps a retry from holding up apply for much longer than any other entry may. The first range is always read.
    fn charge(&mut self, keys: &Keys) -> Option<()> {
        if matches!(keys, Keys::One(_)) {
            return Some(());
        }
        // A past range passes over the changes since then, and over tombstones.
        let (since, remembered) = self.view.history_counts(self.next.main.prev());
        let is_allowed = self.scanned <= SCANNED_MAX;
        self.scanned += since.changes.min(self.view.count(keys)) + remembered.deletions;
        is_allowed.then_some(())
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_types::{FeatureLevel, LeaseId, LogIndex, LogTime};

    use super::*;
    use crate::kv::{Action, Command, IdempotencyKey, RangeRequest, RangeResult, Store};

    fn put(key: &'static str, value: &'static str) -> Op {
        Op::Put { key: key.into(), value: Some(value.into()), lease: Some(LeaseId::NONE) }
    }

    fn get(keys: Keys) -> Op {
        Op::Range(Box::new(RangeRequest::new(keys)))
    }

    fn txn(ops: impl IntoIterator<Item = Op>) -> Txn {
        Txn { success: ops.into_iter().collect(), ..Txn::default() }
    }

    fn reads(result: TxnResult) -> Vec<RangeResult> {
        let of = |result| match result {
            OpResult::Range(found) => vec![found],
            OpResult::Txn(result) => reads(*result),
            _ => Vec::new(),
        };
        result.results.into_iter().flat_map(of).collect()
    }

    #[test]
    fn a_retry_reads_what_the_first_attempt_read_until_that_is_compacted() {
        let (all, one) = (|| get(Keys::prefix(b"")), || get(Keys::One("a".into())));
        let delete = |key: &'static str| Op::Delete(Keys::One(key.into()));
        let nested = Op::Txn(txn([put("c", "1"), all()]).into());
        for ops in [
            vec![one(), delete("a")],
            vec![one(), put("a", "1"), one()],
            vec![delete("missing"), all()],
            vec![all(), delete("b"), all(), one(), nested, put("a", "1"), all()],
        ] {
            let (mut store, mut at) = (Store::default(), LogIndex(0));
            let mut apply = |command: Command| {
                at = at.next();
                store.execute(FeatureLevel(9), at, LogTime(0), command.into(), &mut Vec::new())
            };
            apply(txn([put("a", "0"), put("b", "0")]).into()).unwrap();
            let named = Command { action: txn(ops).into(), idempotency_key: IdempotencyKey::new("k").ok() };
            let first = apply(named.clone()).unwrap();
            let mut latest = first.revision;
            for _ in 0..8 {
                assert_eq!(reads(apply(named.clone()).unwrap()), reads(first.clone()));
                latest = apply(txn([put("a", "2"), delete("c"), put("d", "2")]).into()).unwrap().revision;
            }
            apply(Action::Compact(latest).into()).unwrap();
            assert_eq!(
                apply(named),
                Err(SubmitError::ReadsGone { revision: first.revision, succeeded: true })
            );
        }
    }
}
