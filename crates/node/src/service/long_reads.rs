//! Runs reads that scan many rows on other threads, so that the I/O threads keep serving.

use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;

use tokio::sync::{Semaphore, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use super::{ErrorCode, RequestError};
use crate::time_slice::in_background;

/// Even on a single core, one costly read must not queue all the others behind it.
const RUNNING_MIN: usize = 4;

/// Admits a bounded number of long reads at a time. The others wait in order of arrival.
pub(super) struct LongReads(Arc<Semaphore>);

impl Default for LongReads {
    fn default() -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        Self(Arc::new(Semaphore::new(cores.max(RUNNING_MIN))))
    }
}

impl LongReads {
    /// Runs `read` on another thread and returns its result, or an error at `deadline`.
    ///
    /// `read` is given a function that returns true once nobody waits for the result. It should then return `None`.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        deadline: Instant,
        read: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        let running = async {
            let permit = Arc::clone(&self.0).acquire_owned().await.ok()?;
            let (result_in, result) = oneshot::channel();
            spawn_blocking(move || {
                if let Some(result) = in_background(|| read(&|| result_in.is_closed())) {
                    let _ = result_in.send(result);
                }
                drop(permit);
            });
            result.await.ok()
        };
        let detail = "the read did not finish before its deadline: narrow its ranges, or set limits";
        timeout_at(deadline, running)
            .await
            .ok()
            .flatten()
            .ok_or(RequestError::new(ErrorCode::Timeout, detail))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_read_is_cancelled_at_its_deadline_and_frees_its_permit() {
        let reads = LongReads(Arc::new(Semaphore::new(1)));
        let endless = |is_cancelled: &dyn Fn() -> bool| {
            while !is_cancelled() {
                std::thread::yield_now();
            }
            None::<()>
        };
        // The runtime has one thread. The deadline fires only because the read runs on another.
        let error = reads.run(Instant::now() + Duration::from_millis(20), endless).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::Timeout);
        assert_eq!(reads.run(Instant::now() + Duration::from_hours(1), |_| Some(7)).await.unwrap(), 7);
    }
}
