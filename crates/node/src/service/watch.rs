//! Watching keys. The rules are in [`WatchHub`]; here are the tasks that wait for changes.

mod compacted;
mod turns;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kuberaft_core::kv::access::{Need, Principal};
use kuberaft_core::kv::{Delivery, Keys, Store, View, WatchHub, WatcherId, lost_rights};
use kuberaft_platform::metrics::{IntGauge, Metered, Metrics, MutexMeter};
use kuberaft_runtime::StaleReaders;
use kuberaft_runtime::driver::Handle;
use kuberaft_types::{Revision, RowRevision};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use self::compacted::{Compactions, KeptHolds};
use self::turns::{Turn, Turns};
use super::access::AccessOps;
use super::audit::{AuditLevel, AuditOps, Subject};
use super::keys::history::compacted;
use super::local::{LocalReplica, started};
use super::meters::MeterOps;
use super::old_state::OldState;
use super::{Permit, RequestError};
use crate::ledger::{Budget, Holder, Resource, Share};
use crate::traffic::{KeysName, RequestTrace, Traffic, TrafficTables};

/// About as much is delivered at one time, in bytes of keys and values.
const DELIVERY_BYTES: usize = 128 << 10;
/// After this many looks into the history, a stream lets other tasks run.
const LOOKS_MAX: usize = 64;
/// What a watcher takes in addition to its keys, in the maps of the hub, of its stream and of its call.
const WATCHER_BYTES: usize = 512;

/// Between two checks whether a replica without watchers has stopped.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);

/// The watchers of a running replica.
pub(super) struct Watchers {
    state: Mutex<State>,
    meter: MutexMeter,
    count: IntGauge,
    /// Whether the hub has any. Apply reads it, and must not wait for the lock.
    has_any: AtomicBool,
    first_added: Notify,
    memory: Budget,
    compactions: Compactions,
    turns: Turns,
}

struct State {
    hub: WatchHub,
    /// The stream of each watcher, and the memory that the watcher takes.
    streams: BTreeMap<WatcherId, (Arc<ReadyWatchers>, usize)>,
    /// The users and roles against which all watchers were last checked, or woken to be.
    access: Arc<View>,
    kept: KeptHolds,
}

/// Why a watcher cannot take its next delivery yet.
enum Wait {
    Snapshot,
    Turn,
}

/// The watchers of a stream that have something to take.
#[derive(Default)]
struct ReadyWatchers {
    ids: Mutex<BTreeSet<WatcherId>>,
    added: Notify,
    /// Names their client.
    trace: RequestTrace,
    principal: Principal,
}

/// Watchers of one client, who receives what each of them has to deliver in turn. They end when it is dropped.
pub struct WatchStream {
    watchers: Arc<Watchers>,
    replica: Handle,
    stale_readers: StaleReaders,
    permit: Permit,
    traffic: Arc<Traffic>,
    open_to: super::OpenTo,
    /// Each with the revision that it begins after, which may be in the future.
    ids: BTreeMap<WatcherId, Revision>,
    ready: Arc<ReadyWatchers>,
    /// The watcher that delivered last.
    last: Option<WatcherId>,
    /// It has delivered a part of a revision, so no other watcher may come between.
    is_within_revision: bool,
    /// Its place in the queue for a part of a large revision. A wait that is dropped keeps it.
    turn: Option<(WatcherId, Turn)>,
    /// The last change that was counted as an event. It comes again if it is put back.
    counted: Option<(WatcherId, RowRevision)>,
    /// Looks into the history since other tasks were last given a turn.
    looks: usize,
    /// The same by revision.
    begins: BTreeSet<(Revision, WatcherId)>,
    draining: watch::Receiver<bool>,
    /// For all of its watchers.
    memory: Share,
    _turn: Share,
}

/// A stream with one watcher.
pub struct Watch {
    stream: WatchStream,
    id: WatcherId,
    through: Revision,
    is_within_revision: bool,
    keys: Keys,
}

/// Opens watches.
pub(crate) struct WatchOps {
    pub(super) local: Arc<LocalReplica>,
    pub(super) meters: Arc<MeterOps>,
    pub(super) audit: Arc<AuditOps>,
    pub(super) access: Arc<AccessOps>,
    pub(super) state: OnceLock<Arc<Watchers>>,
}

impl WatchOps {
    /// Counts the open watchers by client and keys.
    pub(super) fn census(&self) -> TrafficTables {
        self.state.get().map_or_default(|watchers| watchers.census())
    }

