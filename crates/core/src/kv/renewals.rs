//! What a member knows of the times of leases beyond the log: its countdowns, and the renewals that no entry has.
//!
//! A lease is *active* while its record has its whole time, and *idle* once a leader has noted less. An active lease is renewed in the
//! memory of the leader and of a majority. Before the leader proposes to note or to end a lease, it *closes* that version of it, so that
//! later renewals go through the log, where they overtake the proposal or follow it.
//!
//! Times are those of the [`LeaseTimer`](super::LeaseTimer), whose clock pauses. So an age is never longer than the real one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use kuberaft_raft::{LeaseCall, LeaseTime, LeaseVersion};
use kuberaft_types::{FeatureLevel, Instant, LeaseId, LogIndex};

use super::{LeaseRecord, View};

/// From this level on, active leases are renewed in memory.
pub const RENEWAL_LEVEL: FeatureLevel = FeatureLevel(12);

/// Leases in one page of ages, or in one step of the search for ended ones. The core's turn may wait for either.
pub(super) const PAGE_LEASES: usize = 2_048;

/// The timer's clock at one of its counts, which is unknown until then.
pub(super) type CountTime = Arc<OnceLock<Instant>>;

/// A time before a count. What arrives between two counts belongs to the later one, so that no lease ends early.
#[derive(Clone, Debug)]
struct Moment {
    count: CountTime,
    before: Duration,
}

impl Moment {
    fn age(&self, clock: Instant) -> Duration {
        self.before.saturating_add(self.count.get().map_or_default(|at| clock.since(*at)))
    }
}

/// When a lease ends by the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Countdown {
    /// The entry that last changed the lease.
    pub(super) set_by: LogIndex,
    pub(super) ends_at: Instant,
    /// At a follower, the leader's `ends_at`. Its own is later after a restart, and is what it would go by as the leader.
    pub(super) shown_end: Instant,
    /// Where the lease is in the timer's queue.
    pub(super) queued_at: Instant,
    /// The remaining seconds that this node has proposed to note since `set_by`, or 0.
    pub(super) proposed_seconds: u64,
}

#[derive(Debug, Default)]
struct KnownLease {
    countdown: Option<Countdown>,
    /// The latest version that anybody has named.
    set_by: LogIndex,
    renewed: Option<Moment>,
    /// Versions up to this one are closed.
    closed: LogIndex,
}

/// A member's renewals, which its core, its timer and its requests share.
#[derive(Clone, Debug, Default)]
pub struct Renewals(Arc<Mutex<RenewalTable>>);

/// What [`Renewals`] holds.
#[derive(Debug, Default)]
pub struct RenewalTable {
    /// As of the latest count.
    clock: Instant,
    next_count: CountTime,
    leases: BTreeMap<LeaseId, KnownLease>,
    /// Any active lease may have been renewed then, without the leader's knowledge.
    horizon: Option<Moment>,
    /// `None` if that was before this process began.
    members_changed: Option<Moment>,
    is_taking_over: bool,
}

/// Ages, and where their next page begins.
#[derive(Debug, Default)]
pub struct AgePage {
    /// Leases without a renewal in memory have none.
    pub ages: Vec<LeaseTime>,
    /// The time that each has left by its countdown.
    pub counted: Vec<LeaseTime>,
    /// `None` after the last page.
    pub next_from: Option<LeaseId>,
}

impl LeaseRecord {
    /// Whether renewals that no entry has may count for it.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.remaining_seconds == self.ttl_seconds
    }
}

impl View {
    /// Whether the cluster renews its active leases in memory.
    #[must_use]
    pub fn renews_in_memory(&self) -> bool {
        self.level >= RENEWAL_LEVEL && !self.access().follow().is_passive()
    }

    /// Returns the version of a lease that can be renewed in memory.
    #[must_use]
    pub fn active_lease(&self, id: LeaseId) -> Option<LeaseVersion> {
        let record = self.lease(id)?.record();
        (record.is_active() && self.renews_in_memory()).then_some(LeaseVersion { id, set_by: record.index })
    }
}

