//! The files that are built into the program: the web UI, and the description of the routes.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Method, Response, header};
use axum::response::{IntoResponse, Redirect};

use super::problem::ProblemKinds;
use super::query::Parameters;
use super::{HttpResult, Problem};

pub(super) const PAGE: &str = include_str!("../../ui/index.html");
pub(super) const PAGE_STYLE: &str = include_str!("../../ui/page.css");
pub(super) const PAGE_SCRIPT: &str = include_str!("../../ui/page.js");
pub(super) const WORKER_SCRIPT: &str = include_str!("../../ui/worker.js");
const OPENAPI: &str = include_str!("../openapi.json");
/// The page loads its style and script from the node that serves it, and asks no other node.
const PAGE_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; \
     img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// `GET /v1/openapi.json`: the description of these routes.
pub(super) fn openapi(request: &Request) -> HttpResult {
    Parameters::parse(request.uri().query(), &[])?;
    Ok(([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response())
}

/// Leads a browser from the port's address to the web UI. Programs get 404 there, as from etcd, and health checks may expect that.
pub(super) fn unknown_path(request: &Request) -> HttpResult {
    let mut accepted =
        request.headers().get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let is_browser = matches!(*request.method(), Method::GET | Method::HEAD)
        && accepted.any(|types| types.contains("text/html"));
    // The targets are relative, because a proxy may serve this port below a path of its own.
    match request.uri().path() {
        "/" if is_browser => Ok(Redirect::temporary("ui").into_response()),
        "/ui/" if is_browser => Ok(Redirect::temporary("../ui").into_response()),
        _ => Err(Problem::not_found("no such path")),
    }
}

pub(super) fn file(kind: &'static str, content: &'static str) -> Response<Body> {
    let headers = [(header::CONTENT_TYPE, kind), (header::CONTENT_SECURITY_POLICY, PAGE_POLICY)];
    (headers, content).into_response()
}
