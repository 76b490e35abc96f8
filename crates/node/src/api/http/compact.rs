//! `POST /v1/compact`.

use std::sync::Arc;

use axum::extract::Request;
use tokio::time::Instant;

use super::HttpResult;
use super::access::permit;
use super::json::{json, parse, read_json};
use super::query::Parameters;
use crate::api::request::body::ReceivedBody;
use crate::client::wire::{CompactReport, CompactRequest};
use crate::kv::Action;
use crate::service::Service;

/// Longest body: one number.
const BODY_BYTES_MAX: usize = 1 << 10;

/// Drops the history before a revision.
pub(super) async fn compact(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let time = service.time(started, parameters.timeout);
    let ReceivedBody { bytes, deadline, .. } = read_json(&service, request, BODY_BYTES_MAX, time).await?;
    let CompactRequest { revision } = parse(&bytes)?;
    service.write_as(&permit, Action::Compact(revision).into(), deadline).await?;
    Ok(json(&CompactReport { compact_revision: revision }))
}
