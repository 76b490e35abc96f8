//! The files that are built into the program: the web UI, and the description of the routes.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Response, header};
use axum::response::IntoResponse;

use super::HttpResult;
use super::query::Parameters;

pub(super) const PAGE: &str = include_str!("../../ui/index.html");
pub(super) const PAGE_STYLE: &str = include_str!("../../ui/page.css");
pub(super) const PAGE_SCRIPT: &str = include_str!("../../ui/page.js");
const OPENAPI: &str = include_str!("../openapi.json");
/// The page loads its style and script from the node that serves it, and asks no other node.
const PAGE_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; \
     img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// `GET /v1/openapi.json`: the description of these routes.
pub(super) fn openapi(request: &Request) -> HttpResult {
    Parameters::parse(request.uri().query(), &[])?;
    Ok(([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response())
}

pub(super) fn file(kind: &'static str, content: &'static str) -> Response<Body> {
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, PAGE_POLICY),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, content).into_response()
}
