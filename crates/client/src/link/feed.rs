//! Follows a watch from member to member, in a task of its own. So it goes on however its reader polls or cancels.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use kuberaft_types::internal::Backoff;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::call::Reply;
use super::events::{EventParser, ServerEvent};
use super::policy::{RequestKind, Retry};
use super::rules::PROGRESS_INTERVAL;
use super::visit::Channel;
use super::{Family, Link, OwnedTask, refusal};
use crate::client::ClientError;
use crate::client::connection::{encode, number, request};
use crate::client::internal::{X_CLUSTER, X_CONTINUES, X_PROGRESS};
use crate::client::wire::{WatchEvent, X_REVISION};
use crate::types::Revision;

/// Events wait for a slow reader up to this size. Later ones wait in the cluster's history.
const BUFFER_BYTES: u32 = 4 << 20;
/// A member pauses all watches of a connection that is far behind. So one that has had no room for this long closes its stream.
const STALL_MAX: Duration = Duration::from_secs(1);

/// Which keys, as the query says it.
#[derive(Clone, Debug)]
pub(crate) struct WatchedKeys(String);

impl WatchedKeys {
    pub(crate) fn one(key: &[u8]) -> Self {
        Self(format!("key={}", encode(key)))
    }

    pub(crate) fn prefix(prefix: &[u8]) -> Self {
        Self(format!("prefix={}", encode(prefix)))
    }
}

/// Whether something that lives long hears from the cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contact {
    /// The revision after which a watch has begun.
    pub(crate) began: Option<Revision>,
    /// Why it does not hear from a member that has a leader.
    pub(crate) outage: Option<Arc<ClientError>>,
    /// No member at all has served it for a whole timeout.
    is_unreachable: bool,
}

/// Publishes a [`Contact`].
#[derive(Clone, Debug, Default)]
pub(crate) struct ContactSender(pub(crate) watch::Sender<Contact>);

impl ContactSender {
    pub(crate) fn lose(&self, cause: impl Into<Arc<ClientError>>) {
        self.0.send_modify(|contact| (contact.outage, contact.is_unreachable) = (Some(cause.into()), false));
    }

    pub(crate) fn regain(&self) {
        self.0.send_if_modified(|contact| {
            contact.is_unreachable = false;
            contact.outage.take().is_some()
        });
    }
}

type Delivery = Result<(WatchEvent, OwnedSemaphorePermit), ClientError>;

/// The reader's end. An error is its last item.
#[derive(Debug)]
pub(crate) struct Feed {
    deliveries: mpsc::UnboundedReceiver<Delivery>,
    pub(crate) contact: watch::Receiver<Contact>,
    _task: OwnedTask,
}

/// Whom a feed is for.
pub(crate) enum Reader {
    Plain,
    /// It takes the watch for begun already.
    Hasty {
        _starting: Starting,
    },
    /// It can start over at little cost.
    Cache,
}

/// Makes the writes of a client wait for a watch that must see them.
pub(crate) struct Starting(Arc<Family>);

impl Starting {
    pub(crate) fn new(link: &Link) -> Self {
        link.family.starting_watches.send_modify(|count| *count += 1);
        Self(Arc::clone(&link.family))
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        self.0.starting_watches.send_modify(|count| *count -= 1);
    }
}

impl Feed {
    /// Watches from after the revision `since`, or from its first contact on.
    pub(crate) fn start(link: &Link, keys: WatchedKeys, since: Option<Revision>) -> Self {
        Self::start_with(link, keys, since, ContactSender::default(), Reader::Plain)
    }

