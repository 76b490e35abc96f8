//! Who sends a request, as its headers tell it.

use axum::http::{HeaderMap, HeaderName, header};

use crate::service::{Caller, Service, ServiceError};

/// Headers of proxies: what comes through one does not come from this machine.
const PROXIED: [HeaderName; 4] = [
    header::FORWARDED,
    header::VIA,
    HeaderName::from_static("x-forwarded-for"),
    HeaderName::from_static("x-real-ip"),
];

/// Whether a client may administer the cluster that sent these headers. One of which nothing is known is a stranger.
pub(in crate::api) fn check_caller(
    service: &Service,
    headers: &HeaderMap,
    client: Option<&Caller<'static>>,
) -> Result<(), ServiceError> {
    let client = client.copied().unwrap_or(Caller { is_local: false, is_certified: false, token: None });
    let is_local = client.is_local && !PROXIED.iter().any(|name| headers.contains_key(name));
    service.check_administrator(Caller { is_local, token: bearer(headers), ..client })
}

/// The token of `Authorization: Bearer` (RFC 6750, 2.1).
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}
