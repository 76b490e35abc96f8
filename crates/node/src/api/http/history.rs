//! `GET /v1/history` and `GET /v1/revision`: the retained changes of one key, and the times of revisions.

use axum::extract::Request;
use kuberaft_backup::rfc3339;
use kuberaft_client::client::wire::{ChangeEntry, HistoryPage, WatchEvent};
use kuberaft_core::kv::RowChange;

use super::json::{json, json_within, reserve_for};
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::txn::entry;
use super::watch::change_entry;
use super::{Call, HttpResult, Problem};

pub(super) async fn history(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["key", "since", "consistency", "timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    let key = parameters.key.ok_or_else(|| Problem::bad_request("the parameter `key` is required"))?;
    let mut found = call
        .service
        .keys
        .history(&call.permit, key, parameters.since, parameters.consistency, deadline)
        .await?;
    let rows: Vec<_> =
        found.oldest.iter_mut().chain(found.changes.iter_mut().filter_map(RowChange::valued_row)).collect();
    let share = reserve_for(&call.service, &call.permit, rows, false, deadline).await?;
    let oldest = found.oldest.iter().map(|row| (row.mod_revision(), ChangeEntry::Put(entry(row, false))));
    let later = found.changes.iter().map(|change| (change.row().mod_revision(), change_entry(change)));
    let event = |(revision, change)| WatchEvent { revision, changes: vec![change] };
    let mut page = HistoryPage::default();
    page.events = oldest.chain(later).map(event).collect();
    page.times = found.times.iter().map(|(revision, time)| (*revision, rfc3339(*time))).collect();
    (page.revision, page.compact_revision, page.next) = (found.revision, found.compact_revision, found.next);
    json_within(&call.service, &call.permit, &page, share, deadline).await
}

pub(super) async fn revision(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["revision", "time", "timeout"])?;
    let deadline = call.time(parameters.timeout).deadline();
    let (revision, time) = match (parameters.revision, parameters.time) {
        (Some(revision), None) => {
            (revision, call.service.keys.time_of_revision(&call.permit, revision, deadline).await?)
        }
        (None, Some(time)) => call.service.keys.revision_at(&call.permit, time, deadline).await?,
        _ => {
            return Err(Problem::bad_request(
                "exactly one of the parameters `revision` and `time` is required",
            ));
        }
    };
    Ok(json(&serde_json::json!({ "revision": revision, "time": time.map(rfc3339) })))
}
