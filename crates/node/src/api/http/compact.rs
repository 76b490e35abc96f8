//! `POST /v1/compact`.

use axum::extract::Request;
use kuberaft_client::client::wire::{CompactReport, CompactRequest};
use kuberaft_core::kv::Action;

use super::json::{json, parse, read_json};
use super::query::Parameters;
use super::{Call, HttpResult};
use crate::api::request::body::ReceivedBody;

/// Longest body: one number.
const BODY_BYTES_MAX: usize = 1 << 10;

/// Drops the history before a revision.
pub(super) async fn compact(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let time = call.time(parameters.timeout);
    let ReceivedBody { bytes, deadline, .. } = read_json(call, request, BODY_BYTES_MAX, time).await?;
    let CompactRequest { revision } = parse(&bytes)?;
    call.service.keys.write(&call.permit, Action::Compact(revision).into(), deadline).await?;
    Ok(json(&CompactReport { compact_revision: revision }))
}
