//! Bounds what HTTP/2 streams hold before and beside the memory for requests.
//!
//! A body that waits for its share of that memory is not read, so its first bytes occupy the stream's flow control window
//! and as much of the connection's. If waiting bodies filled the connection's window, those that have a share could never
//! finish. So that window is large, and each body is charged here for what it can occupy: against the window, and against
//! a pool that all connections of a port share. Each stream is charged for its own state, too.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::http::Request;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::gate::is_grpc;
use crate::api::request::body::{FREE_BYTES, Framing, UNANNOUNCED_BYTES};
use crate::api::request::kind::RequestKind;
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
/// What each connection has for itself, so that others cannot lock it out: 100 streams and a few large bodies.
const OWN_BYTES: usize = 3 << 19;

/// The memory that the connections of one port share.
#[derive(Clone)]
pub(super) struct StreamPool(Arc<Semaphore>);

/// The memory that the streams of one connection can use.
pub(super) struct StreamMemory {
    own: Arc<Semaphore>,
    pool: StreamPool,
    window: Arc<Semaphore>,
}

/// Memory that is released on drop.
pub(super) struct StreamPermit {
    _bytes: OwnedSemaphorePermit,
}

/// A request body that is charged until it is dropped.
struct ChargedBody {
    body: Incoming,
    /// Set until the first frame of a gRPC call has announced the length.
    uncharged: Option<Arc<StreamMemory>>,
    permits: Option<[StreamPermit; 2]>,
}

impl StreamPool {
    pub(super) fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS))))
    }

    pub(super) fn for_connection(&self) -> Arc<StreamMemory> {
        Arc::new(StreamMemory {
            own: Arc::new(Semaphore::new(OWN_BYTES)),
            pool: self.clone(),
            window: Arc::new(Semaphore::new(CONNECTION_WINDOW_BYTES as usize - SPARE_WINDOW_BYTES)),
        })
    }
}

fn try_take(from: &Arc<Semaphore>, bytes: usize) -> Option<StreamPermit> {
    let permit = Arc::clone(from).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()?;
    Some(StreamPermit { _bytes: permit })
}

impl StreamMemory {
    /// Charges a new stream and its body. The permit is for the life of the stream; without one, refuse the request.
    pub(super) fn admit(
        self: &Arc<Self>,
        request: Request<Incoming>,
        kind: RequestKind,
    ) -> (Request<Body>, Result<StreamPermit, RequestError>) {
        let headers = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
        let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
        let permit = self.take(STREAM_BYTES + target + headers.sum::<usize>());
        let announced =
            request.body().size_hint().exact().map(|bytes| bytes.try_into().unwrap_or(usize::MAX));
        let (is_grpc, is_empty) = (is_grpc(&request), request.body().is_end_stream());
        // The messages of a gRPC stream are read as they come.
        if is_empty || permit.is_err() || is_grpc && kind == RequestKind::Stream {
            return (request.map(Body::new), permit);
        }
        let uncharged = (is_grpc && announced.is_none()).then(|| Arc::clone(self));
        match if uncharged.is_some() { Ok(None) } else { self.take_for_body(announced) } {
            Ok(permits) => (request.map(|body| Body::new(ChargedBody { body, uncharged, permits })), permit),
            Err(error) => (request.map(Body::new), Err(error)),
        }
    }

    fn take(&self, bytes: usize) -> Result<StreamPermit, RequestError> {
        try_take(&self.own, bytes).or_else(|| try_take(&self.pool.0, bytes)).ok_or_else(|| {
            RequestError::new(ErrorCode::Overloaded, "stream memory (--stream-memory) is exhausted")
        })
    }

    fn take_for_body(&self, announced: Option<usize>) -> Result<Option<[StreamPermit; 2]>, RequestError> {
        let window_and_frame = STREAM_WINDOW_BYTES as usize + FRAME_BYTES;
        let bytes = match announced {
            // The stream's own charge covers it.
            Some(..=FREE_BYTES) => return Ok(None),
            Some(bytes) => bytes.min(window_and_frame),
            None => window_and_frame + UNANNOUNCED_BYTES,
        };
        let window = try_take(&self.window, bytes).ok_or_else(|| {
            RequestError::new(ErrorCode::Overloaded, "too many large requests are queued on this connection")
        })?;
        Ok(Some([window, self.take(bytes)?]))
    }
}

impl HttpBody for ChargedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx)).transpose()?;
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref)
            && let Some(memory) = self.uncharged.take()
        {
            self.permits = memory.take_for_body(Framing::Grpc.announced_bytes(data))?;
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
