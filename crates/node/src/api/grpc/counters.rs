//! Counts gRPC calls and their bytes, as etcd's interceptors do.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::http::HeaderMap;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};
use kuberaft_platform::metrics::{Histogram, IntCounter, IntCounterVec, Metrics};
use prost_reflect::MethodDescriptor;
use tokio::time::Instant;
use tonic::Code;

use super::GrpcResult;

/// The codes that the dashboard and the alerts count as failures. A client that times out often cancels its call.
const FAILURE_CODES: [&str; 6] =
    ["Canceled", "DataLoss", "DeadlineExceeded", "Internal", "ResourceExhausted", "Unavailable"];

pub(super) struct MethodCounters {
    /// Type, service and method.
    labels: [String; 3],
    takes_stream: bool,
    started: IntCounter,
    succeeded: IntCounter,
    handled: IntCounterVec,
    sent_bytes: IntCounter,
    requests: IntCounter,
    received: IntCounter,
    sent: IntCounter,
    /// Of failures and of successes. Most methods are never called, so theirs appear with the first call.
    durations: [OnceLock<Vec<Histogram>>; 2],
    metrics: Arc<Metrics>,
}

/// A call in progress. It counts as cancelled unless its response ends with a status.
pub(super) struct CountedCall {
    method: Arc<MethodCounters>,
    code: Code,
    began: Instant,
}

impl MethodCounters {
    pub(super) fn begin(self: Arc<Self>, began: Instant) -> CountedCall {
        self.started.inc();
        self.requests.inc();
        if !self.takes_stream {
            self.received.inc();
        }
        CountedCall { method: self, code: Code::Cancelled, began }
    }

    fn histograms(&self, has_succeeded: bool) -> &[Histogram] {
        self.durations[usize::from(has_succeeded)].get_or_init(|| {
            let (metrics, [kind, _, name], success) =
                (&self.metrics, &self.labels, has_succeeded.to_string());
            let own = match name.as_str() {
                "Range" => Some(metrics.range_duration_seconds.with_label_values(&[&success])),
                "Hash" => Some(metrics.hash_duration_seconds.clone()),
                "HashKV" => Some(metrics.hash_rev_duration_seconds.clone()),
                "Snapshot" => Some(metrics.snapshot_duration_seconds.clone()),
                _ => None,
            };
            let unary = (kind == "unary")
                .then(|| metrics.request_duration_seconds.with_label_values(&[name, &success]));
            own.into_iter().chain(unary).collect()
        })
    }

    pub(super) fn new(method: &MethodDescriptor, metrics: &Arc<Metrics>) -> Self {
        let kind = match (method.is_client_streaming(), method.is_server_streaming()) {
            (false, false) => "unary",
            (false, true) => "server_stream",
            (true, false) => "client_stream",
            (true, true) => "bidi_stream",
        };
        let (service, name) = (method.parent_service().full_name(), method.name());
        let handled = metrics.grpc_server_handled_total.clone();
        // A rate of failures has data before the first failure.
        handled.with_label_values(&[kind, service, name, "Unavailable"]);
        let counters = Self {
            labels: [kind, service, name].map(str::to_owned),
            takes_stream: method.is_client_streaming(),
            started: metrics.grpc_server_started_total.with_label_values(&[kind, service, name]),
            succeeded: handled.with_label_values(&[kind, service, name, "OK"]),
            requests: metrics.client_requests_total.with_label_values(&[if kind == "unary" {
                kind
            } else {
                "stream"
            }]),
            durations: Default::default(),
            received: metrics.grpc_server_msg_received_total.with_label_values(&[kind, service, name]),
            sent: metrics.grpc_server_msg_sent_total.with_label_values(&[kind, service, name]),
            metrics: Arc::clone(metrics),
            handled,
            sent_bytes: metrics.etcd_network_client_grpc_sent_bytes_total.clone(),
        };
        // `rate()` misses whatever a series has counted before its first scrape, so these start at zero.
        if kind == "unary" && matches!(service, "etcdserverpb.KV" | "etcdserverpb.Lease") {
            for code in FAILURE_CODES {
                counters.handled.with_label_values(&[kind, service, name, code]);
            }
            counters.histograms(false);
            counters.histograms(true);
        }
        counters
    }
}

