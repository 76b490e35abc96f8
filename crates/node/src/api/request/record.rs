//! The one record of a request. It feeds the load samples, the log of slow requests and `kuberaft top`.

use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use tokio::time::Instant;
use tonic::Code;

use super::caller::ClientOrigin;
use super::operation::{Operation, RequestKind};
use crate::service::Service;
use crate::traffic::{RequestName, RequestTrace};

/// What has become of a request by the time its response begins.
#[derive(Clone, Copy)]
pub(in crate::api) enum RequestEnd {
    Http(StatusCode),
    Grpc(Code),
    /// Its client has gone, most likely at its deadline. The slowest requests end like this.
    Cancelled,
}

impl RequestEnd {
    /// Whether it has failed for a reason other than its own content.
    fn is_unserved(self) -> bool {
        match self {
            Self::Http(status) => status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS,
            Self::Grpc(code) => matches!(
                code,
                Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted | Code::Internal
            ),
            Self::Cancelled => false,
        }
    }

    fn is_error(self, kind: RequestKind) -> bool {
        match self {
            // In gRPC, a missing key and a failed compare are ordinary results.
            Self::Http(StatusCode::NOT_FOUND | StatusCode::PRECONDITION_FAILED) => false,
            Self::Http(status) => status.is_client_error() || status.is_server_error(),
            Self::Grpc(code) => code != Code::Ok,
            Self::Cancelled => kind != RequestKind::Queued,
        }
    }

    fn status(self) -> String {
        match self {
            Self::Http(status) => status.as_u16().to_string(),
            Self::Grpc(code) => i32::from(code).to_string(),
            Self::Cancelled => "cancelled".into(),
        }
    }
}

/// Begins the notes of a request with who sends it, and charges it for its connection's work from now on. gRPC has no `method`.
pub(in crate::api) fn trace_of(head: &Parts, operation: &Operation, method: Option<&Method>) -> RequestTrace {
    let agent = head.headers.get(header::USER_AGENT).map(header::HeaderValue::as_bytes);
    let verb = match method {
        Some(&Method::GET) => "GET ",
        Some(&Method::PUT) => "PUT ",
        Some(&Method::POST) => "POST ",
        Some(&Method::DELETE) => "DELETE ",
        _ => "",
    };
    let origin = head.extensions.get::<ClientOrigin>();
    let name = RequestName { verb, path: operation.name };
    let trace = RequestTrace::new(origin.map(|origin| origin.address), agent.unwrap_or_default(), name);
    if let Some(origin) = origin {
        origin.account.work.turn_to(&trace);
    }
    trace
}

/// A request under way. If it is dropped unfinished, it counts as cancelled.
pub(in crate::api) struct RequestRecord<'a> {
    service: &'a Arc<Service>,
    operation: &'a Operation,
    /// `None` for gRPC.
    method: Option<&'a Method>,
    pub(in crate::api) trace: RequestTrace,
    pub(in crate::api) started: Instant,
    is_finished: bool,
}

impl<'a> RequestRecord<'a> {
    pub(in crate::api) fn new(
        service: &'a Arc<Service>,
        operation: &'a Operation,
        method: Option<&'a Method>,
        trace: RequestTrace,
        started: Instant,
    ) -> Self {
        Self { service, operation, method, trace, started, is_finished: false }
    }

    /// Records the request, and returns how long it took.
    pub(in crate::api) fn finish(&mut self, end: RequestEnd) -> Duration {
        self.is_finished = true;
        let Self { service, operation, .. } = *self;
        let now = Instant::now();
        let took = now - self.started;
        if let Some(class) = operation.class {
            service.meters.state.load.count(class, took, end.is_unserved());
        }
        self.trace.note(|notes| {
            if operation.kind != RequestKind::Queued && service.meters.is_slow(took) {
                let describe = || {
                    let method =
                        self.method.map_or_else(String::new, |method| format!("{:.16} ", method.as_str()));
                    (method + operation.name, end.status())
                };
                service.meters.note_slow(notes, self.started..now, !operation.is_monitoring, &describe);
            }
            let is_error = end.is_error(operation.kind);
            if !operation.is_monitoring || (is_error && !end.is_unserved()) {
                service.meters.state.traffic.count(notes, 1, is_error.into(), now);
            }
        });
        took
    }
}

impl Drop for RequestRecord<'_> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.finish(RequestEnd::Cancelled);
        }
    }
}
