//! etcd's service `Watch`: one stream of requests that add and cancel watchers, and one of all that they see.

mod large_revision;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use kuberaft_core::kv::{Delivery, Keys, RevisionError, RowChange, WatcherId};
use kuberaft_types::Revision;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::codec::BufferSettings;
use tonic::{Code, Status, Streaming};
use tonic_prost::ProstDecoder;

use self::large_revision::LargeRevision;
use super::late::{LateEvent, LateMessage};
use super::status::{STOPPED, refuse, status};
use super::{Call, GrpcResult, GrpcRoutes, STREAMED_BYTES_MAX, keys, sending};
use crate::etcd::etcdserverpb::watch_create_request::FilterType;
use crate::etcd::etcdserverpb::watch_request::RequestUnion;
use crate::etcd::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::service::{ErrorCode, RequestError, WatchStream};

/// Id of a watcher that was refused, and of an answer that is about all watchers of the stream.
const NO_WATCHER: i64 = -1;
/// The first size of the buffer for requests, which are mostly short keys. Every stream has one.
const REQUEST_BUFFER_BYTES: usize = 256;
/// Responses up to this size need no share of the memory for answers: a usual delivery, which each stream may keep.
pub(super) const FREE_BYTES: usize = 256 << 10;
/// Keeps a client at its limit of watchers from taking a core with more requests.
const LIMIT_PAUSE: Duration = Duration::from_millis(20);

impl Call {
    /// Begins a call. As with `KV`, the gRPC library does not encode the responses: one revision can be very large.
    pub(super) fn watch(&self, body: Body) -> GrpcResult {
        let stream = match self.service.watches.stream(self.permit.clone()) {
            Ok(stream) => stream,
            // etcd's Go client ends a watch for good on the text "no leader". It tries again after any other text.
            Err(error) if error.code.needs_other_member() => {
                return Err(GrpcRoutes::refuse(
                    body,
                    Status::unavailable("this node does not serve watches yet"),
                ));
            }
            Err(error) => return Err(GrpcRoutes::refuse(body, error)),
        };
        let decoder = ProstDecoder::new(BufferSettings::new(REQUEST_BUFFER_BYTES, REQUEST_BUFFER_BYTES));
        let requests = Streaming::new_request(decoder, body, None, Some(STREAMED_BYTES_MAX));
        let call = Box::new(WatchCall::new(self.clone(), requests, stream));
        let responses = stream::unfold(Some(call), |call| async move {
            let mut call = call?;
            let frames = async {
                let Some(response) = call.next().await? else { return Ok(None) };
                // After this code, clients resume where they were.
                let frames = call.api.frames(response, sending::Delivery::Changes, call.api.deadline()).await;
                frames.map(Some).map_err(|error| {
                    tracing::warn!("aborted a watch stream: {error}");
                    Status::unavailable(error.detail)
                })
            };
            Some(match frames.await {
                Ok(Some(frames)) => (frames.left_stream(), Some(call)),
                // Trailers would make a client take what it has of the revision for all of it, or for a broken message.
                Err(status) if call.is_within_revision() => {
                    let reset = RequestError::new(ErrorCode::Timeout, status.message().to_owned());
                    (stream::iter([Err(reset)]).left_stream().right_stream(), None)
                }
                ended => (sending::trailers(ended.err().as_ref()).right_stream().right_stream(), None),
            })
        });
        Ok(sending::response(responses.flatten()))
    }
}

/// One stream.
struct WatchCall {
    api: Call,
    requests: Streaming<WatchRequest>,
    /// The client may still send requests.
    is_open: bool,
    /// The last watcher was refused for lack of memory.
    is_at_limit: bool,
    stream: WatchStream,
    /// By the ids that the client knows.
    watchers: BTreeMap<i64, Watcher>,
    ids: BTreeMap<WatcherId, i64>,
    next_id: i64,
    /// They are sent before anything else.
    responses: VecDeque<LateMessage>,
    /// Nothing else is sent until it is complete.
    large: Option<LargeRevision>,
    progress_request: ProgressRequest,
    progress_due: Interval,
    interruption: BoxFuture<'static, Status>,
    stop_notice: tokio::sync::watch::Receiver<()>,
    /// Ends the call, after the responses.
    end: Option<Status>,
}

