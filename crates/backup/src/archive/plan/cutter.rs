//! Cuts the entries that a member streams into log objects and heartbeats.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_core::wall_time::{CLOCK_TOLERANCE, ClockPeriod, ClockReading, WallTime, time_of};
use kuberaft_raft::Payload;
use kuberaft_replica::parts::archive::ArchivePage;
use kuberaft_types::{LogIndex, Revision};

use crate::archive::entry_id::EntryId;
use crate::archive::object::{LogObject, ObjectTimes, Timeline};

/// An object is written before its time once it is this large.
const OBJECT_BYTES: usize = 16 << 20;
/// A member streams an entry within this time.
const DELIVERY: Duration = Duration::from_secs(2);
/// The beginning of an idle period is computed from two clocks, so it varies a little.
const JITTER: Duration = Duration::from_secs(1);

/// Both of the archiver's clocks at one moment.
#[derive(Clone, Copy, Debug)]
pub(in crate::archive) struct Moment {
    pub(in crate::archive) wall: WallTime,
    pub(in crate::archive) elapsed: Duration,
}

/// A comparison of the archiver's clock with a member's, made while asking where the log ends.
#[derive(Clone, Copy, Debug)]
pub(in crate::archive) struct Barrier {
    pub(in crate::archive) asked: Moment,
    /// How long the response took.
    pub(in crate::archive) took: Duration,
    pub(in crate::archive) member: WallTime,
}

impl Barrier {
    /// Returns by how many microseconds the member's clock is ahead for certain.
    pub(in crate::archive) fn offset_micros(&self) -> i64 {
        let own = self.member.clamp(self.asked.wall, self.asked.wall.after(self.took));
        self.member.0.wrapping_sub(own.0).cast_signed()
    }

    pub(in crate::archive) fn clocks_disagree(&self) -> bool {
        Duration::from_micros(self.offset_micros().unsigned_abs()) > CLOCK_TOLERANCE
    }
}

/// The end of the log that the archiver has received, and what of it is not stored yet.
pub(in crate::archive) struct Cutter {
    /// The object that is being filled. Its last entry is the last one received.
    open: LogObject,
    pages: Vec<u8>,
    /// The object is closed with the page that reaches this size.
    object_bytes: usize,
    /// Complete objects, in the order in which to upload them.
    pub(in crate::archive) ready: VecDeque<(LogObject, Bytes)>,
    /// The time of the last batch, and whether it is doubtful.
    batch: Option<(ClockReading, bool)>,
    /// Whether the last entry is of that batch, and not a no-op or a configuration, which may be much later.
    ends_in_batch: bool,
    /// When the last entry was received.
    received: Duration,
    /// When the archiver last had the whole log. Later entries cannot be much older.
    complete: Option<Duration>,
    /// Before that, the same by the wall clock, as far as the archive tells.
    pub(in crate::archive) not_before: WallTime,
    /// The entry of the last heartbeat, and when its period began.
    idle_from: Option<(EntryId, WallTime)>,
    /// By how many microseconds the clock of the last batch was ahead, if it was doubtful.
    pub(in crate::archive) leader_offset_micros: i64,
}

impl Cutter {
    /// Continues after the entry `last`.
    pub(in crate::archive) fn new(
        timeline: Timeline,
        last: EntryId,
        revision: Revision,
        now: Moment,
    ) -> Self {
        Self {
            open: LogObject {
                timeline,
                before: last,
                last,
                revision,
                times: ObjectTimes::NoCommands,
                written: None,
            },
            pages: Vec::new(),
            object_bytes: OBJECT_BYTES,
            ready: VecDeque::new(),
            batch: None,
            ends_in_batch: true,
            received: now.elapsed,
            complete: None,
            not_before: WallTime(0),
            idle_from: None,
            leader_offset_micros: 0,
        }
    }

    /// Closes objects at this size, if it is below the usual one.
    pub(in crate::archive) fn limit_objects(&mut self, bytes: u64) {
        self.object_bytes = usize::try_from(bytes).map_or(OBJECT_BYTES, |bytes| bytes.min(OBJECT_BYTES));
    }

    pub(in crate::archive) fn timeline(&self) -> Timeline {
        self.open.timeline
    }

    pub(in crate::archive) fn last(&self) -> EntryId {
        self.open.last
    }

    /// Continues after an entry that is not known to follow what was received.
    pub(in crate::archive) fn skip_to(&mut self, index: LogIndex, now: Moment) {
        if self.open.last != EntryId::unknown(index) {
            self.close(now);
            let ready = std::mem::take(&mut self.ready);
            *self = Self {
                ready,
                object_bytes: self.object_bytes,
                complete: self.complete,
                not_before: self.not_before,
                ..Self::new(self.open.timeline, EntryId::unknown(index), self.open.revision, now)
            };
        }
    }

