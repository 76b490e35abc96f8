//! A stay at one endpoint, with the connections to it. A later stay there begins with none, because a new connection may
//! lead to another member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::http::uri::{Authority, Scheme};
use hyper::{Method, Response, StatusCode, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use super::dial::Target;
use super::doubts::Doubts;
use super::policy::{HTTP1_FALLBACK_TIME, HTTP2_ATTEMPTS, PROOF_LIFETIME};
use super::rules::PROGRESS_INTERVAL;
use super::{LinkSettings, locked};
use crate::client::connection::{identify, request};
use crate::client::wire::IDEMPOTENCY_KEY;
use crate::client::{Client, ClientError, ClientRequest};

/// What one response may have under way. The connection has no limit of its own, so that no unread response holds up another.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;

#[derive(Debug, Default)]
pub(super) struct Visit {
    pub(super) target: Target,
    /// The HTTP/2 connection, or when the path turned out not to allow one.
    shared: OnceCell<Result<SharedConnection, Instant>>,
    /// HTTP/1.1 connections, each with the time of its last response.
    idle: Mutex<Vec<(Client, Instant)>>,
    /// When the first request since the last response was made.
    silent_since: Mutex<Option<Instant>>,
}

#[derive(Clone, Debug)]
pub(super) struct SharedConnection {
    sender: http2::SendRequest<Full<Bytes>>,
    scheme: Scheme,
    authority: Authority,
}

/// A connection that can take one request.
#[derive(Debug)]
pub(super) enum Channel {
    Shared(SharedConnection),
    Own { client: Client, has_just_responded: bool },
}

impl Visit {
    pub(super) fn at(target: Target) -> Arc<Self> {
        Arc::new(Self { target, ..Self::default() })
    }

    /// Whether it is time for a new HTTP/2 connection.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        match self.shared.get() {
            Some(Ok(shared)) => shared.sender.is_closed(),
            Some(Err(declined_at)) => now >= *declined_at + HTTP1_FALLBACK_TIME,
            None => false,
        }
    }

    pub(super) fn is_shared(&self) -> bool {
        matches!(self.shared.get(), Some(Ok(_)))
    }

    pub(super) fn has_idle_connection(&self) -> bool {
        !locked(&self.idle).is_empty()
    }

    /// Returns for how long the member has owed a response.
    pub(super) fn note_asked(&self, now: Instant) -> Duration {
        now - *locked(&self.silent_since).get_or_insert(now)
    }

    pub(super) fn silent_since(&self) -> Option<Instant> {
        *locked(&self.silent_since)
    }

    pub(super) fn end_silence(&self) {
        *locked(&self.silent_since) = None;
    }

    pub(super) async fn channel(
        &self,
        settings: &LinkSettings,
        doubts: &Doubts,
    ) -> Result<Channel, ClientError> {
        // The boxes keep the handshakes out of the future of each call.
        let negotiate = || async {
            let negotiated = Box::pin(SharedConnection::negotiate(settings, self.target, doubts)).await;
            negotiated.map(|shared| shared.ok_or_else(Instant::now))
        };
        if settings.policy.multiplexes
            && let Ok(shared) = self.shared.get_or_try_init(negotiate).await?
        {
            return Ok(Channel::Shared(shared.clone()));
        }
        // A connection that was left open may have been closed by the server meanwhile.
        let open = std::iter::from_fn(|| locked(&self.idle).pop()).find(|(client, _)| !client.is_closed());
        let (client, has_just_responded) = match open {
            Some((client, responded_at)) => (client, responded_at.elapsed() < PROOF_LIFETIME),
            None => (Box::pin(settings.open_http1(self.target)).await?, false),
        };
        Ok(Channel::Own { client, has_just_responded })
    }

    /// Takes back a channel whose response was read to its end.
    pub(super) fn keep(&self, channel: Channel) {
        if let Channel::Own { client, .. } = channel {
            locked(&self.idle).push((client, Instant::now()));
        }
    }
}

