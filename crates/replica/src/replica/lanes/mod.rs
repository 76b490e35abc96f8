//! Admission control for this node's writes: lanes, windows and fair shares.
//!
//! Nothing can overtake in the log. So a write waits here, where it can be reordered and can still expire as "not applied",
//! and only a window of writes is in flight: admitted to the core, and not yet applied on this node.
//!
//! ```text
//!             ┌─ system ──────────────────────────────────┐
//!   writes ───┼─ small: a queue per source ─▶ window ─────┼──▶ core: append, or forward to the leader
//!             └─ bulk:  a queue per source ─▶ window ─────┘
//! ```
//!
//! - A window is what its lane applied within the last round trip plus some slack. By Little's law, writes then queue in the
//!   log for no longer than that slack, whatever the speed of disks and links. The estimate of the round trip rises only while
//!   the lane is almost empty, so the lane's own queueing does not inflate it.
//! - The slack of the bulk lane is 50 ms. That of the small lane is half a round trip, and a source that has the small
//!   lane to itself is not limited at all.
//! - Sources share a window by deficit round robin. In the small lane, each source also has an allowance outside the window,
//!   so a light source never waits for a heavy one.
//!
//! - If the I/O threads are the bottleneck, the queue would form in front of them, where it cannot be reordered. So while a
//!   source is above its allowance, a write keeps its room until its response has been picked up.
//!
//! Each member admits its own clients' writes, so the same windows bound what a follower forwards.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::raft::Proposal;
use crate::types::{Instant, ProposalId, SMALL_REQUEST_BYTES};

/// How long small writes may queue behind bulk writes in the log.
const BULK_SLACK: Duration = Duration::from_millis(50);
/// A lane counts as shared for this long after it has seen two sources.
const SHARED_FOR: Duration = Duration::from_secs(2);
/// A connection has this many allowances.
const CONNECTION_ALLOWANCES: usize = 18;
/// This many writes fit into any window, so that one is replicated while the other is applied.
const ALWAYS_IN_FLIGHT: usize = 2;
const SMALL: usize = 0;
const BULK: usize = 1;

/// Whose share a write counts against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteSource {
    /// The node's own upkeep, such as lease renewals and expiries. It never waits, so its sender must bound it.
    System,
    /// A user, identified by any number.
    Client(u64),
    /// A connection without a user. Its allowance is larger, because it may carry a whole application.
    Connection(u64),
}

impl Default for WriteSource {
    fn default() -> Self {
        Self::Client(0)
    }
}

/// The sizes that admission control works with. A write's cost is its length plus `overhead_bytes`.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct LaneLimits {
    /// Longer commands go to the bulk lane.
    pub small_bytes_max: usize,
    /// The fixed work of a request, as the number of bytes that take as much CPU time.
    pub overhead_bytes: usize,
    /// The cost that each source may have in flight in the small lane, and that lane's smallest window.
    pub allowance_bytes: usize,
    /// The smallest window of the bulk lane.
    pub bulk_window_bytes_min: usize,
}

impl Default for LaneLimits {
    fn default() -> Self {
        Self {
            small_bytes_max: SMALL_REQUEST_BYTES,
            overhead_bytes: 1 << 10,
            allowance_bytes: 16 << 10,
            bulk_window_bytes_min: 2 << 20,
        }
    }
}

/// The room that an admitted write takes. It must come back through [`Lanes::finish`].
#[derive(Debug)]
pub(super) struct Ticket {
    /// `None` in the system lane.
    lane: Option<usize>,
    source: u64,
    cost: usize,
    pub(super) arrived_at: Instant,
    pub(super) admitted_at: Instant,
}

/// What becomes of a write that arrives.
#[derive(Debug)]
pub(super) enum Arrival {
    Admitted(Proposal, Ticket),
    Queued,
    /// Its lane holds too much.
    Refused,
}

#[derive(Debug)]
struct Waiting {
    proposal: Proposal,
    cost: usize,
    arrived_at: Instant,
}

/// A source with writes in flight or in the queue.
#[derive(Debug, Default)]
struct SourceQueue {
    allowance: usize,
    in_flight: usize,
    /// By order of arrival.
    waiting: BTreeMap<u64, Waiting>,
    deficit: usize,
}

#[derive(Debug, Default)]
struct Lane {
    allowance: usize,
    window_min: usize,
    sources: BTreeMap<u64, SourceQueue>,
    /// The sources with waiting writes, in the order of their turns.
    round: VecDeque<u64>,
    /// Deadline, source and place of each waiting write.
    deadlines: BTreeSet<(Instant, u64, u64)>,
    waiting_cost: usize,
    in_flight: usize,
    writes_in_flight: usize,
    /// The cost that was applied recently, the oldest first, and its sum.
    applied: VecDeque<(Instant, usize)>,
    applied_cost: usize,
    round_trip: Option<Duration>,
    last_source: Option<u64>,
    shared_until: Instant,
}