/// What a client wants of its watcher.
struct Watcher {
    id: WatcherId,
    /// For the audit log, if there is one.
    keys: Option<Box<Keys>>,
    /// The first revision that it has not received.
    next: Revision,
    /// Its client knows of this revision: that of its last event, or the one before its start.
    known: Revision,
    /// What was compacted when it was added. It does not hear what a key held before that revision, as in etcd: by this,
    /// Kubernetes tells its clients that they lack changes.
    compacted: Revision,
    shows: Shows,
    splits: bool,
    notes_progress: bool,
    /// Nothing was sent since the client last heard how far the watcher is.
    is_quiet: bool,
}

/// What a client wants to see of changes.
struct Shows {
    puts: bool,
    deletions: bool,
    previous: bool,
}

/// A client's request to know how far its watchers are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ProgressRequest {
    None,
    Open,
    /// The watchers that have begun were told. The response for the whole stream waits for the others.
    PartlyServed,
}

impl WatchCall {
    fn new(api: Call, requests: Streaming<WatchRequest>, stream: WatchStream) -> Self {
        let interval = api.service.settings.watch_progress_interval;
        let mut progress_due = interval_at(Instant::now() + interval, interval);
        progress_due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            stream,
            progress_due,
            interruption: api.terms.interruption(Arc::clone(&api.service)),
            stop_notice: api.service.oversight.stop_notice(),
            end: None,
            api,
            requests,
            is_open: true,
            is_at_limit: false,
            watchers: BTreeMap::new(),
            ids: BTreeMap::new(),
            next_id: 0,
            responses: VecDeque::new(),
            large: None,
            progress_request: ProgressRequest::None,
        }
    }

    /// Waits for the next response, or piece of one, and frames it. `None`: there are no watchers, and the client cannot add any.
    async fn next(&mut self) -> Result<Option<LateMessage>, Status> {
        loop {
            if self.large.is_some()
                && let Some(part) = Box::pin(self.next_part()).await?
            {
                return Ok(Some(part));
            }
            if self.responses.is_empty() && self.progress_request != ProgressRequest::None {
                self.serve_progress_request()?;
            }
            if let Some(response) = self.responses.pop_front() {
                return response.framed().map(Some);
            }
            if let Some(status) = self.end.take() {
                return Err(status);
            }
            if !self.is_open && self.watchers.is_empty() {
                return Ok(None);
            }
            tokio::select! {
                request = self.requests.message(), if self.is_open => match request? {
                    Some(WatchRequest { request_union: Some(request) }) => Box::pin(self.take(request)).await?,
                    Some(_) => {}
                    None => self.is_open = false,
                },
                delivered = self.stream.next_or_why() => match delivered {
                    Some((id, Ok(first_part))) if first_part.is_partial => self.begin_large(id, &first_part),
                    Some((id, delivery)) => self.deliver(id, delivery)?,
                    None => self.send_away(refuse(STOPPED))?,
                },
                _ = self.progress_due.tick() => self.note_progress()?,
                Ok(()) = self.stop_notice.changed() => self.prepare_resumption()?,
                status = &mut self.interruption => match status.code() {
                    Code::DeadlineExceeded => return Err(status),
                    _ => self.send_away(status)?,
                },
            }
        }
    }

    /// Ends the call with `status`, after its last responses.
    fn send_away(&mut self, status: Status) -> Result<(), Status> {
        self.end = Some(status);
        self.prepare_resumption()
    }

    /// Tells the watchers how far they are. A client resumes after the last revision that it was sent, and for a quiet key that may
    /// have been compacted long ago.
    fn prepare_resumption(&mut self) -> Result<(), Status> {
        // The revisions of a node in the wrong cluster say nothing about the one where the client resumes.
        if self.api.service.local.check_place().is_err() {
            return Ok(());
        }
        let (revision, synced) = self.stream.synced();
        let compacted = self.stream.compact_revision();
        // Each gets its own response: clients apply one for the stream to all watchers, also to those that are behind.
        let mut told = Vec::new();
        for (watch_id, watcher) in &mut self.watchers {
            if synced.contains(&watcher.id) && watcher.needs_progress(revision, compacted) {
                watcher.known = revision;
                told.push(*watch_id);
            }
        }
        for watch_id in told {
            self.responses.push_back(LateMessage::of(&self.response(watch_id, revision)?));
        }
        Ok(())
    }

    fn serve_progress_request(&mut self) -> Result<(), Status> {
        if let Some(revision) = self.stream.progress() {
            self.progress_request = ProgressRequest::None;
            self.send(&self.response(NO_WATCHER, revision)?);
        } else if self.progress_request == ProgressRequest::Open && self.stream.waits_only_for_future() {
            // A watcher begins in the future. Clients apply a response for the stream to all watchers, and would resume
            // that one too early. So each of the others gets its own.
            let (revision, synced) = self.stream.synced();
            self.progress_request = ProgressRequest::PartlyServed;
            for id in synced {
                self.send(&self.response(self.ids[&id], revision)?);
            }
        }
        Ok(())
    }

    fn response(&self, watch_id: i64, revision: Revision) -> Result<WatchResponse, Status> {
        Ok(WatchResponse { header: self.api.header(revision)?, watch_id, ..WatchResponse::default() })
    }

    fn send(&mut self, response: &WatchResponse) {
        self.responses.push_back(LateMessage::of(response));
    }

    async fn take(&mut self, request: RequestUnion) -> Result<(), Status> {
        match request {
            RequestUnion::CreateRequest(request) => {
                let keys = watched_keys(&request);
                let checked =
                    self.api.service.watches.check(&self.api.permit, &keys, self.api.deadline()).await;
                if checked.is_ok() && request.start_revision == 0 {
                    self.api.service.watches.prepare_from_now(self.api.deadline()).await;
                }
                let now = self.stream.revision();
                let begun = match checked {
                    Err(error) if request.start_revision >= 0 => Err(refusal_reason(&error)?),
                    _ => self.begin(&request, keys, now),
                };
                let has_failed = !matches!(begun, Ok((_, Some(_))));
                self.api.service.meters.count_messages(&self.api.permit, 1, has_failed);
                let response = WatchResponse { created: true, ..self.response(NO_WATCHER, now)? };
                match begun {
                    Ok((watch_id, id)) => {
                        self.send(&WatchResponse { watch_id, ..response });
                        if id.is_none() {
                            self.end_compacted(watch_id, Revision(request.start_revision.unsigned_abs()))?;
                        }
                    }
                    Err(cancel_reason) => {
                        self.send(&WatchResponse { canceled: true, cancel_reason, ..response });
                        if std::mem::take(&mut self.is_at_limit) {
                            tokio::time::sleep(LIMIT_PAUSE).await;
                        } else {
                            tokio::task::yield_now().await;
                        }
                    }
                }
            }
            RequestUnion::CancelRequest(request) => {
                // As in etcd, the cancellation of a watcher that is not there has no answer.
                if let Some(watcher) = self.watchers.remove(&request.watch_id) {
                    self.ids.remove(&watcher.id);
                    self.stream.cancel(watcher.id);
                    let response = self.response(request.watch_id, self.stream.revision())?;
                    self.send(&WatchResponse { canceled: true, ..response });
                }
            }
            RequestUnion::ProgressRequest(_) => self.progress_request = ProgressRequest::Open,
        }
        Ok(())
    }

    /// Adds a watcher, and returns its ids, or why there is none. The history that it is to begin with may be compacted: then
    /// the client hears of a watcher first, and next that it has ended.
    fn begin(
        &mut self,
        request: &WatchCreateRequest,
        keys: Keys,
        now: Revision,
    ) -> Result<(i64, Option<WatcherId>), String> {
        let reason = |error: RequestError| match error.code {
            // etcd has no limit of watchers, so no client expects an exact text.
            ErrorCode::Overloaded => format!("{}: {error}", status(&error).message()),
            _ => status(&error).message().to_owned(),
        };
        let from = match u64::try_from(request.start_revision) {
            Err(_below_zero) => return Err(reason(RevisionError::Compacted.into())),
            Ok(0) => now.next(),
            Ok(from) => Revision(from),
        };
        if matches!(&keys, Keys::Range { from, to } if from >= to) {
            return Err("mvcc: watcher range is empty".into());
        }
        if self.watchers.contains_key(&request.watch_id) && request.watch_id != 0 {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".into());
        }
        if let Some(unknown) = request.filters.iter().find(|filter| FilterType::try_from(**filter).is_err()) {
            return Err(format!("unknown watch filter {unknown}"));
        }
        let audited = self.api.service.audit_log().is_on().then(|| Box::new(keys.clone()));
        let begun = match self.stream.add_watcher(keys, Some(from)) {
            Err(error) if error.code != ErrorCode::Compacted => {
                self.is_at_limit = error.code == ErrorCode::Overloaded;
                return Err(reason(error));
            }
            begun => begun.ok(),
        };
        let watch_id = self.choose_id(request.watch_id);
        if let Some(id) = begun {
            let shows = |kind: FilterType| request.filters().all(|filter| filter != kind);
            let watcher = Watcher {
                id,
                next: from,
                known: from.prev(),
                keys: audited,
                compacted: self.stream.compact_revision(),
                shows: Shows {
                    puts: shows(FilterType::Noput),
                    deletions: shows(FilterType::Nodelete),
                    previous: request.prev_kv,
                },
                splits: request.fragment,
                notes_progress: request.progress_notify,
                is_quiet: true,
            };
            self.watchers.insert(watch_id, watcher);
            self.ids.insert(id, watch_id);
        }
        Ok((watch_id, begun))
    }

    /// The id that the client wants or, for 0, the next free one.
    fn choose_id(&mut self, wanted: i64) -> i64 {
        if wanted != 0 {
            return wanted;
        }
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// The history that a watcher had yet to receive, from `next` on, was compacted or skipped by a restore.
    fn end_compacted(&mut self, watch_id: i64, next: Revision) -> Result<(), Status> {
        let compact_revision = keys::signed(self.stream.first_available(next).0);
        let response = self.response(watch_id, Revision(0))?;
        self.send(&WatchResponse { canceled: true, compact_revision, ..response });
        Ok(())
    }

    /// A watcher's history was compacted, or it may not read its keys any more.
    fn end(&mut self, id: WatcherId, watch_id: i64, error: &RequestError) -> Result<(), Status> {
        self.ids.remove(&id);
        let (next, keys) = self
            .watchers
            .remove(&watch_id)
            .map_or((Revision(0), None), |watcher| (watcher.next, watcher.keys));
        if !error.is_denial() {
            return self.end_compacted(watch_id, next);
        }
        self.api.service.audit.note_cancelled(&self.api.permit, keys.as_deref(), error);
        let cancel_reason = refusal_reason(error)?;
        self.send(&WatchResponse { canceled: true, cancel_reason, ..self.response(watch_id, next.prev())? });
        Ok(())
    }

    fn deliver(&mut self, id: WatcherId, delivery: Result<Delivery, RequestError>) -> Result<(), Status> {
        let Some(watch_id) = self.ids.get(&id).copied() else { return Ok(()) };
        let delivery = match delivery {
            Ok(delivery) => delivery,
            Err(error) => return self.end(id, watch_id, &error),
        };
        let response = self.response(watch_id, delivery.through)?;
        let Some(watcher) = self.watchers.get_mut(&watch_id) else { return Ok(()) };
        watcher.next = delivery.through.next();
        let events: Vec<LateEvent> =
            delivery.changes.iter().filter_map(|change| watcher.event(change)).collect();
        if events.is_empty() {
            return Ok(());
        }
        watcher.is_quiet = false;
        watcher.known = events.last().map_or(watcher.known, |event| event.row.mod_revision());
        if !watcher.splits {
            self.responses.push_back(LateMessage::of(&response).with_events(events));
            return Ok(());
        }
        let bytes_max = self.api.service.settings.request_bytes_max;
        let mut pieces = split(events, bytes_max).into_iter().peekable();
        while let Some(events) = pieces.next() {
            let fragment = pieces.peek().is_some();
            self.responses.push_back(
                LateMessage::of(&WatchResponse { fragment, ..response.clone() }).with_events(events),
            );
        }
        Ok(())
    }

    /// Tells watchers that want to know, and of which nothing was heard for an interval, how far they are.
    fn note_progress(&mut self) -> Result<(), Status> {
        let (revision, synced) = self.stream.synced();
        let mut quiet = Vec::new();
        for (watch_id, watcher) in self.watchers.iter_mut().filter(|(_, watcher)| watcher.notes_progress) {
            if std::mem::replace(&mut watcher.is_quiet, true) && synced.contains(&watcher.id) {
                quiet.push(*watch_id);
            }
        }
        for watch_id in quiet {
            self.send(&self.response(watch_id, revision)?);
        }
        Ok(())
    }
}

