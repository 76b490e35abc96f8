//! How long a request may take.

use std::time::Duration;

use tokio::time::Instant;

use super::{ErrorCode, RequestError};

/// How long a request may take.
#[derive(Clone, Copy, Debug)]
pub struct Time {
    started: Instant,
    /// What its client asked for: all must be done by then, the request's way here included.
    asked: Option<Duration>,
    /// What it may take otherwise.
    pub request_timeout: Duration,
}

impl Time {
    pub(super) fn new(started: Instant, asked: Option<Duration>, request_timeout: Duration) -> Self {
        Self { started, asked: asked.filter(|asked| *asked < request_timeout), request_timeout }
    }

    /// When a request that came at once must be answered.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.started + self.asked.unwrap_or(self.request_timeout)
    }

    /// When a request must be answered that has arrived just now.
    #[must_use]
    pub fn deadline_from_now(&self) -> Instant {
        self.asked.map_or_else(|| Instant::now() + self.request_timeout, |asked| self.started + asked)
    }

    /// Whether the client asked for a time.
    #[must_use]
    pub fn is_asked(&self) -> bool {
        self.asked.is_some()
    }
}

/// The time until `deadline`.
pub(super) fn left(deadline: Instant) -> Result<Duration, RequestError> {
    match deadline.saturating_duration_since(Instant::now()) {
        Duration::ZERO => {
            Err(RequestError::new(ErrorCode::Timeout, "the deadline passed while reading the request"))
        }
        left => Ok(left),
    }
}
