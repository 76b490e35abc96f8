//! `GET /v1/watch`: changes of keys, as server-sent events (WHATWG HTML, 9.2).
//!
//! Each revision is one event, whose id is the revision. A client that comes back with `Last-Event-ID` misses nothing,
//! unless the history was compacted or its permission was revoked. Without changes, an event of type `progress` moves the id forward. Changes that wait
//! for a slow client have a share of the memory for answers. Without one, they go back to the history.
//!
//! A member without a leader would miss changes unnoticed, so its watches end with `no_leader`, unless they have `hasleader: false`.

use std::collections::VecDeque;
use std::future::ready;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::response::IntoResponse;
use futures_util::{StreamExt, stream};
use kuberaft_client::client::internal::{X_CLUSTER, X_CONTINUES, X_PROGRESS};
use kuberaft_client::client::wire::{ChangeEntry, Text, X_REVISION};
use kuberaft_core::kv::{Delivery, Keys, Row, RowChange};
use kuberaft_types::Revision;
use tokio::time::{Instant, timeout};

use super::events::last_event_id;
use super::problem::ProblemKinds;
use super::query::Parameters;
use super::txn::entry;
use super::{Call, HttpResult, Problem};
use crate::api::request::body::SMALL_BYTES;
use crate::api::request::leader::{has_leader_header, while_led};
use crate::service::{ErrorCode, RequestError, Service, Share, Watch};

/// After so long without a change, the client hears how far the watch is. So proxies keep the connection, and the server
/// notices that a client is gone.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// A piece ends with the change that gives it about this many bytes.
const PIECE_BYTES: usize = 128 << 10;
/// The names and numbers of one change in JSON.
const ENTRY_BYTES: usize = 128;
const EVENT_END: &[u8] = b"]}\n\n";

/// `GET /v1/watch`.
pub(super) async fn watch(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["key", "prefix", "since"])?;
    let keys = match (parameters.key, parameters.prefix) {
        (Some(key), None) => {
            call.service.keys.validate_key(&key)?;
            Keys::One(key)
        }
        (None, prefix) => Keys::prefix(&prefix.unwrap_or_default()),
        (Some(_), Some(_)) => {
            return Err(Problem::bad_request("a watch needs exactly one of `key` and `prefix`"));
        }
    };
    let resumed = last_event_id(request.headers())?.map(Revision);
    if let Some(seen) = resumed {
        check_was_reached(call, seen).await?;
    }
    let since = resumed.or(parameters.since);
    let asked_interval = request.headers().get(X_PROGRESS).cloned();
    let interval = asked_interval.as_ref().map_or(Ok(PROGRESS_INTERVAL), parse_interval)?;
    if asked_interval.is_some() && call.terms.requires_leader {
        // Such a client takes each event for a sign that it is up to date. Earlier ones would stop asking for a leader.
        call.service.health.check_current()?;
    }
    let watch = call.service.watches.watch(&call.permit, keys, since, call.time(None).deadline()).await?;
    let hasleader = has_leader_header(request.headers()).then_some(call.terms.requires_leader);
    let feed = EventFeed {
        service: Arc::clone(&call.service),
        watch,
        interval,
        hasleader,
        stop_notice: call.service.oversight.stop_notice(),
        changes: VecDeque::new(),
        is_partial: false,
        is_within_event: false,
        has_ended: false,
        share: Share::default(),
    };
    // A client whose connection breaks before the first change knows from where to continue, too.
    let begin = stream::once(ready(feed.heartbeat()));
    let headers = [(header::CONTENT_TYPE, "text/event-stream")];
    let pieces = begin.map(Ok).chain(stream::try_unfold(Box::new(feed), |mut feed| async move {
        Ok::<_, RequestError>(feed.next().await?.map(|piece| (piece, feed)))
    }));
    let mut body = Body::from_stream(pieces);
    if hasleader.is_none() {
        // Unlike with `hasleader: true`, it is not refused on arrival. That would fail a watch that begins during an election,
        // and a browser's `EventSource` never reconnects after an error status.
        body = while_led(body, Arc::clone(&call.service));
    }
    let replica = call.service.handle()?;
    let source = replica.access().access().follow().link.as_ref().map(|link| link.cluster_id);
    let origin = [
        (X_CLUSTER, replica.identity().0.to_string()),
        (X_CONTINUES, source.map_or_else(|| "none".to_owned(), |id| id.to_string())),
        (X_REVISION, replica.summary().revision.to_string()),
    ];
    Ok((headers, origin, asked_interval.map(|asked| [(X_PROGRESS, asked)]), body).into_response())
}

