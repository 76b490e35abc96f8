//! Restricts a route to administrators.

use axum::http::Request;

use super::Problem;
use crate::api::request::caller::check_caller;
use crate::service::Service;

/// Whether the request may administer the cluster.
pub(super) fn check<B>(service: &Service, request: &Request<B>) -> Result<(), Problem> {
    Ok(check_caller(service, request.headers(), request.extensions().get())?)
}
