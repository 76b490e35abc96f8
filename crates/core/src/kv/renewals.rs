//! The renewals of leases that a member remembers, and that no entry has.
//!
//! A lease is *active* while its record has its whole time, and *idle* once a leader has noted less. An active lease is renewed in the
//! memory of the leader and of a majority. Before the leader proposes to note or to end a lease, it *closes* that version of it, so that
//! later renewals go through the log, where they overtake the proposal or follow it.
//!
//! Times are those of the [`LeaseTimer`](super::LeaseTimer), whose clock pauses. So an age is never longer than the real one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use kuberaft_raft::{LeaseCall, LeaseVersion, RenewalAge};
use kuberaft_types::{FeatureLevel, Instant, LeaseId, LogIndex};

use super::{LeaseRecord, View};

/// From this level on, active leases are renewed in memory.
pub const RENEWAL_LEVEL: FeatureLevel = FeatureLevel(12);

/// Leases in one page of ages, or in one step of the search for ended ones. The core's turn may wait for either.
const PAGE_LEASES: usize = 2_048;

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

#[derive(Debug, Default)]
struct KnownLease {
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
    pub ages: Vec<RenewalAge>,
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

    /// Forgets the ended leases in one page, and returns where the next page begins. `state` has all entries up to `applied`.
    pub(super) fn forget_ended(&self, from: LeaseId, state: &View, applied: LogIndex) -> Option<LeaseId> {
        let mut page: Vec<LeaseId> =
            self.lock().leases.range(from..).map(|(id, _)| *id).take(PAGE_LEASES + 1).collect();
        let next_from = page.get(PAGE_LEASES).copied();
        page.retain(|id| state.lease(*id).is_none());
        let mut table = self.lock();
        for id in page {
            // A member that lags can witness a renewal before it has applied the grant.
            if table.leases.get(&id).is_some_and(|known| known.set_by <= applied) {
                table.leases.remove(&id);
            }
        }
        next_from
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
        let age_of = |(id, known): (&LeaseId, &KnownLease)| {
            let lease = LeaseVersion { id: *id, set_by: known.set_by };
            Some(RenewalAge { lease, age: known.renewed.as_ref()?.age(self.clock) })
        };
        let named = call.wanted.iter().filter_map(|id| self.leases.get_key_value(id));
        let mut all = call.all_from.into_iter().flat_map(|from| self.leases.range(from..));
        let ages = named.chain(all.by_ref().take(PAGE_LEASES)).filter_map(age_of).collect();
        AgePage { ages, next_from: all.next().map(|(id, _)| *id) }
    }

    /// Takes a voter's ages at a new leader. Each lease gets the later of the two renewals.
    pub fn take_over(&mut self, ages: &[RenewalAge]) {
        for RenewalAge { lease, age } in ages {
            let renewed = self.moment(self.age(lease.id).map_or(*age, |own| own.min(*age)));
            self.entry(*lease).renewed = Some(renewed);
        }
    }

    /// Takes the leader's ages at a follower, to show them. Unlike [`Self::take_over`], it leaves a later renewal as it is, or
    /// frequent questions would stop its countdown.
    pub fn learn(&mut self, ages: &[RenewalAge], horizon: Duration) {
        for RenewalAge { lease, age } in ages {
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
                .eq(leases.into_iter().map(|lease| RenewalAge { lease, age: Duration::from_secs(2) }))
        );
    }

    #[test]
    fn a_lease_that_is_not_there_is_forgotten_only_once_its_grant_is_applied() {
        let (renewals, state) = (Renewals::default(), crate::kv::Store::default());
        renewals.lock().witness(&[version(1)]);
        for (applied, left) in [(9, 1), (10, 0)] {
            assert_eq!(renewals.forget_ended(LeaseId::NONE, &state, LogIndex(applied)), None);
            assert_eq!(renewals.lock().len(), left);
        }
    }
}
