//! Users or roles by name, in a tree whose copies share all that is unchanged.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{AddAssign, SubAssign};
use std::sync::{Arc, OnceLock};

use super::{Role, User};
use crate::kv::codec::Field;
use crate::kv::footprint::{MEMBERSHIP_BYTES, PERMISSION_BYTES, ROLE_BYTES, USER_BYTES};
use crate::kv::tree::{Keyed, Tree};

/// A user or a role.
pub(in crate::kv) trait Named: Field + Clone + PartialEq {
    /// What it takes in memory, besides the bytes of its names and keys.
    fn footprint(&self) -> u64;
}

impl Named for User {
    fn footprint(&self) -> u64 {
        USER_BYTES + self.roles.len() as u64 * MEMBERSHIP_BYTES
    }
}

impl Named for Role {
    fn footprint(&self) -> u64 {
        ROLE_BYTES + self.encoded().len() as u64 * PERMISSION_BYTES
    }
}

#[derive(Clone, Copy, Default)]
struct ItemSum {
    count: usize,
    footprint: u64,
}

impl AddAssign for ItemSum {
    fn add_assign(&mut self, other: Self) {
        *self = Self { count: self.count + other.count, footprint: self.footprint + other.footprint };
    }
}

impl SubAssign for ItemSum {
    fn sub_assign(&mut self, other: Self) {
        *self = Self { count: self.count - other.count, footprint: self.footprint - other.footprint };
    }
}

struct NamedItem<T> {
    name: String,
    value: T,
    /// Both, encoded. The state's digest covers these bytes, and copying them is far quicker than encoding each user again.
    encoded: Vec<u8>,
    footprint: u64,
}

impl<T> Keyed for Arc<NamedItem<T>> {
    type Key = str;
    type OwnedKey = Arc<str>;
    type Sum = ItemSum;

    fn key(&self) -> &str {
        &self.name
    }

    fn owned_key(&self) -> Arc<str> {
        self.name.as_str().into()
    }

    fn sum(&self) -> ItemSum {
        ItemSum { count: 1, footprint: self.footprint }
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
        self.items.sum().count
    }

    pub(in crate::kv) fn footprint(&self) -> u64 {
        self.items.sum().footprint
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

impl<T: Named> ByName<T> {
    pub(in crate::kv) fn set(&mut self, name: &str, value: T) {
        if self.get(name) != Some(&value) {
            let (name, mut encoded) = (name.to_owned(), Vec::new());
            name.write(&mut encoded);
            value.write(&mut encoded);
            encoded.shrink_to_fit();
            self.items.insert(Arc::new(NamedItem { name, footprint: value.footprint(), value, encoded }));
            self.map = Arc::default();
        }
    }

    pub(super) fn as_map(&self) -> &BTreeMap<String, T> {
        self.map.get_or_init(|| self.iter().map(|(name, value)| (name.clone(), value.clone())).collect())
    }
}

impl<T: Named> FromIterator<(String, T)> for ByName<T> {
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
