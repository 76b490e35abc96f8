//! Finds the entry that a cluster had reached at a time.

use kuberaft_core::wall_time::WallTime;
use kuberaft_replica::parts::archive::ArchivePage;
use kuberaft_types::Revision;

use super::{FoundState, Restore, RestoreNotice};
use crate::archive::bugs::ArchiveBug;
use crate::archive::catalog::Catalog;
use crate::archive::entry_id::EntryId;
use crate::archive::error::PointError;
use crate::archive::object::{LogObject, ObjectTimes, Timeline, entry_at};
use crate::archive::plan::route::{Evidence, Router};
use crate::archive::plan::target::{TimePlace, place_of_time};
use crate::archive::plan::time_scan::{TimeScan, last_made_by};
use crate::archive::reader::unless_unavailable;

/// The entry that the cluster had reached, or the last one before the log ends or breaks.
struct Reached {
    timeline: u32,
    id: EntryId,
    /// Why the cluster may have been further.
    shortfall: Option<PointError>,
}

impl Restore<'_> {
    pub(super) async fn time(&self, time: WallTime) -> Result<FoundState, PointError> {
        let place = place_of_time(self.objects(&self.reader.catalog()), time, self.context.now);
        let Reached { timeline, id, shortfall } = match place {
            TimePlace::Within(showing) => self.within(&showing, time).await?,
            TimePlace::Between(before, after) => loop {
                let unusable = self.reader.found_count();
                let reached = self.between(before, after, time).await?;
                // A second archiver may have written the entries of an object that has just turned out to be damaged.
                if reached.shortfall.is_none() || self.reader.found_count() == unusable {
                    break reached;
                }
            },
            TimePlace::Disputed(first, last) => return Err(self.dispute(&first, &last)),
        };
        match shortfall {
            Some(_) if self.point.accepts_end || ArchiveBug::AcceptsAnyEnd.is(self.context.bug) => {
                self.notify(RestoreNotice::StoppedShort);
            }
            Some(error) => return Err(error),
            None => {}
        }
        let found = self.entry(timeline, id).await?;
        if let Some(current) =
            self.last_object().map(|last| last.timeline.number).filter(|current| *current != timeline)
        {
            self.notify(RestoreNotice::Abandoned { timeline, current });
        }
        Ok(found)
    }

    fn dispute(&self, first: &LogObject, last: &LogObject) -> PointError {
        let (abandoned, later) = (first.timeline.number, last.timeline.number);
        if abandoned == later {
            PointError::TimeDisputed(
                self.reader.catalog().revision_at(later, first.before.index),
                last.revision,
            )
        } else {
            PointError::SeveralTimelines { abandoned, later }
        }
    }

    /// Reads the objects whose periods have `time`. They must agree.
    async fn within(&self, showing: &[LogObject], time: WallTime) -> Result<Reached, PointError> {
        let mut found = Vec::new();
        let mut unread = Vec::new();
        for object in showing {
            let pages = if object.is_heartbeat() { Ok(Vec::new()) } else { self.reader.fetch(*object).await };
            match pages {
                Ok(pages) => found.push((object, self.last_by(&pages, time).unwrap_or(object.before))),
                Err(failure) => {
                    unless_unavailable(Err(failure.clone()))?;
                    unread.push((object, failure));
                }
            }
        }
        let catalog = self.reader.catalog();
        // A heartbeat shows that the writes after it were still in flight at `time`, so the state without them is right too. The
        // archiver has reported that state as restorable, and it must stay so if those writes arrive behind a gap.
        found.retain(|(object, id)| {
            !showing.iter().any(|heartbeat| was_in_flight_during(heartbeat, object))
                || Router::new(&catalog, Evidence::Listed).route(object.timeline.number, *id).is_some()
        });
        let Some(&(best, id)) = found.iter().max_by_key(|(object, id)| (object.timeline.number, id.index))
        else {
            let (object, failure) = unread.swap_remove(0);
            return Ok(Reached {
                timeline: object.timeline.number,
                id: object.before,
                shortfall: Some(PointError::Damaged(failure)),
            });
        };
        let agrees = |object: &LogObject, own: EntryId| {
            // Objects that overlap differ only if the cluster went back after `time`, and one of them lacks what was lost.
            let overlaps = object.timeline.number == best.timeline.number
                && object.last.index > best.before.index
                && own.index < id.index;
            own.matches(id)
                || overlaps
                || (own == object.last
                    && found
                        .iter()
                        .any(|(next, next_id)| next_id.matches(id) && borders_on(&catalog, object, next)))
        };
        let differing = found.iter().find(|(object, own)| !agrees(object, *own)).map(|(object, _)| *object);
        let may_agree = |object: &&LogObject| {
            object.timeline.number == best.timeline.number
                && (object.before.index..=object.last.index).contains(&id.index)
        };
        if let Some(other) =
            differing.or(unread.iter().map(|(object, _)| *object).find(|object| !may_agree(object)))
        {
            return Err(self.dispute(other.min(best), other.max(best)));
        }
        if best.period().is_some_and(|period| period.is_doubtful) {
            self.notify(RestoreNotice::DoubtfulClock);
        }
        Ok(Reached { timeline: best.timeline.number, id, shortfall: None })
    }

    fn last_by(&self, pages: &[ArchivePage], time: WallTime) -> Option<EntryId> {
        if ArchiveBug::TrustsStamps.is(self.context.bug) {
            let stamps = pages.iter().flat_map(|page| &page.stamps);
            return entry_at(pages, stamps.take_while(|stamp| stamp.unix_ms <= time.unix_ms()).last()?.index);
        }
        last_made_by(pages, time)
    }

    /// Walks the log between two objects with trusted times. Usually there is nothing, and the cluster was idle or down.
    async fn between(
        &self,
        before: Option<LogObject>,
        after: Option<LogObject>,
        time: WallTime,
    ) -> Result<Reached, PointError> {
        let Some((timeline, start, mut scan)) = self.scan_start(before, after, time) else {
            let catalog = self.reader.catalog();
            let earlier = self.objects(&catalog).iter().take_while(|object| Some(**object) != after);
            let doubtful: Vec<_> =
                earlier.filter(|object| object.period().is_some_and(|period| period.is_doubtful)).collect();
            let dispute =
                doubtful.first().zip(doubtful.last()).map(|(first, last)| self.dispute(first, last));
            return Err(dispute.unwrap_or_else(|| {
                self.no_base(after.map_or(Timeline::FIRST, |after| after.timeline).number)
            }));
        };
        let next = after.filter(|after| after.timeline.number == timeline);
        let mut chain = Router::new(&self.reader.catalog(), Evidence::Listed).continuation(timeline, start);
        // That includes the next object. It may begin with no-ops, and a base may lie among those.
        chain.retain(|object| next.is_none_or(|next| object.before.index < next.last.index));
        let (at, meets_next) =
            self.scan_chain(&mut scan, start, &chain, next.map(|next| next.before)).await?;
        let id = scan.kept.ok_or_else(|| self.no_base(timeline))?;
        let is_reached =
            scan.has_passed() || meets_next || scan.reach >= time || self.was_idle_until(id, time);
        if is_reached && let Some((low, high)) = scan.doubt(next.map_or(scan.revision, |next| next.revision))
        {
            return Err(PointError::TimeUnknown(low, high));
        }
        let revision = scan.revision;
        let ends = if self.last_object().is_some_and(|last| last.timeline.number > timeline) {
            PointError::BetweenTimelines { timeline, revision, end: scan.reach }
        } else {
            PointError::EndsBefore { revision, end: scan.reach, goal: time }
        };
        Ok(Reached {
            timeline,
            id,
            shortfall: (!is_reached).then(|| self.break_after(timeline, at, revision).unwrap_or(ends)),
        })
    }

    /// Scans the objects that follow `start`, as far as they can be read. Returns the entry at which that has ended, and whether
    /// it has met the entry `next`, after which the trusted times go on.
    async fn scan_chain(
        &self,
        scan: &mut TimeScan,
        start: EntryId,
        chain: &[LogObject],
        next: Option<EntryId>,
    ) -> Result<(EntryId, bool), PointError> {
        let mut fetching = self.reader.fetch_ahead(chain.to_vec());
        let mut at = start;
        let mut meets_next = next.is_some_and(|next| next.matches(start));
        for object in chain {
            let has_trusted_times = match object.times {
                ObjectTimes::NoCommands => true,
                ObjectTimes::Stamped(period) => period.is_none_or(|period| !period.is_doubtful),
                // The next one, or one of a second archiver that overlaps it.
                ObjectTimes::Logged(period) => {
                    !period.is_doubtful && next.is_some_and(|next| object.last.index > next.index)
                }
            };
            if scan.is_done() || (!has_trusted_times && (meets_next || scan.has_passed())) {
                break;
            } else if !has_trusted_times {
                return Err(self.dispute(object, chain.last().unwrap_or(object)));
            }
            let pages = match fetching.next().await.expect("each object is fetched") {
                Ok(pages) if entry_at(&pages, at.index).is_none_or(|id| id.matches(at)) => pages,
                unusable => {
                    unless_unavailable(unusable.map(drop))?;
                    break;
                }
            };
            meets_next |=
                next.is_some_and(|next| entry_at(&pages, next.index).is_some_and(|id| id.matches(next)));
            for mut page in pages {
                // Nobody has checked the clock of these stamps.
                page.stamps.retain(|_| object.times != ObjectTimes::NoCommands);
                scan.take(&page);
            }
            at = object.last;
        }
        Ok((at, meets_next))
    }

    /// Whether a later backup has the same entry. That is the only sign of life in an archive without heartbeats.
    fn was_idle_until(&self, id: EntryId, time: WallTime) -> bool {
        let catalog = self.reader.catalog();
        let mut later =
            catalog.bases().iter().filter(|base| (time..=self.context.now).contains(&base.taken()));
        catalog.objects().iter().all(LogObject::is_format_1) && later.any(|base| base.id.matches(id))
    }

    /// Finds the latest place between two objects that is known to precede `time`.
    fn scan_start(
        &self,
        before: Option<LogObject>,
        after: Option<LogObject>,
        time: WallTime,
    ) -> Option<(u32, EntryId, TimeScan)> {
        let catalog = self.reader.catalog();
        let objects = self.objects(&catalog);
        let between = || {
            objects
                .iter()
                .filter(|object| Some(**object) > before && after.is_none_or(|after| **object < after))
        };
        let is_stamped_earlier = |object: &&LogObject| matches!(object.times, ObjectTimes::Stamped(Some(period)) if period.from <= time && !period.is_doubtful);
        if let Some(object) = between().rfind(is_stamped_earlier) {
            return Some((
                object.timeline.number,
                object.before,
                TimeScan::new(time, object.before, Revision(0), None),
            ));
        }
        // Where there are no heartbeats and no times in names, the bases are the landmarks.
        let is_in_stretch = |index| {
            let is_after_start = before.is_none_or(|before| before.place() < (Timeline::FIRST.number, index));
            let first_new = between().find(|object| !object.is_format_1()).copied().or(after);
            is_after_start
                && first_new.is_none_or(|new| {
                    (Timeline::FIRST.number, index) <= (new.timeline.number, new.before.index)
                })
        };
        let has_landmarks = objects.is_empty() || between().any(LogObject::is_format_1);
        let bases = catalog.bases().iter().filter(|base| has_landmarks && is_in_stretch(base.id.index));
        let dated = bases.filter(|base| !base.taken().is_well_after(self.context.now));
        if let Some(base) = dated.take_while(|base| base.taken() <= time).max_by_key(|base| base.taken()) {
            return Some((
                Timeline::FIRST.number,
                base.id,
                TimeScan::new(time, base.id, base.about.revision, Some(base.taken())),
            ));
        }
        let before = before?;
        let scan = TimeScan::new(time, before.last, before.revision, Some(before.period()?.until));
        Some((before.timeline.number, before.last, scan))
    }
}