/// The writes that wait for admission, and the windows of those in flight.
#[derive(Debug)]
pub(super) struct Lanes {
    limits: LaneLimits,
    /// The cost that may wait in each lane.
    waiting_max: usize,
    by_size: [Lane; 2],
    next_place: u64,
}

impl Lanes {
    pub(super) fn new(limits: LaneLimits, waiting_max: usize) -> Self {
        let lane = |allowance, window_min| Lane { allowance, window_min, ..Lane::default() };
        let by_size =
            [lane(limits.allowance_bytes, limits.allowance_bytes), lane(0, limits.bulk_window_bytes_min)];
        Self { limits, waiting_max, by_size, next_place: 0 }
    }

    /// Admits a write, queues it or refuses it.
    pub(super) fn arrive(&mut self, now: Instant, source: WriteSource, proposal: Proposal) -> Arrival {
        let (source, allowances) = match source {
            WriteSource::Client(source) => (source, 1),
            WriteSource::Connection(source) => (source, CONNECTION_ALLOWANCES),
            WriteSource::System => {
                let ticket = Ticket { lane: None, source: 0, cost: 0, arrived_at: now, admitted_at: now };
                return Arrival::Admitted(proposal, ticket);
            }
        };
        let number = if proposal.command.len() > self.limits.small_bytes_max { BULK } else { SMALL };
        let cost = proposal.command.len() + self.limits.overhead_bytes;
        let (lane, write) = (&mut self.by_size[number], Waiting { proposal, cost, arrived_at: now });
        if lane.last_source.replace(source).is_some_and(|last| last != source) {
            lane.shared_until = now.after(SHARED_FOR);
        }
        let allowance = lane.allowance * allowances;
        let queue =
            lane.sources.entry(source).or_insert_with(|| SourceQueue { allowance, ..SourceQueue::default() });
        let (in_flight, waits) = (queue.in_flight, !queue.waiting.is_empty());
        if !waits && (in_flight < allowance || (lane.round.is_empty() && lane.has_room(number, now, cost))) {
            let (proposal, ticket) = lane.launch(number, now, source, write);
            return Arrival::Admitted(proposal, ticket);
        }
        // Half of the queue is kept for sources that have nothing in it.
        if lane.waiting_cost >= if waits { self.waiting_max / 2 } else { self.waiting_max } {
            lane.drop_if_idle(source);
            return Arrival::Refused;
        }
        if !waits {
            lane.round.push_back(source);
        }
        self.next_place += 1;
        lane.waiting_cost += cost;
        lane.deadlines.insert((write.proposal.deadline, source, self.next_place));
        lane.sources.entry(source).or_default().waiting.insert(self.next_place, write);
        Arrival::Queued
    }

    /// Admits the waiting writes that fit, the small ones first.
    pub(super) fn admit(&mut self, now: Instant, mut admitted: impl FnMut(Proposal, Ticket)) {
        for (number, lane) in self.by_size.iter_mut().enumerate().filter(|(_, lane)| !lane.round.is_empty()) {
            while let Some(source) = lane.below_allowance().or_else(|| lane.next_in_turn(number, now)) {
                let write = lane.take(source, None);
                let (proposal, ticket) = lane.launch(number, now, source, write);
                admitted(proposal, ticket);
            }
        }
    }

    /// Whether one of these writes comes from a source that has more than its allowance of a shared lane.
    pub(super) fn has_heavy_source(&self, now: Instant, tickets: &[Ticket]) -> bool {
        let lane = &self.by_size[SMALL];
        let is_heavy = |ticket: &Ticket| {
            let queue = lane.sources.get(&ticket.source).filter(|_| ticket.lane == Some(SMALL));
            queue.is_some_and(|queue| queue.in_flight > queue.allowance || !queue.waiting.is_empty())
        };
        // A heavy source has most writes of a batch, so a sample finds it.
        now < lane.shared_until && tickets.iter().step_by(8).any(is_heavy)
    }

    /// Measures the round trip on writes that were applied just now.
    pub(super) fn measure(&mut self, now: Instant, tickets: &[Ticket]) {
        for (number, lane) in self.by_size.iter_mut().enumerate() {
            let Some(newest) = tickets.iter().rfind(|ticket| ticket.lane == Some(number)) else { continue };
            let is_light = lane.in_flight <= lane.window_min + lane.allowance
                || lane.writes_in_flight <= ALWAYS_IN_FLIGHT;
            // It rises slowly, so that one slow flush does not widen the window for good.
            let bound = lane
                .round_trip
                .map(|known| if is_light { known + known / 8 + Duration::from_micros(10) } else { known });
            lane.round_trip = Some(now.since(newest.admitted_at).min(bound.unwrap_or(Duration::MAX)));
        }
    }

    /// Releases the room of writes that were applied or, if not `is_applied`, have failed.
    pub(super) fn finish(&mut self, now: Instant, tickets: &[Ticket], is_applied: bool) {
        for (number, lane) in self.by_size.iter_mut().enumerate() {
            let mut cost = 0;
            for ticket in tickets.iter().filter(|ticket| ticket.lane == Some(number)) {
                lane.release(ticket);
                cost += ticket.cost;
            }
            if is_applied && cost > 0 {
                lane.applied.push_back((now, cost));
                lane.applied_cost += cost;
                lane.forget(number, now);
            }
        }
    }

