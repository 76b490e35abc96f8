//! Requests that arrive together reach the core together.
//!
//! A round of replication or of read confirmation costs about as much CPU time for one request as for a hundred. If the
//! first request of a burst started a round at once, that round would interrupt the thread that reads the others. So the
//! first request lets the runtime's other tasks run for as long as they add more. No timer is involved: a single request
//! waits for nothing. Even that yield wakes another worker, so it is left out while requests come one at a time.
//!
//! While writes wait for admission, requests are not held back. Each response then brings a new request, so the burst would
//! never end, and a light tenant's write would wait here, where it cannot overtake.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use crossbeam_channel::TrySendError;
use kuberaft_platform::metrics::{IntCounter, Metered, Metrics, MutexMeter};
use kuberaft_raft::{Refusal, RefusalReason};
use parking_lot::{Mutex, MutexGuard};

use super::core_thread::CoreSender;
use super::doorbell::Doorbell;
use super::messages::{Callers, Request};

/// With this many, the core begins while the runtime reads further requests.
const REQUESTS_MAX: usize = 128;

/// After this many requests in a row that met no other, the next one is taken to be alone, too.
const ALONE_MIN: usize = 4;

/// The way of requests to the core.
pub(super) struct Gathering {
    core: CoreSender<Request<Callers>>,
    waiting: Mutex<Vec<Request<Callers>>>,
    meter: MutexMeter,
    /// Each caller holds a clone until it has its response.
    in_flight: Arc<()>,
    alone_in_a_row: AtomicUsize,
    pub(super) doorbell: OnceLock<Doorbell>,
    /// Counts the writes for which the core's queue had no room.
    overloaded: IntCounter,
}

impl Gathering {
    pub(super) fn new(core: CoreSender<Request<Callers>>, metrics: &Metrics) -> Self {
        let overloaded = metrics.raft_proposals_failed_total.with_label_values(&["overloaded"]);
        Self {
            core,
            waiting: Mutex::default(),
            meter: MutexMeter::new(metrics, "batcher"),
            in_flight: Arc::default(),
            alone_in_a_row: 0.into(),
            doorbell: OnceLock::new(),
            overloaded,
        }
    }

    /// Adds a write or a read. If the core cannot take it, its reply says so. The caller holds the result while it waits.
    pub(super) fn add(self: &Arc<Self>, request: Request<Callers>) -> Arc<()> {
        let in_flight = Arc::clone(&self.in_flight);
        let count = {
            let mut waiting = self.waiting();
            waiting.push(request);
            waiting.len()
        };
        let is_alone = count == 1 && Arc::strong_count(&in_flight) == 2;
        let in_a_row =
            if is_alone { self.alone_in_a_row.load(Ordering::Relaxed).saturating_add(1) } else { 0 };
        self.alone_in_a_row.store(in_a_row, Ordering::Relaxed);
        if count >= REQUESTS_MAX || in_a_row > ALONE_MIN {
            self.send_waiting();
        } else if count == 1 {
            // A task of its own: the other requests must not depend on whether anybody polls the first one.
            tokio::spawn(Arc::clone(self).gather());
        }
        in_flight
    }

    /// Awaits the response to the request that was just added.
    pub(super) async fn wait_for<F: Future + Unpin>(&self, response: F) -> F::Output {
        match self.doorbell.get().filter(|_| self.alone_in_a_row.load(Ordering::Relaxed) > ALONE_MIN) {
            Some(doorbell) => doorbell.wait_for(response).await,
            None => response.await,
        }
    }

    async fn gather(self: Arc<Self>) {
        let (mut before, mut count) = (0, 1);
        while count > before {
            tokio::task::yield_now().await;
            if self.core.has_backlog() {
                break;
            }
            (before, count) = (count, self.waiting().len());
        }
        self.send_waiting();
    }

    fn waiting(&self) -> Metered<'_, MutexGuard<'_, Vec<Request<Callers>>>> {
        self.meter.hold(self.waiting.lock())
    }

    fn send_waiting(&self) {
        let requests = std::mem::take(&mut *self.waiting());
        if requests.is_empty() {
            return;
        }
        let Err(requests) = self.core.run_turn(requests) else { return };
        for error in requests.into_iter().filter_map(|request| self.core.queue().try_send(request).err()) {
            let refusal = Refusal::not_applied(reason(&error));
            match error.into_inner() {
                Request::Write { reply, .. } => {
                    self.overloaded.inc_by((refusal.reason == RefusalReason::Overloaded).into());
                    reply.respond(Err(refusal));
                }
                Request::Read { reply, .. } | Request::Leases { reply, .. } => drop(reply.send(Err(refusal))),
                _ => {}
            }
        }
    }
}

/// Why the core's queue did not take a request.
pub(super) fn reason<T>(error: &TrySendError<T>) -> RefusalReason {
    match error {
        TrySendError::Full(_) => RefusalReason::Overloaded,
        // The replica is stopping.
        TrySendError::Disconnected(_) => RefusalReason::NoLeader,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::driver::core_thread::SharedCore;

    #[tokio::test]
    async fn requests_leave_together_when_there_are_enough_or_no_more_come() {
        let (requests_in, requests) = crossbeam_channel::unbounded();
        let gathering = Arc::new(Gathering::new(SharedCore::default().sender(requests_in), &Metrics::new()));
        for (count, sent_at_once) in [(3, 0), (REQUESTS_MAX, REQUESTS_MAX)] {
            for _ in 0..count {
                gathering
                    .add(Request::Read { timeout: Duration::ZERO, reply: tokio::sync::oneshot::channel().0 });
            }
            assert_eq!(requests.len(), sent_at_once);
            while requests.is_empty() {
                tokio::task::yield_now().await;
            }
            assert_eq!(requests.try_iter().count(), count);
        }
    }

    #[tokio::test]
    async fn requests_leave_at_once_while_they_come_one_at_a_time() {
        let (requests_in, requests) = crossbeam_channel::unbounded();
        let gathering = Arc::new(Gathering::new(SharedCore::default().sender(requests_in), &Metrics::new()));
        let add = || {
            gathering.add(Request::Read { timeout: Duration::ZERO, reply: tokio::sync::oneshot::channel().0 })
        };
        for _ in 0..ALONE_MIN {
            add();
            while requests.try_recv().is_err() {
                tokio::task::yield_now().await;
            }
        }
        let _burst = [add(), add(), add()];
        assert_eq!(requests.len(), 1);
    }

    #[tokio::test]
    async fn a_steady_trickle_holds_no_request_back_while_writes_wait_for_admission() {
        let ((requests_in, requests), core) = (crossbeam_channel::unbounded(), SharedCore::default());
        core.has_backlog.store(true, std::sync::atomic::Ordering::Relaxed);
        let gathering = Arc::new(Gathering::new(core.sender(requests_in), &Metrics::new()));
        while requests.is_empty() {
            gathering
                .add(Request::Read { timeout: Duration::ZERO, reply: tokio::sync::oneshot::channel().0 });
            gathering
                .add(Request::Read { timeout: Duration::ZERO, reply: tokio::sync::oneshot::channel().0 });
            tokio::task::yield_now().await;
        }
        assert!(requests.len() <= 6, "{} requests", requests.len());
    }
}
