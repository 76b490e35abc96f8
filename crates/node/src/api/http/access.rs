//! Has the service check a request, and hands the permit to the route's handler.

use std::time::Duration;

use axum::extract::Request;
use axum::http::request::Parts;
use tokio::time::Instant;

use super::query::Parameters;
use crate::api::request::caller::credentials;
use crate::service::{Permit, RequestError, RouteNeed, Service};

/// Checks a request, and leaves its permit in it.
pub(super) async fn admit(
    service: &Service,
    request: &mut Parts,
    need: RouteNeed,
    started: Instant,
) -> Result<(), RequestError> {
    let credentials = credentials(&request.headers, request.extensions.get());
    let call = (request.method.as_str(), request.uri.path());
    // The handler parses the query. Only the wait for a state is long enough to need the client's timeout before that.
    let asked = request.uri.query().filter(|_| !service.knows_access()).and_then(timeout_in);
    let permit = service.admit(credentials, call, need, service.time(started, asked).deadline()).await?;
    request.extensions.insert(permit);
    Ok(())
}

fn timeout_in(query: &str) -> Option<Duration> {
    Parameters::parse(query.split('&').find(|pair| pair.starts_with("timeout=")), &["timeout"]).ok()?.timeout
}

/// The permit that [`admit`] left in a request.
pub(super) fn permit(request: &Request) -> Permit {
    request.extensions().get().cloned().unwrap_or_default()
}

/// Whether the request's sender may administer the cluster.
pub(super) fn may_administer(service: &Service, request: &Request) -> bool {
    service
        .may_administer(&permit(request), credentials(request.headers(), request.extensions().get()).caller)
}
