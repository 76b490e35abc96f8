//! Runs the requests of an HTTP/2 connection in the connection's own task.
//!
//! The connection then writes all answers that are ready with one system call. With a task for each request, the runtime
//! would run the connection after each single answer.
//!
//! The requests are exempt from the task's cooperative budget, because they would leave nothing of it to the connection.
//! Flow control limits what each one does at a time. A request with other long work must call `yield_now`.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use kuberaft_runtime::TurnWaker;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::coop::unconstrained;

/// Enough to read one request, or to write one response, without yielding.
const LONE_TURNS_MAX: usize = 4;

/// Holds the requests that a connection has read and that do not run yet.
#[derive(Clone, Default)]
pub(super) struct RequestExecutor(Arc<Mutex<Vec<BoxFuture<'static, ()>>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for RequestExecutor {
    fn execute(&self, request: F) {
        self.lock().push(Box::pin(request));
    }
}

impl RequestExecutor {
    fn lock(&self) -> MutexGuard<'_, Vec<BoxFuture<'static, ()>>> {
        self.0.lock()
    }

    /// Runs `connection` and its requests. Requests that are not answered at its end are dropped. Each turn
    /// ends with a call of `settle`.
    pub(super) async fn run(
        &self,
        mut connection: Pin<&mut impl Future<Output = ()>>,
        mut settle: impl FnMut(&mut Context<'_>),
    ) {
        let mut running = FuturesUnordered::new();
        let woken = Arc::new(Woken::default());
        let turns = Arc::<TurnWaker>::default();
        poll_fn(|cx| {
            turns.register(cx.waker());
            // A busy connection yields, so that its responses gather and other workers take a share.
            turns.run(if running.len() <= 1 { LONE_TURNS_MAX } else { 1 }, |cx| {
                woken.connection.register(cx.waker());
                poll_all(&mut running, &woken);
                let ended = connection.as_mut().poll(cx);
                let before = running.len();
                running.extend(self.lock().drain(..));
                if running.len() > before {
                    poll_all(&mut running, &woken);
                }
                settle(cx);
                ended
            })
        })
        .await;
    }
}

/// Notes that a request can continue, and schedules its connection.
#[derive(Default)]
struct Woken {
    is_set: AtomicBool,
    connection: AtomicWaker,
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Relaxed);
        self.connection.wake();
    }
}

/// Polls the requests that can continue. `FuturesUnordered` stops after two that yield, as streams do after each
/// message. So this repeats it, but not without end.
fn poll_all(requests: &mut FuturesUnordered<BoxFuture<'static, ()>>, woken: &Arc<Woken>) {
    let waker = Waker::from(Arc::clone(woken));
    let cx = &mut Context::from_waker(&waker);
    for _ in 0..requests.len() {
        woken.is_set.store(false, Ordering::Relaxed);
        while let Poll::Ready(Some(())) = pin!(unconstrained(requests.next())).poll(cx) {}
        if !woken.is_set.load(Ordering::Relaxed) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::future::pending;

    use futures_util::FutureExt;
    use hyper::rt::Executor;

    use super::*;

    #[test]
    fn requests_that_always_yield_all_run_in_one_turn_and_the_turn_ends() {
        let (executor, polled) = (RequestExecutor::default(), Arc::new(Mutex::new(BTreeSet::new())));
        for number in 0..16 {
            let polled = Arc::clone(&polled);
            executor.execute(poll_fn(move |cx| {
                polled.lock().insert(number);
                cx.waker().wake_by_ref();
                Poll::Pending
            }));
        }
        assert_eq!(executor.run(pin!(pending()), |_| ()).now_or_never(), None);
        assert_eq!(polled.lock().len(), 16);
    }
}
