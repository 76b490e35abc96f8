//! Measures the CPU time that clients cause.
//!
//! A connection's task does nearly all that its requests need: the handshake, parsing, handlers and responses. So its polls are
//! timed by the thread's CPU clock, which does not count waiting, and no route has to account for itself. The time goes on the
//! connection's [`WorkTab`]. What a request hands to another thread or task is measured there, by its [`Payer`].

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kuberaft_client::client::internal::TopClient;
use parking_lot::{Mutex, MutexGuard};
use rustix::time::{ClockId, clock_gettime};

use super::{RequestTrace, Traffic};

/// A tab is settled when it reaches this, so that the tables are updated a thousand times a second at most, per core.
pub(super) const SETTLED_US: u64 = 1_000;
/// The clock is a system call, so only the first polls of a task are all timed. They include its handshake.
const TIMED_POLLS: u64 = 64;
/// After those, one poll stands for this many. It is a prime, so that a client's rhythm does not always hit the same step.
const SAMPLED_POLLS: u64 = 13;

/// Returns the CPU time of the calling thread.
pub(crate) fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn micros_since(before: Duration) -> u64 {
    u64::try_from(thread_time().saturating_sub(before).as_micros()).unwrap_or(0)
}

/// The work of one task that is not in the tables yet. It is charged to the task's latest request.
#[derive(Default)]
pub(crate) struct WorkTab {
    request: Mutex<RequestTrace>,
    unsettled_us: AtomicU64,
}

impl WorkTab {
    fn request(&self) -> MutexGuard<'_, RequestTrace> {
        self.request.lock()
    }

    pub(crate) fn turn_to(&self, trace: &RequestTrace) {
        self.request().clone_from(trace);
    }

    pub(crate) fn client(&self) -> TopClient {
        self.request().notes().map_or_default(|notes| notes.client.shown())
    }

    pub(crate) fn settle(&self, traffic: &Traffic) {
        let trace = self.request().clone();
        traffic.count_work(&trace, self.unsettled_us.swap(0, Relaxed), 0);
    }

    /// Runs `task`, and measures it.
    pub(crate) async fn run<F: Future>(&self, traffic: &Traffic, mut task: Pin<&mut F>) -> F::Output {
        let mut polls = 0_u64;
        let output = poll_fn(|cx| {
            polls += 1;
            let weight = match polls {
                ..=TIMED_POLLS => 1,
                _ if polls.is_multiple_of(SAMPLED_POLLS) => SAMPLED_POLLS,
                _ => 0,
            };
            let before = (weight > 0).then(thread_time);
            let polled = task.as_mut().poll(cx);
            if let Some(before) = before {
                self.add(traffic, weight * micros_since(before));
            }
            polled
        })
        .await;
        self.settle(traffic);
        output
    }

    fn add(&self, traffic: &Traffic, work_us: u64) {
        let unsettled_us = self.unsettled_us.fetch_add(work_us, Relaxed) + work_us;
        // A handshake waits for the first request, which tells who the client is.
        if unsettled_us >= SETTLED_US && self.request().notes().is_some_and(|notes| notes.request.is_known())
        {
            self.settle(traffic);
        }
    }
}

/// Charges a request for work outside its connection's task, also after its client has given up. The default charges nobody.
#[derive(Clone, Default)]
pub(crate) struct Payer(Option<(Arc<Traffic>, RequestTrace)>);

impl Payer {
    pub(crate) fn new(traffic: &Arc<Traffic>, trace: &RequestTrace) -> Self {
        Self(Some((Arc::clone(traffic), trace.clone())))
    }

    pub(crate) fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut since = thread_time();
        let result = work();
        self.charge_since(&mut since, 0);
        result
    }

    /// Charges `bytes` of response, and this thread's work from the [`thread_time`] `since` on, which it advances.
    pub(crate) fn charge_since(&self, since: &mut Duration, bytes: usize) {
        if let Some((traffic, trace)) = &self.0 {
            let work_us = micros_since(*since);
            *since += Duration::from_micros(work_us);
            traffic.count_work(trace, work_us, bytes as u64);
        }
    }

    /// Charges for an entry that took this member so long to apply. As in the estimate for brief ones, three members do that.
    pub(crate) fn charge_apply(&self, took: Duration) {
        if let Some((traffic, trace)) = &self.0 {
            traffic.count_work(trace, u64::try_from(3 * took.as_micros()).unwrap_or(0), 0);
        }
    }

    /// Runs a task of the request, and measures it.
    pub(crate) async fn run<F: Future>(self, task: F) -> F::Output {
        let mut task = Box::pin(task);
        let Some((traffic, trace)) = self.0 else { return task.await };
        WorkTab { request: Mutex::new(trace), ..WorkTab::default() }.run(&traffic, task.as_mut()).await
    }
}