    pub(crate) fn start_with(
        link: &Link,
        keys: WatchedKeys,
        since: Option<Revision>,
        contact: ContactSender,
        reader: Reader,
    ) -> Self {
        let ((sender, deliveries), received) = (mpsc::unbounded_channel(), contact.0.subscribe());
        let room = Arc::new(Semaphore::new(BUFFER_BYTES as usize));
        let mut follower = Follower {
            link: link.clone(),
            keys,
            through: since,
            sender,
            room,
            contact,
            reader,
            cluster: None,
        };
        let task = OwnedTask::spawn(async move {
            let link = follower.link.clone();
            let Err(error) = tokio::select! {
                biased;
                ended = follower.run() => ended,
                never = link.keep_token_in_use() => Ok(never),
            };
            follower.contact.lose(duplicate(&error));
            let _ = follower.sender.send(Err(error));
        });
        Self { deliveries, contact: received, _task: task }
    }

    /// Waits for the first contact, and returns the revision after which the watch has begun.
    pub(crate) async fn begun(&mut self) -> Result<Revision, ClientError> {
        if let Some(began) =
            self.contact.wait_for(|now| now.began.is_some()).await.ok().and_then(|now| now.began)
        {
            return Ok(began);
        }
        Err(self.next().await.and_then(Result::err).unwrap_or(ClientError::Timeout { sent: false }))
    }

    pub(crate) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<WatchEvent, ClientError>>> {
        self.deliveries.poll_recv(cx).map_ok(|(event, _room)| event)
    }

    pub(crate) async fn next(&mut self) -> Option<Result<WatchEvent, ClientError>> {
        std::future::poll_fn(|cx| self.poll_next(cx)).await
    }

    /// As [`Feed::next`], but also fails each time that no member has served the watch for a whole timeout. It goes on after that.
    pub(crate) async fn next_unless_unreachable(&mut self) -> Option<Result<WatchEvent, ClientError>> {
        loop {
            tokio::select! {
                biased;
                delivery = self.deliveries.recv() => return Some(delivery?.map(|(event, _room)| event)),
                Ok(()) = self.contact.changed() => {}
            }
            if let Contact { outage: Some(cause), is_unreachable: true, .. } = &*self.contact.borrow() {
                return Some(Err(duplicate(cause)));
            }
        }
    }
}

/// `ClientError` cannot be cloned, and the HTTP library's errors cannot be made.
pub(super) fn duplicate(error: &ClientError) -> ClientError {
    match error {
        ClientError::Problem(problem) => problem.clone().into(),
        ClientError::Unexpected { status, what } => {
            ClientError::Unexpected { status: *status, what: what.clone() }
        }
        ClientError::Connect { endpoint, source } => ClientError::Connect {
            endpoint: endpoint.clone(),
            source: io::Error::new(source.kind(), source.to_string()),
        },
        _ => ClientError::Timeout { sent: false },
    }
}

fn no_leader(detail: impl Into<String>) -> ClientError {
    refusal(StatusCode::SERVICE_UNAVAILABLE, "no_leader", detail).into()
}

/// The task's end.
struct Follower {
    link: Link,
    keys: WatchedKeys,
    /// Everything up to this revision was received.
    through: Option<Revision>,
    sender: mpsc::UnboundedSender<Delivery>,
    room: Arc<Semaphore>,
    contact: ContactSender,
    reader: Reader,
    /// Whose revisions `through` counts.
    cluster: Option<Lineage>,
}

struct Lineage {
    id: HeaderValue,
    /// The cluster that this one follows, or has taken over from.
    continues: Option<HeaderValue>,
}

impl Lineage {
    /// Returns whether both count the same revisions, if both have said.
    fn is_related_to(&self, other: &Self) -> Option<bool> {
        let continues = |one: &Self, source: &Self| one.continues.as_ref().map(|id| *id == source.id);
        match (continues(self, other), continues(other, self)) {
            (Some(true), _) | (_, Some(true)) => Some(true),
            (this, that) => this.and(that),
        }
    }
}

