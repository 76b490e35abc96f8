//! The gateway's streams over a WebSocket (RFC 6455). Unlike the body of a POST, it lets a client cancel watchers and ask for
//! progress. Each message in either direction is one JSON object.

use std::pin::pin;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use futures_util::{SinkExt, StreamExt, stream};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use prost_reflect::MethodDescriptor;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tonic::Status;

use super::super::{Authorized, SMALL_BYTES, STREAMED_BYTES_MAX};
use super::{Gateway, report, requests};
use crate::api::request::caller::ClientOrigin;
use crate::ledger::Share;

impl Gateway {
    /// Accepts the handshake, and serves the call once the connection is handed over.
    pub(super) async fn upgrade(
        &self,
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
        let authorized = self.authorize(method, &mut parts).await;
        // The connection leaves the port's count, so it counts as a stream of events. That also ends it when the node stops.
        let turn = self.service.limit_event_stream(&authorized.holder(), stream::pending::<()>())?;
        let origin = parts.extensions.get::<ClientOrigin>().cloned();
        let (gateway, method) = (self.clone(), method.clone());
        tokio::spawn(async move {
            let Ok(connection) = upgrade.await else { return };
            let mut turn = pin!(turn);
            let evicted = async { Some(origin.as_ref()?.account.must_close().await) };
            tokio::select! {
                () = gateway.relay(&method, (parts, authorized), connection) => {}
                Some(_) = evicted => {}
                _ = turn.next() => {}
            }
        });
        Ok(response)
    }

    async fn relay(&self, method: &MethodDescriptor, head: (Parts, Authorized), connection: Upgraded) {
        // Base64 takes a third more than bytes.
        let bytes_max = Some(2 * STREAMED_BYTES_MAX);
        let limits = WebSocketConfig::default()
            .read_buffer_size(4 << 10)
            .max_message_size(bytes_max)
            .max_frame_size(bytes_max);
        let (mut outgoing, mut incoming) =
            WebSocketStream::from_raw_socket(TokioIo::new(connection), Role::Server, Some(limits))
                .await
                .split();
        let (messages_in, messages) = mpsc::channel(1);
        let messages =
            ReceiverStream::new(messages).take(if method.is_client_streaming() { usize::MAX } else { 1 });
        let receiving = async {
            while let Some(Ok(message)) = incoming.next().await {
                if message.is_text() || message.is_binary() {
                    let sent =
                        messages_in.send(Ok::<_, Status>(requests(&message.into_data(), method)?)).await;
                    sent.map_err(|_| Status::invalid_argument("this call accepts no further messages"))?;
                }
            }
            Ok(())
        };
        let sending = async {
            let (holder, mut buffer) = (head.1.holder(), Share::default());
            let mut lines = pin!(self.begin(method, head, Body::from_stream(messages)).await?.lines());
            while let Some((line, _share)) = lines.next().await {
                // The library's write buffer keeps the size of the largest message.
                buffer.merge(
                    self.service.hold(&holder, line.len().saturating_sub(SMALL_BYTES + buffer.amount()))?,
                );
                if outgoing.send(Message::text(String::from_utf8_lossy(&line).trim_end())).await.is_err() {
                    break;
                }
            }
            Ok(())
        };
        let ended: Result<(), Status> = tokio::select! {
            biased;
            ended = sending => ended,
            ended = receiving => ended,
        };
        // The client may be gone.
        if let Err(status) = ended {
            let _ = outgoing.send(Message::text(json!({"error": report(&status)}).to_string())).await;
        }
        let _ = outgoing.close().await;
    }
}
