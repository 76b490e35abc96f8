//! What happens on one connection: a request is in progress until its answer's body has ended or its client is gone,
//! and a connection is idle when no byte moves on it and the next move is the client's.

use std::fmt;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::{Body, HttpBody};
use axum::http::Version;
use hyper::body::{Frame, SizeHint};
use kuberaft_platform::tls::{Idle, LastActivity};
use parking_lot::{Mutex, MutexGuard};

use super::buffers::{Buffers, FRAME_CHARGE_MAX, Output, UnsentData};
use super::hangup::HangupProbe;
use crate::api::request::operation::RequestKind;
use crate::ledger::StreamCharge;

/// A client may pause a response for this many idle timeouts, as long as nobody needs what the response holds.
/// `curl --limit-rate` reads megabytes at once and then sleeps for minutes.
const PAUSE_IDLE_TIMEOUTS: u32 = 60;

/// Requests on one connection.
pub(super) struct Activity {
    client: SocketAddr,
    pub(super) buffers: Arc<Buffers>,
    begun: AtomicU64,
    in_progress: AtomicU64,
    /// Requests in progress of which the node has the next move: it works on the answer, or waits for something to send.
    owed: AtomicU64,
    /// Requests in progress that end only when their client leaves.
    open_ended: AtomicU64,
    /// A snapshot is being sent, or was the last response: its end may still be in a buffer.
    has_snapshot: AtomicBool,
    /// The socket has not taken all that was written.
    is_blocked: AtomicBool,
    probe: Mutex<Option<HangupProbe>>,
    moved: LastActivity,
}

/// Why an idle connection is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IdleReason {
    Unused,
    Paused,
    HoldsMemory,
}

/// One request in progress. It also ends when the client takes it back.
pub(super) struct InProgress {
    activity: Arc<Activity>,
    pub(super) kind: RequestKind,
    version: Version,
    is_owed: bool,
}

/// The body of an answer, as long as which its request is in progress.
pub(super) struct ResponseBody {
    body: Body,
    request: InProgress,
    /// `None` unless the response may have to pause.
    output: Option<Output>,
    paused_round: Option<u64>,
    charge: Option<StreamCharge>,
}

impl Activity {
    pub(super) fn new(client: SocketAddr, buffers: Arc<Buffers>) -> Arc<Self> {
        Arc::new(Self {
            client,
            buffers,
            begun: AtomicU64::new(0),
            in_progress: AtomicU64::new(0),
            owed: AtomicU64::new(0),
            open_ended: AtomicU64::new(0),
            has_snapshot: AtomicBool::new(false),
            is_blocked: AtomicBool::new(false),
            probe: Mutex::new(None),
            moved: LastActivity::default(),
        })
    }

    pub(super) fn moved(&self) -> LastActivity {
        self.moved.clone()
    }

    /// Requests that have begun so far.
    pub(super) fn begun(&self) -> u64 {
        self.begun.load(Ordering::Relaxed)
    }

    /// If the socket is still open, it is a WebSocket now, and counts as a watch that is never idle.
    pub(super) fn leave_http(&self) {
        self.in_progress.fetch_add(1, Ordering::Relaxed);
        self.owed.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn set_blocked(&self, is_blocked: bool) {
        self.is_blocked.store(is_blocked, Ordering::Relaxed);
    }

    /// How to find out whether the client of an open-ended HTTP/1 request is gone; `None` without such a request.
    pub(super) fn hangup_probe(&self) -> Option<HangupProbe> {
        (self.open_ended.load(Ordering::Relaxed) > 0).then(|| *self.probe()).flatten()
    }

    fn probe(&self) -> MutexGuard<'_, Option<HangupProbe>> {
        self.probe.lock()
    }

    /// Whether the client must respond to HTTP/2 pings. One that pauses a download does not even read them.
    pub(super) fn needs_pings(&self) -> bool {
        self.open_ended.load(Ordering::Relaxed) > 0 && !self.has_snapshot.load(Ordering::Relaxed)
    }

    fn is_responding(&self) -> bool {
        self.in_progress.load(Ordering::Relaxed) > 0 || self.is_blocked.load(Ordering::Relaxed)
    }

    /// Decides whether to close the connection. Call it once in each `timeout`, with the count of requests at the
    /// previous call, and with whether anybody has waited for the memory for answers since then.
    pub(super) fn idle_reason(
        &self,
        begun_before: Option<u64>,
        timeout: Duration,
        is_memory_wanted: bool,
    ) -> Option<IdleReason> {
        let (silence, has_snapshot) = (self.moved.at().elapsed(), self.has_snapshot.load(Ordering::Relaxed));
        if !self.is_responding() && !has_snapshot {
            // Bytes that were read do not count: they may belong to a head that never ends.
            let is_unused = begun_before == Some(self.begun()) && self.moved.wrote_at().elapsed() >= timeout;
            return (is_unused || silence >= timeout).then_some(IdleReason::Unused);
        }
        if self.owed.load(Ordering::Relaxed) > 0 || silence < timeout {
            None
        } else if is_memory_wanted && !has_snapshot {
            Some(IdleReason::HoldsMemory)
        } else {
            (silence >= timeout.saturating_mul(PAUSE_IDLE_TIMEOUTS)).then_some(IdleReason::Paused)
        }
    }

    /// Logs that the node closes the connection, if that cuts off a response.
    pub(super) fn log_close(&self, reason: impl fmt::Display) {
        if self.is_responding() {
            self.log_abort(reason);
        }
    }

