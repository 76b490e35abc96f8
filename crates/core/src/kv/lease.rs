//! Leases and the keys that live as long as they do. The state has no clock: [`LeaseTimer`](super::LeaseTimer) says when a
//! lease ends.

use std::sync::Arc;

use kuberaft_types::{LeaseId, LogIndex};

use super::codec::{LEASE_BYTES, owner_bytes};
use super::digest::{digest_lease, mix};
use super::record::{LeaseOwner, OwnerRecord};
use super::tree::Tree;
use super::{LeaseRecord, Row, StateRecord};

/// A lease, with its keys.
#[derive(Clone, Debug)]
pub struct Lease {
    record: LeaseRecord,
    owner: Option<Arc<LeaseOwner>>,
    /// The newest rows of the keys that are attached to it.
    keys: Tree<Row>,
}

impl Lease {
    /// What there is of it in addition to its keys.
    #[must_use]
    pub fn record(&self) -> &LeaseRecord {
        &self.record
    }

    /// How many keys it has.
    #[must_use]
    pub fn key_count(&self) -> usize {
        self.keys.sum().count
    }

    /// The rows of its keys, by key.
    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.keys.iter()
    }

    pub(super) fn owner(&self) -> Option<&LeaseOwner> {
        self.owner.as_deref()
    }

    pub(super) fn state_records(&self) -> impl Iterator<Item = StateRecord> {
        let LeaseRecord { index, id, .. } = self.record;
        let owner = self.owner.clone().map(|owner| StateRecord::Owner(OwnerRecord { index, id, owner }));
        std::iter::once(StateRecord::Lease(self.record.clone())).chain(owner)
    }

    pub(super) fn rows_from(&self, key: &[u8]) -> impl Iterator<Item = &Row> {
        self.keys.iter_from(key)
    }
}

/// The id of a lease that the entry at `index` grants. Every replica finds the same one.
pub(super) fn new_lease_id(index: LogIndex, is_taken: impl Fn(LeaseId) -> bool) -> LeaseId {
    let mut bits = index.0;
    loop {
        bits = mix(bits);
        // Positive also as a signed number, as etcd's clients have it.
        let id = LeaseId(bits >> 1);
        if id != LeaseId::NONE && !is_taken(id) {
            return id;
        }
    }
}

/// All leases. A clone costs nothing and is not changed by later changes.
///
/// Invariant: each key whose newest row has a lease that is here is attached to it, and no other key.
#[derive(Clone, Debug, Default)]
pub(super) struct Leases {
    by_id: Tree<(LeaseId, Arc<Lease>)>,
    /// By the entry that last changed them.
    by_index: Tree<((LogIndex, LeaseId), ())>,
    /// Sum of their records' digests.
    digest: u64,
    /// How many leases each owner has, and the one copy of it that they share.
    by_owner: Tree<(LeaseOwner, (Arc<LeaseOwner>, u64))>,
    charged: u64,
    owner_bytes: u64,
}

impl Leases {
    pub(super) fn get(&self, id: LeaseId) -> Option<&Lease> {
        self.by_id.get(&id).map(|(_, lease)| &**lease)
    }

    /// All, by id.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.by_id.iter().map(|(_, lease)| &**lease)
    }

    /// Those that were changed after this entry, in the order of the entries.
    pub(super) fn changed_after(&self, index: LogIndex) -> impl Iterator<Item = &Lease> {
        let changed = self.by_index.iter_from(&(index.next(), LeaseId(0)));
        changed.filter_map(|((_, id), ())| self.get(*id))
    }

    /// Grants a lease, changes its times, or ends it; its keys stay as they are.
    pub(super) fn change(&mut self, record: LeaseRecord) {
        let (id, index) = (record.id, record.index);
        let has_ended = record.ttl_seconds == 0;
        let replaced = if has_ended {
            self.by_id.remove(&id).map(|(_, lease)| {
                self.release(lease.owner());
                lease.record.clone()
            })
        } else {
            self.digest = self.digest.wrapping_add(digest_lease(&record));
            let changed = self.by_id.update(&id, |(_, lease)| {
                std::mem::replace(&mut Arc::make_mut(lease).record, record.clone())
            });
            if changed.is_none() {
                self.by_id.insert((id, Arc::new(Lease { record, owner: None, keys: Tree::default() })));
            }
            changed
        };
        if let Some(replaced) = replaced {
            self.digest = self.digest.wrapping_sub(digest_lease(&replaced));
            self.by_index.remove(&(replaced.index, id));
        }
        if !has_ended {
            self.by_index.insert(((index, id), ()));
        }
    }

    /// Gives a lease its owner, if it is there and has none.
    pub(super) fn set_owner(&mut self, OwnerRecord { id, owner, .. }: &OwnerRecord) {
        if self.get(*id).is_none_or(|lease| lease.owner.is_some()) {
            return;
        }
        let known = self.by_owner.get(owner).map(|(_, known)| known.clone());
        let (shared, count) = known.unwrap_or_else(|| (Arc::clone(owner), 0));
        self.by_owner.insert(((*shared).clone(), (Arc::clone(&shared), count + 1)));
        self.by_id.update(id, |(_, lease)| Arc::make_mut(lease).owner = Some(shared));
        self.charged += u64::from(owner.is_charged);
        self.owner_bytes += owner_bytes(owner) as u64;
    }

    fn release(&mut self, owner: Option<&LeaseOwner>) {
        let Some(owner) = owner else { return };
        self.by_owner.update(owner, |(_, (_, count))| *count -= 1);
        if self.count_of(owner) == 0 {
            self.by_owner.remove(owner);
        }
        self.charged -= u64::from(owner.is_charged);
        self.owner_bytes -= owner_bytes(owner) as u64;
    }

    pub(super) fn count_of(&self, owner: &LeaseOwner) -> u64 {
        self.by_owner.get(owner).map_or(0, |(_, (_, count))| *count)
    }

    /// How many count against the tenants' limits.
    pub(super) fn charged(&self) -> u64 {
        self.charged
    }

    /// Bytes that the records of their owners take.
    pub(super) fn owner_bytes(&self) -> u64 {
        self.owner_bytes
    }

    /// Follows a change of a key. A lease that ended since the row was made is no longer here, and is passed over.
    pub(super) fn follow(&mut self, row: &Row, replaced: Option<&Row>) {
        let before = replaced.map_or(LeaseId::NONE, Row::lease);
        if before != LeaseId(0) && before != row.lease() {
            self.by_id.update(&before, |(_, lease)| Arc::make_mut(lease).keys.remove(row.key()));
        }
        if row.lease() != LeaseId(0) {
            self.by_id.update(&row.lease(), |(_, lease)| Arc::make_mut(lease).keys.insert(row.clone()));
        }
    }

    /// Bytes that their records take.
    pub(super) fn bytes(&self) -> u64 {
        (self.by_id.sum() * LEASE_BYTES) as u64
    }

    /// Sum of their records' digests.
    pub(super) fn digest(&self) -> u64 {
        self.digest
    }
}

#[cfg(test)]
mod tests;
