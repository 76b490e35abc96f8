//! Charges a connection for what its streams hold before and beside the memory for requests.
//!
//! A body that waits for its share of that memory is not read, so its first bytes occupy the stream's flow control window
//! and as much of the connection's. If waiting bodies filled the connection's window, those that have a share could never
//! finish. So that window is large, and each body is charged here for what it can occupy: against the window, and against
//! the memory for streams. Each stream is charged for its own state, too.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Wake, Waker, ready};

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::http::{Request, Version};
use bytes::Bytes;
use futures_util::task::AtomicWaker;
use hyper::body::{Frame, Incoming, SizeHint};

use super::buffers::Buffers;
use crate::api::http::gate::is_grpc;
use crate::api::request::body::{FREE_BYTES, Framing, STREAMED_BYTES_MAX};
use crate::api::request::operation::RequestKind;
use crate::ledger::StreamCharge;
use crate::service::{ErrorCode, RequestError};

/// What a client may send on one stream before the node has read it.
pub(super) const STREAM_WINDOW_BYTES: u32 = 128 << 10;
/// The same for all streams of a connection. Waiting bodies get all but [`SPARE_WINDOW_BYTES`].
pub(super) const CONNECTION_WINDOW_BYTES: u32 = 128 << 20;
/// For small calls, and for the messages of watches and renewals.
const SPARE_WINDOW_BYTES: usize = 8 << 20;
/// The largest DATA frame that the node accepts.
const FRAME_BYTES: usize = 16 << 10;
/// The state of a quiet watch stream, in the HTTP/2 library and in the node.
const STREAM_BYTES: usize = 8 << 10;
/// [`STREAM_BYTES`] covers this many headers.
const USUAL_HEADERS: usize = 16;
/// An entry of a header map, which compression lets a client send as one byte.
const HEADER_BYTES: usize = 128;

/// An HTTP/2 request body that is charged until it is dropped.
struct ChargedBody {
    body: Incoming,
    buffers: Arc<Buffers>,
    plan: ChargePlan,
    charge: Option<StreamCharge>,
    prepaid: usize,
}

/// What is yet to be charged. Nothing is before the first read, which comes after the check of the credentials.
enum ChargePlan {
    Nothing,
    /// The length in the request's head, if it has one.
    Announced(Option<usize>),
    /// The length in the first frame of a gRPC call.
    FirstFrame,
    /// The buffer of a gRPC stream's reader, as it grows.
    Messages(MessageSizes, Arc<Arrival>),
}

/// Follows the framing of a gRPC stream.
#[derive(Default)]
struct MessageSizes {
    /// What has come of the next message's prefix.
    prefix: smallvec::SmallVec<u8, 5>,
    /// Bytes until that prefix.
    left: usize,
    largest: usize,
}

/// Counts a gRPC stream among the open bodies only while it may have unread data. Most of them are quiet for hours.
struct Arrival {
    buffers: Arc<Buffers>,
    is_open: AtomicBool,
    reader: AtomicWaker,
}

/// Charges a new request. The charge is for the life of its stream; without one, refuse the request.
pub(super) fn charge(
    buffers: &Arc<Buffers>,
    request: Request<Incoming>,
    kind: RequestKind,
) -> (Request<Body>, Result<StreamCharge, RequestError>) {
    let announced = request.body().size_hint().exact().map(|bytes| bytes.try_into().unwrap_or(usize::MAX));
    if request.version() != Version::HTTP_2 {
        // Its head is in the connection's read buffer, and the kernel holds a body that waits.
        return (request.map(Body::new), buffers.account.charge_stream(0));
    }
    let headers = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
    let entries = request.headers().len().saturating_sub(USUAL_HEADERS) * HEADER_BYTES;
    let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
    let (account, bytes) = (&buffers.account, STREAM_BYTES + target + entries + headers.sum::<usize>());
    let charge =
        if kind == RequestKind::Queued { account.charge_wait(bytes) } else { account.charge_stream(bytes) };
    if request.body().is_end_stream() {
        return (request.map(Body::new), charge);
    }
    let buffers = Arc::clone(buffers);
    buffers.open_bodies.fetch_add(1, Relaxed);
    let plan = match (is_grpc(&request), announced) {
        _ if charge.is_err() => ChargePlan::Nothing,
        (true, _) if kind == RequestKind::Stream => {
            let arrival =
                Arrival { buffers: Arc::clone(&buffers), is_open: true.into(), reader: AtomicWaker::new() };
            ChargePlan::Messages(MessageSizes::default(), Arc::new(arrival))
        }
        (true, None) => ChargePlan::FirstFrame,
        _ => ChargePlan::Announced(announced),
    };
    (request.map(|body| Body::new(ChargedBody { body, buffers, plan, charge: None, prepaid: 0 })), charge)
}

