//! What each request passes before a route sees it: the host it names, the page it comes from. And what each answer
//! says to browsers.

mod hosts;
mod promises;
mod request_line;

use std::time::SystemTime;

use axum::body::Body;
use axum::http::uri::Authority;
use axum::http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version, header,
};
use axum::response::IntoResponse;
pub use hosts::{AllowedHost, AllowedHostError};
use kuberaft_platform::tls::Acceptor;
pub(in crate::api) use request_line::{Fragments, RequestLines};

use super::Problem;
use super::problem::ProblemKinds;
use super::request_metrics::RouteMetrics;
use crate::api::connection::serve::HEAD_BYTES_MAX;
use crate::api::grpc::GrpcRoutes;
use crate::api::request::body::discard;
use crate::api::request::headers::any_of;
use crate::service::RequestError;

const NOSNIFF: HeaderValue = HeaderValue::from_static("nosniff");
const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
const SAME_ORIGIN: HeaderValue = HeaderValue::from_static("same-origin");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
/// Where a request comes from, as browsers say it (W3C, Fetch Metadata). No script can set it.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The checks of one listener.
pub(in crate::api) struct Gate {
    hosts: Vec<AllowedHost>,
    tls: Option<Acceptor>,
    requests: RouteMetrics,
}

/// A request that may go on, or the response that refuses it.
pub(in crate::api) type GateResult = Result<Request<Body>, Box<Response<Body>>>;

impl Gate {
    pub(in crate::api) fn new(
        hosts: Vec<AllowedHost>,
        tls: Option<Acceptor>,
        requests: RouteMetrics,
    ) -> Self {
        Self { hosts, tls, requests }
    }

    /// The request, if a route may see it; else the answer. `has_fragment`: what came as its target was longer than
    /// what the HTTP library shows. `refusal`: why the connection has no room for it.
    pub(in crate::api) fn pass(
        &self,
        request: Request<Body>,
        has_fragment: bool,
        refusal: Option<RequestError>,
    ) -> GateResult {
        if is_head_too_large(&request) {
            let refusal = (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, [(header::CONNECTION, "close")]);
            return Err(Box::new(refusal.into_response()));
        }
        let checked = if has_fragment { Err(fragment()) } else { self.check(&request) };
        let problem = match checked.map(|()| refusal.or_else(|| promises::check(&request).err())) {
            Ok(None) => return Ok(request),
            Ok(Some(error)) if is_grpc(&request) => {
                return Err(Box::new(GrpcRoutes::refuse(request.into_body(), error).into_http()));
            }
            Ok(Some(error)) => error.into(),
            Err(problem) => problem,
        };
        let mut response = problem.into_response();
        self.requests.observe(response.status(), std::time::Duration::ZERO);
        if has_fragment {
            // What follows on the connection is not looked at any more.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        } else {
            discard(request.into_body());
        }
        Err(Box::new(response))
    }

    fn check(&self, request: &Request<Body>) -> Result<(), Problem> {
        check_target(request)?;
        check_meaning(request)?;
        let named = named_host(request)?;
        // No browser sends gRPC: it speaks HTTP/2 only under TLS, where a name that is not the node's has no valid
        // certificate. And gRPC clients name their targets as they like.
        if let Some(named) = &named
            && !is_grpc(request)
            && !hosts::is_allowed(named.host(), &self.hosts, || self.certified())
        {
            return Err(Problem::misdirected(named.host()));
        }
        if is_change(request) && is_cross_site(request.headers(), named.as_ref()) {
            return Err(Problem::cross_site());
        }
        if request.uri().path() == "/set" && is_browser_of_unknown_site(request) {
            return Err(Problem::cross_site());
        }
        // After an error, a browser discards the prefetch, and asks again if the user does open the address.
        if request.uri().path() == "/set" && is_prefetch(request.headers()) {
            return Err(Problem::bad_request(
                "`/set` writes, so it cannot be prefetched: nothing was changed",
            ));
        }
        Ok(())
    }

    /// The names of this listener's certificate.
    fn certified(&self) -> Vec<String> {
        self.tls.as_ref().map_or_default(Acceptor::names)
    }
}

/// What each answer says to browsers and caches: take it for what it is called, show it to no other origin, and keep no copy.
///
/// gRPC responses skip this, because no browser or cache reads them and each header takes time to encode. For the same reason
/// the HTTP library adds no date in HTTP/2, so that is done here.
pub(in crate::api) fn seal(mut response: Response<Body>, version: Version) -> Response<Body> {
    let headers = response.headers_mut();
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, NOSNIFF);
    headers.insert(RESOURCE_POLICY, SAME_ORIGIN);
    // Without exception: a cached 404 is as stale as a cached value, and the web UI's files change with an upgrade.
    headers.insert(header::CACHE_CONTROL, NO_STORE);
    if version == Version::HTTP_2 {
        let date = httpdate::fmt_http_date(SystemTime::now());
        headers.insert(header::DATE, date.try_into().expect("a date is ASCII"));
    }
    response
}

/// In HTTP/1, the library checks the size only of a head that is not yet whole, so it accepts more or less as the reads fall.
fn is_head_too_large(request: &Request<Body>) -> bool {
    let target_bytes = || request.uri().path_and_query().map_or(0, |target| target.as_str().len());
    let header_bytes = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
    request.version() != Version::HTTP_2 && target_bytes() + header_bytes.sum::<usize>() > HEAD_BYTES_MAX
}

fn fragment() -> Problem {
    Problem::bad_request("the request target contains `#`: encode it as `%23`")
}

