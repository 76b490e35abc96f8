//! The segments' thread: makes room for the log ahead of need, and removes what it no longer needs.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Select};
use kuberaft_platform::metrics::IntGauge;
use kuberaft_replica::storage::files::Files;
use kuberaft_replica::storage::wal::{Preparation, SegmentRemoval};
use kuberaft_replica::storage::{StorageError, pause_after};

use super::messages::SegmentJob;
use super::shutdown::ReplicaFailure;

/// One removal pauses for at most this long in all, so that it keeps up with the log.
const PAUSES_MAX: Duration = Duration::from_secs(1);
/// At least between two flushes of a segment that is prepared in time, and between two freed parts of an old one.
/// The log has the disk to itself meanwhile.
const PAUSE: Duration = Duration::from_millis(15);

/// Writes the zeros of coming segments and removes old ones, off the write path. Runs until the log's thread has ended.
pub(super) fn run<F: Files>(
    jobs: &Receiver<SegmentJob<F>>,
    waiting: &IntGauge,
) -> Result<(), ReplicaFailure> {
    for job in jobs {
        waiting.set(i64::try_from(jobs.len()).unwrap_or(i64::MAX));
        match job {
            SegmentJob::Prepare(preparation) => prepare(&preparation)?,
            SegmentJob::Remove(removal) => remove(&removal, jobs)?,
        }
    }
    Ok(())
}

/// Pauses only while this thread has nothing else to do: no job waits, and the log runs.
fn remove<F: Files>(removal: &SegmentRemoval<F>, jobs: &Receiver<SegmentJob<F>>) -> Result<(), StorageError> {
    let pauses_end = Instant::now() + PAUSES_MAX;
    removal.run_paced(&|| {
        let mut next_job = Select::new();
        next_job.recv(jobs);
        let _ = next_job.ready_deadline(pauses_end.min(Instant::now() + PAUSE));
    })
}

fn prepare<F: Files>(preparation: &Preparation<F>) -> Result<(), StorageError> {
    let resumed = Cell::new(Instant::now());
    let pause = || {
        std::thread::sleep(pause_after(resumed.get().elapsed()).max(PAUSE));
        resumed.set(Instant::now());
    };
    match preparation.run_paced(&pause) {
        // Nothing is lost yet: the log tries itself when it needs the segment, and may find room by then.
        Err(error) if error.is_full() => {
            tracing::warn!("the disk is too full for the log's next segment");
            Ok(())
        }
        result => result,
    }
}
