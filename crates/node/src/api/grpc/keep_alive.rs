//! `LeaseKeepAlive`: all requests that a stream has ready are renewed as one batch, with one timer, header and frame.
//! Clients renew all their leases on one stream, so a batch does not wait for the commit of the one before. Responses keep their order.
//!
//! The gRPC library does not serve it. With thousands of streams, each renewal finds its stream's state out of the processor's
//! caches, so that state must be small.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use axum::body::Body;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt, StreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Frame;
use kuberaft_types::LeaseId;
use prost::Message;
use tonic::Status;

use super::unary::decode;
use super::{Call, GrpcResult, PREFIX_BYTES, STREAMED_BYTES_MAX, keys, sending};
use crate::etcd::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use crate::service::ErrorCode;

/// Renewals of one stream that are in flight.
const RENEWALS_MAX: usize = 256;
/// The batches that they may form. Each holds a few KiB.
const BATCHES_MAX: usize = 8;
/// Enough for a usual response.
const RESPONSE_BYTES: usize = 64;

struct KeepAliveCall {
    api: Call,
    requests: Requests,
    in_flight: FuturesOrdered<BoxFuture<'static, RenewedBatch>>,
    leases_in_flight: usize,
}

struct Requests {
    /// `None` once the client has sent all of its requests.
    body: Option<Body>,
    received: BytesMut,
    /// Ends the stream, after the responses to the requests before it.
    failure: Option<Status>,
    has_ended: bool,
}

struct RenewedBatch {
    leases: usize,
    responses: Bytes,
    /// Ends the stream after these responses.
    failure: Option<Status>,
}

impl Call {
    #[expect(clippy::unnecessary_wraps, reason = "the table of methods has one type for such handlers")]
    pub(super) fn keep_alive(&self, body: Body) -> GrpcResult {
        let requests =
            Requests { body: Some(body), received: BytesMut::new(), failure: None, has_ended: false };
        let call = KeepAliveCall {
            api: self.clone(),
            requests,
            in_flight: FuturesOrdered::new(),
            leases_in_flight: 0,
        };
        let interruption = Interruption::new(self.terms.interruption(Arc::clone(&self.service)));
        Ok(sending::response(stream::unfold(Some(Box::new((call, interruption))), |state| async move {
            let mut state = state?;
            let responses = tokio::select! {
                biased;
                status = &mut state.1 => Err(status),
                responses = state.0.next() => responses,
            };
            Some(match responses {
                Ok(Some(responses)) => (Ok(Frame::data(responses)), Some(state)),
                ended => (Ok(sending::last_frame(ended.err().as_ref())), None),
            })
        })))
    }
}

impl KeepAliveCall {
    /// Returns the responses to the next batch, or `None` at the end of the stream.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            let room = RENEWALS_MAX - self.leases_in_flight;
            let reads = !self.requests.has_ended && room > 0 && self.in_flight.len() < BATCHES_MAX;
            tokio::select! {
                biased;
                Some(batch) = self.in_flight.next() => {
                    self.leases_in_flight -= batch.leases;
                    if batch.failure.is_some() {
                        self.in_flight = FuturesOrdered::new();
                        self.requests.failure = batch.failure;
                        self.requests.has_ended = true;
                    }
                    if !batch.responses.is_empty() {
                        return Ok(Some(batch.responses));
                    }
                }
                leases = self.requests.next_batch(room), if reads => {
                    self.requests.has_ended = leases.is_empty();
                    if !leases.is_empty() {
                        self.leases_in_flight += leases.len();
                        self.in_flight.push_back(Box::pin(renew(self.api.clone(), leases)));
                    }
                }
                else => return self.requests.failure.take().map_or(Ok(None), Err),
            }
        }
    }
}

