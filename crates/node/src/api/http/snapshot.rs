//! `GET /v1/snapshot` and `GET /v1/archive`: the whole state as a file, and the entries that follow. Clients report
//! back what they have stored, with `PUT /v1/snapshot/stored` and `PUT /v1/archive/progress`.

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderName, header};
use axum::response::IntoResponse;
use futures_util::StreamExt;
use kuberaft_backup::rfc3339;
use kuberaft_client::client::internal::X_CLUSTER;
use kuberaft_client::client::wire::X_REVISION;
use kuberaft_runtime::driver::wall_time;

use super::json::{json, parse, read_json};
use super::query::Parameters;
use super::{Call, HttpResult};
use crate::service::Backup;

/// The member's clock.
const X_TIME: HeaderName = HeaderName::from_static("x-kuberaft-time");

/// A report is a few numbers.
const REPORT_BYTES_MAX: usize = 1 << 10;

/// `GET /v1/snapshot`.
pub(super) async fn snapshot(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["consistency", "timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    let Backup { cluster_id, revision, pieces } = call
        .service
        .maintenance
        .snapshot(&call.permit, crate::service::NATIVE_FORMAT, parameters.consistency, deadline)
        .await?;
    let file = format!("attachment; filename=\"kuberaft-{cluster_id}-{revision}.snapshot\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, file),
        (X_REVISION, revision.to_string()),
        (X_CLUSTER, cluster_id.to_string()),
    ];
    Ok((headers, Body::from_stream(pieces)).into_response())
}

/// `PUT /v1/snapshot/stored`.
pub(super) async fn stored(call: &Call, request: Request) -> HttpResult {
    let time = call.time(Parameters::parse(request.uri().query(), &["timeout"])?.timeout);
    let body = read_json(call, request, REPORT_BYTES_MAX, time).await?;
    call.service.maintenance.note_backup(parse(&body.bytes)?)?;
    Ok(json(&serde_json::json!({})))
}

/// `GET /v1/archive`.
pub(super) async fn archive(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["from", "timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    // Read before the barrier, so that the first page has all that was acknowledged by this time.
    let time = rfc3339(wall_time());
    let pages =
        call.service.maintenance.archive_pages(call.permit.clone(), parameters.from, deadline).await?;
    let body = Body::from_stream(pages.map(Ok::<_, Infallible>));
    Ok(([(header::CONTENT_TYPE, "application/octet-stream".to_owned()), (X_TIME, time)], body)
        .into_response())
}

/// `PUT /v1/archive/progress`.
pub(super) async fn progress(call: &Call, request: Request) -> HttpResult {
    let time = call.time(Parameters::parse(request.uri().query(), &["timeout"])?.timeout);
    let body = read_json(call, request, REPORT_BYTES_MAX, time).await?;
    call.service.maintenance.note_archive(parse(&body.bytes)?)?;
    Ok(json(&serde_json::json!({})))
}
