//! The etcd v3 API as JSON, for clients without gRPC: `POST /v3/kv/range` and others.
//!
//! A request becomes the gRPC call of its path, and the answer of that becomes JSON. The translation is that of Protocol
//! Buffers ("`ProtoJSON` Format"), with fields named as in `proto/etcd`: numbers of 64 bits are strings, bytes are base64.

mod large_list;
mod lenient;
mod translation;
mod websocket;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::uri::{Authority, Scheme};
use axum::http::{Method, Request, Response, StatusCode, Uri, header};
use axum::response::IntoResponse;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use kuberaft_platform::input;
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor};
use serde_json::{Value, json};
use tokio::time::Instant;
use tonic::{Code, Status};

use self::translation::{MESSAGE_BYTES_MAX, to_json, too_large};
use super::methods::METHODS;
use super::status::{DETAIL, after_write};
use super::unary::decode;
use super::{Call, GrpcRoutes, MethodRoute, PREFIX_BYTES, SMALL_BYTES, STREAMED_BYTES_MAX, keys};
use crate::api::request::body::{FREE_BYTES, Framing, held, receive};
use crate::api::request::caller::ClientOrigin;
use crate::api::request::operation::{Operation, RequestKind};
use crate::api::request::record::trace_of;
use crate::ledger::{Holder, Resource, Share};
use crate::service::{Permit, RequestClass, RouteNeed, Service};
use crate::traffic::RequestTrace;

/// The message and its JSON, which the names of the fields make up to seven times as long.
const TRANSLATION_COPIES: usize = 8;
/// A larger message becomes JSON off the I/O threads.
const INLINE_BYTES_MAX: usize = 256 << 10;
const LINES_PER_TURN: u64 = 8;
const TRANSLATION_TIMEOUT: Duration = Duration::from_mins(1);
/// What gRPC's gateways answer where the client went away.
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// Translates between JSON and gRPC.
#[derive(Clone)]
pub(in crate::api) struct Gateway {
    service: Arc<Service>,
    grpc: Arc<GrpcRoutes>,
    /// By their paths below `/v3/`.
    calls: Arc<BTreeMap<&'static str, (MethodRoute, MethodDescriptor)>>,
}

/// The result of the check that comes before the body is read.
struct Authorized {
    admitted: Result<Call, Status>,
    route: MethodRoute,
    trace: RequestTrace,
    arrived: Instant,
}

impl Gateway {
    pub(in crate::api) fn new(grpc: Arc<GrpcRoutes>) -> Self {
        let described = super::descriptors();
        let paths =
            METHODS.iter().flat_map(|row| row.json_paths.iter().map(|path| (*path, row.operation.name)));
        let calls = paths.map(|(path, name)| (path, (grpc.find(name), described[name].clone()))).collect();
        Self { service: Arc::clone(&grpc.service), grpc, calls: Arc::new(calls) }
    }

    fn find(&self, path: &str) -> Option<&(MethodRoute, MethodDescriptor)> {
        self.calls.get(path.splitn(3, '/').nth(2)?)
    }

    /// Returns how long a request for this path can last.
    pub(in crate::api) fn kind_of(&self, path: &str) -> RequestKind {
        let operation = self.find(path).map(|(route, _)| route.operation());
        // A body holds all requests, so a stream that only replies ends with it.
        operation
            .filter(|found| found.sends_events || !found.takes_stream)
            .map_or(RequestKind::Bounded, |found| found.kind)
    }

    /// Answers a request for a path below `/v3/`.
    pub(in crate::api) async fn answer(&self, request: Request<Body>) -> Response<Body> {
        self.call(request).await.unwrap_or_else(|status| failure(&status, report(&status).to_string()))
    }

    async fn call(&self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (route, method) =
            self.find(request.uri().path()).ok_or_else(|| Status::not_found("Not Found"))?;
        let (mut parts, body) = request.into_parts();
        if parts.method != Method::POST {
            return self.upgrade(route, method, parts).await;
        }
        let mut authorized = self.authorize(route, &mut parts).await;
        let received = match &mut authorized.admitted {
            Ok(call) => self.receive_requests(route, method, call, body).await,
            Err(status) => Err(GrpcRoutes::refuse(body, status.clone())),
        };
        let is_unreadable = authorized.admitted.is_ok() && received.is_err();
        // A call that has failed is still made, so that it is counted and recorded like any other.
        let (messages, waiting) = received.unwrap_or_else(|status| {
            authorized.admitted = Err(status);
            Default::default()
        });
        let begun = self.begin(method, authorized, Body::from(messages.clone())).await;
        // In etcd, a body that cannot be read is refused before there is a stream, so its error is that of a unary call.
        if method.is_server_streaming() && !is_unreadable {
            return Ok(stream_lines(begun, waiting).await.unwrap_or_else(|status| {
                // etcd nests the error of a stream. The outer fields are for clients that read all errors alike.
                let mut line = report(&status);
                line["error"] = report(&status);
                failure(&status, format!("{line}\n"))
            }));
        }
        // The call has succeeded. If its translation fails, a client must not take that for a refusal, and repeat a write.
        let translated = translate_unary(begun?).await;
        translated
            .map_err(|failure| if has_written(route, messages) { after_write(failure) } else { failure })
    }

