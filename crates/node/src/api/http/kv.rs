//! Reading and writing keys.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use bytes::Bytes;
use kuberaft_client::client::internal::X_LEASE;
use kuberaft_client::client::wire::{KV_PREFIX, X_CREATE_REVISION, X_REVISION, X_VERSION};
use kuberaft_core::kv::{Action, Command, Condition, Keys, OpResult, Row, Txn, TxnResult};
use kuberaft_types::{LeaseId, Revision};
use tokio::time::Instant;

use super::problem::ProblemKinds;
use super::query::{Parameters, decode_key, parse_condition, parse_idempotency_key};
use super::{Call, HttpResult, Problem, leases};
use crate::api::request::body::{Framing, ReceivedBody, SMALL_BYTES, held, is_empty, receive};
use crate::service::{Permit, RequestError, Service, Share};

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// `GET|POST /set?key=K&value=V`.
pub(super) async fn set(call: &Call, mut request: Request) -> HttpResult {
    let body = std::mem::take(request.body_mut());
    let parameters = Parameters::parse(request.uri().query(), &["key", "value", "timeout"])?;
    let key = parameters.key.ok_or_else(|| missing("key"))?;
    let value = parameters.value.ok_or_else(|| missing("value"))?;
    let idempotency_key = parse_idempotency_key(request.headers())?;
    refuse_conditions(request.headers(), &[header::IF_MATCH, header::IF_NONE_MATCH])?;
    check_target(&call.service, &request)?;
    let deadline = call.time(parameters.timeout).deadline();
    // An empty body may still have been announced.
    if !is_empty(body, deadline).await? {
        return Err(Problem::bad_request("`/set` takes no body: pass the key and value in the query"));
    }
    let txn = Txn::put(key, value, Condition::Always);
    took_effect(
        call.service
            .keys
            .write(&call.permit, Command { action: txn.into(), idempotency_key }, deadline)
            .await?,
    )?;
    Ok(answer("ok".into(), TEXT))
}

/// `GET /get?key=K`.
pub(super) async fn get(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["key", "consistency", "timeout"])?;
    refuse_conditions(request.headers(), &[header::IF_MATCH])?;
    let key = parameters.key.ok_or_else(|| missing("key"))?;
    let deadline = call.time(parameters.timeout).deadline();
    let (found, _) =
        call.service.keys.read(&call.permit, key, None, parameters.consistency, deadline).await?;
    let (value, share) =
        value_of(&call.service, &call.permit, found.ok_or_else(Problem::key_not_found)?, deadline).await?;
    let kind = if std::str::from_utf8(&value).is_ok() { TEXT } else { BYTES };
    Ok(answer(shared_body(value, share), kind))
}

/// Reserves the memory for a value, and only then loads it.
async fn value_of(
    service: &Service,
    permit: &Permit,
    row: Row,
    deadline: Instant,
) -> Result<(Bytes, Option<Share>), RequestError> {
    let share = if row.value_len() > SMALL_BYTES {
        Some(service.charges.response_share(permit.holder(), row.value_len(), 0, deadline).await?)
    } else {
        None
    };
    Ok((service.keys.load_value(permit, row, deadline).await?.shared_value(), share))
}

fn shared_body(value: Bytes, share: Option<Share>) -> Body {
    match share {
        Some(share) => held(value, share),
        None => value.into(),
    }
}

/// `GET /v1/kv/{key}`.
pub(super) async fn kv_get(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["revision", "consistency", "timeout"])?;
    refuse_conditions(request.headers(), &[header::IF_MATCH])?;
    let key = key_of(&request)?;
    let deadline = call.time(parameters.timeout).deadline();
    let (found, revision) = call
        .service
        .keys
        .read(&call.permit, key, parameters.revision, parameters.consistency, deadline)
        .await?;
    let row = found.ok_or_else(Problem::key_not_found)?;
    let (value, share) = value_of(&call.service, &call.permit, row.clone(), deadline).await?;
    let mut response = answer(shared_body(value, share), BYTES);
    let headers = response.headers_mut();
    headers.insert(header::ETAG, etag(row.mod_revision()));
    headers.insert(X_REVISION, revision.0.into());
    headers.insert(X_CREATE_REVISION, row.create_revision().0.into());
    headers.insert(X_VERSION, row.version().into());
    // A client must be able to tell a key without a lease from a member that does not say.
    let lease =
        (row.lease() != LeaseId::NONE).then(|| row.lease().to_string().try_into().expect("hex digits"));
    headers.insert(X_LEASE, lease.unwrap_or(const { HeaderValue::from_static("none") }));
    Ok(response)
}

