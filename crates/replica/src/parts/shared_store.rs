//! The applied state in memory, which apply changes and other threads read.
//!
//! A node never holds two states. To install a snapshot, apply frees the old state and then loads the new one from the
//! disk. Readers find no state during that time, and the lock does not block them.
//!
//! Readers run on I/O threads, so apply holds the lock only briefly. Before costly work, it forks the state and changes the
//! fork. Readers keep the earlier state until the fork replaces it, which is before any client hears of the change.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

use kuberaft_core::kv::{CompactedHistory, QuotaRecord, StateRecord, Store, View};
use kuberaft_types::{FeatureLevel, LogTime, Revision};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::storage::StorageError;
use crate::storage::state::CheckpointStore;

/// Receives the state before a compaction, and the revision of that compaction.
pub(super) type OnCompaction = Box<dyn Fn(View, Revision) + Send + Sync>;

/// Receives the history that an entry has compacted, before any reader sees the state without it.
type OnCompactedHistory = Box<dyn Fn(CompactedHistory) + Send + Sync>;

/// The applied state. Clones share it.
#[derive(Clone)]
pub struct SharedStore {
    slot: Arc<RwLock<StoreSlot>>,
    /// See [`SharedStore::access`].
    access: Arc<RwLock<Arc<View>>>,
    on_compaction: Arc<OnceLock<OnCompaction>>,
    on_compacted_history: Arc<OnceLock<OnCompactedHistory>>,
}

impl Default for SharedStore {
    fn default() -> Self {
        Self::new(Store::default())
    }
}

struct StoreSlot {
    store: Store,
    /// Describes the old state while a snapshot loads. `store` is empty then.
    unloaded: Option<StoreSummary>,
}

/// Read access to the state. Apply waits until the guard is dropped.
pub struct StoreGuard<'a>(RwLockReadGuard<'a, StoreSlot>);

/// Write access to the state.
pub enum StoreWriter<'a> {
    /// Readers wait.
    Locked(LockedStore<'a>),
    /// Readers see the state from which this one was forked.
    Forked(Box<Store>),
}

/// The state under its write lock.
pub struct LockedStore<'a>(RwLockWriteGuard<'a, StoreSlot>);

impl StoreWriter<'_> {
    /// Lets readers continue with the present state. They see further changes when [`SharedStore::change`] returns.
    pub(crate) fn release_readers(&mut self) {
        if let Self::Locked(_) = self {
            *self = Self::Forked(Box::new(self.fork()));
        }
    }
}

impl Deref for StoreWriter<'_> {
    type Target = Store;

    fn deref(&self) -> &Store {
        match self {
            Self::Locked(locked) => &locked.0.store,
            Self::Forked(store) => store,
        }
    }
}

impl DerefMut for StoreWriter<'_> {
    fn deref_mut(&mut self) -> &mut Store {
        match self {
            Self::Locked(locked) => &mut locked.0.store,
            Self::Forked(store) => store,
        }
    }
}

/// The figures that describe a state. They are also available while a snapshot loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreSummary {
    /// See [`View::revision`].
    pub revision: Revision,
    /// See [`View::compact_revision`].
    pub compact_revision: Revision,
    /// See [`View::hash`].
    pub hash: u64,
    /// See [`View::size_bytes`].
    pub size_bytes: u64,
    /// See [`View::live_bytes`].
    pub live_bytes: u64,
    /// See [`View::quota`].
    pub quota: Option<QuotaRecord>,
}

impl SharedStore {
    /// Shares `store`.
    #[must_use]
    pub fn new(store: Store) -> Self {
        let access = Arc::new(RwLock::new(Arc::new(store.access_only())));
        Self {
            slot: Arc::new(RwLock::new(StoreSlot { store, unloaded: None })),
            access,
            on_compaction: Arc::default(),
            on_compacted_history: Arc::default(),
        }
    }

