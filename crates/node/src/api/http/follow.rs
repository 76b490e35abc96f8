//! `GET` and `POST /v1/follow`.

use axum::extract::Request;
use kuberaft_client::client::wire::FollowRequest;

use super::json::{json, parse, read_json};
use super::query::Parameters;
use super::{Call, HttpResult};
use crate::api::request::body::ReceivedBody;

const BODY_BYTES_MAX: usize = 1 << 10;

pub(super) async fn status(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    Ok(json(&call.service.promotion.status(&call.permit, call.time(parameters.timeout).deadline()).await?))
}

pub(super) async fn command(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    let ReceivedBody { bytes, deadline, .. } =
        read_json(call, request, BODY_BYTES_MAX, call.time(parameters.timeout)).await?;
    let request: FollowRequest = parse(&bytes)?;
    call.service.promotion.command(&call.permit, request.action, deadline).await?;
    Ok(json(&request))
}