/// Headers that change what a request means, and that are not supported: ignored, they would make it another request.
fn check_meaning(request: &Request<Body>) -> Result<(), Problem> {
    /// These ask for another method than that of the request.
    const OTHER_METHOD: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];
    let headers = request.headers();
    let is_identity = |coding: &HeaderValue| coding.as_bytes().eq_ignore_ascii_case(b"identity");
    if headers.contains_key(header::CONTENT_RANGE) {
        // RFC 9110, 14.5: a partial PUT must not be taken for a whole one.
        return Err(Problem::bad_request(
            "`Content-Range` is not supported: a value must be written in full",
        ));
    }
    if !headers.get_all(header::CONTENT_ENCODING).iter().all(is_identity) {
        return Err(Problem::unsupported_encoding());
    }
    let mut codings = headers.get_all(header::TRANSFER_ENCODING).iter();
    if !codings.all(|coding| coding.as_bytes().eq_ignore_ascii_case(b"chunked")) {
        return Err(Problem::bad_request("unsupported `Transfer-Encoding`: only `chunked` is supported"));
    }
    let mut expected = headers.get_all(header::EXPECT).iter();
    if !expected.all(|expected| expected.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
        return Err(Problem::expectation_failed());
    }
    match any_of(headers, &OTHER_METHOD) {
        Some(name) => {
            Err(Problem::bad_request(format!("`{name}` is not supported: use the actual HTTP method")))
        }
        None => Ok(()),
    }
}

/// The forms of a target that make sense to an origin server (RFC 9112, 3.2).
fn check_target(request: &Request<Body>) -> Result<(), Problem> {
    let uri = request.uri();
    if request.method() == Method::CONNECT {
        return Err(Problem::method_not_allowed());
    }
    if uri.scheme_str().is_some_and(|scheme| scheme != "http" && scheme != "https") {
        return Err(Problem::bad_request("the scheme of the request target must be `http` or `https`"));
    }
    let is_asterisk = request.method() == Method::OPTIONS && uri.path() == "*";
    if uri.path().starts_with('/') || is_asterisk {
        Ok(())
    } else {
        Err(Problem::bad_request("the request target must be a path that starts with `/`"))
    }
}

/// The host that a request names, by its target, by `Host`, or by both if they agree. `None`: HTTP/1.0 need not name
/// any, and no browser speaks it.
fn named_host(request: &Request<Body>) -> Result<Option<Authority>, Problem> {
    let mut given = request.headers().get_all(header::HOST).iter();
    let (header, second) = (given.next(), given.next());
    if second.is_some() {
        return Err(Problem::bad_request("duplicate header `host`"));
    }
    let header = header.map(|value| {
        Authority::try_from(value.as_bytes()).map_err(|_| Problem::bad_request("invalid `Host` header"))
    });
    let (header, target) = (header.transpose()?, request.uri().authority().cloned());
    if header.iter().chain(&target).any(|named| named.as_str().contains('@')) {
        return Err(Problem::bad_request("the host must not include a user name"));
    }
    match (header, target) {
        (Some(header), Some(target)) if header != target => {
            Err(Problem::bad_request("the request target and `Host` name different hosts"))
        }
        // A proxy that speaks HTTP/1.1 must send it (RFC 9112, 3.2); in HTTP/2 the target has it.
        (None, _) if request.version() == Version::HTTP_11 => {
            Err(Problem::bad_request("the request has no `Host` header"))
        }
        (None, None) if request.version() == Version::HTTP_2 => {
            Err(Problem::bad_request("the request does not specify a host"))
        }
        (header, target) => Ok(header.or(target)),
    }
}

/// Whether a request is a call of a gRPC service.
pub(in crate::api) fn is_grpc<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
    request.version() == Version::HTTP_2 && kind.starts_with(b"application/grpc")
}

/// Whether a request may change something.
fn is_change(request: &Request<Body>) -> bool {
    !matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
        || request.uri().path() == "/set"
        // Browsers open a WebSocket to any site.
        || request.headers().contains_key(header::SEC_WEBSOCKET_KEY)
}

/// Whether a page of another site or origin sent it. Programs send neither header.
fn is_cross_site(headers: &HeaderMap, host: Option<&Authority>) -> bool {
    let mut sites = headers.get_all(SEC_FETCH_SITE).iter().peekable();
    if sites.peek().is_some() {
        // `none`: typed by the user.
        return sites.any(|site| site != "same-origin" && site != "none");
    }
    headers.get_all(header::ORIGIN).iter().any(|origin| {
        let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
        origin.is_none_or(|(_, origin)| host.is_none_or(|host| !host.as_str().eq_ignore_ascii_case(origin)))
    })
}

/// Whether a request is for an address that the user has not opened yet.
fn is_prefetch(headers: &HeaderMap) -> bool {
    /// The standard header (WHATWG Fetch), its substitute for scripts, and those of older Chrome, Safari and Firefox.
    const NAMES: [&str; 5] = ["sec-purpose", "x-sec-purpose", "purpose", "x-purpose", "x-moz"];
    const PURPOSES: [&[u8]; 4] = [b"prefetch", b"prerender", b"preview", b"instant"];
    let values = NAMES.iter().flat_map(|name| headers.get_all(*name));
    let mut tokens = values.flat_map(|value| value.as_bytes().split(|byte| b",;".contains(byte)));
    tokens.any(|token| PURPOSES.iter().any(|purpose| token.trim_ascii().eq_ignore_ascii_case(purpose)))
}

/// Whether a browser asks by GET and does not say for which page. Browsers say it only to addresses that they trust
/// (TLS or loopback), and an image of another page is such a request, too.
fn is_browser_of_unknown_site(request: &Request<Body>) -> bool {
    let headers = request.headers();
    let is_browser = || {
        let agent = headers.get(header::USER_AGENT);
        agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
    };
    *request.method() == Method::GET && !headers.contains_key(SEC_FETCH_SITE) && is_browser()
}
