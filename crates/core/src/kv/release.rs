//! Frees the previous values of the compact revision.

use kuberaft_types::{FeatureLevel, Revision};

use super::{Model, Store, View};

/// From this level on, a compaction releases previous values: see [`Store::release_previous`].
pub const RELEASE_LEVEL: FeatureLevel = FeatureLevel(4);

impl View {
    /// Returns how many changes the history has after `revision`.
    #[must_use]
    pub fn changes_after(&self, revision: Revision) -> u64 {
        self.history_counts(revision).0.changes
    }

    /// Returns whether [`Store::release_previous`] has work to do, which takes time in proportion to the changes of one revision.
    #[must_use]
    pub fn holds_previous(&self, level: FeatureLevel) -> bool {
        level >= RELEASE_LEVEL && self.holds_previous_values()
    }
}

impl Store {
    /// Forgets what the keys held before the compact revision changed them, if it changed more than one.
    ///
    /// The changes of the compact revision stay, because a watch may start there. Their previous values belong to a compacted
    /// revision, and after a range delete they are most of the state. A single change keeps its previous value: that is cheap, and
    /// Kubernetes lists everything again if it is missing.
    ///
    /// No record says that this has happened. It follows from the compact revision and the level, so call it after each entry, and
    /// after restoring a checkpoint. The decision ignores sizes, because a restored store may lack the released rows.
    pub fn release_previous(&mut self, level: FeatureLevel) {
        if level >= RELEASE_LEVEL {
            self.now.release_previous_values();
        }
    }
}

impl Model {
    /// Does the same to a model, whose quota would otherwise compact at other entries than a store's.
    pub fn release_previous(&mut self, level: FeatureLevel) {
        if level >= RELEASE_LEVEL {
            self.release_previous_values();
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kuberaft_types::{LogIndex, LogTime, Revision};

    use super::*;
    use crate::kv::{Action, Condition, Keys, Op, StateRecord, Txn};

    /// A store whose `keys` keys of 1,000 bytes were deleted at once, and which was then compacted at that revision.
    fn deleted_and_compacted(keys: u8) -> (Store, Vec<StateRecord>) {
        let (mut store, mut records) = (Store::default(), Vec::new());
        let mut apply = |store: &mut Store, action: Action| {
            store.execute_command(LogIndex(1), LogTime(0), action.into(), &mut records).unwrap();
        };
        for key in 0..keys {
            let put = Txn::put(vec![b'k', key].into(), vec![7; 1000].into(), Condition::Always);
            apply(&mut store, put.into());
        }
        let success = [Op::Delete(Keys::From(Bytes::from_static(b"k")))].into_iter().collect();
        apply(
            &mut store,
            Txn { success, compares: [].into_iter().collect(), failure: [].into_iter().collect() }.into(),
        );
        let revision = store.revision();
        apply(&mut store, Action::Compact(revision));
        (store, records)
    }

    fn restored(revision: Revision, records: impl Iterator<Item = StateRecord>) -> Store {
        let mut store = Store::at(revision);
        records.for_each(|record| store.load(record));
        store.release_previous(RELEASE_LEVEL);
        store
    }

    #[test]
    fn a_compaction_at_a_range_delete_frees_the_deleted_values() {
        for keys in [2, 20, 40, 200] {
            let (mut store, records) = deleted_and_compacted(keys);
            store.release_previous(FeatureLevel(3));
            assert!(store.size_bytes() > u64::from(keys) * 1000, "older members keep them, too");
            assert!(store.holds_previous(RELEASE_LEVEL));
            store.release_previous(RELEASE_LEVEL);
            while store.sweep() {}
            assert!(store.size_bytes() < u64::from(keys) * 100);
            assert_eq!(store.kept(), (keys.into(), keys.into()), "only the tombstones take memory");
            let changes: Vec<_> = store.changes(store.revision()).unwrap().collect();
            assert_eq!(changes.len(), usize::from(keys));
            assert!(changes.iter().all(|change| change.previous().is_none()));

            let is_needed =
                |record: &StateRecord| !matches!(record, StateRecord::Row(row) if !row.is_deletion());
            let from_snapshot = restored(store.revision(), store.state_records());
            let from_checkpoints = restored(store.revision(), records.iter().cloned());
            let after_collection = restored(store.revision(), records.into_iter().filter(is_needed));
            for other in [from_snapshot, from_checkpoints, after_collection] {
                assert_eq!((other.hash(), other.size_bytes()), (store.hash(), store.size_bytes()));
            }
        }
    }

    #[test]
    fn a_single_change_keeps_its_previous_value() {
        let (mut store, _) = deleted_and_compacted(1);
        store.release_previous(RELEASE_LEVEL);
        assert!(store.changes(store.revision()).unwrap().all(|change| change.previous().is_some()));
    }
}
