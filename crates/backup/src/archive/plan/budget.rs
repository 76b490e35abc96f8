//! Decides what goes when an archive is short of space, and when a new base makes that possible.
//!
//! ```text
//! another cluster   B━━━━B━━━┥                           Space comes back only in whole stretches from one base to the next.
//! this cluster                 B━━━━━B━━━━━B━━━━┥        They go in the order of their numbers.
//!                   1    2     3     4     stays
//! ```
//!
//! There are two limits. The *budget* is what the archive should take, and old states go to keep it. The *capacity* is what the
//! file system can hold. The newest state outranks the budget: if its route and the base that is to replace it need more, they
//! get it, as far as the capacity allows.

use std::collections::BTreeSet;

use kuberaft_core::wall_time::WallTime;

use super::expiry::preceding;
use super::route::{Evidence, Route, Router};
use super::target::{beyond_log, is_contradicted};
use crate::archive::catalog::{Base, Catalog, Item};

/// A file takes whole blocks. That matters, because a week of log has 120,000 objects, and most are smaller than a block.
const BLOCK_BYTES: u64 = 4 << 10;
/// One part in so many of the budget is kept free for the log that arrives between two audits.
const HEADROOM_PARTS: u64 = 20;
/// A base is taken for space only once the log has one part in so many of its size. Otherwise a budget that is too small would
/// keep the cluster busy with sending backups.
const LOG_PARTS_MIN: u64 = 32;
/// The estimate of a base grows by a quarter each time that it has filled the store, but only so many times. Something else may
/// have filled the volume.
const OVERFLOWS_MAX: u64 = 8;

/// Returns the space that a file of this length takes.
pub(in crate::archive) fn allocated(bytes: u64) -> u64 {
    bytes.div_ceil(BLOCK_BYTES).max(1).saturating_mul(BLOCK_BYTES)
}

fn bytes_of(catalog: &Catalog, items: impl IntoIterator<Item = impl std::borrow::Borrow<Item>>) -> u64 {
    items.into_iter().map(|item| allocated(catalog.bytes(item.borrow()))).fold(0, u64::saturating_add)
}

/// Returns the space that the files of one cluster take.
pub(in crate::archive) fn held_by(catalog: &Catalog) -> u64 {
    catalog.items.values().map(|state| allocated(state.bytes)).fold(0, u64::saturating_add)
}

/// The limits of a store. The archive's own writes and deletes do not change them.
#[derive(Clone, Copy, Debug)]
pub(in crate::archive) struct SpaceLimits {
    /// Never above the capacity.
    pub(in crate::archive) budget_bytes: u64,
    /// What the archive holds, plus the free space.
    pub(in crate::archive) capacity_bytes: u64,
}

impl SpaceLimits {
    /// `free_bytes` is `None` for a store without a capacity, such as a bucket.
    pub(in crate::archive) fn new(bytes_max: u64, held_bytes: u64, free_bytes: Option<u64>) -> Self {
        let capacity_bytes = free_bytes.map_or(u64::MAX, |free| free.saturating_add(held_bytes));
        Self { budget_bytes: bytes_max.min(capacity_bytes), capacity_bytes }
    }

    pub(in crate::archive) fn headroom_bytes(self) -> u64 {
        self.budget_bytes / HEADROOM_PARTS
    }

    /// Whether the log after the newest base is so long that a new base is due, which lets both go.
    pub(in crate::archive) fn calls_for_base(self, catalog: &Catalog, newest: &Route) -> bool {
        let base_bytes = bytes_of(catalog, [newest.base.item()]);
        // The first object may have mostly entries that the base has too.
        let log_bytes = bytes_of(catalog, newest.items().skip(2));
        let beside_one = (self.budget_bytes - self.headroom_bytes()).saturating_sub(base_bytes);
        let log_bytes_max = if base_bytes.saturating_mul(2) <= self.budget_bytes {
            // If all of the log is new keys, the next base grows by as much, so half of the spare room is the last moment. A
            // third leaves time for a burst.
            beside_one.saturating_sub(base_bytes) / 3
        } else {
            // The next base will exceed the budget whenever it is taken, so it waits until the log would.
            beside_one
        };
        log_bytes > log_bytes_max.max(base_bytes / LOG_PARTS_MIN)
    }
}

/// Returns the space that it takes to replace the base of the newest state with one of the same size.
pub(in crate::archive) fn renewal_bytes(catalog: &Catalog) -> Option<u64> {
    let newest = Router::new(catalog, Evidence::Listed).furthest(catalog.objects())?;
    Some(bytes_of(catalog, newest.items().chain([newest.base.item()])))
}

