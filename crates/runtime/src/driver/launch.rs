//! Gives the parts of a replica their threads, and connects them with queues.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;

use crossbeam_channel::{Receiver, Sender, bounded};
use kuberaft_core::health::Stage;
use kuberaft_platform::metrics::Metrics;
use kuberaft_replica::parts::recovery::RecoveredReplica;
use kuberaft_replica::parts::turn::{Credits, LaneLimits};
use kuberaft_replica::parts::{Apply, ReplicaLog, ReplicaParts, SharedStore, StartSettings, start_replica};
use kuberaft_replica::storage::files::{Files, OsFiles};
use kuberaft_replica::storage::state::{CheckpointStore, SledStore};
use kuberaft_types::{ClusterId, NodeId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::apply_thread::{self, Applier, ApplyOutlets};
use super::checkpoint::{CheckpointOutlets, CheckpointReport};
use super::core_thread::{self, ApplyWay, CoreQueues, CoreSender, CoreTurns, SharedCore};
use super::handle::ReplicaFeeds;
use super::log_thread::LogOutlets;
use super::observe::Observer;
use super::repair_thread::Caretaker;
use super::shutdown::Threads;
use super::snapshots::{self, SnapshotInbox, SnapshotPort};
use super::space_thread::{Claimants, FreeSpaceWatch};
use super::supervised::ReplicaLinks;
use super::{
    DriverSettings, FreeBytes, Handle, Inbox, Outlets, RunningReplica, checkpoint, clock, inbox, log_thread,
    messages, scrub_thread, segments_thread,
};
use crate::time_slice;

/// Batches of changes that may wait for the checkpoint.
const CHECKPOINT_QUEUE: usize = 1024;

/// The node on which a replica runs.
pub struct ReplicaHost {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// This node.
    pub node_id: NodeId,
    /// How much room its disk has left.
    pub free_bytes: FreeBytes,
    /// What to count in.
    pub metrics: Metrics,
    /// Limits of admission control.
    pub lanes: LaneLimits,
}

/// Runs a replica on the real disk. It is not generic, so the threads are compiled in this crate, which is optimized, and not in
/// the caller's.
///
/// # Errors
/// The system gives no more threads.
#[inline(never)]
pub fn launch_on_disk(
    replica: RecoveredReplica<OsFiles, SledStore>,
    host: ReplicaHost,
    settings: &DriverSettings,
    connect: &dyn Fn(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    launch(replica, host, settings, connect)
}

fn start_settings(settings: &DriverSettings, lanes: LaneLimits) -> StartSettings {
    StartSettings {
        first_id: getrandom::u64().unwrap_or(clock::now().0),
        credits: Credits::default(),
        lanes,
        checkpoint_interval: settings.checkpoint_interval,
        disk_reserve_bytes: settings.disk_reserve_bytes,
    }
}

fn new_feeds(
    state: &impl CheckpointStore,
    apply: &Apply,
    renewals: kuberaft_core::kv::Renewals,
) -> ReplicaFeeds {
    // Before the first look at the free space, which decides whether the room for a rewrite is held.
    let checkpoints = Arc::new(CheckpointReport::of(state, apply.store().stored_bytes()));
    let links = Arc::new(ReplicaLinks { renewals, checkpoints, ..ReplicaLinks::default() });
    ReplicaFeeds { cache: state.value_cache(), links, ..ReplicaFeeds::default() }
}

fn checkpoint_outlets(links: &ReplicaLinks, done: Sender<messages::Completion>) -> CheckpointOutlets {
    let timer = Arc::clone(&links.timers[Stage::Checkpoint]);
    CheckpointOutlets { done, report: Arc::clone(&links.checkpoints), timer }
}

fn log_outlets<F: Files>(
    links: &ReplicaLinks,
    done: CoreSender<messages::Completion>,
    segments: Sender<messages::SegmentJob<F>>,
    send: super::Send,
) -> LogOutlets<F> {
    let timer = Arc::clone(&links.timers[Stage::Log]);
    LogOutlets {
        done,
        core: Arc::clone(&links.inputs),
        segments,
        send,
        report: Arc::clone(&links.log),
        timer,
    }
}

fn space_watch<F: Files, S: CheckpointStore>(
    links: &ReplicaLinks,
    settings: &DriverSettings,
    log: &mut ReplicaLog<F, S>,
    free_bytes: FreeBytes,
    metrics: &Metrics,
) -> FreeSpaceWatch {
    let claimants = Claimants {
        log_directory: log.wal().directory().to_owned(),
        segment_bytes: log.segment_bytes(),
        checkpoints: Arc::clone(&links.checkpoints),
        ration: Arc::clone(&links.ration),
    };
    FreeSpaceWatch::new(
        settings.disk_reserve_bytes,
        free_bytes,
        claimants,
        Arc::clone(&links.inputs),
        metrics,
    )
}

/// Starts the thread that watches free space; it ends once what is returned is dropped.
fn watch_space(
    threads: &mut Threads,
    watch: FreeSpaceWatch,
    done: Sender<messages::Completion>,
) -> std::io::Result<Sender<()>> {
    let (lives, stop) = bounded(0);
    threads.spawn("space", move |_| {
        watch.run(&stop, &done);
        Ok(())
    })?;
    Ok(lives)
}

/// Starts the threads that find and repair damage; they end once the sender is dropped.
#[expect(clippy::type_complexity, reason = "a pair")]
fn take_care<F: Files, S: CheckpointStore>(
    threads: &mut Threads,
    (state, store): (&Arc<Mutex<S>>, &SharedStore),
    feeds: &ReplicaFeeds,
    settings: &DriverSettings,
    metrics: &Metrics,
) -> std::io::Result<(Arc<Caretaker<F, S>>, Sender<()>)> {
    let (lives, stop) = bounded(0);
    let keeper = Arc::new(Caretaker {
        state: Arc::clone(state),
        store: store.clone(),
        cache: feeds.cache.clone().unwrap_or_default(),
        damage: Arc::clone(&feeds.links.damage),
        attention: Arc::clone(&feeds.links.attention),
        log: Arc::clone(&feeds.links.log),
        metrics: metrics.clone(),
        scrub_interval: settings.log_scrub_interval,
        stop,
        segments: Mutex::default(),
        log_failures: Mutex::default(),
    });
    // The start may have found damage, and a peer must not take this member for sound until the first round.
    keeper.publish_damage();
    let (scrubs, repairs) = (Arc::clone(&keeper), Arc::clone(&keeper));
    threads.spawn("scrub", move |_| scrub_thread::run(&scrubs))?;
    threads.spawn("repair", move |_| repairs.keep_repairing())?;
    Ok((keeper, lives))
}

fn start_apply(
    threads: &mut Threads,
    applier: Applier,
    credits: Credits,
    done: CoreSender<messages::Completion>,
    stop: &Receiver<()>,
) -> std::io::Result<ApplyWay> {
    let ((queue, jobs), applier, stop) =
        (sync_channel(credits.apply + 1), Arc::new(std::sync::Mutex::new(applier)), stop.clone());
    let way = ApplyWay { queue, applier: Arc::downgrade(&applier) };
    threads.spawn("apply", move |beat| apply_thread::run(&applier, &jobs, &done, &stop, beat))?;
    Ok(way)
}

/// Makes the queues, has `connect` give them to clients and peers, and starts the threads.
pub(crate) fn launch<F: Files, S: CheckpointStore>(
    replica: RecoveredReplica<F, S>,
    ReplicaHost { cluster_id, node_id, free_bytes, metrics, lanes }: ReplicaHost,
    settings: &DriverSettings,
    connect: impl FnOnce(&Handle, &Inbox) -> Outlets,
) -> std::io::Result<(Handle, RunningReplica)> {
    let (begin, start) = (clock::now(), start_settings(settings, lanes));
    let (credits, (requests_in, requests)) = (start.credits, bounded(settings.request_queue));
    let ReplicaParts { dispatcher, mut log, apply, checkpointer, receiving, store, state, shelf } =
        start_replica(replica, start, begin);
    let (messages_in, messages) = bounded(settings.message_queue);
    // One for each job on its way; the log's thread may add one more when it fails, the segments' one now and then.
    let (done_in, done) = bounded(2 * (credits.log + credits.apply));
    // A receiver of the standard library sleeps at once. One of crossbeam spins and yields first, after each job.
    let (log_jobs_in, log_jobs) = sync_channel(credits.log + 1);
    let (changes_in, changes) = checkpoint::queue(CHECKPOINT_QUEUE);
    let (segments_in, segments) = bounded(2);

    let shared = SharedCore::default();
    let (core, ids) = (dispatcher.core(), (cluster_id, node_id));
    let status = core_thread::status(ids, core.applied(), core.raft().status(begin), Arc::default(), begin);
    let status = Arc::new(RwLock::new(status));
    let mut threads = Threads::default();
    let feeds = new_feeds(&*state.lock(), &apply, core.renewals().clone());
    let (events, samples) = (feeds.events.clone(), feeds.samples.clone());
    let (stamps, links) = (feeds.stamps.clone(), Arc::clone(&feeds.links));
    links.ration.lock().archived = log.hold().archived;
    let snapshots = Arc::new(SnapshotInbox {
        receiving: Mutex::new(receiving),
        state: Arc::clone(&state),
        status: Arc::clone(&status),
        done: done_in.clone(),
        failures: threads.reporter(),
        free_bytes: Arc::clone(&free_bytes),
        ration: Arc::clone(&links.ration),
        intake: Arc::clone(&links.intake),
        attention: Arc::clone(&links.attention),
        metrics: metrics.clone(),
    });
    let waiting = inbox::InboxBudget::new(settings.message_queue_bytes);
    let port = Arc::new(SnapshotPort(Arc::downgrade(&snapshots)));
    let inbox = Inbox::new(shared.sender(messages_in), waiting, done_in.clone(), port);
    let (revision, revisions) = watch::channel(apply.checkpoint().revision);
    let (keeper, care_lives) = take_care(&mut threads, (&state, &store), &feeds, settings, &metrics)?;
    let to_core = shared.sender(requests_in.clone());
    let handle = Handle::new(to_core, store, revisions, Arc::clone(&status), feeds, &metrics);
    let Outlets { send, send_snapshot, on_configuration } = connect(&handle, &inbox);
    let (send, send_snapshot) = (samples.of_messages(send), samples.of_snapshots(send_snapshot));

    let watch = space_watch(&links, settings, &mut log, free_bytes, &metrics);
    let limits =
        log_thread::LogLimits { disk: Arc::clone(&watch.verdict), ration: Arc::clone(&links.ration) };
    let space_lives = watch_space(&mut threads, watch, done_in.clone())?;
    threads.spawn("checkpoint", {
        let (outlets, caretaker) = (checkpoint_outlets(&links, done_in.clone()), Arc::clone(&keeper));
        // All of its work is the disk's.
        move |_| checkpoint::run_supervised(checkpointer, &changes, &outlets, &snapshots, &caretaker)
    })?;
    let waiting = metrics.queue_length.with_label_values(&["segments"]);
    threads.spawn("segments", move |_| segments_thread::run(&segments, &waiting))?;
    let (timer, core) = (Arc::clone(&links.timers[Stage::Apply]), Arc::clone(&links.core));
    let outlets = ApplyOutlets { changes: changes_in, revision, stamps, timer, core, send_snapshot };
    let applier = Applier::new(apply, outlets, &metrics);
    let to_apply = start_apply(&mut threads, applier, credits, shared.sender(done_in.clone()), &keeper.stop)?;
    let outlets = log_outlets(&links, shared.sender(done_in), segments_in, Arc::clone(&send));
    threads.spawn("log", move |beat| {
        time_slice::shorten();
        let _ends_others = (care_lives, space_lives);
        log_thread::run(log, &log_jobs, &limits, &outlets, &keeper, beat)
    })?;
    let (inputs, attention) = (Arc::clone(&links.inputs), Arc::clone(&links.attention));
    let queues =
        CoreQueues { done, messages, requests, log: log_jobs_in, apply: to_apply, inputs, attention };
    let observer = Observer::new(node_id, metrics, on_configuration, events, Arc::clone(&links.core));
    let drop_snapshot = snapshots::dropper(shelf);
    threads.spawn("core", move |beat| {
        shared.run(CoreTurns::new(dispatcher, queues, send, drop_snapshot, observer, status), beat)
    })?;
    Ok((handle, threads.running(requests_in)))
}
