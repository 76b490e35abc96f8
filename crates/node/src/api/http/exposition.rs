//! `GET /metrics`.

use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::response::IntoResponse;

use super::access::permit;
use super::problem::ProblemKinds;
use super::{HttpResult, Problem, etcd_metrics};
use crate::service::Service;

/// What the series begin with that name a tenant.
const TENANT_SERIES: &[u8] = b"kuberaft_tenant_";

pub(super) fn metrics(service: &Service, request: &Request, is_client_port: bool) -> HttpResult {
    service.measure_memory();
    service.measure_access();
    let mut text = service.metrics.render().map_err(|error| Problem::internal(error.to_string()))?;
    if is_client_port && !service.may_see_tenants(&permit(request)) {
        // All ports share one registry. A label's line breaks are escaped, so each series is one line.
        let lines = text.split_inclusive(|byte| *byte == b'\n');
        text = lines.filter(|line| !line.starts_with(TENANT_SERIES)).collect::<Vec<_>>().concat();
    }
    text.extend(service.ledger.render_metrics().into_bytes());
    text.extend(etcd_metrics::render(service).map_err(Problem::internal)?);
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    Ok(([(header::CONTENT_TYPE, kind)], text).into_response())
}