impl Renewals {
    /// Hold it briefly: the core's turn waits for it.
    pub fn lock(&self) -> MutexGuard<'_, RenewalTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a renewal counts that the leader has confirmed. `state` must have reached the read index of that confirmation, which
    /// covers what earlier leaders have noted or ended.
    #[must_use]
    pub fn has_renewed(&self, lease: LeaseVersion, state: &View) -> bool {
        state.active_lease(lease.id).is_some() && !self.lock().is_closed(lease)
    }

    /// Lists the leases in one page that `state` does not have, and returns where the next page begins.
    pub(super) fn missing_from(&self, from: LeaseId, state: &View) -> (Vec<LeaseId>, Option<LeaseId>) {
        let mut page: Vec<LeaseId> =
            self.lock().leases.range(from..).map(|(id, _)| *id).take(PAGE_LEASES + 1).collect();
        let next_from = if page.len() > PAGE_LEASES { page.pop() } else { None };
        page.retain(|id| state.lease(*id).is_none());
        (page, next_from)
    }
}

impl RenewalTable {
    fn moment(&self, before: Duration) -> Moment {
        Moment { count: Arc::clone(&self.next_count), before }
    }

    fn entry(&mut self, lease: LeaseVersion) -> &mut KnownLease {
        let known = self.leases.entry(lease.id).or_default();
        known.set_by = known.set_by.max(lease.set_by);
        known
    }

    pub(super) fn countdown(&self, id: LeaseId) -> Option<Countdown> {
        self.leases.get(&id)?.countdown
    }

    pub(super) fn set_countdown(&mut self, id: LeaseId, countdown: Option<Countdown>) {
        self.leases.entry(id).or_default().countdown = countdown;
    }

    /// Forgets a lease that is missing after the entry `applied`, and returns its countdown.
    pub(super) fn forget(&mut self, id: LeaseId, applied: LogIndex) -> Option<Countdown> {
        let known = self.leases.get_mut(&id)?;
        let countdown = known.countdown.take();
        // A member that lags can witness a renewal before it has applied the grant.
        if known.set_by <= applied {
            self.leases.remove(&id);
        }
        countdown
    }

    fn is_closed(&self, lease: LeaseVersion) -> bool {
        self.leases.get(&lease.id).is_some_and(|known| lease.set_by <= known.closed)
    }

    /// Remembers renewals as of now, and returns those that are closed.
    pub fn witness(&mut self, renewed: &[LeaseVersion]) -> Vec<LeaseVersion> {
        let mut closed = Vec::new();
        for lease in renewed {
            let now = self.moment(Duration::ZERO);
            let known = self.entry(*lease);
            known.renewed = Some(now);
            closed.extend((lease.set_by <= known.closed).then_some(*lease));
        }
        closed
    }

    /// Sends further renewals of this version through the log.
    pub fn close(&mut self, lease: LeaseVersion) {
        let known = self.entry(lease);
        known.closed = known.closed.max(lease.set_by);
    }

    /// Returns how long ago a lease was last renewed in memory, as far as this member knows.
    pub(super) fn age(&self, id: LeaseId) -> Option<Duration> {
        Some(self.leases.get(&id)?.renewed.as_ref()?.age(self.clock))
    }

    /// Returns the ages that `call` asks for.
    #[must_use]
    pub fn ages(&self, call: &LeaseCall) -> AgePage {
        let named = call.wanted.iter().filter_map(|id| self.leases.get_key_value(id));
        let mut all = call.all_from.into_iter().flat_map(|from| self.leases.range(from..));
        let mut page = AgePage::default();
        for (&id, known) in named.chain(all.by_ref().take(PAGE_LEASES)) {
            let time_of = |set_by, time| LeaseTime { lease: LeaseVersion { id, set_by }, time };
            page.ages
                .extend(known.renewed.as_ref().map(|renewed| time_of(known.set_by, renewed.age(self.clock))));
            page.counted.extend(
                known.countdown.map(|counted| time_of(counted.set_by, counted.ends_at.since(self.clock))),
            );
        }
        AgePage { next_from: all.next().map(|(id, _)| *id), ..page }
    }

    /// Takes a voter's ages at a new leader. Each lease gets the later of the two renewals.
    pub fn take_over(&mut self, ages: &[LeaseTime]) {
        for LeaseTime { lease, time: age } in ages {
            let renewed = self.moment(self.age(lease.id).map_or(*age, |own| own.min(*age)));
            self.entry(*lease).renewed = Some(renewed);
        }
    }

