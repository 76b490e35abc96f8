//! `GET` and `PUT /v1/log-level`: which lines this node logs.

use axum::extract::Request;
use axum::http::Method;
use kuberaft_client::client::wire::LogLevel;

use super::json::{json, parse, read_json};
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::{Call, HttpResult, Problem};
use crate::api::request::body::ReceivedBody;
use crate::service::{MaintenanceOps, Service};

/// Longest body: a level for each of many modules.
const BODY_BYTES_MAX: usize = 2 << 10;

/// Tells the level or, with a body, changes it until the node's next start.
pub(super) async fn log_level(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    if request.method() == Method::PUT {
        let time = call.time(parameters.timeout);
        let ReceivedBody { bytes, .. } = read_json(call, request, BODY_BYTES_MAX, time).await?;
        let LogLevel { level } = parse(&bytes)?;
        call.permit.describe_change(|| format!("set the log level to {level}"));
        MaintenanceOps::change_log_level(&level)?;
    }
    let level =
        Service::log_level().ok_or_else(|| Problem::not_found("logging is not enabled in this process"))?;
    Ok(json(&LogLevel { level }))
}
