//! The thread that fills the cache of values after a start, and then reads all value files again and again, slowly.
//!
//! A start does not read the values, so damage would otherwise stay unseen until a client or a new member needs them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, bounded};

use super::Handle;
use super::scrub_thread::pause_for;
use super::shutdown::Threads;
use crate::kv::internal::{Caching, ValueCache, ValueCheck, load_rows};
use crate::kv::{Row, View};
use crate::metrics::Metrics;
use crate::replica::SharedStore;
use crate::time_slice;

/// The cache is filled with this much at a time, and a pause in between, which leaves the disk to requests.
const WARM_BYTES: usize = 1 << 20;
const WARM_PAUSE: Duration = Duration::from_millis(10);

/// Starts the thread; it ends once what is returned is dropped.
pub(super) fn start(
    threads: &mut Threads,
    store: SharedStore,
    cache: Arc<ValueCache>,
    interval: Duration,
) -> io::Result<Sender<()>> {
    let (lives, stop) = bounded(0);
    threads.spawn("values", move |_| {
        time_slice::lengthen();
        let waits = |time| stop.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
        let view = || {
            store.read().map(|store| store.view()).filter(|view| view.size_bytes() > view.resident_bytes())
        };
        let newest = view().map(|view| newest(&view, cache.usage().bytes_max));
        for mut rows in newest.into_iter().flatten() {
            if !waits(WARM_PAUSE) || cache.usage().bytes + 2 * WARM_BYTES > cache.usage().bytes_max {
                break;
            }
            // Here and below, the file has reported a failure.
            let _ = load_rows(&mut rows, Caching::Warm);
        }
        while !interval.is_zero() && waits(interval) {
            let check = view().map(|view| ValueCheck::of(&view));
            for (bytes, _) in check.into_iter().flatten() {
                if !waits(pause_for(bytes)) {
                    break;
                }
            }
        }
        let _ = stop.recv();
        Ok(())
    })?;
    Ok(lives)
}

/// The stubs of the keys that were written last, in batches.
fn newest(view: &View, bytes_max: usize) -> Vec<Vec<Row>> {
    let rows = view.rows_by_revision().into_iter().rev();
    let (mut batches, mut bytes) = (vec![Vec::new()], 0);
    for row in rows.filter(|row| row.is_stub() && view.get(row.key()) == Some(row)) {
        bytes += row.value_len();
        if bytes > bytes_max {
            break;
        }
        batches.resize_with(1 + bytes / WARM_BYTES, Vec::new);
        batches[bytes / WARM_BYTES].push(row);
    }
    batches
}

impl Handle {
    pub(crate) fn value_failures(&self) -> usize {
        self.value_cache().map_or(0, |cache| cache.usage().failures)
    }

    /// Brings the metrics of the cache up to date.
    pub(crate) fn measure_values(&self, metrics: &Metrics) {
        let usage = self.value_cache().map(ValueCache::usage).unwrap_or_default();
        for (gauge, bytes) in [
            (&metrics.storage_value_cache_bytes, usage.bytes),
            (&metrics.storage_value_cache_max_bytes, usage.bytes_max),
        ] {
            gauge.set(i64::try_from(bytes).unwrap_or(i64::MAX));
        }
        for (counter, count) in [
            (&metrics.storage_value_reads_total, usage.reads),
            (&metrics.storage_value_read_failures_total, usage.failures),
        ] {
            counter.inc_by((count as u64).saturating_sub(counter.get()));
        }
    }
}
