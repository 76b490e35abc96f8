//! Runs a replica: a thread each for core, log, apply, checkpoint and segment preparation, bounded queues between them.
//!
//! ```text
//!  clients ──▶ ┌──────┐ appends, acknowledgements ┌─────┐ promises ──▶ peers
//!  peers ────▶ │ core │ ────────────────────────▶ │ log │
//!  (done) ───▶ └──────┘ ◀── durable, loaded ───── └─────┘
//!                 │ committed entries, confirmed reads
//!                 ▼
//!              ┌───────┐ answers ──▶ clients      ┌────────────┐
//!              │ apply │ ───────── changes ─────▶ │ checkpoint │ (sled)
//!              └───────┘                          └────────────┘
//! ```
//!
//! The core never blocks: it holds credits for the queues of log and apply, and takes no new messages or requests
//! without one for the log. What waits for apply is bounded by the core, in bytes. Queues back to the core have room
//! for every outstanding job.

mod apply_thread;
mod checkpoint;
mod clock;
mod core_thread;
mod events;
mod gathering;
mod handle;
mod inbox;
mod log_thread;
#[cfg(any(test, feature = "fuzzing"))]
#[allow(clippy::unwrap_used, dead_code, reason = "for tests, and for fuzz targets, which use less of it")]
mod memory_replica;
mod messages;
mod observe;
mod samples;
mod scrub_thread;
mod segments_thread;
mod shutdown;
mod snapshots;
mod space_thread;
mod stamps;

use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use crossbeam_channel::{Sender, bounded};
use tokio::sync::watch;

use self::shutdown::Threads;
use crate::metrics::Metrics;
use crate::raft::Message;
use crate::replica::snapshot::{Receiving, Shelf};
use crate::replica::turn::{Credits, LaneLimits};
use crate::replica::{Apply, Checkpointer, Core, ReplicaLog, SharedStore};
use crate::storage::StateStore;
use crate::storage::files::{Files, OsFiles};
use crate::storage::space::Space;
use crate::storage::state::SledState;
use crate::storage::state::internal::value_file_bytes;
use crate::storage::wal::Options;
use crate::time_slice;
use crate::types::{ClusterId, NodeId};

use apply_thread::ApplyQueues;
use core_thread::{CoreQueues, CoreTurns, SharedCore};
use handle::ReplicaFeeds;
use samples::Samples;
use snapshots::SnapshotInbox;
use space_thread::FreeSpaceWatch;

pub use clock::now;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub use handle::MemoryReplica;
/// The earlier name of [`WriteOutcome`], for programs that use `api::client`.
#[doc(hidden)]
pub use handle::WriteOutcome as Outcome;
pub use handle::{
    AdminRefusal, Change, Configuration, Entry, EventStream, Events, Handle, LogPage, Member, NewMember,
    NextEvent, Observation, Observed, Payload, PeerStatus, Refusal, RefusalReason, ReplicaStatus, RoleName,
    Sample, SampleStream, Save, StoreGuard, StoreSummary, WriteOutcome, WriteSource, unix_ms,
};
pub use inbox::Inbox;
pub use shutdown::{ReplicaFailure, RunningReplica};
pub use snapshots::SendSnapshot;
pub use space_thread::FreeBytes;

/// Batches of changes that may wait for the checkpoint.
const CHECKPOINT_QUEUE: usize = 1024;

/// Limits and intervals of the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriverSettings {
    /// Clients' requests that may wait for the core; one more is refused as overloaded.
    pub request_queue: usize,
    /// Peers' messages that may wait for the core; one more is dropped.
    pub message_queue: usize,
    /// The same in bytes; one message always fits.
    pub message_queue_bytes: usize,
    /// Time between checkpoints of the applied state.
    pub checkpoint_interval: Duration,
    /// With less free space on the data directory's disk the node takes no entries; in bytes, 0: never.
    pub disk_reserve_bytes: u64,
    /// Time between two times that the log's older segments are read again; zero: never.
    pub log_scrub_interval: Duration,
}

