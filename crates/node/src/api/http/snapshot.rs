//! `GET /v1/snapshot` and `GET /v1/archive`: the whole state as a file, and the entries that follow. An archiver reports
//! back with `PUT /v1/archive/progress`.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderName, header};
use axum::response::IntoResponse;
use futures_util::StreamExt;
use kuberaft_backup::internal::rfc3339;
use tokio::time::Instant;

use super::HttpResult;
use super::access::permit;
use super::json::{json, parse, read_json};
use super::query::Parameters;
use crate::client::wire::X_REVISION;
use crate::driver::wall_time;
use crate::service::{Backup, Service};

/// The cluster's id, 16 hex digits.
pub(super) const X_CLUSTER: HeaderName = HeaderName::from_static("x-kuberaft-cluster");

/// The member's clock.
const X_TIME: HeaderName = HeaderName::from_static("x-kuberaft-time");

/// A progress report is four numbers.
const PROGRESS_BYTES_MAX: usize = 1 << 10;

/// `GET /v1/snapshot`.
pub(super) async fn snapshot(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["consistency", "timeout"])?;
    let deadline = service.time(started, parameters.timeout).deadline();
    let Backup { cluster_id, revision, pieces } =
        service.snapshot_as(&permit, crate::service::NATIVE_FORMAT, parameters.consistency, deadline).await?;
    let file = format!("attachment; filename=\"kuberaft-{cluster_id}-{revision}.snapshot\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, file),
        (X_REVISION, revision.to_string()),
        (X_CLUSTER, cluster_id.to_string()),
    ];
    Ok((headers, Body::from_stream(pieces)).into_response())
}

/// `GET /v1/archive`.
pub(super) async fn archive(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["from", "timeout"])?;
    let deadline = service.time(started, parameters.timeout).deadline();
    // Read before the barrier, so that the first page has all that was acknowledged by this time.
    let time = rfc3339(wall_time());
    let pages = service.archive_as(permit, parameters.from, deadline).await?;
    let body = Body::from_stream(pages.map(Ok::<_, Infallible>));
    Ok(([(header::CONTENT_TYPE, "application/octet-stream".to_owned()), (X_TIME, time)], body)
        .into_response())
}

/// `PUT /v1/archive/progress`.
pub(super) async fn progress(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let time = service.time(started, Parameters::parse(request.uri().query(), &["timeout"])?.timeout);
    let body = read_json(&service, request, PROGRESS_BYTES_MAX, time).await?;
    service.note_archive(parse(&body.bytes)?)?;
    Ok(json(&serde_json::json!({})))
}
