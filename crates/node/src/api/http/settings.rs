//! What can be set about connections and what they are served.

use std::time::Duration;

use super::{AllowedHost, Scenarios};

/// Limits and times of connections, and what is served beyond the service's own.
#[derive(Clone, Debug)]
pub struct HttpSettings {
    /// A connection on which no request is under way is closed after one to two times this. Covers
    /// connections that never send a whole request head. A client may pause a response for as long if others wait for the
    /// memory for answers, and otherwise for 60 times as long. Default 60 s.
    pub idle_timeout: Duration,
    /// How long a port waits for requests under way once it was told to stop. Default 6 s:
    /// longer than a request may take.
    pub drain_timeout: Duration,
    /// Connections of clients at one time. At the limit, others are closed to make room. Default 10,000.
    pub connections_max: u32,
    /// The same on the port for operations. Default 1,000.
    pub operations_max: u32,
    /// Hosts that requests may name, besides those that no outsider's name server answers for: addresses, single labels,
    /// and names below `localhost`, `local`, `internal` and `svc`. Default none.
    pub allowed_hosts: Vec<AllowedHost>,
    /// What `/v1/scenarios` serves. Default none.
    pub scenarios: Scenarios,
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            idle_timeout: Duration::from_mins(1),
            drain_timeout: Duration::from_secs(6),
            connections_max: 10_000,
            operations_max: 1_000,
            allowed_hosts: Vec::new(),
            scenarios: Scenarios::default(),
        }
    }
}

/// Limits of HTTP/2 streams, and how clients are found that are gone without closing their connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionSettings {
    /// Concurrent streams on one HTTP/2 connection, 1 or more. Default 65,536.
    pub streams_max: u32,
    /// Memory that the HTTP/2 streams of all ports share, in bytes: for their state, and for the start of bodies that wait
    /// for the memory for requests. `None`: a node chooses by its memory limit, and a port by itself takes
    /// 96 MiB.
    pub stream_memory_bytes: Option<usize>,
    /// Silence after which the node probes a client, by TCP keep-alive and HTTP/2 ping. Zero turns both off. Default 30 s.
    pub keepalive_interval: Duration,
    /// How long the client has to respond to a probe. Zero turns probes off. Default 20 s.
    pub keepalive_timeout: Duration,
}

impl ConnectionSettings {
    /// Enough for more than 10,000 streams.
    pub const STREAM_MEMORY_BYTES: usize = crate::ledger::STREAM_MEMORY_BYTES;

    /// Interval and timeout, if keep-alive is on.
    pub(in crate::api) fn keepalive(&self) -> Option<(Duration, Duration)> {
        // A longer time makes no difference, and could overflow a deadline.
        let [interval, timeout] = [self.keepalive_interval, self.keepalive_timeout]
            .map(|time| time.min(Duration::from_hours(24 * 365)));
        (!interval.is_zero() && !timeout.is_zero()).then_some((interval, timeout))
    }
}

impl Default for ConnectionSettings {
    fn default() -> Self {
        Self {
            streams_max: 65_536,
            stream_memory_bytes: None,
            keepalive_interval: Duration::from_secs(30),
            keepalive_timeout: Duration::from_secs(20),
        }
    }
}
