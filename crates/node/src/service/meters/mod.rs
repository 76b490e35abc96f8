//! Measures requests.

pub(super) mod load;
pub(super) mod slow;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use self::load::LoadMeter;
use self::slow::SlowRequests;
use super::Permit;
use super::local::LocalReplica;
use crate::traffic::{Payer, Traffic};

/// What this node has measured of its requests.
#[derive(Default)]
pub(crate) struct Meters {
    pub(crate) load: Arc<LoadMeter>,
    pub(crate) traffic: Arc<Traffic>,
    slow_requests: Mutex<SlowRequests>,
    /// Two scrapes at once would both add the same difference to a counter.
    pub(super) measuring: Mutex<()>,
}

/// Counts traffic and slow requests.
pub(crate) struct MeterOps {
    pub(super) local: Arc<LocalReplica>,
    pub(crate) state: Arc<Meters>,
}

impl MeterOps {
    /// Returns what charges a request for its work on other threads.
    pub(crate) fn payer(&self, permit: &Permit) -> Payer {
        Payer::new(&self.state.traffic, &permit.trace)
    }

    /// Counts what a stream has done since its response began, or since the last call.
    pub(crate) fn count_messages(&self, permit: &Permit, requests: usize, has_failed: bool) {
        permit.trace.note(|notes| {
            self.state.traffic.count(notes, requests as u64, has_failed.into(), Instant::now());
        });
    }
}
