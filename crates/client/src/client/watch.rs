//! Watching keys, from the client's side.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::HeaderValue;
use hyper::{Method, StatusCode};
use tokio::time::{Instant, timeout, timeout_at};

use super::cluster::ClusterClient;
use super::connection::{ClientError, encode, refused_by, request};
use super::wire::{Problem, WatchEvent};
use crate::types::Revision;

/// A node sends something at least every 15 s.
const SILENCE_MAX: Duration = Duration::from_secs(40);
/// Longest event: all changes of a transaction, in JSON.
const EVENT_BYTES_MAX: usize = 64 << 20;

/// Changes of one key or of the keys with a prefix, in order and without gaps. It continues at another node if one fails.
#[derive(Debug)]
pub struct KeyWatch {
    cluster: ClusterClient,
    /// Which keys, as the query says it.
    keys: String,
    /// Everything up to this revision was received.
    through: Option<Revision>,
    events: Option<EventReader>,
}

impl ClusterClient {
    /// Watches the keys that begin with `prefix`, from behind the revision `since` on or, without it, from now on.
    #[must_use]
    pub fn watch(self, prefix: &[u8], since: Option<Revision>) -> KeyWatch {
        KeyWatch { cluster: self, keys: format!("prefix={}", encode(prefix)), through: since, events: None }
    }

    /// Watches one key, as [`ClusterClient::watch`] watches many.
    #[must_use]
    pub fn watch_key(self, key: &[u8], since: Option<Revision>) -> KeyWatch {
        KeyWatch { cluster: self, keys: format!("key={}", encode(key)), through: since, events: None }
    }
}

impl KeyWatch {
    /// Waits for the next revision that changes one of the keys.
    ///
    /// # Errors
    /// The problem `compacted` if changes are missing since the history was compacted, and `forbidden` or `unauthenticated` if
    /// the client may not read the keys. Any other error means that no node answered for as long as a request may take.
    pub async fn next(&mut self) -> Result<WatchEvent, ClientError> {
        loop {
            let events = match &mut self.events {
                Some(events) => events,
                none => none.insert(open(&mut self.cluster, &self.keys, self.through).await?),
            };
            let Some(event) = events.next().await else {
                if events.is_silent {
                    self.cluster.note_silence(events.heard_at, SILENCE_MAX);
                }
                self.events = None;
                // The same member would break off at the same value again.
                self.cluster.move_on(&mut 0, Instant::now() + self.cluster.timeout()).await;
                continue;
            };
            self.through = event.id.map(Revision).or(self.through);
            match &*event.kind {
                "changes" => return event.changes(),
                "compacted" => return Err(refusal(StatusCode::GONE, "compacted", event.data).into()),
                "denied" => return Err(refusal(StatusCode::FORBIDDEN, "forbidden", event.data).into()),
                _ => {}
            }
        }
    }
}

/// Asks one node after the other, as long as a request may take.
async fn open(
    cluster: &mut ClusterClient,
    keys: &str,
    since: Option<Revision>,
) -> Result<EventReader, ClientError> {
    let deadline = Instant::now() + cluster.timeout();
    let since = since.map_or_else(String::new, |revision| format!("&since={revision}"));
    let target = format!("/v1/watch?{keys}{since}");
    let mut failures = 0;
    // A watch that requires a leader ends at a member that is cut off or stalled. Where none has a leader, any member will do.
    let mut prefers_leader = true;
    loop {
        let asked = Instant::now();
        let attempt = async {
            let mut client = cluster.connect().await?;
            let mut request = request(Method::GET, target.clone(), Bytes::new())?;
            if prefers_leader {
                request.headers_mut().insert("hasleader", HeaderValue::from_static("true"));
            }
            let response = client.send(request).await?;
            cluster.note_response();
            if response.status() == StatusCode::OK {
                return Ok(EventReader {
                    body: response.into_body(),
                    read: BytesMut::new(),
                    heard_at: Instant::now(),
                    is_silent: false,
                    _client: client,
                });
            }
            Err(refused_by(response).await)
        };
        let error = match timeout_at(deadline.min(asked + cluster.share()), attempt).await {
            Ok(Ok(events)) => return Ok(events),
            Ok(Err(error)) => error,
            Err(_elapsed) => {
                cluster.note_silence(asked, cluster.share());
                ClientError::Timeout { sent: false }
            }
        };
        if let ClientError::Problem(problem) = &error
            && problem.code == "no_leader"
        {
            // With a reason, the member knows of others that serve. They may not be among the endpoints.
            prefers_leader &= problem.reason.is_some() && Instant::now() + cluster.timeout() / 2 < deadline;
        }
        let is_final = matches!(&error, ClientError::Problem(problem) if problem.status < 429)
            || error.is_misunderstanding();
        if is_final || !cluster.move_on(&mut failures, deadline).await {
            return Err(error);
        }
    }
}

/// What a node would answer to a request for the same.
pub(super) fn refusal(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Problem {
    Problem {
        status: status.as_u16(),
        code: code.into(),
        detail: detail.into().into(),
        outcome: None,
        reason: None,
        retry_after: None,
    }
}

/// Reads server-sent events (WHATWG HTML, 9.2).
#[derive(Debug)]
struct EventReader {
    body: Incoming,
    read: BytesMut,
    heard_at: Instant,
    /// It was given up, although the connection is open.
    is_silent: bool,
    /// The connection ends with it.
    _client: super::Client,
}

#[derive(Debug, Default)]
struct ServerEvent {
    kind: String,
    id: Option<u64>,
    data: String,
}

impl EventReader {
    /// The next event; `None` if the connection ended or is silent for too long.
    async fn next(&mut self) -> Option<ServerEvent> {
        loop {
            if let Some(end) = self.read.windows(2).position(|pair| pair == b"\n\n") {
                let event = ServerEvent::parse(&self.read[..end]);
                self.read.advance(end + 2);
                return Some(event);
            }
            if self.read.len() > EVENT_BYTES_MAX {
                return None;
            }
            let received = timeout(SILENCE_MAX, self.body.frame()).await;
            self.is_silent = received.is_err();
            let frame = received.ok()??.ok()?;
            self.heard_at = Instant::now();
            if let Ok(data) = frame.into_data() {
                self.read.extend_from_slice(&data);
            }
        }
    }
}

impl ServerEvent {
    fn parse(text: &[u8]) -> Self {
        let mut event = Self::default();
        for line in String::from_utf8_lossy(text).lines() {
            let (name, value) = line.split_once(':').unwrap_or((line, ""));
            let value = value.strip_prefix(' ').unwrap_or(value);
            match name {
                "event" => value.clone_into(&mut event.kind),
                "id" => event.id = value.parse().ok(),
                "data" => event.data.push_str(value),
                _ => {}
            }
        }
        event
    }

    fn changes(&self) -> Result<WatchEvent, ClientError> {
        serde_json::from_str(&self.data).map_err(|error| ClientError::Unexpected {
            status: StatusCode::OK.as_u16(),
            what: format!("invalid watch event: {error}"),
        })
    }
}
