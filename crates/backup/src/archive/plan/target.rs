//! Decides which history a restore means, when an archive holds several.

use std::time::Duration;

use kuberaft_core::wall_time::{ClockPeriod, TimeLocation, WallTime, locate};
use kuberaft_types::Revision;

use crate::archive::catalog::{Base, Catalog, Item};
use crate::archive::entry_id::EntryId;
use crate::archive::error::PointError;
use crate::archive::object::{LogObject, ObjectTimes, Timeline};
use crate::archive::ports::StoreFailure;
use crate::names::Backup;

/// Clocks that are in order differ by less.
const USUAL_SKEW: Duration = Duration::from_secs(1);
/// A time that is this far from all that the archiver's clock has shown can only be meant by the cluster's.
const OTHER_CLOCK: Duration = Duration::from_hours(1);

/// Returns the newest of some backups, which are in the order of the log, if their times agree with that order.
pub(in crate::archive) fn newest_backup<'a>(
    bases: &[&'a Base],
    now: WallTime,
) -> Result<Option<&'a Base>, PointError> {
    let Some(&furthest) = bases.last() else { return Ok(None) };
    let is_later = |base: &&&Base| {
        let is_same_clock = base.about.node_id == furthest.about.node_id;
        let is_later = if is_same_clock {
            base.taken() > furthest.taken()
        } else {
            base.taken().is_well_after(furthest.taken())
        };
        // A time in the future is wrong for certain.
        is_later && !base.taken().is_well_after(now)
    };
    match bases.iter().filter(is_later).max_by_key(|base| base.taken()) {
        Some(latest) => {
            Err(PointError::SeveralNewest { latest: latest.name.clone(), furthest: furthest.name.clone() })
        }
        None => Ok(Some(furthest)),
    }
}

/// Returns when the log ends, by the later of the two clocks.
fn end_of_log(catalog: &Catalog) -> Option<WallTime> {
    let until = catalog.objects().iter().rev().find_map(LogObject::period).map(|period| period.until);
    Some(catalog.objects().last()?.written.max(until).unwrap_or_default())
}

/// Whether the log shows that the cluster was not yet as far as `base` after that had been taken.
pub(in crate::archive) fn is_contradicted(catalog: &Catalog, base: &Base, now: WallTime) -> bool {
    let period = catalog.objects().iter().rev().find_map(LogObject::period);
    period.is_some_and(|period| {
        !period.is_doubtful
            && !period.until.is_well_after(now)
            && period.until.since(base.taken()) > USUAL_SKEW
    })
}

/// Returns the backup with the latest time, if that is after the end of the log. It may be of a history that the log lacks.
pub(in crate::archive) fn taken_after_log(catalog: &Catalog, now: WallTime) -> Option<&Base> {
    let end = end_of_log(catalog)?;
    let later = catalog.usable_bases().filter(|base| base.taken() > end && !base.taken().is_well_after(now));
    later.max_by_key(|base| base.taken())
}

/// Returns a backup that was taken after the log ended, and is yet not beyond that end.
pub(in crate::archive) fn behind_but_later(catalog: &Catalog, now: WallTime) -> Option<&Base> {
    let last = catalog.objects().last()?;
    let end = last.written.and(end_of_log(catalog))?;
    taken_after_log(catalog, now)
        .filter(|base| base.id.index <= last.last.index && base.taken().since(end) > USUAL_SKEW)
}

/// Returns the backups that are newer than the whole log, such as one that was saved after the archiver had stopped.
pub(in crate::archive) fn beyond_log(catalog: &Catalog, now: WallTime) -> Vec<&Base> {
    let Some(last) = catalog.objects().last() else { return catalog.usable_bases().collect() };
    let is_outside = |base: &&Base| {
        catalog.timelines().all(|objects| {
            let (timeline, end) = objects[objects.len() - 1].place();
            let precedes =
                !last.is_format_1() && objects.iter().all(|object| base.id.index < object.before.index);
            precedes || base.id.index > end || catalog.has_entry(timeline, base.id) == Some(false)
        })
    };
    let latest = taken_after_log(catalog, now).filter(is_outside);
    // Once the cluster has gone back, a higher index may be one of the abandoned history.
    let is_further =
        |base: &Base| last.timeline.number == Timeline::FIRST.number && base.id.index > last.last.index;
    catalog.usable_bases().filter(|base| is_further(base) || Some(*base) == latest).collect()
}

