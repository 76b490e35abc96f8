//! Finds the heavy hitters of a stream in fixed memory, by several measures at once.
//!
//! This is the weighted Misra-Gries summary, purged in batches. Each name has a *credit* per measure, which grows with its
//! count. When the table is full, every credit is lowered by the one that ranks just behind the first [`LEADERS`], and names
//! without credit go. A purge takes the same amount from more than `LEADERS` names, so no name ever loses as much as
//! `total / LEADERS`, and one with a larger share is always there.
//!
//! Sketches in libraries have one measure each. Seven of them would cost seven lookups where this costs one.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

use kuberaft_client::client::internal::{TopCounts, TopRow, TopTable};

/// Names per measure that survive a purge.
pub(crate) const LEADERS: usize = 50;
/// Fills a hash table of 512 buckets. A purge frees at least a third of it, since no table uses more than six measures.
const NAMES_MAX: usize = 448;

#[derive(Clone)]
pub(crate) struct Sketch<N> {
    names: HashMap<N, Tracked, foldhash::fast::RandomState>,
    total: TopCounts,
    was_purged: bool,
}

#[derive(Clone)]
struct Tracked {
    /// Since the name last entered the table.
    counts: TopCounts,
    /// What purges have taken. The credit is the rest.
    spent: [u64; TopCounts::MEASURES],
    /// It entered after a purge, which may have dropped earlier counts.
    is_estimate: bool,
}

impl Tracked {
    fn credit(&self, measure: usize) -> u64 {
        self.counts.to_array()[measure] - self.spent[measure]
    }
}

impl<N> Default for Sketch<N> {
    fn default() -> Self {
        Self { names: HashMap::default(), total: TopCounts::default(), was_purged: false }
    }
}

impl<N: Hash + Eq> Sketch<N> {
    // Most counts are constant zeros at each caller.
    #[inline]
    pub(crate) fn add<Q: Hash + Eq + ToOwned<Owned = N> + ?Sized>(&mut self, name: &Q, counts: TopCounts)
    where
        N: Borrow<Q>,
    {
        self.total += counts;
        if let Some(tracked) = self.names.get_mut(name) {
            tracked.counts += counts;
            return;
        }
        if self.names.len() == NAMES_MAX {
            self.purge();
        }
        let tracked = Tracked { counts, spent: [0; _], is_estimate: self.was_purged };
        self.names.insert(name.to_owned(), tracked);
    }

    #[cold]
    fn purge(&mut self) {
        for (measure, _) in self.total.to_array().into_iter().enumerate().filter(|(_, total)| *total > 0) {
            let mut credits: Vec<u64> = self.names.values().map(|tracked| tracked.credit(measure)).collect();
            let toll = *credits.select_nth_unstable(NAMES_MAX - LEADERS - 1).1;
            for tracked in self.names.values_mut() {
                tracked.spent[measure] += toll.min(tracked.credit(measure));
            }
        }
        // Removing in place would leave tombstones, for which the table would double its size.
        let kept: Vec<_> =
            self.names.drain().filter(|(_, tracked)| tracked.counts.to_array() != tracked.spent).collect();
        self.names.extend(kept);
        self.was_purged = true;
    }

    /// Returns all rows, in no order.
    pub(crate) fn into_table<M>(self, name: impl Fn(N) -> M) -> TopTable<M> {
        let row = |(own, tracked): (N, Tracked)| TopRow {
            name: name(own),
            counts: tracked.counts,
            estimated: tracked.is_estimate,
        };
        TopTable {
            total: self.total,
            partial: self.was_purged,
            rows: self.names.into_iter().map(row).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_count_is_exact_or_marked_and_never_short_by_a_fiftieth_of_the_total() {
        for seed in 1..=10_u64 {
            let mut state = seed;
            let mut below = |bound: u64| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                (state >> 33) % bound
            };
            let mut sketch = Sketch::default();
            let mut exact = BTreeMap::<u64, TopCounts>::new();
            for _ in 0..20_000 {
                // Small names are frequent, and the rare large requests come from any name.
                let bound = 1 << below(24);
                let name = below(bound);
                let bytes = if below(2_000) == 0 { 1 << 20 } else { below(100) };
                let counts =
                    TopCounts { requests: 1, bytes, errors: u64::from(name == 99), ..TopCounts::default() };
                sketch.add(&name, counts);
                *exact.entry(name).or_default() += counts;
            }
            assert_eq!(sketch.names.capacity(), NAMES_MAX);
            let table = sketch.into_table(|name| name);
            assert!(table.partial && table.total.requests == 20_000);
            let rows: BTreeMap<_, _> = table.rows.iter().map(|row| (row.name, row)).collect();
            for (name, counts) in exact {
                assert!(rows.get(&name).is_none_or(|row| row.estimated || row.counts == counts));
                let found = rows.get(&name).map_or_default(|row| row.counts).to_array();
                for ((real, found), total) in
                    counts.to_array().into_iter().zip(found).zip(table.total.to_array())
                {
                    assert!(
                        found <= real && real - found <= total / LEADERS as u64,
                        "seed {seed}, name {name}"
                    );
                }
            }
        }
    }
}
