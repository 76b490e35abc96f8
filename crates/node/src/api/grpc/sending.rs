//! Sends a [`LateMessage`] as the client takes it, within the node's memory for answers.
//!
//! A large message takes a share for its references to rows and for the pieces on their way. The rows cost nothing while
//! the store has them, so many clients can read much at once. After a compaction, the message may be all that keeps them.
//! Then they are old state, and the message ends if that takes too much.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, header};
use bytes::{BufMut, Bytes};
use futures_util::future::Either;
use futures_util::{Stream, StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use kuberaft_core::kv::Row;
use kuberaft_runtime::time_slice::in_background;
use prost::Message;
use smallvec::SmallVec;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::Call;
use super::bulky::{Bulky, INLINE_ROWS_MAX};
use super::late::{KeptRows, LateMessage, PIECE_BYTES};
use crate::ledger::Resource;
use crate::service::{ErrorCode, Hold, Permit, RequestError, Service, Share};

/// How long a watcher may take nothing while others wait for its memory. It is less than the time that they wait.
const WATCH_PATIENCE: Duration = Duration::from_secs(2);

/// What a message is sent as.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    /// The response to a write cannot be had again, so it is given up only with its connection.
    Response,
    /// A watcher resumes where it was, and loses nothing.
    Changes,
}

impl Delivery {
    /// What a message may have without a share.
    fn free_bytes(self) -> usize {
        match self {
            Self::Response => super::SMALL_BYTES,
            Self::Changes => super::watch::FREE_BYTES,
        }
    }
}

/// An error resets the stream. That is the only way to end it within a message.
pub(super) type BodyFrame = Result<Frame<Bytes>, RequestError>;
pub(super) type Messages<M> = stream::BoxStream<'static, Result<M, Status>>;

impl Call {
    /// Runs `assemble`, which passes over the so many `rows` of a result.
    pub(super) async fn assemble(
        &self,
        rows: usize,
        deadline: Instant,
        assemble: impl FnOnce() -> Result<LateMessage, Status> + Send + 'static,
    ) -> Result<LateMessage, Status> {
        if rows <= INLINE_ROWS_MAX {
            return assemble();
        }
        // The box keeps the future of each small response small.
        Box::pin(self.assemble_apart(rows, deadline, Box::new(assemble))).await
    }

    async fn assemble_apart(
        &self,
        rows: usize,
        deadline: Instant,
        assemble: Box<dyn FnOnce() -> Result<LateMessage, Status> + Send>,
    ) -> Result<LateMessage, Status> {
        let assemble = Bulky::new(assemble, rows);
        let bytes = rows * size_of::<Row>();
        // The share also bounds how many threads do this.
        let share = self.service.charges.response_share(self.permit.holder(), bytes, bytes, deadline).await?;
        let payer = self.service.meters.payer(&self.permit);
        let assemble = assemble.into_inner();
        let assembled = spawn_blocking(move || (payer.measure(|| in_background(assemble)), share)).await;
        assembled.map_err(|error| Status::internal(error.to_string()))?.0
    }

    /// Ends a call with `message`, which is framed.
    pub(super) async fn reply(
        &self,
        message: LateMessage,
        deadline: Instant,
    ) -> Result<Response<Body>, RequestError> {
        Ok(response(self.frames(message, Delivery::Response, deadline).await?.chain(trailers(None))))
    }

    /// The frames of a message. A large one waits for memory, until `deadline` at most.
    pub(super) async fn frames(
        &self,
        mut message: LateMessage,
        delivery: Delivery,
        deadline: Instant,
    ) -> Result<impl Stream<Item = BodyFrame> + Send + use<>, RequestError> {
        let permit = &self.permit;
        if message.size_bytes() <= super::SMALL_BYTES && message.window_bytes() > 0 {
            self.service.keys.load_values(permit, message.window(), deadline).await?;
        }
        // Values from the disk share no memory with the store, so only a few are free.
        if message.size_bytes() <= delivery.free_bytes() && message.take_all_cached() {
            // Encoded at once, so that a client that does not read keeps no rows, and no list of them.
            let pieces: SmallVec<Bytes, 1> = message.collect();
            return Ok(Either::Left(stream::iter(pieces.into_iter().map(|piece| Ok(Frame::data(piece))))));
        }
        let rows = message.references();
        let mut message = Bulky::new(message, rows);
        let KeptRows { bytes, newest } = message.kept_rows();
        let hold = self.service.old_state.hold(newest, bytes);
        // The connection has one piece, and the next one waits for it.
        let bytes = message.window_bytes() + message.own_bytes() + message.size_bytes().min(2 * PIECE_BYTES);
        let share = self
            .service
            .charges
            .response_share(permit.holder(), bytes, message.own_bytes(), deadline)
            .await?;
        // Until the first frame, a failure can still have a status.
        self.service.keys.load_values(permit, message.window(), deadline).await?;
        let (frames_in, mut frames) = mpsc::channel(1);
        // A body is not polled while its client does not read, so only a task can release the rows then.
        let feeding =
            feed(Arc::clone(&self.service), permit.clone(), (message, hold, delivery), share, frames_in);
        tokio::spawn(self.service.meters.payer(permit).run(feeding));
        Ok(Either::Right(stream::poll_fn(move |cx| frames.poll_recv(cx))))
    }
}

