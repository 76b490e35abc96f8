//! What a call's metadata asks for, whatever its method: a leader (`hasleader`) and a deadline (`grpc-timeout`).

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName};
use futures_util::future::BoxFuture;
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::status::{NO_LEADER_YET, STOPPED, refuse};
use super::{CallTerms, GrpcResult, sending};
use crate::api::request::leader::check_leader;
use crate::api::request::operation::RequestKind;
use crate::service::Service;

const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

impl CallTerms {
    /// Reads the metadata of a call that has just arrived, and refuses the call if it lacks the leader that it requires.
    pub(super) fn of_metadata(
        service: &Service,
        kind: RequestKind,
        headers: &HeaderMap,
        started: Instant,
    ) -> Result<Self, Status> {
        let requires_leader = check_leader(service, headers, kind).map_err(|error| match error.code {
            // etcd's clients give up a stream for good on the exact text "no leader". An etcd never sends it while it
            // starts or stops, because it does not listen then.
            code if code.needs_other_member()
                && kind == RequestKind::Stream
                && !service.health.is_established() =>
            {
                refuse(NO_LEADER_YET)
            }
            _ => error.into(),
        })?;
        let malformed =
            || Status::invalid_argument("`grpc-timeout` must be at most eight digits followed by a unit");
        let timeout =
            headers.get(GRPC_TIMEOUT).map(|value| parse_timeout(value.as_bytes()).ok_or_else(malformed));
        Ok(Self { kind, started, timeout: timeout.transpose()?, requires_leader })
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
                () = service.local.stopping(), if is_open_ended => refuse(STOPPED),
                error = service.health.leader_lost(), if is_open_ended && self.requires_leader => error.into(),
            }
        })
    }

    /// Runs a call until it ends or is interrupted. The frames of a stream must be whole messages.
    pub(super) async fn enforce(self, service: Arc<Service>, call: BoxFuture<'_, GrpcResult>) -> GrpcResult {
        let mut interruption = self.interruption(service);
        let response = tokio::select! {
            biased;
            response = call => response?,
            status = &mut interruption => return Err(status),
        };
        if !matches!(self.kind, RequestKind::Stream | RequestKind::Snapshot) {
            return Ok(response);
        }
        Ok(response.map(|body| {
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
        }))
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
