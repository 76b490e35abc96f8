//! `GET /v1/history`: the retained changes of one key.

use std::sync::Arc;

use axum::extract::Request;
use tokio::time::Instant;

use super::access::permit;
use super::json::json_held;
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::txn::entry;
use super::watch::change_entry;
use super::{HttpResult, Problem};
use crate::client::wire::{ChangeEntry, HistoryPage, WatchEvent};
use crate::service::Service;

pub(super) async fn history(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["key", "since", "timeout"])?;
    let deadline = service.time(started, parameters.timeout).deadline();
    let key = parameters.key.ok_or_else(|| Problem::bad_request("the parameter `key` is required"))?;
    let found = service.history_as(&permit, key, parameters.since, deadline).await?;
    let oldest = found.oldest.iter().map(|row| (row.mod_revision(), ChangeEntry::Put(entry(row, false))));
    let later = found.changes.iter().map(|change| (change.row().mod_revision(), change_entry(change)));
    let event = |(revision, change)| WatchEvent { revision, changes: vec![change] };
    let mut page = HistoryPage::default();
    page.events = oldest.chain(later).map(event).collect();
    (page.revision, page.compact_revision, page.next) = (found.revision, found.compact_revision, found.next);
    json_held(&service, &page, deadline).await
}
