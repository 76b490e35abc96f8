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
//! - A window holds as much as keeps its lane's latency within some slack, whatever the speed of disks and links (`window.rs`).
//!   The slack of the bulk lane is 50 ms. That of the small lane is in proportion to its latency without a queue.
//! - Sources share a window by deficit round robin.
//! - In the small lane, a source is exempt from the window while it is alone, or light: it has recently stayed within its allowance.
//! - A batch costs far more than a write in it. So while light writes come one at a time, the others join their batches and start
//!   none of their own, as in anticipatory disk scheduling. The next light write then finds the log idle.
//! - A narrow window does not help a source that has to queue itself. So each source may have a share in flight in any case,
//!   which grows with the demand of the lightest one (`demand.rs`).
//! - If the I/O threads are the bottleneck, the queue would form in front of them, where it cannot be reordered. So while small
//!   writes wait here, a write keeps its room until its response has been picked up.
//!
//! Each member admits its own clients' writes, so the same windows bound what a follower forwards.

mod demand;
#[cfg(test)]
mod tests;
mod window;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kuberaft_core::kv::command_bytes;
use kuberaft_raft::Proposal;
use kuberaft_types::{Instant, ProposalId, SMALL_REQUEST_BYTES};

use self::demand::Demands;
use self::window::{AppliedBatch, Slack, Window};

/// How long small writes may queue behind bulk writes in the log.
const BULK_SLACK: Duration = Duration::from_millis(50);
/// A connection has this many allowances, and no share is larger.
const CONNECTION_ALLOWANCES: usize = 18;
/// The smallest window and the smallest share are this fraction of an allowance.
const SMALLEST_PART: usize = 4;
/// A share is this fraction of the lightest source's demand. That source then queues too, and gets the same rate as the others.
const SHARE_PART: usize = 3;
/// This many writes fit into any window, so that one is replicated while the other is applied.
const ALWAYS_IN_FLIGHT: usize = 2;
/// A light source's next write is expected within this many target latencies. That covers a slow batch and the client's round trip.
const ANTICIPATED_LATENCIES: u32 = 3;
/// The limit of that wait. Slower batches mostly spend their time on the network, where they can overlap.
const ANTICIPATION_MAX: Duration = Duration::from_millis(10);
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
    /// A source is light while the cost that it has in the small lane stays within this.
    pub allowance_bytes: usize,
    /// The smallest window of the bulk lane.
    pub bulk_window_bytes_min: usize,
    /// By how much busy sources may raise the latency of the small lane while they share it, in percent.
    pub slack_percent: u16,
}

