//! Batching: for how long a request may wait for others to share its messages and flushes (thesis, 10.2.1).
//!
//! A batch of writes or a round of reads costs about as much for one request as for a hundred. So while earlier ones are in
//! flight, requests gather, until a response comes or a timer ends the hold.
//!
//! Between zones and regions, the response is a round trip away, and no request may wait for a round trip that is not its own.
//! There the hold is short. Where members are next to each other, a response is late only because the processors are busy. More
//! and smaller batches would make that worse, so there the timer is only a backstop.

use std::time::Duration;

use crate::paper::leader::Leading;
use crate::types::Instant;

/// The hold while few batches or rounds are in flight.
const SHORT_HOLD: Duration = Duration::from_micros(200);
/// From so many in flight on, the link is long. A longer hold then costs little, and keeps their number down.
const MANY_IN_FLIGHT: usize = 16;
const LONG_LINK_HOLD: Duration = Duration::from_micros(750);
/// The hold where responses are quick.
const BACKSTOP: Duration = Duration::from_millis(5);

/// Read rounds, or a follower's questions, that may be in flight. At one per hold, they cover a round trip around the earth.
pub(crate) const IN_FLIGHT_MAX: usize = 512;

/// A round trip or a flush within this time is quick.
const QUICK: Duration = Duration::from_micros(500);
/// Load makes most of them slow, but none quick. So a single quick one counts, for this long.
const QUICK_REMEMBERED: Duration = Duration::from_secs(10);

/// Whether something has lately been quick at least once.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quickness {
    until: Instant,
}

impl Quickness {
    /// Notes how long it took this time.
    pub fn note(&mut self, now: Instant, took: Duration) {
        if took <= QUICK {
            self.until = now.after(QUICK_REMEMBERED);
        }
    }

    /// Whether it counts as quick now.
    #[must_use]
    pub fn holds(self, now: Instant) -> bool {
        now < self.until
    }
}

/// The batches, rounds or questions that requests would follow.
#[derive(Clone, Copy)]
pub(crate) struct InFlight {
    pub(crate) count: usize,
    pub(crate) latest_sent_at: Instant,
    pub(crate) has_quick_responses: bool,
}

impl InFlight {
    /// Returns until when requests wait, or `None` if they have waited long enough.
    pub(crate) fn held_until(self, now: Instant) -> Option<Instant> {
        let hold = match self {
            Self { has_quick_responses: true, .. } => BACKSTOP,
            Self { count: ..MANY_IN_FLIGHT, .. } => SHORT_HOLD,
            Self { .. } => LONG_LINK_HOLD,
        };
        Some(self.latest_sent_at.after(hold)).filter(|end| now < *end)
    }
}

impl Leading<'_> {
    /// With each heartbeat: finds out whether a majority is next to this leader.
    pub(crate) fn measure_nearness(&mut self, now: Instant) {
        let is_near =
            |id| self.leader.progress.get(&id).is_some_and(|progress| progress.quick_echoes.holds(now));
        self.leader.has_near_quorum = self.node.is_quorum(|id| id == self.node.id || is_near(id));
    }
}
