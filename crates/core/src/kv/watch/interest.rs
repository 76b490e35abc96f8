//! Which watchers want to know of a key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::WatcherId;
use super::ranges::WatchedRanges;
use crate::kv::Keys;

/// Finds the watchers of a key without a look at those of other keys: exact keys and prefixes are looked up, and other
/// ranges are searched.
#[derive(Debug, Default)]
pub(super) struct Interest {
    exact: BTreeMap<Bytes, BTreeSet<WatcherId>>,
    /// By length.
    prefixes: BTreeMap<usize, BTreeMap<Bytes, BTreeSet<WatcherId>>>,
    ranges: WatchedRanges,
}

impl Interest {
    pub(super) fn add(&mut self, id: WatcherId, keys: &Keys) {
        match (keys, keys.as_prefix()) {
            (Keys::One(key), _) => _ = self.exact.entry(key.clone()).or_default().insert(id),
            (_, Some(prefix)) => {
                let prefixes = self.prefixes.entry(prefix.len()).or_default();
                prefixes.entry(prefix).or_default().insert(id);
            }
            _ => self.ranges.insert(id, keys),
        }
    }

    pub(super) fn remove(&mut self, id: WatcherId, keys: &Keys) {
        match (keys, keys.as_prefix()) {
            (Keys::One(key), _) => remove(&mut self.exact, key, id),
            (_, Some(prefix)) => {
                if let Some(prefixes) = self.prefixes.get_mut(&prefix.len()) {
                    remove(prefixes, &prefix, id);
                    if prefixes.is_empty() {
                        self.prefixes.remove(&prefix.len());
                    }
                }
            }
            _ => self.ranges.remove(id, keys),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.prefixes.is_empty() && self.ranges.is_empty()
    }

    /// The watchers of a key, each once.
    pub(super) fn of(&self, key: &[u8]) -> impl Iterator<Item = WatcherId> {
        let exact = self.exact.get(key).into_iter().flatten();
        let prefixes = self.prefixes.range(..=key.len());
        let prefixes = prefixes.filter_map(|(length, prefixes)| prefixes.get(&key[..*length])).flatten();
        let mut ranges = Vec::new();
        self.ranges.find(key, &mut ranges);
        exact.chain(prefixes).copied().chain(ranges)
    }
}

fn remove(watchers: &mut BTreeMap<Bytes, BTreeSet<WatcherId>>, keys: &Bytes, id: WatcherId) {
    if let Some(ids) = watchers.get_mut(keys) {
        ids.remove(&id);
        if ids.is_empty() {
            watchers.remove(keys);
        }
    }
}