/// What is known about the size of the next base. The members count values before compression, so it is a range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::archive) struct BaseEstimate {
    /// With less room, it is not worth trying.
    pub(in crate::archive) least_bytes: u64,
    /// Old states go to make this much room.
    pub(in crate::archive) most_bytes: u64,
}

/// The attempts at a base that have filled the store, since the last one that succeeded.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::archive) struct BaseOverflows {
    pub(in crate::archive) count: u64,
    /// The room that the last of them had.
    pub(in crate::archive) room_bytes: u64,
}

impl BaseEstimate {
    /// `reported_bytes` is the size of the keys and their history, if a member has told it.
    pub(in crate::archive) fn new(
        catalog: &Catalog,
        newest: Option<&Route>,
        reported_bytes: Option<u64>,
        overflows: BaseOverflows,
    ) -> Self {
        // A state is hardly larger than the base and the log that it is made of.
        let route_bytes = newest.map(|route| bytes_of(catalog, route.items()));
        let likely_bytes = reported_bytes.into_iter().chain(route_bytes).min().map_or(0, allocated);
        let most_bytes = likely_bytes.saturating_add(likely_bytes / 4 * overflows.count.min(OVERFLOWS_MAX));
        let least_bytes = if overflows.count > 0 {
            overflows.room_bytes.saturating_add(overflows.room_bytes / 8).saturating_add(BLOCK_BYTES)
        } else {
            newest.map_or(0, |route| bytes_of(catalog, [route.base.item()]))
        };
        Self { least_bytes: least_bytes.min(most_bytes), most_bytes }
    }
}

/// The writes that wait for room.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::archive) struct SpaceDemand {
    pub(in crate::archive) upload_bytes: u64,
    pub(in crate::archive) base: BaseEstimate,
}

/// Files of one cluster that go together.
#[derive(Debug)]
pub(in crate::archive) struct Eviction {
    /// The cluster's position in [`Occupancy::others`]; `None` for the one that is archived.
    pub(in crate::archive) other: Option<usize>,
    /// The route to the earliest state that stays, if the log has one. It must be verified before anything goes.
    pub(in crate::archive) first: Option<Route>,
    /// The backups, then the log in its order.
    pub(in crate::archive) items: Vec<Item>,
}

/// All that a store holds, and its limits.
pub(in crate::archive) struct Occupancy<'a> {
    pub(in crate::archive) limits: SpaceLimits,
    pub(in crate::archive) own: &'a Catalog,
    /// Of other clusters, such as the one before a restore, the oldest first.
    pub(in crate::archive) others: Vec<&'a Catalog>,
}

impl Occupancy<'_> {
    pub(in crate::archive) fn held_bytes(&self) -> u64 {
        self.others.iter().map(|other| held_by(other)).fold(held_by(self.own), u64::saturating_add)
    }

    /// Returns by how much the archive would exceed `limit_bytes` after writing `added_bytes`.
    fn excess(&self, limit_bytes: u64, added_bytes: u64) -> u64 {
        self.held_bytes().saturating_add(added_bytes).saturating_sub(limit_bytes)
    }

    /// Whether the budget has room for `demand`, and for the log until the next audit.
    pub(in crate::archive) fn has_room_for(&self, demand: SpaceDemand) -> bool {
        let log_bytes = demand.upload_bytes.saturating_add(self.limits.headroom_bytes());
        self.excess(self.limits.budget_bytes, log_bytes.saturating_add(demand.base.most_bytes)) == 0
    }

    /// Whether the next base, or the log of a few audits, may need an eviction.
    pub(in crate::archive) fn is_tight(&self) -> bool {
        let newest = self.own.usable_bases().next_back().map(Base::item);
        let next_bytes = bytes_of(self.own, newest).saturating_mul(2);
        self.excess(self.limits.budget_bytes, next_bytes.saturating_add(self.limits.budget_bytes / 4)) > 0
    }

    /// Returns what goes next to make room for `demand`. Call it again when that is gone, or when its `first` has proven unusable.
    pub(in crate::archive) fn next_eviction(&self, demand: SpaceDemand, now: WallTime) -> Option<Eviction> {
        if self.has_room_for(demand) {
            return None;
        }
        let SpaceLimits { budget_bytes, capacity_bytes } = self.limits;
        // Nothing is given up for a base that would not fit anyway.
        let removable_bytes =
            oldest_states(self.own, u64::MAX).map_or(0, |all| bytes_of(self.own, all.items));
        let is_hopeless =
            (held_by(self.own) - removable_bytes).saturating_add(demand.base.least_bytes) > capacity_bytes;
        let base = if is_hopeless { BaseEstimate::default() } else { demand.base };
        let write_bytes = demand.upload_bytes.saturating_add(base.most_bytes);
        let excess_bytes =
            self.excess(budget_bytes, write_bytes.saturating_add(self.limits.headroom_bytes()));
        if excess_bytes == 0 {
            return None;
        }
        let is_upload_stuck = self.excess(capacity_bytes, demand.upload_bytes) > 0;
        let mut others = self.others.iter().copied().enumerate().filter(|(_, other)| !other.items.is_empty());
        let whole = |(at, other): (usize, &Catalog)| Eviction {
            other: Some(at),
            first: None,
            items: other.items.keys().cloned().collect(),
        };
        let trim = |(at, other): (usize, &Catalog), excess_bytes| {
            let oldest = oldest_states(other, excess_bytes).or_else(|| oldest_backup(other))?;
            Some(Eviction { other: Some(at), ..oldest })
        };
        if self.own.usable_bases().any(|base| self.own.is_sound(&base.item())) {
            return others
                .next()
                .map(|other| trim(other, excess_bytes).unwrap_or_else(|| whole(other)))
                .or_else(|| oldest_states(self.own, excess_bytes))
                .or_else(|| behind_new_base(self.own, now).filter(|_| is_upload_stuck));
        }
        // The other clusters' files are the only backups there are, so they yield only to the first base. The archiver asks for
        // that once it has stored an object.
        let is_start_stuck = is_upload_stuck && self.own.items.is_empty();
        let is_base_waiting = base != BaseEstimate::default();
        let excess_bytes = self.excess(budget_bytes, write_bytes);
        if excess_bytes == 0 || !(is_base_waiting || is_upload_stuck) {
            return None;
        }
        let is_base_stuck = is_base_waiting && self.excess(capacity_bytes, base.least_bytes) > 0;
        let trimmed = others.clone().find_map(|other| trim(other, excess_bytes));
        trimmed.or_else(|| others.next().filter(|_| is_base_stuck || is_start_stuck).map(whole))
    }
}

