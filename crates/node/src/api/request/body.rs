//! Reading a request's body without trusting its sender.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::{Bytes, BytesMut};
use futures_util::future::poll_immediate;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};
use tokio::time::{Instant, timeout_at};

use crate::ledger::Holder;
use crate::service::{ErrorCode, Permit, RequestError, Service, Share, Time};
use crate::traffic::RequestStage;

/// How much of a refused body is still taken, so that the client reads the answer instead of a reset.
const DISCARD_BYTES_MAX: usize = 8 << 20;
/// For how long.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// What a slow body must bring in each [`Time::request_timeout`] to be waited for any longer.
const PROGRESS_BYTES: usize = 64 << 10;

/// So much of a gRPC call is read before it takes a share of the budget. Most requests are smaller.
pub(in crate::api) const FREE_BYTES: usize = 1 << 10;
/// The same for a body whose length is not announced.
const UNANNOUNCED_BYTES: usize = 64 << 10;
/// Longest request in a stream, which is a watcher of two long keys, and longest one that needs no credentials.
pub(in crate::api) const STREAMED_BYTES_MAX: usize = 64 << 10;

/// A body that came whole, and its share of the memory for requests: to be kept until the request is answered.
pub(in crate::api) struct ReceivedBody {
    pub(in crate::api) bytes: Bytes,
    pub(in crate::api) share: Share,
    /// Until when the request must be answered.
    pub(in crate::api) deadline: Instant,
}

/// What a body's content says of its length.
#[derive(Clone, Copy)]
pub(in crate::api) enum Framing {
    /// Nothing.
    Plain,
    /// It is one message of gRPC, behind a flag and the length.
    Grpc,
}

impl Framing {
    /// The length of the body that begins with `content`, if that says it.
    pub(in crate::api) fn announced_bytes(self, content: &[u8]) -> Option<usize> {
        match (self, content.first_chunk::<5>()) {
            (Self::Grpc, Some(prefix @ [_, length @ ..])) => {
                Some(prefix.len().saturating_add(u32::from_be_bytes(*length) as usize))
            }
            _ => None,
        }
    }
}

/// Reads the whole body; refuses it as soon as its announced or its actual length passes `bytes_max`. Its memory is
/// charged to `holder` before the first byte is read if its length is announced, else after its start. A slow body is
/// waited for while it makes progress, unless the client asked for a time.
pub(in crate::api) async fn receive(
    mut body: Body,
    framing: Framing,
    bytes_max: usize,
    time: Time,
    (service, permit): (&Service, &Permit),
) -> Result<ReceivedBody, RequestError> {
    permit.trace.enter(RequestStage::Upload);
    let received = if body.size_hint().lower() > bytes_max as u64 {
        Err(RequestError::too_large("body", bytes_max))
    } else {
        read_shared(&mut body, framing, bytes_max, time, (service, permit.holder())).await
    };
    match received {
        Ok((bytes, share)) => {
            // The gateway receives a request twice, as JSON and as its translation.
            permit.trace.note(|notes| notes.request_bytes = bytes.len() as u64);
            Ok(ReceivedBody { bytes, share, deadline: time.deadline_from_now() })
        }
        Err(error) => {
            discard(body);
            Err(error)
        }
    }
}