    /// A stream without watchers yet. Each delivery checks `permit` again.
    pub(crate) fn stream(&self, permit: Permit) -> Result<WatchStream, RequestError> {
        let replica = self.local.handle()?;
        let turn = self.local.budget(Resource::WatchStreams).try_acquire(permit.holder(), 1)?;
        Ok(WatchStream {
            watchers: Arc::clone(started(&self.state, &self.local.oversight)?),
            replica: replica.clone(),
            stale_readers: self.local.state.stale_readers.clone(),
            ready: Arc::new(ReadyWatchers {
                trace: permit.trace.clone(),
                principal: permit.principal.clone(),
                ..ReadyWatchers::default()
            }),
            permit,
            traffic: Arc::clone(&self.meters.state.traffic),
            open_to: self.access.open_to(),
            ids: BTreeMap::new(),
            last: None,
            is_within_revision: false,
            turn: None,
            counted: None,
            looks: 0,
            begins: BTreeSet::new(),
            draining: self.local.state.draining.subscribe(),
            memory: Share::default(),
            _turn: turn,
        })
    }

    /// Charges for what a call keeps while it waits, for however long. It must not hold memory that requests need.
    pub(crate) fn charge_wait(&self, holder: &Holder, bytes: usize) -> Result<Share, RequestError> {
        self.local.budget(Resource::Watchers).try_acquire(holder, bytes)
    }

    /// Checks that `permit` may watch `keys`, and that this node knows what "from now on" means, before a watcher is added.
    pub(crate) async fn check(
        &self,
        permit: &Permit,
        keys: &Keys,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        permit.trace.note(|notes| notes.read(keys, 0));
        self.local.await_state(deadline).await?;
        self.audit.await_room(permit, deadline).await?;
        let checked = match self.access.check_unexpired(permit, deadline).await {
            Ok(()) => self.access.check(permit, Need::Watch(keys), deadline).await,
            expired => expired,
        };
        self.audit.note(permit, AuditLevel::All, Subject::Read(keys), checked.as_ref().map(|()| None));
        checked
    }

    /// Comes before a watch that begins at the present revision. Without watchers, a follower may not know that yet.
    pub(crate) async fn prepare_from_now(&self, deadline: Instant) {
        // It counts as a stale read, so that short watches in a row keep this member up to date, and only the first one asks.
        let is_first = self.local.state.stale_readers.note_read();
        if is_first && self.state.get().is_some_and(|watchers| watchers.state().hub.is_empty()) {
            Box::pin(self.local.catch_up_briefly(deadline)).await;
        }
    }

    /// Watches keys, from behind the revision `after` on or, without it, from now on.
    pub(crate) async fn watch(
        &self,
        permit: &Permit,
        keys: Keys,
        after: Option<Revision>,
        deadline: Instant,
    ) -> Result<Watch, RequestError> {
        self.check(permit, &keys, deadline).await?;
        if after.is_none() {
            self.prepare_from_now(deadline).await;
        }
        Watch::new(self.stream(permit.clone())?, keys, after)
    }
}

impl Watchers {
    /// Follows a replica until it stops.
    pub(super) fn follow(
        replica: &Handle,
        metrics: &Metrics,
        memory: Budget,
        old_state: &Arc<OldState>,
    ) -> Arc<Self> {
        let (meter, count) = (MutexMeter::new(metrics, "watch_hub"), metrics.kv_watchers.clone());
        let hub = WatchHub::new(&Store::at(replica.summary().revision));
        let state =
            State { hub, streams: BTreeMap::new(), access: replica.access(), kept: KeptHolds::default() };
        let watchers = Arc::new(Self {
            state: Mutex::new(state),
            meter,
            count,
            has_any: AtomicBool::new(false),
            first_added: Notify::new(),
            memory,
            compactions: Compactions::new(Arc::clone(old_state)),
            turns: Turns::start(),
        });
        compacted::track_compactions(&watchers, replica);
        let (following, replica, mut revision) = (Arc::clone(&watchers), replica.clone(), replica.revision());
        tokio::spawn(async move {
            loop {
                following.state().publish(&replica);
                // Without watchers, apply need not wake a thread for each batch.
                if following.state().hub.is_empty() {
                    let _ = timeout(IDLE_INTERVAL, following.first_added.notified()).await;
                }
                if revision.changed().await.is_err() {
                    return;
                }
            }
        });
        watchers
    }

