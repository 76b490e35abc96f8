//! What other crates of the workspace need of the state machine. It is not part of the API.

pub use super::access::in_force::{lost_rights, role_named, user_named};
pub use super::access::restored::{
    OldFences, empty_rows, is_ahead_of_restored, with_etcd_remains, without_logins,
};
pub use super::access::state::DELTA_LEVEL;
pub use super::access::tenants::tenants_near_quota;
#[cfg(any(test, feature = "fuzzing"))]
pub use super::codec::compressed::fuzzing;
pub use super::codec::{
    AccessDelta, AccessRecord, EntryError, EntryFrames, check_decodable, command_bytes, compress_entry,
    decode_entry, decode_outline,
};
pub use super::follow::abridged::{ABRIDGED_LEVEL, AbridgedRevision};
pub use super::footprint::FOOTPRINT_LEVEL;
pub use super::forgotten::{BOUND_LEVEL, bound_of, with_bound};
pub use super::holdings::{
    Holding, evicts_few, lease_bytes, leases_of_user, outcomes_of_user, pinned_of_user, user_of_lease,
};
pub use super::limits::{
    HOLDINGS_LEVEL, OUTCOME_BYTES_MAX, OUTCOME_BYTES_MIN, OUTCOMES_BYTES_MAX, PINNED_BYTES_MAX,
    USER_OUTCOMES_BYTES_MIN, tenant_leases_max, user_share,
};
pub use super::outcomes::tables::PINNED_LEVEL;
pub use super::quota::{MEMORY_QUOTA_LEVEL, keeps_history};
pub use super::record::{LeaseOwner, OwnerRecord, StateRecord};
pub use super::relocation::Relocation;
pub use super::row::{
    compressed_stub, expanded_len, is_compressed, stored_len, stored_value, with_stored_value,
};
pub use super::sizes::{ExpandedBytes, StoredBytes};
pub use super::submission::{SubmitError, SubmitResult};
pub use super::times::{
    TimeError, TimeMark, mark_time, revision_at, revision_by, snapshot_bytes_max, stored_bytes,
    time_of_revision,
};
pub use super::txn::KEPT_BYTES_MAX;
pub use super::values::compression::{COMPRESSION_LEVEL, compress};
pub use super::values::{
    ApplyHold, CacheUsage, Caching, GIVE_UP_DISK_AFTER, GIVE_UP_FILE_AFTER, LARGE_VALUE_BYTES, NOWHERE,
    PeerCopy, PeerSearch, Repairs, ValueCache, ValueError, ValueFault, ValueHome, ValueName, ValuePeers,
    ValueSource, copy_for_peer, load_rows, scrub_rows, verify_values, whole_records,
};
pub use super::view::{compacted_rows_at, row_estimate};
pub use super::watch::compacted::{CompactedHistory, keep_compacted, release_compacted};
use super::{Answer, Command, Keys, MigratedState, Model, Row, Store, Submission, View, WatchHub, WatcherId};
#[cfg_attr(clippy, expect(deprecated))]
pub use crate::compat::{released_answer, released_changes, released_record, whole_access};
use crate::types::{FeatureLevel, LogIndex, LogTime, Revision};
pub use crate::wall_time::{
    CLOCK_TOLERANCE, ClockPeriod, ClockReading, TIME_LEVEL, TimeLocation, WallTime, locate, proposed_bytes,
    time_of, with_time, without_time,
};

/// Returns the rows of the keys that exist now, in their order.
pub fn current_rows<'a>(view: &'a View, keys: &'a Keys) -> impl Iterator<Item = &'a Row> {
    view.rows(keys)
}

/// Returns how many changes the history has after `revision`.
#[must_use]
pub fn changes_after(view: &View, revision: Revision) -> u64 {
    view.history_counts(revision).0.changes
}

/// Returns what a watcher watches, unless it has ended.
#[must_use]
pub fn watched_keys(hub: &WatchHub, id: WatcherId) -> Option<&Keys> {
    hub.keys_of(id)
}

/// Changes a [`Store`]. Each method is documented at the store's private method of the same name, and appends the records of
/// what it changed to `changes`.
pub trait StateMachine {
    /// Applies a submission if its principal may make it, with the limits of `level`.
    fn execute(
        &mut self,
        level: FeatureLevel,
        at: LogIndex,
        time: LogTime,
        submission: Submission,
        changes: &mut Vec<StateRecord>,
    ) -> SubmitResult;

