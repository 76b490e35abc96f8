//! Leases: grant, renew, revoke and list them.

use std::sync::Arc;

use axum::extract::Request;
use tokio::time::Instant;

use super::access::permit;
use super::json::{json, json_held, parse, read_json};
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::{HttpResult, Problem};
use crate::api::request::body::ReceivedBody;
use crate::client::wire::{
    DeletedReport, LEASES_PREFIX, LeaseEntry, LeaseListing, LeaseRequest, LeaseTime, ListedLease,
    TTL_SECONDS_MAX,
};
use crate::kv::internal::user_of_lease;
use crate::service::{Service, no_lease};
use crate::types::LeaseId;

/// Longest body: one number.
const BODY_BYTES_MAX: usize = 1 << 10;

/// `POST /v1/leases`.
pub(super) async fn grant(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let time = service.time(started, parameters.timeout);
    let ReceivedBody { bytes, deadline, .. } = read_json(&service, request, BODY_BYTES_MAX, time).await?;
    let LeaseRequest { ttl_seconds } = parse(&bytes)?;
    check_ttl(ttl_seconds)?;
    let lease = service.grant_lease_as(&permit, None, ttl_seconds, deadline).await?;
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
pub(super) async fn list(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let deadline = service.time(started, parameters.timeout).deadline();
    let leases = service.leases_as(&permit, deadline).await?;
    let shows = service.shows_lease_user(&permit);
    let entry = |lease: &crate::kv::Lease| {
        let record = lease.record();
        let mut listed = ListedLease::from(LeaseEntry { lease: record.id, ttl_seconds: record.ttl_seconds });
        listed.user = user_of_lease(lease).filter(|user| shows(user)).map(str::to_owned);
        listed
    };
    let mut listing = LeaseListing::default();
    listing.leases = leases.iter().map(entry).collect();
    json_held(&service, &permit, &listing, deadline).await
}

/// `GET /v1/leases/{id}`.
pub(super) async fn time(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let deadline = service.time(started, parameters.timeout).deadline();
    let id = lease_of(&request)?;
    let (lease, remaining) = service.lease_as(&permit, id, false, deadline).await?.ok_or_else(no_lease)?;
    Ok(json(&LeaseTime::new(id, lease.record().ttl_seconds, remaining.as_secs())))
}

/// `POST /v1/leases/{id}/keepalive`.
pub(super) async fn renew(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let deadline = service.time(started, parameters.timeout).deadline();
    let lease = lease_of(&request)?;
    Ok(json(&LeaseEntry { lease, ttl_seconds: service.renew_lease_as(&permit, lease, deadline).await? }))
}

/// `DELETE /v1/leases/{id}`.
pub(super) async fn revoke(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let deadline = service.time(started, parameters.timeout).deadline();
    let (revision, deleted) = service.revoke_lease_as(&permit, lease_of(&request)?, deadline).await?;
    Ok(json(&DeletedReport { revision, deleted }))
}

fn lease_of(request: &Request) -> Result<LeaseId, Problem> {
    let path = request.uri().path().strip_prefix(LEASES_PREFIX).unwrap_or_default();
    let id = path.split('/').next().unwrap_or_default();
    id.parse().map_err(|error| Problem::bad_request(format!("invalid lease id `{id}`: {error}")))
}