    /// Has apply call `observe` for each compaction entry that takes effect. It must not block. Only the first call counts.
    pub fn on_compaction(&self, observe: OnCompaction) {
        let _ = self.on_compaction.set(observe);
    }

    pub(super) fn compaction_observer(&self) -> Option<&OnCompaction> {
        self.on_compaction.get()
    }

    /// Hands over the history of `state` from its earlier compact revision `before` on, if anybody wants it.
    pub(super) fn offer_history(&self, state: &View, before: Revision) {
        if let Some(take) = self.on_compacted_history.get() {
            take(CompactedHistory::of(state, before));
        }
    }

    /// [`View::access_only`] of the state. Every request asks for it, so it does not wait for apply or for a snapshot.
    #[must_use]
    pub fn access(&self) -> Arc<View> {
        Arc::clone(&self.access.read())
    }

    fn publish_access(&self, state: &View) {
        if state.access_index() != self.access().access_index() {
            *self.access.write() = Arc::new(state.access_only());
        }
    }

    /// The state, or `None` while a snapshot loads.
    #[must_use]
    pub fn read(&self) -> Option<StoreGuard<'_>> {
        let slot = self.slot();
        slot.unloaded.is_none().then_some(StoreGuard(slot))
    }

    /// Describes the state. While a snapshot loads, it describes the old state.
    #[must_use]
    pub fn summary(&self) -> StoreSummary {
        let slot = self.slot();
        slot.unloaded.unwrap_or_else(|| StoreSummary::of(&slot.store))
    }

    /// Changes the state. Readers wait until `change` returns or releases them. Only one thread may call this.
    ///
    /// # Panics
    /// If there is no state.
    pub fn change<T>(&self, change: impl FnOnce(&mut StoreWriter<'_>) -> T) -> T {
        let slot = self.slot_mut();
        assert!(slot.unloaded.is_none(), "the state is changed while a snapshot loads");
        let mut writer = StoreWriter::Locked(LockedStore(slot));
        let result = change(&mut writer);
        self.publish_access(&writer);
        if let StoreWriter::Forked(new) = writer {
            let old = self.slot_mut().store.replace(*new);
            // Freeing it takes time, so the lock is released first.
            drop(old);
        }
        result
    }

    /// Frees the state, and then replaces it with the result of `load`. After an error, there is no state.
    ///
    /// # Errors
    /// Those of `load`.
    pub fn reload(&self, load: impl FnOnce() -> Result<Store, StorageError>) -> Result<(), StorageError> {
        let mut slot = self.slot_mut();
        slot.unloaded = Some(StoreSummary::of(&slot.store));
        let old = slot.store.replace(Store::default());
        // Both steps can take seconds, so they run without the lock.
        drop(slot);
        drop(old);
        let new = load()?;
        self.publish_access(&new);
        let mut slot = self.slot_mut();
        drop(slot.store.replace(new));
        slot.unloaded = None;
        Ok(())
    }

    /// Returns whether nobody reads the state at this moment, and no compaction is near or has left rows to free. Freeing the last
    /// row of a deleted value file closes it, which waits for the disk. Nor may a batch have many outcomes to evict. `time_of_batch`
    /// returns the time of its last entry, if it is light on that state.
    pub(super) fn is_at_rest(
        &self,
        time_of_batch: impl FnOnce(&kuberaft_core::kv::View) -> Option<LogTime>,
    ) -> bool {
        self.slot.try_write().is_some_and(|slot| {
            slot.store.is_swept()
                && slot.store.keeps_history(super::light::GROWTH_BYTES_MAX)
                && time_of_batch(&slot.store).is_some_and(|time| slot.store.evicts_few(time))
        })
    }

    fn slot(&self) -> RwLockReadGuard<'_, StoreSlot> {
        self.slot.read()
    }

    fn slot_mut(&self) -> RwLockWriteGuard<'_, StoreSlot> {
        self.slot.write()
    }

    /// Has apply call `take` whenever an entry compacts, for whatever reason. It must not block. Only the first call counts.
    pub fn on_compacted_history(&self, take: OnCompactedHistory) {
        let _ = self.on_compacted_history.set(take);
    }
}