async fn read_shared(
    body: &mut Body,
    framing: Framing,
    bytes_max: usize,
    time: Time,
    (service, holder): (&Service, &Holder),
) -> Result<(Bytes, Share), RequestError> {
    let exact = body.size_hint().exact().and_then(|exact| usize::try_from(exact).ok());
    let mut share = match exact {
        Some(bytes) if is_free(holder, bytes) => Some((Share::default(), bytes)),
        Some(bytes) => Some((service.request_memory.acquire(holder, bytes, time.deadline()).await?, bytes)),
        None => None,
    };
    let mut content = BodyBuffer { expected: exact.unwrap_or(0), ..BodyBuffer::default() };
    let (mut due, mut start) = (Due::new(time), Share::default());
    loop {
        // A small body has usually arrived with its head, and needs no timer.
        let next = match poll_immediate(body.frame()).await {
            Some(next) => Ok(next),
            None => timeout_at(due.at, body.frame()).await,
        };
        let frame = match next {
            Ok(None) => break,
            Ok(Some(Ok(frame))) => frame,
            Ok(Some(Err(error))) => return Err(broken(error)),
            Err(_elapsed) => return Err(late()),
        };
        // Trailers are of no interest here.
        let Ok(data) = frame.into_data() else { continue };
        due.progressed(data.len());
        content.add(data);
        if content.bytes > bytes_max {
            return Err(RequestError::too_large("body", bytes_max));
        }
        if content.bytes > share.as_ref().map_or(FREE_BYTES, |(_, bytes)| *bytes) {
            // Bodies that wait for more memory while they hold some can use it up with none complete. So each takes
            // at once all that it may need.
            let needed = match framing.announced_bytes(content.so_far()) {
                Some(announced) if announced >= content.bytes => {
                    content.expected = announced.min(bytes_max);
                    content.expected
                }
                _ if content.bytes > UNANNOUNCED_BYTES => bytes_max,
                _ => {
                    start.merge(service.charges.hold(holder, content.bytes.saturating_sub(start.amount()))?);
                    continue;
                }
            };
            drop(share.take());
            let waited_since = Instant::now();
            share = Some((take_share((service, holder), needed, framing, time).await?, needed));
            // Waiting for memory is no fault of the client's.
            due.postpone(waited_since.elapsed());
        }
    }
    let share = match share {
        Some((mut share, _)) => {
            share.shrink_to(content.bytes.max(FREE_BYTES));
            share
        }
        None if is_free(holder, content.bytes) => Share::default(),
        None => take_share((service, holder), content.bytes, framing, time).await?,
    };
    Ok((content.whole(), share))
}

/// A login must not wait for the pool that any client can fill. Its stream or connection is charged for that much.
fn is_free(holder: &Holder, bytes: usize) -> bool {
    *holder == Holder::Strangers && bytes <= FREE_BYTES
}

async fn take_share(
    (service, holder): (&Service, &Holder),
    bytes: usize,
    framing: Framing,
    time: Time,
) -> Result<Share, RequestError> {
    let budget = &service.request_memory;
    match framing {
        // gRPC clients send all their calls at once, have their own deadline, and do not repeat a call that is refused.
        Framing::Grpc if !time.is_asked() => budget.take_in_turn(holder, bytes, time.request_timeout).await,
        _ => budget.acquire(holder, bytes, time.deadline_from_now()).await,
    }
}

/// Until when the next part of a body must have come.
struct Due {
    at: Instant,
    time: Time,
    bytes: usize,
}

impl Due {
    fn new(time: Time) -> Self {
        Self { at: time.deadline_from_now(), time, bytes: 0 }
    }

    fn progressed(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes >= PROGRESS_BYTES {
            *self = Self::new(self.time);
        }
    }

    fn postpone(&mut self, by: Duration) {
        if !self.time.is_asked() {
            self.at += by;
        }
    }
}

/// What has come of a body.
#[derive(Default)]
struct BodyBuffer {
    first: Bytes,
    more: BytesMut,
    bytes: usize,
    /// The announced length, or 0.
    expected: usize,
}

impl BodyBuffer {
    /// Most bodies are one frame and are not copied.
    fn add(&mut self, data: Bytes) {
        let before = self.bytes;
        self.bytes = before.saturating_add(data.len());
        if before == 0 {
            self.first = data;
            return;
        }
        if self.more.is_empty() {
            self.more.reserve(self.expected);
            self.more.extend_from_slice(&std::mem::take(&mut self.first));
        }
        self.more.extend_from_slice(&data);
    }

    fn so_far(&self) -> &[u8] {
        if self.more.is_empty() { &self.first } else { &self.more }
    }

