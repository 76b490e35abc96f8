//! What the index of keys knows about each of its subtrees, so that a search can pass over those that cannot matter.

use std::ops::{AddAssign, SubAssign};

use kuberaft_types::{LeaseId, Revision};
use smallvec::SmallVec;

use super::Row;
use super::digest::digest_bytes;
use super::tree::Keyed;

/// The count is exact. The revisions are bounds, which stay as they are when a row goes.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeySum {
    /// Keys that are there.
    pub(super) count: usize,
    /// No key has changed later.
    pub(super) changed: Revision,
    /// No key was created or deleted later.
    pub(super) toggled: Revision,
    /// No key that is there was created earlier.
    pub(super) oldest: Revision,
}

impl Default for KeySum {
    fn default() -> Self {
        Self { count: 0, changed: Revision(0), toggled: Revision(0), oldest: Revision(u64::MAX) }
    }
}

impl AddAssign for KeySum {
    fn add_assign(&mut self, other: Self) {
        self.count += other.count;
        self.changed = self.changed.max(other.changed);
        self.toggled = self.toggled.max(other.toggled);
        self.oldest = self.oldest.min(other.oldest);
    }
}

impl SubAssign for KeySum {
    fn sub_assign(&mut self, other: Self) {
        self.count -= other.count;
    }
}

impl Keyed for Row {
    type Key = [u8];
    type OwnedKey = SmallVec<u8, 23>;
    type Sum = KeySum;

    fn key(&self) -> &[u8] {
        self.key()
    }

    fn owned_key(&self) -> SmallVec<u8, 23> {
        self.key().into()
    }

    fn sum(&self) -> KeySum {
        let changed = self.mod_revision();
        if self.is_deletion() {
            return KeySum { changed, toggled: changed, ..KeySum::default() };
        }
        let created = self.create_revision();
        KeySum { count: 1, changed, toggled: created, oldest: created }
    }

    fn tag(key: &[u8]) -> Option<u8> {
        Some(digest_bytes(0, key).to_le_bytes()[0])
    }

    /// A lock's queue loses its oldest key all the time, and all of its keys have leases. Other deletions are spared the work.
    fn loosens(&self, replaced: &Self, sum: &KeySum) -> bool {
        self.is_deletion() && replaced.create_revision() == sum.oldest && replaced.lease() != LeaseId::NONE
    }
}
