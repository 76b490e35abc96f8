//! A sorted tree whose clones cost nothing and which sums up the entries before any key without a walk over them.
//!
//! It is a B+tree (Comer, "The Ubiquitous B-Tree", 1979) of shared nodes. A change copies the nodes on its path that a
//! clone shares, and changes all others in place.

use std::borrow::Borrow;
use std::ops::{AddAssign, SubAssign};
use std::sync::Arc;
use std::{fmt, mem, slice};

/// A node splits when it has this many items.
const SPLIT_AT: usize = 32;
/// Fewest items of a node other than the root. Far below half, so that a put after a deletion does not split what the
/// deletion merged.
const ITEMS_MIN: usize = SPLIT_AT / 4;

/// An entry of a [`Tree`], which holds one for each key.
pub(super) trait Keyed: Clone {
    /// What entries are sorted by.
    type Key: Ord + ?Sized;
    /// A key that inner nodes keep after its entry is gone. Clones should share it.
    type OwnedKey: Borrow<Self::Key> + Clone;
    /// What the tree sums up. It may wrap around, or hold bounds that a subtraction leaves as they are.
    type Sum: Copy + Default + AddAssign + SubAssign;

    fn key(&self) -> &Self::Key;

    fn owned_key(&self) -> Self::OwnedKey;

    /// What the entry adds to the sum.
    fn sum(&self) -> Self::Sum;

    /// A digest of a key, for entries that have their keys elsewhere. A search for one entry then compares digests, and
    /// touches the memory of hardly any other entry.
    fn tag(_key: &Self::Key) -> Option<u8> {
        None
    }

    /// Whether a bound in `sum` is worth finding anew, now that this entry has replaced another.
    fn loosens(&self, _replaced: &Self, _sum: &Self::Sum) -> bool {
        false
    }
}

/// Counted, one for each.
impl<K: Ord + Clone, V: Clone> Keyed for (K, V) {
    type Key = K;
    type OwnedKey = K;
    type Sum = usize;

    fn key(&self) -> &K {
        &self.0
    }

    fn owned_key(&self) -> K {
        self.0.clone()
    }

    fn sum(&self) -> usize {
        1
    }
}

/// The tree. A clone is not changed by later changes to the original.
#[derive(Clone)]
pub(super) struct Tree<E: Keyed> {
    root: Arc<TreeNode<E>>,
    sum: E::Sum,
}

/// Invariants: all leaves are equally deep. Each node has fewer than [`SPLIT_AT`] items and, unless it is the root, at
/// least [`ITEMS_MIN`]. An inner root has at least two.
enum TreeNode<E: Keyed> {
    Leaf(Leaf<E>),
    Inner(Vec<Subtree<E>>),
}

struct Leaf<E: Keyed> {
    entries: Vec<E>,
    /// Of the keys, in the same order; none if the entries have no tags.
    tags: Vec<u8>,
}

#[derive(Clone)]
struct Subtree<E: Keyed> {
    /// At most the first key here, and above all keys of the subtree before this one. Without meaning in the first
    /// subtree of a node, which takes every lower key.
    from: E::OwnedKey,
    sum: E::Sum,
    node: Arc<TreeNode<E>>,
}

impl<E: Keyed> Default for Tree<E> {
    fn default() -> Self {
        let leaf = Leaf { entries: Vec::new(), tags: Vec::new() };
        Self { root: Arc::new(TreeNode::Leaf(leaf)), sum: E::Sum::default() }
    }
}

impl<E: Keyed + fmt::Debug> fmt::Debug for Tree<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl<E: Keyed> Tree<E> {
    /// Of all entries.
    pub(super) fn sum(&self) -> E::Sum {
        self.sum
    }

    /// The entry of a key.
    pub(super) fn get(&self, key: &E::Key) -> Option<&E> {
        let mut node = &*self.root;
        loop {
            match node {
                TreeNode::Leaf(leaf) => return leaf.find(key).map(|at| &leaf.entries[at]),
                TreeNode::Inner(subtrees) => node = &subtrees[subtree_of(subtrees, key)].node,
            }
        }
    }

