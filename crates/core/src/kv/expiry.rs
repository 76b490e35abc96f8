//! When leases end. The state has no clock: every node counts the time of all leases, and the one that leads ends them.
//!
//! On each node, a lease's time begins when the node applies the entry that granted or renewed it. That is never before the
//! client sent its request, so no lease ends early, whichever node leads. A new leader continues to count and does not give
//! each lease its whole time again. Only a node that restarts must begin again. For that case, the leader notes in the log
//! how much time is left of leases that nobody renews. Until then, [renewals in memory](super::renewals) extend a lease too.
//!
//! The clock runs only while clients could renew: a leader is known, and the log accepts and commits entries.

use std::collections::BTreeSet;
use std::time::Duration;

use kuberaft_raft::LeaseVersion;
use kuberaft_types::{Instant, LeaseId, LogIndex, NodeId, Term};

use super::renewals::{CountTime, Countdown};
use super::{Action, LeaseRecord, RENEWAL_LEVEL, RenewalTable, Renewals, View};

/// Most leases that one count looks at. Clients' requests wait for it.
const LOOKS_MAX: usize = 1_024;
/// Most leases that one count ends or notes. Clients' writes wait for those entries.
const LEASES_MAX: usize = 200;
/// An entry that deletes this many keys ends no further lease.
const KEYS_MAX: usize = 4_096;
/// The time that is left is noted of leases that live this long at least.
const NOTED_SECONDS_MIN: u64 = 10;
/// It is noted once half of it has passed, and at least this often. Otherwise weekly restarts would keep a lease of a month for ever.
const NOTE_INTERVAL_MAX: Duration = Duration::from_hours(1);
/// The state does not list the leases that were revoked, so their countdowns are searched for. That begins when there is one for
/// so many leases, which is also the number of lookups that each one costs.
const LEASES_PER_REVOKED: u64 = 8;
/// The end of a lease is proposed again after this time, if the lease is still there.
const RETRY: Duration = Duration::from_secs(1);
/// In this time, clients find a new leader.
const NEW_LEADER_GRACE: Duration = Duration::from_secs(1);

/// The leader that a node knows of, with its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KnownLeader {
    /// None that clients could reach: leases cannot be renewed.
    Nobody,
    /// Another node.
    Other(Term),
    /// This node.
    This(Term),
}

impl KnownLeader {
    /// What the node `id` knows in this term. It `has_quorum` if, as the leader, a majority answers it or, as a follower, it
    /// hears the leader.
    #[must_use]
    pub fn new(id: NodeId, term: Term, leader: Option<NodeId>, has_quorum: bool) -> Self {
        match leader {
            Some(leader) if has_quorum && leader == id => Self::This(term),
            Some(_) if has_quorum => Self::Other(term),
            _ => Self::Nobody,
        }
    }
}

/// What a node sees of the log when it counts.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogProgress {
    /// Last entry known to be committed.
    pub commit_index: LogIndex,
    /// Last entry of the node's log.
    pub last_index: LogIndex,
    /// The state of the count has at least the entries up to this one.
    pub applied_index: LogIndex,
    /// Whether the node accepts no entries, or has refused a renewal since the previous count.
    pub refuses: bool,
}

/// The time that leases have left.
#[derive(Debug, Default)]
pub struct LeaseTimer {
    term: Term,
    /// Time in which clients could renew leases. `Countdown` and `queue` have instants of this clock.
    clock: Instant,
    /// The clock has counted up to here, by the node's time; later than now, it stands still until then.
    counted_to: Instant,
    /// As of the previous count.
    progress: LogProgress,
    /// The previous count found no lease, so no client needs time to find a new leader.
    had_no_leases: bool,
    /// What entries up to this one did to leases is known.
    seen: LogIndex,
    /// When to look at which lease. A renewal leaves it as it is, which makes the look too early.
    queue: BTreeSet<(Instant, LeaseId)>,
    /// Where the search for revoked leases continues, while one is under way.
    search_from: Option<LeaseId>,
    /// It has the countdowns too, because the leader's core tells them to followers.
    renewals: Renewals,
    /// The renewals that begin at the next count.
    taken: Option<CountTime>,
    /// When `clock` allows a change of leaders to pause it again.
    next_grace: Instant,
    /// Whether the latest count was a leader's, which knew of all renewals. Only that one looks at the queue.
    decides: bool,
}

