//! `hasleader: true`: the client prefers an error to a member that is cut off from its cluster, and then tries another one.

use std::sync::Arc;

use axum::body::Body;
use axum::http::HeaderMap;
use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::headers::any_of;
use super::operation::RequestKind;
use crate::service::{ErrorCode, RequestError, Service};

/// The gRPC metadata, and the header by which etcd's gateway receives it.
const NAMES: [&str; 2] = ["hasleader", "grpc-metadata-hasleader"];

/// Returns whether the request requires a leader. Fails if it does and there is none, or if the header is malformed.
pub(in crate::api) fn check_leader(
    service: &Service,
    headers: &HeaderMap,
    kind: RequestKind,
) -> Result<bool, RequestError> {
    let mut is_required = false;
    for (_, value) in headers.iter().filter(|(name, _)| NAMES.contains(&name.as_str())) {
        if value.as_bytes().eq_ignore_ascii_case(b"true") {
            is_required = true;
        } else if !value.as_bytes().eq_ignore_ascii_case(b"false") {
            return Err(RequestError::new(ErrorCode::Invalid, "`hasleader` must be `true` or `false`"));
        }
    }
    if is_required && matches!(kind, RequestKind::Stream | RequestKind::Events) {
        service.oversight.check_fit()?;
    }
    if is_required && !service.health.has_leader() {
        // After "no leader", etcd's clients give up instead of trying the members that have one.
        service.oversight.check_fit_to_write()?;
        return Err(RequestError::new(ErrorCode::NoLeader, "no leader is known at this node"));
    }
    Ok(is_required)
}

/// Returns whether the request says `hasleader: true` or `hasleader: false`, instead of leaving it to the route.
pub(in crate::api) fn has_leader_header(headers: &HeaderMap) -> bool {
    any_of(headers, &NAMES).is_some()
}

/// Ends server-sent events with an event of type `no_leader` when the node has lost its leader.
pub(in crate::api) fn while_led(events: Body, service: Arc<Service>) -> Body {
    let lost = Box::pin(async move { service.health.leader_lost().await });
    Body::from_stream(stream::unfold(Some((events.into_data_stream(), lost, true)), |state| async move {
        let (mut events, mut lost, is_between) = state?;
        tokio::select! {
            piece = events.next() => {
                let is_between = matches!(&piece, Some(Ok(piece)) if piece.ends_with(b"\n\n"));
                Some((piece?, Some((events, lost, is_between))))
            }
            error = &mut lost, if is_between => Some((Ok(Bytes::from(format!("event: no_leader\ndata: {error}\n\n"))), None)),
        }
    }))
}