impl Follower {
    async fn run(&mut self) -> Result<Infallible, ClientError> {
        let first_contact_by = Instant::now() + self.link.policy().timeout;
        loop {
            let asked = Instant::now();
            let opened_with = self.password();
            match self.open().await {
                Ok(reply) => match self.follow(reply).await {
                    // A member ends the watches of a password whose rotation is over. The file has had the new one since.
                    Err(ClientError::Problem(problem))
                        if problem.status == StatusCode::FORBIDDEN.as_u16()
                            && self.password() != opened_with => {}
                    ended => ended?,
                },
                Err(error)
                    if !self.has_begun()
                        || self.link.policy().retry_after(RequestKind::Watch, &error)
                            != Retry::UntilTimeout =>
                {
                    return Err(error);
                }
                Err(error) => {
                    self.contact.0.send_modify(|contact| {
                        if !std::mem::replace(&mut contact.is_unreachable, true) {
                            tracing::warn!(%error, "a watch is disconnected, and keeps trying");
                        }
                        contact.outage = Some(error.into());
                    });
                    sleep(Backoff::REQUEST.first()).await;
                }
            }
            if !self.has_begun() && Instant::now() >= first_contact_by {
                return Err(ClientError::Timeout { sent: false });
            }
            // A member may end each stream at once.
            sleep_until(asked + Backoff::ENDPOINTS.first()).await;
        }
    }

    fn password(&self) -> Option<HeaderValue> {
        let credentials = self.link.settings.credentials.as_ref()?;
        (!credentials.is_token()).then(|| credentials.header())
    }

    fn has_begun(&self) -> bool {
        self.contact.0.borrow().began.is_some()
    }

    async fn open(&self) -> Result<Reply, ClientError> {
        let since = self.link.policy().rules.resume_after(self.through);
        let since = since.map_or_else(String::new, |revision| format!("&since={revision}"));
        let build = |_| {
            let mut request =
                request(Method::GET, format!("/v1/watch?{}{since}", self.keys.0), Bytes::new())?;
            request.headers_mut().insert(X_PROGRESS, PROGRESS_INTERVAL.as_secs().into());
            Ok(request)
        };
        self.link.call(RequestKind::Watch, &build).await
    }

    /// Fails if the address now leads to a cluster with another history, as after a new installation. A standby also has
    /// another id, but it says that it continues the revisions.
    fn check_cluster(&mut self, headers: &HeaderMap) -> Result<(), ClientError> {
        let (Some(cluster), Ok(revision)) = (headers.get(X_CLUSTER), number(headers, &X_REVISION)) else {
            return Ok(());
        };
        let found = Lineage { id: cluster.clone(), continues: headers.get(X_CONTINUES).cloned() };
        let is_behind = Some(Revision(revision)) < self.through;
        let starts_over = match (&self.reader, &self.cluster) {
            (_, Some(known)) if known.id == found.id => false,
            (Reader::Cache, Some(_)) => true,
            // Its listing does not name the cluster, which may have changed since.
            (Reader::Cache, None) => is_behind,
            (_, Some(known)) => is_behind || known.is_related_to(&found) == Some(false),
            (_, None) => false,
        };
        self.cluster = Some(found);
        if starts_over {
            let detail = format!(
                "another cluster has taken the place of the watched one, and is at revision {revision}"
            );
            return Err(refusal(StatusCode::GONE, "compacted", detail).into());
        }
        Ok(())
    }

