//! Finds the last entry that was made by a time, by reading the log in order.
//!
//! That is simple where the leader has recorded its clock. Older entries have only stamps, which say when a member had applied
//! them. A stamp before the goal proves that its entries are earlier. One after the goal proves nothing, because a member that
//! restarts or catches up applies its entries late. The log's own clock reveals that: it runs with the wall clock during a term,
//! so the promptest stamp of a term dates all of its entries.

use kuberaft_core::wall_time::{WallTime, time_of};
use kuberaft_raft::{Entry, Payload};
use kuberaft_replica::parts::archive::{ArchivePage, StateStamp};
use kuberaft_types::{LogIndex, Revision, Term};

use crate::archive::entry_id::EntryId;

/// A member that applies an entry within this time is not late.
const PROMPT_MICROS: i128 = 500_000;
/// Stamps after the goal that are read, since the first one may be that of a restart.
const LATER_STAMPS: u32 = 3;

/// A scan in progress.
pub(in crate::archive) struct TimeScan {
    goal: WallTime,
    /// The last entry that was seen.
    seen: LogIndex,
    /// The last entry that is known to be made by the goal, with lower bounds for its revision and for how far the log reaches.
    pub(in crate::archive) kept: Option<EntryId>,
    pub(in crate::archive) revision: Revision,
    pub(in crate::archive) reach: WallTime,
    /// A command without a time belongs to the batch of the last one that had one.
    is_logged: bool,
    /// The first command after `kept` that has no time.
    undated: Option<Undated>,
    /// The least difference between the wall clock and the log's in a term.
    offset: Option<(Term, i128)>,
    /// How many readings were after the goal, and the first new revision among their stamps.
    later: u32,
    later_revision: Option<Revision>,
}

struct Undated {
    entry: Entry,
    /// No earlier stamp dates its term.
    is_first_of_term: bool,
    /// It came in one page with a later term, so it was not streamed as it happened.
    is_caught_up: bool,
}

impl TimeScan {
    /// Begins after the entry `start`. If the cluster is known to have had that state by `goal`, `reach` is when.
    pub(in crate::archive) fn new(
        goal: WallTime,
        start: EntryId,
        revision: Revision,
        reach: Option<WallTime>,
    ) -> Self {
        Self {
            goal,
            seen: start.index,
            kept: reach.map(|_| start),
            revision,
            reach: reach.unwrap_or_default(),
            is_logged: false,
            undated: None,
            offset: None,
            later: 0,
            later_revision: None,
        }
    }

    /// Whether the log goes on beyond the goal.
    pub(in crate::archive) fn has_passed(&self) -> bool {
        self.later > 0
    }

    /// Whether no further page can change the result.
    pub(in crate::archive) fn is_done(&self) -> bool {
        self.later >= if self.undated.is_some() { LATER_STAMPS } else { 1 }
    }

    pub(in crate::archive) fn take(&mut self, page: &ArchivePage) {
        let seen = self.seen;
        let mut stamps = page.stamps.iter().filter(|stamp| stamp.index > seen).peekable();
        let mut kept = None;
        for entry in page.entries.iter().filter(|entry| entry.index > seen) {
            let had_passed = self.has_passed();
            let is_early = self.take_entry(entry);
            let is_stamped_early = stamps
                .next_if(|stamp| stamp.index == entry.index)
                .is_some_and(|stamp| self.take_stamp(entry, stamp));
            if is_early || is_stamped_early {
                kept = Some(entry);
            }
            if let Some(undated) = self.undated.as_mut().filter(|_| !had_passed) {
                undated.is_caught_up = page.entries.last().is_some_and(|last| last.term > undated.entry.term);
            }
            self.seen = entry.index;
        }
        self.kept = kept.map(EntryId::of).or(self.kept);
    }

    /// Returns whether the entry is known to be made by the goal.
    fn take_entry(&mut self, entry: &Entry) -> bool {
        let Payload::Command(data) = &entry.payload else {
            // It changes no key, so it does not matter on which side it is.
            return self.kept.is_some() && self.undated.is_none() && !self.has_passed();
        };
        if let Some(time) = time_of(data) {
            self.is_logged = true;
            return self.take_reading(entry, time);
        }
        if !self.is_logged && !self.has_passed() && self.undated.is_none() {
            let is_first_of_term = self.offset.is_none_or(|(term, _)| term != entry.term);
            self.undated = Some(Undated { entry: entry.clone(), is_first_of_term, is_caught_up: false });
        }
        self.is_logged && !self.has_passed()
    }

    fn take_stamp(&mut self, entry: &Entry, stamp: &StateStamp) -> bool {
        let time = WallTime::from_ms(stamp.unix_ms);
        if !self.is_logged && self.undated.is_none() && time > self.goal {
            // The stamp of a no-op may be late as well, so the next command decides, if there is one.
            self.reach = time;
            return false;
        }
        let is_early = !self.is_logged && self.take_reading(entry, time);
        if !self.has_passed() {
            self.revision = stamp.revision;
        } else if self.later_revision.is_none_or(|later| later == self.revision) {
            self.later_revision = Some(stamp.revision);
        }
        is_early
    }

