//! Has the service check a request, and hands the permit to the route's handler.

use axum::extract::Request;
use axum::http::request::Parts;
use tokio::time::Instant;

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
    let permit = service.admit(credentials, call, need, service.time(started, None).deadline()).await?;
    request.extensions.insert(permit);
    Ok(())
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