impl Default for LaneLimits {
    fn default() -> Self {
        Self {
            small_bytes_max: SMALL_REQUEST_BYTES,
            overhead_bytes: 1 << 10,
            allowance_bytes: 16 << 10,
            bulk_window_bytes_min: 2 << 20,
            slack_percent: 50,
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
    is_light: bool,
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
    /// Its source was light when it arrived.
    is_light: bool,
    arrived_at: Instant,
}

/// A source with writes in flight or in the queue.
#[derive(Debug, Default)]
struct SourceQueue {
    in_flight: usize,
    waiting_cost: usize,
    /// By order of arrival.
    waiting: BTreeMap<u64, Waiting>,
    deficit: usize,
}

#[derive(Debug)]
struct Lane {
    /// What any source may have in flight regardless of the window. It is zero unless several share the lane and writes wait.
    share: usize,
    window: Window,
    sources: BTreeMap<u64, SourceQueue>,
    /// The sources with waiting writes, in the order of their turns.
    round: VecDeque<u64>,
    /// Deadline, source and place of each waiting write.
    deadlines: BTreeSet<(Instant, u64, u64)>,
    waiting_cost: usize,
    in_flight: usize,
    writes_in_flight: usize,
    /// The parts of both that do not come from light sources.
    heavy_in_flight: usize,
    heavy_writes_in_flight: usize,
    /// When a write was last admitted that the smallest window would have kept out.
    crowded_at: Option<Instant>,
    /// When the last light write was admitted, unless it met another one in flight: those keep the log busy anyway.
    light_at: Option<Instant>,
}

/// The writes that wait for admission, and the windows of those in flight.
#[derive(Debug)]
pub(super) struct Lanes {
    limits: LaneLimits,
    /// The cost that may wait in each lane.
    waiting_max: usize,
    by_size: [Lane; 2],
    /// Of the small lane.
    demands: Demands,
    next_place: u64,
    resumes_at: Option<Instant>,
}

impl Lanes {
    pub(super) fn new(limits: LaneLimits, waiting_max: usize) -> Self {
        let small = Window::new(limits.allowance_bytes / SMALLEST_PART, Slack::Percent(limits.slack_percent));
        let bulk = Window::new(limits.bulk_window_bytes_min, Slack::Fixed(BULK_SLACK));
        let by_size = [small, bulk].map(Lane::new);
        Self { limits, waiting_max, by_size, demands: Demands::default(), next_place: 0, resumes_at: None }
    }

    /// Admits a write, queues it or refuses it.
    pub(super) fn arrive(&mut self, now: Instant, source: WriteSource, proposal: Proposal) -> Arrival {
        let (source, allowances) = match source {
            WriteSource::Client(source) => (source, 1),
            WriteSource::Connection(source) => (source, CONNECTION_ALLOWANCES),
            WriteSource::System => {
                let ticket = Ticket {
                    lane: None,
                    source: 0,
                    cost: 0,
                    is_light: false,
                    arrived_at: now,
                    admitted_at: now,
                };
                return Arrival::Admitted(proposal, ticket);
            }
        };
        let bytes = command_bytes(&proposal.command);
        let number = if bytes > self.limits.small_bytes_max { BULK } else { SMALL };
        let cost = bytes + self.limits.overhead_bytes;
        let lane = &mut self.by_size[number];
        let queue = lane.sources.entry(source).or_default();
        let (in_flight, waits) = (queue.in_flight, !queue.waiting.is_empty());
        let demand = in_flight + queue.waiting_cost + cost;
        let is_light = number == SMALL
            && self.demands.note(now, source, demand) <= self.limits.allowance_bytes * allowances;
        let is_exempt = is_light || (number == SMALL && !self.demands.is_shared());
        let write = Waiting { proposal, cost, is_light, arrived_at: now };
        let fits = || in_flight < lane.share || (lane.round.is_empty() && lane.has_room(cost));
        if !waits && (is_exempt || (fits() && !lane.awaits_light(now))) {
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
        let queue = lane.sources.entry(source).or_default();
        queue.waiting_cost += cost;
        queue.waiting.insert(self.next_place, write);
        Arrival::Queued
    }

    /// Admits the waiting writes that fit, the small ones first.
    pub(super) fn admit(&mut self, now: Instant, mut admitted: impl FnMut(Proposal, Ticket)) {
        let is_shared = self.demands.is_shared();
        self.by_size[SMALL].share =
            if is_shared && !self.by_size[SMALL].round.is_empty() { self.share() } else { 0 };
        for (number, lane) in self.by_size.iter_mut().enumerate() {
            let is_limited = is_shared || number == BULK;
            if is_limited && lane.awaits_light(now) {
                continue;
            }
            while let Some(source) = lane.below_share().or_else(|| lane.next_in_turn(is_limited)) {
                let write = lane.take(source, None);
                let (proposal, ticket) = lane.launch(number, now, source, write);
                admitted(proposal, ticket);
            }
        }
        let small = &self.by_size[SMALL];
        self.resumes_at = small.anticipation_end().filter(|end| now < *end && !small.round.is_empty());
    }

    /// When to call [`Lanes::admit`] again if nothing else happens.
    pub(super) fn resumes_at(&self) -> Option<Instant> {
        self.resumes_at
    }

    /// What each source may have in flight in the small lane, whatever the window.
    fn share(&self) -> usize {
        let least = self.demands.least(self.by_size[SMALL].window.size_min() * SHARE_PART) / SHARE_PART;
        least.min(self.limits.allowance_bytes * CONNECTION_ALLOWANCES)
    }

    /// Whether the small lane holds writes back, and one of these writes is in it.
    pub(super) fn is_contended(&self, tickets: &[Ticket]) -> bool {
        !self.by_size[SMALL].round.is_empty() && tickets.iter().any(|ticket| ticket.lane == Some(SMALL))
    }

    /// Releases the room of writes that were applied or, if not `is_applied`, have failed.
    pub(super) fn finish(&mut self, now: Instant, tickets: &[Ticket], is_applied: bool) {
        for (number, lane) in self.by_size.iter_mut().enumerate() {
            // Writes are indivisible, so a window counts as full once one waits. Otherwise it could not grow by less than a write.
            let in_flight = lane.in_flight.max(if lane.round.is_empty() { 0 } else { lane.window.size() });
            let mut is_drained = true;
            let (mut cost, mut count, mut latencies) = (0, 0, Duration::ZERO);
            for ticket in tickets.iter().filter(|ticket| ticket.lane == Some(number)) {
                lane.release(ticket);
                is_drained &= lane.crowded_at.is_none_or(|at| at < ticket.admitted_at);
                (cost, count) = (cost + ticket.cost, count + 1);
                latencies += now.since(ticket.admitted_at);
            }
            if is_applied && count > 0 {
                lane.window.on_applied(
                    now,
                    &AppliedBatch { cost, latency: latencies / count, in_flight, is_drained },
                );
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
    fn new(window: Window) -> Self {
        Self {
            share: 0,
            window,
            sources: BTreeMap::new(),
            round: VecDeque::new(),
            deadlines: BTreeSet::new(),
            waiting_cost: 0,
            in_flight: 0,
            writes_in_flight: 0,
            heavy_in_flight: 0,
            heavy_writes_in_flight: 0,
            crowded_at: None,
            light_at: None,
        }
    }

    fn has_room(&self, cost: usize) -> bool {
        self.writes_in_flight < ALWAYS_IN_FLIGHT || self.in_flight + cost <= self.window.size()
    }

    /// Until when a light source's next write is expected.
    fn anticipation_end(&self) -> Option<Instant> {
        Some(self.light_at?.after((self.window.latency()? * ANTICIPATED_LATENCIES).min(ANTICIPATION_MAX)))
    }

    /// Whether other writes wait for that. They go along with one that is admitted at `now`.
    fn awaits_light(&self, now: Instant) -> bool {
        self.light_at != Some(now) && self.anticipation_end().is_some_and(|end| now < end)
    }

    /// Whether clearly more is in flight than the shares and the smallest window would admit.
    fn is_crowded(&self) -> bool {
        let smallest = (self.window.size_min() * 3 / 2).max(self.share * (self.round.len() + 1));
        self.heavy_writes_in_flight > ALWAYS_IN_FLIGHT.max(self.round.len() + 1)
            && self.heavy_in_flight > smallest
    }

    /// A waiting source that may send regardless of the window.
    fn below_share(&self) -> Option<u64> {
        let mut round = self.round.iter().copied().take_while(|_| self.share > 0);
        round.find(|source| self.sources[source].in_flight < self.share)
    }

    /// The source whose first write is next by deficit round robin, if the window has room for it. That write is charged.
    fn next_in_turn(&mut self, is_limited: bool) -> Option<u64> {
        let quantum = (self.window.size_min() / 4).max(1);
        loop {
            let source = *self.round.front()?;
            let queue = self.sources.get_mut(&source).expect("a source in the round has a queue");
            let cost = queue.waiting.values().next().expect("a source in the round waits").cost;
            if let Some(deficit) = queue.deficit.checked_sub(cost) {
                let fits = !is_limited || self.has_room(cost);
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
        queue.waiting_cost -= write.cost;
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
        let Waiting { proposal, cost, is_light, arrived_at } = write;
        self.sources.entry(source).or_default().in_flight += cost;
        self.in_flight += cost;
        self.writes_in_flight += 1;
        if is_light {
            self.light_at = (self.writes_in_flight == self.heavy_writes_in_flight + 1).then_some(now);
        } else {
            self.heavy_in_flight += cost;
            self.heavy_writes_in_flight += 1;
        }
        if self.is_crowded() {
            self.crowded_at = Some(now);
        }
        (proposal, Ticket { lane: Some(number), source, cost, is_light, arrived_at, admitted_at: now })
    }

    fn release(&mut self, ticket: &Ticket) {
        self.in_flight -= ticket.cost;
        self.writes_in_flight -= 1;
        if !ticket.is_light {
            self.heavy_in_flight -= ticket.cost;
            self.heavy_writes_in_flight -= 1;
        }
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
