//! `GET /v1/watch`: changes of keys, as server-sent events (WHATWG HTML, 9.2).
//!
//! Each revision is one event, whose id is the revision. A client that comes back with `Last-Event-ID` misses nothing,
//! unless the history was compacted or its permission was revoked. Without changes, an event of type `progress` moves the id forward. Changes that wait
//! for a slow client have a share of the memory for answers.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::IntoResponse;
use axum::response::sse::{Event, Sse};
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, timeout};

use super::access::permit;
use super::events::last_event_id;
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::txn::entry;
use super::{HttpResult, Problem};
use crate::api::request::body::SMALL_BYTES;
use crate::client::wire::{ChangeEntry, Text, WatchEvent};
use crate::kv::{Keys, Row, RowChange};
use crate::service::{Permit, Service, Share, Watch};
use crate::types::Revision;

/// After so long without a change, the client hears how far the watch is. So proxies keep the connection, and the server
/// notices that a client is gone.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// `GET /v1/watch`.
pub(super) async fn watch(service: Arc<Service>, request: Request, started: Instant) -> HttpResult {
    let permit = permit(&request);
    let parameters = Parameters::parse(request.uri().query(), &["key", "prefix", "since"])?;
    let keys = match (parameters.key, parameters.prefix) {
        (Some(key), None) => {
            service.validate_key(&key)?;
            Keys::One(key)
        }
        (None, prefix) => Keys::prefix(&prefix.unwrap_or_default()),
        (Some(_), Some(_)) => {
            return Err(Problem::bad_request("a watch needs exactly one of `key` and `prefix`"));
        }
    };
    let since = last_event_id(request.headers())?.map(Revision).or(parameters.since);
    let watch = service.watch_as(&permit, keys, since, service.time(started, None).deadline()).await?;
    // A client whose connection breaks before the first change knows from where to continue, too.
    let begin = stream::once(ready(progress(&watch)));
    let events = stream::unfold((service, Some(watch)), |(service, watch)| async move {
        let (events, share, watch) = next(&service, watch?).await?;
        let events = stream::iter(events).map(move |event| {
            // Until the connection has taken the last one.
            let _kept = &share;
            event
        });
        Some((events, (service, watch)))
    });
    Ok(Sse::new(begin.chain(events.flatten()).map(Ok::<_, Infallible>)).into_response())
}

/// The next events with their share of the memory for answers, and the watch if it continues.
async fn next(service: &Service, mut watch: Watch) -> Option<(Vec<Event>, Share, Option<Watch>)> {
    let changes = match timeout(PROGRESS_INTERVAL, watch.next_audited(service)).await {
        Err(_elapsed) => return Some((vec![progress(&watch)], Share::default(), Some(watch))),
        Ok(Ok(delivery)) => delivery?.changes,
        Ok(Err(error)) => {
            let kind = if error.is_denial() { "denied" } else { "compacted" };
            let end = Event::default().event(kind).data(error.to_string());
            return Some((vec![end], Share::default(), None));
        }
    };
    let share = share_for(service, watch.permit(), &changes).await;
    let revisions = changes.chunk_by(|a, b| a.row().mod_revision() == b.row().mod_revision());
    Some((revisions.map(event).collect(), share, Some(watch)))
}

/// Waits until there is memory for these changes. The watch cannot go without it, as it will not see them again.
async fn share_for(service: &Service, permit: &Permit, changes: &[RowChange]) -> Share {
    let bytes_of = |row: &Row| row.key().len() + row.value().len();
    let shown = |change: &RowChange| {
        bytes_of(change.row()) + change.previous().filter(|_| change.row().is_deletion()).map_or(0, bytes_of)
    };
    let bytes: usize = changes.iter().map(shown).sum();
    if bytes <= SMALL_BYTES {
        return Share::default();
    }
    loop {
        let deadline = Instant::now() + service.settings.request_timeout;
        if let Ok(share) = service.answer_memory.acquire(permit.holder(), bytes, deadline).await {
            return share;
        }
    }
}

fn progress(watch: &Watch) -> Event {
    let through = watch.through().to_string();
    Event::default().event("progress").id(&through).data(through)
}

/// Changes of one revision.
fn event(changes: &[RowChange]) -> Event {
    let revision = changes[0].row().mod_revision();
    let data = WatchEvent { revision, changes: changes.iter().map(change_entry).collect() };
    let data = serde_json::to_string(&data).expect("changes have only string keys");
    Event::default().event("changes").id(revision.to_string()).data(data)
}

pub(super) fn change_entry(change: &RowChange) -> ChangeEntry {
    let row = change.row();
    if row.is_deletion() {
        let previous = change.previous().map(|row| entry(row, false));
        ChangeEntry::Delete { key: Text(row.shared_key()), previous }
    } else {
        ChangeEntry::Put(entry(row, false))
    }
}
