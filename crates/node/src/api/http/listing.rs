//! Keys by prefix: pages or lines of them, and deletion.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, header};
use axum::response::IntoResponse;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use kuberaft_client::client::wire::{DeletedReport, KeyEntry, KeyPage, X_REVISION};
use kuberaft_core::kv::{Command, Keys, Op, OpResult, RangeRequest, RangeResult, Row, Sort, SortBy, Txn};
use kuberaft_types::{Consistency, Revision};
use tokio::time::Instant;

use super::cursor::ListingId;
use super::json::{answer, encode, encoded_body, json, reserve_for};
use super::problem::ProblemKinds;
use super::query::{Parameters, parse_idempotency_key};
use super::txn::entry;
use super::{Call, HttpResult, Problem};
use crate::service::{Permit, RequestError, Service, Time};

/// Keys on a page if the client does not say how many.
const PAGE_KEYS: u64 = 1_000;
/// Most keys on a page.
pub(super) const PAGE_KEYS_MAX: u64 = 10_000;
/// A page ends with the key that makes it this long, in bytes of keys and values.
const PAGE_BYTES: usize = 1 << 20;
/// The type of an answer with a JSON object on each line.
const LINES: &str = "application/x-ndjson";
const LIST_PARAMETERS: [&str; 11] = [
    "prefix",
    "limit",
    "cursor",
    "keys_only",
    "count_only",
    "revision",
    "consistency",
    "timeout",
    "start",
    "end",
    "descending",
];

/// `GET /v1/kv?prefix=P`: a page of keys, or all of them on a line each if the client accepts that.
pub(super) async fn list(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &LIST_PARAMETERS)?;
    let time = call.time(parameters.timeout);
    let are_lines = accepts_lines(request.headers());
    let selection = Selection {
        permit: call.permit.clone(),
        prefix: parameters.prefix.unwrap_or_default(),
        start: parameters.start.unwrap_or_default(),
        end: parameters.end,
        is_descending: parameters.is_descending,
        keys_only: parameters.keys_only,
        count_only: parameters.count_only,
    };
    let listing = selection.id();
    let parse = |cursor: String| Cursor::parse(listing.position(&call.service, &cursor)?, &selection.prefix);
    let cursor = parameters.cursor.map(parse).transpose()?;
    let from = match (cursor, parameters.revision) {
        (Some(_), Some(_)) => {
            return Err(Problem::bad_request("a cursor already includes its revision: omit `revision`"));
        }
        (Some(cursor), None) => cursor,
        (None, revision) => Cursor { revision: revision.unwrap_or_default(), last_key: Bytes::new() },
    };
    if are_lines && selection.count_only {
        return Err(Problem::bad_request(
            "`count_only` cannot be returned as lines: request `application/json`",
        ));
    }
    let limit = parameters.limit.unwrap_or(if are_lines { u64::MAX } else { PAGE_KEYS });
    let (consistency, deadline) = (parameters.consistency, time.deadline());
    let mut first = selection.read(&call.service, &from, limit, consistency, deadline).await?;
    if are_lines {
        let headers = [(header::CONTENT_TYPE, LINES.to_owned()), (X_REVISION, first.revision.to_string())];
        let lines = Lines {
            service: Arc::clone(&call.service),
            selection,
            time,
            first: Some(first),
            next: None,
            left: limit,
        };
        let pages = stream::try_unfold(lines, Lines::read).map_err(axum::Error::new);
        let bytes = pages.map_ok(Body::into_data_stream).try_flatten();
        return Ok((headers, Body::from_stream(bytes)).into_response());
    }
    let share = reserve_for(
        &call.service,
        &selection.permit,
        first.rows.iter_mut().collect(),
        selection.keys_only,
        deadline,
    )
    .await?;
    let FoundPage { revision, count, rows, next } = first;
    let cursor = next.map(|next| listing.cursor(&call.service, next.encode()));
    let page = move |keys: Entries<'_>| encode(&KeyPage { revision, count, keys: keys.collect(), cursor });
    let text = selection.encode(&call.service, rows, deadline, page).await?;
    Ok(answer(encoded_body(&call.service, &selection.permit, text, share, deadline).await?))
}

