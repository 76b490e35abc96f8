//! An allocator that counts for the threads that ask it to, so that other tests can run meanwhile.
#![expect(unsafe_code, reason = "an allocator has only an unsafe interface")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static METER: Cell<Option<&'static Meter>> = const { Cell::new(None) };
}

struct Counting;

/// What some threads have allocated and not freed.
#[derive(Default)]
pub(super) struct Meter {
    bytes: AtomicI64,
    peak: AtomicI64,
}

impl Meter {
    pub(super) fn new() -> &'static Self {
        Box::leak(Box::default())
    }

    /// Counts for the calling thread from now on.
    pub(super) fn attach(&'static self) {
        METER.set(Some(self));
    }

    pub(super) fn bytes(&self) -> i64 {
        self.bytes.load(Relaxed)
    }

    /// Returns the most that was allocated since the last call.
    pub(super) fn take_peak(&self) -> i64 {
        self.peak.swap(self.bytes(), Relaxed)
    }
}

/// Rounds up as jemalloc does, which the program uses. Of a large block, it touches only the pages that are asked for.
fn count(layout: Layout, sign: i64) {
    if let Some(meter) = METER.get() {
        let size = layout.size();
        let step = if size <= 8 { 8 } else { (size.next_power_of_two() / 8).clamp(16, 4_096) };
        let bytes = sign * i64::try_from(size.next_multiple_of(step)).unwrap_or_default();
        meter.peak.fetch_max(meter.bytes.fetch_add(bytes, Relaxed) + bytes, Relaxed);
    }
}

// SAFETY: each call goes to the system's allocator unchanged, and counting allocates nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout, 1);
        // SAFETY: the caller keeps the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(layout, -1);
        // SAFETY: the caller keeps the same contract.
        unsafe { System.dealloc(pointer, layout) }
    }
}