    /// Counts the open watchers by client and keys.
    pub(super) fn census(&self) -> TrafficTables {
        /// Deliveries wait for the lock, so it is held for this many at a time.
        const BATCH: usize = 256;
        let mut tables = TrafficTables::default();
        let mut after = Bound::Unbounded;
        loop {
            let state = self.state();
            let batch = state.streams.range((after, Bound::Unbounded)).filter_map(|(id, (ready, _))| {
                Some((*id, ready.trace.clone(), KeysName::of(state.hub.keys_of(*id)?)))
            });
            let batch: Vec<_> = batch.take(BATCH).collect();
            drop(state);
            for (id, trace, keys) in &batch {
                tables.add_watcher(trace, keys);
                after = Bound::Excluded(*id);
            }
            if batch.len() < BATCH {
                return tables;
            }
        }
    }

    /// What a watcher of `stream` has to deliver next.
    fn take(
        &self,
        id: WatcherId,
        stream: &WatchStream,
        has_turn: bool,
    ) -> Result<Result<Delivery, RequestError>, Wait> {
        let mut state = self.state();
        // The hub is locked already: nothing that this view lacks can be published to it.
        let view = stream.replica.store().ok_or(Wait::Snapshot)?.view();
        // After the view was taken, so that no compaction of it is missing.
        self.compactions.hand_over(&mut state);
        if !has_turn && state.hub.is_at_large_revision(id, &view) {
            return Err(Wait::Turn);
        }
        let checked = stream.permit.judge(&view, stream.open_to, |who| state.hub.authorize(id, &view, who));
        Ok(checked.and_then(|()| Ok(state.hub.take(id, &view, DELIVERY_BYTES)?)))
    }

    fn state(&self) -> Metered<'_, MutexGuard<'_, State>> {
        self.meter.hold(self.state.lock())
    }
}

impl State {
    fn publish(&mut self, replica: &Handle) {
        let Self { hub, streams, access, .. } = self;
        let before = std::mem::replace(access, replica.access());
        // A watcher that lost its permission ends now, and not with its next change.
        if let Some(has_lost) = lost_rights(&before, access) {
            for (id, (ready, _)) in streams.iter().filter(|(_, (ready, _))| has_lost(&ready.principal)) {
                ready.add(*id);
            }
        }
        // The guard makes apply wait, and ends here. If a snapshot loads, apply announces the end of the load.
        let Some(unpublished) = replica.store().map(|store| hub.unpublished(&store)) else { return };
        hub.publish(unpublished, |id| {
            if let Some((ready, _)) = streams.get(&id) {
                ready.add(id);
            }
        });
    }
}

impl ReadyWatchers {
    fn ids(&self) -> MutexGuard<'_, BTreeSet<WatcherId>> {
        self.ids.lock()
    }

    fn add(&self, id: WatcherId) {
        self.ids().insert(id);
        self.added.notify_one();
    }

    /// Takes the one whose turn it is after `last`.
    fn take(&self, last: Option<WatcherId>) -> Option<WatcherId> {
        let mut ids = self.ids();
        let later =
            last.and_then(|last| ids.range((Bound::Excluded(last), Bound::Unbounded)).next().copied());
        let id = later.or_else(|| ids.first().copied())?;
        ids.remove(&id);
        Some(id)
    }
}

impl WatchStream {
    /// Adds a watcher of keys from the revision `from` on, which may be in the future; without it, from now on.
    ///
    /// # Errors
    /// The history from there on was compacted, or the node has no memory for more watchers.
    pub(crate) fn add_watcher(
        &mut self,
        keys: Keys,
        from: Option<Revision>,
    ) -> Result<WatcherId, RequestError> {
        let from = from.unwrap_or_else(|| self.revision().next());
        if self.first_available(from) > from {
            return Err(compacted(self.first_available(from)));
        }
        // The limit is sized for many short keys. Keys count twice, so that long ones can take only half of it.
        let bytes = WATCHER_BYTES + 2 * keys.size_bytes();
        self.memory.merge(self.watchers.memory.try_acquire(self.permit.holder(), bytes)?);
        let mut state = self.watchers.state();
        let is_first = state.hub.is_empty();
        if is_first {
            self.watchers.has_any.store(true, Ordering::Release);
            state.publish(&self.replica);
            self.watchers.first_added.notify_one();
        }
        let id = state.hub.watch(keys, Some(from));
        state.streams.insert(id, (Arc::clone(&self.ready), bytes));
        drop(state);
        self.watchers.count.inc();
        if is_first && self.stale_readers.note_read() {
            self.replica.contact_leader();
        }
        self.ids.insert(id, from.prev());
        self.begins.insert((from.prev(), id));
        self.ready.add(id);
        Ok(id)
    }

