//! Charges leases and idempotency outcomes to their users, within the [limits](super::limits).
//!
//! Each decision leaves a record. So loading a state decides nothing, and need not know the level, quota or roles of the time.

use std::sync::Arc;

use kuberaft_types::{FeatureLevel, LogIndex, LogTime};
use smallvec::SmallVec;

use super::access::{AccessError, Principal, User};
use super::forgotten::BOUND_LEVEL;
use super::limits::{
    HOLDINGS_LEVEL, INHERITED_BYTES_KEPT, INHERITED_BYTES_MIN, OUTCOME_BYTES_MAX, OUTCOME_BYTES_MIN,
    OUTCOMES_BYTES_MAX, PINNED_BYTES_MAX, TENANT_OUTCOMES_BYTES_MAX, TENANT_PINNED_BYTES_MAX,
    USER_OUTCOMES_BYTES_FLOOR, USER_OUTCOMES_BYTES_MIN, evictable_bytes_floor, tenant_leases_max, user_share,
};
use super::outcomes::tables::{OutcomeKind, OutcomeTables, PINNED_LEVEL};
use super::outcomes::{OutcomeScope, Outcomes, charge_max, charge_of};
use super::record::{LeaseOwner, OwnerRecord};
use super::{Action, Lease, Remembered, StateRecord, Store, View};

/// Who is charged for what a command leaves in the state.
#[derive(Clone, Copy)]
pub(super) enum Payer<'a> {
    /// Nobody: the feature level has no such limits.
    Nobody,
    /// All clients together, because authentication is disabled.
    Everybody,
    /// A member, or a user with the role `root`.
    Administrator(Option<&'a Arc<str>>),
    /// Any other user.
    Tenant(&'a Arc<str>),
}

/// What a user holds of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holding {
    /// How much it has.
    pub held: u64,
    /// How much it may have, while the others hold what they do now.
    pub limit: u64,
}