/// Whether the client asks for JSON lines.
fn accepts_lines(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let mut kinds = accepted.flat_map(|value| value.split(',')).filter_map(|kind| kind.split(';').next());
    kinds.any(|kind| kind.trim().eq_ignore_ascii_case(LINES))
}

/// What a listing shows.
struct Selection {
    /// Each page is checked again.
    permit: Permit,
    prefix: Bytes,
    /// The lowest key, and the first one above the range.
    start: Bytes,
    end: Option<Bytes>,
    is_descending: bool,
    keys_only: bool,
    count_only: bool,
}

/// The keys of a page, as the response shows them.
type Entries<'a> = &'a mut dyn Iterator<Item = KeyEntry>;

/// Some keys of a listing, in order.
struct FoundPage {
    revision: Revision,
    /// Keys of the listing from here on.
    count: u64,
    rows: Vec<Row>,
    /// Where the next page begins, if there are more keys.
    next: Option<Cursor>,
}

impl Selection {
    fn id(&self) -> ListingId {
        ListingId::of(&[
            ("prefix", Some(&self.prefix)),
            ("start", Some(&self.start)),
            ("end", self.end.as_deref()),
            ("descending", self.is_descending.then_some(b"")),
        ])
    }

    /// The keys that are left behind `cursor`.
    fn keys_after(&self, cursor: &Cursor) -> Keys {
        let whole = Keys::prefix(&self.prefix);
        let mut from = whole.first().max(&self.start).clone();
        let mut ends: Vec<Bytes> = self.end.iter().cloned().collect();
        if let Keys::Range { to, .. } = whole {
            ends.push(to);
        }
        match &cursor.last_key {
            last if last.is_empty() => {}
            last if self.is_descending => ends.push(last.clone()),
            last => from = from.max([&last[..], &[0]].concat().into()),
        }
        match ends.into_iter().min() {
            Some(to) => Keys::Range { to: to.max(from.clone()), from },
            None => Keys::From(from),
        }
    }