    /// Takes the leader's times at a follower, to show them. Unlike [`Self::take_over`], it leaves a later renewal as it is, or
    /// frequent questions would stop its countdown.
    pub fn learn(&mut self, ages: &[LeaseTime], counted: &[LeaseTime], horizon: Duration) {
        for LeaseTime { lease, time } in counted {
            let own = self.leases.get_mut(&lease.id).and_then(|known| known.countdown.as_mut());
            if let Some(own) = own.filter(|own| own.set_by == lease.set_by) {
                own.shown_end = self.clock.after(*time);
            }
        }
        for LeaseTime { lease, time: age } in ages {
            if self.age(lease.id).is_none_or(|own| *age < own) {
                self.entry(*lease).renewed = Some(self.moment(*age));
            }
        }
        self.horizon = Some(self.moment(horizon));
    }

    /// Returns the age beyond which the leader may have missed a renewal.
    #[must_use]
    pub fn horizon(&self) -> Duration {
        self.horizon.as_ref().map_or(Duration::MAX, |horizon| horizon.age(self.clock))
    }

    /// Returns how long this process has remembered renewals.
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.clock.since(Instant(0))
    }

    /// Notes that another configuration is in force.
    pub fn note_new_members(&mut self) {
        self.members_changed = Some(self.moment(Duration::ZERO));
    }

    /// Returns how long the configuration has been in force at least.
    #[must_use]
    pub fn members_age(&self) -> Duration {
        self.members_changed.as_ref().map_or_else(|| self.uptime(), |changed| changed.age(self.clock))
    }

    /// Stops a leader's countdown until [`Self::end_takeover`].
    pub fn begin_takeover(&mut self) {
        self.is_taking_over = true;
    }

    /// The leader knows all renewals that are younger than `horizon`.
    pub fn end_takeover(&mut self, horizon: Duration) {
        self.horizon = Some(self.moment(horizon));
        self.is_taking_over = false;
    }

    pub(super) fn is_taking_over(&self) -> bool {
        self.is_taking_over
    }

    pub(super) fn len(&self) -> usize {
        self.leases.len()
    }

    /// Returns the count that all renewals so far belong to. Later ones belong to the next.
    pub(super) fn cut(&mut self) -> CountTime {
        std::mem::take(&mut self.next_count)
    }

    /// Moves the clock, and gives a count its time.
    pub(super) fn set_clock(&mut self, clock: Instant, count: Option<CountTime>) {
        self.clock = clock;
        if let Some(count) = count {
            count.get_or_init(|| clock);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(id: usize) -> LeaseVersion {
        LeaseVersion { id: LeaseId(id as u64), set_by: LogIndex(10) }
    }

    #[test]
    fn pages_have_each_age_once_and_a_renewal_begins_at_the_next_count() {
        let mut table = RenewalTable::default();
        let leases: Vec<_> = (1..=2 * PAGE_LEASES + 1).map(version).collect();
        table.witness(&leases);
        let count = table.cut();
        table.set_clock(Instant(1_000_000), Some(count));
        table.set_clock(Instant(3_000_000), None);
        let (mut call, mut found) =
            (LeaseCall { all_from: Some(LeaseId::NONE), ..LeaseCall::default() }, Vec::new());
        while call.all_from.is_some() {
            let page = table.ages(&call);
            found.extend(page.ages);
            call.all_from = page.next_from;
        }
        assert!(
            found
                .into_iter()
                .eq(leases.into_iter().map(|lease| LeaseTime { lease, time: Duration::from_secs(2) }))
        );
    }

    #[test]
    fn a_lease_that_is_not_there_is_forgotten_only_once_its_grant_is_applied() {
        let (renewals, state) = (Renewals::default(), crate::kv::Store::default());
        renewals.lock().witness(&[version(1)]);
        for (applied, left) in [(9, 1), (10, 0)] {
            assert_eq!(renewals.missing_from(LeaseId::NONE, &state), (vec![LeaseId(1)], None));
            renewals.lock().forget(LeaseId(1), LogIndex(applied));
            assert_eq!(renewals.lock().len(), left);
        }
    }
}