    /// Of the entries with lower keys.
    pub(super) fn sum_before(&self, key: &E::Key) -> E::Sum {
        let (mut node, mut before) = (&*self.root, E::Sum::default());
        loop {
            match node {
                TreeNode::Leaf(leaf) => {
                    let end = leaf.position(key).unwrap_or_else(|at| at);
                    before += sum_of(leaf.entries[..end].iter().map(E::sum));
                    return before;
                }
                TreeNode::Inner(subtrees) => {
                    let at = subtree_of(subtrees, key);
                    before += sum_of(subtrees[..at].iter().map(|subtree| subtree.sum));
                    node = &subtrees[at].node;
                }
            }
        }
    }

    /// All entries, by rising key.
    pub(super) fn iter(&self) -> impl Iterator<Item = &E> {
        self.entries(None, |_| true)
    }

    /// The entries from a key on, by rising key.
    pub(super) fn iter_from<'a>(&'a self, key: &E::Key) -> impl Iterator<Item = &'a E> + use<'a, E> {
        self.entries(Some(key), |_| true)
    }

    /// As [`Tree::iter_from`], but it may pass over subtrees whose sums are not wanted.
    pub(super) fn iter_where<F: Fn(&E::Sum) -> bool>(&self, key: &E::Key, is_wanted: F) -> Entries<'_, E, F> {
        self.entries(Some(key), is_wanted)
    }

    fn entries<F: Fn(&E::Sum) -> bool>(&self, from: Option<&E::Key>, is_wanted: F) -> Entries<'_, E, F> {
        let mut entries = Entries { above: Vec::new(), leaf: [].iter(), is_wanted };
        entries.descend(&self.root, from);
        entries
    }

    /// The entries below `end`, by falling key. It may pass over subtrees whose sums are not wanted.
    pub(super) fn iter_before<'a>(
        &'a self,
        end: Option<&E::Key>,
        is_wanted: fn(&E::Sum) -> bool,
    ) -> impl Iterator<Item = &'a E> + use<'a, E> {
        let mut rest = Entries { above: Vec::new(), leaf: [].iter(), is_wanted };
        rest.descend_before(&self.root, end);
        std::iter::from_fn(move || {
            loop {
                if let Some(entry) = rest.leaf.next_back() {
                    return Some(entry);
                }
                match rest.above.last_mut()?.rfind(|subtree| is_wanted(&subtree.sum)) {
                    Some(subtree) => rest.descend_before(&subtree.node, None),
                    None => drop(rest.above.pop()),
                }
            }
        })
    }

    /// The entry with the lowest key.
    pub(super) fn first(&self) -> Option<&E> {
        self.iter().next()
    }

    /// The entry with the lowest key that is at least `key`.
    pub(super) fn first_from(&self, key: &E::Key) -> Option<&E> {
        fn search<'a, E: Keyed>(node: &'a TreeNode<E>, key: &E::Key) -> Option<&'a E> {
            match node {
                TreeNode::Leaf(leaf) => leaf.entries.get(leaf.position(key).unwrap_or_else(|at| at)),
                // If the key is beyond its subtree's last entry, the next subtree has it.
                TreeNode::Inner(subtrees) => subtrees[subtree_of(subtrees, key)..]
                    .iter()
                    .find_map(|subtree| search(&subtree.node, key)),
            }
        }
        search(&self.root, key)
    }

    /// The entry with the highest key.
    pub(super) fn last(&self) -> Option<&E> {
        last_of(&self.root)
    }

    /// The entry with the highest key that is at most `key`.
    pub(super) fn last_through(&self, key: &E::Key) -> Option<&E> {
        let (mut node, mut before) = (&*self.root, None);
        loop {
            match node {
                TreeNode::Leaf(leaf) => {
                    let end = leaf.position(key).map_or_else(|at| at, |at| at + 1);
                    // The leaf may begin above the key. Then the entry is the last one of the subtree before.
                    return leaf.entries[..end].last().or_else(|| last_of(before?));
                }
                TreeNode::Inner(subtrees) => {
                    let at = subtree_of(subtrees, key);
                    before = at.checked_sub(1).map(|at| &*subtrees[at].node).or(before);
                    node = &subtrees[at].node;
                }
            }
        }
    }

    /// Returns the entries from `key` on, which must be there. The tree is only for reading: its first nodes may be too small.
    pub(super) fn tail(&self, key: &E::Key) -> Self {
        let root = self.root.tail(key);
        Self { sum: root.sum(), root: Arc::new(root) }
    }

    /// Adds an entry, and returns the one that it replaced.
    pub(super) fn insert(&mut self, entry: E) -> Option<E> {
        let copy = entry.clone();
        self.put(copy.key(), |_| entry).replaced
    }

    /// Gives a key the entry that `make` makes of the present one, in one search.
    pub(super) fn put(&mut self, key: &E::Key, make: impl FnOnce(Option<&E>) -> E) -> Put<E> {
        let (put, split) = Arc::make_mut(&mut self.root).put(key, make);
        put.add_to(&mut self.sum);
        if let Some(right) = split {
            let left = mem::replace(&mut self.root, Arc::new(TreeNode::Inner(Vec::with_capacity(SPLIT_AT))));
            let TreeNode::Inner(subtrees) = Arc::make_mut(&mut self.root) else {
                unreachable!("an inner node")
            };
            subtrees.extend([Subtree { from: right.from.clone(), sum: left.sum(), node: left }, right]);
        }
        put
    }

    /// Changes the entry of a key, but not its key; `None` if there is no such entry.
    pub(super) fn update<R>(&mut self, key: &E::Key, change: impl FnOnce(&mut E) -> R) -> Option<R> {
        let (result, before, after) = Arc::make_mut(&mut self.root).update(key, change)?;
        self.sum -= before;
        self.sum += after;
        Some(result)
    }

    /// Removes the entry of a key, and returns it.
    pub(super) fn remove(&mut self, key: &E::Key) -> Option<E> {
        let removed = Arc::make_mut(&mut self.root).remove(key)?;
        self.sum -= removed.sum();
        if let TreeNode::Inner(subtrees) = &*self.root
            && let [only] = &subtrees[..]
        {
            self.root = Arc::clone(&only.node);
        }
        Some(removed)
    }
}