async fn feed(
    service: Arc<Service>,
    permit: Permit,
    message: (Bulky<LateMessage>, Hold, Delivery),
    share: Share,
    frames: mpsc::Sender<BodyFrame>,
) {
    if let Err(error) = send_all(&service, &permit, message, &frames).await {
        drop(share);
        let _ = frames.send(Err(error)).await;
    }
}

async fn send_all(
    service: &Service,
    permit: &Permit,
    (mut message, mut hold, delivery): (Bulky<LateMessage>, Hold, Delivery),
    frames: &mpsc::Sender<BodyFrame>,
) -> Result<(), RequestError> {
    let mut piece = Bytes::new();
    let detail = loop {
        tokio::select! {
            biased;
            room = frames.reserve() => {
                while piece.is_empty() && room.is_ok() && let Some(next) = message.next() {
                    piece = next;
                    if piece.is_empty() {
                        let deadline = service.time(Instant::now(), None).deadline();
                        service.keys.load_values(permit, message.window(), deadline).await?;
                    }
                }
                // Otherwise the client has left, or the connection has all of it.
                let Some(room) = room.ok().filter(|_| !piece.is_empty()) else { return Ok(()) };
                room.send(Ok(Frame::data(piece.split_to(piece.len().min(2 * PIECE_BYTES)))));
            }
            () = hold.ended() => {
                break "the response is read too slowly, and keeps too much that was deleted or overwritten since";
            }
            () = others_wait(service), if delivery == Delivery::Changes => {
                break "the watch is not read, and others wait for its memory";
            }
        }
    };
    Err(RequestError::new(ErrorCode::Overloaded, detail))
}

async fn others_wait(service: &Service) {
    sleep(WATCH_PATIENCE).await;
    while !service.budget(Resource::Responses).has_waiters() {
        sleep(WATCH_PATIENCE / 2).await;
    }
}

/// The last frame of a call.
pub(super) fn trailers(error: Option<&Status>) -> impl Stream<Item = BodyFrame> + use<> {
    stream::iter([last_frame(error)]).map(Ok)
}

pub(super) fn last_frame(error: Option<&Status>) -> Frame<Bytes> {
    let mut trailers = HeaderMap::with_capacity(1);
    match error {
        // Fails only for a text that no header can hold. The code is set by then.
        Some(status) => drop(status.add_header(&mut trailers)),
        None => drop(trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"))),
    }
    Frame::trailers(trailers)
}

pub(super) fn response(frames: impl Stream<Item = BodyFrame> + Send + 'static) -> Response<Body> {
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// Sends each message in a frame of its own, until the stream ends or fails.
pub(super) fn streamed<M: Message + 'static>(messages: Messages<M>) -> Response<Body> {
    response(stream::unfold(Some(messages), |messages| async move {
        let mut messages = messages?;
        Some(match messages.next().await {
            Some(Ok(message)) => {
                let bytes = message.encoded_len();
                let mut framed = Vec::with_capacity(super::PREFIX_BYTES + bytes);
                // The first byte stays zero, which says that it is not compressed.
                framed.put_uint(bytes as u64, super::PREFIX_BYTES);
                message.encode_raw(&mut framed);
                (Ok(Frame::data(framed.into())), Some(messages))
            }
            end => (Ok(last_frame(end.and_then(Result::err).as_ref())), None),
        })
    }))
}
