//! The path of every request, whatever its protocol: [`admit`], the handler, and its [record](super::record).

use std::sync::Arc;
use std::time::Duration;

use axum::http::header::HOST;
use axum::http::request::Parts;
use tokio::time::Instant;

use super::caller::credentials;
use super::operation::{Operation, RequestKind, StartWait};
use crate::service::{Credentials, ErrorCode, Permit, RequestError, Service, Time};
use crate::traffic::{RequestStage, RequestTrace};

/// Longest wait of a call for a node that starts. Its client retries after that.
const START_WAIT_MAX: Duration = Duration::from_mins(1);

/// When a request must end early.
#[derive(Clone, Copy)]
pub(in crate::api) struct CallTerms {
    pub(in crate::api) kind: RequestKind,
    pub(in crate::api) started: Instant,
    pub(in crate::api) timeout: Option<Duration>,
    pub(in crate::api) requires_leader: bool,
}

/// A request that was admitted. It is all that a handler gets besides the request's content.
#[derive(Clone)]
pub(in crate::api) struct Call {
    pub(in crate::api) service: Arc<Service>,
    pub(in crate::api) permit: Permit,
    pub(in crate::api) terms: CallTerms,
    /// Whether its target is an `https` URL.
    pub(in crate::api) is_https: bool,
    /// The port that the client says it has dialled.
    pub(in crate::api) port: Option<u16>,
}

impl Call {
    /// Returns the request's time, which its client may have `asked` to shorten.
    pub(in crate::api) fn time(&self, asked: Option<Duration>) -> Time {
        self.service.time(self.terms.started, asked)
    }
}

/// Waits for the node's start, checks credentials and permission, and finds who is charged. gRPC has an empty `method`.
pub(in crate::api) async fn admit(
    service: &Arc<Service>,
    operation: &Operation,
    (method, head): (&str, &Parts),
    mut terms: CallTerms,
    trace: &RequestTrace,
) -> Result<Call, RequestError> {
    if operation.waits_for >= StartWait::Readiness && service.local.is_starting() {
        let longest = terms.timeout.map_or(START_WAIT_MAX, |timeout| timeout.min(START_WAIT_MAX));
        Box::pin(service.health.await_start(terms.started + longest)).await.map_err(|error| {
            RequestError {
                code: if error.code == ErrorCode::WriteTurnedAway { error.code } else { ErrorCode::Unfit },
                detail: format!("this node is not ready: {error}").into(),
                ..error
            }
        })?;
        // The wait counts against the client's deadline, but not against the node's.
        let now = Instant::now();
        terms.timeout = terms.timeout.map(|timeout| timeout.saturating_sub(now - terms.started));
        terms.started = now;
    }
    let deadline = service.time(terms.started, terms.timeout).deadline();
    if operation.waits_for == StartWait::Replica {
        service.local.await_replica(deadline).await;
    }
    let credentials = Credentials {
        is_for_stream: operation.takes_stream,
        ..credentials(&head.headers, head.extensions.get())
    };
    let permit = service
        .access
        .authorize(credentials, (method, head.uri.path()), operation.need, trace, deadline)
        .await?;
    // Requests for keys enter their next stage at once, and need not read the clock twice.
    if operation.class.is_none() {
        trace.enter(RequestStage::Response);
    }
    let is_https = head.uri.scheme_str() == Some("https");
    Ok(Call { service: Arc::clone(service), permit, terms, is_https, port: dialled_port(head) })
}

fn dialled_port(head: &Parts) -> Option<u16> {
    head.uri.port_u16().or_else(|| head.headers.get(HOST)?.to_str().ok()?.rsplit_once(':')?.1.parse().ok())
}
