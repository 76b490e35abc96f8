//! Decides which whole rows stay in memory, after S3-FIFO (Yang et al., SOSP 2023).
//!
//! A value that was read from the disk is on probation, and stays only if it is read again. So a scan of the whole store displaces
//! a tenth of the cache. A hit only sets a flag in its stub, and takes no lock that other keys share.

use std::collections::VecDeque;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use super::{Repairs, Row, StoredValue};
use crate::health::StageTimer;

const PROBATION_PARTS: usize = 10;
/// The unit of the clock, which must not wrap within the capacity.
const TICK_BYTES: usize = 256;

/// The cache of one member.
#[derive(Default)]
pub struct ValueCache {
    /// It is here because every stub leads to the cache.
    pub repairs: Repairs,
    bytes_max: usize,
    value_bytes_min: usize,
    bytes: AtomicUsize,
    count: AtomicUsize,
    pub(super) reads: AtomicUsize,
    failures: AtomicUsize,
    queues: Mutex<CacheQueues>,
    timer: OnceLock<Arc<StageTimer>>,
}

/// Weak, so that a compacted value is freed at once, and keeps no file.
#[derive(Default)]
struct CacheQueues {
    main: VecDeque<Weak<StoredValue>>,
    probation: VecDeque<(Weak<StoredValue>, usize)>,
    probation_bytes: usize,
    /// Counts what has been evicted from probation.
    clock: u32,
}

/// What a [`ValueCache`] holds and has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheUsage {
    /// The memory of its rows.
    pub bytes: usize,
    /// The limit of that.
    pub bytes_max: usize,
    /// Values that requests had to read from the disk.
    pub reads: usize,
    /// Reads of any kind that met damage.
    pub failures: usize,
}

/// The memory of a whole row. Allocators have four sizes for each doubling.
pub(super) fn charge(whole: &Row) -> usize {
    let bytes = whole.encoded_bytes();
    bytes.next_multiple_of(bytes.next_power_of_two() / 8)
}

impl ValueCache {
    /// A cache of `bytes_max`, for a store whose values become stubs from `value_bytes_min` on.
    #[must_use]
    pub fn new(bytes_max: usize, value_bytes_min: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, value_bytes_min, ..Self::default() })
    }

    /// See [`ValueCache::new`].
    pub fn value_bytes_min(&self) -> usize {
        self.value_bytes_min
    }

    /// As of now.
    pub fn usage(&self) -> CacheUsage {
        let [bytes, reads, failures] =
            [&self.bytes, &self.reads, &self.failures].map(|count| count.load(Relaxed));
        CacheUsage { bytes, bytes_max: self.bytes_max, reads, failures }
    }

    /// Times all reads of value files from now on. Only the first call counts.
    pub fn time_reads(&self, timer: Arc<StageTimer>) {
        self.timer.get_or_init(|| timer);
    }

    /// Runs `reads`, which reports the size of each read that it has completed.
    pub(super) fn timed<T>(&self, reads: impl FnOnce(&mut dyn FnMut(u64)) -> T) -> T {
        match self.timer.get() {
            Some(timer) => timer.time_reads(reads),
            None => reads(&mut |_| ()),
        }
    }

    /// Counts a read that met damage.
    pub(super) fn count_failure(&self) {
        self.failures.fetch_add(1, Relaxed);
    }

    pub(super) fn release(&self, whole: &Row) {
        self.bytes.fetch_sub(charge(whole), Relaxed);
        self.count.fetch_sub(1, Relaxed);
    }

    /// Counts a value that has just got its whole row or its home. The caller must not hold the lock of any slot.
    pub(super) fn admit(&self, stored: &Arc<StoredValue>, bytes: usize, was_read: bool) {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        self.bytes.fetch_add(bytes, Relaxed);
        let count = self.count.fetch_add(1, Relaxed);
        // Otherwise a list that is larger than the probation would never be cached, however often it is read.
        let evicted_at = stored.slot().evicted_at;
        let is_back =
            evicted_at > 0 && (queues.clock.wrapping_sub(evicted_at) as usize) < self.bytes_max / TICK_BYTES;
        if was_read && !is_back {
            queues.probation.push_back((Arc::downgrade(stored), bytes));
            queues.probation_bytes += bytes;
        } else {
            queues.main.push_back(Arc::downgrade(stored));
            // This was its second read. Unmarked, it would go before all that were read once more, however long ago.
            stored.slot().was_hit |= is_back;
        }
        // Concurrent hits could otherwise keep this going.
        let mut chances = count;
        #[expect(clippy::missing_spin_loop, reason = "each round evicts, and waits for nobody")]
        while self.bytes.load(Relaxed) > self.bytes_max && self.evict(&mut queues, &mut chances) {}
        if queues.main.len() + queues.probation.len() > 2 * count + 64 {
            queues.main.retain(|stored| stored.strong_count() > 0);
            queues.probation.retain(|(stored, _)| stored.strong_count() > 0);
            queues.probation_bytes = queues.probation.iter().map(|(_, bytes)| bytes).sum();
        }
    }

    /// Evicts the oldest value, or gives it another round. False if there is none.
    fn evict(&self, queues: &mut CacheQueues, chances: &mut usize) -> bool {
        let takes_probation =
            queues.probation_bytes > self.bytes_max / PROBATION_PARTS || queues.main.is_empty();
        let oldest = if takes_probation {
            queues.probation.pop_front()
        } else {
            queues.main.pop_front().map(|oldest| (oldest, 0))
        };
        let Some((oldest, probation_bytes)) = oldest else { return false };
        queues.probation_bytes -= probation_bytes;
        let Some(stored) = oldest.upgrade() else { return true };
        let mut slot = stored.slot();
        if std::mem::take(&mut slot.was_hit) && *chances > 0 {
            *chances -= 1;
            queues.main.push_back(oldest);
        } else if let Some(whole) = slot.whole.take() {
            queues.clock =
                queues.clock.wrapping_add(u32::try_from(probation_bytes / TICK_BYTES).unwrap_or(0));
            slot.evicted_at = if takes_probation { queues.clock } else { 0 };
            self.release(&whole);
        }
        true
    }
}