/// What a leader has to propose.
#[derive(Debug, Default)]
struct DueLeases {
    ended: Vec<(LeaseId, LogIndex)>,
    keys: usize,
    idle: Vec<(LeaseId, LogIndex, u64)>,
}

impl LeaseTimer {
    /// A timer that also counts these renewals.
    #[must_use]
    pub fn new(renewals: Renewals) -> Self {
        Self { renewals, ..Self::default() }
    }

    /// Lets the renewals in memory so far begin at the next count. Call it before reading the time for that count.
    pub fn take_renewals(&mut self) {
        self.taken.get_or_insert_with(|| self.renewals.lock().cut());
    }

    /// Excludes the time since the previous count if renewals were refused meanwhile, or if entries waited and none was
    /// committed. Call it before each [`LeaseTimer::count`].
    pub fn observe(&mut self, now: Instant, progress: LogProgress) {
        let before = std::mem::replace(&mut self.progress, progress);
        let is_stalled =
            before.commit_index < before.last_index && progress.commit_index == before.commit_index;
        if is_stalled || before.refuses || progress.refuses {
            self.counted_to = self.counted_to.max(now);
        }
    }

    /// Counts the time up to `now`. Returns what this node must propose if it leads. To be called regularly on every node,
    /// and again soon while it [is behind](LeaseTimer::is_behind).
    pub fn count(&mut self, now: Instant, leader: KnownLeader, state: &View) -> Vec<Action> {
        if state.access().follow().is_passive() {
            // Renewals go to the source, or clients are moving. All countdowns begin again afterwards.
            self.renewals.lock().set_clock(self.clock, self.taken.take());
            for (_, id) in &self.queue {
                self.renewals.lock().set_countdown(*id, None);
            }
            *self = Self { counted_to: now, clock: self.clock, ..Self::new(self.renewals.clone()) };
            return Vec::new();
        }
        let leads = matches!(leader, KnownLeader::This(_));
        self.decides = leads && !self.renewals.lock().is_taking_over();
        if leads && !self.decides {
            // The ages that it collects would otherwise be out of date when it uses them.
            self.counted_to = self.counted_to.max(now);
        }
        self.move_clock(now, leader);
        self.renewals.lock().set_clock(self.clock, self.taken.take());
        if std::mem::replace(&mut self.had_no_leases, state.lease_count() == 0) {
            self.counted_to = now;
        }
        self.learn(state);
        self.forget_revoked(state);
        let mut due = DueLeases::default();
        for _ in 0..LOOKS_MAX {
            if due.has_room()
                && self.has_due_lease()
                && let Some((_, id)) = self.queue.pop_first()
            {
                self.look_at(id, state, &mut due);
            } else {
                break;
            }
        }
        due.into_actions(self.term, state)
    }

