//! Leases: grant, renew, revoke and list them.

use axum::extract::Request;
use kuberaft_client::client::internal::RevokedLeases;
use kuberaft_client::client::wire::{
    DeletedReport, LEASES_PREFIX, LeaseEntry, LeaseTime, ListedLease, TTL_SECONDS_MAX,
};
use kuberaft_platform::input;
use kuberaft_types::LeaseId;
use kuberaft_types::internal::shown_name;
use serde::{Deserialize, Deserializer, de};

use super::json::{json, json_encoded, parse, read_json};
use super::problem::ProblemKinds;
use super::query::{Parameters, parse_idempotency_key};
use super::{Call, HttpResult, Problem};
use crate::api::request::body::ReceivedBody;
use crate::service::no_lease;

/// Longest body: one number.
const BODY_BYTES_MAX: usize = 1 << 10;
/// A lease in a listing, with a usual name of its user.
const LISTED_BYTES: usize = 128;

/// `POST /v1/leases`.
pub(super) async fn grant(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let time = call.time(parameters.timeout);
    let ReceivedBody { bytes, deadline, .. } = read_json(call, request, BODY_BYTES_MAX, time).await?;
    let LeaseBody { ttl_seconds } = parse(&bytes)?;
    check_ttl(ttl_seconds)?;
    let lease = call.service.leasing.grant(&call.permit, None, ttl_seconds, deadline).await?;
    Ok(json(&LeaseEntry { lease, ttl_seconds }))
}

/// Whether a lease may live that long.
pub(super) fn check_ttl(ttl_seconds: u64) -> Result<(), Problem> {
    if (1..=TTL_SECONDS_MAX).contains(&ttl_seconds) {
        return Ok(());
    }
    Err(Problem::bad_request(format!("a lease TTL must be 1 to {TTL_SECONDS_MAX} seconds")))
}

/// `GET /v1/leases`.
pub(super) async fn list(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    let leases = call.service.leasing.list(&call.permit, true, deadline).await?;
    let shows = call.service.access.shows_lease_user(&call.permit);
    let bytes = leases.len_max() * LISTED_BYTES;
    // One at a time, because a list of them would take as much memory again as its text.
    let encode = move || {
        let mut text = Vec::with_capacity(bytes);
        text.extend(br#"{"leases":["#);
        for (number, lease) in leases.iter().enumerate() {
            let record = lease.record();
            let mut listed =
                ListedLease::from(LeaseEntry { lease: record.id, ttl_seconds: record.ttl_seconds });
            listed.user = lease.user().filter(|user| shows(user)).map(str::to_owned);
            listed.keys = Some(lease.key_count() as u64);
            listed.remaining_seconds = leases.remaining_seconds(lease);
            text.extend((number > 0).then_some(b','));
            serde_json::to_writer(&mut text, &listed).expect("a lease has only string keys");
        }
        text.extend(b"]}");
        text
    };
    let text = call.service.keys.build(&call.permit, bytes, deadline, encode).await?;
    json_encoded(call, text, deadline).await
}

/// `GET /v1/leases/{id}`.
pub(super) async fn time(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    let id = lease_of(&request)?;
    let (lease, remaining) =
        call.service.leasing.get(&call.permit, id, false, deadline).await?.ok_or_else(no_lease)?;
    Ok(json(&LeaseTime::new(id, lease.record().ttl_seconds, remaining.as_secs())))
}

/// `POST /v1/leases/{id}/keepalive`.
pub(super) async fn renew(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    let lease = lease_of(&request)?;
    Ok(json(&LeaseEntry {
        lease,
        ttl_seconds: call.service.leasing.renew(&call.permit, lease, deadline).await?,
    }))
}

/// `DELETE /v1/leases/{id}`.
pub(super) async fn revoke(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    let idempotency_key = parse_idempotency_key(request.headers())?;
    let (revision, deleted) =
        call.service.leasing.revoke(&call.permit, lease_of(&request)?, idempotency_key, deadline).await?;
    Ok(json(&DeletedReport { revision, deleted }))
}

/// `DELETE /v1/leases?empty`.
pub(super) async fn revoke_empty(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["empty", "min_ttl", "timeout"])?;
    // A script whose ID is unset must not revoke anything.
    if !parameters.only_empty {
        return Err(Problem::bad_request(
            "name a lease in the path, or add `empty` to revoke those without keys",
        ));
    }
    let (seconds_min, deadline) =
        (parameters.ttl_seconds.unwrap_or(1), call.time(parameters.timeout).deadline());
    Ok(json(&RevokedLeases {
        revoked: call.service.leasing.revoke_empty(&call.permit, seconds_min, deadline).await?,
    }))
}

fn lease_of(request: &Request) -> Result<LeaseId, Problem> {
    let path = request.uri().path().strip_prefix(LEASES_PREFIX).unwrap_or_default();
    let id = path.split('/').next().unwrap_or_default();
    id.parse()
        .map_err(|error| Problem::bad_request(format!("invalid lease id `{}`: {error}", shown_name(id))))
}

/// A client's `LeaseRequest`. People may also write the time as a duration, such as `"30s"`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename = "LeaseRequest")]
struct LeaseBody {
    #[serde(deserialize_with = "ttl_seconds")]
    ttl_seconds: u64,
}

fn ttl_seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let seconds = match serde_json::Value::deserialize(deserializer)? {
        serde_json::Value::String(text) => input::seconds(&text),
        other => other.as_u64(),
    };
    seconds
        .ok_or_else(|| de::Error::custom("expected a whole number of seconds such as 30, \"30s\" or \"5m\""))
}
