//! Adds up the memory of all resources.
//!
//! Each limit must be large enough for the workload that needs most of it, so together they exceed a member's memory. Above
//! the total's limit, the common pools shrink, and the reserves stay.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use kuberaft_runtime::resident_bytes;
use parking_lot::Mutex;

use crate::settings::ServiceSettings;

/// What the flags give at a memory limit of 1 GiB. Smaller flags must not lower the limits that have no flag.
const LIMIT_BYTES_MIN: usize = 336 << 20;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// The bytes that clients hold of all resources together.
#[derive(Debug, Default)]
pub(super) struct Total {
    used: AtomicUsize,
    by_flags: AtomicUsize,
    /// The last sample of the resident memory.
    resident: Mutex<Option<(Instant, usize)>>,
}

/// The resident memory above which a member is short of it.
pub(super) fn resident_bytes_max(limit: usize) -> usize {
    limit / 4 * 9
}

/// Charges leave out the allocator's overhead, and the stored data takes memory too. So clients get only half of the limit
/// once the process has 2.25 times as much, which by default is three quarters of its memory limit.
pub(super) fn exceeds(used: usize, limit: usize, resident: impl FnOnce() -> usize) -> bool {
    used > limit || used > limit / 2 && resident() / 9 > limit / 4
}

impl Total {
    /// Leaves room for any one resource to be full, next to the others' normal use.
    pub(super) fn resize(&self, settings: &ServiceSettings, stream_memory_bytes: usize) {
        let doubled = stream_memory_bytes.saturating_add(settings.answer_memory_bytes).saturating_mul(2);
        self.by_flags.store(doubled.saturating_add(settings.request_memory_bytes), Relaxed);
    }

    pub(super) fn change(&self, before: usize, after: usize) {
        if before != after {
            self.used.fetch_add(after.wrapping_sub(before), Relaxed);
        }
    }

    pub(super) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub(super) fn limit(&self) -> usize {
        self.by_flags.load(Relaxed).max(LIMIT_BYTES_MIN)
    }

    pub(super) fn is_exceeded(&self) -> bool {
        exceeds(self.used(), self.limit(), || self.resident())
    }

    /// Whether clients hold more than the whole limit, and the process has no memory to spare for that.
    pub(super) fn is_critical(&self) -> bool {
        self.used() > self.limit() && self.resident() > resident_bytes_max(self.limit())
    }

    fn resident(&self) -> usize {
        let mut sample = self.resident.lock();
        sample.take_if(|(taken, _)| taken.elapsed() > SAMPLE_INTERVAL);
        sample.get_or_insert_with(|| (Instant::now(), resident_bytes().unwrap_or(0))).1
    }
}