/// Whether `next` takes over from `object`, by the same clock. Their periods then overlap only for writes that were in flight.
fn borders_on(catalog: &Catalog, object: &LogObject, next: &LogObject) -> bool {
    let timeline = next.timeline.number;
    let Some(period) = object.period() else { return false };
    let chain = Router::new(catalog, Evidence::Listed).continuation(timeline, object.last);
    let is_same_moment = |between: &&LogObject| {
        between.period().map_or(between.times == ObjectTimes::NoCommands, |own| own.until <= period.until)
    };
    let end = chain.iter().take_while(is_same_moment).last().unwrap_or(object).last;
    has_same_clock(object, next) && end.index >= next.before.index
}

/// Whether `object`, whose period overlaps that of `heartbeat`, has only entries that were committed after that heartbeat.
fn was_in_flight_during(heartbeat: &LogObject, object: &LogObject) -> bool {
    heartbeat.is_heartbeat()
        && !object.is_heartbeat()
        && object.before.index >= heartbeat.last.index
        && has_same_clock(heartbeat, object)
}

/// Whether two objects are of one timeline, and the clock was not set back between them.
fn has_same_clock(object: &LogObject, later: &LogObject) -> bool {
    let Some((period, later_period)) = object.period().zip(later.period()) else { return false };
    let was_set_back = period.until.is_well_after(later_period.from) && later_period.from > period.from;
    object.timeline.number == later.timeline.number && !was_set_back
}