fn sum_of<S: Default + AddAssign>(sums: impl Iterator<Item = S>) -> S {
    sums.fold(S::default(), |mut total, sum| {
        total += sum;
        total
    })
}

/// What [`Tree::put`] did.
pub(super) struct Put<E: Keyed> {
    /// What the tree holds now.
    pub(super) entry: E,
    /// What it held before.
    pub(super) replaced: Option<E>,
    /// Their sums, which each node on the path needs.
    added: E::Sum,
    removed: E::Sum,
}

impl<E: Keyed> Put<E> {
    fn new(entry: E, replaced: Option<E>) -> Self {
        Self { added: entry.sum(), removed: replaced.as_ref().map_or_default(E::sum), entry, replaced }
    }

    fn add_to(&self, total: &mut E::Sum) {
        *total -= self.removed;
        *total += self.added;
    }
}

impl<E: Keyed> TreeNode<E> {
    fn sum(&self) -> E::Sum {
        match self {
            Self::Leaf(leaf) => sum_of(leaf.entries.iter().map(E::sum)),
            Self::Inner(subtrees) => sum_of(subtrees.iter().map(|subtree| subtree.sum)),
        }
    }

    fn tail(&self, key: &E::Key) -> Self {
        match self {
            Self::Leaf(leaf) => {
                let at = leaf.position(key).unwrap_or_else(|at| at);
                let tags = leaf.tags.get(at..).unwrap_or_default().to_vec();
                Self::Leaf(Leaf { entries: leaf.entries[at..].to_vec(), tags })
            }
            Self::Inner(subtrees) => {
                let mut kept = subtrees[subtree_of(subtrees, key)..].to_vec();
                let first = kept[0].node.tail(key);
                (kept[0].sum, kept[0].node) = (first.sum(), Arc::new(first));
                Self::Inner(kept)
            }
        }
    }