    /// Returns the requests in `body` as gRPC sends them, and the share of memory that they hold until their call begins.
    async fn receive_requests(
        &self,
        route: &MethodRoute,
        method: &MethodDescriptor,
        call: &mut Call,
        body: Body,
    ) -> Result<(Bytes, Share), Status> {
        let Call { terms, permit, .. } = call;
        let is_open = matches!(route.operation().need, RouteNeed::Nothing | RouteNeed::Optional)
            || *permit.holder() == Holder::Strangers;
        let bytes_max = if is_open { STREAMED_BYTES_MAX } else { self.service.settings.request_bytes_max };
        let time = self.service.time(Instant::now(), None);
        // Base64 takes a third more than bytes.
        let received = receive(body, Framing::Plain, 2 * bytes_max, time, (&self.service, &*permit)).await?;
        // A slow upload does not count against the call's time.
        terms.started = Instant::now();
        let messages = if method.is_client_streaming() && received.bytes.len() > SMALL_BYTES {
            // It can hold a message in every two bytes.
            let (method, deadline) = (method.clone(), received.deadline);
            let json = received.bytes.clone();
            self.service
                .keys
                .run_long_read(permit, deadline, move |_| Some(requests(&json, &method)))
                .await??
        } else {
            requests(&received.bytes, method)?
        };
        drop(received);
        if route.operation().kind == RequestKind::Queued {
            return call.charge_wait(messages.len()).map(|waiting| (messages, waiting));
        }
        // A call with one request takes its own share of the memory for requests, but may have to wait for it.
        let waiting =
            self.service.charges.hold(permit.holder(), messages.len().saturating_sub(FREE_BYTES))?;
        Ok((messages, waiting))
    }

    /// Turns the head of a request into that of its gRPC call, and checks it.
    async fn authorize(&self, route: &MethodRoute, parts: &mut Parts) -> Authorized {
        let operation = route.operation();
        let authority = parts.uri.authority().cloned().unwrap_or_else(|| Authority::from_static("localhost"));
        // A port may serve both, and `MemberList` gives each client URLs of its own kind.
        let is_encrypted = parts.extensions.get::<ClientOrigin>().is_some_and(|origin| origin.is_encrypted);
        let scheme = if is_encrypted { Scheme::HTTPS } else { Scheme::HTTP };
        let target = Uri::builder().scheme(scheme).authority(authority).path_and_query(operation.name);
        parts.uri = target.build().expect("the names of methods are ASCII");
        let trace = trace_of(parts, operation, None);
        let arrived = Instant::now();
        let admitted = self.grpc.check_head(operation, parts, &trace, arrived).await;
        Authorized { admitted, route: route.clone(), trace, arrived }
    }

    /// Makes the gRPC call, with these messages as gRPC sends them.
    async fn begin(
        &self,
        method: &MethodDescriptor,
        authorized: Authorized,
        messages: Body,
    ) -> Result<Answers, Status> {
        let service = Arc::clone(&self.service);
        let permit = authorized.admitted.as_ref().map_or_default(|call| call.permit.clone());
        let Authorized { admitted, route, trace, arrived } = authorized;
        let body =
            self.grpc.run(route.begin(&self.service, trace, arrived), admitted, messages).await?.into_body();
        Ok(Answers {
            service,
            permit,
            share: None,
            body,
            buffer: BytesMut::new(),
            kind: method.output(),
            lines: 0,
        })
    }
}

impl Authorized {
    fn holder(&self) -> Holder {
        self.admitted.as_ref().map_or(Holder::Strangers, |call| call.permit.holder().clone())
    }
}

async fn translate_unary(mut answers: Answers) -> Result<Response<Body>, Status> {
    if let Some(list) = large_list::list_of(&mut answers).await? {
        return Ok(as_json(large_list::translate(answers, list)));
    }
    let (answer, share) =
        answers.next().await?.ok_or_else(|| Status::internal("the call returned no response"))?;
    // The status follows. Without it, the call would count as cancelled.
    answers.next().await?;
    Ok(as_json(held(answer.into(), share)))
}

