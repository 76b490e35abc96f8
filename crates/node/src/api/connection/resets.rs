//! Tells a storm of HTTP/2 stream resets (CVE-2023-44487) from calls that timed out.
//!
//! Both reset streams that the node has not seen yet. After a pause of the node, that happens once for each call that
//! was in flight; a storm continues. The HTTP library limits such resets within one turn of the connection, and this
//! module limits their rate. Cancelling a call that the node has begun never counts.

use std::time::{Duration, Instant};

/// Unseen resets within one turn of the connection.
pub(super) const BURST_MAX: usize = 1_024;
/// Each unseen reset is a debt of this time, so 500 in a second can go on for ever.
const COST: Duration = Duration::from_millis(2);
/// The debt of two full bursts.
const DEBT_MAX: Duration = Duration::from_millis(4_096);
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
/// `GOAWAY` with `ENHANCE_YOUR_CALM`, by which any stream may have been processed (RFC 9113, 6.8).
pub(super) const CALM_DOWN: &[u8] = b"\0\0\x17\x07\0\0\0\0\0\x7f\xff\xff\xff\0\0\0\x0btoo_many_resets";

/// Follows the frames that a client sends.
#[derive(Default)]
pub(super) struct ResetMeter {
    newest_stream: u32,
    /// Streams up to this one came in an earlier turn.
    seen_stream: u32,
    debt_ends: Option<Instant>,
    is_storm: bool,
}

impl ResetMeter {
    pub(super) fn on_frame(&mut self, kind: u8, stream: u32, now: impl FnOnce() -> Instant) {
        if kind == HEADERS {
            self.newest_stream = self.newest_stream.max(stream);
        } else if kind == RST_STREAM && stream > self.seen_stream {
            let now = now();
            let debt_ends = self.debt_ends.map_or(now, |ends| ends.max(now)) + COST;
            self.is_storm |= debt_ends - now > DEBT_MAX;
            self.debt_ends = Some(debt_ends);
        }
    }

    /// Call it when there is nothing more to read: the HTTP library begins the new requests then.
    pub(super) fn end_turn(&mut self) {
        self.seen_stream = self.newest_stream;
    }

    pub(super) fn is_storm(&self) -> bool {
        self.is_storm
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether 20 rounds of 1,000 calls, each reset, are a storm.
    fn is_storm(between_rounds: Duration, are_seen: bool) -> bool {
        let (mut meter, start) = (ResetMeter::default(), Instant::now());
        for stream in 1..=20_000 {
            let now = || start + between_rounds * (stream / 1_000);
            meter.on_frame(HEADERS, stream, now);
            if are_seen {
                meter.end_turn();
            }
            meter.on_frame(RST_STREAM, stream, now);
        }
        meter.is_storm()
    }

    #[test]
    fn only_unseen_resets_at_a_sustained_rate_are_a_storm() {
        assert!(is_storm(Duration::from_millis(100), false));
        assert!(!is_storm(Duration::from_secs(2), false));
        assert!(!is_storm(Duration::ZERO, true));
    }
}
