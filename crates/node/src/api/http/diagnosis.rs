//! `GET /v1/top`, `/v1/sizes` and `/v1/changes`: what makes the load, what takes the room, and what was changed.

use axum::extract::Request;
use kuberaft_client::client::internal::ChangesFrom;

use super::cursor::ListingId;
use super::json::json_held;
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::{Call, HttpResult, Problem};
use crate::service::ChangeQuery;
use crate::traffic::LEADERS;

const ROWS: u64 = 10;
const LARGEST_MAX: usize = 1_000;

fn limit(parameters: &Parameters, most: usize) -> Result<usize, Problem> {
    let limit = usize::try_from(parameters.limit.unwrap_or(ROWS)).ok().filter(|limit| *limit <= most);
    limit.ok_or_else(|| Problem::bad_request(format!("`limit` must be at most {most}")))
}

pub(super) async fn top(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["limit", "timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    json_held(call, &call.service.top.cluster_traffic(limit(&parameters, LEADERS)?, deadline).await, deadline)
        .await
}

pub(super) async fn sizes(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["prefix", "limit", "history", "timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    let limit = limit(&parameters, LARGEST_MAX)?;
    let prefix = parameters.prefix.unwrap_or_default();
    json_held(
        call,
        &call.service.keys.sizes(&call.permit, prefix, limit, parameters.is_history, deadline).await?,
        deadline,
    )
    .await
}

pub(super) async fn changes(call: &Call, request: Request) -> HttpResult {
    let known = ["prefix", "deleted", "since", "last", "cursor", "timeout"];
    let parameters = Parameters::parse(request.uri().query(), &known)?;
    let deadline = call.time(parameters.timeout).deadline();
    let prefix = parameters.prefix.unwrap_or_default();
    let only_deletes = parameters.only_deletes;
    let listing = ListingId::of(&[("prefix", Some(&prefix)), ("deleted", only_deletes.then_some(b""))]);
    let from = match (parameters.since, parameters.last, parameters.cursor) {
        (None, None, None) => ChangesFrom::Oldest,
        (Some(revision), None, None) => ChangeQuery::after(revision),
        (None, Some(count), None) => ChangesFrom::Last(count),
        (None, None, Some(cursor)) => {
            ChangesFrom::Cursor(listing.position(&call.service, &cursor)?.to_owned())
        }
        _ => return Err(Problem::bad_request("`since`, `last` and `cursor` are mutually exclusive")),
    };
    let query = ChangeQuery { prefix, only_deletes, from };
    let mut page = call.service.keys.changes(&call.permit, query, deadline).await?;
    page.cursor = page.cursor.map(|position| listing.cursor(&call.service, position));
    json_held(call, &page, deadline).await
}