/// Whether a call with this request changes keys. No other change has a response that is large enough to fail.
fn has_written(route: &MethodRoute, request: Bytes) -> bool {
    match route.operation() {
        Operation { class: Some(RequestClass::Txn), .. } => {
            !decode(request).and_then(|request| keys::txn(&request)).is_ok_and(|txn| txn.is_read_only())
        }
        Operation { class, kind, .. } => *class == Some(RequestClass::Write) || *kind == RequestKind::Queued,
    }
}

/// Responds with a line for each message. `waiting` is kept until the end.
///
/// As in etcd, the head waits for the first message, so that an error before it has its status. Clients take a renewal with
/// status 200 and without a TTL for the end of their lease.
async fn stream_lines(begun: Result<Answers, Status>, waiting: Share) -> Result<Response<Body>, Status> {
    let mut answers = begun?;
    let Some((json, share)) = answers.next().await? else { return Ok(as_json(Body::empty())) };
    let lines = stream::iter([(result_line(&json), share)]).chain(answers.lines());
    Ok(as_json(Body::from_stream(lines.flat_map(move |(line, share)| {
        let _kept = &waiting;
        held(line, share).into_data_stream()
    }))))
}

fn result_line(json: &[u8]) -> Bytes {
    [b"{\"result\":", json, b"}\n"].concat().into()
}

/// The response to a call that has ended with `status` before its first message.
fn failure(status: &Status, body: String) -> Response<Body> {
    let code = StatusCode::from_u16(http_status(status.code())).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let detail = status.metadata().get(DETAIL).and_then(|detail| Some([(DETAIL, detail.to_str().ok()?)]));
    (code, detail, as_json(body)).into_response()
}

fn as_json(body: impl Into<Body>) -> Response<Body> {
    ([(header::CONTENT_TYPE, "application/json")], body.into()).into_response()
}

/// The messages of a request, as gRPC sends them. No JSON at all is a message without fields.
fn requests(json: &[u8], method: &MethodDescriptor) -> Result<Bytes, Status> {
    let text = input::text(json).map_err(|error| Status::invalid_argument(format!("the body {error}")))?;
    let json = text.as_bytes();
    parse_requests(json, method, &DeserializeOptions::new()).or_else(|_| {
        // As in etcd, unknown fields are ignored.
        let corrected = lenient::corrected(json, &method.input())?;
        let options = DeserializeOptions::new().deny_unknown_fields(false);
        parse_requests(corrected.as_deref().unwrap_or(json), method, &options)
    })
}

fn parse_requests(
    json: &[u8],
    method: &MethodDescriptor,
    options: &DeserializeOptions,
) -> Result<Bytes, Status> {
    let mut reader = serde_json::Deserializer::from_slice(json);
    let mut messages = BytesMut::new();
    if reader.end().is_ok() {
        put(&DynamicMessage::new(method.input()), &mut messages)?;
    }
    while reader.end().is_err() {
        if !messages.is_empty() && !method.is_client_streaming() {
            return Err(Status::invalid_argument(
                "the body has trailing data: this call takes only one message",
            ));
        }
        let message = DynamicMessage::deserialize_with_options(method.input(), &mut reader, options);
        put(&message.map_err(|error| Status::invalid_argument(input::explain_json(&error)))?, &mut messages)?;
    }
    Ok(messages.freeze())
}

fn put(message: &DynamicMessage, messages: &mut BytesMut) -> Result<(), Status> {
    let length = u32::try_from(message.encoded_len()).map_err(|_| Status::invalid_argument("too large"))?;
    messages.put_u8(0);
    messages.put_u32(length);
    message.encode(messages).map_err(|error| Status::internal(error.to_string()))
}

/// The messages that a call answers with.
struct Answers {
    service: Arc<Service>,
    permit: Permit,
    /// For the message that is arriving.
    share: Option<Share>,
    body: Body,
    /// What has come of the next ones.
    buffer: BytesMut,
    kind: MessageDescriptor,
    lines: u64,
}

impl Answers {
    /// The next message, as JSON with its share of memory; `None` at the end.
    async fn next(&mut self) -> Result<Option<(Vec<u8>, Share)>, Status> {
        loop {
            if let Some(message) = self.whole().await? {
                let mut json = self.translate(message).await?;
                json.shrink_to_fit();
                let share = self.share.take().unwrap_or_default();
                let share = self.settle(share, json.len());
                return Ok(Some((json, share)));
            }
            if !self.receive().await? {
                return Ok(None);
            }
        }
    }