impl Default for DriverSettings {
    fn default() -> Self {
        Self {
            request_queue: 16_384,
            message_queue: 4_096,
            message_queue_bytes: 32 << 20,
            checkpoint_interval: Duration::from_secs(1),
            disk_reserve_bytes: Space::default_reserve_bytes(&Options::default()),
            log_scrub_interval: Duration::from_hours(24),
        }
    }
}

/// Hands a message to the transport; false if it was dropped.
pub type Send = Arc<dyn Fn(NodeId, Message) -> bool + std::marker::Send + Sync>;

/// Told of every configuration that comes into force, within a turn of the core.
pub type OnConfiguration = Box<dyn FnMut(&Configuration) + std::marker::Send>;

/// A recovered replica.
pub struct Replica<F: Files, S: StateStore> {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// This node.
    pub node_id: NodeId,
    /// Part one.
    pub core: Core,
    /// Part two.
    pub log: ReplicaLog<F, S>,
    /// Part three.
    pub apply: Apply,
    /// The state that apply changes and readers read.
    pub store: SharedStore,
    /// Where the checkpoint goes.
    pub state: Arc<Mutex<S>>,
    /// Where received snapshots wait.
    pub shelf: Shelf<S::Staging>,
    /// How much room its disk has left.
    pub free_bytes: FreeBytes,
    /// What to count in.
    pub metrics: Metrics,
}

/// What a replica sends, and to whom.
pub struct Outlets {
    /// To the peers.
    pub send: Send,
    /// Snapshots to the peers.
    pub send_snapshot: SendSnapshot,
    /// Told of configurations.
    pub on_configuration: OnConfiguration,
}

