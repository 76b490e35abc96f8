//! Runs reads that scan many rows on other threads, so that the I/O threads keep serving.

use kuberaft_runtime::time_slice::in_background;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use crate::ledger::{Budget, Holder};
use crate::service::{ErrorCode, RequestError};

/// Runs `read` on one of the `threads`, for which it counts as `weight`, and returns its result, or an error at `deadline`.
///
/// `read` is given a function that returns true once nobody waits for the result. It should then return `None`.
pub(super) async fn run<T: Send + 'static>(
    (threads, weight): (&Budget, usize),
    holder: &Holder,
    deadline: Instant,
    read: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
) -> Result<T, RequestError> {
    run_promptly((threads, weight), holder, deadline, |is_cancelled| in_background(|| read(is_cancelled)))
        .await
}

/// As [`run`], for a read that mostly waits, and so need not give way to other threads.
pub(super) async fn run_promptly<T: Send + 'static>(
    (threads, weight): (&Budget, usize),
    holder: &Holder,
    deadline: Instant,
    read: impl FnOnce(&dyn Fn() -> bool) -> Option<T> + Send + 'static,
) -> Result<T, RequestError> {
    let thread = threads.acquire(holder, weight, deadline).await;
    let thread = thread.map_err(|refusal| RequestError::new(ErrorCode::Timeout, refusal.detail))?;
    let (result_in, result) = oneshot::channel();
    spawn_blocking(move || {
        if let Some(result) = read(&|| result_in.is_closed()) {
            let _ = result_in.send(result);
        }
        drop(thread);
    });
    let detail = "the read did not finish before its deadline: narrow its ranges, or set limits";
    timeout_at(deadline, result)
        .await
        .ok()
        .and_then(Result::ok)
        .ok_or(RequestError::new(ErrorCode::Timeout, detail))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_read_is_cancelled_at_its_deadline_and_frees_its_permit() {
        let (threads, holder) = (Budget::new(crate::ledger::Resource::LongReads, 1, None), Holder::default());
        let endless = |is_cancelled: &dyn Fn() -> bool| {
            while !is_cancelled() {
                std::thread::yield_now();
            }
            None::<()>
        };
        // The runtime has one thread. The deadline fires only because the read runs on another.
        let error = run((&threads, 1), &holder, Instant::now() + Duration::from_millis(20), endless)
            .await
            .unwrap_err();
        assert_eq!(error.code, ErrorCode::Timeout);
        assert_eq!(
            run((&threads, 1), &holder, Instant::now() + Duration::from_hours(1), |_| Some(7)).await.unwrap(),
            7
        );
    }
}
