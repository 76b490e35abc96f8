//! The objects in `log/<cluster>/`, and their names.
//!
//! A log object is a series of pages. In format 1, its name is `<first>-<last>.log`. Format 2 adds what a plan needs:
//!
//! `<first>-<last>-t<timeline>.<shared>-<before>-<end>-r<revision>-<times>-w<written>.log`
//!
//! | part | meaning |
//! | --- | --- |
//! | `first`, `last` | indexes, with 20 digits |
//! | `timeline`, `shared` | see [`Timeline`] |
//! | `before`, `end` | checksums of the entry before `first`, and of `last` |
//! | `revision` | the store has at least this revision after `last` |
//! | `times` | [`ObjectTimes`]: `l<from>.<until>`, `s<from>.<until>`, `s` or `n`, in µs; `d` follows if clocks disagreed |
//! | `written` | the archiver's clock, in µs |
//!
//! A heartbeat has no entries, so `first` is `last + 1`. Its name ends in `.alive`, and its content means nothing.

use bytes::Bytes;
use kuberaft_core::wall_time::{ClockPeriod, WallTime};
use kuberaft_raft::NUMBER_MAX;
use kuberaft_replica::parts::archive::{ArchiveError, ArchivePage};
use kuberaft_types::{ClusterId, LogIndex, Revision};

use super::entry_id::EntryId;

/// One history of a cluster. The archiver begins the next when the cluster's log no longer continues the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Timeline {
    /// From 1.
    pub(super) number: u32,
    /// Revisions up to this one are known to mean the same as in the timeline before.
    pub(super) shared: Revision,
}

impl Timeline {
    pub(super) const FIRST: Self = Self { number: 1, shared: Revision(0) };
}

/// What is known about when the entries of an object were made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ObjectTimes {
    /// It has no command, so its entries change no key.
    NoCommands,
    /// Its commands have no times. There are only the stamps of the member that applied them, if any.
    Stamped(Option<ClockPeriod>),
    /// The state at any time of this period is that before one of its entries, or that after the last.
    Logged(ClockPeriod),
}

/// Why the content of an object cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum ObjectError {
    #[error(transparent)]
    Page(#[from] ArchiveError),
    #[error("it is damaged: it has other entries than its name says")]
    OtherEntries,
    #[error("its name has an unknown format; a newer version of kuberaft may have written it")]
    UnknownName,
    #[error("it is damaged: it ends at entry {0}")]
    WrongEnd(LogIndex),
}

/// A log object or a heartbeat. They sort in the order of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogObject {
    pub(super) timeline: Timeline,
    /// The entry before its first one.
    pub(super) before: EntryId,
    pub(super) last: EntryId,
    /// A lower bound for the revision after its last entry.
    pub(super) revision: Revision,
    pub(super) times: ObjectTimes,
    /// By the archiver's clock; `None` in format 1.
    pub(super) written: Option<WallTime>,
}

impl Ord for LogObject {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let rest = |object: &Self| {
            let Self { timeline, before, last, revision, times, written } = *object;
            (
                object.is_heartbeat(),
                object.period().map(|period| period.until),
                written,
                before,
                last,
                times,
                revision,
                timeline.shared,
            )
        };
        self.place().cmp(&other.place()).then_with(|| rest(self).cmp(&rest(other)))
    }
}

impl PartialOrd for LogObject {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl LogObject {
    /// The folder that has one folder for each cluster.
    pub(super) const ROOT: &str = "log";

    /// Returns the folder of a cluster's objects, relative to that of its backups.
    pub(super) fn folder(cluster_id: ClusterId) -> String {
        format!("{}/{cluster_id}", Self::ROOT)
    }

    /// Returns the cluster whose folder in [`Self::ROOT`] has this name.
    pub(super) fn cluster_of(name: &str) -> Option<ClusterId> {
        u64::from_str_radix(name, 16).ok().map(ClusterId).filter(|cluster_id| cluster_id.to_string() == name)
    }

    /// Returns its timeline and its last index.
    pub(super) fn place(&self) -> (u32, LogIndex) {
        (self.timeline.number, self.last.index)
    }

    pub(super) fn is_heartbeat(&self) -> bool {
        self.before.index == self.last.index
    }

    pub(super) fn is_format_1(&self) -> bool {
        self.written.is_none()
    }

    pub(super) fn period(&self) -> Option<ClockPeriod> {
        match self.times {
            ObjectTimes::NoCommands => None,
            ObjectTimes::Stamped(period) => period,
            ObjectTimes::Logged(period) => Some(period),
        }
    }

    pub(super) fn name(&self) -> String {
        let range = format!("{:020}-{:020}", self.before.index.next().0, self.last.index.0);
        let Some(written) = self.written else { return format!("{range}.log") };
        let kind = match self.times {
            ObjectTimes::NoCommands => 'n',
            ObjectTimes::Stamped(_) => 's',
            ObjectTimes::Logged(_) => 'l',
        };
        let period = self.period().map_or_else(String::new, |period| {
            format!("{}.{}{}", period.from.0, period.until.0, if period.is_doubtful { "d" } else { "" })
        });
        format!(
            "{range}-t{}.{}-{}-{}-r{}-{kind}{period}-w{}.{}",
            self.timeline.number,
            self.timeline.shared,
            self.before.checksums(),
            self.last.checksums(),
            self.revision,
            written.0,
            if self.is_heartbeat() { "alive" } else { "log" }
        )
    }

