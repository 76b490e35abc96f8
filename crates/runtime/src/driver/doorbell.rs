//! Wakes the task of a lone request through a pipe, as if its response came from a socket.
//!
//! A task that another thread wakes goes into Tokio's shared queue. The worker that finds it there wakes a second one, in case
//! there is more. A task whose I/O is ready just runs on the worker that waited for I/O, which also read the request.

use std::fs::File;
use std::future::poll_fn;
use std::io::{self, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::unix::pipe::{Receiver, pipe};
use tokio::runtime;
use tokio::sync::Mutex;

pub(super) struct Doorbell {
    runtime: runtime::Id,
    chime: Mutex<Receiver>,
    button: Waker,
}

struct Button(File);

impl Wake for Button {
    fn wake(self: Arc<Self>) {
        // A full pipe wakes its reader anyway.
        let _ = (&self.0).write(&[0]);
    }
}

impl Doorbell {
    /// For the tasks of the current runtime.
    pub(super) fn new() -> io::Result<Self> {
        let (sender, chime) = pipe()?;
        let button = Arc::new(Button(sender.into_nonblocking_fd()?.into())).into();
        Ok(Self { runtime: runtime::Handle::current().id(), chime: chime.into(), button })
    }

    /// Awaits `response`. One task at a time gets the bell, and the others wait as usual.
    pub(super) async fn wait_for<F: Future + Unpin>(&self, mut response: F) -> F::Output {
        // A task of the peers must not depend on the clients' threads.
        let mut chime =
            self.chime.try_lock().ok().filter(|_| runtime::Handle::current().id() == self.runtime);
        poll_fn(|context| {
            let listens = chime.as_mut().is_some_and(|chime| listen(chime, context));
            Pin::new(&mut response).poll(&mut Context::from_waker(if listens {
                &self.button
            } else {
                context.waker()
            }))
        })
        .await
    }
}

/// Empties the pipe, and returns whether the next ring wakes the task.
fn listen(chime: &mut Receiver, context: &mut Context<'_>) -> bool {
    // The bell holds the other end, so the pipe never ends.
    while let Poll::Ready(read) = Pin::new(&mut *chime).poll_read(context, &mut ReadBuf::new(&mut [0; 16])) {
        if read.is_err() {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn each_waiter_gets_its_response_even_after_one_has_left_a_ring_behind() {
        let bell = Arc::new(Doorbell::new().unwrap());
        let wait = || {
            let ((reply, response), bell) = (oneshot::channel(), Arc::clone(&bell));
            (reply, tokio::spawn(async move { bell.wait_for(response).await }))
        };
        let (reply, cancelled) = wait();
        yield_now().await;
        reply.send(0).unwrap();
        cancelled.abort();
        assert!(cancelled.await.unwrap_err().is_cancelled());

        let waiters = [wait(), wait()];
        yield_now().await;
        assert!(bell.chime.try_lock().is_err());
        for (number, (reply, waiter)) in waiters.into_iter().enumerate().rev() {
            std::thread::spawn(move || reply.send(number));
            assert_eq!(waiter.await.unwrap(), Ok(number));
        }
    }
}