/// Counts a stream of requests as it is read.
pub(super) fn count_requests(metrics: &Metrics, call: Option<&CountedCall>, body: Body) -> Body {
    let received_bytes = metrics.etcd_network_client_grpc_received_bytes_total.clone();
    let received = call.map(|call| call.method.received.clone());
    let mut messages = MessageStarts::default();
    Body::new(body.map_frame(move |frame| {
        received_bytes.inc_by(frame.data_ref().map_or(0, Bytes::len) as u64);
        if let (Some(received), Some(data)) = (&received, frame.data_ref()) {
            received.inc_by(messages.count(data));
        }
        frame
    }))
}

impl CountedCall {
    /// The call lasts as long as the body of its response.
    pub(super) fn respond(mut self, result: GrpcResult) -> GrpcResult {
        let response = result.inspect_err(|status| self.code = status.code())?;
        Ok(response
            .map(|body| Body::new(CountedBody { body, call: self, messages: MessageStarts::default() })))
    }

    fn note(&mut self, trailers: &HeaderMap) {
        // There are one or two, so a search is faster than hashing the name.
        if let Some((_, status)) = trailers.iter().find(|(name, _)| name.as_str() == "grpc-status") {
            self.code = Code::from_bytes(status.as_bytes());
        }
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        let seconds = self.began.elapsed().as_secs_f64();
        for histogram in self.method.histograms(self.code == Code::Ok) {
            histogram.observe(seconds);
        }
        let code = match self.code {
            Code::Ok => return self.method.succeeded.inc(),
            Code::Cancelled => "Canceled".to_owned(),
            other => format!("{other:?}"),
        };
        let [kind, service, name] = &self.method.labels;
        self.method.handled.with_label_values(&[kind, service, name, &code]).inc();
    }
}

/// Follows the length prefixes of gRPC messages, wherever the frames are cut.
#[derive(Default)]
struct MessageStarts {
    prefix_bytes: usize,
    length: u32,
    left: usize,
}

impl MessageStarts {
    fn count(&mut self, mut data: &[u8]) -> u64 {
        let mut count = 0;
        loop {
            let skipped = self.left.min(data.len());
            self.left -= skipped;
            let Some((byte, rest)) = data[skipped..].split_first() else { return count };
            // The first of the five bytes is a flag, which the length shifts out.
            (data, self.length) = (rest, self.length << 8 | u32::from(*byte));
            self.prefix_bytes = (self.prefix_bytes + 1) % 5;
            if self.prefix_bytes == 0 {
                self.left = self.length as usize;
                count += 1;
            }
        }
    }
}

struct CountedBody {
    body: Body,
    messages: MessageStarts,
    call: CountedCall,
}

impl HttpBody for CountedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let polled = ready!(Pin::new(&mut self.body).poll_frame(cx));
        match &polled {
            Some(Ok(frame)) => {
                if let Some(data) = frame.data_ref() {
                    let count = self.messages.count(data);
                    self.call.method.sent.inc_by(count);
                    self.call.method.sent_bytes.inc_by(data.len() as u64);
                } else if let Some(trailers) = frame.trailers_ref() {
                    self.call.note(trailers);
                }
            }
            Some(Err(_)) => self.call.code = Code::Internal,
            None => {}
        }
        Poll::Ready(polled)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_wherever_frames_are_cut() {
        let stream = b"\0\0\0\0\x02ab\0\0\0\0\0\x01\0\0\0\x06abcdef";
        for size in 1..=stream.len() {
            let mut starts = MessageStarts::default();
            assert_eq!(stream.chunks(size).map(|frame| starts.count(frame)).sum::<u64>(), 3);
        }
    }
}
