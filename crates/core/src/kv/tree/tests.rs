//! The tree against `BTreeMap`, its invariants, and clones against later changes.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

/// A key and its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Number(u64, u64);

impl Keyed for Number {
    type Key = u64;
    type OwnedKey = u64;
    type Sum = usize;

    fn key(&self) -> &u64 {
        &self.0
    }

    fn owned_key(&self) -> u64 {
        self.0
    }

    fn sum(&self) -> usize {
        1
    }

    /// Many keys have the same.
    fn tag(key: &u64) -> Option<u8> {
        Some((key % 7) as u8)
    }
}

type NumberTree = Tree<Number>;
type Map = BTreeMap<u64, u64>;

/// Keys are below this.
const KEYS: u64 = 3000;

/// Changes of one kind: the tree grows, shrinks to nothing or to little, and grows again.
#[derive(Clone, Copy, Debug)]
struct Run {
    is_removal: bool,
    from: u64,
    /// From one key to the next; keys wrap around.
    step: u64,
    length: u64,
}

fn runs() -> impl Strategy<Value = Vec<Run>> {
    let step = prop_oneof![Just(1), Just(KEYS - 1), Just(997), Just(KEYS - 2)];
    let run = (any::<bool>(), 0..KEYS, step, 0..KEYS * 2 / 3);
    let run = run.prop_map(|(is_removal, from, step, length)| Run { is_removal, from, step, length });
    prop::collection::vec(run, 1..12)
}

/// Depth and number of entries of a node whose keys must be in `keys`.
fn check_node(node: &TreeNode<Number>, keys: std::ops::Range<u64>, is_root: bool) -> (usize, usize) {
    let (items, items_min) = match node {
        TreeNode::Leaf(leaf) => (leaf.entries.len(), 0),
        TreeNode::Inner(subtrees) => (subtrees.len(), 2),
    };
    let items_min = if is_root { items_min } else { ITEMS_MIN };
    assert!((items_min..SPLIT_AT).contains(&items), "a node of {items} items");
    match node {
        TreeNode::Leaf(Leaf { entries, tags }) => {
            assert!(tags.iter().copied().eq(entries.iter().filter_map(|entry| Number::tag(&entry.0))));
            assert!(entries.is_sorted_by(|left, right| left.0 < right.0), "{entries:?}");
            assert!(entries.iter().all(|entry| keys.contains(&entry.0)), "{entries:?} in {keys:?}");
            (1, items)
        }
        TreeNode::Inner(subtrees) => {
            let mut depths = Vec::new();
            for (at, subtree) in subtrees.iter().enumerate() {
                let from = if at == 0 { keys.start } else { subtree.from };
                let to = subtrees.get(at + 1).map_or(keys.end, |next| next.from);
                assert!(from < to && keys.start <= from && to <= keys.end, "{from}..{to} in {keys:?}");
                let (depth, sum) = check_node(&subtree.node, from..to, false);
                assert_eq!(sum, subtree.sum);
                depths.push(depth);
            }
            assert!(depths.iter().all(|depth| *depth == depths[0]), "leaves at depths {depths:?}");
            (depths[0] + 1, node.sum())
        }
    }
}

fn check(tree: &NumberTree, map: &Map) {
    let (_, sum) = check_node(&tree.root, 0..u64::MAX, true);
    assert_eq!((sum, tree.sum()), (map.len(), map.len()));
    assert!(tree.iter().map(|entry| (&entry.0, &entry.1)).eq(map), "{tree:?} is not {map:?}");
    assert_eq!(tree.first().map(|entry| &entry.0), map.keys().next());
    assert_eq!(tree.last().map(|entry| &entry.0), map.keys().next_back());
}

fn check_key(tree: &NumberTree, map: &Map, key: u64) {
    let value = |found: Option<&Number>| found.map(|entry| entry.1);
    assert_eq!(value(tree.get(&key)), map.get(&key).copied());
    assert_eq!(tree.sum_before(&key), map.range(..key).count(), "entries before {key}");
    assert_eq!(value(tree.last_through(&key)), map.range(..=key).next_back().map(|(_, value)| *value));
    let found = tree.iter_from(&key).take(50).map(|entry| (&entry.0, &entry.1));
    assert!(found.eq(map.range(key..).take(50)), "entries from {key} on");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn does_what_a_map_does_and_clones_stay_as_they_were(runs in runs()) {
        let (mut tree, mut map, mut clones) = (NumberTree::default(), Map::new(), Vec::new());
        for (number, run) in (0..).zip(runs) {
            for place in 0..run.length {
                let key = (run.from + place * run.step) % KEYS;
                let value = number * KEYS + place;
                if run.is_removal {
                    prop_assert_eq!(tree.remove(&key).map(|entry| entry.1), map.remove(&key));
                } else if place % 3 == 0 {
                    let updated = tree.update(&key, |entry| mem::replace(&mut entry.1, value));
                    prop_assert_eq!(updated, map.get_mut(&key).map(|held| mem::replace(held, value)));
                } else {
                    prop_assert_eq!(tree.insert(Number(key, value)).map(|entry| entry.1), map.insert(key, value));
                }
                if place % 97 == 0 {
                    check(&tree, &map);
                }
                check_key(&tree, &map, (key + place % 5) % KEYS);
            }
            clones.push((tree.clone(), map.clone()));
        }
        for (tree, map) in clones {
            check(&tree, &map);
        }
    }
}

#[test]
fn keys_in_order_leave_nodes_nearly_full() {
    let mut tree = NumberTree::default();
    for key in 0..10_000 {
        tree.insert(Number(key, key));
    }
    let mut leaves = 0;
    let mut nodes = vec![&tree.root];
    while let Some(node) = nodes.pop() {
        match &**node {
            TreeNode::Leaf(_) => leaves += 1,
            TreeNode::Inner(subtrees) => nodes.extend(subtrees.iter().map(|subtree| &subtree.node)),
        }
    }
    assert_eq!(leaves, 10_000_usize.div_ceil(SPLIT_AT - ITEMS_MIN));
}

#[test]
fn only_what_a_clone_shares_is_copied() {
    let mut tree = NumberTree::default();
    for key in 0..10_000 {
        tree.insert(Number(key, 0));
    }
    let leaf_of = |tree: &NumberTree, key| std::ptr::from_ref(tree.get(&key).unwrap());
    let before = leaf_of(&tree, 500);
    tree.insert(Number(500, 1));
    assert_eq!(leaf_of(&tree, 500), before, "changed in place");
    let clone = tree.clone();
    tree.insert(Number(500, 2));
    assert_eq!(leaf_of(&clone, 500), before);
    assert_ne!(leaf_of(&tree, 500), before, "copied");
    assert_eq!(leaf_of(&tree, 9000), leaf_of(&clone, 9000), "shared");
    assert_eq!((clone.get(&500), tree.get(&500)), (Some(&Number(500, 1)), Some(&Number(500, 2))));
}

#[test]
fn going_backwards_gives_the_entries_below_any_key() {
    let mut tree = Tree::default();
    for key in 0..2_000_u64 {
        tree.insert((key * 2, ()));
    }
    for end in (0..4_100).step_by(7) {
        let expected = (0..end.min(4_000)).rev().filter(|key| key % 2 == 0);
        assert!(tree.iter_before(Some(&end), |_| true).map(|(key, ())| *key).eq(expected), "{end}");
    }
    assert_eq!(tree.iter_before(None, |_| true).count(), 2_000);
}