    /// Whether the last count has left leases whose time has come, or revoked ones that are not forgotten yet.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.has_due_lease() || self.search_from.is_some()
    }

    fn has_due_lease(&self) -> bool {
        self.decides && self.queue.first().is_some_and(|(at, _)| *at <= self.clock)
    }

    /// How long a lease still lives; zero if it is about to end. `None` if there is no such lease. A follower must first have
    /// asked its leader for the lease's last renewal.
    #[must_use]
    pub fn remaining(&self, id: LeaseId, state: &View) -> Option<Duration> {
        let lease = state.lease(id)?.record();
        // Of a later change it will only learn when it counts: the time of the lease must not begin before that.
        let table = self.renewals.lock();
        let known = table.countdown(id).filter(|known| known.set_by == lease.index);
        let ends_at = known.map(|known| if self.decides { known.ends_at } else { known.shown_end });
        let counted = ends_at.map_or(Duration::from_secs(lease.remaining_seconds), |at| at.since(self.clock));
        Some(TimeLeft::of(lease, counted, &table).assumed)
    }

    fn move_clock(&mut self, now: Instant, leader: KnownLeader) {
        match leader {
            KnownLeader::Nobody => self.counted_to = now.after(NEW_LEADER_GRACE),
            KnownLeader::Other(term) | KnownLeader::This(term) => {
                // Quick transfers keep no client from renewing, and a series of them must not stop the clock.
                if std::mem::replace(&mut self.term, term) != term && self.clock >= self.next_grace {
                    self.next_grace = self.clock.after(NEW_LEADER_GRACE);
                    self.counted_to = now.after(NEW_LEADER_GRACE);
                }
                self.clock = self.clock.after(now.since(self.counted_to));
                self.counted_to = self.counted_to.max(now);
            }
        }
    }

    /// Takes over what changed since the last call.
    fn learn(&mut self, state: &View) {
        for lease in state.leases_changed_after(self.seen) {
            let LeaseRecord { index, id, remaining_seconds, .. } = *lease.record();
            self.seen = index;
            // Locked for each lease, because there may be a million.
            let mut table = self.renewals.lock();
            let known = table.countdown(id);
            // Between two counts, another leader may have applied a renewal and then a note. This node's own count is only
            // certain if the note is the one that it proposed.
            let own = known.filter(|known| known.proposed_seconds == remaining_seconds);
            let ends_at = state.rules().ends_at(lease.record(), self.clock, own.map(|own| own.ends_at));
            let queued_at = match known {
                Some(known) if known.queued_at <= ends_at => known.queued_at,
                _ => {
                    let at = if remaining_seconds < NOTED_SECONDS_MIN {
                        ends_at
                    } else {
                        self.clock.after(note_interval(remaining_seconds))
                    };
                    if let Some(known) = known {
                        self.queue.remove(&(known.queued_at, id));
                    }
                    self.queue.insert((at, id));
                    at
                }
            };
            let countdown =
                Countdown { set_by: index, ends_at, shown_end: ends_at, queued_at, proposed_seconds: 0 };
            table.set_countdown(id, Some(countdown));
        }
    }

    /// Takes a step of the search for revoked leases, which would otherwise stay until their next look.
    fn forget_revoked(&mut self, state: &View) {
        let revoked = (self.renewals.lock().len() as u64).saturating_sub(state.lease_count());
        let is_due = revoked * LEASES_PER_REVOKED > state.lease_count();
        let Some(from) = self.search_from.or(is_due.then_some(LeaseId(0))) else { return };
        let (missing, next_from) = self.renewals.missing_from(from, state);
        self.search_from = next_from;
        for id in missing {
            if let Some(countdown) = self.renewals.lock().forget(id, self.progress.applied_index) {
                self.queue.remove(&(countdown.queued_at, id));
            }
        }
    }

    /// Looks at a lease whose time in the queue has come.
    fn look_at(&mut self, id: LeaseId, state: &View, due: &mut DueLeases) {
        // Locked until the lease is closed, so that no renewal comes between.
        let mut renewals = self.renewals.lock();
        let Some(mut countdown) = renewals.countdown(id) else { return };
        let Some(lease) = state.lease(id) else {
            renewals.forget(id, self.progress.applied_index);
            return;
        };
        let left = TimeLeft::of(lease.record(), countdown.ends_at.since(self.clock), &renewals);
        let remaining_seconds = lease.record().remaining_seconds;
        let noted_at_left =
            Duration::from_secs(remaining_seconds).saturating_sub(note_interval(remaining_seconds));
        let seconds = left.assumed.as_secs() + 1;
        let proposed = due.len();
        let wait = if left.assumed == Duration::ZERO {
            due.ended.push((id, countdown.set_by));
            due.keys += lease.key_count();
            RETRY
        } else if remaining_seconds < NOTED_SECONDS_MIN {
            left.assumed
        } else if left.known > noted_at_left {
            // It was renewed since it was put into the queue.
            left.known.saturating_sub(noted_at_left)
        } else if seconds >= lease.record().ttl_seconds {
            // A note of its whole time would leave it active.
            RETRY
        } else {
            due.idle.push((id, countdown.set_by, seconds));
            countdown.proposed_seconds = seconds;
            countdown.ends_at = self.clock.after(left.assumed);
            left.assumed.min(NOTE_INTERVAL_MAX)
        };
        if due.len() > proposed && state.rules().closes_leases() {
            renewals.close(LeaseVersion { id, set_by: countdown.set_by });
        }
        countdown.queued_at = self.clock.after(wait);
        self.queue.insert((countdown.queued_at, id));
        renewals.set_countdown(id, Some(countdown));
    }
}