    /// Adds the next frame to the buffer. Returns false at the end.
    async fn receive(&mut self) -> Result<bool, Status> {
        let Some(frame) = self.body.frame().await else { return Ok(false) };
        match frame.map_err(|error| Status::unavailable(error.to_string()))?.into_data() {
            Ok(data) => self.buffer.extend_from_slice(&data),
            Err(frame) => check(frame.trailers_ref().and_then(Status::from_header_map))?,
        }
        Ok(true)
    }

    /// Waits for the memory that so many bytes take while they become JSON.
    async fn share_for(&mut self, length: usize) -> Result<Share, Status> {
        let (budget, deadline) =
            (self.service.budget(Resource::Translations), Instant::now() + TRANSLATION_TIMEOUT);
        // Even the largest response must fit the reserve, or a single slow reader could hold it up.
        let bytes = (TRANSLATION_COPIES * length).min(budget.bound() / 2);
        let share = budget.acquire(self.permit.holder(), bytes, deadline).await;
        // Not "too many requests", after which a client would repeat a write that has happened.
        share.map_err(|error| Status::unavailable(error.detail))
    }

    /// Makes `share` that of the finished JSON. What that has beyond it keeps the next translation from beginning.
    fn settle(&self, mut share: Share, json_bytes: usize) -> Share {
        share.shrink_to(json_bytes);
        // A small message has not waited for a share, so nothing would bound its overdraft.
        // Its connection is charged for the piece that it has taken.
        if share.amount() > 0 && json_bytes > share.amount() {
            let budget = self.service.budget(Resource::Translations);
            share.merge(budget.overdraw(self.permit.holder(), json_bytes - share.amount()));
        }
        share
    }

    /// The next message, once all of it has come.
    async fn whole(&mut self) -> Result<Option<Bytes>, Status> {
        let Some([_, length @ ..]) = self.buffer.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
        let length = u32::from_be_bytes(*length) as usize;
        if length > MESSAGE_BYTES_MAX {
            return Err(too_large());
        }
        if length > SMALL_BYTES && self.share.is_none() {
            self.share = Some(self.share_for(length).await?);
            // Growing by doubling would take up to three times as much.
            self.buffer.reserve(
                (PREFIX_BYTES + length + INLINE_BYTES_MAX).saturating_sub(self.buffer.len()).min(2 * length),
            );
        }
        if self.buffer.len() < PREFIX_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(PREFIX_BYTES);
        let message = self.buffer.split_to(length).freeze();
        if self.share.is_some() {
            // A quiet watch would keep the whole allocation.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(Some(message))
    }

    async fn translate(&mut self, message: Bytes) -> Result<Vec<u8>, Status> {
        let kind = self.kind.clone();
        if message.len() <= INLINE_BYTES_MAX {
            return to_json(&kind, &message);
        }
        // It may be the result of a write or the changes of a watch, so it is not given up easily.
        let deadline = Instant::now() + TRANSLATION_TIMEOUT;
        let bytes = 2 * message.len();
        self.service
            .keys
            .run_large_read(&self.permit, bytes, deadline, move |_| Some(to_json(&kind, &message)))
            .await?
    }

    /// The messages, a line for each; the last line may be an error.
    fn lines(self) -> impl futures_util::Stream<Item = (Bytes, Share)> {
        stream::unfold(Some(self), |answers| async move {
            let mut answers = answers?;
            // A batch of requests has its responses ready at once, and only a full socket would end the connection's turn.
            answers.lines += 1;
            if answers.lines.is_multiple_of(LINES_PER_TURN) {
                tokio::task::yield_now().await;
            }
            match answers.next().await {
                Ok(None) => None,
                Ok(Some((json, share))) => Some(((result_line(&json), share), Some(answers))),
                Err(status) => Some((
                    (format!("{}\n", json!({"error": report(&status)})).into(), Share::default()),
                    None,
                )),
            }
        })
    }
}

fn check(status: Option<Status>) -> Result<(), Status> {
    status.filter(|status| status.code() != Code::Ok).map_or(Ok(()), Err)
}

/// An error as JSON. Clients of earlier versions read `error`, and later ones `message`.
fn report(status: &Status) -> Value {
    let message = status.message();
    json!({"error": message, "code": i32::from(status.code()), "message": message})
}

/// As gRPC's gateways translate codes.
fn http_status(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::Cancelled => CLIENT_CLOSED_REQUEST,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::AlreadyExists | Code::Aborted => 409,
        Code::ResourceExhausted => 429,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
    }
}

#[cfg(test)]
mod tests;
