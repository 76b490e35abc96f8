//! The log's thread: group commit. Everything that waits is written and flushed at once.

use std::iter::once;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Instant;

use crossbeam_channel::Sender;
use kuberaft_core::health::StageTimer;
use kuberaft_core::supervisor::Ration;
use kuberaft_platform::metrics::IntGauge;
use kuberaft_raft::Event;
use kuberaft_replica::parts::{DiskVerdict, LogOutput, ReplicaLog};
use kuberaft_replica::storage::files::Files;
use kuberaft_replica::storage::state::CheckpointStore;
use parking_lot::Mutex;

use super::Send;
use super::checkpoint::SizeGauge;
use super::core_inputs::CoreInputs;
use super::core_thread::CoreSender;
use super::messages::{Completion, LogJob, LogRead, SegmentJob};
use super::repair_thread::{Caretaker, ROUND_INTERVAL};
use super::shutdown::ReplicaFailure;
use crate::supervision::Beat;

/// The sizes of the log.
#[derive(Default)]
pub(super) struct LogReport {
    logged_bytes: AtomicU64,
    size_bytes: AtomicU64,
}

impl LogReport {
    /// Returns what has been written since the start.
    pub(super) fn logged_bytes(&self) -> u64 {
        self.logged_bytes.load(Ordering::Relaxed)
    }

    /// Returns what the log holds.
    pub(super) fn size_bytes(&self) -> u64 {
        self.size_bytes.load(Ordering::Relaxed)
    }
}

/// What other threads have decided about the entries that the core no longer needs.
pub(super) struct LogLimits {
    /// `None` until the disk is measured.
    pub(super) disk: Arc<Mutex<Option<DiskVerdict>>>,
    pub(super) ration: Arc<Mutex<Ration>>,
}

impl LogLimits {
    fn pass_to<F: Files, S: CheckpointStore>(&self, log: &mut ReplicaLog<F, S>) {
        log.hold().archived = self.ration.lock().archived;
        if let Some(verdict) = &*self.disk.lock() {
            log.heed_disk(verdict);
        }
    }
}

/// Where the outcome of a flush goes.
pub(super) struct LogOutlets<F: Files> {
    pub(super) done: CoreSender<Completion>,
    pub(super) core: Arc<CoreInputs>,
    pub(super) segments: Sender<SegmentJob<F>>,
    pub(super) send: Send,
    pub(super) report: Arc<LogReport>,
    pub(super) timer: Arc<StageTimer>,
}

/// Runs until the core drops the queue, or until the disk fails.
pub(super) fn run<F: Files, S: CheckpointStore>(
    mut log: ReplicaLog<F, S>,
    jobs: &Receiver<LogJob>,
    limits: &LogLimits,
    LogOutlets { done, core, segments, send, report, timer }: &LogOutlets<F>,
    care: &Caretaker<F, S>,
    beat: &Beat,
) -> Result<(), ReplicaFailure> {
    let metrics = &care.metrics;
    let waiting = metrics.queue_length.with_label_values(&["segments"]);
    let mut size_bytes = SizeGauge::new(&metrics.storage_bytes);
    let (mut extent, mut tend_at) = (None, Instant::now());
    loop {
        if Instant::now() >= tend_at {
            tend_at = Instant::now() + ROUND_INTERVAL;
            timer.time(|| care.tend_log(&mut log, core), |_| false)?;
            limits.pass_to(&mut log);
            log.drop_unneeded()?;
        }
        let log_bytes = log.wal().size_bytes();
        size_bytes.set(log_bytes);
        report.size_bytes.store(log_bytes, Ordering::Relaxed);
        hand_out(&mut log, segments, &waiting);
        let first = match jobs.recv_timeout(ROUND_INTERVAL) {
            Ok(first) => first,
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        };
        let (mut inputs, mut reads, mut count) = (Vec::new(), Vec::new(), 0);
        for job in once(first).chain(jobs.try_iter()) {
            count += 1;
            match job {
                LogJob::Inputs(first) if inputs.is_empty() => inputs = first,
                LogJob::Inputs(more) => inputs.extend(more),
                LogJob::Read(read) => reads.push(read),
            }
        }
        limits.pass_to(&mut log);
        let started = Instant::now();
        let mut out = LogOutput::default();
        // A disk that does not answer is found out by the core, and no restart helps against it.
        beat.waits();
        let handle = || log.handle(inputs, &mut out).map(|()| out.flush.is_some_and(|flush| flush.bytes > 0));
        if let Err(error) = timer.time(handle, |has_flushed| matches!(has_flushed, Ok(true))) {
            let _ = done.send(Completion::Event(Event::AppendFailed));
            return Err(error.into());
        }
        if let Some(flush) = out.flush.filter(|flush| flush.bytes > 0) {
            // Counted before anyone hears of it.
            report.logged_bytes.fetch_add(flush.bytes as u64, Ordering::Relaxed);
            metrics.wal_write_bytes_total.inc_by(flush.bytes as u64);
            metrics.storage_flush_duration_seconds.observe(started.elapsed().as_secs_f64());
            metrics
                .storage_flush_entries
                .observe(f64::from(u32::try_from(flush.entries).unwrap_or(u32::MAX)));
        }
        beat.works(Instant::now());
        for read in reads.into_iter().filter(|read| !read.reply.is_closed()) {
            timer.time(|| show_page(&mut log, read), |()| false);
        }
        let found = log.extent();
        if extent.replace(found) != Some(found) {
            core.set_log_extent(found);
        }
        let mut events = out.events;
        for (to, message) in out.sends {
            if !send(to, message, super::Departure::Now) {
                events.push(Event::SendDropped { to, unsent: Vec::new() });
            }
        }
        if done.send(Completion::Log { jobs: count, events }).is_err() {
            return Ok(());
        }
        beat.waits();
        log.wal().trim_cache();
    }
}

fn show_page<F: Files, S: CheckpointStore>(log: &mut ReplicaLog<F, S>, read: LogRead) {
    match log.page(read.from, read.entries_max) {
        // Who asked may have gone.
        Ok(page) => drop(read.reply.send(Ok(page))),
        Err(error) => {
            tracing::warn!(%error, "cannot read log entries for display");
            log.note_failure(&error);
        }
    }
}

/// Hands out the work of the segments thread, if there is some and that thread is free; otherwise later.
fn hand_out<F: Files, S: CheckpointStore>(
    log: &mut ReplicaLog<F, S>,
    segments: &Sender<SegmentJob<F>>,
    waiting: &IntGauge,
) {
    // Nobody else fills the queue: what is sent when there is room is taken.
    if !segments.is_full()
        && let Some(preparation) = log.wal().take_preparation()
    {
        let _ = segments.try_send(SegmentJob::Prepare(preparation));
    }
    if !segments.is_full()
        && let Some(removal) = log.wal().take_removal()
    {
        let _ = segments.try_send(SegmentJob::Remove(removal));
    }
    waiting.set(i64::try_from(segments.len()).unwrap_or(i64::MAX));
}
