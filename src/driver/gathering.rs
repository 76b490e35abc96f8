//! Requests that arrive together reach the core together.
//!
//! A round of replication or of read confirmation costs about as much CPU time for one request as for a hundred. If the
//! first request of a burst started a round at once, that round would interrupt the thread that reads the others. So the
//! first request lets the runtime's other tasks run for as long as they add more. No timer is involved: a single request
//! waits for nothing.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crossbeam_channel::TrySendError;

use super::core_thread::CoreSender;
use super::messages::{Callers, Request};
use crate::metrics::{IntCounter, Metrics};
use crate::raft::{Refusal, RefusalReason};

/// With this many, the core begins while the runtime reads further requests.
const REQUESTS_MAX: usize = 128;

/// The way of requests to the core.
pub(super) struct Gathering {
    core: CoreSender<Request<Callers>>,
    waiting: Mutex<Vec<Request<Callers>>>,
    /// Counts the writes for which the core's queue had no room.
    overloaded: IntCounter,
}

/// Sends what waits when it is dropped: the others must not depend on the client of the first request.
struct SendOnDrop<'a>(&'a Gathering);

impl Drop for SendOnDrop<'_> {
    fn drop(&mut self) {
        self.0.send_waiting();
    }
}

impl Gathering {
    pub(super) fn new(core: CoreSender<Request<Callers>>, metrics: &Metrics) -> Self {
        let overloaded = metrics.raft_proposals_failed_total.with_label_values(&["overloaded"]);
        Self { core, waiting: Mutex::default(), overloaded }
    }

    /// Adds a write or a read. If the core cannot take it, its reply says so.
    pub(super) async fn add(&self, request: Request<Callers>) {
        let mut count = {
            let mut waiting = self.waiting();
            waiting.push(request);
            waiting.len()
        };
        if count >= REQUESTS_MAX {
            self.send_waiting();
        } else if count == 1 {
            let _sends = SendOnDrop(self);
            loop {
                tokio::task::yield_now().await;
                let before = std::mem::replace(&mut count, self.waiting().len());
                if count <= before {
                    return;
                }
            }
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Vec<Request<Callers>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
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
                    let _ = reply.send(Err(refusal));
                }
                Request::Read { reply, .. } => drop(reply.send(Err(refusal))),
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

    use futures_util::FutureExt;

    use super::*;
    use crate::driver::core_thread::SharedCore;

    #[tokio::test]
    async fn requests_leave_together_when_there_are_enough_or_the_first_client_leaves() {
        let (requests_in, requests) = crossbeam_channel::unbounded();
        let gathering = Gathering::new(SharedCore::default().sender(requests_in), &Metrics::new());
        let add = || {
            gathering.add(Request::Read { timeout: Duration::ZERO, reply: tokio::sync::oneshot::channel().0 })
        };
        for (count, sent_at_once) in [(3, 0), (REQUESTS_MAX, REQUESTS_MAX)] {
            let mut first = Box::pin(add());
            assert_eq!(first.as_mut().now_or_never(), None);
            assert!((1..count).all(|_| add().now_or_never().is_some()));
            assert_eq!(requests.len(), sent_at_once);
            drop(first);
            assert_eq!(requests.try_iter().count(), count);
        }
    }
}