impl ChargedBody {
    fn prepay(&mut self, announced: Option<usize>) -> Result<(), RequestError> {
        self.plan = ChargePlan::Nothing;
        let window_and_frame = STREAM_WINDOW_BYTES as usize + FRAME_BYTES;
        let bytes = match announced {
            // The stream's own charge covers it.
            Some(..=FREE_BYTES) => return Ok(()),
            Some(bytes) => bytes.min(window_and_frame),
            None => window_and_frame,
        };
        if self.buffers.prepaid.load(Relaxed) + bytes > CONNECTION_WINDOW_BYTES as usize - SPARE_WINDOW_BYTES
        {
            let detail = "too many large requests are queued on this connection";
            return Err(RequestError::new(ErrorCode::Overloaded, detail));
        }
        self.charge_at_least(bytes)?;
        self.buffers.prepaid.fetch_add(bytes, Relaxed);
        self.prepaid = bytes;
        Ok(())
    }

    fn charge_at_least(&mut self, bytes: usize) -> Result<(), RequestError> {
        match &mut self.charge {
            Some(charge) => charge.grow_to(bytes)?,
            None => self.charge = Some(self.buffers.account.charge_stream(bytes)?),
        }
        Ok(())
    }

    fn on_data(&mut self, data: &[u8]) -> Result<(), RequestError> {
        self.buffers.on_body_data(data.len());
        match &mut self.plan {
            ChargePlan::FirstFrame => self.prepay(Framing::Grpc.announced_bytes(data)),
            ChargePlan::Messages(sizes, _) => {
                let bytes = sizes.largest_after(data) + data.len();
                self.charge_at_least(bytes.saturating_sub(FREE_BYTES))
            }
            ChargePlan::Nothing | ChargePlan::Announced(_) => Ok(()),
        }
    }
}

impl MessageSizes {
    /// Returns the size of the largest message so far that the reader would accept.
    fn largest_after(&mut self, mut data: &[u8]) -> usize {
        while let Some((byte, rest)) = data.get(self.left..).and_then(<[u8]>::split_first) {
            (self.left, data) = (0, rest);
            self.prefix.push(*byte);
            if let Some(bytes) = Framing::Grpc.announced_bytes(&self.prefix) {
                self.left = bytes - self.prefix.len();
                self.largest = self.largest.max(bytes).min(STREAMED_BYTES_MAX);
                self.prefix.clear();
            }
        }
        self.left -= data.len();
        self.largest
    }
}

impl Arrival {
    fn set_open(&self, is_open: bool) {
        match (self.is_open.swap(is_open, Relaxed), is_open) {
            (false, true) => _ = self.buffers.open_bodies.fetch_add(1, Relaxed),
            (true, false) => _ = self.buffers.open_bodies.fetch_sub(1, Relaxed),
            _ => {}
        }
    }
}

impl Wake for Arrival {
    fn wake(self: Arc<Self>) {
        self.set_open(true);
        self.reader.wake();
    }
}

impl HttpBody for ChargedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let ChargePlan::Announced(announced) = self.plan {
            self.prepay(announced)?;
        }
        let Self { body, plan, .. } = &mut *self;
        let polled = if let ChargePlan::Messages(_, arrival) = plan {
            arrival.reader.register(cx.waker());
            let polled =
                Pin::new(body).poll_frame(&mut Context::from_waker(&Waker::from(Arc::clone(arrival))));
            arrival.set_open(matches!(polled, Poll::Ready(Some(_))));
            polled
        } else {
            Pin::new(body).poll_frame(cx)
        };
        let frame = ready!(polled).transpose()?;
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            self.on_data(data)?;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ChargedBody {
    fn drop(&mut self) {
        if let ChargePlan::Messages(_, arrival) = &self.plan {
            // It stays open, so that a late wake-up does not count it again.
            arrival.set_open(true);
        }
        self.buffers.open_bodies.fetch_sub(1, Relaxed);
        self.buffers.prepaid.fetch_sub(self.prepaid, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_message_is_found_wherever_a_frame_ends() {
        let stream =
            [&[0, 0, 0, 0, 2, 9, 9][..], &[0; 5], &[0, 0, 0, 1, 0], &[9; 256], &[0, 0, 0, 0, 1, 9]].concat();
        for frame_bytes in 1..stream.len() {
            let mut sizes = MessageSizes::default();
            assert_eq!(stream.chunks(frame_bytes).map(|data| sizes.largest_after(data)).max(), Some(261));
        }
    }
}
