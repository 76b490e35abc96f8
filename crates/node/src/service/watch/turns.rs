//! Lets the watchers of large revisions take one part at a time, in the order of their arrival.
//!
//! If all of them encoded a million deletions at once, every request would queue behind them. Between two turns the runtime runs
//! whatever else is ready, so nobody else waits for more than one part.

use tokio::sync::{mpsc, oneshot};

/// The queue. Each stream has at most one place in it.
pub(super) struct Turns(mpsc::UnboundedSender<oneshot::Sender<()>>);

/// A place in the queue. Unlike a semaphore's permit, it holds nobody up if its client has stopped reading.
pub(super) struct Turn(oneshot::Receiver<()>);

impl Turns {
    pub(super) fn start() -> Self {
        let (joined, mut waiting) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        tokio::spawn(async move {
            while let Some(next) = waiting.recv().await {
                if next.send(()).is_ok() {
                    tokio::task::yield_now().await;
                }
            }
        });
        Self(joined)
    }

    pub(super) fn join(&self) -> Turn {
        let (grant, granted) = oneshot::channel();
        // If the runtime has ended the task, everybody has the turn at once.
        let _ = self.0.send(grant);
        Turn(granted)
    }
}

impl Turn {
    /// Dropping the future keeps the place.
    pub(super) async fn granted(&mut self) {
        let _ = (&mut self.0).await;
    }
}