    /// Applies a command without checking a permission, with the limits of feature level 0.
    fn execute_command(
        &mut self,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<StateRecord>,
    ) -> Answer;

    /// Applies a command of a migrated log, and forgets the history before it.
    fn execute_migrated(
        &mut self,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<StateRecord>,
    ) -> Answer;

    /// Takes a record of a checkpoint or a snapshot, in the order of [`StateView::state_records`].
    fn load(&mut self, record: StateRecord);
}

impl StateMachine for Store {
    fn execute(
        &mut self,
        level: FeatureLevel,
        at: LogIndex,
        time: LogTime,
        submission: Submission,
        changes: &mut Vec<StateRecord>,
    ) -> SubmitResult {
        Self::execute(self, level, at, time, submission, changes)
    }

    fn execute_command(
        &mut self,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<StateRecord>,
    ) -> Answer {
        Self::execute_command(self, at, time, command, changes)
    }

    fn execute_migrated(
        &mut self,
        at: LogIndex,
        time: LogTime,
        command: Command,
        changes: &mut Vec<StateRecord>,
    ) -> Answer {
        Self::execute_migrated(self, at, time, command, changes)
    }

    fn load(&mut self, record: StateRecord) {
        Self::load(self, record);
    }
}

/// Takes a [`View`] apart.
pub trait StateView {
    /// Returns the records that make a new store of this revision equal to this one.
    fn state_records(&self) -> impl Iterator<Item = StateRecord> + Send + use<Self>;
}

impl StateView for View {
    fn state_records(&self) -> impl Iterator<Item = StateRecord> + Send + use<> {
        Self::state_records(self)
    }
}

/// Adds the next record of an old checkpoint or backup to `state`.
///
/// # Errors
/// Why no old state has that record.
pub fn add_migrated(state: &mut MigratedState, record: StateRecord) -> Result<(), &'static str> {
    state.add_record(record)
}

/// From this level on, a compaction releases previous values: see [`release_previous`].
pub const RELEASE_LEVEL: FeatureLevel = FeatureLevel(4);

/// Returns whether [`release_previous`] has work to do, which takes time in proportion to the changes of one revision.
#[must_use]
pub fn holds_previous(view: &View, level: FeatureLevel) -> bool {
    level >= RELEASE_LEVEL && view.holds_previous()
}

/// Forgets what the keys held before the compact revision changed them, if it changed more than one.
///
/// The changes of the compact revision stay, because a watch may start there. Their previous values belong to a compacted
/// revision, and after a range delete they are most of the state. A single change keeps its previous value: that is cheap, and
/// Kubernetes lists everything again if it is missing.
///
/// No record says that this has happened. It follows from the compact revision and the level, so call it after each entry, and
/// after restoring a checkpoint. The decision ignores sizes, because a restored store may lack the released rows.
pub fn release_previous(store: &mut Store, level: FeatureLevel) {
    if level >= RELEASE_LEVEL {
        store.now.release_previous();
    }
}

/// Does the same to a model, whose quota would otherwise compact at other entries than a store's.
pub fn release_in_model(model: &mut Model, level: FeatureLevel) {
    if level >= RELEASE_LEVEL {
        model.release_previous();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::kv::{Action, Condition, Keys, Op, Txn};
    use crate::types::Revision;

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
        release_previous(&mut store, RELEASE_LEVEL);
        store
    }

    #[test]
    fn a_compaction_at_a_range_delete_frees_the_deleted_values() {
        for keys in [2, 20, 40, 200] {
            let (mut store, records) = deleted_and_compacted(keys);
            release_previous(&mut store, FeatureLevel(3));
            assert!(store.size_bytes() > u64::from(keys) * 1000, "older members keep them, too");
            assert!(holds_previous(&store, RELEASE_LEVEL));
            release_previous(&mut store, RELEASE_LEVEL);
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
        release_previous(&mut store, RELEASE_LEVEL);
        assert!(store.changes(store.revision()).unwrap().all(|change| change.previous().is_some()));
    }
}