/// How long a lease still lives.
struct TimeLeft {
    /// By its last known renewal. It decides when the time is noted, so that a series of horizons extends a lease only once.
    known: Duration,
    /// Also by a renewal that the leader may have missed.
    assumed: Duration,
}

impl TimeLeft {
    /// `counted` is what is left by the log. The note of an idle lease has accounted for the renewals in memory.
    fn of(lease: &LeaseRecord, counted: Duration, renewals: &RenewalTable) -> Self {
        if !lease.is_active() {
            return Self { known: counted, assumed: counted };
        }
        let left_at = |age| Duration::from_secs(lease.ttl_seconds).saturating_sub(age);
        let known = counted.max(renewals.age(lease.id).map_or_default(left_at));
        Self { known, assumed: known.max(left_at(renewals.horizon())) }
    }
}

/// Returns after how long without a renewal the time that is left is noted.
fn note_interval(remaining_seconds: u64) -> Duration {
    (Duration::from_secs(remaining_seconds) / 2).min(NOTE_INTERVAL_MAX)
}

impl DueLeases {
    fn len(&self) -> usize {
        self.ended.len() + self.idle.len()
    }

    fn has_room(&self) -> bool {
        self.len() < LEASES_MAX && self.keys < KEYS_MAX
    }

    fn into_actions(self, term: Term, state: &View) -> Vec<Action> {
        let ended = (!self.ended.is_empty()).then_some(Action::Expire { term, leases: self.ended });
        let term = (state.level >= RENEWAL_LEVEL).then_some(term);
        let idle = (!self.idle.is_empty()).then_some(Action::NoteRemaining { term, times: self.idle });
        ended.into_iter().chain(idle).collect()
    }
}

#[cfg(test)]
mod tests {
    use kuberaft_types::LogTime;

    use super::*;
    use crate::kv::renewals::PAGE_LEASES;
    use crate::kv::{Command, Store};

    const LEASE: LeaseId = LeaseId(7);

    struct Node {
        store: Store,
        timer: LeaseTimer,
        entries: u64,
    }

    impl Node {
        /// With a lease of 100 seconds, granted in second 0.
        fn new() -> Self {
            let mut node = Self { store: Store::default(), timer: LeaseTimer::default(), entries: 0 };
            assert_eq!(node.count(0, KnownLeader::This(Term(1))), []);
            assert_eq!(node.count(1, KnownLeader::This(Term(1))), []);
            node.apply(Action::Grant { lease: LEASE, ttl_seconds: 100 });
            node
        }

        fn apply(&mut self, action: Action) {
            self.entries += 1;
            let command = Command { action, idempotency_key: None };
            self.store.execute_command(LogIndex(self.entries), LogTime(0), command, &mut Vec::new()).unwrap();
            self.timer.progress.applied_index = LogIndex(self.entries);
            self.timer.learn(&self.store.view());
        }

        fn count(&mut self, second: u64, leader: KnownLeader) -> Vec<Action> {
            self.timer.count(Instant(second * 1_000_000), leader, &self.store.view())
        }

        /// What the leader of this term proposes in this second.
        fn lead(&mut self, term: u64, second: u64) -> Vec<Action> {
            self.count(second, KnownLeader::This(Term(term)))
        }
    }

    fn end(term: u64, set_by: u64) -> Vec<Action> {
        vec![Action::Expire { term: Term(term), leases: vec![(LEASE, LogIndex(set_by))] }]
    }

    fn note(set_by: u64, seconds: u64) -> Vec<Action> {
        vec![Action::NoteRemaining { term: None, times: vec![(LEASE, LogIndex(set_by), seconds)] }]
    }

