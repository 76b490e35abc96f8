//! Memory that requests and answers may take, in bytes rather than by their number.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, sleep_until};

use super::{ErrorCode, RequestError};
use crate::metrics::{Histogram, Metrics, MutexMeter};
use crate::types::SMALL_REQUEST_BYTES;

/// What is counted: permits of a semaphore are 32-bit.
const UNIT_BYTES: usize = 1 << 10;

/// The budget is this many times as large as its reserve.
const RESERVE_PARTS: u32 = 16;

/// A number of bytes of which requests take shares, in the order in which they come. An additional reserve serves small
/// requests, so that they do not wait behind large ones.
#[derive(Debug)]
pub struct Budget {
    units: Arc<Semaphore>,
    units_max: u32,
    reserve: Arc<Semaphore>,
    refusal: &'static str,
    /// How often somebody had to wait, and how often that ended with a share of `units`.
    waits: AtomicU64,
    turns: AtomicU64,
    /// Measures acquisitions, and the time that requests wait.
    meters: Option<(MutexMeter, Histogram)>,
}

/// A part of a [`Budget`], given back when it is dropped.
#[derive(Debug, Default)]
pub struct Share {
    units: Option<OwnedSemaphorePermit>,
    reserved: Option<OwnedSemaphorePermit>,
}

impl Budget {
    /// `refusal` is what those are told for whom there was nothing left.
    pub(crate) fn new(bytes_max: usize, refusal: &'static str) -> Self {
        let units_max = units(bytes_max).max(1);
        let semaphore = |units: u32| Arc::new(Semaphore::new(units as usize));
        Self {
            units: semaphore(units_max),
            units_max,
            reserve: semaphore(units_max / RESERVE_PARTS),
            refusal,
            waits: AtomicU64::new(0),
            turns: AtomicU64::new(0),
            meters: None,
        }
    }

    /// Reports to `metrics` as the budget of requests.
    pub(super) fn metered(self, metrics: &Metrics) -> Self {
        let waited = metrics.write_stage_duration_seconds.with_label_values(&["memory"]);
        Self { meters: Some((MutexMeter::new(metrics, "budget"), waited)), ..self }
    }

    /// Waits its turn for `bytes`, at most until `deadline`. What is larger than the budget gets all of it.
    ///
    /// # Errors
    /// There was nothing left before `deadline`.
    pub(crate) async fn acquire(&self, bytes: usize, deadline: Instant) -> Result<Share, RequestError> {
        let mut share = Share::default();
        self.enlarge(&mut share, bytes, deadline).await?;
        Ok(share)
    }

    /// As [`Budget::acquire`], until a share of this budget has `bytes` in all.
    ///
    /// # Errors
    /// There was nothing left before `deadline`.
    pub(crate) async fn enlarge(
        &self,
        share: &mut Share,
        bytes: usize,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        self.grow_until(share, bytes, || sleep_until(deadline)).await
    }

    /// As [`Budget::acquire`], but waits for as long as the queue advances at least once in each `patience`.
    pub(crate) async fn take_in_turn(&self, bytes: usize, patience: Duration) -> Result<Share, RequestError> {
        let stands_still = || async move {
            loop {
                let before = self.turns.load(Ordering::Relaxed);
                sleep(patience).await;
                if self.turns.load(Ordering::Relaxed) == before {
                    return;
                }
            }
        };
        let mut share = Share::default();
        self.grow_until(&mut share, bytes, stands_still).await?;
        Ok(share)
    }

    async fn grow_until<F: Future<Output = ()>>(
        &self,
        share: &mut Share,
        bytes: usize,
        too_late: impl FnOnce() -> F,
    ) -> Result<(), RequestError> {
        let held = share.units.iter().chain(&share.reserved).map(OwnedSemaphorePermit::num_permits);
        let held = u32::try_from(held.sum::<usize>()).unwrap_or(u32::MAX);
        let more = units(bytes).min(self.units_max).saturating_sub(held);
        let turn = |semaphore: &Arc<Semaphore>| Arc::clone(semaphore).acquire_many_owned(more);
        // Released permits go to those who wait first, so this overtakes nobody.
        let at_once = {
            let _held = self.meters.as_ref().map(|(meter, _)| meter.hold(()));
            Arc::clone(&self.units).try_acquire_many_owned(more)
        };
        let (held, permit) = if let Ok(permit) = at_once {
            (&mut share.units, permit)
        } else {
            self.waits.fetch_add(1, Ordering::Relaxed);
            let _timer = self.meters.as_ref().map(|(_, waited)| waited.start_timer());
            // The semaphores are never closed.
            tokio::select! {
                biased;
                Ok(permit) = turn(&self.units) => {
                    self.turns.fetch_add(1, Ordering::Relaxed);
                    (&mut share.units, permit)
                }
                Ok(permit) = turn(&self.reserve), if bytes <= SMALL_REQUEST_BYTES => (&mut share.reserved, permit),
                () = too_late() => return Err(RequestError::new(ErrorCode::Overloaded, self.refusal)),
            }
        };
        match held {
            Some(held) => held.merge(permit),
            None => *held = Some(permit),
        }
        Ok(())
    }

    /// How often somebody had to wait so far.
    pub(crate) fn waits(&self) -> u64 {
        self.waits.load(Ordering::Relaxed)
    }

    /// Bytes that are taken, without the reserve.
    pub(crate) fn taken_bytes(&self) -> usize {
        (self.units_max as usize).saturating_sub(self.units.available_permits()) * UNIT_BYTES
    }

    /// Bytes that there are.
    pub(crate) fn bytes_max(&self) -> usize {
        self.units_max as usize * UNIT_BYTES
    }
}

impl Share {
    /// Releases what exceeds `bytes`.
    pub(crate) fn shrunk(mut self, bytes: usize) -> Self {
        if let Some(held) = &mut self.units
            && held.num_permits() > units(bytes) as usize
        {
            self.units = held.split(units(bytes) as usize);
        }
        self
    }
}

/// Rounded up; at least one, so that nothing is free.
fn units(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES).max(1)).unwrap_or(u32::MAX)
}