/// Refuses to resume after an event that this cluster cannot have sent. The watch would confirm that revision, and skip all
/// changes up to it.
async fn check_was_reached(call: &Call, seen: Revision) -> Result<(), RequestError> {
    if seen <= call.service.handle()?.summary().revision {
        return Ok(());
    }
    // This member may only lag. If it cannot find out, it has no leader, and the watch ends soon.
    match call.service.keys.time_of_revision(&call.permit, seen, call.time(None).deadline()).await {
        Err(error) if error.code == ErrorCode::FutureRevision => Err(RequestError::new(
            ErrorCode::Compacted,
            format!(
                "`Last-Event-ID` names revision {seen}, which this cluster has not reached: list the keys again"
            ),
        )),
        _ => Ok(()),
    }
}

fn parse_interval(seconds: &HeaderValue) -> Result<Duration, Problem> {
    let longest = PROGRESS_INTERVAL.as_secs();
    let seconds =
        seconds.to_str().ok().and_then(|text| text.parse().ok()).filter(|it| (1..=longest).contains(it));
    seconds.map(Duration::from_secs).ok_or_else(|| {
        Problem::bad_request(format!(
            "`X-Kuberaft-Progress-Interval` must be a number of seconds from 1 to {longest}"
        ))
    })
}

/// Writes the events in pieces, because one revision can delete more values than fit the memory.
struct EventFeed {
    service: Arc<Service>,
    watch: Watch,
    interval: Duration,
    /// The request's header of that name.
    hasleader: Option<bool>,
    stop_notice: tokio::sync::watch::Receiver<()>,
    /// What is left of the last delivery.
    changes: VecDeque<RowChange>,
    /// Its revision continues in the next one.
    is_partial: bool,
    is_within_event: bool,
    has_ended: bool,
    /// Of the last piece, until the connection asks for the next.
    share: Share,
}