/// Returns why a file cannot be read that may be newer than the state after the entry `end`. The cluster had nothing newer at
/// `current_at`, nor at the end of the log.
pub(in crate::archive) fn unreadable_newer(
    catalog: &Catalog,
    end: EntryId,
    current_at: WallTime,
) -> Option<&StoreFailure> {
    // When an object was written proves nothing by itself, since the archiver may have been catching up.
    let logged_until = catalog.objects().iter().rev().find_map(|object| {
        let until = object.period()?.until;
        Some(object.written.map_or(until, |written| written.min(until)))
    });
    let current_at = current_at.max(logged_until.unwrap_or_default());
    let timeline = catalog.objects().last().map_or(Timeline::FIRST, |last| last.timeline).number;
    let may_be_newer = |name: &str| match catalog.base(name) {
        // Only its name dates it, and that has whole seconds.
        None => Backup::new(name, 0).is_some_and(|backup| !backup.is_before(current_at.unix_ms())),
        Some(base) if base.id.matches(end) || catalog.has_entry(timeline, base.id) == Some(true) => false,
        Some(base) => {
            let is_further = timeline == Timeline::FIRST.number && base.id.index > end.index;
            is_further || base.taken() > current_at
        }
    };
    let backups =
        catalog.items.keys().rev().filter(|item| matches!(item, Item::Base(name) if may_be_newer(name)));
    let objects = catalog.unknown.iter().filter(|(last, _)| *last > end.index).map(|(_, failure)| failure);
    backups.filter_map(|item| catalog.failure(item)).chain(objects).next()
}

/// Whether `revision` is known to mean the same in two timelines.
pub(in crate::archive) fn is_shared(catalog: &Catalog, older: u32, newer: u32, revision: Revision) -> bool {
    (older..newer).all(|number| {
        let shared = catalog.timeline(number + 1).first().map(|object| object.timeline.shared);
        shared.is_some_and(|shared| revision <= shared)
    })
}

/// Chooses the timelines to try for a revision, the newest first. Those in `based` have a base that is not beyond it.
pub(in crate::archive) fn timelines_of_revision(
    catalog: &Catalog,
    based: &[u32],
    revision: Revision,
) -> Result<Vec<u32>, PointError> {
    let has_passed = |objects: &&[LogObject]| {
        objects[objects.len() - 1].is_format_1() || objects.iter().any(|object| object.revision >= revision)
    };
    let passed: Vec<u32> =
        catalog.timelines().filter(has_passed).map(|objects| objects[0].timeline.number).collect();
    let holding: Vec<u32> = based.iter().rev().copied().filter(|number| passed.contains(number)).collect();
    // The later timeline counts even if it cannot restore the revision: its number is the one that the live cluster shows.
    match (holding.last(), passed.last()) {
        (Some(&abandoned), Some(&later)) if !is_shared(catalog, abandoned, later, revision) => {
            Err(PointError::SeveralTimelines { abandoned, later })
        }
        (Some(_), _) => Ok(holding),
        (None, _) => Ok(based.last().copied().into_iter().collect()),
    }
}

/// Where a time lies, as far as names tell.
pub(in crate::archive) enum TimePlace {
    /// In each of these objects.
    Within(Vec<LogObject>),
    /// After the first of these and before the second.
    Between(Option<LogObject>, Option<LogObject>),
    /// Somewhere from the first to the second.
    Disputed(LogObject, LogObject),
}

/// Finds `time` among `objects`, which are in the order of the log.
pub(in crate::archive) fn place_of_time(objects: &[LogObject], time: WallTime, now: WallTime) -> TimePlace {
    // The machine that restores may have a wrong clock, too.
    let now = now.max(objects.last().and_then(|last| last.written).unwrap_or_default());
    let logged = objects.iter().filter_map(|object| match object.times {
        ObjectTimes::Logged(period) => Some((
            *object,
            ClockPeriod { is_doubtful: period.is_doubtful || period.until.is_well_after(now), ..period },
        )),
        ObjectTimes::NoCommands | ObjectTimes::Stamped(_) => None,
    });
    let (logged, periods): (Vec<LogObject>, Vec<ClockPeriod>) = logged.unzip();
    let trusted = |at: &usize| !periods[*at].is_doubtful;
    let location = match locate(&periods, time) {
        // Two clocks that agree outweigh one.
        TimeLocation::Within(showing) if showing.iter().any(trusted) => {
            TimeLocation::Within(showing.into_iter().filter(trusted).collect())
        }
        TimeLocation::Within(showing) => {
            let (first, last) = (showing[0], showing[showing.len() - 1]);
            // A doubtful clock is believed only if it fits between the trusted ones, and the archiver's gives no other result.
            let later_before = (0..last).filter(trusted).find(|at| periods[*at].from > time);
            let earlier_after = (first..periods.len()).filter(trusted).rfind(|at| periods[*at].until < time);
            if later_before.or(earlier_after).is_some() {
                TimeLocation::Disputed(later_before.unwrap_or(first), earlier_after.unwrap_or(last))
            } else if let Some(rival) = place_by_archiver(&logged, time) {
                TimeLocation::Disputed(first.min(rival), last.max(rival))
            } else {
                TimeLocation::Within(showing)
            }
        }
        disputed @ TimeLocation::Disputed(..) => {
            let heartbeat = between_heartbeats(&logged, &periods, time)
                .or_else(|| before_inner_heartbeat(&logged, &periods, time));
            heartbeat.map_or(disputed, |at| TimeLocation::Within(vec![at]))
        }
        between @ TimeLocation::Between(..) => between,
    };
    match location {
        TimeLocation::Within(showing) => {
            TimePlace::Within(showing.into_iter().map(|at| logged[at]).collect())
        }
        TimeLocation::Between(before, after) => {
            TimePlace::Between(before.map(|at| logged[at]), after.map(|at| logged[at]))
        }
        TimeLocation::Disputed(first, last) => TimePlace::Disputed(logged[first], logged[last]),
    }
}