/// As [`start`], for a replica on the real disk. It is not generic, so the threads are compiled in this crate, which is
/// optimized, and not in the caller's.
///
/// # Errors
/// The system gives no more threads.
#[inline(never)]
pub fn start_on_disk(
    replica: Replica<OsFiles, SledState>,
    settings: &DriverSettings,
    connect: &dyn Fn(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    start_on_disk_with(replica, settings, LaneLimits::default(), connect)
}

/// As [`start_on_disk`], with other limits of admission control than the defaults.
///
/// # Errors
/// The system gives no more threads.
#[inline(never)]
pub fn start_on_disk_with(
    replica: Replica<OsFiles, SledState>,
    settings: &DriverSettings,
    lanes: LaneLimits,
    connect: &dyn Fn(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    start_with(replica, (settings, lanes), connect)
}

/// Makes the queues, has `connect` give them to clients and peers, and starts the threads.
///
/// # Errors
/// The system gives no more threads.
pub fn start<F: Files, S: StateStore>(
    replica: Replica<F, S>,
    settings: &DriverSettings,
    connect: impl FnOnce(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    start_with(replica, (settings, LaneLimits::default()), connect)
}

/// Starts the thread that watches free space; it ends once what is returned is dropped.
fn watch_space(
    threads: &mut Threads,
    watch: FreeSpaceWatch,
    (state, apply): (&Mutex<impl StateStore>, &Apply),
    reserve_bytes: u64,
    done: Sender<messages::Completion>,
) -> std::io::Result<Sender<()>> {
    let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
    state.set_disk_limits(reserve_bytes, value_file_bytes(reserve_bytes));
    // Before the first look, which decides whether that room is held.
    watch.room.set_rewrite_bytes(state.rewrite_room_bytes(apply.store().size_bytes()));
    let (lives, stop) = bounded(0);
    threads.spawn("space", move |_| {
        watch.run(&stop, &done);
        Ok(())
    })?;
    Ok(lives)
}

fn start_with<F: Files, S: StateStore>(
    replica: Replica<F, S>,
    (settings, lanes): (&DriverSettings, LaneLimits),
    connect: impl FnOnce(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    let Replica { cluster_id, node_id, core, mut log, apply, store, state, shelf, free_bytes, metrics } =
        replica;
    let (credits, (requests_in, requests)) = (Credits::default(), bounded(settings.request_queue));
    let (messages_in, messages) = bounded(settings.message_queue);
    // One for each job on its way; the log's thread may add one more when it fails, the segments' one now and then.
    let (done_in, done) = bounded(2 * (credits.log + credits.apply));
    // A receiver of the standard library sleeps at once. One of crossbeam spins and yields first, after each job.
    let (log_jobs_in, log_jobs) = sync_channel(credits.log + 1);
    let (apply_jobs_in, apply_jobs) = sync_channel(credits.apply + 1);
    let (changes_in, changes) = checkpoint::queue(CHECKPOINT_QUEUE);
    let (segments_in, segments) = bounded(2);

    let (shared, events, samples) = (SharedCore::default(), Events::default(), Samples::default());
    let (begin, ids) = (clock::now(), (cluster_id, node_id));
    let status = core_thread::status(ids, core.applied(), core.raft().status(begin), Arc::default(), begin);
    let status = Arc::new(RwLock::new(status));
    let mut threads = Threads::default();
    let snapshots = Arc::new(SnapshotInbox {
        receiving: Mutex::new(Receiving::new(shelf.clone(), settings.disk_reserve_bytes)),
        state: Arc::clone(&state),
        status: Arc::clone(&status),
        done: done_in.clone(),
        failures: threads.reporter(),
        free_bytes: Arc::clone(&free_bytes),
        metrics: metrics.clone(),
    });
    let waiting = inbox::InboxBudget::new(settings.message_queue_bytes);
    let inbox = Inbox::new(shared.sender(messages_in), waiting, done_in.clone(), snapshots.clone());
    let (revision, revisions) = watch::channel(apply.checkpoint().revision);
    let feeds = ReplicaFeeds { events: events.clone(), samples: samples.clone(), ..ReplicaFeeds::default() };
    let (stamps, room, reserve_bytes) =
        (feeds.stamps.clone(), feeds.room.clone(), settings.disk_reserve_bytes);
    let to_core = shared.sender(requests_in.clone());
    let handle = Handle::new(to_core, store, revisions, Arc::clone(&status), feeds, &metrics);
    let Outlets { send, send_snapshot, on_configuration } = connect(&handle, &inbox);
    let (send, send_snapshot) = (samples.of_messages(send), samples.of_snapshots(send_snapshot));
    let interval = settings.log_scrub_interval;
    let scrub_lives = scrub_thread::start(&mut threads, log.wal().scrub(), &state, interval, &metrics)?;
    let watch = FreeSpaceWatch::new(reserve_bytes, free_bytes, room.clone(), &metrics);
    let space_lives = watch_space(&mut threads, watch, (&state, &apply), reserve_bytes, done_in.clone())?;
    threads.spawn("checkpoint", {
        let checkpointer = Checkpointer::new(now(), settings.checkpoint_interval, apply.view_wanted());
        let (done, metrics, room) = (done_in.clone(), metrics.clone(), room.clone());
        let every_round = move || snapshots.expire();
        // All of its work is the disk's.
        move |_| checkpoint::run(checkpointer, &state, &changes, (&done, &room), every_round, &metrics)
    })?;
    let waiting = metrics.queue_length.with_label_values(&["segments"]);
    threads.spawn("segments", move |_| segments_thread::run(&segments, &waiting))?;
    threads.spawn("apply", {
        let (metrics, done) = (metrics.clone(), shared.sender(done_in.clone()));
        let queues =
            ApplyQueues { jobs: apply_jobs, done, changes: changes_in, revision, stamps, room: room.clone() };
        move |beat| apply_thread::run(apply, queues, &send_snapshot, &metrics, beat)
    })?;
    threads.spawn("log", {
        let (send, metrics, done) = (Arc::clone(&send), metrics.clone(), shared.sender(done_in));
        let room = room.clone();
        move |beat| {
            time_slice::shorten();
            let _ends_others = (scrub_lives, space_lives);
            log_thread::run((log, reserve_bytes, room), &log_jobs, &done, &segments_in, &send, &metrics, beat)
        }
    })?;
    threads.spawn("core", {
        let queues = CoreQueues { done, messages, requests, log: log_jobs_in, apply: apply_jobs_in, room };
        let observer = observe::Observer::new(node_id, metrics.clone(), on_configuration, events);
        let drop_snapshot = snapshots::dropper(shelf);
        move |beat| {
            shared.run(CoreTurns::new((core, lanes), queues, send, drop_snapshot, observer, status), beat)
        }
    })?;
    Ok((handle, threads.running(requests_in)))
}
