//! Decides what may be deleted.
//!
//! Retention finds the place in the log at which its period begins, and asks for the route to it. That route and all that
//! follows stay. Times only choose the place, so a wrong clock can never take something out of the middle.

use std::time::Duration;

use kuberaft_core::wall_time::WallTime;

use super::route::{Evidence, Route, Router};
use crate::archive::catalog::{Base, Catalog, Item};
use crate::archive::object::{LogObject, ObjectTimes, Timeline};
use crate::names::Backup;

/// The period that stays restorable. Something has left it only if both clocks say so.
#[derive(Clone, Copy, Debug)]
pub(in crate::archive) struct KeptPeriod {
    pub(in crate::archive) keep_for: Duration,
    pub(in crate::archive) own_now: WallTime,
    /// A member's clock when it last responded. So nothing expires while the cluster is gone.
    pub(in crate::archive) cluster_now: WallTime,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Age {
    /// Its time lies in the future. It must not hold up retention until then.
    Unknown,
    Expired,
    Kept,
}

impl KeptPeriod {
    fn age(&self, time: WallTime) -> Age {
        if time.is_well_after(self.own_now.max(self.cluster_now)) {
            Age::Unknown
        } else if time.after(self.keep_for) < self.own_now.min(self.cluster_now) {
            Age::Expired
        } else {
            Age::Kept
        }
    }

    /// Returns the age of the state at the end of an object.
    fn age_of(&self, object: &LogObject) -> Age {
        match object.period() {
            // A heartbeat is written again and again, but its state is as old as its beginning.
            Some(period) if object.is_heartbeat() && !period.is_doubtful => self.age(period.from),
            period => {
                let times = [period.map(|period| period.until), object.written];
                times.into_iter().flatten().map(|time| self.age(time)).max().unwrap_or(Age::Unknown)
            }
        }
    }

    /// Returns the route to the last state that has expired, or to the nearest one before it that can be restored.
    pub(in crate::archive) fn first_route(&self, catalog: &Catalog) -> Option<Route> {
        let objects = catalog.objects();
        let kept =
            objects.iter().position(|object| self.age_of(object) == Age::Kept).unwrap_or(objects.len());
        let mut router = Router::new(catalog, Evidence::Listed);
        if let Some(last) = objects[..kept].iter().rposition(|object| self.age_of(object) == Age::Expired) {
            return router.furthest(&objects[..=last]);
        }
        // The names of format 1 have no times, so its bases date it.
        let end = objects[..kept].iter().rfind(|object| object.is_format_1())?.last.index;
        let old = catalog
            .usable_bases()
            .take_while(|base| base.id.index <= end && self.age(base.taken()) != Age::Kept);
        let base =
            old.filter(|base| self.age(base.taken()) == Age::Expired).max_by_key(|base| base.taken())?;
        router.route(Timeline::FIRST.number, base.id)
    }