impl View {
    /// Who pays for a command of an authorized principal.
    pub(super) fn payer<'a>(&self, level: FeatureLevel, principal: Option<&'a Principal>) -> Payer<'a> {
        let is_root = |name: &str| self.access().users.get(name).is_some_and(User::is_root);
        match principal {
            _ if level < HOLDINGS_LEVEL => Payer::Nobody,
            _ if !self.access().is_enabled() => Payer::Everybody,
            Some(Principal::User { name, .. }) if is_root(name) => Payer::Administrator(Some(name)),
            Some(Principal::User { name, .. }) => Payer::Tenant(name),
            _ => Payer::Administrator(None),
        }
    }

    pub(super) fn has_room_for_lease(&self, payer: Payer<'_>) -> bool {
        let Payer::Tenant(user) = payer else { return true };
        let Holding { held, limit } = self.leases_of_user(user);
        held < limit
    }

    /// Whether a pinned outcome of up to `bytes` fits among those that still count at `time`.
    fn has_room_to_pin(&self, payer: Payer<'_>, scope: OutcomeScope, bytes: u64, time: LogTime) -> bool {
        // A refusal leaves no record, so it must not change the state. The clone costs nothing.
        let mut outcomes = self.outcomes.clone();
        outcomes.expire(time);
        let total =
            if matches!(payer, Payer::Tenant(_)) { TENANT_PINNED_BYTES_MAX } else { PINNED_BYTES_MAX };
        let Holding { held, limit } = outcomes.pinned_share_of(scope);
        let is_within_share = matches!(payer, Payer::Everybody) || held + bytes <= limit;
        is_within_share && outcomes.pinned.charged() + bytes <= total
    }

    /// Whether a tenant's outcome of up to `bytes` fits, at the cost of none but its own.
    fn has_room_for_outcome(&self, level: FeatureLevel, key: &[u8], bytes: u64) -> bool {
        let Holding { held, limit } = self.outcomes.share_of(OutcomeScope::of_key(key));
        let fits = |growth: u64| growth == 0 || self.outcomes.charged() + growth <= TENANT_OUTCOMES_BYTES_MAX;
        let growth = bytes.min(limit.saturating_sub(held));
        bytes <= limit && fits(growth) && (fits(bytes) || self.own_evictions(level, key, bytes).makes_room)
    }

    /// Returns which of its evictable outcomes a user gives up for a new one of `bytes`, which is stored under `key`.
    fn own_evictions(&self, level: FeatureLevel, key: &[u8], bytes: u64) -> Evictions {
        let scope = OutcomeScope::of_key(key);
        let evictable = &self.outcomes.evictable;
        let Holding { held, limit } = self.outcomes.share_of(scope);
        // A user whose limit has fallen gives way gradually, so that what others do never costs it many outcomes at once.
        let mut excess = (held + bytes).saturating_sub(limit).min(2 * bytes);
        let mut indexes = SmallVec::new();
        if excess == 0 {
            return Evictions { indexes, makes_room: true };
        }
        // `forgotten.rs` relies on both floors. Without pinned outcomes, the shares alone keep the common one.
        let own_floor = if level >= BOUND_LEVEL { USER_OUTCOMES_BYTES_FLOOR } else { 0 };
        let common_floor = if level >= PINNED_LEVEL { evictable_bytes_floor(level) } else { 0 };
        let added = if OutcomeKind::of_key(key) == OutcomeKind::Evictable { bytes } else { 0 };
        let above_own = (evictable.charged_to(scope) + added).saturating_sub(own_floor);
        let above_common = (evictable.charged() + added).saturating_sub(common_floor);
        let mut spare = above_own.min(above_common);
        for (index, charge) in evictable.charges_of(scope) {
            if excess == 0 || charge > spare {
                break;
            }
            indexes.push(index);
            spare -= charge;
            excess = excess.saturating_sub(charge);
        }
        Evictions { indexes, makes_room: excess == 0 }
    }

    /// Returns the leases that are charged to a tenant.
    #[must_use]
    pub fn leases_of_user(&self, user: &Arc<str>) -> Holding {
        let held = self.leases.count_of(&LeaseOwner { user: Arc::clone(user), is_charged: true });
        let total = tenant_leases_max(
            self.quota()
                .into_iter()
                .chain(self.memory_quota())
                .map(|quota| quota.bytes)
                .min()
                .unwrap_or(u64::MAX >> 1),
        );
        Holding { held, limit: user_share(total, self.leases.charged() - held) }
    }

    /// Returns the bytes of a user's outcomes. Expired ones count until the next outcome is added.
    #[must_use]
    pub fn outcomes_of_user(&self, user: &str) -> Holding {
        self.outcomes.share_of(OutcomeScope::of_user(user))
    }

    /// Returns the same for the outcomes of its writes without a bound.
    #[must_use]
    pub fn pinned_of_user(&self, user: &str) -> Holding {
        self.outcomes.pinned_share_of(OutcomeScope::of_user(user))
    }

    /// Returns whether the next few small writes, up to `time`, record at most a few evictions. With authentication, one write can
    /// record them all, which takes some milliseconds.
    #[must_use]
    pub fn evicts_few(&self, time: LogTime) -> bool {
        const FEW: usize = 64;
        let outcomes = &self.outcomes;
        let now = time.max(outcomes.last_time());
        let expired = |table: &Outcomes| table.count_before(table.end_of_expired(now));
        !self.access().is_enabled()
            || (outcomes.charged() + FEW as u64 * OUTCOME_BYTES_MIN <= INHERITED_BYTES_MIN
                && expired(&outcomes.evictable) + expired(&outcomes.pinned) <= FEW)
    }

    /// Returns what all leases take of the store's quota.
    #[must_use]
    pub fn lease_bytes(&self) -> u64 {
        self.leases.bytes()
    }
}

impl OutcomeTables {
    /// Returns a user's outcomes of both kinds.
    fn share_of(&self, scope: OutcomeScope) -> Holding {
        let held = self.charged_to(scope);
        let share = user_share(TENANT_OUTCOMES_BYTES_MAX, self.charged() - held);
        Holding { held, limit: share.max(USER_OUTCOMES_BYTES_MIN) }
    }

    fn pinned_share_of(&self, scope: OutcomeScope) -> Holding {
        let held = self.pinned.charged_to(scope);
        // An eighth of its share stays for the user's writes with a bound, and latecomers must find room to pin too.
        let of_own_share = self.share_of(scope).limit / 8 * 7;
        let of_pinned_room = user_share(TENANT_PINNED_BYTES_MAX, self.pinned.charged() - held);
        Holding { held, limit: of_own_share.min(of_pinned_room).max(USER_OUTCOMES_BYTES_MIN) }
    }
}

struct Evictions {
    indexes: SmallVec<LogIndex, 2>,
    /// False if outcomes stay for the sake of a floor, and the user goes beyond its share.
    makes_room: bool,
}

