//! The hashes that etcd computes during its compactions. `HashKV` returns them for those revisions afterwards.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;

use kuberaft_core::kv::View;
use kuberaft_runtime::driver::Handle;
use kuberaft_runtime::time_slice::in_background;
use kuberaft_types::Revision;
use tokio::sync::watch;

use super::MaintenanceOps;

/// Compactions whose hashes are kept, as in etcd.
const HASHES_MAX: usize = 10;

/// Hashes a state up to a revision.
pub(crate) type HashState = fn(&View, Revision) -> Option<u32>;

struct CompactionHash {
    revision: Revision,
    /// The compact revision before this compaction.
    previous: Revision,
    hash: watch::Receiver<Option<u32>>,
}

/// The hashes of the latest compactions since this process started.
#[derive(Clone, Default)]
pub(crate) struct CompactionHashes {
    latest: Arc<Mutex<VecDeque<CompactionHash>>>,
    hash_state: OnceLock<HashState>,
}

impl CompactionHashes {
    /// Hashes the state before each compaction of `replica`, in the background.
    fn follow(&self, replica: &Handle, hash_state: HashState) {
        let hashes = self.clone();
        replica.on_compaction(move |view, revision| hashes.begin(view, revision, hash_state));
    }

    fn begin(&self, view: View, revision: Revision, hash_state: HashState) {
        let mut hashes = self.lock();
        // A view keeps the compacted rows in memory, so only one is hashed at a time.
        if hashes.back().is_some_and(|last| last.hash.has_changed().is_ok() && last.hash.borrow().is_none()) {
            return;
        }
        if hashes.len() == HASHES_MAX {
            hashes.pop_front();
        }
        let (done, hash) = watch::channel(None);
        hashes.push_back(CompactionHash { revision, previous: view.compact_revision(), hash });
        // Not in the runtime's pool, which a process waits for when it exits: a large store takes tens of seconds.
        let work = move || done.send_replace(in_background(|| hash_state(&view, revision)));
        if let Err(error) = thread::Builder::new().name("hash".into()).spawn(work) {
            tracing::warn!(%error, revision = revision.0, "cannot start the thread that hashes a compaction");
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<CompactionHash>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the hash of the compaction to `revision`, if it is known, and the compact revision before it.
    pub(crate) async fn of(&self, revision: Revision) -> Option<(u32, Revision)> {
        let known =
            |each: &CompactionHash| (each.revision == revision).then(|| (each.hash.clone(), each.previous));
        let (mut hash, previous) = self.lock().iter().find_map(known)?;
        let hash = *hash.wait_for(Option::is_some).await.ok()?;
        Some((hash?, previous))
    }
}

impl MaintenanceOps {
    /// Sets how compactions are hashed if [`ServiceSettings::hashes_compactions`](crate::service::ServiceSettings) asks for it.
    pub(crate) fn hash_compactions_with(&self, hash_state: HashState) {
        let _ = self.state.hashes.hash_state.set(hash_state);
        self.follow_compactions();
    }

    /// Does nothing until both the hash function and the replica are there.
    pub(in crate::service) fn follow_compactions(&self) {
        if let (true, Some(hash_state), Ok(replica)) =
            (self.local.settings.hashes_compactions, self.state.hashes.hash_state.get(), self.local.handle())
        {
            self.state.hashes.follow(replica, *hash_state);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Condvar;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_runtime_ends_while_a_hash_is_under_way() {
        static HAS_ENDED: Mutex<bool> = Mutex::new(false);
        static ENDED: Condvar = Condvar::new();
        let runtime = || tokio::runtime::Builder::new_current_thread().build().unwrap();
        let hashes = CompactionHashes::default();
        // A runtime that waits for the hash would otherwise hang the test. This way the hash gives up, and is missing.
        let held: HashState = |_, _| {
            let patience = Duration::from_secs(30);
            let (has_ended, _) =
                ENDED.wait_timeout_while(HAS_ENDED.lock().unwrap(), patience, |ended| !*ended).unwrap();
            has_ended.then_some(7)
        };
        runtime()
            .block_on(async { hashes.begin(kuberaft_core::kv::Store::default().view(), Revision(1), held) });
        *HAS_ENDED.lock().unwrap() = true;
        ENDED.notify_all();
        assert_eq!(runtime().block_on(hashes.of(Revision(1))), Some((7, Revision(0))));
    }
}
