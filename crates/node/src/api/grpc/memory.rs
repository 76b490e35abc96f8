//! A large answer that the gRPC library has encoded keeps its share of the memory for answers until the client has taken it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use hyper::body::Frame;

use super::late::PIECE_BYTES;
use crate::service::Share;

/// What a large answer holds, on its way from the handler to the answer's body.
#[derive(Clone)]
pub(super) struct HeldAnswer {
    _share: Arc<Share>,
}

impl HeldAnswer {
    pub(super) fn new(share: Share) -> Self {
        Self { _share: Arc::new(share) }
    }
}

/// Sends the body in pieces, and keeps the share until the last one is taken.
pub(super) fn hold(body: Body, held: HeldAnswer) -> Body {
    Body::new(PacedBody { body, left: Bytes::new(), _held: held })
}

struct PacedBody {
    body: Body,
    /// What is yet to be sent of the newest frame.
    left: Bytes,
    _held: HeldAnswer,
}

impl HttpBody for PacedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.left.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.left = data,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                end => return Poll::Ready(end),
            }
        }
        let length = self.left.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.left.split_to(length)))))
    }
}
