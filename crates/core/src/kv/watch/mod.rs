//! Watchers, and the changes that each has yet to receive.
//!
//! The history is the real queue: a watcher only has a position in it. The queue of a watcher holds references to the
//! rows of its next changes, so that a change costs work for those who watch its key, and none for all others. A
//! watcher that does not take its changes loses its queue, and later reads them from the history. So it never delays
//! the store or another watcher, and misses nothing. If that history is compacted meanwhile, the hub [keeps it](compacted) for a while.
//!
//! What a watcher receives is **ordered** by revision, **unique**, **reliable** (no change is skipped), **atomic** (all
//! changes of a revision come together) and **resumable** from any revision that is not compacted. The last revision
//! that a delivery covers is a **bookmark**: all matching changes up to it were delivered.
//!
//! One revision can delete a million keys, so a large one is taken in *parts*. Between two of them a watcher holds nothing but its
//! position, however long its client takes. Whoever sends the parts keeps the revision together.

pub(super) mod compacted;
mod interest;
mod ranges;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use compacted::KeptHistory;
use interest::Interest;
use kuberaft_types::{Revision, RowRevision};

use super::access::{AccessError, Need, Principal};
use super::{Keys, RevisionError, Row, RowChange, StoreRules, View};

/// Most changes in the queue of one watcher.
const QUEUE_CHANGES_MAX: usize = 4_096;
/// Most bytes of keys and values in the queue of one watcher.
const QUEUE_BYTES_MAX: usize = 1 << 20;
/// The same for all watchers together: compaction may have dropped the rows, so that only the queues hold them.
const ALL_QUEUES_BYTES_MAX: usize = 256 << 20;
/// What a change counts for at least, in both limits. Its place in a queue takes memory even if its key and value are tiny.
/// All queues together thus hold a million changes, in about 32 MiB.
const CHANGE_BYTES_MIN: usize = QUEUE_BYTES_MAX / QUEUE_CHANGES_MAX;
/// Places that an empty queue keeps, so that a watcher with single changes does not allocate for each.
const QUEUE_PLACES_KEPT: usize = 4;
/// Changes of the history that one delivery examines at most, so that others wait only briefly.
const EXAMINED_MAX: usize = 4_096;
/// Finding a change through the index costs as much as examining so many in the history.
const EXAMINED_PER_LOOKUP: u64 = 16;
/// A part of a revision ends when its changes keep this much in memory.
const PART_BYTES: u64 = 512 << 10;
/// More changes than this are published from a view of the history, which takes no memory for each.
const COPIED_CHANGES_MAX: u64 = 1 << 16;

/// Names a watcher of one [`WatchHub`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatcherId(u64);

/// All watchers of a node.
#[derive(Debug)]
pub struct WatchHub {
    /// All changes up to this revision were offered to the watchers.
    revision: Revision,
    /// Boxed, because rising IDs leave the nodes of a B-tree half empty.
    watchers: BTreeMap<WatcherId, Box<Watcher>>,
    /// A watcher without a queue leaves it at its next change, and returns when it has caught up.
    interest: Interest,
    next_id: u64,
    queued_bytes: usize,
    rules: StoreRules,
    /// The oldest first.
    compacted: VecDeque<KeptHistory>,
}

#[derive(Debug)]
struct Watcher {
    keys: Keys,
    /// Everything before this revision was delivered.
    next: Revision,
    /// How many changes of `next` were examined for earlier parts.
    next_sub: u32,
    /// Whether one of these parts had a change.
    is_within_revision: bool,
    /// The matching changes from `next` up to the hub's revision. `None`: they have to be read from the history.
    queue: Option<VecDeque<RowChange>>,
    queued_bytes: usize,
    /// Since it fell behind, it was found to have too many changes for a queue.
    is_scanning: bool,
}

/// What a watcher receives at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// The changes by rising revision, those of a revision all together, unless this is a part.
    pub changes: Vec<RowChange>,
    /// With these, all matching changes up to this revision were delivered.
    pub through: Revision,
    /// More can be taken at once.
    pub more: bool,
    /// It is a part of the revision after `through`, and not the last. The last one has no other revision, and may be empty.
    pub is_partial: bool,
}

/// What a store has changed since the last [`WatchHub::publish`].
pub struct Unpublished {
    changes: NewChanges,
    revision: Revision,
}

enum NewChanges {
    Few(Vec<RowChange>),
    /// A view that has only the history.
    Many(Box<View>),
    /// The history does not have them any more, because it was compacted or the state was replaced.
    Gone,
}

impl WatchHub {
    /// Without watchers, for a store that is in this state.
    #[must_use]
    pub fn new(state: &View) -> Self {
        Self {
            revision: state.revision(),
            watchers: BTreeMap::new(),
            interest: Interest::default(),
            next_id: 0,
            queued_bytes: 0,
            rules: state.rules(),
            compacted: VecDeque::new(),
        }
    }

