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

/// The recent traffic with one peer.
#[derive(Default)]
pub(super) struct TrafficHistory(VecDeque<(Instant, LinkTraffic)>);

impl TrafficHistory {
    pub(super) fn add(&mut self, now: Instant, traffic: LinkTraffic) {
        // A delay shows in the vitals only when it is over, and then stays in their figures for a window.
        while self.0.pop_front_if(|(at, _)| now.since(*at) > WINDOW * 2).is_some() {}
        self.0.push_back((now, traffic));
    }

    /// Returns the round trip of the path, if delays beyond it come from this member's own backlog.
    pub(super) fn saturated_round_trip_ms(&self) -> Option<u32> {
        let samples = || self.0.iter().filter_map(|(_, traffic)| traffic.outgoing);
        let latest = samples().next_back()?;
        let grown = |count: fn(TcpSample) -> u32| -> u64 {
            // A count that falls belongs to a new connection.
            let steps =
                samples().zip(samples().skip(1)).map(|(old, new)| count(new).saturating_sub(count(old)));
            steps.map(u64::from).sum()
        };
        let sent = grown(|sample| sample.sent_segments);
        let is_sound = grown(|sample| sample.resent_segments) * 100 < sent * u64::from(RESENT_PERCENT_MAX);
        let had_backlog = samples().any(|sample| sample.unsent_bytes >= BACKLOG_BYTES);
        (had_backlog && is_sound).then(|| millis(latest.round_trip))
    }

    /// Returns whether the peer has delivered plenty of data within the latest `span`.
    pub(super) fn delivers_bulk(&self, now: Instant, span: Duration) -> bool {
        let steps = self.0.iter().zip(self.0.iter().skip(1)).filter(|(_, (at, _))| now.since(*at) <= span);
        let bytes: u64 =
            steps.map(|((_, old), (_, new))| new.received_bytes.saturating_sub(old.received_bytes)).sum();
        bytes * 1000 >= BULK_BYTES_PER_SECOND * u64::from(millis(span))
    }
}
