//! What the transport measures of the streams to a peer. It tells a link that is full of this cluster's own data from a bad one.
//!
//! Vitals travel behind entries. When clients write more than a link carries, the vitals come seconds late although the path is
//! sound, and the next leader would do no better.

use std::collections::VecDeque;
use std::time::Duration;

use kuberaft_types::Instant;

use super::series::{WINDOW, millis};

/// With so much unsent, the sender waits for the link, and not the other way round.
const BACKLOG_BYTES: u32 = 16 << 10;
/// Long links lose a packet in a hundred, and a full queue drops a few more. Beyond this share, the path itself is bad.
const RESENT_PERCENT_MAX: u32 = 8;
/// A link that loses a quarter of its packets each way resends twice this share. One that loses a hundredth never comes near it.
const LOSSY_PERCENT: u64 = 15;
/// On a quiet link, fewer could be one packet with bad luck.
const LOSSY_SEGMENTS_MIN: u64 = 3;
/// A link that delivers so many bytes a second is of use, however late its messages are.
const BULK_BYTES_PER_SECOND: u64 = 64 << 10;

/// The kernel's view of the connection that carries the stream to a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TcpSample {
    pub round_trip: Duration,
    pub unsent_bytes: u32,
    /// Since the connection was opened. Both wrap.
    pub sent_segments: u32,
    pub resent_segments: u32,
}

/// The streams between this member and a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkTraffic {
    /// `None` without a TCP connection.
    pub outgoing: Option<TcpSample>,
    /// On the current stream from the peer, with the part of a message that has come so far.
    pub received_bytes: u64,
}

#[derive(Default)]
struct Segments {
    sent: u64,
    resent: u64,
}

/// The recent traffic with one peer.
#[derive(Default)]
pub(super) struct TrafficHistory(VecDeque<(Instant, LinkTraffic)>);

impl TrafficHistory {
    pub(super) fn add(&mut self, now: Instant, traffic: LinkTraffic) {
        // A delay shows in the vitals only when it is over, and then stays in their figures for a window.
        while self.0.pop_front_if(|(at, _)| now.since(*at) > WINDOW * 2).is_some() {}
        self.0.push_back((now, traffic));
    }

    fn samples(&self) -> impl DoubleEndedIterator<Item = (Instant, TcpSample)> {
        self.0.iter().filter_map(|(at, traffic)| Some((*at, traffic.outgoing?)))
    }

    /// Counts the segments that the samples from `since` on have added.
    fn segments(&self, since: Instant) -> Segments {
        let steps = self.samples().zip(self.samples().skip(1)).filter(|(_, (at, _))| *at >= since);
        // A count that falls belongs to a new connection.
        steps.fold(Segments::default(), |sum, ((_, old), (_, new))| Segments {
            sent: sum.sent + u64::from(new.sent_segments.saturating_sub(old.sent_segments)),
            resent: sum.resent + u64::from(new.resent_segments.saturating_sub(old.resent_segments)),
        })
    }

    /// Returns the round trip of the path, if delays beyond it come from this member's own backlog.
    pub(super) fn saturated_round_trip_ms(&self) -> Option<u32> {
        let (_, latest) = self.samples().next_back()?;
        let Segments { sent, resent } = self.segments(Instant(0));
        let is_sound = resent * 100 < sent * u64::from(RESENT_PERCENT_MAX);
        let had_backlog = self.samples().any(|(_, sample)| sample.unsent_bytes >= BACKLOG_BYTES);
        (had_backlog && is_sound).then(|| millis(latest.round_trip))
    }

    /// Returns whether the kernel has had to resend much of what it sent to the peer within the latest `span`.
    pub(super) fn is_lossy(&self, now: Instant, span: Duration) -> bool {
        let Segments { sent, resent } =
            self.segments(Instant(now.0.saturating_sub(u64::from(millis(span)) * 1000)));
        resent >= LOSSY_SEGMENTS_MIN && resent * 100 >= sent * LOSSY_PERCENT
    }

    /// Returns whether the peer has delivered plenty of data within the latest `span`.
    pub(super) fn delivers_bulk(&self, now: Instant, span: Duration) -> bool {
        let steps = self.0.iter().zip(self.0.iter().skip(1)).filter(|(_, (at, _))| now.since(*at) <= span);
        let bytes: u64 =
            steps.map(|((_, old), (_, new))| new.received_bytes.saturating_sub(old.received_bytes)).sum();
        bytes * 1000 >= BULK_BYTES_PER_SECOND * u64::from(millis(span))
    }
}
