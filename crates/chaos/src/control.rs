//! The HTTP interface by which rounds are marked.

use std::convert::Infallible;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::GracefulShutdown;
use kuberaft_types::internal::Backoff;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio::sync::{RwLock, watch};
use tokio::time::{sleep, timeout};

use crate::report::{JudgedRound, JudgedRun};
use crate::{Load, RoundReport};

/// How long the client that asked to finish may take to read the answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How often it is said how far finishing is.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Longest name of a round in bytes.
const NAME_BYTES_MAX: usize = 200;

type HttpResponse = Response<Full<Bytes>>;

/// What the load has got to, for a caller that shows progress.
#[derive(Clone, Copy)]
pub enum WatchProgress<'a> {
    /// A round is over.
    Judged(&'a JudgedRound),
    /// A round of this name begins.
    Begins(&'a str),
    /// The last reading begins.
    Finishing,
    /// It has read or deleted so many keys.
    Swept(u64),
}

/// The load as the interface sees it. Clones share it.
#[derive(Clone)]
pub struct Control {
    /// Written only to finish.
    phase: Arc<RwLock<LoadPhase>>,
    is_finished: watch::Sender<bool>,
    observe: fn(WatchProgress<'_>),
}

enum LoadPhase {
    Load(Load),
    Finishing,
    Finished(Arc<JudgedRun>),
}

/// The load is finished: there are no rounds any more.
#[derive(Clone, Copy, Debug)]
pub struct IsFinished;

impl Control {
    pub fn new(load: Load, observe: fn(WatchProgress<'_>)) -> Self {
        Self {
            phase: Arc::new(RwLock::new(LoadPhase::Load(load))),
            is_finished: watch::channel(false).0,
            observe,
        }
    }

    /// Ends the round that runs and begins another one, if it is given a name.
    pub async fn mark(&self, round: Option<String>) -> Result<Option<RoundReport>, IsFinished> {
        let control = self.clone();
        // Whoever asked may go away; the round must be ended in order nevertheless.
        to_its_end(async move {
            let phase = control.phase.read().await;
            let LoadPhase::Load(load) = &*phase else { return Err(IsFinished) };
            let report = match &round {
                Some(round) => load.begin_round(round).await,
                None => load.end_round().await,
            };
            if let Some(report) = &report {
                (control.observe)(WatchProgress::Judged(report));
            }
            if let Some(round) = &round {
                (control.observe)(WatchProgress::Begins(round));
            }
            Ok(report.map(|round| round.report))
        })
        .await
    }

    /// Ends the load and reads everything back; the same report to all who ask.
    pub async fn finish(&self) -> Arc<JudgedRun> {
        let control = self.clone();
        to_its_end(async move {
            let mut phase = control.phase.write().await;
            if let LoadPhase::Finished(report) = &*phase {
                return Arc::clone(report);
            }
            let LoadPhase::Load(load) = std::mem::replace(&mut *phase, LoadPhase::Finishing) else {
                unreachable!("the lock is held from the begin of finishing to its end");
            };
            (control.observe)(WatchProgress::Finishing);
            let swept = load.swept();
            let before = swept.load(Ordering::Relaxed);
            let mut finishing = pin!(load.finish_run());
            let report = loop {
                tokio::select! {
                    report = &mut finishing => break Arc::new(report),
                    () = sleep(PROGRESS_INTERVAL) => {
                        (control.observe)(WatchProgress::Swept(swept.load(Ordering::Relaxed) - before));
                    }
                }
            };
            *phase = LoadPhase::Finished(Arc::clone(&report));
            control.is_finished.send_replace(true);
            report
        })
        .await
    }

    async fn reports(&self) -> Vec<RoundReport> {
        match &*self.phase.read().await {
            LoadPhase::Load(load) => load.rounds().into_iter().map(|round| round.report).collect(),
            LoadPhase::Finished(run) => run.report.rounds.clone(),
            LoadPhase::Finishing => Vec::new(),
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> HttpResponse {
        let (method, path) = (request.method(), request.uri().path());
        match (method, path) {
            (&Method::GET, "/livez") => text(StatusCode::OK, "ok\n"),
            (&Method::GET, "/rounds") => json(&self.reports().await),
            (&Method::POST, "/rounds") => marked(self.mark(None).await),
            (&Method::POST, "/finish") => json(&self.finish().await.report),
            (_, "/livez") => not_allowed("GET"),
            (_, "/rounds") => not_allowed("GET, POST"),
            (_, "/finish") => not_allowed("POST"),
            _ => match path.strip_prefix("/rounds/").map(round_name) {
                None => text(
                    StatusCode::NOT_FOUND,
                    "not found; the paths are /rounds, /rounds/NAME, /finish and /livez\n",
                ),
                Some(_) if method != Method::POST => not_allowed("POST"),
                Some(Err(wrong)) => text(StatusCode::BAD_REQUEST, wrong),
                Some(Ok(round)) => marked(self.mark(Some(round)).await),
            },
        }
    }
}

/// Answers requests until the load is finished, then lets those under way end.
pub async fn serve(listener: TcpListener, control: &Control) {
    let connections = GracefulShutdown::new();
    let mut finished = control.is_finished.subscribe();
    let mut backoff = Backoff::LOCAL;
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = finished.wait_for(|finished| *finished) => break,
        };
        let Ok((stream, _)) = accepted else {
            sleep(backoff.pause()).await;
            continue;
        };
        backoff.reset();
        let control = control.clone();
        let service = service_fn(move |request| {
            let control = control.clone();
            async move { Ok::<_, Infallible>(control.answer(request).await) }
        });
        let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        // What fails on a connection is seen by the other side.
        let connection = connections.watch(connection);
        tokio::spawn(async move { drop(connection.await) });
    }
    let _ = timeout(ANSWER_TIMEOUT, connections.shutdown()).await;
}

/// Runs it even if nobody waits for it any more.
async fn to_its_end<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    match tokio::spawn(work).await {
        Ok(done) => done,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is ending, and this task with it.
            Err(_) => std::future::pending().await,
        },
    }
}

/// The last part of a path, percent-decoded.
fn round_name(text: &str) -> Result<String, &'static str> {
    let name = percent_decode_str(text).decode_utf8().map_err(|_| "the round's name is not UTF-8\n")?;
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return Err("the round's name must be 1 to 200 bytes, without control characters\n");
    }
    Ok(name.into_owned())
}

