//! What a store holds of one cluster, and what reading it has shown.

use std::collections::BTreeMap;

use kuberaft_core::wall_time::WallTime;
use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::{LogIndex, Revision};

use super::entry_id::EntryId;
use super::object::LogObject;
use super::ports::StoreFailure;

/// A backup whose head was read. Any backup of the cluster can serve as a base; it belongs to each timeline that has its entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Base {
    pub(super) name: String,
    pub(super) id: EntryId,
    pub(super) about: Box<About>,
}

impl Base {
    pub(super) fn item(&self) -> Item {
        Item::Base(self.name.clone())
    }

    /// By the clock of its member.
    pub(super) fn taken(&self) -> WallTime {
        WallTime::from_ms(self.about.taken_unix_ms)
    }
}

/// A file of the archive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    Base(String),
    Log(LogObject),
}

/// What reading a file has shown.
#[derive(Clone, Debug, Default)]
pub(super) enum Soundness {
    #[default]
    Unread,
    Sound,
    Unusable(StoreFailure),
}

/// What is known about a file.
#[derive(Clone, Debug, Default)]
pub(super) struct ItemState {
    pub(super) bytes: u64,
    pub(super) version: Option<u64>,
    pub(super) soundness: Soundness,
    /// The listing that had last begun when it was written or read.
    pub(super) touched_in: u64,
    /// Reads in a row that the store did not serve.
    pub(super) failed_reads: u32,
    /// A replay has failed at it, which outweighs its checksums.
    pub(super) is_condemned: bool,
}

/// The input of every plan.
#[derive(Clone, Default)]
pub(super) struct Catalog {
    pub(super) items: BTreeMap<Item, ItemState>,
    /// Log objects of an unknown format, each with the last entry that it may have.
    pub(super) unknown: Vec<(LogIndex, StoreFailure)>,
    /// By index, then by time.
    bases: Vec<Base>,
    /// In the order of the log. They overlap where two archivers have written.
    objects: Vec<LogObject>,
    /// For each of them, the earliest beginning of it and all later ones. That ends a search for overlapping objects.
    earliest: Vec<(u32, LogIndex)>,
    /// Entries within objects, as far as they were looked up.
    inner: BTreeMap<(LogObject, LogIndex), EntryId>,
}

impl Catalog {
    /// Brings the indexes up to date after `items` has gained or lost files.
    pub(super) fn reindex(&mut self) {
        let log = |item: &Item| if let Item::Log(object) = item { Some(*object) } else { None };
        self.objects = self.items.keys().filter_map(log).collect();
        self.earliest =
            self.objects.iter().map(|object| (object.timeline.number, object.before.index)).collect();
        for at in (1..self.earliest.len()).rev() {
            self.earliest[at - 1] = self.earliest[at - 1].min(self.earliest[at]);
        }
        self.bases.retain(|base| self.items.contains_key(&base.item()));
        self.inner.retain(|(object, _), _| self.items.contains_key(&Item::Log(*object)));
    }

    /// Records the head of a backup, or forgets it.
    pub(super) fn set_head(&mut self, name: &str, about: Option<About>) {
        self.bases.retain(|base| base.name != name);
        if let Some(about) = about {
            self.bases.push(Base {
                name: name.to_owned(),
                id: EntryId::of_backup(&about),
                about: about.into(),
            });
            self.bases.sort_by(|one, other| {
                (one.id.index, one.taken(), &one.name).cmp(&(other.id.index, other.taken(), &other.name))
            });
        }
    }

    pub(super) fn set_inner(&mut self, object: LogObject, id: EntryId) {
        self.inner.insert((object, id.index), id);
    }

    pub(super) fn bases(&self) -> &[Base] {
        &self.bases
    }

    pub(super) fn base(&self, name: &str) -> Option<&Base> {
        self.bases.iter().find(|base| base.name == name)
    }

    /// Returns the names of the backups whose heads were not read.
    pub(super) fn headless(&self) -> impl Iterator<Item = &String> {
        let names =
            self.items.keys().map_while(|item| if let Item::Base(name) = item { Some(name) } else { None });
        names.filter(|name| self.base(name).is_none())
    }

