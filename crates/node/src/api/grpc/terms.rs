//! What a call's metadata asks for, whatever its method: a leader (`hasleader`) and a deadline (`grpc-timeout`).

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::{HeaderMap, HeaderName, Response};
use futures_util::future::BoxFuture;
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::sending;
use super::status::{NO_LEADER_YET, STOPPED, refuse};
use crate::api::request::kind::RequestKind;
use crate::api::request::leader::check_leader;
use crate::service::{ErrorCode, Service};

const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
/// Longest wait of a call for a node that starts. Its client retries after that.
const START_WAIT_MAX: Duration = Duration::from_mins(1);

/// When a call must end early.
#[derive(Clone, Copy)]
pub(super) struct CallTerms {
    pub(super) kind: RequestKind,
    pub(super) started: Instant,
    pub(super) timeout: Option<Duration>,
    pub(super) requires_leader: bool,
}

impl CallTerms {
    /// Reads the metadata of a call that has just arrived, and refuses the call if it lacks the leader that it requires.
    pub(super) fn admit(service: &Service, kind: RequestKind, headers: &HeaderMap) -> Result<Self, Status> {
        let requires_leader = check_leader(service, headers, kind).map_err(|error| match error.code() {
            // etcd's clients give up a stream for good on the exact text "no leader". An etcd never sends it while it
            // starts or stops, because it does not listen then.
            ErrorCode::NoLeader if kind == RequestKind::Stream && !service.is_established() => {
                refuse(NO_LEADER_YET)
            }
            _ => error.into(),
        })?;
        let malformed =
            || Status::invalid_argument("`grpc-timeout` must be at most eight digits followed by a unit");
        let timeout =
            headers.get(GRPC_TIMEOUT).map(|value| parse_timeout(value.as_bytes()).ok_or_else(malformed));
        Ok(Self { kind, started: Instant::now(), timeout: timeout.transpose()?, requires_leader })
    }

    /// Holds the call until the node has started. The wait counts against the client's deadline, but not against the node's.
    pub(super) async fn await_start(&mut self, service: &Service) -> Result<(), Status> {
        let longest = self.timeout.map_or(START_WAIT_MAX, |timeout| timeout.min(START_WAIT_MAX));
        if let Err(error) = service.await_start(self.started + longest).await {
            return Err(self.explain(Status::unavailable(format!("this node is not ready: {error}"))));
        }
        let now = Instant::now();
        self.timeout = self.timeout.map(|timeout| timeout.saturating_sub(now - self.started));
        self.started = now;
        Ok(())
    }

    /// The same terms for a stream that ends by itself.
    pub(super) fn bounded(self) -> Self {
        Self { kind: RequestKind::Bounded, ..self }
    }

    /// Reports a failure after the client's deadline as that. Never earlier: etcd's Go client would repeat a write.
    pub(super) fn explain(&self, status: Status) -> Status {
        let is_late = self.timeout.is_some_and(|timeout| self.started.elapsed() >= timeout);
        if is_late { deadline_exceeded() } else { status }
    }

    /// Completes when the call must end. A bounded call may be a write that is on its way, so only its deadline ends it.
    pub(super) fn interruption(self, service: Arc<Service>) -> BoxFuture<'static, Status> {
        let is_open_ended = self.kind.is_open_ended();
        let deadline = async move {
            match self.timeout.and_then(|timeout| self.started.checked_add(timeout)) {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                () = deadline => deadline_exceeded(),
                () = service.stopping(), if is_open_ended => refuse(STOPPED),
                error = service.leader_lost(), if is_open_ended && self.requires_leader => error.into(),
            }
        })
    }

    /// Runs a call of the gRPC library, whose frames are whole messages, until it ends or is interrupted.
    pub(super) async fn enforce(
        self,
        service: Arc<Service>,
        call: impl Future<Output = Response<Body>>,
    ) -> Response<Body> {
        let mut interruption = self.interruption(service);
        let response = tokio::select! {
            biased;
            response = call => response,
            status = &mut interruption => return status.into_http(),
        };
        if !matches!(self.kind, RequestKind::Stream | RequestKind::Snapshot)
            || response.body().is_end_stream()
        {
            return response;
        }
        response.map(|body| {
            Body::new(StreamBody::new(stream::unfold(Some((body, interruption)), |state| async move {
                let (mut body, mut interruption) = state?;
                let frame = tokio::select! {
                    biased;
                    status = &mut interruption => Ok(sending::last_frame(Some(&status))),
                    frame = body.frame() => frame?,
                };
                let continues = frame.as_ref().is_ok_and(hyper::body::Frame::is_data);
                Some((frame, continues.then_some((body, interruption))))
            })))
        })
    }
}

fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// Parses `TimeoutValue TimeoutUnit` of gRPC over HTTP/2.
fn parse_timeout(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    if digits.len() > 8 || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let count: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(match unit {
        b'H' => Duration::from_hours(count),
        b'M' => Duration::from_mins(count),
        b'S' => Duration::from_secs(count),
        b'm' => Duration::from_millis(count),
        b'u' => Duration::from_micros(count),
        b'n' => Duration::from_nanos(count),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_up_to_eight_digits_and_a_unit() {
        assert_eq!(parse_timeout(b"4999871u"), Some(Duration::from_micros(4_999_871)));
        assert_eq!(parse_timeout(b"99999999H"), Some(Duration::from_hours(99_999_999)));
        for malformed in ["", "S", "5", "5s", "+5S", "1.5S", "123456789n"] {
            assert_eq!(parse_timeout(malformed.as_bytes()), None, "{malformed}");
        }
    }
}