/// `PUT /v1/kv/{key}`.
pub(super) async fn kv_put(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout", "lease", "ttl"])?;
    let key = key_of(&request)?;
    // Before the body is read.
    call.service.keys.validate_key(&key)?;
    call.permit.trace.note(|notes| notes.read(&Keys::One(key.clone()), 0));
    let condition = parse_condition(request.headers())?;
    let idempotency_key = parse_idempotency_key(request.headers())?;
    let time = call.time(parameters.timeout);
    let body_bytes_max = check_target(&call.service, &request)?.min(call.service.settings.value_bytes_max);
    // The share is kept until the request is answered.
    let ReceivedBody { bytes: value, share: _share, deadline } =
        receive(request.into_body(), Framing::Plain, body_bytes_max, time, (&call.service, &call.permit))
            .await?;
    let txn = Txn::put(key, value, condition);
    let action = match (parameters.lease, parameters.ttl_seconds) {
        (Some(_), Some(_)) => return Err(Problem::bad_request("`lease` and `ttl` are mutually exclusive")),
        (None, Some(ttl_seconds)) => {
            leases::check_ttl(ttl_seconds)?;
            Action::TxnWithLease { ttl_seconds, txn }
        }
        (lease, None) => txn.with_lease(lease.unwrap_or(LeaseId::NONE)).into(),
    };
    let command = Command { action, idempotency_key };
    let written = call.service.keys.write(&call.permit, command, deadline).await?;
    let (revision, OpResult::Put { create_revision, version, .. }) = took_effect(written)? else {
        return Err(Problem::internal("a put returned the result of a different operation"));
    };
    let body =
        format!("{{\"revision\":{revision},\"create_revision\":{create_revision},\"version\":{version}}}\n");
    let mut response = answer(body.into(), JSON);
    response.headers_mut().insert(header::ETAG, etag(revision));
    response.headers_mut().insert(X_REVISION, revision.0.into());
    Ok(response)
}

/// `DELETE /v1/kv/{key}`.
pub(super) async fn kv_delete(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let key = key_of(&request)?;
    let condition = parse_condition(request.headers())?;
    let idempotency_key = parse_idempotency_key(request.headers())?;
    let deadline = call.time(parameters.timeout).deadline();
    let command = Command { action: Txn::delete(key, condition).into(), idempotency_key };
    let (revision, _) = took_effect(call.service.keys.write(&call.permit, command, deadline).await?)?;
    let mut response = answer(format!("{{\"revision\":{revision}}}\n").into(), JSON);
    response.headers_mut().insert(X_REVISION, revision.0.into());
    Ok(response)
}

/// Conditions that are not supported here must not be ignored: the client counts on them (RFC 9110, 13.1).
fn refuse_conditions(headers: &HeaderMap, names: &[HeaderName]) -> Result<(), Problem> {
    match names.iter().find(|name| headers.contains_key(*name)) {
        Some(name) => Err(Problem::bad_request(format!("header `{name}` is not supported by this request"))),
        None => Ok(()),
    }
}

fn missing(name: &str) -> Problem {
    Problem::bad_request(format!("query parameter `{name}` is missing"))
}

fn key_of(request: &Request) -> Result<Bytes, Problem> {
    decode_key(request.uri().path().strip_prefix(KV_PREFIX).unwrap_or_default())
}

/// How many bytes the body may have in addition to the request's target.
fn check_target(service: &Service, request: &Request) -> Result<usize, Problem> {
    let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
    let bytes_max = service.settings.request_bytes_max;
    bytes_max.checked_sub(target).ok_or_else(|| RequestError::too_large("request", bytes_max).into())
}

/// The revision and what the operation did, if the transaction of one operation took effect.
fn took_effect(result: TxnResult) -> Result<(Revision, OpResult), Problem> {
    let TxnResult { revision, unmet, mut results } = result;
    match (unmet, results.pop()) {
        (Some(Revision(0)), _) => Err(Problem::precondition_failed("no such key")),
        (Some(revision), _) => {
            Err(Problem::precondition_failed(format!("the key is at revision {revision}")))
        }
        (None, Some(OpResult::Delete { deleted: 0, .. })) => Err(Problem::key_not_found()),
        (None, Some(result)) => Ok((revision, result)),
        (None, None) => Err(Problem::internal("a single-operation transaction returned no result")),
    }
}

fn answer(body: Body, kind: HeaderValue) -> Response<Body> {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.reserve(6);
    headers.insert(header::CONTENT_TYPE, kind);
    response
}

fn etag(revision: Revision) -> HeaderValue {
    HeaderValue::try_from(format!("\"{revision}\"")).expect("digits and quotes are a header value")
}