    /// Notes that `entry` existed at `time`, and returns whether that is by the goal.
    fn take_reading(&mut self, entry: &Entry, time: WallTime) -> bool {
        let is_early = time <= self.goal && !self.has_passed();
        if is_early {
            self.undated = None;
            self.reach = time;
        } else {
            self.later = self.later.saturating_add(1);
        }
        // The log's clock only loses time between terms, so a later term's offset is an upper bound for an earlier one's.
        let term = self.undated.as_ref().map_or(entry.term, |undated| undated.entry.term);
        let offset = i128::from(time.0) - i128::from(entry.time.0);
        let known = self.offset.filter(|(known, _)| *known == term).map_or(offset, |(_, known)| known);
        self.offset = Some((term, offset.min(known)));
        is_early
    }

    /// Returns the revisions between which the goal lies, if entries after `kept` may have been made by then. `end` is the
    /// revision at which the scan has ended.
    pub(in crate::archive) fn doubt(&self, end: Revision) -> Option<(Revision, Revision)> {
        let undated = self.undated.as_ref().filter(|_| self.later_revision != Some(self.revision))?;
        // A member keeps one stamp for each second.
        let second = i128::from(self.goal.0 - self.goal.0 % 1_000_000);
        let is_earlier = self
            .offset
            .is_some_and(|(_, offset)| i128::from(undated.entry.time.0) + offset + PROMPT_MICROS < second);
        let is_unclear =
            !self.has_passed() || is_earlier || (undated.is_first_of_term && undated.is_caught_up);
        is_unclear.then(|| (self.revision, self.later_revision.unwrap_or(end)))
    }
}

/// Returns the last entry that was made by `goal`, in an object whose commands all have times.
pub(in crate::archive) fn last_made_by(pages: &[ArchivePage], goal: WallTime) -> Option<EntryId> {
    let is_later =
        |entry: &Entry| matches!(&entry.payload, Payload::Command(data) if time_of(data) > Some(goal));
    pages.iter().flat_map(|page| &page.entries).take_while(|entry| !is_later(entry)).last().map(EntryId::of)
}

#[cfg(test)]
mod tests {
    use kuberaft_types::{ClusterId, FeatureLevel, LogTime, StateDigest};

    use super::*;

    /// Each entry is a write with its term, its log time and the time of its stamp, in seconds. Index and revision are equal.
    fn scan(goal: u64, pages: &[&[(u64, u64, Option<u64>)]]) -> Result<u64, (u64, u64)> {
        let mut index = LogIndex(1);
        let mut scan = TimeScan::new(
            WallTime(goal * 1_000_000),
            EntryId::unknown(index),
            Revision(1),
            Some(WallTime(0)),
        );
        for entries in pages {
            let mut page = ArchivePage {
                cluster_id: ClusterId(1),
                level: FeatureLevel(3),
                first: index.next(),
                entries: vec![],
                stamps: vec![],
            };
            for (term, log, stamp) in *entries {
                index = index.next();
                let payload = Payload::Command("\u{1}".into());
                page.entries.push(Entry {
                    term: Term(*term),
                    index,
                    time: LogTime(log * 1_000_000),
                    payload,
                });
                let digest = StateDigest::default();
                page.stamps.extend(stamp.map(|at| StateStamp {
                    index,
                    unix_ms: at * 1_000,
                    revision: Revision(index.0),
                    digest,
                }));
            }
            scan.take(&page);
        }
        scan.doubt(Revision(index.0))
            .map_or(Ok(scan.kept.unwrap().index.0), |(low, high)| Err((low.0, high.0)))
    }

    #[test]
    fn prompt_stamps_give_the_entry_also_across_downtime() {
        let pages: &[&[_]] =
            &[&[(1, 0, Some(100))], &[(1, 10, None), (1, 10, Some(110))], &[(2, 11, Some(500))]];
        assert_eq!([99, 100, 109, 110, 499, 500].map(|goal| scan(goal, pages)), [1, 2, 2, 4, 4, 5].map(Ok));
    }

    #[test]
    fn the_stamp_of_a_restart_does_not_date_the_entries_before_it() {
        let dated_before: &[&[_]] = &[&[(1, 0, Some(100))], &[(1, 5, None), (1, 9, Some(200))]];
        assert_eq!(scan(107, dated_before), Err((2, 4)));
        assert_eq!(scan(103, dated_before), Ok(2));
        let dated_afterwards: &[&[_]] = &[&[(1, 5, Some(200))], &[(1, 110, Some(210))]];
        assert_eq!(scan(107, dated_afterwards), Err((1, 2)));
        let never_dated: &[&[_]] = &[&[(1, 5, Some(200)), (2, 5, Some(201))]];
        assert_eq!(scan(107, never_dated), Err((1, 2)));
    }
}
