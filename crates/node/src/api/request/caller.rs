//! Who sends a request, as its connection and its headers tell it.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kuberaft_client::tls::Wire;
use kuberaft_types::Password;

use super::headers::any_of;
use crate::ledger::ConnectionAccount;
use crate::service::{Caller, Credentials, Presented};

/// Headers of proxies: what comes through one does not come from this machine. Envoy as a sidecar sets no `X-Forwarded-For`,
/// but the protocol and the client's certificate. Linkerd names a meshed client.
const PROXIED: [&str; 8] = [
    "forwarded",
    "via",
    "x-real-ip",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-proto",
    "x-forwarded-client-cert",
    "l5d-client-id",
];
/// Where etcd's clients put a token, in the order in which they count.
const SECRETS: [HeaderName; 3] =
    [HeaderName::from_static("token"), HeaderName::from_static("grpc-metadata-token"), header::AUTHORIZATION];

/// What a connection says about its client.
#[derive(Clone)]
pub(in crate::api) struct ClientOrigin {
    pub(in crate::api) caller: Caller<'static>,
    pub(in crate::api) address: SocketAddr,
    pub(in crate::api) common_name: Option<Arc<str>>,
    pub(in crate::api) is_encrypted: bool,
    pub(in crate::api) account: Arc<ConnectionAccount>,
}

impl ClientOrigin {
    pub(in crate::api) fn new(address: SocketAddr, wire: &Wire, account: Arc<ConnectionAccount>) -> Self {
        let common_name = wire.certificate().and_then(|shown| shown.common_name()).map(Arc::from);
        let is_encrypted = matches!(wire, Wire::Tls(_));
        Self {
            caller: Caller::new(address, wire.is_certified()),
            address,
            common_name,
            is_encrypted,
            account,
        }
    }
}

/// The credentials of a request with these headers. A client of which nothing is known is a stranger.
pub(in crate::api) fn credentials<'a>(
    headers: &'a HeaderMap,
    origin: Option<&'a ClientOrigin>,
) -> Credentials<'a> {
    let client =
        origin.map_or(Caller { is_local: false, is_certified: false, token: None }, |origin| origin.caller);
    let is_local = client.is_local && any_of(headers, &PROXIED).is_none();
    Credentials {
        caller: Caller { is_local, token: bearer(headers), ..client },
        address: origin.map(|origin| origin.address),
        common_name: origin.and_then(|origin| origin.common_name.as_ref()),
        secret: SECRETS.iter().find_map(|name| headers.get(name)).map(presented),
        connection: origin.map(|origin| &origin.account),
        is_encrypted: origin.is_some_and(|origin| origin.is_encrypted),
        is_for_stream: false,
    }
}

/// The token of `Authorization: Bearer` (RFC 6750, 2.1).
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

fn presented(value: &HeaderValue) -> Presented<'_> {
    let Ok(value) = value.to_str() else { return Presented::Malformed("it is not ASCII") };
    match value.split_once(' ') {
        None => Presented::Token(value),
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Presented::Token(token.trim()),
        Some((scheme, pair)) if scheme.eq_ignore_ascii_case("basic") => {
            basic(pair.trim()).unwrap_or(Presented::Malformed("`Basic` needs NAME:PASSWORD in base64"))
        }
        Some(_) => Presented::Malformed("the scheme must be `Bearer` or `Basic`"),
    }
}

/// RFC 7617.
fn basic(pair: &str) -> Option<Presented<'static>> {
    let pair = String::from_utf8(BASE64_STANDARD.decode(pair).ok()?).ok()?;
    let (name, password) = pair.split_once(':')?;
    Some(Presented::Password(name.to_owned(), Password::new(password)))
}
