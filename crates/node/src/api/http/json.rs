//! Bodies in JSON.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Response, header};
use axum::response::IntoResponse;
use kuberaft_core::kv::Row;
use kuberaft_platform::input;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::problem::ProblemKinds;
use super::{Call, HttpResult, Problem};
use crate::api::request::body::{Framing, ReceivedBody, SMALL_BYTES, body_of, held, receive};
use crate::service::{Permit, RequestError, Service, Share, Time};
use crate::traffic::RequestStage;

/// An answer.
pub(super) fn json(body: &impl Serialize) -> Response<Body> {
    answer(encode(body).into())
}

/// An answer that may be large.
pub(super) async fn json_held(
    Call { service, permit, .. }: &Call,
    body: &impl Serialize,
    deadline: Instant,
) -> HttpResult {
    json_within(service, permit, body, Share::default(), deadline).await
}

/// As [`json_held`], for text that was encoded on another thread.
pub(super) async fn json_encoded(
    Call { service, permit, .. }: &Call,
    mut text: Vec<u8>,
    deadline: Instant,
) -> HttpResult {
    text.shrink_to_fit();
    let bytes = text.len();
    Ok(answer(body_of(service, permit, text.into(), bytes, deadline).await?))
}

/// Reserves the memory for a response with these rows, and loads them.
/// Encoding it first would keep an I/O thread busy for requests that then wait.
pub(super) async fn reserve_for(
    service: &Service,
    permit: &Permit,
    rows: Vec<&mut Row>,
    keys_only: bool,
    deadline: Instant,
) -> Result<Share, RequestError> {
    /// The names and numbers of one key in JSON.
    const ENTRY_BYTES: usize = 128;
    let (mut bytes, mut own_bytes) = (0, 0);
    for row in &rows {
        bytes += ENTRY_BYTES + row.key().len() + if keys_only { 0 } else { row.value_len() };
        own_bytes += size_of::<Row>();
    }
    let share = if bytes <= SMALL_BYTES {
        Share::default()
    } else {
        service.charges.response_share(permit.holder(), bytes, own_bytes, deadline).await?
    };
    if !keys_only {
        service.keys.load_values(permit, rows, deadline).await?;
    }
    Ok(share)
}

/// As [`json_held`], with the share from [`reserve_for`].
pub(super) async fn json_within(
    service: &Service,
    permit: &Permit,
    body: &impl Serialize,
    share: Share,
    deadline: Instant,
) -> HttpResult {
    Ok(answer(encoded_body(service, permit, encode(body), share, deadline).await?))
}

pub(super) async fn encoded_body(
    service: &Service,
    permit: &Permit,
    mut text: Vec<u8>,
    mut share: Share,
    deadline: Instant,
) -> Result<Body, RequestError> {
    text.shrink_to_fit();
    share.shrink_to(text.len());
    if (1..text.len()).contains(&share.amount()) {
        // Escapes and base64 have made it longer.
        share.merge(
            service
                .answer_memory
                .take_if_free(permit.holder(), text.len() - share.amount())
                .unwrap_or_default(),
        );
    }
    if share.amount() >= text.len().min(service.settings.answer_memory_bytes) {
        return Ok(held(text.into(), share));
    }
    // Responses that wait for more while they hold some could use it up with none complete.
    drop(share);
    // The caller still has what it has encoded.
    let own_bytes = 2 * text.len();
    body_of(service, permit, text.into(), own_bytes, deadline).await
}

pub(super) fn encode(body: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(body).expect("reports have only string keys")
}

pub(super) fn answer(body: Body) -> Response<Body> {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// Reads a request's body. If it is not empty, its `Content-Type` must be JSON, which no form of a web page has.
pub(super) async fn read_json(
    Call { service, permit, .. }: &Call,
    request: Request,
    bytes_max: usize,
    time: Time,
) -> Result<ReceivedBody, Problem> {
    let is_json = is_json(request.headers());
    let received = receive(request.into_body(), Framing::Plain, bytes_max, time, (service, permit)).await?;
    permit.trace.enter(RequestStage::Response);
    if !received.bytes.is_empty() && !is_json {
        return Err(Problem::unsupported_media_type());
    }
    Ok(received)
}

/// Whether the `Content-Type` is `application/json`, whatever its parameters.
fn is_json(headers: &HeaderMap) -> bool {
    let mut kinds = headers.get_all(header::CONTENT_TYPE).iter().map(HeaderValue::to_str);
    let (Some(Ok(kind)), None) = (kinds.next(), kinds.next()) else { return false };
    kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
}

pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    input::json(body).map_err(|error| Problem::bad_request(format!("the body {error}")))
}