    pub(super) fn usable_bases(&self) -> impl DoubleEndedIterator<Item = &Base> {
        self.bases.iter().filter(|base| self.failure(&base.item()).is_none())
    }

    pub(super) fn objects(&self) -> &[LogObject] {
        &self.objects
    }

    /// Returns the objects of each timeline, the oldest first. No slice is empty.
    pub(super) fn timelines(&self) -> impl DoubleEndedIterator<Item = &[LogObject]> {
        self.objects.chunk_by(|object, next| object.timeline.number == next.timeline.number)
    }

    pub(super) fn timeline(&self, number: u32) -> &[LogObject] {
        let from = self.objects.partition_point(|object| object.timeline.number < number);
        &self.objects[from..self.objects.partition_point(|object| object.timeline.number <= number)]
    }

    pub(super) fn failure(&self, item: &Item) -> Option<&StoreFailure> {
        match &self.items.get(item)?.soundness {
            Soundness::Unusable(failure) => Some(failure),
            Soundness::Unread | Soundness::Sound => None,
        }
    }

    pub(super) fn is_sound(&self, item: &Item) -> bool {
        self.items.get(item).is_some_and(|state| matches!(state.soundness, Soundness::Sound))
    }

    pub(super) fn bytes(&self, item: &Item) -> u64 {
        self.items.get(item).map_or(0, |state| state.bytes)
    }

    /// Returns the objects of a timeline that begin after the entry at `index`, have it, or are heartbeats there.
    pub(super) fn touching(
        &self,
        timeline: u32,
        index: LogIndex,
    ) -> impl DoubleEndedIterator<Item = &LogObject> {
        let from = self.objects.partition_point(|object| object.place() < (timeline, index));
        let until = self.earliest.partition_point(|earliest| *earliest <= (timeline, index));
        self.objects[from..until.max(from)].iter().filter(move |object| object.before.index <= index)
    }

    /// Whether the entry `id` is in the history of an object that touches its index. `None` if only reading it can tell.
    pub(super) fn passes(&self, object: &LogObject, id: EntryId) -> Option<bool> {
        if id.index == object.before.index {
            Some(id.matches(object.before))
        } else if !id.is_known() {
            // Format 1 is joined by indexes, and checked by the digests in its stamps. In format 2, an unknown entry means that
            // the archiver could not compare the two sides.
            Some(object.is_format_1())
        } else if id.index == object.last.index && object.last.is_known() {
            Some(id.matches(object.last))
        } else {
            self.inner.get(&(*object, id.index)).map(|inner| inner.matches(id))
        }
    }

    /// Whether a timeline has the entry `id`. `None` if no object that was read tells.
    pub(super) fn has_entry(&self, timeline: u32, id: EntryId) -> Option<bool> {
        let verdicts: Vec<_> =
            self.touching(timeline, id.index).map(|object| self.passes(object, id)).collect();
        if verdicts.contains(&Some(true)) {
            Some(true)
        } else {
            (!verdicts.is_empty() && !verdicts.contains(&None)).then_some(false)
        }
    }

    /// Returns the first and last entry of each stretch that is missing within a timeline.
    pub(super) fn gaps(&self) -> impl Iterator<Item = (LogIndex, LogIndex)> {
        self.objects.iter().zip(self.earliest.iter().skip(1)).filter_map(
            |(object, &(timeline, resumes_after))| {
                let is_gap = timeline == object.timeline.number && resumes_after > object.last.index;
                is_gap.then_some((object.last.index.next(), resumes_after))
            },
        )
    }

    /// Returns a lower bound for the revision after the entry at `index`.
    pub(super) fn revision_at(&self, timeline: u32, index: LogIndex) -> Revision {
        let earlier = self.timeline(timeline).iter().take_while(|object| object.last.index <= index);
        earlier.map(|object| object.revision).fold(Revision::EMPTY_STORE, Revision::max)
    }
}