    /// Ends a watcher. False if there is none with this id.
    pub fn cancel(&mut self, id: WatcherId) -> bool {
        let is_here = self.ids.remove(&id).is_some_and(|after| self.begins.remove(&(after, id)));
        if is_here {
            self.turn.take_if(|(waiting, _)| *waiting == id);
            self.is_within_revision &= self.last != Some(id);
            let mut state = self.watchers.state();
            // Only under this lock: until it is taken, a publication can make the watcher ready again.
            self.ready.ids().remove(&id);
            state.hub.cancel(id);
            self.watchers.has_any.store(!state.hub.is_empty(), Ordering::Release);
            let bytes = state.streams.remove(&id).map_or(0, |(_, bytes)| bytes);
            drop(state);
            self.memory.shrink_to(self.memory.amount() - bytes);
            self.watchers.count.dec();
        }
        is_here
    }

    /// Waits for the next delivery of any watcher. It may have no changes: [`WatchStream::progress`] may be known then. `None` when
    /// the server stops. A watcher ends with an error if its history was compacted before it was delivered, or if it may not read
    /// its keys. Dropping the future loses nothing. The parts of a revision follow each other.
    pub(crate) async fn next_or_why(&mut self) -> Option<(WatcherId, Result<Delivery, RequestError>)> {
        loop {
            if *self.draining.borrow() {
                return None;
            }
            // Others have the runtime's thread between two looks into a long history.
            if self.looks == LOOKS_MAX {
                self.looks = 0;
                tokio::task::yield_now().await;
            }
            let has_turn = self.turn.is_some();
            let chosen = match &mut self.turn {
                Some((id, turn)) => tokio::select! {
                    () = turn.granted() => Some(*id),
                    _ = self.draining.wait_for(|draining| *draining) => return None,
                },
                None => self.last.filter(|_| self.is_within_revision),
            };
            self.turn = None;
            if let Some(id) =
                chosen.inspect(|id| _ = self.ready.ids().remove(id)).or_else(|| self.ready.take(self.last))
            {
                self.last = Some(id);
                self.looks += 1;
                match self.watchers.take(id, self, has_turn) {
                    Ok(delivery) => return Some((id, self.note_delivery(id, delivery))),
                    Err(wait) => {
                        self.ready.add(id);
                        match wait {
                            Wait::Turn => self.turn = Some((id, self.watchers.turns.join())),
                            Wait::Snapshot => tokio::select! {
                                () = self.replica.loaded() => {}
                                _ = self.draining.wait_for(|draining| *draining) => return None,
                            },
                        }
                        continue;
                    }
                }
            }
            tokio::select! {
                () = self.ready.added.notified() => {}
                _ = self.draining.wait_for(|draining| *draining) => {}
            }
        }
    }

    fn note_delivery(
        &mut self,
        id: WatcherId,
        delivery: Result<Delivery, RequestError>,
    ) -> Result<Delivery, RequestError> {
        let delivery = delivery.inspect_err(|_| _ = self.cancel(id))?;
        self.is_within_revision = delivery.is_partial;
        if delivery.more {
            self.ready.add(id);
        }
        let counted = self.counted.filter(|(counted, _)| *counted == id).map(|(_, through)| through);
        let new = &delivery.changes
            [delivery.changes.partition_point(|change| Some(change.row().revision()) <= counted)..];
        self.traffic.count_events(&self.permit.trace, new);
        self.counted = new.last().map(|last| (id, last.row().revision())).or(self.counted);
        Ok(delivery)
    }

    /// Has a watcher deliver the changes from `first` on again, as the next thing that the stream does if it `is_within_revision`.
    pub(crate) fn put_back(&mut self, id: WatcherId, first: RowRevision, is_within_revision: bool) {
        let mut state = self.watchers.state();
        state.hub.put_back(id, first, is_within_revision);
        // Under the lock, so that nobody takes the watcher for one that has received everything.
        self.ready.add(id);
        self.is_within_revision = is_within_revision;
    }