    /// As [`Tree::put`]. Returns the right half, too, if the node had to split.
    fn put(&mut self, key: &E::Key, make: impl FnOnce(Option<&E>) -> E) -> (Put<E>, Option<Subtree<E>>) {
        match self {
            Self::Leaf(leaf) => {
                let (put, split) = leaf.put(key, make);
                (put, split.map(|right| Subtree::new(Self::Leaf(right))))
            }
            Self::Inner(subtrees) => {
                let at = subtree_of(subtrees, key);
                let subtree = &mut subtrees[at];
                let (put, split) = Arc::make_mut(&mut subtree.node).put(key, make);
                put.add_to(&mut subtree.sum);
                if split.is_some()
                    || put.replaced.as_ref().is_some_and(|replaced| put.entry.loosens(replaced, &subtree.sum))
                {
                    subtree.sum = subtree.node.sum();
                }
                let Some(right) = split else { return (put, None) };
                let split = insert_item(subtrees, at + 1, right);
                (put, split.map(|right| Subtree::new(Self::Inner(right))))
            }
        }
    }

    /// Changes the entry of a key. Returns its sums before and after, too.
    fn update<R>(&mut self, key: &E::Key, change: impl FnOnce(&mut E) -> R) -> Option<(R, E::Sum, E::Sum)> {
        match self {
            Self::Leaf(leaf) => {
                let entry = leaf.find(key).map(|at| &mut leaf.entries[at])?;
                let before = entry.sum();
                Some((change(entry), before, entry.sum()))
            }
            Self::Inner(subtrees) => {
                let at = subtree_of(subtrees, key);
                let subtree = &mut subtrees[at];
                let (result, before, after) = Arc::make_mut(&mut subtree.node).update(key, change)?;
                subtree.sum -= before;
                subtree.sum += after;
                Some((result, before, after))
            }
        }
    }

    /// Removes the entry of a key. The node may have too few items then.
    fn remove(&mut self, key: &E::Key) -> Option<E> {
        match self {
            Self::Leaf(leaf) => leaf.find(key).map(|at| leaf.remove(at)),
            Self::Inner(subtrees) => {
                let at = subtree_of(subtrees, key);
                let subtree = &mut subtrees[at];
                let removed = Arc::make_mut(&mut subtree.node).remove(key)?;
                subtree.sum -= removed.sum();
                if subtree.node.has_too_few() {
                    refill(subtrees, at);
                }
                Some(removed)
            }
        }
    }

    fn has_too_few(&self) -> bool {
        let items = match self {
            Self::Leaf(leaf) => leaf.entries.len(),
            Self::Inner(subtrees) => subtrees.len(),
        };
        items < ITEMS_MIN
    }
}

impl<E: Keyed> Clone for TreeNode<E> {
    /// With room for further items: a node is copied in order to be changed.
    fn clone(&self) -> Self {
        fn copy<T: Clone>(items: &[T]) -> Vec<T> {
            // Only a root has so few, and most leases have a tree with one key.
            let mut copy = Vec::with_capacity(if items.len() < ITEMS_MIN { items.len() } else { SPLIT_AT });
            copy.extend_from_slice(items);
            copy
        }
        match self {
            Self::Leaf(Leaf { entries, tags }) => Self::Leaf(Leaf {
                entries: copy(entries),
                tags: if tags.is_empty() { Vec::new() } else { copy(tags) },
            }),
            Self::Inner(subtrees) => Self::Inner(copy(subtrees)),
        }
    }
}

