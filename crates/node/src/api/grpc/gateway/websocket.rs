//! The gateway's streams over a WebSocket (RFC 6455). Unlike the body of a POST, it lets a client cancel watchers and ask for
//! progress. Each message in either direction is one JSON object.

use std::io;
use std::pin::pin;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use futures_util::{SinkExt, StreamExt, TryStreamExt, stream};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use prost_reflect::MethodDescriptor;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tonic::Status;

use super::super::{MethodRoute, SMALL_BYTES, STREAMED_BYTES_MAX};
use super::{Authorized, Gateway, TRANSLATION_TIMEOUT, report, requests};
use crate::api::request::caller::ClientOrigin;
use crate::ledger::Resource;

/// When the node stops, a call has this long to send its last messages.
const FAREWELL_TIME: Duration = Duration::from_secs(1);

type Socket = WebSocketStream<TokioIo<Upgraded>>;

impl Gateway {
    /// Accepts the handshake, and serves the call once the connection is handed over.
    pub(super) async fn upgrade(
        &self,
        route: &MethodRoute,
        method: &MethodDescriptor,
        mut parts: Parts,
    ) -> Result<Response<Body>, Status> {
        let is_known =
            parts.headers.get(header::SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13");
        let (Some(key), Some(upgrade), true) = (
            parts.headers.remove(header::SEC_WEBSOCKET_KEY),
            parts.extensions.remove::<OnUpgrade>(),
            is_known,
        ) else {
            return Err(Status::invalid_argument("not a WebSocket version 13 handshake"));
        };
        if !method.is_server_streaming() {
            return Err(Status::invalid_argument(
                "only streaming calls are served over a WebSocket; use POST for this call",
            ));
        }
        let accept = derive_accept_key(key.as_bytes());
        let headers = [
            (header::CONNECTION, "Upgrade"),
            (header::UPGRADE, "websocket"),
            (header::SEC_WEBSOCKET_ACCEPT, &accept),
        ];
        let mut response = (StatusCode::SWITCHING_PROTOCOLS, headers).into_response();
        // A browser cannot set `Authorization`. As with etcd, it offers the protocols `Bearer` and its token.
        let offered =
            parts.headers.get(header::SEC_WEBSOCKET_PROTOCOL).and_then(|offered| offered.to_str().ok());
        if let Some(Ok(token)) =
            offered.and_then(|offered| offered.strip_prefix("Bearer,")).map(|token| token.trim().parse())
        {
            parts.headers.insert(header::AUTHORIZATION, token);
            response.headers_mut().insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
        }
        let authorized = self.authorize(route, &mut parts).await;
        // As a stream of events, it ends when the node stops.
        let turn = self.service.local.limit_event_stream(&authorized.holder(), stream::pending::<()>())?;
        let origin = parts.extensions.get::<ClientOrigin>().cloned();
        let (gateway, method) = (self.clone(), method.clone());
        let payer = authorized.admitted.as_ref().map(|call| self.service.meters.payer(&call.permit));
        tokio::spawn(payer.unwrap_or_default().run(async move {
            let Ok(connection) = upgrade.await else { return };
            let mut turn = pin!(turn);
            let evicted = async { Some(origin.as_ref()?.account.must_close().await) };
            let stopped = async {
                turn.next().await;
                sleep(FAREWELL_TIME).await;
            };
            tokio::select! {
                () = gateway.relay(&method, authorized, connection) => {}
                Some(_) = evicted => {}
                () = stopped => {}
            }
        }));
        Ok(response)
    }

    async fn relay(&self, method: &MethodDescriptor, head: Authorized, connection: Upgraded) {
        // Base64 takes a third more than bytes.
        let bytes_max = Some(2 * STREAMED_BYTES_MAX);
        let limits = WebSocketConfig::default()
            .read_buffer_size(4 << 10)
            .max_message_size(bytes_max)
            .max_frame_size(bytes_max);
        let mut socket =
            WebSocketStream::from_raw_socket(TokioIo::new(connection), Role::Server, Some(limits)).await;
        let (messages_in, messages) = mpsc::channel(1);
        let messages =
            ReceiverStream::new(messages).take(if method.is_client_streaming() { usize::MAX } else { 1 });
        let begun = stream::once(self.begin(method, head, Body::from_stream(messages)));
        let (mut lines, mut received) =
            (pin!(begun.map_ok(|answers| answers.lines().map(Ok::<_, Status>)).try_flatten()), None);
        let relaying = async {
            loop {
                tokio::select! {
                    line = lines.try_next() => match line? {
                        Some((line, _share)) if self.send(&mut socket, line.trim_ascii_end()).await.is_ok() => {}
                        _ => return Ok(()),
                    },
                    room = messages_in.reserve(), if received.is_some() => match room.ok().zip(received.take()) {
                        Some((room, message)) => room.send(Ok::<_, Status>(message)),
                        None => return Err(Status::invalid_argument("this call accepts no further messages")),
                    },
                    message = socket.next(), if received.is_none() => match message {
                        Some(Ok(message)) if message.is_text() || message.is_binary() => {
                            received = Some(requests(&message.into_data(), method)?);
                        }
                        Some(Ok(_)) => {}
                        _ => return Ok(()),
                    },
                }
            }
        };
        let ended = relaying.await;
        // The client may be gone, or not read.
        let closing = async {
            if let Err(status) = ended {
                socket.send(Message::text(json!({"error": report(&status)}).to_string())).await?;
            }
            SinkExt::close(&mut socket).await
        };
        let _ = timeout(TRANSLATION_TIMEOUT, closing).await;
    }

    /// Sends one message. A large one bypasses the library, whose buffer would keep its size for good.
    async fn send(&self, socket: &mut Socket, mut text: &[u8]) -> io::Result<()> {
        if text.len() <= SMALL_BYTES {
            return socket
                .send(Message::text(&*String::from_utf8_lossy(text)))
                .await
                .map_err(io::Error::other);
        }
        socket.flush().await.map_err(io::Error::other)?;
        let (mut head, header) =
            (Vec::new(), FrameHeader { opcode: OpCode::Data(Data::Text), ..FrameHeader::default() });
        header.format(text.len() as u64, &mut head).map_err(io::Error::other)?;
        let (wire, budget) = (socket.get_mut(), self.service.budget(Resource::Translations));
        let mut frame = bytes::Buf::chain(&head[..], &mut text);
        while bytes::Buf::has_remaining(&frame) {
            // As on other connections, a client may pause for as long as nobody waits for the memory.
            let waits = budget.waits();
            match timeout(TRANSLATION_TIMEOUT, wire.write_buf(&mut frame)).await {
                Ok(Ok(1..)) => {}
                Err(_) if budget.waits() == waits => {}
                _ => {
                    // A closing frame must not pass for the rest of the message.
                    let _ = timeout(Duration::ZERO, wire.shutdown()).await;
                    return Err(io::ErrorKind::BrokenPipe.into());
                }
            }
        }
        wire.flush().await
    }
}