/// Returns, for each base that a state is restored from, the route to the last such state. The oldest is first.
fn stretches(catalog: &Catalog) -> Vec<Route> {
    let mut router = Router::new(catalog, Evidence::Listed);
    let mut objects = catalog.objects();
    let mut stretches = Vec::new();
    while let Some(route) = router.furthest(objects) {
        let start = (route.timeline, route.base.id.index);
        objects = &objects[..objects.partition_point(|object| object.place() < start)];
        stretches.push(route);
    }
    stretches.reverse();
    stretches
}

/// Returns the fewest of a cluster's oldest states that free `wanted_bytes`, or else all but those of its newest base.
fn oldest_states(catalog: &Catalog, wanted_bytes: u64) -> Option<Eviction> {
    let stretches = stretches(catalog);
    let newest = stretches.last()?;
    let spared: BTreeSet<Item> = newest.items().collect();
    let before = |first: &Route| {
        let mut eviction = before(catalog, first);
        eviction.items.retain(|item| !spared.contains(item));
        eviction
    };
    let too_few = stretches.partition_point(|first| bytes_of(catalog, before(first).items) < wanted_bytes);
    Some(before(stretches.get(too_few).unwrap_or(newest))).filter(|eviction| !eviction.items.is_empty())
}

fn before(catalog: &Catalog, first: &Route) -> Eviction {
    // A restarted archiver continues after the last object.
    let last = catalog.objects().last().copied().map(Item::Log);
    let mut items = preceding(catalog, first);
    items.retain(|item| Some(item) != last.as_ref());
    Eviction { other: None, first: Some(first.clone()), items }
}

/// Returns the oldest of several backups that have no log.
fn oldest_backup(catalog: &Catalog) -> Option<Eviction> {
    let oldest =
        catalog.items.keys().next().filter(|_| catalog.objects().is_empty() && catalog.items.len() > 1)?;
    Some(Eviction { other: None, first: None, items: vec![oldest.clone()] })
}

/// Returns all that precedes a base which the log has not reached yet. That base is the newest state, and on a full volume the
/// log could never reach it otherwise.
fn behind_new_base(catalog: &Catalog, now: WallTime) -> Option<Eviction> {
    let (timeline, end) = catalog.objects().last()?.place();
    let base = beyond_log(catalog, now).pop()?;
    if base.id.index <= end || is_contradicted(catalog, base, now) {
        return None;
    }
    let first = Router::new(catalog, Evidence::Listed).route(timeline, base.id)?;
    Some(before(catalog, &first)).filter(|eviction| !eviction.items.is_empty())
}

#[cfg(test)]
mod tests;
