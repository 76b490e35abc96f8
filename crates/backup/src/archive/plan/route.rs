//! Finds a base backup and the log objects that lead from it to an entry.
//!
//! The search goes backwards from that entry. An entry has one past, so the result is never a mix of two histories, and the
//! first base that it meets needs the shortest replay.

use std::collections::BTreeSet;

use crate::archive::catalog::{Base, Catalog, Item};
use crate::archive::entry_id::EntryId;
use crate::archive::object::LogObject;

/// How to restore a state.
#[derive(Clone, Debug)]
pub(in crate::archive) struct Route {
    pub(in crate::archive) base: Base,
    /// Each object, and the last entry to take from it.
    pub(in crate::archive) steps: Vec<(LogObject, EntryId)>,
    /// The timeline in which it was found.
    pub(in crate::archive) timeline: u32,
}

impl Route {
    pub(in crate::archive) fn end(&self) -> EntryId {
        self.steps.last().map_or(self.base.id, |(_, through)| *through)
    }

    pub(in crate::archive) fn items(&self) -> impl Iterator<Item = Item> {
        [self.base.item()].into_iter().chain(self.steps.iter().map(|(object, _)| Item::Log(*object)))
    }

    /// Returns an entry that the route assumes to be within an object, which was not read to check that.
    pub(in crate::archive) fn open_joint(&self, catalog: &Catalog) -> Option<(LogObject, EntryId)> {
        let start = self.steps.first().map(|(object, _)| (*object, self.base.id));
        start
            .into_iter()
            .chain(self.steps.iter().copied())
            .find(|(object, id)| catalog.passes(object, *id).is_none())
    }
}

/// What a route may rest on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::archive) enum Evidence {
    /// Whatever is not known to be wrong.
    Listed,
    /// Only files and joints that were read and found right.
    Verified,
}

/// Finds routes. It remembers dead ends, so trying many goals costs little more than trying one.
pub(in crate::archive) struct Router<'a> {
    catalog: &'a Catalog,
    evidence: Evidence,
    bases: Vec<&'a Base>,
    dead_ends: BTreeSet<(u32, EntryId)>,
}

impl<'a> Router<'a> {
    pub(in crate::archive) fn new(catalog: &'a Catalog, evidence: Evidence) -> Self {
        let mut router = Self { catalog, evidence, bases: Vec::new(), dead_ends: BTreeSet::new() };
        router.bases = catalog.bases().iter().filter(|base| router.may_use(&base.item())).collect();
        router
    }

    /// Starts only from the bases that `accept` selects.
    pub(in crate::archive) fn with_bases(mut self, accept: impl Fn(&Base) -> bool) -> Self {
        self.bases.retain(|base| accept(base));
        self
    }

    /// Returns the route to the last of `objects` whose end can be reached.
    pub(in crate::archive) fn furthest(&mut self, objects: &[LogObject]) -> Option<Route> {
        objects.iter().rev().find_map(|object| self.route(object.timeline.number, object.last))
    }

    /// Returns the route to the entry `goal`.
    pub(in crate::archive) fn route(&mut self, timeline: u32, goal: EntryId) -> Option<Route> {
        if self.dead_ends.contains(&(timeline, goal)) {
            return None;
        }
        let mut steps: Vec<(LogObject, EntryId)> = Vec::new();
        let mut at = goal;
        let base = loop {
            if let Some(base) = self
                .bases_through(at)
                .take_while(|base| base.id.index == at.index)
                .find(|base| base.id.matches(at))
            {
                break base;
            }
            let mut holders: Vec<LogObject> = self.holders(timeline, at).collect();
            // An archiver of an older version may have written the same entries, without their checksums.
            holders.sort_by_key(LogObject::is_format_1);
            if let Some((object, base)) =
                holders.iter().find_map(|object| Some((*object, self.base_within(object, at)?)))
            {
                steps.push((object, at));
                break base;
            }
            if let Some(object) =
                holders.iter().find(|object| !self.dead_ends.contains(&(timeline, object.before)))
            {
                steps.push((*object, at));
                at = object.before;
            } else {
                self.dead_ends.insert((timeline, at));
                at = steps.pop()?.1;
            }
        };
        steps.reverse();
        Some(Route { base: base.clone(), steps, timeline })
    }

    /// Returns the objects that continue the log after `from` without a gap.
    pub(in crate::archive) fn continuation(&self, timeline: u32, from: EntryId) -> Vec<LogObject> {
        let after = |at: EntryId| {
            let later =
                self.catalog.touching(timeline, at.index).filter(|object| object.last.index > at.index);
            let usable =
                later.filter(|object| self.may_use(&Item::Log(**object)) && self.may_pass(object, at));
            usable.min_by_key(|object| (object.is_format_1(), object.before.index != at.index)).copied()
        };
        std::iter::successors(after(from), |object| after(object.last)).collect()
    }

    fn holders(&self, timeline: u32, id: EntryId) -> impl Iterator<Item = LogObject> {
        let holding =
            self.catalog.touching(timeline, id.index).filter(move |object| object.before.index < id.index);
        holding.copied().filter(move |object| self.may_use(&Item::Log(*object)) && self.may_pass(object, id))
    }

    /// Returns the bases that are not beyond `id`, the newest first.
    fn bases_through(&self, id: EntryId) -> impl Iterator<Item = &'a Base> {
        self.bases[..self.bases.partition_point(|base| base.id.index <= id.index)].iter().rev().copied()
    }

    fn base_within(&self, object: &LogObject, through: EntryId) -> Option<&'a Base> {
        let mut within = self.bases_through(through).take_while(|base| base.id.index > object.before.index);
        within.find(|base| base.id.index < through.index && self.may_pass(object, base.id))
    }

    fn may_use(&self, item: &Item) -> bool {
        match self.evidence {
            Evidence::Listed => self.catalog.failure(item).is_none(),
            Evidence::Verified => self.catalog.is_sound(item),
        }
    }

    fn may_pass(&self, object: &LogObject, id: EntryId) -> bool {
        self.catalog.passes(object, id).unwrap_or(self.evidence == Evidence::Listed)
    }
}
