//! Counts and times requests. Handles are resolved once for each route and code, not once a request.

use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;

use crate::metrics::{Histogram, IntCounter, IntCounterVec, Metrics};
use crate::service::RequestClass;
use axum::http::{Method, StatusCode};
use tokio::time::Instant;

/// The routes, as the `route` label names them.
#[derive(Clone, Copy, Debug)]
pub(super) enum Route {
    Set,
    Get,
    Kv,
    Listing,
    Folders,
    Txn,
    Watch,
    History,
    Revision,
    Compact,
    Leases,
    Lease,
    Status,
    Alarms,
    Members,
    Events,
    Cluster,
    ClusterEvents,
    Log,
    LogLevel,
    Scenarios,
    Scenario,
    Member,
    Transfer,
    Finalize,
    Snapshot,
    Archive,
    ArchiveProgress,
    OpenApi,
    Livez,
    Readyz,
    Metrics,
    Ui,
    Version,
    Health,
    Gateway,
    Auth,
    Follow,
    Other,
}

/// Labels in the order of [`Route`].
const ROUTES: [&str; 39] = [
    "/set",
    "/get",
    "/v1/kv/{key}",
    "/v1/kv",
    "/v1/folders",
    "/v1/txn",
    "/v1/watch",
    "/v1/history",
    "/v1/revision",
    "/v1/compact",
    "/v1/leases",
    "/v1/leases/{id}",
    "/v1/status",
    "/v1/alarms",
    "/v1/members",
    "/v1/events",
    "/v1/cluster",
    "/v1/cluster/events",
    "/v1/log",
    "/v1/log-level",
    "/v1/scenarios",
    "/v1/scenarios/{name}",
    "/v1/members/{id}",
    "/v1/leader/transfer",
    "/v1/upgrade/finalize",
    "/v1/snapshot",
    "/v1/archive",
    "/v1/archive/progress",
    "/v1/openapi.json",
    "/livez",
    "/readyz",
    "/metrics",
    "/ui",
    "/version",
    "/health",
    "/v3/{call}",
    "/v1/auth",
    "/v1/follow",
    "other",
];

impl Route {
    /// Returns how a request counts in the node's load, if it is for keys. Calls of the gateway count as gRPC.
    pub(super) fn class(self, method: &Method) -> Option<RequestClass> {
        match self {
            Self::Get | Self::Kv | Self::Listing if method.is_safe() => Some(RequestClass::Read),
            Self::Set | Self::Kv | Self::Listing => Some(RequestClass::Write),
            Self::Txn => Some(RequestClass::Txn),
            _ => None,
        }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(ROUTES[*self as usize])
    }
}

/// The codes that are sent, and 499 for a request that its client abandoned; any other counts as the last.
const CODES: [&str; 19] = [
    "200", "400", "401", "403", "404", "405", "409", "410", "412", "413", "415", "417", "421", "422", "429",
    "499", "503", "504", "500",
];

/// The routes for keys and leases.
const DATA_ROUTES: [Route; 7] =
    [Route::Set, Route::Get, Route::Kv, Route::Listing, Route::Txn, Route::Leases, Route::Lease];

/// Counters and histograms, resolved.
pub(super) struct RequestMetrics {
    total: IntCounterVec,
    counters: [[OnceLock<IntCounter>; CODES.len()]; ROUTES.len()],
    durations: [Histogram; ROUTES.len()],
}

impl RequestMetrics {
    pub(super) fn new(metrics: &Metrics) -> Self {
        // `rate()` misses whatever a series has counted before its first scrape, so these start at zero.
        for route in DATA_ROUTES {
            for code in ["200", "429", "499", "500", "503", "504"] {
                metrics.http_requests_total.with_label_values(&[ROUTES[route as usize], code]);
            }
        }
        Self {
            total: metrics.http_requests_total.clone(),
            counters: std::array::from_fn(|_| Default::default()),
            durations: ROUTES.map(|route| metrics.http_request_duration_seconds.with_label_values(&[route])),
        }
    }

    pub(super) fn begin(&self, route: Route, started: Instant) -> PendingRequest<'_> {
        PendingRequest { metrics: self, route, started, outcome: None }
    }

    /// Counts one answered request.
    pub(super) fn observe(&self, route: Route, status: StatusCode, duration: Duration) {
        let code = CODES.iter().position(|code| *code == status.as_str()).unwrap_or(CODES.len() - 1);
        let route = route as usize;
        self.counters[route][code]
            .get_or_init(|| self.total.with_label_values(&[ROUTES[route], CODES[code]]))
            .inc();
        self.durations[route].observe(duration.as_secs_f64());
    }
}

/// A request in progress. The server drops it if its client resets the stream, and it then counts as 499.
pub(super) struct PendingRequest<'a> {
    metrics: &'a RequestMetrics,
    route: Route,
    started: Instant,
    outcome: Option<(StatusCode, Duration)>,
}

impl PendingRequest<'_> {
    pub(super) fn finish(mut self, status: StatusCode, duration: Duration) {
        self.outcome = Some((status, duration));
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        let abandoned = || (StatusCode::from_u16(499).expect("it has three digits"), self.started.elapsed());
        let (status, duration) = self.outcome.unwrap_or_else(abandoned);
        self.metrics.observe(self.route, status, duration);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_once_also_if_it_is_abandoned() {
        let metrics = Metrics::new();
        let requests = RequestMetrics::new(&metrics);
        requests.begin(Route::Txn, Instant::now()).finish(StatusCode::OK, Duration::ZERO);
        drop(requests.begin(Route::Txn, Instant::now()));
        let count = |code| metrics.http_requests_total.with_label_values(&["/v1/txn", code]).get();
        assert_eq!(["200", "499", "500"].map(count), [1, 1, 0]);
    }
}
