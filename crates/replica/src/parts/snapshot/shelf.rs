//! Holds a complete snapshot until the core decides. The log's part then installs it on the disk, and apply loads it into
//! memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use kuberaft_core::kv::Store;
use kuberaft_raft::Snapshot;
use kuberaft_types::{Revision, StagedId};
use parking_lot::{Mutex, MutexGuard};

use crate::storage::StorageError;

/// A snapshot that arrived whole and was verified.
pub struct ReceivedSnapshot<G> {
    /// Its position in the log.
    pub snapshot: Snapshot,
    /// The revision of its state.
    pub revision: Revision,
    /// On disk, sealed.
    pub staging: G,
}

/// What waits. Clones share it.
pub struct Shelf<G> {
    stagings: Arc<Mutex<Stagings<G>>>,
    loads: PendingLoads,
}

struct Stagings<G> {
    last: StagedId,
    waiting: BTreeMap<StagedId, (G, Revision)>,
}

/// Reads an installed snapshot from the disk.
type LoadStore = Box<dyn FnOnce() -> Result<Store, StorageError> + Send>;

/// Apply's side of a [`Shelf`]: the snapshots that are not in memory yet. Clones share it.
#[derive(Clone, Default)]
pub struct PendingLoads(Arc<Mutex<BTreeMap<StagedId, Option<LoadStore>>>>);

impl<G> Clone for Shelf<G> {
    fn clone(&self) -> Self {
        Self { stagings: Arc::clone(&self.stagings), loads: self.loads.clone() }
    }
}

impl<G> Default for Shelf<G> {
    fn default() -> Self {
        let stagings = Stagings { last: StagedId(0), waiting: BTreeMap::new() };
        Self { stagings: Arc::new(Mutex::new(stagings)), loads: PendingLoads::default() }
    }
}

/// No code panics while it holds one of these locks.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

impl<G> Shelf<G> {
    /// Keeps a snapshot's content under a new name.
    #[must_use]
    pub fn put(&self, content: ReceivedSnapshot<G>) -> StagedId {
        let mut stagings = lock(&self.stagings);
        stagings.last = stagings.last.next();
        let id = stagings.last;
        stagings.waiting.insert(id, (content.staging, content.revision));
        lock(&self.loads.0).insert(id, None);
        id
    }

    /// Whether each snapshot was loaded or removed. Until then, no other snapshot may replace the state on the disk.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        lock(&self.loads.0).is_empty()
    }

    /// Discards a snapshot that is not wanted.
    pub fn remove(&self, id: StagedId) {
        // Its files are removed after the lock is released.
        drop(self.take_staging(id));
        lock(&self.loads.0).remove(&id);
    }

    /// Apply's side.
    #[must_use]
    pub fn loads(&self) -> PendingLoads {
        self.loads.clone()
    }

    /// For the log's part: the staging, and the revision of its state.
    pub(crate) fn take_staging(&self, id: StagedId) -> Option<(G, Revision)> {
        lock(&self.stagings).waiting.remove(&id)
    }

    /// The log's part has installed the snapshot on the disk. `load` reads it from there.
    pub(crate) fn set_installed(&self, id: StagedId, load: LoadStore) {
        lock(&self.loads.0).insert(id, Some(load));
    }
}

impl PendingLoads {
    /// Whether a snapshot has replaced the state on the disk, and waits to be loaded.
    pub(crate) fn has_installed(&self) -> bool {
        lock(&self.0).values().any(Option::is_some)
    }

    /// Reads a snapshot into memory. Panics unless the log's part has installed it.
    pub(crate) fn load(&self, id: StagedId) -> Result<Store, StorageError> {
        let load = lock(&self.0).get_mut(&id).and_then(Option::take);
        let store = load.unwrap_or_else(|| panic!("snapshot {id} is to be loaded, but is not installed"))()?;
        lock(&self.0).remove(&id);
        Ok(store)
    }
}