impl EventFeed {
    /// An error breaks the connection. The client then resumes after its last whole event.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, RequestError> {
        self.share = Share::default();
        if self.has_ended {
            return Ok(None);
        }
        loop {
            if self.changes.is_empty() {
                self.changes = VecDeque::new();
                if self.is_within_event {
                    self.continue_event().await?;
                } else if let ControlFlow::Break(piece) = self.await_changes().await {
                    return Ok(piece);
                }
            }
            if let Some(count) = self.load().await? {
                return Ok(Some(self.encode(count)));
            }
        }
    }

    fn take(&mut self, delivery: Delivery) {
        (self.changes, self.is_partial) = (delivery.changes.into(), delivery.is_partial);
    }

    /// Takes the next part of a revision. Nothing else can be sent in the middle of an event, not even why the watch ends.
    async fn continue_event(&mut self) -> Result<(), RequestError> {
        let part = self.watch.next_audited(&self.service.audit).await?;
        self.take(part.ok_or_else(|| RequestError::new(ErrorCode::NoLeader, "this node is stopping"))?);
        Ok(())
    }

    /// Takes the next changes, or breaks with what the stream has in their place.
    async fn await_changes(&mut self) -> ControlFlow<Option<Vec<u8>>> {
        let delivered = tokio::select! {
            delivered = timeout(self.interval, self.watch.next_audited(&self.service.audit)) => delivered,
            Ok(()) = self.stop_notice.changed() => return ControlFlow::Break(Some(progress(&self.watch))),
        };
        ControlFlow::Break(match delivered {
            Ok(Ok(Some(delivery))) => {
                self.take(delivery);
                return ControlFlow::Continue(());
            }
            Err(_elapsed) => Some(self.after_silence().await),
            Ok(Ok(None)) => {
                // The node stops. The client resumes elsewhere after this id, which must not be compacted by then.
                self.has_ended = true;
                Some(progress(&self.watch))
            }
            Ok(Err(error)) => {
                self.has_ended = true;
                match error.code {
                    _ if error.is_denial() => Some(last_event("denied", &error)),
                    ErrorCode::Compacted => Some(last_event("compacted", &error)),
                    // A new request will do, as after authentication was enabled.
                    _ => None,
                }
            }
        })
    }

    /// Returns what follows an interval without changes.
    async fn after_silence(&mut self) -> Vec<u8> {
        // A secondary that has lost its source is as quiet as one whose source has no changes. `hasleader` asks only about
        // the leader, and kuberaft's clients send it with an interval that would put too much load on the source.
        if self.hasleader.is_none() {
            let deadline = Instant::now() + self.service.settings.request_timeout;
            if let Err(error) = self.service.following.check_source(deadline).await {
                self.has_ended = true;
                return last_event("no_leader", &error);
            }
        }
        self.heartbeat()
    }

    /// Returns a `progress` event, which clients take for a sign that they are up to date. A member that cannot know that
    /// sends only the id, which dispatches no event and still tells the client where to resume.
    fn heartbeat(&self) -> Vec<u8> {
        let health = &self.service.health;
        let accepts_stale = self.hasleader == Some(false);
        if accepts_stale || health.has_leader() && health.check_current().is_ok() {
            progress(&self.watch)
        } else {
            format!("id: {}\n\n", self.watch.through()).into()
        }
    }

    /// Loads the next changes, and returns how many they are. If there is no memory for them, it puts them back, waits for it, and
    /// returns `None`.
    async fn load(&mut self) -> Result<Option<usize>, RequestError> {
        let (mut count, mut piece_bytes) = (0, 0);
        for change in &self.changes {
            if piece_bytes >= PIECE_BYTES {
                break;
            }
            count += 1;
            let valued = if change.row().is_deletion() { change.previous() } else { Some(change.row()) };
            piece_bytes += ENTRY_BYTES + 2 * change.row().key().len() + valued.map_or(0, Row::value_len);
        }
        // The later ones stay in memory too, also after a compaction.
        let later_bytes = self.changes.iter().skip(count).map(RowChange::footprint).sum::<u64>();
        let bytes = piece_bytes
            + usize::try_from(later_bytes).unwrap_or_default()
            + self.changes.capacity() * size_of::<RowChange>();
        let service = Arc::clone(&self.service);
        let deadline = || Instant::now() + service.settings.request_timeout;
        if bytes > SMALL_BYTES && !self.charge(bytes) {
            if let Some(first) = std::mem::take(&mut self.changes).front() {
                self.watch.put_back(first.row().revision(), self.is_within_event);
            }
            while self.share.amount() == 0 {
                let share =
                    service.answer_memory.acquire(self.watch.permit().holder(), bytes, deadline()).await;
                self.share = share.unwrap_or_default();
            }
            return Ok(None);
        }
        let rows = self.changes.iter_mut().take(count).filter_map(RowChange::valued_row).collect();
        service.keys.load_values(self.watch.permit(), rows, deadline()).await.map(|()| Some(count))
    }

    /// Returns false if it would have to wait.
    fn charge(&mut self, bytes: usize) -> bool {
        let (budget, holder) = (&self.service.answer_memory, self.watch.permit().holder());
        if self.share.amount() == 0 {
            self.share = budget.take_if_free(holder, bytes).unwrap_or_default();
        } else if let more @ 1.. = bytes.saturating_sub(self.share.amount()) {
            // It has waited for these changes, and a few more have come since. Waiting again might never end.
            self.share.merge(budget.overdraw(holder, more));
        }
        self.share.amount() > 0
    }

    /// The data of each event is a [`WatchEvent`](kuberaft_client::client::wire::WatchEvent).
    fn encode(&mut self, count: usize) -> Vec<u8> {
        let mut text = Vec::new();
        for _ in 0..count {
            let Some(change) = self.changes.pop_front() else { break };
            let revision = change.row().mod_revision();
            if self.is_within_event {
                text.push(b',');
            } else {
                text.extend(
                    format!("event: changes\nid: {revision}\ndata: {{\"revision\":{revision},\"changes\":[")
                        .bytes(),
                );
            }
            serde_json::to_writer(&mut text, &change_entry(&change)).expect("changes have only string keys");
            self.is_within_event =
                self.changes.front().map_or(self.is_partial, |next| next.row().mod_revision() == revision);
            if !self.is_within_event {
                text.extend(EVENT_END);
            }
        }
        // The last part of a revision may have no changes.
        if count == 0 && std::mem::take(&mut self.is_within_event) {
            text.extend(EVENT_END);
        }
        text.shrink_to_fit();
        text
    }
}

fn last_event(kind: &str, error: &RequestError) -> Vec<u8> {
    format!("event: {kind}\ndata: {}\n\n", error.to_string().replace(['\n', '\r'], " ")).into()
}

fn progress(watch: &Watch) -> Vec<u8> {
    format!("event: progress\nid: {0}\ndata: {0}\n\n", watch.through()).into()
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
