//! Finds headers that few requests have.

use axum::http::{HeaderMap, HeaderName};

/// Returns the first header that has one of `names`, which must be in lower case.
///
/// A lookup hashes a custom name byte by byte. One pass over a request's few headers costs less than two of those.
#[inline]
pub(in crate::api) fn any_of<'a>(headers: &'a HeaderMap, names: &[&str]) -> Option<&'a str> {
    headers.keys().map(HeaderName::as_str).find(|name| names.contains(name))
}