    /// Returns `None` for a file that is called differently.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let parts: Vec<&str> = name.rsplit_once('.')?.0.split('-').collect();
        let [first, last, rest @ ..] = &parts[..] else { return None };
        let before = LogIndex(first.parse::<u64>().ok()?.checked_sub(1)?);
        let last = LogIndex(last.parse().ok()?);
        let object = match rest {
            [] if before < last => Self {
                timeline: Timeline::FIRST,
                before: EntryId::unknown(before),
                last: EntryId::unknown(last),
                revision: Revision(0),
                times: ObjectTimes::Stamped(None),
                written: None,
            },
            [timeline, begin, end, revision, times, written] if before <= last => {
                let (number, shared) = timeline.strip_prefix('t')?.split_once('.')?;
                Self {
                    timeline: Timeline {
                        number: number.parse().ok()?,
                        shared: Revision(shared.parse().ok()?),
                    },
                    before: EntryId::parse(before, begin)?,
                    last: EntryId::parse(last, end)?,
                    revision: Revision(revision.strip_prefix('r')?.parse().ok()?),
                    times: parse_times(times)?,
                    written: Some(WallTime(written.strip_prefix('w')?.parse().ok()?)),
                }
            }
            _ => return None,
        };
        (last.0 < NUMBER_MAX && object.name() == name).then_some(object)
    }

    /// Decodes the object's pages, and checks that they are what its name says.
    pub(super) fn decode(
        &self,
        cluster_id: ClusterId,
        mut bytes: Bytes,
    ) -> Result<Vec<ArchivePage>, ObjectError> {
        let mut pages = Vec::new();
        let mut reached = self.before;
        while !bytes.is_empty() {
            let page = ArchivePage::decode(&mut bytes)?;
            if page.cluster_id != cluster_id {
                return Err(ArchiveError::Foreign(page.cluster_id).into());
            }
            if page.first != reached.index.next() {
                return Err(ObjectError::OtherEntries);
            }
            reached = page.entries.last().map_or(reached, EntryId::of);
            pages.push(page);
        }
        if reached.matches(self.last) {
            Ok(pages)
        } else if reached.index == self.last.index {
            Err(ObjectError::OtherEntries)
        } else {
            Err(ObjectError::WrongEnd(reached.index))
        }
    }
}

/// Returns the last entry that a file may have whose name [`LogObject::parse`] refuses, or `None` if it is no log object at all.
/// The names of all formats begin with the range of their entries.
pub(super) fn claimed_end(name: &str) -> Option<LogIndex> {
    const INDEX_DIGITS: usize = 20;
    let index = |at: usize| name.get(at..at + INDEX_DIGITS)?.parse().ok().map(LogIndex);
    index(0).and(index(INDEX_DIGITS + 1))
}

fn parse_times(text: &str) -> Option<ObjectTimes> {
    let (kind, period) = text.split_at_checked(1)?;
    let period = period.trim_end_matches('d').split_once('.').and_then(|(from, until)| {
        let is_doubtful = period.ends_with('d');
        Some(ClockPeriod {
            from: WallTime(from.parse().ok()?),
            until: WallTime(until.parse().ok()?),
            is_doubtful,
        })
    });
    match kind {
        "n" => Some(ObjectTimes::NoCommands),
        "s" => Some(ObjectTimes::Stamped(period)),
        "l" => period.map(ObjectTimes::Logged),
        _ => None,
    }
}

/// Identifies the entry at `index`, if the pages have it.
pub(super) fn entry_at(pages: &[ArchivePage], index: LogIndex) -> Option<EntryId> {
    let page = pages.iter().rfind(|page| page.first <= index)?;
    page.entries.get(usize::try_from(index.0 - page.first.0).ok()?).map(EntryId::of)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 5] = [
        "00000000000000000005-00000000000000000009.log",
        "00000000000000000010-00000000000000000012-t1.0-0000000000000000-0000000a0000000b-r7-s-w30.log",
        "00000000000000000013-00000000000000000012-t1.0-0000000a0000000b-0000000a0000000b-r7-l10.20d-w30.alive",
        "00000000000000000003-00000000000000000004-t2.5-0000000100000000-0000000a0000000b-r6-l10.20-w30.log",
        "00000000000000000005-00000000000000000005-t2.5-0000000a0000000b-0000000c0000000d-r6-n-w9.log",
    ];

    #[test]
    fn names_sort_by_timeline_and_index_whatever_the_clocks_show() {
        let objects = NAMES.map(|name| LogObject::parse(name).unwrap());
        assert_eq!(objects.map(|object| object.name()), NAMES);
        assert!(objects.is_sorted());
    }

    #[test]
    fn a_changed_name_is_another_object_or_none() {
        for name in NAMES {
            for (at, other) in
                (0..name.len()).flat_map(|at| ["", "-", ".", "9", "é", "+"].map(|other| (at, other)))
            {
                let changed = format!("{}{other}{}", &name[..at], &name[at + 1..]);
                assert!(LogObject::parse(&changed).is_none_or(|object| object.name() == changed));
            }
        }
        assert_eq!(LogObject::parse("5-9.log"), None);
    }
}