    /// Reads one stream to its end. An error ends the watch.
    async fn follow(&mut self, Reply { attempt, response, stream }: Reply) -> Result<(), ClientError> {
        let (mut body, channel, visit) = *stream.expect("a watch has one");
        self.check_cluster(response.headers())?;
        let rules = self.link.policy().rules;
        let patience = rules.watch_patience(PROGRESS_INTERVAL);
        let fallback_end = (!attempt.requires_leader).then(|| Instant::now() + rules.fallback_time());
        match fallback_end {
            None => self.contact.regain(),
            Some(_) => {
                self.contact.lose(no_leader("no reachable member has a leader, or the cluster is fenced"));
            }
        }
        let may_share = self.link.policy().multiplexes && matches!(channel, Channel::Own { .. });
        let (mut parser, mut input) = (EventParser::default(), Bytes::new());
        let cause = loop {
            if let Some(event) = parser.parse(&mut input) {
                if event.kind == "no_leader" {
                    break no_leader(String::from_utf8_lossy(&event.data));
                }
                let room = self.room_for(&event);
                let Ok(room) = timeout(STALL_MAX, room).await else {
                    if matches!(channel, Channel::Shared(_)) {
                        drop((body, channel));
                        // Resuming with little room would fetch the same events again and again.
                        drop(self.room.acquire_many(BUFFER_BYTES / 2).await);
                        return self.take(self.room_for(&event).await, event).await;
                    }
                    self.take(self.room_for(&event).await, event).await?;
                    continue;
                };
                self.take(room, event).await?;
                continue;
            }
            // An event that takes longer than the fallback must still arrive.
            let (now, end) = (Instant::now(), fallback_end.filter(|_| !parser.is_within_event()));
            if end.is_some_and(|end| end <= now) {
                return Ok(());
            }
            // Otherwise each watch would keep the socket that it has opened during a fallback to HTTP/1.1.
            if may_share && !parser.is_within_event() && self.has_begun() && self.link.is_multiplexed() {
                return Ok(());
            }
            let end = end.filter(|end| *end < now + patience);
            match timeout_at(end.unwrap_or(now + patience), body.frame()).await {
                Ok(Some(Ok(frame))) => input = frame.into_data().unwrap_or_default(),
                Ok(Some(Err(error))) => break ClientError::Broken(error),
                Ok(None) => {
                    break ClientError::Connect {
                        endpoint: self.link.address(&visit).to_owned(),
                        source: io::Error::other("it has ended the stream"),
                    };
                }
                Err(_elapsed) if end.is_some() => {}
                Err(_elapsed) => {
                    self.link.note_silence(&visit, patience);
                    break ClientError::Timeout { sent: false };
                }
            }
        };
        self.contact.lose(cause);
        // Even if the member is well, it would break off at the same value again.
        self.link.leave(&visit);
        Ok(())
    }

    async fn room_for(&self, event: &ServerEvent) -> OwnedSemaphorePermit {
        let bytes = if event.kind == "changes" { event.data.len() } else { 0 };
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(BUFFER_BYTES);
        Arc::clone(&self.room).acquire_many_owned(bytes).await.expect("it is never closed")
    }

    async fn take(&mut self, room: OwnedSemaphorePermit, event: ServerEvent) -> Result<(), ClientError> {
        let detail = || String::from_utf8_lossy(&event.data);
        match &*event.kind {
            b"changes" => drop(self.sender.send(Ok((parse_changes(event.data).await?, room)))),
            b"compacted" => return Err(refusal(StatusCode::GONE, "compacted", detail()).into()),
            b"denied" => return Err(refusal(StatusCode::FORBIDDEN, "forbidden", detail()).into()),
            _ => {}
        }
        let id = event.id.map(Revision);
        if id.is_some() && !self.has_begun() {
            self.contact.0.send_modify(|contact| contact.began = self.through.or(id));
            self.reader = Reader::Plain;
        }
        self.through = self.through.max(id);
        Ok(())
    }
}

async fn parse_changes(data: Bytes) -> Result<WatchEvent, ClientError> {
    let is_large = data.len() > BUFFER_BYTES as usize;
    let parse = move || serde_json::from_slice(&data).map_err(|error| error.to_string());
    // This thread may have to renew a lease meanwhile.
    let parsed = if is_large {
        tokio::task::spawn_blocking(parse).await.unwrap_or_else(|error| Err(error.to_string()))
    } else {
        parse()
    };
    parsed.map_err(|error| ClientError::Unexpected {
        status: StatusCode::OK.as_u16(),
        what: format!("invalid watch event: {error}"),
    })
}