pub(super) fn readiness_request() -> Result<ClientRequest, ClientError> {
    request(Method::GET, "/readyz".into(), Bytes::new())
}

/// What has become of a new connection for HTTP/2.
enum Offer {
    Accepted(SharedConnection),
    Declined,
    /// A proxy without HTTP/2 ends it, but so does a load balancer that has chosen a member which is gone.
    Closed,
}

impl SharedConnection {
    /// Returns `None` if no member responds in HTTP/2. Only a request shows that, because a proxy may know nothing but
    /// HTTP/1.1, or take all HTTP/2 for gRPC.
    async fn negotiate(
        settings: &LinkSettings,
        target: Target,
        doubts: &Doubts,
    ) -> Result<Option<Self>, ClientError> {
        for _ in 0..HTTP2_ATTEMPTS {
            match Self::offer(settings, target, doubts).await? {
                Offer::Accepted(shared) => return Ok(Some(shared)),
                Offer::Declined => break,
                Offer::Closed => {}
            }
        }
        Ok(None)
    }

    async fn offer(settings: &LinkSettings, target: Target, doubts: &Doubts) -> Result<Offer, ClientError> {
        let known = &settings.endpoints[target.endpoint];
        let Ok(authority) = known.address.parse() else { return Ok(Offer::Declined) };
        let Some(stream) = settings.open(target, true).await? else { return Ok(Offer::Closed) };
        let handshake = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .timer(TokioTimer::new())
            // A watch whose member sends progress events needs no pings.
            .keep_alive_interval(PROGRESS_INTERVAL * 3 / 2)
            // A ping may wait behind an upload, which may take as long as its call.
            .keep_alive_timeout(settings.policy.timeout.max(PROGRESS_INTERVAL))
            .handshake(TokioIo::new(stream));
        let Ok((sender, connection)) = handshake.await else { return Ok(Offer::Closed) };
        // Its error reaches the calls that wait.
        tokio::spawn(connection);
        let scheme = if known.is_tls { Scheme::HTTPS } else { Scheme::HTTP };
        let mut shared = Self { sender, scheme, authority };
        // A proxy may also wait for the rest of what it takes for an HTTP/1.1 request.
        let response =
            timeout(settings.policy().share() / 2, shared.send(settings, readiness_request()?)).await;
        Ok(match response {
            Ok(Ok(response))
                if matches!(response.status(), StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE) =>
            {
                doubts.note_probe(response.headers());
                Offer::Accepted(shared)
            }
            Ok(Err(_)) => Offer::Closed,
            Ok(Ok(_)) | Err(_) => Offer::Declined,
        })
    }

    async fn send(
        &mut self,
        settings: &LinkSettings,
        mut request: ClientRequest,
    ) -> Result<Response<Incoming>, ClientError> {
        let mut target = std::mem::take(request.uri_mut()).into_parts();
        (target.scheme, target.authority) = (Some(self.scheme.clone()), Some(self.authority.clone()));
        *request.uri_mut() = Uri::from_parts(target).expect("it has all three parts");
        if let Some(name) = request.headers_mut().get_mut(IDEMPOTENCY_KEY) {
            // It never comes again, and would push the other headers out of the compression table.
            name.set_sensitive(true);
        }
        identify(&mut request, settings.credentials.as_ref());
        self.sender.try_send_request(request).await.map_err(|mut failed| match failed.take_message() {
            Some(_) => ClientError::NotSent(failed.into_error()),
            None => ClientError::Broken(failed.into_error()),
        })
    }
}

impl Channel {
    pub(super) async fn send(
        &mut self,
        settings: &LinkSettings,
        request: ClientRequest,
    ) -> Result<Response<Incoming>, ClientError> {
        match self {
            Self::Shared(shared) => shared.send(settings, request).await,
            Self::Own { client, .. } => Box::pin(client.send(request)).await,
        }
    }
}