/// Returns the position of a heartbeat after `time`, if the log ended at the same entry before `time`. A write that was in flight
/// all the while then has an earlier time than that heartbeat, although no clock was wrong.
fn between_heartbeats(objects: &[LogObject], periods: &[ClockPeriod], time: WallTime) -> Option<usize> {
    (1..objects.len()).find(|&at| {
        let [before, after] = [periods[at - 1], periods[at]];
        let is_idle = objects[at].is_heartbeat() && objects[at].last == objects[at - 1].last;
        let is_around =
            !before.is_doubtful && !after.is_doubtful && (before.until..after.from).contains(&time);
        is_idle
            && is_around
            && periods[at..].iter().all(|later| !after.from.is_well_after(later.until))
            && periods[..at]
                .iter()
                .all(|earlier| earlier.until < time && !earlier.until.is_well_after(before.until))
    })
}

/// Returns the position of the first heartbeat after `time`, if it lies within an object whose commands all precede `time`. That
/// object is a second archiver's, and sorts after the heartbeat only because it ends in no-ops.
fn before_inner_heartbeat(objects: &[LogObject], periods: &[ClockPeriod], time: WallTime) -> Option<usize> {
    let at = periods.iter().position(|period| !period.is_doubtful && period.from > time)?;
    let place = Some(objects[at]).filter(LogObject::is_heartbeat)?.place();
    let surrounds = |other: &usize| {
        (objects[*other].timeline.number, objects[*other].before.index) < place
            && !periods[*other].is_doubtful
            && periods[*other].until < time
    };
    let (around, rest): (Vec<usize>, Vec<usize>) = (at..objects.len()).partition(surrounds);
    let moved_to = at + around.len();
    let reordered: Vec<ClockPeriod> = (0..at).chain(around).chain(rest).map(|other| periods[other]).collect();
    (locate(&reordered, time) == TimeLocation::Between(moved_to.checked_sub(1), Some(moved_to))).then_some(at)
}

/// Returns the position of the object that is nearest to `time` by the archiver's clock, among those for which the cluster's
/// clock disagreed with it.
fn place_by_archiver(objects: &[LogObject], time: WallTime) -> Option<usize> {
    let distance = |(at, object): (usize, &LogObject)| {
        let period = object.period().filter(|period| period.is_doubtful)?;
        let until = object.written?;
        let from = until.before(period.until.since(period.from));
        Some((time.since(until).max(from.since(time)), at))
    };
    objects
        .iter()
        .enumerate()
        .filter_map(distance)
        .min()
        .filter(|(distance, _)| *distance <= OTHER_CLOCK)
        .map(|(_, at)| at)
}

#[cfg(test)]
mod tests {
    use kuberaft_types::LogIndex;

    use super::*;
    use crate::archive::entry_id::EntryId;

    /// Finds a time among objects of ten seconds each, whose archiver's clock was ahead by so many seconds.
    fn place_with_offset(seconds: u64) -> TimePlace {
        let at = |seconds: u64| WallTime::from_ms(seconds * 1_000);
        let object = |number: u64| LogObject {
            timeline: Timeline::FIRST,
            before: EntryId::unknown(LogIndex(number)),
            last: EntryId::unknown(LogIndex(number + 1)),
            revision: Revision(number),
            times: ObjectTimes::Logged(ClockPeriod {
                from: at(number * 10),
                until: at(number * 10 + 10),
                is_doubtful: true,
            }),
            written: Some(at(number * 10 + 10 + seconds)),
        };
        place_of_time(&[1, 2, 3, 4].map(object), at(35), at(60))
    }

    #[test]
    fn a_time_that_two_clocks_place_differently_is_disputed() {
        assert!(
            matches!(place_with_offset(10), TimePlace::Disputed(first, last) if (first.revision.0, last.revision.0) == (2, 3))
        );
        assert!(
            matches!(place_with_offset(200_000), TimePlace::Within(showing) if showing[0].revision.0 == 3)
        );
    }
}
