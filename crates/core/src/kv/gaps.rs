//! Revisions that a restore skipped.
//!
//! Every revision that a store issues has at least one change. A restored store keeps its history and continues far above
//! it, so the revisions in between have none:
//!
//! ```text
//!  2   3   4   5 · · · · · · · · · · base   base+1
//!  └ history ┘ └─ lost or never used ─┘ ↑     └ the first write after the restore
//!                                the restored state
//! ```
//!
//! The old cluster may have issued them for writes that are lost. A client that presents one holds a state that this store
//! never had, and must list again, as after a compaction.

use kuberaft_types::Revision;

use super::{Op, RevisionError, Txn, View};

impl View {
    /// Returns the lowest revision from `revision` on that was neither compacted nor skipped by a restore.
    ///
    /// If that is above `revision`, a watch or a read there must fail as compacted, and this is the compact revision to
    /// report. A future revision is returned as it is.
    #[must_use]
    pub fn first_available(&self, revision: Revision) -> Revision {
        let revision = revision.max(self.compact_revision());
        if revision >= self.revision() {
            return revision;
        }
        // The state just before the next change is always one that this store had.
        let next = self.changes_since(revision).next();
        let before_next = next.map_or(self.revision(), |change| change.row().mod_revision().prev());
        if before_next <= revision {
            return revision;
        }
        // So is the state just before a mark. That is all that shows a base which was restored again before its first write.
        let mut marked = self.times.since(revision).map(|mark| mark.revision.prev());
        marked.find(|marked| *marked >= revision).map_or(before_next, |marked| marked.min(before_next))
    }

    /// Refuses a read at a revision that is not available; 0 stands for the present one.
    ///
    /// Not for apply: members of every version must apply an entry alike.
    ///
    /// # Errors
    /// [`RevisionError::Compacted`]
    pub fn check_available(&self, at: Revision) -> Result<(), RevisionError> {
        if at != Revision(0) && self.first_available(at) > at {
            Err(RevisionError::Compacted)
        } else {
            Ok(())
        }
    }

    /// Refuses a transaction with a range, in any branch, at a revision that a restore skipped.
    ///
    /// # Errors
    /// [`RevisionError::Compacted`]
    pub fn check_not_skipped(&self, txn: &Txn) -> Result<(), RevisionError> {
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            // A compacted revision is an error only in the branch that is taken, as in etcd.
            Op::Range(request) if request.at >= self.compact_revision() => self.check_available(request.at),
            Op::Txn(txn) => self.check_not_skipped(txn),
            Op::Range(_) | Op::Put { .. } | Op::Delete(_) => Ok(()),
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kuberaft_types::{LogIndex, LogTime};

    use super::*;
    use crate::kv::{Action, Condition, Store, Txn};

    fn apply(store: &mut Store, action: impl Into<Action>) {
        store.execute_command(LogIndex(1), LogTime(1), action.into().into(), &mut Vec::new()).unwrap();
    }

    fn put(store: &mut Store) {
        apply(store, Txn::put(Bytes::from_static(b"key"), Bytes::new(), Condition::Always));
    }

    fn restored(old: &Store, base: u64) -> Store {
        let mut store = Store::at(Revision(base));
        old.state_records().for_each(|record| store.load(record));
        store
    }

    fn available<const N: usize>(store: &Store, revisions: [u64; N]) -> [u64; N] {
        revisions.map(|revision| store.first_available(Revision(revision)).0)
    }

    #[test]
    fn only_skipped_and_compacted_revisions_are_unavailable() {
        let mut store = Store::default();
        put(&mut store);
        put(&mut store);
        assert_eq!(available(&store, [1, 2, 3, 4, 9]), [1, 2, 3, 4, 9]);

        let mut store = restored(&store, 100);
        assert_eq!(available(&store, [1, 3, 4, 99, 100, 101]), [1, 3, 100, 100, 100, 101]);
        put(&mut store);
        let mut store = restored(&store, 200);
        put(&mut store);
        assert_eq!(available(&store, [3, 4, 100, 101, 102, 200, 201]), [3, 100, 100, 101, 200, 200, 201]);

        apply(&mut store, Action::Compact(Revision(50)));
        assert_eq!(available(&store, [3, 50, 101]), [100, 100, 101]);
    }
}
