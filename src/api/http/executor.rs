//! Runs the requests of an HTTP/2 connection in the connection's own task.
//!
//! The connection then writes all answers that are ready with one system call. With a task for each request, the runtime
//! would run the connection after each single answer.
//!
//! The requests are exempt from the task's cooperative budget, because they would leave nothing of it to the connection.
//! Flow control limits what each one does at a time. A request with other long work must call `yield_now`.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::task::coop::unconstrained;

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
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `connection` and its requests. Requests that are not answered at its end are dropped.
    pub(super) async fn run(&self, mut connection: Pin<&mut impl Future<Output = ()>>) {
        let mut running = FuturesUnordered::new();
        poll_fn(|cx| {
            poll_all(&mut running, cx);
            let ended = connection.as_mut().poll(cx);
            let before = running.len();
            running.extend(self.lock().drain(..));
            if running.len() > before {
                poll_all(&mut running, cx);
            }
            ended
        })
        .await;
    }
}

fn poll_all(requests: &mut FuturesUnordered<BoxFuture<'static, ()>>, cx: &mut Context<'_>) {
    while let Poll::Ready(Some(())) = pin!(unconstrained(requests.next())).poll(cx) {}
}