    /// The revision up to which changes were offered.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns what a watcher watches, unless it has ended.
    #[must_use]
    pub fn keys_of(&self, id: WatcherId) -> Option<&Keys> {
        self.watchers.get(&id).map(|watcher| &watcher.keys)
    }

    /// Whether a watcher is at a revision that has thousands of changes. `now` is as for [`WatchHub::take`].
    #[must_use]
    pub fn is_at_large_revision(&self, id: WatcherId, now: &View) -> bool {
        let is_behind = |watcher: &&Watcher| watcher.queue.is_none() && watcher.next <= self.revision;
        let Some(watcher) = self.watchers.get(&id).map(Box::as_ref).filter(is_behind) else { return false };
        let kept = self.compacted.iter().find_map(|kept| kept.from(watcher.next));
        let after = |revision| kept.unwrap_or(now).history_counts(revision).0.changes;
        after(Revision(watcher.next.0.saturating_sub(1))) - after(watcher.next) > EXAMINED_MAX as u64 / 2
    }

    /// Number of watchers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.watchers.len()
    }

    /// Whether there are no watchers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.watchers.is_empty()
    }

    /// Adds a watcher that receives all changes from the revision `from` on, or all later ones without it. `from` may
    /// be in the future.
    pub fn watch(&mut self, keys: Keys, from: Option<Revision>) -> WatcherId {
        let next = from.unwrap_or(self.revision.next());
        let id = WatcherId(self.next_id);
        self.next_id += 1;
        self.interest.add(id, &keys);
        let queue = (next > self.revision).then(VecDeque::new);
        let watcher = Watcher {
            keys,
            next,
            next_sub: 0,
            is_within_revision: false,
            queue,
            queued_bytes: 0,
            is_scanning: false,
        };
        self.watchers.insert(id, Box::new(watcher));
        id
    }

    /// Removes a watcher.
    pub fn cancel(&mut self, id: WatcherId) {
        if let Some(watcher) = self.watchers.remove(&id) {
            self.interest.remove(id, &watcher.keys);
            self.queued_bytes -= watcher.queued_bytes;
        }
    }

    /// What is to be published of a store that is in this state now: its changes, if there is a watcher, and its revision.
    /// Does no more than share the rows, so that apply can wait for it.
    #[must_use]
    pub fn unpublished(&self, state: &View) -> Unpublished {
        let first = self.revision.next();
        let changes = if self.is_empty() {
            NewChanges::Few(Vec::new())
        } else if first < state.compact_revision() {
            NewChanges::Gone
        } else if state.history_counts(self.revision).0.changes > COPIED_CHANGES_MAX {
            NewChanges::Many(Box::new(state.history_from(first)))
        } else {
            NewChanges::Few(state.changes_since(first).cloned().collect())
        };
        Unpublished { changes, revision: state.revision() }
    }

    /// Offers the changes behind the last offered revision. If they are gone, each watcher finds out for itself what it can still
    /// receive. `wake` gets those who have something to take.
    pub fn publish(
        &mut self,
        Unpublished { changes, revision }: Unpublished,
        mut wake: impl FnMut(WatcherId),
    ) {
        debug_assert!(revision >= self.revision, "published {revision} after {}", self.revision);
        let first = std::mem::replace(&mut self.revision, revision).next();
        match changes {
            NewChanges::Few(changes) => self.offer(changes.iter(), &mut wake),
            NewChanges::Many(history) => self.offer(history.changes_since(first), &mut wake),
            NewChanges::Gone => {
                for (id, watcher) in &mut self.watchers {
                    self.queued_bytes -= watcher.fall_behind(first);
                    wake(*id);
                }
            }
        }
    }

    fn offer<'a>(&mut self, changes: impl Iterator<Item = &'a RowChange>, wake: &mut impl FnMut(WatcherId)) {
        let mut behind = Vec::new();
        for change in changes {
            if self.interest.is_empty() {
                return;
            }
            let bytes = queued_bytes(change);
            for id in self.interest.of(change.row().key()) {
                let Some(watcher) = self.watchers.get_mut(&id) else { continue };
                if change.row().mod_revision() < watcher.next {
                    continue;
                }
                // The first change in the queue has woken it, or its last delivery said that there is more.
                if watcher.queue.as_ref().is_none_or(VecDeque::is_empty) {
                    wake(id);
                }
                if self.queued_bytes + bytes > ALL_QUEUES_BYTES_MAX || !watcher.push(change, bytes) {
                    self.queued_bytes -= watcher.fall_behind(change.row().mod_revision());
                } else if watcher.queue.is_some() {
                    self.queued_bytes += bytes;
                }
                if watcher.queue.is_none() {
                    behind.push(id);
                }
            }
            // They are awake, and each delivery says that there is more until they have caught up. So stalled watchers
            // cost nothing, where a visit for each change would keep the I/O threads waiting for the hub.
            for id in behind.drain(..) {
                self.interest.remove(id, &self.watchers[&id].keys);
            }
        }
    }

    /// Checks that `principal` may still read a watcher's keys. Call it before each [`WatchHub::take`], with the same state:
    /// then nothing is delivered that was written after a revocation.
    ///
    /// # Errors
    /// Why it may not.
    ///
    /// # Panics
    /// An unknown watcher.
    pub fn authorize(&self, id: WatcherId, now: &View, principal: &Principal) -> Result<(), AccessError> {
        let watcher = self.watchers.get(&id).expect("only its owner cancels a watcher");
        if self.rules.rechecks_watches() {
            now.authorize(principal, Need::Watch(&watcher.keys))
        } else {
            Ok(())
        }
    }

    /// What a watcher has to receive next: about `bytes_max` bytes of keys and values, at least one revision or a part
    /// of one. `now` is the state of the store: not an older one than that of the last [`WatchHub::publish`].
    ///
    /// # Errors
    /// The history from the watcher's revision on was compacted, or skipped by a restore. The watcher receives nothing more.
    ///
    /// # Panics
    /// An unknown watcher.
    pub fn take(&mut self, id: WatcherId, now: &View, bytes_max: usize) -> Result<Delivery, RevisionError> {
        let (revision, rules) = (self.revision, self.rules);
        debug_assert!(now.revision() >= revision, "published {revision}, and shown {}", now.revision());
        let watcher = self.watchers.get_mut(&id).expect("only its owner cancels a watcher");
        if watcher.next > revision {
            // A watcher that has received more from another node stays where it is.
            return Ok(Delivery { through: watcher.next.prev(), ..Delivery::default() });
        }
        if watcher.queue.is_none()
            && watcher.refill(rules, now, revision, ALL_QUEUES_BYTES_MAX - self.queued_bytes)
        {
            self.queued_bytes += watcher.queued_bytes;
            self.interest.add(id, &watcher.keys);
        }
        let Some(queue) = &mut watcher.queue else {
            let kept = self.compacted.iter_mut().find_map(|kept| kept.read_from(watcher.next));
            let delivery = watcher.catch_up(rules, kept.unwrap_or(now), revision, bytes_max);
            if watcher.queue.is_some() {
                self.interest.add(id, &watcher.keys);
            }
            return delivery;
        };
        let mut changes = Vec::new();
        let (mut bytes, mut released_bytes) = (0, 0);
        while let Some(change) = queue.front() {
            let at = change.row().mod_revision();
            let last = changes.last().map(|last: &RowChange| last.row().mod_revision());
            if bytes >= bytes_max && last.is_none_or(|last| rules.may_part(last, at)) {
                break;
            }
            bytes += change_bytes(change);
            released_bytes += queued_bytes(change);
            changes.extend(queue.pop_front());
        }
        // Nothing counts unused places, so each watcher would otherwise keep the memory of its largest burst.
        if queue.len() < queue.capacity() / 2 {
            queue.shrink_to(QUEUE_PLACES_KEPT);
        }
        watcher.queued_bytes -= released_bytes;
        self.queued_bytes -= released_bytes;
        let through = rules.bookmark(queue.front().map(|change| change.row().mod_revision()), revision);
        watcher.next = through.next();
        Ok(Delivery { changes, through, more: through < revision, is_partial: false })
    }

    /// Has a watcher receive the changes from `first` on again, from the history. It is for a caller that cannot keep them yet.
    /// `is_within_revision` if it has passed on earlier changes of that revision.
    pub fn put_back(&mut self, id: WatcherId, first: RowRevision, is_within_revision: bool) {
        let Some(watcher) = self.watchers.get_mut(&id) else { return };
        self.queued_bytes -= watcher.fall_behind(first.main);
        (watcher.next, watcher.next_sub) = (first.main, first.sub);
        watcher.is_within_revision = is_within_revision;
    }
}