impl<E: Keyed> Leaf<E> {
    /// Where the entry of a key is or, as an error, would be.
    fn position(&self, key: &E::Key) -> Result<usize, usize> {
        // Keys often come in order.
        if self.entries.last().is_none_or(|last| last.key() < key) {
            return Err(self.entries.len());
        }
        self.entries.binary_search_by(|entry| entry.key().cmp(key))
    }

    /// Where the entry of a key is.
    fn find(&self, key: &E::Key) -> Option<usize> {
        let Some(tag) = E::tag(key) else { return self.position(key).ok() };
        let mut candidates = self.tags.iter().zip(&self.entries);
        candidates.position(|(found, entry)| *found == tag && entry.key() == key)
    }

    /// As [`TreeNode::put`].
    fn put(&mut self, key: &E::Key, make: impl FnOnce(Option<&E>) -> E) -> (Put<E>, Option<Self>) {
        let there = self.find(key).map(|at| &mut self.entries[at]);
        let entry = make(there.as_deref());
        let Some(there) = there else {
            let split = self.add(entry.clone());
            return (Put::new(entry, None), split);
        };
        let replaced = Some(mem::replace(there, entry.clone()));
        (Put::new(entry, replaced), None)
    }

    /// Adds an entry whose key is not there. Returns the right half if the leaf has to split.
    fn add(&mut self, entry: E) -> Option<Self> {
        let (at, tag) = (self.position(entry.key()).unwrap_or_else(|at| at), E::tag(entry.key()));
        // Both split at the same place.
        let tags = tag.and_then(|tag| insert_item(&mut self.tags, at, tag)).unwrap_or_default();
        insert_item(&mut self.entries, at, entry).map(|entries| Self { entries, tags })
    }

    fn remove(&mut self, at: usize) -> E {
        if !self.tags.is_empty() {
            self.tags.remove(at);
        }
        self.entries.remove(at)
    }
}

impl<E: Keyed> Subtree<E> {
    /// Of a node that has items.
    fn new(node: TreeNode<E>) -> Self {
        let from = match &node {
            TreeNode::Leaf(leaf) => leaf.entries[0].owned_key(),
            TreeNode::Inner(subtrees) => subtrees[0].from.clone(),
        };
        Self { from, sum: node.sum(), node: Arc::new(node) }
    }
}

/// Which subtree holds the entry of a key, if there is one.
fn subtree_of<E: Keyed>(subtrees: &[Subtree<E>], key: &E::Key) -> usize {
    let begins_before = |subtree: &Subtree<E>| subtree.from.borrow() <= key;
    match subtrees {
        // Keys often come in order.
        [_, .., last] if begins_before(last) => subtrees.len() - 1,
        _ => subtrees[1..].partition_point(begins_before),
    }
}

fn last_of<E: Keyed>(mut node: &TreeNode<E>) -> Option<&E> {
    loop {
        match node {
            TreeNode::Leaf(leaf) => return leaf.entries.last(),
            TreeNode::Inner(subtrees) => node = &subtrees.last()?.node,
        }
    }
}

/// Inserts an item of a node. Returns the items for a new node to the right if there are too many.
fn insert_item<T>(items: &mut Vec<T>, at: usize, item: T) -> Option<Vec<T>> {
    items.insert(at, item);
    if items.len() < SPLIT_AT {
        return None;
    }
    // Keys often come in order, or nearly so if several clients write them. Then the left node gets no more of them, so it
    // should be nearly full.
    let keep = if at >= SPLIT_AT - ITEMS_MIN { SPLIT_AT - ITEMS_MIN } else { SPLIT_AT / 2 };
    let mut right = Vec::with_capacity(SPLIT_AT);
    right.extend(items.drain(keep..));
    Some(right)
}

