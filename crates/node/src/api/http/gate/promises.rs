//! Refuses headers that ask for a guarantee which the request cannot give. Ignored, a condition would let a write pass,
//! and an idempotency key would let it happen twice.

use axum::body::{Body, HttpBody};
use axum::http::{Method, Request};
use kuberaft_client::client::wire::KV_PREFIX;

use crate::service::{ErrorCode, RequestError};

pub(super) fn check(request: &Request<Body>) -> Result<(), RequestError> {
    let (path, is_change) = (request.uri().path(), super::is_change(request));
    let is_key_write = is_change && path.starts_with(KV_PREFIX);
    let refuse = |detail: String| Err(RequestError::new(ErrorCode::Invalid, detail));
    for name in request.headers().keys() {
        let hint = match name.as_str() {
            "if-match" if !is_key_write => "it applies only to `PUT` and `DELETE` of a single key",
            // A read that ignores it only sends more than it had to.
            "if-none-match" if is_change && !is_key_write => {
                "it applies only to `PUT` and `DELETE` of a single key"
            }
            "if-unmodified-since" => "keys have revisions instead of dates, so use `If-Match`",
            "idempotency-key" if is_change && !is_key_write && !can_be_repeated(path) => {
                "it applies only to writes to `/v1/kv`, `/v1/txn` and `/set`, and to revoking or renewing a lease"
            }
            "content-digest" | "repr-digest" | "digest" | "content-md5" if is_change => {
                "the node does not verify body checksums"
            }
            _ => continue,
        };
        return refuse(format!("header `{name}` is not supported by this request: {hint}"));
    }
    if request.method() == Method::DELETE
        && path.starts_with("/v1/kv")
        && request.body().size_hint().lower() > 0
    {
        return refuse("`DELETE` takes no body: use `If-Match` or `/v1/txn` for a condition".into());
    }
    Ok(())
}

/// Whether the route honours an idempotency key, or has the same effect however often it is called.
fn can_be_repeated(path: &str) -> bool {
    matches!(path, "/set" | "/v1/kv" | "/v1/txn") || path.starts_with("/v1/leases/")
}
