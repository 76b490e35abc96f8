//! Decides who gets how much of one resource. It has no clock, lock or queue.
//!
//! The common pool has the size of the limit, and one holder may fill it. The reserves come on top, so that a lone client gets
//! all that its flag promises.

use std::collections::HashMap;

use kuberaft_types::SMALL_REQUEST_BYTES;

use super::Holder;
use super::table::Reserves;

/// A holder takes no more from a reserve once it has this fraction of it.
const RESERVE_SHARES: usize = 4;
/// While memory is short, the common pool shrinks to this fraction.
const SHORTAGE_PARTS: usize = 8;

/// A part of a resource, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pool {
    Common,
    /// For anyone's small requests, so that they do not queue behind its own large ones.
    Small,
    /// For those who hold less than half of the limit.
    Reserve,
    /// The same for administrators, whom several tenants together could otherwise keep out.
    Administrators,
    /// The only one for clients without credentials.
    Strangers,
}

const POOLS: [Pool; 5] = [Pool::Common, Pool::Small, Pool::Reserve, Pool::Administrators, Pool::Strangers];

/// An amount for each [`Pool`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amounts([usize; POOLS.len()]);

impl Amounts {
    pub(super) fn total(&self) -> usize {
        self.0.iter().sum()
    }

    pub(super) fn of(&self, pool: Pool) -> usize {
        self.0[pool as usize]
    }

    pub(super) fn add(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own += other);
    }

    fn subtract(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own -= other);
    }

    /// Removes up to `amount`, from the reserves first.
    pub(super) fn split_off(&mut self, mut amount: usize) -> Self {
        let mut removed = Self::default();
        for (own, removed) in self.0.iter_mut().zip(&mut removed.0).rev() {
            *removed = amount.min(*own);
            *own -= *removed;
            amount -= *removed;
        }
        removed
    }
}

/// The pools of one resource, and what each holder has of them.
#[derive(Debug, Default)]
pub(super) struct Pools {
    pub(super) sizes: Amounts,
    pub(super) used: Amounts,
    /// Whether the [total](super::total) is above its limit.
    pub(super) is_short: bool,
    /// Each request looks up its holder about four times, so this has a faster hash than the default.
    held: HashMap<Holder, Amounts, foldhash::fast::RandomState>,
}

impl Pools {
    pub(super) fn resize(&mut self, bound: usize, reserves: Reserves) {
        // No sum of sizes can overflow then.
        let bound = bound.min(usize::MAX / 64);
        let Reserves { small, tenants, administrators, strangers } = reserves;
        self.sizes =
            Amounts([16, small, tenants, administrators, strangers].map(|part| (bound * part).div_ceil(16)));
    }

    /// The most that `holder` can count on getting with one request.
    pub(super) fn limit_of(&self, holder: &Holder) -> usize {
        self.sizes.of(if *holder == Holder::Strangers { Pool::Strangers } else { Pool::Common })
    }

    pub(super) fn held_by(&self, holder: &Holder) -> Amounts {
        self.held.get(holder).copied().unwrap_or_default()
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = (Holder, usize)> {
        self.held.iter().map(|(holder, held)| (holder.clone(), held.total()))
    }

    /// The size of the common pool now. An empty one keeps its size, so that the largest request still gets its turn.
    fn common(&self) -> usize {
        let has_shrunk = self.is_short && self.used.of(Pool::Common) > 0;
        self.sizes.of(Pool::Common) / if has_shrunk { SHORTAGE_PARTS } else { 1 }
    }

    /// The most that `holder` could take from `pool` now.
    fn room(&self, holder: &Holder, pool: Pool) -> usize {
        let size = if pool == Pool::Common { self.common() } else { self.sizes.of(pool) };
        let free = size.saturating_sub(self.used.of(pool));
        if free == 0 || (*holder == Holder::Strangers) != (pool == Pool::Strangers) {
            return 0;
        }
        match pool {
            Pool::Common | Pool::Strangers => free,
            Pool::Small => free.min(SMALL_REQUEST_BYTES),
            Pool::Administrators if !holder.is_administrator() => 0,
            Pool::Reserve | Pool::Administrators => {
                let held = self.held_by(holder);
                let is_modest = 2 * held.total() < self.sizes.of(Pool::Common)
                    && RESERVE_SHARES * held.of(pool) < self.sizes.of(pool);
                if is_modest { free } else { 0 }
            }
        }
    }

    /// Waits leave the last holder's part of the reserve to requests. Without authentication, one client is many holders.
    pub(super) fn has_room_for_wait(&self, holder: &Holder) -> bool {
        let reserve = self.sizes.of(Pool::Reserve);
        holder.is_administrator()
            || *holder == Holder::Strangers
            || self.room(holder, Pool::Common) >= SMALL_REQUEST_BYTES
            || self.used.of(Pool::Reserve) < reserve - reserve / RESERVE_SHARES
    }

    /// The most that `holder` could take now.
    pub(super) fn room_for(&self, holder: &Holder) -> usize {
        POOLS.into_iter().map(|pool| self.room(holder, pool)).max().unwrap_or(0)
    }

    /// Takes `amount` from the first pool that has room. Unless it `has_turn`, the common pool is left to an earlier waiter.
    pub(super) fn take(&mut self, holder: &Holder, amount: usize, has_turn: bool) -> Option<Amounts> {
        let mut pools = POOLS.into_iter().filter(|pool| has_turn || *pool != Pool::Common);
        let pool = pools.find(|pool| self.room(holder, *pool) >= amount)?;
        Some(self.charge(holder, pool, amount))
    }

    /// Takes `amount` from `pool`, even beyond its size.
    pub(super) fn charge(&mut self, holder: &Holder, pool: Pool, amount: usize) -> Amounts {
        let mut taken = Amounts::default();
        taken.0[pool as usize] = amount;
        self.used.add(taken);
        self.held.entry(holder.clone()).or_default().add(taken);
        taken
    }

    pub(super) fn release(&mut self, holder: &Holder, amounts: Amounts) {
        self.used.subtract(amounts);
        if let Some(held) = self.held.get_mut(holder) {
            held.subtract(amounts);
            if held.total() == 0 {
                self.held.remove(holder);
            }
        }
    }
}
