//! Notices that the HTTP/1 client of a quiet watch or a waiting lock has closed its connection.
//!
//! A client that has closed its socket and one that has only finished sending look the same: both send a FIN. The first
//! must be dropped, and the second still gets its response. Only a write tells them apart, since a closed socket responds
//! with a reset. So after a FIN the node writes a few bytes that do not change the response, one at a time. A TCP proxy
//! passes the reset on only after a further write.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http::Version;
use kuberaft_client::tls::Wire;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::activity::Activity;
use super::keepalive::TcpKeepalive;
use crate::api::request::operation::RequestKind;
use crate::ledger::PortSlot;

/// Time from the FIN to the first byte, and between two checks of the socket.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// Bytes that can be written while a response waits, without changing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HangupProbe {
    /// Every status line begins alike. These bytes are left out when it is written.
    StatusLine,
    /// The size of the next chunk may have leading zeros (RFC 9112, 7.1).
    ChunkSize,
    /// HTTP/1.0 has no chunks, but JSON may begin with spaces.
    Spaces,
    /// And empty lines between server-sent events mean nothing.
    EmptyLines,
}

impl HangupProbe {
    pub(super) fn before_head(kind: RequestKind, version: Version) -> Option<Self> {
        // A stream of the JSON gateway has no head until its first message.
        let may_wait = matches!(kind, RequestKind::Queued | RequestKind::Stream);
        (may_wait && version != Version::HTTP_2).then_some(Self::StatusLine)
    }

    pub(super) fn in_body(kind: RequestKind, version: Version) -> Option<Self> {
        match (version, kind) {
            (Version::HTTP_11, _) => Some(Self::ChunkSize),
            (Version::HTTP_10, RequestKind::Stream) => Some(Self::Spaces),
            (Version::HTTP_10, RequestKind::Events) => Some(Self::EmptyLines),
            _ => None,
        }
    }

    fn bytes(self) -> &'static [u8] {
        match self {
            Self::StatusLine => b"HTTP",
            Self::ChunkSize => b"0000",
            Self::Spaces => b"    ",
            Self::EmptyLines => b"\n\n\n\n",
        }
    }
}

/// A client's connection, whose flush fails once the client of an open-ended request is gone.
///
/// The HTTP library flushes whenever it is polled and has written all that it holds. That is the moment at which a
/// probe is between two messages.
pub(super) struct ClientSocket {
    wire: Wire,
    activity: Arc<Activity>,
    keepalive: TcpKeepalive,
    next_probe: Option<Pin<Box<Sleep>>>,
    /// Probes since the response last continued.
    probes: usize,
    /// Bytes of the status line that were sent as probes.
    sent_ahead: usize,
    /// It stays with the socket if that becomes a WebSocket.
    _slot: PortSlot,
}

impl ClientSocket {
    pub(super) fn new(wire: Wire, activity: Arc<Activity>, keepalive: TcpKeepalive, slot: PortSlot) -> Self {
        Self { wire, activity, keepalive, next_probe: None, probes: 0, sent_ahead: 0, _slot: slot }
    }

    fn check_client(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let probe = self.activity.hangup_probe();
        self.keepalive.limit_retransmissions(self.wire.tcp(), probe.is_some());
        let probe = match probe {
            // A FIN can hide behind data: the close alert of TLS, or a pipelined request.
            Some(probe) if self.wire.tcp().poll_peek(cx, &mut ReadBuf::new(&mut [0]))?.is_ready() => probe,
            _ => {
                self.next_probe = None;
                return Ok(());
            }
        };
        while self
            .next_probe
            .get_or_insert_with(|| Box::pin(sleep(PROBE_INTERVAL)))
            .as_mut()
            .poll(cx)
            .is_ready()
        {
            self.next_probe = None;
            // After a FIN, reading no longer reports a reset.
            if let Some(error) = self.wire.tcp().take_error()? {
                return Err(error);
            }
            if let Some(byte) = probe.bytes().get(self.probes..=self.probes)
                && Pin::new(&mut self.wire).poll_write(cx, byte)? == Poll::Ready(1)
            {
                self.probes += 1;
                self.sent_ahead += usize::from(probe == HangupProbe::StatusLine);
                // What TLS cannot write now is written by the next flush.
                let _ = Pin::new(&mut self.wire).poll_flush(cx)?;
            }
        }
        Ok(())
    }

    fn wrote(&mut self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match polled {
            Poll::Pending => self.activity.set_blocked(true),
            Poll::Ready(_) => self.probes = 0,
        }
        polled
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_read(cx, buffer)
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.sent_ahead > 0 {
            let skipped = self.sent_ahead.min(bytes.len());
            self.sent_ahead -= skipped;
            return Poll::Ready(Ok(skipped));
        }
        let polled = Pin::new(&mut self.wire).poll_write(cx, bytes);
        self.wrote(polled)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.sent_ahead > 0
            && let Some(first) = slices.iter().find(|slice| !slice.is_empty())
        {
            return self.poll_write(cx, first);
        }
        let polled = Pin::new(&mut self.wire).poll_write_vectored(cx, slices);
        self.wrote(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.wire).poll_flush(cx);
        self.activity.set_blocked(flushed.is_pending());
        ready!(flushed)?;
        Poll::Ready(self.check_client(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_shutdown(cx)
    }
}