impl Requests {
    /// Waits for a request, and returns up to `leases_max` that are ready; none at the end. It waits only while it holds none,
    /// so it may be cancelled.
    async fn next_batch(&mut self, leases_max: usize) -> Vec<LeaseId> {
        let mut leases = Vec::new();
        while self.failure.is_none() && leases.len() < leases_max {
            match (self.take_request(), &mut self.body) {
                (Ok(Some(lease)), _) => leases.push(lease),
                (Err(status), _) => self.failure = Some(status),
                (Ok(None), None) => break,
                (Ok(None), Some(body)) => {
                    let frame = if leases.is_empty() {
                        Some(body.frame().await)
                    } else {
                        body.frame().now_or_never()
                    };
                    let Some(frame) = frame else { break };
                    self.receive(frame);
                }
            }
        }
        leases
    }

    fn receive(&mut self, frame: Option<Result<Frame<Bytes>, axum::Error>>) {
        match frame.map(|frame| frame.map(|frame| frame.into_data().unwrap_or_default())) {
            Some(Ok(data)) => self.received.extend_from_slice(&data),
            Some(Err(error)) => self.failure = Some(Status::from_error(error.into_inner())),
            None if self.received.is_empty() => self.body = None,
            None => self.failure = Some(Status::internal("the stream ended in the middle of a message")),
        }
    }

    fn take_request(&mut self) -> Result<Option<LeaseId>, Status> {
        let Some(bytes) = self.received.get(1..PREFIX_BYTES).map(|mut length| length.get_u32() as usize)
        else {
            return Ok(None);
        };
        if bytes > STREAMED_BYTES_MAX {
            return Err(Status::out_of_range(format!(
                "the request is {bytes} bytes; the limit is {STREAMED_BYTES_MAX}"
            )));
        }
        if self.received.len() < PREFIX_BYTES + bytes {
            return Ok(None);
        }
        let request: LeaseKeepAliveRequest = decode(self.received.split_to(PREFIX_BYTES + bytes).freeze())?;
        Ok(Some(keys::lease_id(request.id)))
    }
}

async fn renew(api: Call, leases: Vec<LeaseId>) -> RenewedBatch {
    let mut batch = RenewedBatch { leases: leases.len(), responses: Bytes::new(), failure: None };
    // Made first: a lease may end right after its renewal, and then at a later revision than the client hears.
    let header = match api.header_now() {
        Ok(header) => header,
        Err(status) => return RenewedBatch { failure: Some(status), ..batch },
    };
    let renewed = api.service.leasing.renew_all(&api.permit, &leases, api.deadline()).await;
    let mut responses = Vec::with_capacity(RESPONSE_BYTES * leases.len());
    for (lease, renewed) in leases.iter().zip(renewed) {
        let ttl = match renewed {
            Ok(seconds) => keys::signed(seconds),
            Err(error) if error.code == ErrorCode::LeaseNotFound => 0,
            Err(error) => {
                batch.failure = Some(error.into());
                break;
            }
        };
        let response = LeaseKeepAliveResponse { header, id: lease.0.cast_signed(), ttl };
        responses.put_uint(response.encoded_len() as u64, PREFIX_BYTES);
        response.encode(&mut responses).expect("a vector grows");
    }
    api.service.meters.count_messages(&api.permit, leases.len(), batch.failure.is_some());
    RenewedBatch { responses: responses.into(), ..batch }
}

/// A call's interruption, which is polled only after it was woken, and not with each renewal.
struct Interruption {
    future: BoxFuture<'static, Status>,
    signal: Arc<WakeSignal>,
}

struct WakeSignal {
    is_set: AtomicBool,
    task: AtomicWaker,
}

impl Wake for WakeSignal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl Interruption {
    fn new(future: BoxFuture<'static, Status>) -> Self {
        Self { future, signal: Arc::new(WakeSignal { is_set: true.into(), task: AtomicWaker::new() }) }
    }
}

impl Future for Interruption {
    type Output = Status;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Status> {
        self.signal.task.register(cx.waker());
        if !self.signal.is_set.swap(false, Ordering::Acquire) {
            return Poll::Pending;
        }
        let waker = Waker::from(Arc::clone(&self.signal));
        self.future.as_mut().poll(&mut Context::from_waker(&waker))
    }
}
