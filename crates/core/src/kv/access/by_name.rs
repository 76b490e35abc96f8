//! Users or roles by name, in a tree whose copies share all that is unchanged.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use crate::kv::codec::Field;
use crate::kv::tree::{Keyed, Tree};

struct NamedItem<T> {
    name: String,
    value: T,
    /// Both, encoded. The state's digest covers these bytes, and copying them is far quicker than encoding each user again.
    encoded: Vec<u8>,
}

impl<T> Keyed for Arc<NamedItem<T>> {
    type Key = str;
    type OwnedKey = Arc<str>;
    type Sum = usize;

    fn key(&self) -> &str {
        &self.name
    }

    fn owned_key(&self) -> Arc<str> {
        self.name.as_str().into()
    }

    fn sum(&self) -> usize {
        1
    }
}

#[derive(Clone)]
pub(in crate::kv) struct ByName<T> {
    items: Tree<Arc<NamedItem<T>>>,
    /// The API hands out a map, which is built when it is first asked for. Each change replaces this cell.
    map: Arc<OnceLock<BTreeMap<String, T>>>,
}

impl<T> Default for ByName<T> {
    fn default() -> Self {
        Self { items: Tree::default(), map: Arc::default() }
    }
}

impl<T> ByName<T> {
    pub(in crate::kv) fn len(&self) -> usize {
        self.items.sum()
    }

    pub(in crate::kv) fn get(&self, name: &str) -> Option<&T> {
        self.items.get(name).map(|item| &item.value)
    }

    pub(in crate::kv) fn iter(&self) -> impl Iterator<Item = (&String, &T)> {
        self.items.iter().map(|item| (&item.name, &item.value))
    }

    pub(in crate::kv) fn encoded(&self) -> impl Iterator<Item = &[u8]> {
        self.items.iter().map(|item| &item.encoded[..])
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.items.remove(name);
        self.map = Arc::default();
    }

    /// Returns whether `other` has the very same item, or none either. An equal one that was made anew does not count.
    pub(super) fn shares(&self, other: &Self, name: &str) -> bool {
        self.items.get(name).map(Arc::as_ptr) == other.items.get(name).map(Arc::as_ptr)
    }
}

impl<T: Field + Clone + PartialEq> ByName<T> {
    pub(in crate::kv) fn set(&mut self, name: &str, value: T) {
        if self.get(name) != Some(&value) {
            let (name, mut encoded) = (name.to_owned(), Vec::new());
            name.write(&mut encoded);
            value.write(&mut encoded);
            self.items.insert(Arc::new(NamedItem { name, value, encoded }));
            self.map = Arc::default();
        }
    }

    pub(super) fn as_map(&self) -> &BTreeMap<String, T> {
        self.map.get_or_init(|| self.iter().map(|(name, value)| (name.clone(), value.clone())).collect())
    }
}

impl<T: Field + Clone + PartialEq> FromIterator<(String, T)> for ByName<T> {
    fn from_iter<I: IntoIterator<Item = (String, T)>>(items: I) -> Self {
        let mut all = Self::default();
        items.into_iter().for_each(|(name, value)| all.set(&name, value));
        all
    }
}

impl<T> PartialEq for ByName<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.map, &other.map) || self.encoded().eq(other.encoded())
    }
}

impl<T> Eq for ByName<T> {}

impl<T: fmt::Debug> fmt::Debug for ByName<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
