//! Memory that requests and answers may take, in bytes rather than by their number.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

use super::{ErrorCode, ServiceError};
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
        }
    }

    /// Waits its turn for `bytes`, at most until `deadline`. What is larger than the budget gets all of it.
    ///
    /// # Errors
    /// There was nothing left before `deadline`.
    pub async fn take(&self, bytes: usize, deadline: Instant) -> Result<Share, ServiceError> {
        let mut share = Share::default();
        self.grow(&mut share, bytes, deadline).await?;
        Ok(share)
    }

    /// As [`Budget::take`], until a share of this budget has `bytes` in all.
    ///
    /// # Errors
    /// There was nothing left before `deadline`.
    pub async fn grow(&self, share: &mut Share, bytes: usize, deadline: Instant) -> Result<(), ServiceError> {
        let held = share.units.iter().chain(&share.reserved).map(OwnedSemaphorePermit::num_permits);
        let held = u32::try_from(held.sum::<usize>()).unwrap_or(u32::MAX);
        let more = units(bytes).min(self.units_max).saturating_sub(held);
        let turn = |semaphore: &Arc<Semaphore>| Arc::clone(semaphore).acquire_many_owned(more);
        // Released permits go to those who wait first, so this overtakes nobody.
        let (held, permit) = if let Ok(permit) = Arc::clone(&self.units).try_acquire_many_owned(more) {
            (&mut share.units, permit)
        } else {
            // The semaphores are never closed.
            tokio::select! {
                biased;
                Ok(permit) = turn(&self.units) => (&mut share.units, permit),
                Ok(permit) = turn(&self.reserve), if bytes <= SMALL_REQUEST_BYTES => (&mut share.reserved, permit),
                () = sleep_until(deadline) => return Err(ServiceError::new(ErrorCode::Overloaded, self.refusal)),
            }
        };
        match held {
            Some(held) => held.merge(permit),
            None => *held = Some(permit),
        }
        Ok(())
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

/// Rounded up; at least one, so that nothing is free.
fn units(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES).max(1)).unwrap_or(u32::MAX)
}