    fn whole(self) -> Bytes {
        if self.more.is_empty() { self.first } else { self.more.freeze() }
    }
}

fn broken(error: axum::Error) -> RequestError {
    match error.into_inner().downcast() {
        // The connection has no room for this body.
        Ok(refusal) => *refusal,
        Err(error) => RequestError::new(ErrorCode::Invalid, format!("the body ended early: {error}")),
    }
}

fn late() -> RequestError {
    RequestError::new(ErrorCode::Timeout, "the body did not arrive before the deadline")
}

/// Whether the body has nothing in it, announced or not.
pub(in crate::api) async fn is_empty(body: Body, deadline: Instant) -> Result<bool, RequestError> {
    if body.is_end_stream() {
        return Ok(true);
    }
    let mut body = body;
    loop {
        match timeout_at(deadline, body.frame()).await {
            Ok(None) => return Ok(true),
            Ok(Some(Ok(frame))) if frame.data_ref().is_none_or(Bytes::is_empty) => {}
            Ok(Some(Ok(_))) => {
                discard(body);
                return Ok(false);
            }
            Ok(Some(Err(error))) => return Err(broken(error)),
            Err(_elapsed) => return Err(late()),
        }
    }
}

/// Smaller answers are sent at once and need no share of the memory for answers.
pub(in crate::api) const SMALL_BYTES: usize = 16 << 10;

/// The body of an answer. It keeps its share of the memory for answers until the client has taken it, which may be
/// slowly. It takes `own_bytes` beyond what it shares with the store.
pub(in crate::api) async fn body_of(
    service: &Service,
    permit: &Permit,
    value: Bytes,
    own_bytes: usize,
    deadline: Instant,
) -> Result<Body, RequestError> {
    if value.len() <= SMALL_BYTES {
        return Ok(value.into());
    }
    let share = service.charges.response_share(permit.holder(), value.len(), own_bytes, deadline).await?;
    Ok(held(value, share))
}

/// A body that keeps its share of the memory for answers until the client has taken it.
pub(in crate::api) fn held(bytes: Bytes, share: Share) -> Body {
    Body::new(HeldBody { left: bytes, _share: share })
}

/// Sent in pieces, as the connection takes a next one only when there is room for it: a whole value would be taken at
/// once, and its share be free long before its client has it.
struct HeldBody {
    left: Bytes,
    _share: Share,
}

/// Length of a piece.
const PIECE_BYTES: usize = 64 << 10;

impl HttpBody for HeldBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let length = self.left.len().min(PIECE_BYTES);
        let piece = self.left.split_to(length);
        Poll::Ready((!piece.is_empty()).then(|| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.left.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left.len() as u64)
    }
}

/// Takes and forgets a bounded part of what is left, in parallel with the answer.
pub(in crate::api) fn discard(mut body: Body) {
    if body.is_end_stream() {
        return;
    }
    tokio::spawn(async move {
        let _ = timeout_at(Instant::now() + DISCARD_TIMEOUT, read_discarding(&mut body)).await;
    });
}

/// Makes `body` be [discarded](discard) if it is dropped unread, as by a handler that refuses the query.
///
/// The HTTP library would otherwise close the connection unannounced, and the client's next request on it would fail.
pub(in crate::api) fn discarded_if_unread(body: Body) -> Body {
    if body.is_end_stream() { body } else { Body::new(UnreadBody { body, was_polled: false }) }
}

struct UnreadBody {
    body: Body,
    /// Whoever has begun to read decides about the rest.
    was_polled: bool,
}

impl HttpBody for UnreadBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.was_polled = true;
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for UnreadBody {
    fn drop(&mut self) {
        if !self.was_polled {
            discard(std::mem::take(&mut self.body));
        }
    }
}

async fn read_discarding(body: &mut Body) {
    let mut total = 0;
    while let Some(Ok(frame)) = body.frame().await {
        total += frame.data_ref().map_or(0, Bytes::len);
        if total > DISCARD_BYTES_MAX {
            return;
        }
    }
}
