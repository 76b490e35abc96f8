//! The task of a connection to a peer, which a sender can also run itself.
//!
//! Writing a small message to the socket takes less time than waking a thread to do it. It never blocks: what the socket does not take
//! is left to the peers' threads.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, TryLockError, Weak};
use std::task::{Poll, Wake, Waker};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::coop::unconstrained;

use crate::turn_waker::TurnWaker;

/// A frame passes from the request's body to the connection, and from there to the socket.
const TURNS_MAX: usize = 4;

/// Takes the futures that tonic and hyper would spawn for one channel.
#[derive(Clone)]
pub(super) struct LinkExecutor(mpsc::UnboundedSender<BoxFuture<'static, ()>>);

impl hyper::rt::Executor<BoxFuture<'static, ()>> for LinkExecutor {
    fn execute(&self, future: BoxFuture<'static, ()>) {
        // This fails only while the runtime shuts down.
        let _ = self.0.send(future);
    }
}

pub(super) struct LinkTask {
    /// `None` once all of them have ended.
    futures: Mutex<Option<BoxFuture<'static, ()>>>,
    turns: Arc<TurnWaker>,
    runtime: Handle,
}

/// The runtime's hold on the task.
struct SpawnedLink(Arc<LinkTask>);

impl Drop for SpawnedLink {
    /// A runtime drops its tasks before its timers, which panic if a sender polls them afterwards.
    fn drop(&mut self) {
        self.0.futures.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

impl LinkTask {
    /// Spawns a task that ends with its executor and the last of its futures.
    pub(super) fn spawn() -> (LinkExecutor, Weak<Self>) {
        let (executor, mut added) = mpsc::unbounded_channel();
        let futures =
            stream::poll_fn(move |cx| added.poll_recv(cx)).for_each_concurrent(None, |future| future).boxed();
        let task = Arc::new(Self {
            futures: Mutex::new(Some(futures)),
            turns: Arc::default(),
            runtime: Handle::current(),
        });
        let shared = Arc::downgrade(&task);
        let spawned = SpawnedLink(task);
        tokio::spawn(poll_fn(move |cx| {
            spawned.0.turns.register(cx.waker());
            spawned.0.advance(None)
        }));
        (LinkExecutor(executor), shared)
    }

    /// Wakes one of the futures, and runs them on this thread unless another one does.
    pub(super) fn wake_here(&self, future: Waker) {
        // The connection sets timers.
        let _entered = self.runtime.enter();
        let mut future = Some(future);
        // The caller may be a task with a budget of its own.
        if pin!(unconstrained(poll_fn(|_| self.advance(future.take())))).now_or_never().is_some() {
            self.turns.wake_by_ref();
        }
    }

    fn advance(&self, mut woken: Option<Waker>) -> Poll<()> {
        let mut slot = match self.futures.try_lock() {
            Ok(slot) => slot,
            Err(TryLockError::Poisoned(_)) => return Poll::Ready(()),
            Err(TryLockError::WouldBlock) => {
                woken.map_or_else(|| self.turns.wake_by_ref(), Waker::wake);
                return Poll::Pending;
            }
        };
        let Some(futures) = slot.as_mut() else { return Poll::Ready(()) };
        let polled = self.turns.run(TURNS_MAX, |cx| {
            woken.take().into_iter().for_each(Waker::wake);
            futures.poll_unpin(cx)
        });
        polled.map(|()| *slot = None)
    }
}

#[cfg(test)]
mod tests {
    use hyper::rt::Executor;

    use super::*;

    #[tokio::test]
    async fn a_sender_runs_the_futures_itself_and_the_task_ends_with_them() {
        let ((executor, task), (polled, mut polls)) = (LinkTask::spawn(), mpsc::unbounded_channel());
        executor.execute(
            poll_fn(move |cx| polled.send(cx.waker().clone()).map_or(Poll::Ready(()), |()| Poll::Pending))
                .boxed(),
        );
        let waker = polls.recv().await.unwrap();
        task.upgrade().unwrap().wake_here(waker);
        let waker = polls.try_recv().expect("the runtime has had no turn, so the sender has polled it");
        drop((executor, polls));
        task.upgrade().unwrap().wake_here(waker);
        tokio::task::yield_now().await;
        assert!(task.upgrade().is_none());
    }
}
