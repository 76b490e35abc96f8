//! Finds the watched ranges that contain a key, in logarithmic time for each.
//!
//! It is an interval tree (Cormen et al., "Introduction to Algorithms", 14.3), balanced as a treap (Seidel and Aragon, "Randomized
//! Search Trees", 1996): sorted by where ranges begin, with the furthest end of each subtree.

use std::cmp::Ordering;

use bytes::Bytes;

use super::WatcherId;
use crate::kv::Keys;
use crate::kv::digest::mix;

/// Where a range ends. Later ends are greater.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RangeEnd {
    Before(Bytes),
    Never,
}

impl RangeEnd {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < &end[..],
            Self::Never => true,
        }
    }
}

/// A set of ranges, each of one watcher.
#[derive(Debug, Default)]
pub(super) struct WatchedRanges(Option<Box<RangeNode>>);

#[derive(Debug)]
struct RangeNode {
    id: WatcherId,
    from: Bytes,
    end: RangeEnd,
    /// The furthest end in this subtree.
    reach: RangeEnd,
    before: WatchedRanges,
    after: WatchedRanges,
}

impl RangeNode {
    /// As good as a random number, and not a client's choice.
    fn priority(&self) -> u64 {
        mix(self.id.0)
    }

    fn place(&self) -> (&[u8], WatcherId) {
        (&self.from, self.id)
    }

    fn into_tree(mut self: Box<Self>) -> WatchedRanges {
        let subtrees = self.before.0.iter().chain(&self.after.0);
        let reach = subtrees.map(|node| &node.reach).fold(&self.end, Ord::max);
        if *reach != self.reach {
            self.reach = reach.clone();
        }
        WatchedRanges(Some(self))
    }
}

impl WatchedRanges {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Adds a watcher's range, unless it is there.
    pub(super) fn insert(&mut self, id: WatcherId, keys: &Keys) {
        let (from, end) = match keys {
            Keys::Range { from, to } => (from.clone(), RangeEnd::Before(to.clone())),
            Keys::From(from) => (from.clone(), RangeEnd::Never),
            Keys::One(_) => unreachable!("single keys are looked up"),
        };
        let (before, after) = std::mem::take(self).split((&from, id));
        let node = RangeNode { id, from, reach: end.clone(), end, before: Self(None), after: Self(None) };
        *self = before.join(Self(Some(Box::new(node)))).join(after);
    }

    pub(super) fn remove(&mut self, id: WatcherId, keys: &Keys) {
        let (before, after) = std::mem::take(self).split((keys.first(), id));
        *self = before.join(after);
    }

    /// Adds the watchers of `key` to `found`.
    pub(super) fn find(&self, key: &[u8], found: &mut Vec<WatcherId>) {
        let Some(node) = self.0.as_ref().filter(|node| node.reach.is_after(key)) else { return };
        node.before.find(key, found);
        if &node.from[..] <= key {
            found.extend(node.end.is_after(key).then_some(node.id));
            node.after.find(key, found);
        }
    }

    /// Returns the ranges before and after a place, and drops the one at it.
    fn split(self, place: (&[u8], WatcherId)) -> (Self, Self) {
        let Some(mut node) = self.0 else { return Default::default() };
        match place.cmp(&node.place()) {
            Ordering::Equal => (node.before, node.after),
            Ordering::Less => {
                let (before, rest) = std::mem::take(&mut node.before).split(place);
                node.before = rest;
                (before, node.into_tree())
            }
            Ordering::Greater => {
                let (rest, after) = std::mem::take(&mut node.after).split(place);
                node.after = rest;
                (node.into_tree(), after)
            }
        }
    }

    /// All of `later` must come after all of this.
    fn join(self, later: Self) -> Self {
        match (self.0, later.0) {
            (Some(mut first), Some(second)) if first.priority() > second.priority() => {
                first.after = std::mem::take(&mut first.after).join(Self(Some(second)));
                first.into_tree()
            }
            (first @ Some(_), Some(mut second)) => {
                second.before = Self(first).join(std::mem::take(&mut second.before));
                second.into_tree()
            }
            (first, second) => Self(first.or(second)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use kuberaft_types::internal::Random;

    use super::*;

    fn depth(ranges: &WatchedRanges) -> usize {
        ranges.0.as_ref().map_or(0, |node| 1 + depth(&node.before).max(depth(&node.after)))
    }

    #[test]
    fn it_finds_what_a_look_at_each_range_finds() {
        let mut random = Random::new(1, 0);
        let (mut ranges, mut model) = (WatchedRanges::default(), BTreeMap::<WatcherId, Keys>::new());
        let key = |random: &mut Random| Bytes::from(format!("{:x}", random.below(300)));
        for _ in 0..4_000 {
            let id = WatcherId(random.below(200));
            let from = key(&mut random);
            let new =
                if random.chance(50) { Keys::From(from) } else { Keys::Range { from, to: key(&mut random) } };
            if random.chance(600) {
                ranges.insert(id, model.entry(id).or_insert(new));
            } else {
                ranges.remove(id, &model.remove(&id).unwrap_or(new));
            }
            let (wanted, mut found) = (key(&mut random), Vec::new());
            ranges.find(&wanted, &mut found);
            found.sort_unstable();
            assert!(
                found.iter().eq(model.iter().filter(|(_, keys)| keys.contains(&wanted)).map(|(id, _)| id))
            );
        }
    }

    #[test]
    fn ranges_that_come_in_order_leave_it_shallow() {
        let mut ranges = WatchedRanges::default();
        for number in 0..20_000 {
            ranges.insert(WatcherId(number), &Keys::From(format!("{number:05}").into()));
        }
        assert!(depth(&ranges) < 50, "{}", depth(&ranges));
    }
}