impl Watcher {
    /// Whether a client that is sent away should hear that this watcher has `reached` a revision.
    fn needs_progress(&self, reached: Revision, compacted: Revision) -> bool {
        // etcd sends a response without events only on request, and a program may rely on that. So the others get one only if
        // their watch would otherwise end as compacted.
        let is_at_risk = self.known < compacted;
        // Older Go clients resume at the revision of a progress response, and would get its events twice.
        reached > self.known && (self.notes_progress || is_at_risk)
    }

    /// A change as the client wants to see it, if it does.
    fn event(&self, change: &RowChange) -> Option<LateEvent> {
        let row = change.row();
        let is_shown = if row.is_deletion() { self.shows.deletions } else { self.shows.puts };
        let shows_previous = self.shows.previous && row.mod_revision() > self.compacted;
        let previous = change.previous().filter(|_| shows_previous);
        is_shown.then(|| LateEvent { row: row.clone(), previous: previous.cloned() })
    }
}

/// They stay as long as the watcher, so they must not keep the memory of the request.
fn watched_keys(request: &WatchCreateRequest) -> Keys {
    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    let key = if request.key.is_empty() { Bytes::from_static(&[0]) } else { copy(&request.key) };
    keys::keys(&key, &copy(&request.range_end))
}

/// A refusal as Go prints a status, which is what clients look for. If the check itself failed, the stream ends, and its
/// client resumes.
fn refusal_reason(error: &RequestError) -> Result<String, Status> {
    if !matches!(error.code.general(), ErrorCode::Forbidden | ErrorCode::Unauthenticated) {
        return Err(Status::unavailable(format!("the watch cannot be authorized now: {error}")));
    }
    let status = status(error);
    Ok(format!("rpc error: code = {:?} desc = {}", status.code(), status.message()))
}

/// Splits events into pieces of at most `bytes_max`, if none of them is larger.
fn split(events: Vec<LateEvent>, bytes_max: usize) -> Vec<Vec<LateEvent>> {
    let mut pieces = vec![Vec::new()];
    let mut bytes = 0;
    for event in events {
        let event_bytes = event.size_bytes();
        if bytes > 0 && bytes + event_bytes > bytes_max {
            pieces.push(Vec::new());
            bytes = 0;
        }
        bytes += event_bytes;
        pieces.last_mut().expect("there is one from the start").push(event);
    }
    pieces
}