impl Deref for StoreGuard<'_> {
    type Target = Store;

    fn deref(&self) -> &Store {
        &self.0.store
    }
}

impl StoreSummary {
    fn of(state: &View) -> Self {
        Self {
            revision: state.revision(),
            compact_revision: state.compact_revision(),
            hash: state.hash(),
            size_bytes: state.size_bytes(),
            live_bytes: state.live_bytes(),
            quota: state.quota(),
        }
    }
}

/// A store for the records of the newest checkpoint.
pub(super) fn empty_store(state: &impl CheckpointStore) -> Store {
    Store::at(state.checkpoint().revision)
        .with_stubs(state.value_cache().map_or(usize::MAX, |cache| cache.value_bytes_min()))
}

/// Reads the newest checkpoint into memory.
pub(super) fn read_store(state: &impl CheckpointStore) -> Result<Store, StorageError> {
    let mut store = empty_store(state);
    let level = state.checkpoint().configuration.feature_level;
    state.restore(&mut |record| load_record(&mut store, level, record))?;
    Ok(store)
}

/// Loads a record, and frees what apply had freed after it. Otherwise a start would hold both the values of a large delete and all
/// that was written in their place.
pub(super) fn load_record(store: &mut Store, level: FeatureLevel, record: StateRecord) {
    let is_compaction = matches!(record, StateRecord::Compaction(_));
    store.load(record);
    // A snapshot has its compaction before all rows, and then there is nothing to release yet.
    if is_compaction && store.holds_previous(level) {
        store.release_previous(level);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use kuberaft_core::kv::{Command, Condition, IdempotencyKey, Txn};
    use kuberaft_types::LogIndex;

    use super::*;

    #[test]
    fn the_old_state_is_freed_before_the_new_one_loads() {
        let (shared, mut changes) = (SharedStore::default(), Vec::new());
        let action = Txn::put("key".into(), "value".into(), Condition::Always).into();
        let command = Command { action, idempotency_key: IdempotencyKey::new("once").ok() };
        shared.change(|store| store.execute_command(LogIndex(1), LogTime(1), command, &mut changes)).unwrap();
        let Some(StateRecord::Outcome(outcome)) = changes.last() else { panic!("{changes:?}") };
        let before = shared.summary();
        assert!(Arc::strong_count(outcome) > 1);

        let load = || {
            assert_eq!(Arc::strong_count(outcome), 1, "the old state is still in memory");
            assert!(shared.read().is_none());
            assert_eq!(shared.summary(), before);
            Ok(Store::at(Revision(9)))
        };
        shared.reload(load).unwrap();
        assert_eq!(shared.read().unwrap().revision(), Revision(9));
        assert_eq!(shared.summary().revision, Revision(9));
    }

    #[test]
    fn released_readers_see_the_earlier_state_until_the_change_ends() {
        let shared = SharedStore::default();
        let put = |store: &mut Store, key: &'static str| {
            let command = Txn::put(key.into(), "value".into(), Condition::Always).into();
            store.execute_command(LogIndex(1), LogTime(1), command, &mut Vec::new()).unwrap();
        };
        shared.change(|store| {
            put(store, "before");
            assert!(shared.slot.try_read().is_none());
            store.release_readers();
            put(store, "after");
            assert_eq!(shared.slot.try_read().unwrap().store.len(), 1);
        });
        assert_eq!(shared.read().unwrap().len(), 2);
    }

    #[test]
    fn readers_find_no_state_after_a_failed_load() {
        let shared = SharedStore::default();
        let error = StorageError::disk("read", Path::new("state"))(std::io::ErrorKind::Other.into());
        assert!(shared.reload(|| Err(error)).is_err());
        assert!(shared.read().is_none());
    }
}