impl Watcher {
    /// Adds a change to the queue, if there is one. False if the queue has no room.
    fn push(&mut self, change: &RowChange, bytes: usize) -> bool {
        let Some(queue) = &mut self.queue else { return true };
        if self.queued_bytes + bytes > QUEUE_BYTES_MAX && !queue.is_empty() {
            return false;
        }
        queue.push_back(change.clone());
        self.queued_bytes += bytes;
        true
    }

    /// Returns the first revision that it may still need, if its queue has all that matters before `unqueued`.
    ///
    /// That can be far beyond `next`, which stands still while nothing changes the watcher's keys.
    fn needs(&self, unqueued: Revision) -> Revision {
        let Some(queue) = &self.queue else { return self.next };
        self.next.max(queue.front().map_or(unqueued, |change| change.row().mod_revision()))
    }

    /// Gives the queue up, and returns the bytes that it held.
    fn fall_behind(&mut self, unqueued: Revision) -> usize {
        self.next = self.needs(unqueued);
        self.queue = None;
        std::mem::take(&mut self.queued_bytes)
    }

    /// Tries to get its queue back without a scan of the history, if that takes at most `room` bytes. Thousands of watchers resume
    /// together when a member restarts, and most of them have missed few changes or none.
    fn refill(&mut self, rules: StoreRules, now: &View, revision: Revision, room: usize) -> bool {
        if std::mem::replace(&mut self.is_scanning, true)
            || self.next_sub > 0
            || self.is_within_revision
            || now.first_available(self.next) > self.next
        {
            return false;
        }
        let worthwhile = now.history_counts(self.next.prev()).0.changes / EXAMINED_PER_LOOKUP;
        let count_max = usize::try_from(worthwhile).unwrap_or(usize::MAX).min(QUEUE_CHANGES_MAX);
        let Some(mut changes) = now.changes_of(&self.keys, self.next, count_max) else { return false };
        // The hub has yet to offer the later ones.
        changes.retain(|change| change.row().mod_revision() <= revision);
        let bytes = changes.iter().map(|change| queued_bytes(change)).sum();
        if bytes > room.min(QUEUE_BYTES_MAX) {
            return false;
        }
        self.queue = Some(changes.into_iter().map(|change| rules.event(change)).collect());
        self.queued_bytes = bytes;
        self.is_scanning = false;
        true
    }

