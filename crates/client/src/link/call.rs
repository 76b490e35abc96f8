//! Makes the attempts of a call.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::{Response, StatusCode};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::doubts::is_generated;
use super::policy::{Attempt, HEDGED_BYTES_MAX, Probe, RequestKind, Retries, Retry, has_code};
use super::visit::{Channel, Visit, readiness_request};
use super::{Link, refusal};
use crate::client::connection::refused;
use crate::client::internal::{OUTCOME_FORGOTTEN, X_APPLIED, X_TOKEN};
use crate::client::wire::IDEMPOTENCY_KEY;
use crate::client::{Answered, ClientError, ClientRequest, Problem, WriteOutcome};

/// Makes a request for the time that is left. It is a trait object, so that the retry loop is compiled once and not for each caller.
pub(crate) type BuildRequest<'a> = &'a (dyn Fn(Duration) -> Result<ClientRequest, ClientError> + Sync);

/// The attempt that has succeeded.
pub(super) struct Reply {
    pub(super) attempt: Attempt,
    pub(super) response: Response<Bytes>,
    /// The body of a watch, with what carries it.
    pub(super) stream: Option<Box<(Incoming, Channel, Arc<Visit>)>>,
}

struct Call<'a> {
    link: &'a Link,
    kind: RequestKind,
    build: BuildRequest<'a>,
    /// A large request or response is on its way, which explains a wait.
    is_transferring: AtomicBool,
}

impl Link {
    /// Sends what `build` makes of the time left, again and again as `kind` allows.
    pub(crate) async fn run(&self, kind: RequestKind, build: BuildRequest<'_>) -> Answered {
        self.call(kind, build).await.map(|reply| reply.response)
    }

    pub(super) async fn call(
        &self,
        kind: RequestKind,
        build: BuildRequest<'_>,
    ) -> Result<Reply, ClientError> {
        let started = Instant::now();
        if let Some(lookup) = self.settings.first_lookup() {
            // The attempt reports a failure.
            let _ = Box::pin(timeout(self.policy().timeout / 2, lookup)).await;
        }
        let mut retries = Retries::new(self.policy(), kind, started);
        if kind.is_write() && *self.family.starting_watches.borrow() > 0 {
            let mut starting = self.family.starting_watches.subscribe();
            let _ =
                Box::pin(timeout(self.policy().timeout / 2, starting.wait_for(|count| *count == 0))).await;
        }
        let call = &Call { link: self, kind, build, is_transferring: AtomicBool::new(false) };
        let (mut running, mut latest, mut overtaken) = (FuturesUnordered::new(), None, Vec::new());
        loop {
            let now = Instant::now();
            if !running.is_empty() && call.is_transferring.load(Ordering::Relaxed) {
                retries.hold_back();
            }
            if retries.next().is_some_and(|due| due <= now) {
                let attempt = retries.begin(now);
                if let Some(visit) = latest.take() {
                    self.leave(&visit);
                    overtaken.push(visit);
                }
                let visit = Arc::clone(latest.insert(self.visit(now)));
                running.push(async move {
                    let mut was_sent = false;
                    (call.attempt(&visit, attempt, &mut was_sent).await, visit, attempt, was_sent)
                });
            }
            let (result, visit, attempt, was_sent) = tokio::select! {
                biased;
                Some(ended) = running.next() => ended,
                () = sleep_until(retries.next().unwrap_or(now)), if retries.next().is_some() => continue,
            };
            let Err(error) = result else {
                for earlier in overtaken {
                    if let Some(since) = earlier.silent_since().filter(|since| *since < attempt.began) {
                        self.note_silence(&earlier, since.elapsed());
                    }
                }
                return result;
            };
            latest = latest.filter(|latest| !Arc::ptr_eq(latest, &visit));
            call.note_failure(&visit, &attempt, &error);
            if let Some(error) = retries.fail(&attempt, error, was_sent, Instant::now()) {
                return Err(error);
            }
        }
    }
}