impl Store {
    /// Records the user of the lease that was granted by the record at `place`, if one was.
    pub(super) fn charge_lease(&mut self, payer: Payer<'_>, place: usize, changes: &mut Vec<StateRecord>) {
        let (Payer::Tenant(user) | Payer::Administrator(Some(user))) = payer else { return };
        let Some(StateRecord::Lease(lease)) = changes.get(place) else { return };
        let owner = LeaseOwner { user: Arc::clone(user), is_charged: matches!(payer, Payer::Tenant(_)) };
        let record = OwnerRecord { index: lease.index, id: lease.id, owner: Arc::new(owner) };
        self.now.leases.set_owner(&record);
        changes.push(StateRecord::Owner(record));
    }

    /// Checks that the outcome of `action` can be stored under `key`, whichever branches it takes.
    pub(super) fn admit_outcome(
        &mut self,
        payer: Payer<'_>,
        level: FeatureLevel,
        (key, time): (&[u8], LogTime),
        action: &Action,
        changes: &mut Vec<StateRecord>,
    ) -> Result<(), AccessError> {
        let (scope, bytes) = (OutcomeScope::of_key(key), charge_max(action));
        let is_pinned = OutcomeKind::of_key(key) == OutcomeKind::Pinned;
        match payer {
            Payer::Nobody => return Ok(()),
            _ if bytes > OUTCOME_BYTES_MAX => return Err(AccessError::OutcomeTooLarge),
            _ if is_pinned && !self.has_room_to_pin(payer, scope, bytes, time) => {
                return Err(AccessError::TooManyPinned);
            }
            Payer::Everybody => return Ok(()),
            Payer::Administrator(_) | Payer::Tenant(_) => {}
        }
        if self.outcomes.charged() <= INHERITED_BYTES_MIN && self.has_room_for_outcome(level, key, bytes) {
            return Ok(());
        }
        // Otherwise only a new outcome drops expired ones, and a refusal would last for ever.
        let OutcomeTables { evictable, pinned } = &mut self.now.outcomes;
        for table in [evictable, pinned] {
            let end = table.end_of_expired(time);
            forget_before(table, end, changes);
        }
        if self.outcomes.charged() > INHERITED_BYTES_MIN {
            self.forget_oldest_outcomes(level, INHERITED_BYTES_KEPT, changes);
        }
        let fits = matches!(payer, Payer::Administrator(_)) || self.has_room_for_outcome(level, key, bytes);
        if fits { Ok(()) } else { Err(AccessError::TooManyOutcomes) }
    }

    /// Makes room for an admitted outcome, which must be added next.
    pub(super) fn charge_outcome(
        &mut self,
        payer: Payer<'_>,
        level: FeatureLevel,
        outcome: &Remembered,
        changes: &mut Vec<StateRecord>,
    ) {
        if matches!(payer, Payer::Nobody) {
            return;
        }
        self.now.outcomes.expire(outcome.time);
        let bytes = charge_of(&outcome.result);
        if !matches!(payer, Payer::Everybody) {
            for index in self.own_evictions(level, &outcome.key, bytes).indexes {
                self.forget_outcome(index, changes);
            }
        }
        // This does nothing for a tenant, who was admitted only with room.
        self.forget_oldest_outcomes(level, OUTCOMES_BYTES_MAX.saturating_sub(bytes), changes);
    }

    /// Evicts the oldest evictable outcomes, until both kinds together take at most `kept_bytes` or the floor is near.
    fn forget_oldest_outcomes(
        &mut self,
        level: FeatureLevel,
        kept_bytes: u64,
        changes: &mut Vec<StateRecord>,
    ) {
        let OutcomeTables { evictable, pinned } = &mut self.now.outcomes;
        // The last one that goes may be of the largest size.
        let least = evictable_bytes_floor(level) + OUTCOME_BYTES_MAX;
        let end = evictable.end_of_excess(kept_bytes.saturating_sub(pinned.charged()).max(least));
        forget_before(evictable, end, changes);
    }

    fn forget_outcome(&mut self, index: LogIndex, changes: &mut Vec<StateRecord>) {
        changes.push(StateRecord::Eviction(index));
        self.now.outcomes.evictable.remove(index);
    }
}

fn forget_before(table: &mut Outcomes, end: LogIndex, changes: &mut Vec<StateRecord>) {
    if table.first().is_some_and(|first| first < end) {
        changes.extend(table.indexes().take_while(|index| *index < end).map(StateRecord::Eviction));
        table.drop_before(end);
    }
}

#[cfg(test)]
mod tests;

impl Lease {
    /// Returns who granted a lease, if that is recorded.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        self.owner().map(|owner| &*owner.user)
    }
}
