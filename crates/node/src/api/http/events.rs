//! `GET /v1/events`: what this node observes, as server-sent events (WHATWG HTML, 9.2).
//!
//! Each event has the observation's kind as its type, its number as its id, and JSON as its data. A client that
//! comes back with `Last-Event-ID` gets what it missed, as far as it is kept; what is not kept is told by an event
//! of type `missed`.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName};
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures_util::StreamExt;
use kuberaft_runtime::driver::{NextEvent, Observed};

use super::problem::ProblemKinds;
use super::query::Parameters;
use super::{Call, HttpResult, Problem};

/// A comment is sent after this much silence, so that proxies keep the connection and a client that is gone is
/// noticed.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(15);
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// `GET /v1/events`.
pub(super) fn events(call: &Call, request: &Request) -> HttpResult {
    Parameters::parse(request.uri().query(), &[])?;
    let after = last_event_id(request.headers())?;
    let events = call.service.maintenance.follow_events(call.permit.holder(), after)?.map(|next| {
        Ok::<_, Infallible>(match next {
            NextEvent::Event(observed) => event(&observed),
            NextEvent::Missed(count) => Event::default().event("missed").data(count.to_string()),
        })
    });
    let sse = Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE));
    Ok(sse.into_response())
}

/// The event after which a client continues.
pub(super) fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let Some(value) = headers.get(LAST_EVENT_ID) else { return Ok(None) };
    let number = value.to_str().ok().and_then(|text| text.trim().parse().ok());
    number.map(Some).ok_or_else(|| Problem::bad_request("Last-Event-ID must be an event number"))
}

fn event(observed: &Observed) -> Event {
    let data = serde_json::to_value(observed).expect("observations have only string keys");
    let kind = data["kind"].as_str().unwrap_or_default();
    Event::default().event(kind).id(observed.id.to_string()).data(data.to_string())
}