    #[test]
    fn a_lease_ends_when_its_time_is_over_and_a_renewal_begins_it_again() {
        let mut node = Node::new();
        assert_eq!(node.lead(1, 41), []);
        node.apply(Action::Renew(vec![LEASE]));
        assert_eq!(node.timer.remaining(LEASE, &node.store.view()), Some(Duration::from_secs(100)));
        assert_eq!(node.lead(1, 90), []);
        // Half of its time is over without a renewal.
        assert_eq!(node.lead(1, 91), note(2, 51));
        node.apply(note(2, 51).remove(0));
        assert_eq!(node.lead(1, 140), []);
        assert_eq!(node.lead(1, 141), end(1, 3));
        assert_eq!(node.lead(1, 141), []);
        // It is proposed again until it is applied.
        assert_eq!(node.lead(1, 142), end(1, 3));
        node.apply(end(1, 3).remove(0));
        assert_eq!(node.lead(1, 143), []);
        assert!(node.timer.renewals.lock().len() == 0 && node.timer.queue.is_empty());
    }

    #[test]
    fn a_leader_looks_at_many_ended_leases_in_several_steps() {
        let mut node = Node::new();
        for id in 0..LEASES_MAX as u64 {
            node.apply(Action::Grant { lease: LeaseId(100 + id), ttl_seconds: 100 });
        }
        for is_behind in [true, false] {
            node.lead(1, 101);
            assert_eq!(node.timer.is_behind(), is_behind);
        }
    }

    const MONTH_SECONDS: u64 = 30 * 86_400;

    #[test]
    fn revoked_leases_are_forgotten_in_bounded_steps() {
        let mut node = Node::new();
        let ids = (100..100 + 3 * PAGE_LEASES as u64).map(LeaseId);
        ids.clone().for_each(|lease| node.apply(Action::Grant { lease, ttl_seconds: MONTH_SECONDS }));
        ids.for_each(|lease| node.apply(Action::Revoke(lease)));
        let mut held = Vec::new();
        while held.is_empty() || node.timer.is_behind() {
            assert_eq!(node.lead(1, 2), []);
            held.push(node.timer.renewals.lock().len());
        }
        assert_eq!(held, [2 * PAGE_LEASES + 2, PAGE_LEASES + 2, 2, 1]);
        assert_eq!(node.timer.queue.len(), 1);
        assert_eq!(node.lead(1, 101), end(1, 1));
    }

    #[test]
    fn a_lease_of_a_month_ends_although_the_members_restart_every_week() {
        let mut node = Node::new();
        node.apply(Action::Revoke(LEASE));
        node.apply(Action::Grant { lease: LEASE, ttl_seconds: MONTH_SECONDS });
        let ends_in = (1..60 * 24).find(|hour| {
            if hour % (7 * 24) == 0 {
                node.timer = LeaseTimer::default();
            }
            for action in node.lead(1, hour * 3_600) {
                node.apply(action);
            }
            node.store.lease(LEASE).is_none()
        });
        // Each of the four restarts loses the hour since the last note, and a step of this test.
        assert!(ends_in.is_some_and(|hour| (30 * 24..=30 * 24 + 9).contains(&hour)), "{ends_in:?}");
    }

    #[test]
    fn what_a_renewal_overtook_does_nothing() {
        let mut node = Node::new();
        let noted = node.lead(1, 60);
        assert_eq!(noted, note(1, 42));
        let ended = node.lead(1, 101);
        node.apply(Action::Renew(vec![LEASE]));
        for action in [noted, ended].concat() {
            node.apply(action);
        }
        assert_eq!(node.store.lease(LEASE).unwrap().record().remaining_seconds, 100);
        assert_eq!(node.lead(1, 150), []);
    }

    #[test]
    fn a_new_leader_continues_to_count_except_for_the_time_without_a_leader() {
        let mut node = Node::new();
        assert_eq!(node.count(91, KnownLeader::Other(Term(1))), []);
        assert_eq!(node.count(500, KnownLeader::Nobody), []);
        // Its predecessor has not noted the time. Ten seconds were left, and clients have one more to find the leader.
        assert_eq!(node.lead(2, 600), note(1, 11));
        assert_eq!(node.lead(2, 610), []);
        assert_eq!(node.lead(2, 611), end(2, 1));
    }