impl Call<'_> {
    fn note_failure(&self, visit: &Arc<Visit>, attempt: &Attempt, error: &ClientError) {
        self.is_transferring.store(false, Ordering::Relaxed);
        let waited = attempt.began.elapsed();
        if !matches!(error, ClientError::Timeout { .. }) {
            visit.end_silence();
        } else if waited >= self.link.policy().share() / 2 {
            // An attempt that the call's deadline cut short says little about the member.
            self.link.note_silence(visit, waited);
        }
        if self.link.policy().retry_after(self.kind, error) != Retry::Never {
            self.link.leave(visit);
        }
    }

    async fn attempt(
        &self,
        visit: &Arc<Visit>,
        mut attempt: Attempt,
        was_sent: &mut bool,
    ) -> Result<Reply, ClientError> {
        let doubts = &self.link.family.doubts;
        let mut refusals = 0;
        loop {
            let (channel, mut request) = self.prepare(visit, &mut attempt).await?;
            *was_sent = true;
            let key = request.headers().get(IDEMPOTENCY_KEY).filter(|key| is_generated(key)).cloned();
            let Some(key) = key.filter(|_| self.link.settings.policy.rules.bounds_writes()) else {
                return self.exchange(visit, channel, request, attempt).await;
            };
            if let Some(bound) = doubts.begin(&key, refusals) {
                request.headers_mut().insert(X_APPLIED, bound.into());
            }
            let result = self.exchange(visit, channel, request, attempt).await;
            let is_in_doubt = doubts.end(&key, result.as_ref().err());
            match result {
                // Nothing was forgotten, because nothing else was sent. The refusal has brought a current bound.
                Err(error) if has_code(&error, OUTCOME_FORGOTTEN) && !is_in_doubt => refusals += 1,
                Err(ClientError::Problem(problem)) if problem.code == OUTCOME_FORGOTTEN => {
                    return Err(Problem { outcome: Some(WriteOutcome::Unknown), ..problem }.into());
                }
                result => return result,
            }
        }
    }

    async fn prepare(
        &self,
        visit: &Arc<Visit>,
        attempt: &mut Attempt,
    ) -> Result<(Channel, ClientRequest), ClientError> {
        let connecting = async {
            let channel = self.link.channel(visit).await?;
            let needs_bound =
                self.kind == RequestKind::Idempotent && !self.link.family.doubts.has_recent_bound();
            match (attempt.probe, &channel) {
                (Probe::None, _) | (_, Channel::Own { has_just_responded: true, .. }) if needs_bound => {
                    Box::pin(self.probe(visit, channel, Probe::Alive)).await
                }
                (Probe::None, _) | (_, Channel::Own { has_just_responded: true, .. }) => Ok(channel),
                (probe, _) => Box::pin(self.probe(visit, channel, probe)).await,
            }
        };
        let channel = timeout_at(attempt.send_by, connecting).await;
        let channel = channel.map_err(|_elapsed| ClientError::Timeout { sent: false })??;
        // The server gets a little less, so that its definite answer comes before the own deadline.
        let build = |until: Instant| (self.build)(until.saturating_duration_since(Instant::now()) * 9 / 10);
        let mut request = build(attempt.respond_by)?;
        if self.extend_for(request.body(), attempt) {
            request = build(attempt.respond_by)?;
        }
        if self.kind == RequestKind::Watch {
            // A watch that falls back to a member without a leader reports the outage itself, and wants that member's history.
            let requires_leader = if attempt.requires_leader { "true" } else { "false" };
            request.headers_mut().insert("hasleader", HeaderValue::from_static(requires_leader));
        }
        Ok((channel, request))
    }

    /// Gives an attempt more time if `body` is large, and returns whether it is.
    fn extend_for(&self, body: &impl Body, attempt: &mut Attempt) -> bool {
        let is_large = body.size_hint().lower() > HEDGED_BYTES_MAX;
        if is_large {
            self.is_transferring.store(true, Ordering::Relaxed);
            attempt.respond_by = attempt.transfer_by;
        }
        is_large
    }

    async fn exchange(
        &self,
        visit: &Arc<Visit>,
        mut channel: Channel,
        mut request: ClientRequest,
        mut attempt: Attempt,
    ) -> Result<Reply, ClientError> {
        let login = self.link.settings.credentials.as_ref().and_then(|it| Some((it, it.login_token()?)));
        if login.is_some() {
            request.headers_mut().insert(X_TOKEN, HeaderValue::from_static("renew"));
        }
        let late = |_elapsed| ClientError::Timeout { sent: self.kind != RequestKind::Watch };
        let response = timeout_at(attempt.respond_by, channel.send(&self.link.settings, request)).await;
        let (head, body) = response.map_err(late)??.into_parts();
        self.link.note_response(visit);
        self.link.family.doubts.note_applied(&head.headers);
        if let (Some((credentials, token)), Some(successor)) = (login, head.headers.get(X_TOKEN)) {
            credentials.succeed(token, successor);
        }
        if self.kind == RequestKind::Watch && head.status == StatusCode::OK {
            let stream = Some(Box::new((body, channel, Arc::clone(visit))));
            return Ok(Reply { attempt, response: Response::from_parts(head, Bytes::new()), stream });
        }
        self.extend_for(&body, &mut attempt);
        let body = timeout_at(attempt.respond_by, body.collect())
            .await
            .map_err(late)?
            .map_err(ClientError::Broken)?
            .to_bytes();
        visit.keep(channel);
        if head.status != StatusCode::OK {
            return Err(refused(&head, &body));
        }
        Ok(Reply { attempt, response: Response::from_parts(head, body), stream: None })
    }

    /// Asks a member whether it is ready, and returns a connection for the request. No error means that the request has left.
    async fn probe(&self, visit: &Visit, mut channel: Channel, probe: Probe) -> Result<Channel, ClientError> {
        let response = match channel.send(&self.link.settings, readiness_request()?).await {
            Err(ClientError::Broken(error)) => return Err(ClientError::NotSent(error)),
            response => response?,
        };
        let (head, body) = response.into_parts();
        let reasons = body.collect().await.map_err(ClientError::NotSent)?.to_bytes();
        // The member still owes the response to the request itself.
        let address = self.link.settings.label(visit.target);
        self.link.settings.silent.remove(&address);
        self.link.family.doubts.note_probe(&head.headers);
        // Any other status is left to the request, whose error says more about an endpoint that is not a node.
        if probe == Probe::Ready && head.status == StatusCode::SERVICE_UNAVAILABLE {
            let reasons = String::from_utf8_lossy(&reasons).lines().collect::<Vec<_>>().join("; ");
            let problem = refusal(head.status, "no_leader", format!("{address} is not ready: {reasons}"));
            return Err(Problem { outcome: Some(WriteOutcome::NotApplied), ..problem }.into());
        }
        // A write that crossed the end of the connection would have an unknown outcome.
        let is_closing = head.headers.get(header::CONNECTION).is_some_and(|value| value == "close");
        if is_closing { self.link.channel(visit).await } else { Ok(channel) }
    }
}
