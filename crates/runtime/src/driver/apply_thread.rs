//! Apply's thread: changes the state, answers clients, passes changes to the checkpoint.
//!
//! While it is idle, the core applies a [light](BatchApply::is_light) batch in its own turn, because that takes less time than waking the thread.

use std::mem::take;
use std::sync::mpsc::{Receiver, RecvError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kuberaft_core::health::StageTimer;
use kuberaft_core::kv::{StateRecord, View};
use kuberaft_platform::metrics::{IntGauge, Metrics, MutexMeter};
use kuberaft_raft::{ApplyInput, Event, Refusal, RefusalReason};
use kuberaft_replica::parts::archive::StateStamp;
use kuberaft_replica::parts::turn::ApplyJob;
use kuberaft_replica::parts::{Apply, ApplyError, BatchOutput, HistoryCut};
use kuberaft_types::{LogIndex, Revision};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::watch;

use super::checkpoint::ChangesIn;
use super::core_thread::CoreSender;
use super::defragmenter::Defragmenter;
use super::messages::{Callers, Completion};
use super::observe::CoreReport;
use super::shutdown::ReplicaFailure;
use super::snapshots::SendSnapshot;
use super::stamps::Stamps;
use super::{clock, unix_ms};
use crate::supervision::Beat;

/// After this time without a job, the node counts as idle.
const IDLE_AFTER: Duration = Duration::from_millis(5);

/// etcd's default for a slow apply.
const SLOW_APPLY: Duration = Duration::from_millis(100);

const VALUE_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Where the effects of a batch go.
pub(super) struct ApplyOutlets {
    pub(super) changes: ChangesIn,
    /// Announces each new revision of the store, and each loaded snapshot.
    pub(super) revision: watch::Sender<Revision>,
    pub(super) stamps: Stamps,
    pub(super) timer: Arc<StageTimer>,
    pub(super) core: Arc<CoreReport>,
    pub(super) send_snapshot: SendSnapshot,
}

/// Apply, with what goes with each batch. Its thread owns it, and the core may borrow it.
pub(super) struct Applier {
    apply: Apply,
    outlets: ApplyOutlets,
    metrics: Metrics,
    history: HistoryWatch,
    defragmenter: Defragmenter,
    is_full: [bool; 2],
    access_index: LogIndex,
    waiting: IntGauge,
    meter: MutexMeter,
}

/// An idle node frees what a compaction has left and closes the holes, until a job comes. A busy node does a little with each batch.
fn next_job(
    applier: &Mutex<Applier>,
    jobs: &Receiver<ApplyJob<Callers>>,
) -> Result<ApplyJob<Callers>, RecvError> {
    let is_tidy = locked(applier).is_tidy();
    if !is_tidy && let Ok(job) = jobs.recv_timeout(IDLE_AFTER) {
        return Ok(job);
    }
    loop {
        match jobs.try_recv() {
            Ok(job) => return Ok(job),
            Err(_) if !is_tidy && locked(applier).tidy() => {}
            Err(_) => return jobs.recv(),
        }
    }
}

/// Shows what the state is like now. Logs when its alarm begins or ends; `is_full` is what it was before.
fn show(state: &View, metrics: &Metrics, is_full: &mut [bool; 2]) {
    let gauge = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    metrics.kv_keys.set(gauge(state.len() as u64));
    metrics.kv_bytes.set(gauge(state.live_bytes()));
    metrics.kv_history_bytes.set(gauge(state.history_bytes()));
    metrics.kv_compact_revision.set(gauge(state.compact_revision().0));
    metrics.kv_leases.set(gauge(state.lease_count()));
    metrics.kv_memory_bytes.set(gauge(state.memory_bytes()));
    let quotas = [
        ("quota", state.quota(), state.live_bytes(), &metrics.kv_quota_bytes),
        ("memory quota", state.memory_quota(), state.memory_bytes(), &metrics.kv_memory_quota_bytes),
    ];
    for ((name, quota, bytes, shown), is_full) in quotas.into_iter().zip(is_full) {
        let Some(quota) = quota else { continue };
        shown.set(gauge(quota.bytes));
        match (std::mem::replace(is_full, quota.is_exceeded), quota.is_exceeded) {
            (false, true) => tracing::warn!(
                bytes,
                quota_bytes = quota.bytes,
                "the store has reached its {name}: puts are rejected"
            ),
            (true, false) => {
                tracing::info!(bytes, quota_bytes = quota.bytes, "the store is below its {name} again");
            }
            _ => {}
        }
    }
}

fn count_batch(changes: &[StateRecord], took: Duration, metrics: &Metrics) {
    metrics.raft_apply_duration_seconds.observe(took.as_secs_f64());
    metrics.slow_apply_total.inc_by((took > SLOW_APPLY).into());
    let (mut puts, mut deletes, mut txns) = (0, 0, 0);
    for change in changes {
        let rows = match change {
            StateRecord::Row(row) => std::slice::from_ref(row),
            StateRecord::Deletions(rows) => rows,
            _ => continue,
        };
        for row in rows {
            if row.is_deletion() {
                deletes += 1;
            } else {
                puts += 1;
            }
            txns += u64::from(row.revision().sub == 1);
        }
    }
    metrics.mvcc_put_total.inc_by(puts);
    metrics.mvcc_delete_total.inc_by(deletes);
    metrics.mvcc_txn_total.inc_by(txns);
}

/// Gives the retention of history its clock, and reports when history is cut short.
struct HistoryWatch {
    /// By the clock that the log counts by, which also runs while the machine is suspended.
    last_entry_at: kuberaft_types::Instant,
    logged_at: Option<Instant>,
}

impl HistoryWatch {
    /// A busy node cuts every few seconds.
    const LOG_INTERVAL: Duration = Duration::from_mins(10);

    fn new(metrics: &Metrics) -> Self {
        // An alert on the increase of a counter misses its first count unless the series starts at zero.
        for cause in HistoryCut::ALL {
            metrics.kv_history_cuts_total.with_label_values(&[cause.name()]);
        }
        Self { last_entry_at: clock::now(), logged_at: None }
    }

    fn before_batch(&mut self, apply: &mut Apply, has_entries: bool, core: &CoreReport) {
        let now = clock::now();
        if has_entries {
            self.last_entry_at = now;
        }
        apply.observe(now.since(self.last_entry_at), core.rejects_growth());
    }

    fn after_batch(&mut self, apply: &mut Apply, now: Instant, metrics: &Metrics) {
        for cause in apply.take_history_cuts().into_iter().map(HistoryCut::name) {
            metrics.kv_history_cuts_total.with_label_values(&[cause]).inc();
            if self.logged_at.is_none_or(|at| now - at >= Self::LOG_INTERVAL) {
                self.logged_at = Some(now);
                let revision = apply.store().compact_revision().0;
                tracing::info!(cause, revision, "history was compacted before its retention had passed");
            }
        }
    }
}

fn stamp(apply: &Apply) -> StateStamp {
    let store = apply.store();
    StateStamp {
        index: apply.applied(),
        unix_ms: unix_ms(),
        revision: store.revision(),
        digest: store.digest(),
    }
}

/// Applies a batch, and waits for a value as long as the disk, a peer or a snapshot may yet supply it. Returns false if the replica stops first.
fn apply_patiently(
    apply: &mut Apply,
    mut inputs: Vec<ApplyInput>,
    out: &mut BatchOutput,
    (stop, beat): (&crossbeam_channel::Receiver<()>, &Beat),
) -> Result<bool, ApplyError> {
    let mut first_failure = None;
    while let Err(failure) = apply.apply_batch(inputs, out) {
        let failing_for = first_failure.get_or_insert_with(Instant::now).elapsed();
        inputs = apply.take_interrupted(failing_for).ok_or(failure)?;
        // A restart would not help.
        beat.waits();
        if stop.recv_timeout(VALUE_RETRY_INTERVAL).is_err_and(|error| error.is_disconnected()) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn loads_snapshot(job: &ApplyJob<Callers>) -> bool {
    job.inputs.iter().any(|input| matches!(input, ApplyInput::Install { .. }))
}

impl Applier {
    pub(super) fn new(apply: Apply, outlets: ApplyOutlets, metrics: &Metrics) -> Self {
        let (mut is_full, access_index) = ([false; 2], apply.store().access_index());
        show(&apply.store(), metrics, &mut is_full);
        outlets.stamps.note(stamp(&apply));
        let waiting = metrics.queue_length.with_label_values(&["checkpoint"]);
        let (history, meter) = (HistoryWatch::new(metrics), MutexMeter::new(metrics, "store"));
        let (metrics, defragmenter) = (metrics.clone(), Defragmenter::new());
        Self { apply, outlets, metrics, history, defragmenter, is_full, access_index, waiting, meter }
    }

    fn is_tidy(&self) -> bool {
        self.apply.store().is_swept() && !self.defragmenter.is_running()
    }

    /// Does a fraction of a millisecond of work on the memory. Returns false if there is no more to do.
    fn tidy(&mut self) -> bool {
        self.apply.sweep() || self.defragment(&[])
    }

    fn defragment(&mut self, written: &[StateRecord]) -> bool {
        self.defragmenter.observe(&self.apply.store(), Instant::now());
        self.defragmenter.is_running()
            && self.defragmenter.advance(&mut self.apply, written.iter().map(StateRecord::footprint).sum())
    }

    /// Returns whether [`Applier::do_light`] would finish `job` without waiting for anything.
    pub(super) fn is_free_for(&self, job: &ApplyJob<Callers>) -> bool {
        job.cuts.is_empty() && self.apply.is_light(&job.inputs) && self.outlets.changes.has_room()
    }

    pub(super) fn do_light(&mut self, mut job: ApplyJob<Callers>) -> Completion {
        let mut out = BatchOutput::default();
        let applied = self
            .execute(&mut job, &mut out, |apply, inputs, out| apply.apply_batch(inputs, out).map(|()| true));
        applied.expect("a light entry has been decoded, and reads no value");
        let done = self.respond(job, &mut out);
        // If the checkpoint's thread has ended, it has told why.
        self.pass_on(out);
        done
    }

    /// Changes the state by `apply_all`, and measures that. Returns false if the replica stops first.
    fn execute(
        &mut self,
        job: &mut ApplyJob<Callers>,
        out: &mut BatchOutput,
        apply_all: impl FnOnce(&mut Apply, Vec<ApplyInput>, &mut BatchOutput) -> Result<bool, ApplyError>,
    ) -> Result<bool, ApplyError> {
        let Self { apply, outlets: ApplyOutlets { stamps, timer, core, .. }, metrics, history, .. } = self;
        let (started, loads, inputs) = (Instant::now(), loads_snapshot(job), take(&mut job.inputs));
        let has_entries = inputs.iter().any(|input| matches!(input, ApplyInput::Entries(_)));
        let is_tick = inputs.is_empty();
        history.before_batch(apply, has_entries, core);
        let held = (!loads).then(|| self.meter.hold(()));
        if !timer.time(|| apply_all(apply, inputs, out), |_| has_entries)? {
            return Ok(false);
        }
        drop(held);
        if loads {
            tracing::info!(keys = apply.store().len(), took = ?started.elapsed(), "loaded a snapshot");
        }
        if !is_tick {
            count_batch(&out.changes, started.elapsed(), metrics);
        }
        history.after_batch(apply, started, metrics);
        show(&apply.store(), metrics, &mut self.is_full);
        stamps.note(stamp(apply));
        Ok(true)
    }

    /// Responds to all who wait for the job, and returns what the core is told.
    fn respond(&self, mut job: ApplyJob<Callers>, out: &mut BatchOutput) -> Completion {
        for (id, took) in out.costs.drain(..) {
            let writer = job.writers.iter_mut().find(|(waits_for, _)| *waits_for == id);
            if let Some(charge) = writer.and_then(|(_, reply)| reply.payer.take()) {
                charge(took);
            }
        }
        for (reply, answer) in out.answer(job.writers) {
            reply.respond(Ok(answer));
        }
        let outcome =
            self.apply.is_current().then_some(()).ok_or(Refusal::not_applied(RefusalReason::NoLeader));
        for reply in job.readers {
            let _ = reply.send(outcome);
        }
        for reply in job.cuts {
            let _ = reply.send(outcome.map(|()| self.apply.cut()));
        }
        self.apply.report_batch(out)
    }

    /// Passes on the changes of a batch that has paused, and leaves its answers for the end. Returns false if the replica stops.
    fn pass_on_so_far(&mut self, out: &mut BatchOutput, done: &CoreSender<Completion>) -> bool {
        // The core must not hear of a checkpoint before it knows that its entries are applied.
        let (index, marks) = (self.apply.applied(), take(&mut out.marks));
        let applied = Completion::Event(Event::Applied { index, digest: Some(out.digest), marks });
        let (changes, cuts, installed) =
            (take(&mut out.changes), take(&mut out.cuts), take(&mut out.installed));
        done.send(applied).is_ok()
            && self.pass_on(BatchOutput { changes, installed, cuts, ..BatchOutput::default() })
    }

    /// Tells the watchers and the checkpoint. Returns false once the checkpoint's thread has ended.
    fn pass_on(&mut self, out: BatchOutput) -> bool {
        let ApplyOutlets { changes, revision, timer, send_snapshot, .. } = &mut self.outlets;
        out.cuts.into_iter().for_each(|cut| send_snapshot(cut));
        let change = self.apply.batch_changes(out.changes, out.installed);
        // Watches are checked again when access changes.
        let access_index = self.apply.store().access_index();
        let wakes = std::mem::replace(&mut self.access_index, access_index) != access_index || out.installed;
        revision
            .send_if_modified(|last| std::mem::replace(last, change.checkpoint.revision) != *last || wakes);
        let is_taken = timer.time(|| changes.send(change), |_| false);
        self.waiting.set(i64::try_from(changes.len()).unwrap_or(i64::MAX));
        is_taken
    }
}

/// Runs until the core drops the queue, or until an entry cannot be applied.
pub(super) fn run(
    applier: &Mutex<Applier>,
    jobs: &Receiver<ApplyJob<Callers>>,
    done: &CoreSender<Completion>,
    stop: &crossbeam_channel::Receiver<()>,
    beat: &Beat,
) -> Result<(), ReplicaFailure> {
    while let Ok(mut job) = next_job(applier, jobs) {
        // The disk and the size of a snapshot decide how long it loads. A restart would not help.
        if !loads_snapshot(&job) {
            beat.works(Instant::now());
        }
        let mut applier = locked(applier);
        let mut out = BatchOutput { stopwatch: Some(thread_time), may_pause: true, ..BatchOutput::default() };
        loop {
            let outcome = applier.execute(&mut job, &mut out, |apply, inputs, out| {
                apply_patiently(apply, inputs, out, (stop, beat))
            });
            if !outcome.map_err(ApplyError::into_cause::<ReplicaFailure>)? {
                return Ok(());
            }
            if out.rest.is_empty() {
                break;
            }
            job.inputs = take(&mut out.rest);
            beat.waits();
            if !applier.pass_on_so_far(&mut out, done) {
                return Ok(());
            }
            if !loads_snapshot(&job) {
                beat.works(Instant::now());
            }
        }
        if done.send(applier.respond(job, &mut out)).is_err() {
            break;
        }
        applier.defragment(&out.changes);
        // The checkpoint may be waiting for the disk.
        beat.waits();
        if !applier.pass_on(out) {
            break;
        }
    }
    Ok(())
}
fn locked(applier: &Mutex<Applier>) -> MutexGuard<'_, Applier> {
    applier.lock().unwrap_or_else(PoisonError::into_inner)
}