    #[test]
    fn a_transfer_in_each_second_does_not_stop_the_countdown() {
        let mut node = Node::new();
        let ended = (2..400).find(|second| {
            node.lead(*second, *second).iter().any(|action| matches!(action, Action::Expire { .. }))
        });
        assert!(ended.is_some_and(|second| (100..=302).contains(&second)), "{ended:?}");
    }

    #[test]
    fn a_follower_that_has_restarted_shows_its_leaders_time_and_keeps_its_own() {
        let (mut leader, mut follower) = (Node::new(), Node::new());
        leader.lead(1, 41);
        let call = kuberaft_raft::LeaseCall { wanted: vec![LEASE], ..Default::default() };
        let page = leader.timer.renewals.lock().ages(&call);
        follower.count(1, KnownLeader::Other(Term(1)));
        follower.timer.renewals.lock().learn(&page.ages, &page.counted, Duration::MAX);
        assert_eq!(follower.timer.remaining(LEASE, &follower.store.view()), Some(Duration::from_secs(60)));
        follower.lead(2, 1);
        assert_eq!(follower.timer.remaining(LEASE, &follower.store.view()), Some(Duration::from_secs(100)));
    }

    #[test]
    fn the_first_lease_after_an_election_gets_no_extra_time() {
        let mut node = Node { store: Store::default(), timer: LeaseTimer::default(), entries: 0 };
        node.count(0, KnownLeader::Nobody);
        node.apply(Action::Grant { lease: LEASE, ttl_seconds: 2 });
        assert_eq!(node.lead(1, 1), []);
        assert_eq!(node.lead(1, 2), []);
        assert_eq!(node.lead(1, 3), end(1, 1));
    }

    #[test]
    fn time_in_which_renewals_cannot_commit_does_not_count() {
        let idle =
            LogProgress { commit_index: LogIndex(1), last_index: LogIndex(1), ..LogProgress::default() };
        let waiting = LogProgress { last_index: LogIndex(2), ..idle };
        let left_after_a_minute = |progress: &dyn Fn(u64) -> LogProgress| {
            let mut node = Node::new();
            for second in 1..=61 {
                node.timer.observe(Instant(second * 1_000_000), progress(second));
                node.lead(1, second);
            }
            node.timer.remaining(LEASE, &node.store.view()).unwrap().as_secs()
        };
        assert_eq!(left_after_a_minute(&|_| idle), 40);
        assert_eq!(left_after_a_minute(&|_| LogProgress { refuses: true, ..idle }), 100);
        assert_eq!(left_after_a_minute(&|_| waiting), 100);
        let busy = |second| LogProgress { commit_index: LogIndex(second), last_index: LogIndex(99), ..idle };
        assert_eq!(left_after_a_minute(&busy), 40);
    }

    #[test]
    fn a_node_that_sees_a_renewal_and_a_note_at_once_does_not_end_the_lease_early() {
        let mut node = Node::new();
        node.count(96, KnownLeader::Other(Term(1)));
        // It is cut off with five seconds left. Meanwhile the lease is renewed, and half of its time passes.
        node.count(97, KnownLeader::Nobody);
        let renewal = Action::Renew(vec![LEASE]).into();
        node.store.execute_command(LogIndex(2), LogTime(0), renewal, &mut Vec::new()).unwrap();
        node.entries = 2;
        node.apply(note(2, 51).remove(0));
        assert_eq!(node.lead(2, 150), []);
        assert_eq!(node.lead(2, 160), []);
        assert_eq!(node.lead(2, 202), end(2, 3));
    }

    #[test]
    fn a_node_that_restarts_gives_a_lease_the_time_that_was_noted() {
        let mut node = Node::new();
        let noted = node.lead(1, 61).remove(0);
        node.apply(noted);
        node.timer = LeaseTimer::default();
        assert_eq!(node.lead(2, 1_000), []);
        assert_eq!(node.lead(2, 1_022), note(2, 21));
        assert_eq!(node.lead(2, 1_042), end(2, 2));
    }
}