    /// All changes up to this revision were delivered to all watchers of the stream. `None` if some are yet to come, or a
    /// watcher begins later.
    #[must_use]
    pub fn progress(&self) -> Option<Revision> {
        let state = self.published();
        let revision = state.hub.revision();
        let have_begun = self.begins.last().is_none_or(|(after, _)| *after <= revision);
        (self.ready.ids().is_empty() && have_begun).then_some(revision)
    }

    /// Returns a revision, and the watchers that have begun and have received all their changes up to it.
    #[must_use]
    pub fn synced(&self) -> (Revision, BTreeSet<WatcherId>) {
        let state = self.published();
        let (revision, ready) = (state.hub.revision(), self.ready.ids().clone());
        drop(state);
        let begun = self.begins.iter().take_while(|(after, _)| *after <= revision);
        (revision, begun.map(|(_, id)| *id).filter(|id| !ready.contains(id)).collect())
    }

    /// Whether [`WatchStream::progress`] is unknown only because a watcher begins at a future revision.
    #[must_use]
    pub fn waits_only_for_future(&self) -> bool {
        let state = self.published();
        self.ready.ids().is_empty()
            && self.begins.last().is_some_and(|(after, _)| *after > state.hub.revision())
    }

    /// Locks the state, with all changes of the store offered. No watcher becomes ready while it is locked.
    fn published(&self) -> Metered<'_, MutexGuard<'_, State>> {
        // A client may know a revision that no watcher was offered yet, and ask whether the watch is so far.
        let mut state = self.watchers.state();
        if state.hub.revision() < self.revision() {
            state.publish(&self.replica);
        }
        state
    }

    /// The revision of the store.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.replica.summary().revision
    }

    /// The lowest revision from `revision` on that was neither compacted nor skipped by a restore.
    #[must_use]
    pub fn first_available(&self, revision: Revision) -> Revision {
        let available = self.replica.store().map(|store| store.first_available(revision));
        available.unwrap_or_else(|| revision.max(self.compact_revision()))
    }

    /// The first revision whose changes can still be watched.
    #[must_use]
    pub fn compact_revision(&self) -> Revision {
        self.replica.summary().compact_revision
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        while let Some(id) = self.ids.keys().next().copied() {
            self.cancel(id);
        }
    }
}

impl Watch {
    pub(crate) fn new(
        mut stream: WatchStream,
        keys: Keys,
        after: Option<Revision>,
    ) -> Result<Self, RequestError> {
        // The last revision of all has none behind it.
        let through = after.unwrap_or_else(|| stream.revision()).min(Revision(u64::MAX - 1));
        let id = stream.add_watcher(keys.clone(), Some(through.next()))?;
        Ok(Self { stream, id, through, is_within_revision: false, keys })
    }

    pub(crate) fn permit(&self) -> &Permit {
        &self.stream.permit
    }

    /// As [`Watch::next_changes`], with a line in the audit log if the watch loses its permission.
    pub(crate) async fn next_audited(&mut self, audit: &AuditOps) -> Result<Option<Delivery>, RequestError> {
        self.next_changes()
            .await
            .inspect_err(|error| audit.note_cancelled(self.permit(), Some(&self.keys), error))
    }

    /// As [`WatchStream::put_back`].
    pub(crate) fn put_back(&mut self, first: RowRevision, is_within_revision: bool) {
        self.through = first.main.prev();
        self.is_within_revision = is_within_revision;
        self.stream.put_back(self.id, first, is_within_revision);
    }

    /// Waits for the next changes, or the end of a revision that has come in parts. `None` when the server stops. Dropping the future
    /// loses nothing.
    ///
    /// # Errors
    /// The history that this watch had yet to receive was compacted, or it may not read its keys any more.
    pub(crate) async fn next_changes(&mut self) -> Result<Option<Delivery>, RequestError> {
        while let Some((_, delivery)) = self.stream.next_or_why().await {
            let delivery = delivery?;
            let was_within = std::mem::replace(&mut self.is_within_revision, delivery.is_partial);
            if !delivery.changes.is_empty() || (was_within && !delivery.is_partial) {
                self.through = delivery.through;
                return Ok(Some(delivery));
            }
        }
        Ok(None)
    }

    /// All matching changes up to this revision were delivered.
    #[must_use]
    pub fn through(&self) -> Revision {
        self.stream.progress().unwrap_or(self.through)
    }
}

#[cfg(test)]
mod tests;
