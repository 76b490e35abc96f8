//! Describes requests that took long, for the log and for `kuberaft top`.

use std::ops::Range;
use std::time::Duration;

use kuberaft_client::client::internal::SlowRequest;
use kuberaft_runtime::driver::unix_ms;
use tokio::time::Instant;

use super::MeterOps;
use crate::service::explain::shown_keys;
use crate::traffic::RequestNotes;

/// People notice far less than what is worth a warning in the log.
const SLOW_IN_TOP: Duration = Duration::from_millis(100);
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

impl MeterOps {
    pub(crate) fn is_slow(&self, took: Duration) -> bool {
        took >= SLOW_IN_TOP.min(self.local.settings.slow_request)
    }

    /// Offers a slow request to the log and, if it `is_for_top`, to `top`. `describe` returns its name and status.
    #[cold]
    pub(crate) fn note_slow(
        &self,
        notes: &RequestNotes,
        time: Range<Instant>,
        is_for_top: bool,
        describe: &dyn Fn() -> (String, String),
    ) {
        let took = time.end - time.start;
        let describe = || {
            let (request, status) = describe();
            let (stage, in_stage) = notes.longest_stage(time.start, time.end);
            let client = notes.client.shown();
            let keys = notes
                .main_keys()
                .map(|(keys, has_more)| shown_keys(&keys) + if has_more { " and others" } else { "" });
            SlowRequest {
                time_ms: unix_ms(),
                member: self.local.node.name.clone(),
                request,
                status,
                took_ms: millis(took),
                stage: stage.into(),
                stage_ms: millis(in_stage),
                user: client.user,
                address: notes.address,
                user_agent: client.user_agent,
                keys,
                request_bytes: notes.request_bytes,
                response_bytes: notes.response_bytes,
                scanned_rows: notes.scanned_rows,
            }
        };
        if is_for_top {
            self.state.traffic.keep_slow(millis(took), time.end, describe);
        }
        self.log_slow(took, describe);
    }

    pub(crate) fn log_slow(&self, took: Duration, describe: impl FnOnce() -> SlowRequest) {
        if took < self.local.settings.slow_request {
            return;
        }
        let noted = self.state.slow_requests.lock().note(Instant::now());
        let Some(more) = noted else { return };
        let slow = describe();
        // `kuberaft report` cuts a line at `client`, so all that clients chose comes after it.
        tracing::warn!(
            request = %slow.request,
            status = %slow.status,
            took_ms = slow.took_ms,
            more_since_the_last_line = more,
            stage = %slow.stage,
            stage_ms = slow.stage_ms,
            request_bytes = slow.request_bytes,
            response_bytes = slow.response_bytes,
            scanned_rows = slow.scanned_rows,
            client = %slow.address.map_or_else(|| "unknown".into(), |address| address.to_string()),
            user = slow.user,
            user_agent = slow.user_agent,
            key_range = slow.keys,
            "slow request"
        );
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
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