fn marked(marked: Result<Option<RoundReport>, IsFinished>) -> HttpResponse {
    match marked {
        Ok(Some(report)) => json(&report),
        Ok(None) => respond(StatusCode::NO_CONTENT, "text/plain; charset=utf-8", Bytes::new()),
        Err(IsFinished) => text(StatusCode::CONFLICT, "the load is finished\n"),
    }
}

fn json(value: &impl Serialize) -> HttpResponse {
    let mut body = serde_json::to_vec(value).expect("reports have only string keys");
    body.push(b'\n');
    respond(StatusCode::OK, "application/json", body.into())
}

fn text(status: StatusCode, body: &'static str) -> HttpResponse {
    respond(status, "text/plain; charset=utf-8", Bytes::from_static(body.as_bytes()))
}

fn not_allowed(allowed: &'static str) -> HttpResponse {
    let mut answer = text(StatusCode::METHOD_NOT_ALLOWED, "method not allowed\n");
    answer.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    answer
}

fn respond(status: StatusCode, kind: &'static str, body: Bytes) -> HttpResponse {
    let mut answer = Response::new(Full::new(body));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rounds_name_is_decoded_and_bounded() {
        assert_eq!(round_name("leader%20cut/1").unwrap(), "leader cut/1");
        assert!(round_name("").is_err() && round_name("a%0Ab").is_err() && round_name("%ff").is_err());
        assert!(round_name(&"a".repeat(NAME_BYTES_MAX + 1)).is_err());
    }
}