    /// Takes a page that begins with the last entry, or right after it.
    pub(in crate::archive) fn take(&mut self, mut page: ArchivePage, barrier: &Barrier, now: Moment) {
        if let Some(first) = page.entries.first().filter(|first| first.index == self.open.last.index) {
            self.open.last = EntryId::of(first);
            if self.pages.is_empty() {
                self.open.before = self.open.last;
            }
            // After a start, this connects the next batch with the times that are stored already.
            if let Payload::Command(data) = &first.payload
                && let Some(wall) = time_of(data)
            {
                self.batch.get_or_insert((ClockReading { wall, log: first.time }, true));
            }
            let repeated = split_front(&mut page, 1);
            self.open.revision = repeated.stamps.last().map_or(self.open.revision, |stamp| stamp.revision);
        }
        let mut at = 0;
        while let Some(entry) = page.entries.get(at) {
            if let Payload::Command(data) = &entry.payload {
                let reading = time_of(data).map(|wall| ClockReading { wall, log: entry.time });
                let times = self.times_of(reading, barrier, now);
                self.open.times = match (self.open.times, times) {
                    (ObjectTimes::NoCommands, _) => times,
                    (ObjectTimes::Stamped(_), ObjectTimes::Stamped(_)) => self.open.times,
                    (ObjectTimes::Logged(open), ObjectTimes::Logged(next))
                        if (open.until, open.is_doubtful) == (next.from, next.is_doubtful) =>
                    {
                        ObjectTimes::Logged(ClockPeriod { from: open.from, ..next })
                    }
                    // Each object has one clock, so that its name tells which times it holds.
                    _ => {
                        self.append(&split_front(&mut page, at), barrier, now);
                        self.close(now);
                        at = 0;
                        times
                    }
                };
            }
            at += 1;
        }
        self.append(&page, barrier, now);
        if self.pages.len() >= self.object_bytes {
            self.close(now);
        }
    }

    /// Returns the times of an object that has only the next command.
    fn times_of(&mut self, reading: Option<ClockReading>, barrier: &Barrier, now: Moment) -> ObjectTimes {
        let Some(reading) = reading else {
            return self.batch.map_or(ObjectTimes::Stamped(None), |(batch, is_doubtful)| {
                ObjectTimes::Logged(ClockPeriod { from: batch.wall, until: batch.wall, is_doubtful })
            });
        };
        let is_too_old = match self.complete {
            Some(complete) => {
                now.wall.is_well_after(reading.wall.after(now.elapsed.saturating_sub(complete)))
            }
            None => barrier.clocks_disagree() || self.not_before.is_well_after(reading.wall),
        };
        let is_doubtful = is_too_old || reading.wall.is_well_after(now.wall);
        self.leader_offset_micros =
            if is_doubtful { reading.wall.0.wrapping_sub(now.wall.0).cast_signed() } else { 0 };
        let earlier = self.batch.replace((reading, is_doubtful)).map(|(earlier, _)| earlier);
        let from = earlier.filter(|earlier| reading.continues(*earlier)).unwrap_or(reading).wall;
        ObjectTimes::Logged(ClockPeriod { from, until: reading.wall, is_doubtful })
    }

    fn append(&mut self, page: &ArchivePage, barrier: &Barrier, now: Moment) {
        let Some(last) = page.entries.last() else { return };
        self.open.last = EntryId::of(last);
        self.ends_in_batch = matches!(last.payload, Payload::Command(_));
        self.received = now.elapsed;
        for stamp in &page.stamps {
            self.open.revision = stamp.revision;
            if let ObjectTimes::Stamped(period) = &mut self.open.times {
                let until = WallTime::from_ms(stamp.unix_ms);
                let is_doubtful = barrier.clocks_disagree() || until.is_well_after(now.wall);
                *period = Some(ClockPeriod {
                    from: period.map_or(until, |period| period.from),
                    until,
                    is_doubtful,
                });
            }
        }
        self.pages.extend_from_slice(&page.encode());
    }

    /// Makes an object of what was received.
    pub(in crate::archive) fn close(&mut self, now: Moment) {
        if !self.pages.is_empty() {
            let object = LogObject { written: Some(now.wall), ..self.open };
            self.ready.push_back((object, std::mem::take(&mut self.pages).into()));
            self.open.before = self.open.last;
            self.open.times = ObjectTimes::NoCommands;
        }
    }

    /// Notes that all entries which were committed at `barrier` are received, and closes the object. If none has come since,
    /// a heartbeat follows, which says that the cluster was idle until then.
    pub(in crate::archive) fn complete(&mut self, barrier: &Barrier, now: Moment) {
        self.close(now);
        self.complete = Some(barrier.asked.elapsed);
        let Some(idle) = barrier.asked.elapsed.checked_sub(self.received) else { return };
        let is_doubtful = barrier.clocks_disagree();
        // With the earlier clock, the claim is true if either one is right. If they are far apart, the cluster's is the one that
        // fits the times in the log.
        let until = if is_doubtful { barrier.member } else { barrier.member.min(barrier.asked.wall) };
        let latest = if is_doubtful { barrier.member } else { barrier.asked.wall };
        let since = latest.before(idle);
        // It begins at the last batch if the clocks allow that, so that no moment lies between the two.
        let last_batch = self.batch.filter(|_| self.ends_in_batch).map(|(batch, _)| batch.wall);
        let from = last_batch
            .filter(|wall| since.since(*wall) <= DELIVERY && !wall.is_well_after(since))
            .unwrap_or(since.min(until));
        // Unless a clock was set, it begins where the last one did, and so replaces it.
        let is_same = |(id, earlier): &(EntryId, WallTime)| {
            *id == self.open.last && earlier.since(from).max(from.since(*earlier)) <= JITTER
        };
        let from = self.idle_from.filter(is_same).map_or(from, |(_, earlier)| earlier);
        if from <= until {
            self.idle_from = Some((self.open.last, from));
            let times = ObjectTimes::Logged(ClockPeriod { from, until, is_doubtful });
            self.ready.push_back((LogObject { times, written: Some(now.wall), ..self.open }, Bytes::new()));
        }
    }
}

/// Takes the first `count` entries, with their stamps, off a page.
pub(in crate::archive) fn split_front(page: &mut ArchivePage, count: usize) -> ArchivePage {
    let first = page.first;
    page.first = LogIndex(first.0 + count as u64);
    let stamps = page.stamps.partition_point(|stamp| stamp.index < page.first);
    ArchivePage {
        first,
        entries: page.entries.drain(..count).collect(),
        stamps: page.stamps.drain(..stamps).collect(),
        ..*page
    }
}
