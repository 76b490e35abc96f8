//! A log line for requests that took long.

use std::fmt;
use std::sync::PoisonError;
use std::time::Duration;

use tokio::time::Instant;

use super::Service;

/// Shortest time between two lines: under load that is too high, all requests are slow.
const LINE_INTERVAL: Duration = Duration::from_secs(1);

/// What was logged of slow requests.
#[derive(Debug, Default)]
pub(super) struct SlowRequests {
    logged_at: Option<Instant>,
    /// Since then, without a line.
    more: u64,
}

impl SlowRequests {
    /// Notes a slow request. If it is to be logged: how many came without a line before it.
    fn note(&mut self, now: Instant) -> Option<u64> {
        if self.logged_at.is_some_and(|at| now.duration_since(at) < LINE_INTERVAL) {
            self.more += 1;
            return None;
        }
        self.logged_at = Some(now);
        Some(std::mem::take(&mut self.more))
    }
}

impl Service {
    /// Logs that a request took `duration` if that is long. `request` says what it asked for, without keys or values.
    pub fn note_duration(&self, request: impl fmt::Display, status: impl fmt::Display, duration: Duration) {
        if duration < self.settings.slow_request {
            return;
        }
        let noted = self.slow_requests.lock().unwrap_or_else(PoisonError::into_inner).note(Instant::now());
        if let Some(more) = noted {
            let took_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
            tracing::warn!(%request, %status, took_ms, more_since_the_last_line = more, "slow request");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_comes_at_most_once_a_second_and_counts_the_others() {
        let (mut slow, begin) = (SlowRequests::default(), Instant::now());
        let lines = [0, 1, 999, 1000, 3000].map(|ms| slow.note(begin + Duration::from_millis(ms)));
        assert_eq!(lines, [Some(0), None, None, Some(2), Some(0)]);
    }
}
