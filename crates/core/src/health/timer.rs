//! Times the operations of a stage for another thread to read: a stage that hangs cannot report that itself.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kuberaft_plant::{Plant, Planted};
use kuberaft_types::Instant;

/// So many bytes count as one more read, so that a disk is not slow because its reads are large.
const BYTES_PER_READ: u64 = 256 << 10;

/// What a stage has done since the previous sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StageSample {
    /// For how long operations have been under way while none got any further.
    pub waiting: Duration,
    /// The pieces of work that were completed, and their time together.
    pub done: u32,
    pub took: Duration,
}

impl StageSample {
    pub(crate) fn mean(self) -> Option<Duration> {
        self.took.checked_div(self.done)
    }

    /// Returns this sample and a `later` one as one.
    #[must_use]
    pub(crate) fn and(self, later: Self) -> Self {
        Self { done: self.done.saturating_add(later.done), took: self.took + later.took, ..later }
    }
}

/// The operations of one stage. They may overlap, and may consist of many reads.
#[derive(Default)]
pub struct StageOperations {
    running: Vec<Instant>,
    progressed_at: Instant,
    sample: StageSample,
}

impl StageOperations {
    pub fn begin(&mut self, now: Instant) {
        self.running.push(now);
    }

    /// Counts a flush, a batch or a read of `bytes` that has taken from `began` until `now`.
    pub fn complete(&mut self, began: Instant, now: Instant, bytes: u64) {
        let done = u32::try_from(1 + bytes / BYTES_PER_READ).unwrap_or(u32::MAX);
        self.progressed_at = self.progressed_at.max(now);
        self.sample = self.sample.and(StageSample { done, took: now.since(began), ..StageSample::default() });
    }

    pub fn end(&mut self, began: Instant) {
        if let Some(place) = self.running.iter().position(|at| *at == began) {
            self.running.swap_remove(place);
        }
    }

    /// Returns a sample, and begins the next one.
    pub fn take_sample(&mut self, now: Instant, planted: Planted) -> StageSample {
        let progressed_at = if planted.is(Plant::ListIsOneRead) { Instant(0) } else { self.progressed_at };
        let waiting = self.running.iter().min().map(|began| now.since(progressed_at.max(*began)));
        StageSample { waiting: waiting.unwrap_or_default(), ..std::mem::take(&mut self.sample) }
    }
}

/// [`StageOperations`] that threads share.
pub struct StageTimer {
    clock: fn() -> Instant,
    operations: Mutex<StageOperations>,
}

impl StageTimer {
    #[must_use]
    pub fn new(clock: fn() -> Instant) -> Self {
        Self { clock, operations: Mutex::default() }
    }

    /// Runs `operation`. It counts as work only if it `did_work`, so that idle ticks do not make a slow disk look quick.
    pub fn time<T>(&self, operation: impl FnOnce() -> T, did_work: impl FnOnce(&T) -> bool) -> T {
        let began = (self.clock)();
        self.operations().begin(began);
        let result = operation();
        let ended = did_work(&result).then(self.clock);
        let mut operations = self.operations();
        if let Some(ended) = ended {
            operations.complete(began, ended, 0);
        }
        operations.end(began);
        result
    }

    /// Runs `reads`, which reports the size of each read that it has completed.
    pub(crate) fn time_reads<T>(&self, reads: impl FnOnce(&mut dyn FnMut(u64)) -> T) -> T {
        let mut began = (self.clock)();
        let mut count = |bytes| {
            let now = (self.clock)();
            self.operations().complete(std::mem::replace(&mut began, now), now, bytes);
        };
        self.time(|| reads(&mut count), |_| false)
    }

    /// Returns a sample, and begins the next one.
    pub fn take_sample(&self) -> StageSample {
        let mut operations = self.operations();
        operations.take_sample((self.clock)(), Planted::NONE)
    }

    fn operations(&self) -> MutexGuard<'_, StageOperations> {
        self.operations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_work_and_only_its_last_read_can_be_stalled() {
        let ms = |millis: u64| Instant(millis * 1000);
        let mut reads = StageOperations::default();
        reads.begin(ms(0));
        (0..1500).for_each(|read| reads.complete(ms(read * 5), ms(read * 5 + 5), 700));
        let sample = reads.take_sample(ms(7502), Planted::NONE);
        assert_eq!((sample.waiting.as_millis(), sample.mean()), (2, Some(Duration::from_millis(5))));
        assert_eq!(reads.take_sample(ms(11_500), Planted::NONE).waiting, Duration::from_secs(4));

        reads.complete(ms(12_000), ms(12_400), 39 * BYTES_PER_READ);
        assert_eq!(reads.take_sample(ms(12_400), Planted::NONE).mean(), Some(Duration::from_millis(10)));
    }
}