    /// The page that begins at `from`: as many keys as there is room for, and at most `limit`.
    async fn read(
        &self,
        service: &Service,
        from: &Cursor,
        limit: u64,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<FoundPage, RequestError> {
        let wanted = RangeRequest {
            at: from.revision,
            limit: limit.clamp(1, PAGE_KEYS_MAX),
            count_only: self.count_only,
            sort: self.is_descending.then_some(Sort { by: SortBy::Key, descending: true }),
            ..RangeRequest::new(self.keys_after(from))
        };
        let (RangeResult { mut rows, count, more }, now) =
            service.keys.range(&self.permit, &wanted, consistency, deadline).await?;
        let revision = if from.revision == Revision::default() { now } else { from.revision };
        let shown = page_len(&rows, self.keys_only, &mut 0);
        let more = more || shown < rows.len();
        rows.truncate(shown);
        rows.shrink_to_fit();
        let next = rows.last().filter(|_| more).map(|last| Cursor { revision, last_key: last.shared_key() });
        Ok(FoundPage { revision, count, rows, next })
    }

    /// Returns the text that `write` makes of these rows.
    ///
    /// A page above the default size is written on another thread. A few dozen at once would hold up every other request.
    async fn encode(
        &self,
        service: &Service,
        rows: Vec<Row>,
        deadline: Instant,
        write: impl FnOnce(Entries<'_>) -> Vec<u8> + Send + 'static,
    ) -> Result<Vec<u8>, RequestError> {
        let is_brief = rows.len() as u64 <= PAGE_KEYS;
        let keys_only = self.keys_only;
        let text = move || write(&mut rows.iter().map(|row| entry(row, keys_only)));
        if is_brief { Ok(text()) } else { service.keys.scan(&self.permit, deadline, |_| Some(text())).await }
    }
}

/// A listing that is sent line by line. It reads a page only when the client has taken the one before, so a listing of any
/// length takes the memory of one page.
struct Lines {
    service: Arc<Service>,
    selection: Selection,
    time: Time,
    /// The first page, until it is sent.
    first: Option<FoundPage>,
    /// Where the page after that begins.
    next: Option<Cursor>,
    /// Keys that may still be sent.
    left: u64,
}

impl Lines {
    /// The lines of the next page. An error breaks the connection, so that the client knows that keys are missing.
    async fn read(mut self) -> Result<Option<(Body, Self)>, RequestError> {
        let deadline = Instant::now() + self.time.request_timeout;
        let mut page = match (self.first.take(), self.next.take()) {
            (Some(first), _) => first,
            // The revision of the first page was reached here.
            (None, Some(from)) if self.left > 0 => {
                self.selection.read(&self.service, &from, self.left, Consistency::Stale, deadline).await?
            }
            (None, _) => return Ok(None),
        };
        let Selection { permit, keys_only, .. } = &self.selection;
        let share =
            reserve_for(&self.service, permit, page.rows.iter_mut().collect(), *keys_only, deadline).await?;
        self.left = self.left.saturating_sub(page.rows.len() as u64);
        let lines = |entries: Entries<'_>| {
            let mut text = Vec::new();
            for entry in entries {
                text.extend(encode(&entry));
                text.push(b'\n');
            }
            text
        };
        let text = self.selection.encode(&self.service, page.rows, deadline, lines).await?;
        self.next = page.next;
        permit.trace.note(|notes| {
            notes.read(&Keys::prefix(&self.selection.prefix), 0);
            notes.response_bytes += text.len() as u64;
        });
        self.service.meters.count_messages(permit, 0, false);
        Ok(Some((encoded_body(&self.service, permit, text, share, deadline).await?, self)))
    }
}

/// How many of these rows a page has room for that holds `bytes` already.
pub(super) fn page_len(rows: &[Row], keys_only: bool, bytes: &mut usize) -> usize {
    let is_full = |row: &Row| {
        let is_full = *bytes >= PAGE_BYTES;
        *bytes += row.key().len() + if keys_only { 0 } else { row.value_len() };
        is_full
    };
    rows.iter().position(is_full).unwrap_or(rows.len())
}

/// Where a page of a listing begins: behind a key, at the revision of the first page. The first page has no key, and
/// revision 0 for the newest.
#[derive(Debug, PartialEq, Eq)]
struct Cursor {
    revision: Revision,
    last_key: Bytes,
}

impl Cursor {
    fn encode(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode([&self.revision.0.to_be_bytes()[..], &self.last_key].concat())
    }

    fn parse(text: &str, prefix: &[u8]) -> Result<Self, Problem> {
        let bytes = Bytes::from(BASE64_URL_SAFE_NO_PAD.decode(text).unwrap_or_default());
        let cursor = bytes.first_chunk().map(|revision| Self {
            revision: Revision(u64::from_be_bytes(*revision)),
            last_key: bytes.slice(size_of::<u64>()..),
        });
        cursor
            .filter(|cursor| cursor.revision > Revision(0) && cursor.last_key.starts_with(prefix))
            .ok_or_else(|| Problem::bad_request("`cursor` does not belong to a listing of this prefix"))
    }
}

/// `DELETE /v1/kv?prefix=P`.
pub(super) async fn delete(call: &Call, request: Request) -> HttpResult {
    let parameters = Parameters::parse(request.uri().query(), &["prefix", "timeout"])?;
    // An empty prefix deletes all keys, so it must be written.
    let prefix =
        parameters.prefix.ok_or_else(|| Problem::bad_request("query parameter `prefix` is missing"))?;
    let idempotency_key = parse_idempotency_key(request.headers())?;
    let deadline = call.time(parameters.timeout).deadline();
    let txn = Txn { success: [Op::Delete(Keys::prefix(&prefix))].into_iter().collect(), ..Txn::default() };
    let result = call
        .service
        .keys
        .write(&call.permit, Command { action: txn.into(), idempotency_key }, deadline)
        .await?;
    let deleted = match result.results.first() {
        Some(OpResult::Delete { deleted, .. }) => *deleted,
        _ => return Err(Problem::internal("a delete returned the result of a different operation")),
    };
    Ok(json(&DeletedReport { revision: result.revision, deleted }))
}