    /// Takes a waiting write whose deadline has passed.
    pub(super) fn take_expired(&mut self, now: Instant) -> Option<ProposalId> {
        self.by_size.iter_mut().find_map(|lane| {
            let (_, source, place) = *lane.deadlines.first().filter(|(deadline, ..)| *deadline <= now)?;
            let id = lane.take(source, Some(place)).proposal.id;
            lane.drop_if_idle(source);
            Some(id)
        })
    }

    /// When the first waiting write expires, if any waits.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.by_size.iter().filter_map(|lane| lane.deadlines.first().map(|(deadline, ..)| *deadline)).min()
    }

    /// How many writes wait.
    pub(super) fn len(&self) -> usize {
        self.by_size.iter().map(|lane| lane.deadlines.len()).sum()
    }

    /// Panics if room is still taken although no write is left.
    pub(super) fn assert_idle(&self) {
        for lane in &self.by_size {
            let is_idle = lane.in_flight + lane.waiting_cost + lane.writes_in_flight == 0;
            assert!(
                is_idle && lane.sources.is_empty() && lane.round.is_empty(),
                "no write is left of {lane:?}"
            );
        }
    }
}

impl Lane {
    /// Drops what was applied before the window's horizon.
    fn forget(&mut self, number: usize, now: Instant) {
        let round_trip = self.round_trip.unwrap_or_default();
        let horizon = round_trip + if number == BULK { BULK_SLACK } else { round_trip / 2 };
        while let Some((_, cost)) = self.applied.pop_front_if(|(at, _)| now.since(*at) > horizon) {
            self.applied_cost -= cost;
        }
    }

    fn has_room(&mut self, number: usize, now: Instant, cost: usize) -> bool {
        self.forget(number, now);
        (number == SMALL && now >= self.shared_until)
            || self.writes_in_flight < ALWAYS_IN_FLIGHT
            || self.in_flight + cost <= self.applied_cost.max(self.window_min)
    }

    /// A waiting source that may send regardless of the window.
    fn below_allowance(&self) -> Option<u64> {
        let mut round = self.round.iter().copied().take_while(|_| self.allowance > 0);
        round.find(|source| self.sources[source].in_flight < self.sources[source].allowance)
    }

    /// The source whose first write is next by deficit round robin, if the window has room for it. That write is charged.
    fn next_in_turn(&mut self, number: usize, now: Instant) -> Option<u64> {
        let quantum = (self.window_min / 4).max(1);
        loop {
            let source = *self.round.front()?;
            let queue = self.sources.get_mut(&source).expect("a source in the round has a queue");
            let cost = queue.waiting.values().next().expect("a source in the round waits").cost;
            if let Some(deficit) = queue.deficit.checked_sub(cost) {
                let fits = self.has_room(number, now, cost);
                return fits.then(|| {
                    self.sources.entry(source).or_default().deficit = deficit;
                    source
                });
            }
            queue.deficit += quantum;
            self.round.rotate_left(1);
        }
    }

    /// Removes the write at `place` from a source's queue, or its first one.
    fn take(&mut self, source: u64, place: Option<u64>) -> Waiting {
        let queue = self.sources.get_mut(&source).expect("a waiting write has a queue");
        let taken = match place {
            Some(place) => queue.waiting.remove_entry(&place),
            None => queue.waiting.pop_first(),
        };
        let (place, write) = taken.expect("the write waits");
        if queue.waiting.is_empty() {
            queue.deficit = 0;
            // Unless it has expired, it is the first.
            self.round.iter().position(|other| *other == source).and_then(|at| self.round.remove(at));
        }
        self.deadlines.remove(&(write.proposal.deadline, source, place));
        self.waiting_cost -= write.cost;
        write
    }

    fn launch(&mut self, number: usize, now: Instant, source: u64, write: Waiting) -> (Proposal, Ticket) {
        let Waiting { proposal, cost, arrived_at } = write;
        self.sources.entry(source).or_default().in_flight += cost;
        self.in_flight += cost;
        self.writes_in_flight += 1;
        (proposal, Ticket { lane: Some(number), source, cost, arrived_at, admitted_at: now })
    }

    fn release(&mut self, ticket: &Ticket) {
        self.in_flight -= ticket.cost;
        self.writes_in_flight -= 1;
        let queue =
            self.sources.get_mut(&ticket.source).expect("a source with a write in flight has a queue");
        queue.in_flight -= ticket.cost;
        if queue.in_flight == 0 {
            self.drop_if_idle(ticket.source);
        }
    }

    fn drop_if_idle(&mut self, source: u64) {
        if self.sources.get(&source).is_some_and(|queue| queue.in_flight == 0 && queue.waiting.is_empty()) {
            self.sources.remove(&source);
        }
    }
}