/// Merges the subtree at `at`, whose node has too few items, with a neighbour. If both have too many for one node, they
/// share them equally.
fn refill<E: Keyed>(subtrees: &mut Vec<Subtree<E>>, at: usize) {
    let at = at.saturating_sub(1);
    let mut right = subtrees.remove(at + 1);
    let left = &mut subtrees[at];
    left.sum += right.sum;
    let is_merged = match (Arc::make_mut(&mut left.node), Arc::make_mut(&mut right.node)) {
        (TreeNode::Leaf(left), TreeNode::Leaf(right)) => {
            merge(&mut left.tags, &mut right.tags);
            merge(&mut left.entries, &mut right.entries)
        }
        (TreeNode::Inner(left), TreeNode::Inner(right)) => merge(left, right),
        _ => unreachable!("all leaves are equally deep"),
    };
    if !is_merged {
        right = Subtree::new(Arc::unwrap_or_clone(right.node));
        left.sum = left.node.sum();
        subtrees.insert(at + 1, right);
    }
}

/// Moves all items of `right` to the end of `left` or, if they are too many for one node, as many as make both equal.
/// Returns whether `right` is empty.
fn merge<T>(left: &mut Vec<T>, right: &mut Vec<T>) -> bool {
    let items = left.len() + right.len();
    if items < SPLIT_AT {
        left.append(right);
        return true;
    }
    if left.len() < right.len() {
        left.extend(right.drain(..right.len() - items / 2));
    } else {
        right.splice(..0, left.drain(items / 2..));
    }
    false
}

/// Entries of a [`Tree`] by rising key.
pub(super) struct Entries<'a, E: Keyed, F> {
    /// What follows in each inner node from the root down.
    above: Vec<slice::Iter<'a, Subtree<E>>>,
    leaf: slice::Iter<'a, E>,
    /// Whether a subtree with such a sum is visited.
    is_wanted: F,
}

impl<'a, E: Keyed, F> Entries<'a, E, F> {
    /// As [`Entries::descend`], but keeps what precedes the key.
    fn descend_before(&mut self, mut node: &'a TreeNode<E>, key: Option<&E::Key>) {
        loop {
            match node {
                TreeNode::Leaf(leaf) => {
                    let end =
                        key.map_or(leaf.entries.len(), |key| leaf.position(key).unwrap_or_else(|at| at));
                    self.leaf = leaf.entries[..end].iter();
                    return;
                }
                TreeNode::Inner(subtrees) => {
                    let at = key.map_or(subtrees.len() - 1, |key| subtree_of(subtrees, key));
                    self.above.push(subtrees[..at].iter());
                    node = &subtrees[at].node;
                }
            }
        }
    }

    /// Continues with a node, from a key on.
    fn descend(&mut self, mut node: &'a TreeNode<E>, key: Option<&E::Key>) {
        loop {
            match node {
                TreeNode::Leaf(leaf) => {
                    let from = key.map_or(0, |key| leaf.position(key).unwrap_or_else(|at| at));
                    self.leaf = leaf.entries[from..].iter();
                    return;
                }
                TreeNode::Inner(subtrees) => {
                    let at = key.map_or(0, |key| subtree_of(subtrees, key));
                    self.above.push(subtrees[at + 1..].iter());
                    node = &subtrees[at].node;
                }
            }
        }
    }
}

impl<'a, E: Keyed, F: Fn(&E::Sum) -> bool> Iterator for Entries<'a, E, F> {
    type Item = &'a E;

    fn next(&mut self) -> Option<&'a E> {
        loop {
            if let Some(entry) = self.leaf.next() {
                return Some(entry);
            }
            match self.above.last_mut()?.find(|subtree| (self.is_wanted)(&subtree.sum)) {
                Some(subtree) => self.descend(&subtree.node, None),
                None => drop(self.above.pop()),
            }
        }
    }
}

#[cfg(test)]
mod tests;