    /// Returns what neither `first` nor the route to any later state needs: the backups, then the log in its order.
    pub(in crate::archive) fn expired(&self, catalog: &Catalog, first: &Route) -> Vec<Item> {
        let start = (first.timeline, first.base.id.index);
        let is_expired =
            |base: &&Base| self.age(base.taken()) != Age::Kept && !is_needed(catalog, first, base);
        let bases = catalog.bases().iter().filter(is_expired).map(Base::item);
        // Without a head, only the name tells where a backup belongs. It may just be that this archiver lacks its key.
        let limit = first.base.taken().min(self.own_now.min(self.cluster_now).before(self.keep_for));
        let is_older =
            |name: &&String| Backup::new(name, 0).is_some_and(|backup| backup.is_before(limit.unix_ms()));
        let headless = catalog
            .headless()
            .filter(is_older)
            .cloned()
            .map(Item::Base)
            .filter(|item| catalog.failure(item).is_some());
        // The object that ends at the base says since when the cluster had that state, unless a heartbeat does so too.
        let is_dated = catalog.touching(start.0, start.1).any(|object| {
            let is_trusted = object.period().is_some_and(|period| !period.is_doubtful);
            object.is_heartbeat()
                && object.last.matches(first.base.id)
                && is_trusted
                && self.age_of(object) == Age::Expired
        });
        let is_covered = |object: &&LogObject| {
            object.place() < start || (object.place() == start && is_dated && !object.is_heartbeat())
        };
        let log = catalog.objects().iter().take_while(is_covered);
        bases.chain(headless).chain(log.copied().map(Item::Log)).collect()
    }
}

/// Returns what neither `first` nor the route to any later state needs, however young it is.
pub(in crate::archive) fn preceding(catalog: &Catalog, first: &Route) -> Vec<Item> {
    let end_of_time = WallTime(u64::MAX);
    KeptPeriod { keep_for: Duration::ZERO, own_now: end_of_time, cluster_now: end_of_time }
        .expired(catalog, first)
}

/// Whether a backup is the base of `first`, or may be that of a later state.
fn is_needed(catalog: &Catalog, first: &Route, base: &Base) -> bool {
    if base.id == first.base.id {
        return base.name == first.base.name;
    }
    let newest = catalog.objects().last().map(|last| last.timeline.number);
    let timelines = catalog.timelines().map(|objects| (objects[0].timeline.number, objects));
    let (expired, kept): (Vec<_>, Vec<_>) = timelines.partition(|(number, _)| *number < first.timeline);
    let is_abandoned = expired.iter().any(|(number, _)| catalog.has_entry(*number, base.id) == Some(true));
    kept.into_iter().any(|(number, objects)| {
        let start = if number == first.timeline { first.base.id.index } else { objects[0].before.index };
        // The log may not have reached a new backup yet.
        let may_be_within = Some(number) == newest || base.id.index <= objects[objects.len() - 1].last.index;
        let is_unproven_but_possible = base.id.index >= start && may_be_within && !is_abandoned;
        let precedes_first = number == first.timeline && base.id.index < start;
        !precedes_first && catalog.has_entry(number, base.id).unwrap_or(is_unproven_but_possible)
    })
}

/// Returns the heartbeats whose periods another object covers.
pub(in crate::archive) fn superseded(catalog: &Catalog) -> Vec<Item> {
    let is_covered = |heartbeat: &&LogObject| {
        let Some(own) = heartbeat.period() else { return false };
        let mut later = catalog
            .touching(heartbeat.timeline.number, heartbeat.last.index)
            .rev()
            .take_while(|other| other > heartbeat);
        later.any(|other| {
            let ObjectTimes::Logged(period) = other.times else { return false };
            let is_intact = other.is_heartbeat() || catalog.is_sound(&Item::Log(*other));
            let covers = period.from <= own.from && period.until >= own.until;
            other.before == heartbeat.last && is_intact && covers && period.is_doubtful <= own.is_doubtful
        })
    };
    catalog
        .objects()
        .iter()
        .filter(|object| object.is_heartbeat())
        .filter(is_covered)
        .copied()
        .map(Item::Log)
        .collect()
}

/// Whether a backup may be the base of an archived state. Only the archiver knows how long those are to be kept.
pub(in crate::archive) fn may_be_base(catalog: &Catalog, name: &str) -> bool {
    let Some(base) = catalog.base(name) else { return !catalog.objects().is_empty() };
    let is_in_log = catalog
        .timelines()
        .any(|objects| catalog.touching(objects[0].timeline.number, base.id.index).next().is_some());
    // A base is ahead of the log until the archiver's next upload. It was taken because no other base leads to the log's end.
    let is_awaited = catalog.objects().last().is_some_and(|last| {
        let next = catalog.usable_bases().find(|other| other.id.index > last.last.index);
        next == Some(base)
            && Router::new(catalog, Evidence::Listed).route(last.timeline.number, last.last).is_none()
    });
    is_in_log || is_awaited
}
