//! The clocks, and threads for work that blocks.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use kuberaft_backup::ArchiveClock;
use kuberaft_core::wall_time::WallTime;
use tokio::sync::oneshot;

use crate::error::StoreError;

/// Reads the time of day.
#[must_use]
pub fn wall_time() -> WallTime {
    WallTime(0).after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// The clocks of this machine. The monotonic one counts from the given moment.
pub(crate) struct SystemClock(pub(crate) Instant);

impl ArchiveClock for SystemClock {
    fn wall(&self) -> WallTime {
        wall_time()
    }

    fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'_, ()> {
        tokio::time::sleep(duration).boxed_local()
    }
}

pub(crate) fn block_on<T, E: From<StoreError>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(StoreError::Runtime)?.block_on(work)
}

/// Runs `work` on a thread of its own. Unlike tokio's blocking tasks, one that hangs on a mount does not keep the process alive.
pub(crate) async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (result, received) = oneshot::channel();
    std::thread::spawn(move || drop(result.send(work())));
    received.await.expect("the thread has panicked, and said why")
}
