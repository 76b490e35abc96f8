//! `LeaseKeepAlive`: all requests that a stream has ready are renewed as one batch, with one timer, header and frame.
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
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt, stream};
use http_body_util::BodyExt;
use hyper::body::Frame;
use prost::Message;
use tonic::Status;

use super::unary::decode;
use super::{Call, GrpcResult, PREFIX_BYTES, STREAMED_BYTES_MAX, keys, sending};
use crate::etcd::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use crate::service::ErrorCode;
use crate::types::LeaseId;

/// Renewals of one stream in one batch.
const RENEWALS_MAX: usize = 256;
/// Enough for a usual response.
const RESPONSE_BYTES: usize = 64;

struct KeepAliveCall {
    api: Call,
    /// `None` once the client has sent all of its requests.
    body: Option<Body>,
    received: BytesMut,
    /// Ends the stream, after the responses to the requests before it.
    failure: Option<Status>,
}

impl Call {
    #[expect(clippy::unnecessary_wraps, reason = "the table of methods has one type for such handlers")]
    pub(super) fn keep_alive(&self, body: Body) -> GrpcResult {
        let call =
            KeepAliveCall { api: self.clone(), body: Some(body), received: BytesMut::new(), failure: None };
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
        let mut leases = Vec::new();
        while self.failure.is_none() && leases.len() < RENEWALS_MAX {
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
        let responses = if leases.is_empty() { Bytes::new() } else { self.renew(&leases).await? };
        if responses.is_empty() { self.failure.take().map_or(Ok(None), Err) } else { Ok(Some(responses)) }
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

    async fn renew(&mut self, leases: &[LeaseId]) -> Result<Bytes, Status> {
        // Made first: a lease may end right after its renewal, and then at a later revision than the client hears.
        let header = self.api.header_now()?;
        let renewed =
            self.api.service.leasing().renew_all(&self.api.permit, leases, self.api.deadline()).await;
        let mut responses = Vec::with_capacity(RESPONSE_BYTES * leases.len());
        for (lease, renewed) in leases.iter().zip(renewed) {
            let ttl = match renewed {
                Ok(seconds) => keys::signed(seconds),
                Err(error) if error.code() == ErrorCode::LeaseNotFound => 0,
                Err(error) => {
                    self.failure = Some(error.into());
                    break;
                }
            };
            let response = LeaseKeepAliveResponse { header, id: lease.0.cast_signed(), ttl };
            responses.put_uint(response.encoded_len() as u64, PREFIX_BYTES);
            response.encode(&mut responses).expect("a vector grows");
        }
        self.api.service.meters().count_messages(&self.api.permit, leases.len(), self.failure.is_some());
        Ok(responses.into())
    }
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
