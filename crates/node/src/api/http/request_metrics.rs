//! Counts and times requests. Handles are resolved once for each route and code, not once a request.

use std::sync::OnceLock;
use std::time::Duration;

use axum::http::StatusCode;
use kuberaft_platform::metrics::{Histogram, IntCounter, IntCounterVec, Metrics};
use tokio::time::Instant;

use crate::api::request::operation::Operation;

/// The codes that are sent, and 499 for a request that its client abandoned; any other counts as the last.
const CODES: [&str; 19] = [
    "200", "400", "401", "403", "404", "405", "409", "410", "412", "413", "415", "417", "421", "422", "429",
    "499", "503", "504", "500",
];

/// The counters and the histogram of one route.
pub(in crate::api) struct RouteMetrics {
    name: &'static str,
    total: IntCounterVec,
    counters: [OnceLock<IntCounter>; CODES.len()],
    durations: Histogram,
}

impl RouteMetrics {
    pub(in crate::api) fn new(&Operation { name, class, .. }: &Operation, metrics: &Metrics) -> Self {
        // `rate()` misses whatever a series has counted before its first scrape, so those for keys and leases start at zero.
        if class.is_some() || name.starts_with("/v1/leases") {
            for code in ["200", "429", "499", "500", "503", "504"] {
                metrics.http_requests_total.with_label_values(&[name, code]);
            }
        }
        let durations = metrics.http_request_duration_seconds.with_label_values(&[name]);
        Self { name, total: metrics.http_requests_total.clone(), counters: Default::default(), durations }
    }

    pub(in crate::api) fn begin(&self, started: Instant) -> PendingRequest<'_> {
        PendingRequest { metrics: self, started, outcome: None }
    }

    /// Counts one answered request.
    pub(in crate::api) fn observe(&self, status: StatusCode, duration: Duration) {
        let code = CODES.iter().position(|code| *code == status.as_str()).unwrap_or(CODES.len() - 1);
        self.counters[code].get_or_init(|| self.total.with_label_values(&[self.name, CODES[code]])).inc();
        self.durations.observe(duration.as_secs_f64());
    }
}

/// A request in progress. The server drops it if its client resets the stream, and it then counts as 499.
pub(in crate::api) struct PendingRequest<'a> {
    metrics: &'a RouteMetrics,
    started: Instant,
    outcome: Option<(StatusCode, Duration)>,
}

impl PendingRequest<'_> {
    pub(in crate::api) fn finish(mut self, status: StatusCode, duration: Duration) {
        self.outcome = Some((status, duration));
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        let abandoned = || (StatusCode::from_u16(499).expect("it has three digits"), self.started.elapsed());
        let (status, duration) = self.outcome.unwrap_or_else(abandoned);
        self.metrics.observe(status, duration);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_once_also_if_it_is_abandoned() {
        let metrics = Metrics::new();
        let requests = RouteMetrics::new(&super::super::routes::NO_PATH.operation, &metrics);
        requests.begin(Instant::now()).finish(StatusCode::OK, Duration::ZERO);
        drop(requests.begin(Instant::now()));
        let count = |code| metrics.http_requests_total.with_label_values(&["other", code]).get();
        assert_eq!(["200", "499", "500"].map(count), [1, 1, 0]);
    }
}
