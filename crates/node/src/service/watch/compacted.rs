//! Takes what each compaction drops to those who still need it, and frees it when they are done or the memory is needed.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kuberaft_core::kv::CompactedHistory;
use kuberaft_runtime::driver::Handle;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::{State, Watchers};
use crate::service::old_state::{Hold, OldState};

/// Between two checks of the old state. Its budget shrinks as the store grows.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The same while nothing is kept, for the metrics and to notice that the replica has stopped.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The holds of the histories that the hub has, in the same order.
pub(super) type KeptHolds = VecDeque<Hold>;

/// What apply has compacted. Apply must not wait for the hub's lock, whose holder may wait for apply.
pub(super) struct Compactions {
    inbox: Mutex<Arrivals>,
    old_state: Arc<OldState>,
    started: Instant,
}

#[derive(Default)]
struct Arrivals {
    for_watchers: Vec<(CompactedHistory, Hold)>,
    /// Backups and responses are yet to be charged for these.
    for_readers: Vec<CompactedHistory>,
}

impl Compactions {
    pub(super) fn new(old_state: Arc<OldState>) -> Self {
        Self { inbox: Mutex::default(), old_state, started: Instant::now() }
    }

    fn inbox(&self) -> MutexGuard<'_, Arrivals> {
        self.inbox.lock()
    }

    /// Runs on apply's thread. A history that nobody needs is dropped at once, because the store must copy what it shares with one.
    fn receive(&self, history: CompactedHistory, has_watchers: bool) {
        if !history.can_be_kept() {
            return self.old_state.charge_all(history.size_bytes());
        }
        let (hold, has_readers) =
            (self.old_state.hold_compacted(history.size_bytes()), self.old_state.has_readers());
        let mut inbox = self.inbox();
        if has_readers {
            inbox.for_readers.push(history.clone());
        }
        if has_watchers {
            inbox.for_watchers.push((history, hold));
        }
    }

    fn now(&self) -> kuberaft_types::Instant {
        kuberaft_types::Instant(0).after(self.started.elapsed())
    }

    /// Gives the hub what apply has compacted so far.
    pub(super) fn hand_over(&self, state: &mut State) {
        for (history, hold) in self.inbox().for_watchers.drain(..) {
            state.hub.keep_compacted(history, self.now());
            state.kept.push_back(hold);
        }
    }
}

/// Follows the compactions of `replica` for as long as there are `watchers`.
pub(super) fn track_compactions(watchers: &Arc<Watchers>, replica: &Handle) {
    let (announce, mut announced) = mpsc::channel(1);
    let receiver = Arc::downgrade(watchers);
    replica.on_compacted_history(move |history| {
        if let Some(watchers) = receiver.upgrade() {
            watchers.compactions.receive(history, watchers.has_any.load(Ordering::Acquire));
            // If it is full, the task wakes anyway.
            let _ = announce.try_send(());
        }
    });
    let (watchers, replica) = (Arc::downgrade(watchers), replica.clone());
    tokio::spawn(async move {
        let revision = replica.revision();
        while revision.has_changed().is_ok()
            && let Some(keeps_any) = check(&watchers, &replica).await
        {
            if keeps_any {
                sleep(CHECK_INTERVAL).await;
            } else {
                let _ = timeout(IDLE_CHECK_INTERVAL, announced.recv()).await;
            }
        }
    });
}

/// Returns whether any old state is kept, or `None` if the watchers are gone. Charging and freeing take time, so it runs off the I/O threads.
async fn check(watchers: &Weak<Watchers>, replica: &Handle) -> Option<bool> {
    let (watchers, replica) = (watchers.upgrade()?, replica.clone());
    let check = move || {
        let Compactions { old_state, .. } = &watchers.compactions;
        let for_readers = std::mem::take(&mut watchers.compactions.inbox().for_readers);
        for history in for_readers {
            old_state.charge_readers(history.dropped_rows());
        }
        // First what nobody needs, which must not cost another holder its place.
        release(&watchers, &replica);
        // While a snapshot loads there is no state, and the old one must make room for it.
        let bytes_max =
            replica.store().map(|store| store.view()).map_or(0, |state| old_state.bytes_max(&state));
        let keeps_rows = old_state.enforce(bytes_max);
        let has_ended = watchers.state().kept.iter().any(Hold::has_ended);
        if has_ended {
            release(&watchers, &replica);
        }
        keeps_rows || !watchers.state().kept.is_empty()
    };
    spawn_blocking(check).await.ok()
}

fn release(watchers: &Watchers, replica: &Handle) {
    let mut state = watchers.state();
    // Before the histories are handed over, so that none is missing for this compact revision.
    let compacted = replica.summary().compact_revision;
    watchers.compactions.hand_over(&mut state);
    let ended = state.kept.iter().rposition(Hold::has_ended).map_or(0, |last| last + 1);
    let released = state.hub.release_compacted(ended, compacted, watchers.compactions.now());
    state.kept.drain(..released.len());
    // Deliveries must not wait while the rows are freed.
    drop(state);
    drop(released);
}
