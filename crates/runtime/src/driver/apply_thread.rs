//! Apply's thread: changes the state, answers clients, passes changes to the checkpoint.

use std::sync::mpsc::{Receiver, RecvError};
use std::time::{Duration, Instant};

use kuberaft_core::internal::Stage;
use tokio::sync::watch;

use super::checkpoint::ChangesIn;
use super::core_thread::CoreSender;
use super::messages::{Callers, Completion};
use super::room::SharedRoom;
use super::shutdown::ReplicaFailure;
use super::snapshots::SendSnapshot;
use super::stamps::Stamps;
use super::unix_ms;
use crate::kv::View;
use crate::kv::internal::StateRecord;
use crate::metrics::{Metrics, MutexMeter};
use crate::raft::{ApplyInput, Refusal, RefusalReason};
use crate::replica::archive::StateStamp;
use crate::replica::internal::{BatchApply, BatchOutput, HistoryCut};
use crate::replica::turn::ApplyJob;
use crate::replica::{Apply, ApplyError};
use crate::supervision::Beat;
use crate::types::Revision;

/// After this time without a job, the node counts as idle.
const IDLE_AFTER: Duration = Duration::from_millis(5);

/// etcd's default for a slow apply.
const SLOW_APPLY: Duration = Duration::from_millis(100);

const VALUE_RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct ApplyQueues {
    pub(super) jobs: Receiver<ApplyJob<Callers>>,
    pub(super) done: CoreSender<Completion>,
    pub(super) changes: ChangesIn,
    /// Announces each new revision of the store, and each loaded snapshot.
    pub(super) revision: watch::Sender<Revision>,
    pub(super) stamps: Stamps,
    pub(super) room: SharedRoom,
}

/// An idle node frees what a compaction has left, until a job comes. A busy node frees a little with each batch.
fn next_job(apply: &mut Apply, jobs: &Receiver<ApplyJob<Callers>>) -> Result<ApplyJob<Callers>, RecvError> {
    let is_swept = apply.store().is_swept();
    if !is_swept && let Ok(job) = jobs.recv_timeout(IDLE_AFTER) {
        return Ok(job);
    }
    loop {
        match jobs.try_recv() {
            Ok(job) => return Ok(job),
            Err(_) if !is_swept && apply.sweep() => {}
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
    metrics.kv_memory_bytes.set(gauge(state.resident_bytes()));
    let quotas = [
        ("quota", state.quota(), state.live_bytes(), &metrics.kv_quota_bytes),
        ("memory quota", state.memory_quota(), state.resident_bytes(), &metrics.kv_memory_quota_bytes),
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
        let StateRecord::Row(row) = change else { continue };
        if row.is_deletion() {
            deletes += 1;
        } else {
            puts += 1;
        }
        txns += u64::from(row.revision().sub == 1);
    }
    metrics.mvcc_put_total.inc_by(puts);
    metrics.mvcc_delete_total.inc_by(deletes);
    metrics.mvcc_txn_total.inc_by(txns);
}

/// Gives the retention of history its clock, and reports when history is cut short.
struct HistoryWatch<'a> {
    metrics: &'a Metrics,
    last_entry_at: Instant,
    logged_at: Option<Instant>,
}

impl<'a> HistoryWatch<'a> {
    /// A busy node cuts every few seconds.
    const LOG_INTERVAL: Duration = Duration::from_mins(10);

    fn new(metrics: &'a Metrics) -> Self {
        // An alert on the increase of a counter misses its first count unless the series starts at zero.
        for cause in HistoryCut::ALL {
            metrics.kv_history_cuts_total.with_label_values(&[cause.name()]);
        }
        Self { metrics, last_entry_at: Instant::now(), logged_at: None }
    }

    fn before_batch(&mut self, apply: &mut Apply, now: Instant, has_entries: bool, room: &SharedRoom) {
        if has_entries {
            self.last_entry_at = now;
        }
        apply.observe(now - self.last_entry_at, room.rejects_growth());
    }

    fn after_batch(&mut self, apply: &mut Apply, now: Instant) {
        for cause in apply.take_history_cuts().into_iter().map(HistoryCut::name) {
            self.metrics.kv_history_cuts_total.with_label_values(&[cause]).inc();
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

/// Runs until the core drops the queue, or until an entry cannot be applied.
pub(super) fn run(
    mut apply: Apply,
    queues: ApplyQueues,
    stop: &crossbeam_channel::Receiver<()>,
    send_snapshot: &SendSnapshot,
    metrics: &Metrics,
    beat: &Beat,
) -> Result<(), ReplicaFailure> {
    let (mut is_full, mut access_index) = ([false; 2], apply.store().access_index());
    show(&apply.store(), metrics, &mut is_full);
    let ApplyQueues { jobs, done, mut changes, revision, stamps, room } = queues;
    stamps.note(stamp(&apply));
    let waiting = metrics.queue_length.with_label_values(&["checkpoint"]);
    let meter = MutexMeter::new(metrics, "store");
    let mut history = HistoryWatch::new(metrics);
    let timer = &room.timers[Stage::Apply];
    while let Ok(job) = next_job(&mut apply, &jobs) {
        let started = Instant::now();
        let has_entries = job.inputs.iter().any(|input| matches!(input, ApplyInput::Entries(_)));
        history.before_batch(&mut apply, started, has_entries, &room);
        let loads = job.inputs.iter().any(|input| matches!(input, ApplyInput::Install { .. }));
        // The disk and the size of a snapshot decide how long it loads. A restart would not help.
        if loads {
            beat.waits();
        } else {
            beat.works(started);
        }
        let (mut out, is_tick) = (BatchOutput::default(), job.inputs.is_empty());
        let held = (!loads).then(|| meter.hold(()));
        let applied =
            timer.time(|| apply_patiently(&mut apply, job.inputs, &mut out, (stop, beat)), |_| has_entries);
        if !applied.map_err(ApplyError::into_cause::<ReplicaFailure>)? {
            return Ok(());
        }
        drop(held);
        if loads {
            tracing::info!(keys = apply.store().len(), took = ?started.elapsed(), "loaded a snapshot");
        }
        if !is_tick {
            count_batch(&out.changes, started.elapsed(), metrics);
        }
        history.after_batch(&mut apply, started);
        show(&apply.store(), metrics, &mut is_full);
        stamps.note(stamp(&apply));
        for (reply, answer) in out.answer(job.writers) {
            reply.respond(Ok(answer));
        }
        let outcome = apply.is_current().then_some(()).ok_or(Refusal::not_applied(RefusalReason::NoLeader));
        for reply in job.readers {
            let _ = reply.send(outcome);
        }
        for reply in job.cuts {
            let _ = reply.send(outcome.map(|()| apply.cut()));
        }
        if done.send(apply.report_batch(&mut out)).is_err() {
            return Ok(());
        }
        out.cuts.into_iter().for_each(|cut| send_snapshot(cut));
        let change = apply.batch_changes(out.changes, out.installed);
        // Watches are checked again when access changes.
        let wakes =
            std::mem::replace(&mut access_index, apply.store().access_index()) != access_index || loads;
        revision
            .send_if_modified(|last| std::mem::replace(last, change.checkpoint.revision) != *last || wakes);
        // The checkpoint may be waiting for the disk.
        beat.waits();
        if !timer.time(|| changes.send(change), |_| false) {
            return Ok(());
        }
        waiting.set(i64::try_from(changes.len()).unwrap_or(i64::MAX));
    }
    Ok(())
}
