//! Times the operations of a stage for another thread to read: a stage that hangs cannot report that itself.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::types::Instant;

/// What a stage has done since the previous sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StageSample {
    /// The age of the oldest operation under way.
    pub waiting: Duration,
    /// Of the operations that have ended.
    pub mean: Option<Duration>,
}

/// The operations of one stage. They may overlap.
pub struct StageTimer {
    clock: fn() -> Instant,
    operations: Mutex<TimedOperations>,
}

#[derive(Default)]
struct TimedOperations {
    running: Vec<Instant>,
    ended: u32,
    took: Duration,
}

impl StageTimer {
    #[must_use]
    pub fn new(clock: fn() -> Instant) -> Self {
        Self { clock, operations: Mutex::default() }
    }

    /// Runs `operation`. It counts towards the mean only if it `did_work`, so that idle ticks do not make a slow disk look quick.
    pub fn time<T>(&self, operation: impl FnOnce() -> T, did_work: impl FnOnce(&T) -> bool) -> T {
        let began = (self.clock)();
        self.operations().running.push(began);
        let result = operation();
        let took = did_work(&result).then(|| (self.clock)().since(began));
        let mut operations = self.operations();
        if let Some(place) = operations.running.iter().position(|at| *at == began) {
            operations.running.swap_remove(place);
        }
        if let Some(took) = took {
            operations.ended = operations.ended.saturating_add(1);
            operations.took += took;
        }
        result
    }

    /// Returns a sample, and begins the next one.
    pub fn take_sample(&self) -> StageSample {
        let mut operations = self.operations();
        let oldest = operations.running.iter().min().copied();
        StageSample {
            waiting: oldest.map_or(Duration::ZERO, |began| (self.clock)().since(began)),
            mean: std::mem::take(&mut operations.took).checked_div(std::mem::take(&mut operations.ended)),
        }
    }

    fn operations(&self) -> MutexGuard<'_, TimedOperations> {
        self.operations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