    /// Logs that the node closes the connection.
    pub(super) fn log_abort(&self, reason: impl fmt::Display) {
        let responses = self.in_progress.load(Ordering::Relaxed).max(self.is_responding().into());
        let snapshot = self.has_snapshot.load(Ordering::Relaxed);
        tracing::warn!(client = %self.client, responses, snapshot, "aborted a connection: {reason}");
    }
}

impl fmt::Display for IdleReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unused => "it is idle",
            Self::Paused => "the client has not read its response for too long",
            Self::HoldsMemory => {
                "the client is not reading its response, and other requests are waiting for --answer-memory"
            }
        })
    }
}

impl Idle for Activity {
    fn idle_since(&self) -> Option<Instant> {
        (self.in_progress.load(Ordering::Relaxed) == 0 || self.owed.load(Ordering::Relaxed) == 0)
            .then(|| self.moved.at())
    }
}

impl InProgress {
    pub(super) fn begin(activity: &Arc<Activity>, kind: RequestKind, version: Version) -> Self {
        activity.buffers.begin_request();
        activity.begun.fetch_add(1, Ordering::Relaxed);
        if activity.in_progress.fetch_add(1, Ordering::Relaxed) == 0 {
            activity.has_snapshot.store(false, Ordering::Relaxed);
        }
        activity.owed.fetch_add(1, Ordering::Relaxed);
        if kind.is_open_ended() {
            activity.open_ended.fetch_add(1, Ordering::Relaxed);
            *activity.probe() = HangupProbe::before_head(kind, version);
        }
        Self { activity: Arc::clone(activity), kind, version, is_owed: true }
    }

    pub(super) fn buffers(&self) -> &Arc<Buffers> {
        &self.activity.buffers
    }

    /// The answer, its head complete. `charge` is released at its end.
    pub(super) fn answered(self, body: Body, output: Output, charge: Option<StreamCharge>) -> ResponseBody {
        // An error has a length, and is sent at once.
        let is_streamed = body.size_hint().exact().is_none();
        if self.kind.is_open_ended() {
            *self.activity.probe() = HangupProbe::in_body(self.kind, self.version).filter(|_| is_streamed);
        } else if self.kind == RequestKind::Snapshot && is_streamed {
            self.activity.has_snapshot.store(true, Ordering::Relaxed);
        }
        let may_pause =
            charge.is_some() && (self.version == Version::HTTP_2 || is_streamed && output == Output::Events);
        let output = may_pause.then_some(output);
        ResponseBody { body, request: self, output, paused_round: None, charge }
    }

    fn set_owed(&mut self, is_owed: bool) {
        match (std::mem::replace(&mut self.is_owed, is_owed), is_owed) {
            (false, true) => {
                self.activity.owed.fetch_add(1, Ordering::Relaxed);
            }
            (true, false) => {
                self.activity.owed.fetch_sub(1, Ordering::Relaxed);
            }
            (false, false) | (true, true) => {}
        }
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.set_owed(false);
        self.activity.buffers.end_request();
        self.activity.in_progress.fetch_sub(1, Ordering::Relaxed);
        if self.kind.is_open_ended() {
            self.activity.open_ended.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl HttpBody for ResponseBody {
    type Data = UnsentData;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<UnsentData>, axum::Error>>> {
        let Self { request, output, paused_round, charge, body } = &mut *self;
        if output.is_some_and(|output| request.activity.buffers.pause(output, paused_round, cx)) {
            // A body with a length exists already. It may wait only if its stream can be charged for it.
            let bytes = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX).min(FRAME_CHARGE_MAX);
            if charge.as_mut().is_some_and(|charge| charge.grow_to(bytes).is_ok()) {
                return Poll::Pending;
            }
        }
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        // Without a next piece the node owes one; with one, the client must take it.
        self.request.set_owed(polled.is_pending());
        if let Poll::Ready(Some(Err(error))) = &polled {
            tracing::warn!(client = %self.request.activity.client, "aborted a response: {error}");
        }
        polled.map_ok(|frame| frame.map_data(|bytes| self.request.activity.buffers.count_output(bytes)))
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
    use std::convert::Infallible;
    use std::net::Ipv4Addr;

    use futures_util::{FutureExt, stream};
    use http_body_util::BodyExt;

    use super::*;

    /// What happens to a connection whose client has not taken a piece of its response for more than `timeout`.
    fn paused(kind: RequestKind, is_memory_wanted: bool) -> Option<IdleReason> {
        let activity = Activity::new((Ipv4Addr::LOCALHOST, 1).into(), Buffers::sample());
        let pieces = Body::from_stream(stream::repeat(Ok::<_, Infallible>("piece")));
        let mut body =
            InProgress::begin(&activity, kind, Version::HTTP_11).answered(pieces, Output::Events, None);
        assert_eq!(activity.idle_reason(None, Duration::ZERO, true), None, "the node has the next move");
        body.frame().now_or_never().unwrap();
        activity.idle_reason(None, Duration::ZERO, is_memory_wanted)
    }

    #[test]
    fn only_a_response_that_may_hold_memory_for_answers_gives_way_to_those_who_wait_for_it() {
        assert_eq!(paused(RequestKind::Bounded, true), Some(IdleReason::HoldsMemory));
        assert_eq!(paused(RequestKind::Bounded, false), Some(IdleReason::Paused));
        assert_eq!(paused(RequestKind::Snapshot, true), Some(IdleReason::Paused));
    }
}
