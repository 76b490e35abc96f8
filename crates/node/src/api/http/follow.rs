//! `GET` and `POST /v1/follow`.

use std::sync::Arc;

use axum::extract::Request;
use tokio::time::Instant;

use super::HttpResult;
use super::access::permit;
use super::json::{json, parse, read_json};
use super::query::Parameters;
use crate::api::request::body::ReceivedBody;
use crate::client::wire::FollowRequest;
use crate::service::Service;

const BODY_BYTES_MAX: usize = 1 << 10;

pub(super) async fn status(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let permit = permit(&request);
    Ok(json(&service.follow_status(&permit, service.time(started, parameters.timeout).deadline()).await?))
}

pub(super) async fn command(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let permit = permit(&request);
    let ReceivedBody { bytes, deadline, .. } =
        read_json(&service, request, BODY_BYTES_MAX, service.time(started, parameters.timeout)).await?;
    let request: FollowRequest = parse(&bytes)?;
    service.command_follower(&permit, request.action, deadline).await?;
    Ok(json(&request))
}