    /// Reads from the history up to `revision`.
    fn catch_up(
        &mut self,
        rules: StoreRules,
        now: &View,
        revision: Revision,
        bytes_max: usize,
    ) -> Result<Delivery, RevisionError> {
        if now.first_available(self.next) > self.next {
            return Err(RevisionError::Compacted);
        }
        let first = RowRevision { main: self.next, sub: std::mem::take(&mut self.next_sub) };
        let is_continued = std::mem::take(&mut self.is_within_revision);
        let mut changes: Vec<RowChange> = Vec::new();
        let (mut bytes, mut examined, mut part) = (0, 0, RevisionPart::default());
        let mut last = if is_continued { self.next } else { self.next.prev() };
        for change in now.changes_from(first) {
            let at = change.row().mod_revision();
            if at > revision {
                break;
            }
            // Only between revisions, as one is delivered in one piece.
            if rules.may_part(last, at) && (is_continued || bytes >= bytes_max || examined >= EXAMINED_MAX) {
                // A watcher that crosses the revisions which a restore skipped must not stop among them.
                self.next = at.max(last.next());
                return Ok(Delivery { changes, through: self.next.prev(), more: true, is_partial: false });
            }
            if at != last {
                part = RevisionPart { earlier_changes: changes.len(), ..RevisionPart::default() };
            } else if part.is_full() {
                if at == first.main {
                    self.next_sub = change.row().revision().sub;
                    self.is_within_revision = is_continued || !changes.is_empty();
                } else {
                    // A part has no other revision, so this one begins the next delivery.
                    changes.truncate(part.earlier_changes);
                    self.next = at;
                }
                return Ok(Delivery {
                    changes,
                    through: at.prev(),
                    more: true,
                    is_partial: self.is_within_revision,
                });
            }
            (last, examined) = (at, examined + 1);
            part.examined += 1;
            if self.keys.contains(change.row().key()) {
                bytes += change_bytes(change);
                part.footprint += change.footprint();
                changes.push(rules.event(change));
            }
        }
        // A history that was kept ends earlier than the store's.
        let through = revision.min(now.revision());
        self.next = through.next();
        self.queue = (through == revision).then(VecDeque::new);
        self.is_scanning = false;
        Ok(Delivery { changes, through, more: through < revision, is_partial: false })
    }
}

/// What a delivery has of its last revision.
#[derive(Default)]
struct RevisionPart {
    /// How many changes of the delivery are of earlier revisions.
    earlier_changes: usize,
    examined: usize,
    footprint: u64,
}

impl RevisionPart {
    fn is_full(&self) -> bool {
        self.examined >= EXAMINED_MAX || self.footprint >= PART_BYTES
    }
}

/// What a change counts for in the limits of the queues.
fn queued_bytes(change: &RowChange) -> usize {
    change_bytes(change).max(CHANGE_BYTES_MIN)
}

fn change_bytes(change: &RowChange) -> usize {
    let row_bytes = |row: &Row| row.key().len() + row.value_len();
    row_bytes(change.row()) + change.previous().map_or(0, row_bytes)
}
