//! What the state takes in memory, as fixed costs.
//!
//! The memory quota counts by these figures, so they are the same on every member, whatever its allocator does, and changing one needs
//! a feature level. `api/footprint_tests` measures that none is too low.

use kuberaft_types::{FeatureLevel, LeaseId};

use super::values::LARGE_VALUE_BYTES;
use super::{Row, RowChange, StateRecord, View};

/// From this level on, the memory quota counts these costs. Below it, it counts the bytes of records.
pub const FOOTPRINT_LEVEL: FeatureLevel = FeatureLevel(12);

/// A row's count of references, digest, revision and length.
const ROW_BYTES: usize = 32;
/// The numbers in front of a deleted key, at most.
const DELETION_HEAD_BYTES: usize = 10;
/// A stub may end with the length of its frame, which differs among members.
const FRAME_LENGTH_BYTES: usize = 4;
/// Where a large value is, and its place in the queue of the cache.
const STUB_BYTES: u64 = 112;
/// A place in the history.
const CHANGE_BYTES: u64 = 22;
/// The time of a revision.
const TIME_BYTES: u64 = 24;
/// A place in a tree of keys, whose leaves are about two thirds full.
const INDEX_BYTES: u64 = 25;
/// The tree's inner nodes have a copy of one key in so many.
const KEYS_PER_LEAF: u64 = 16;
/// A lease with its places in two trees, its countdown, its last renewal, and the record that ends it.
pub(super) const LEASE_BYTES: u64 = 640;
pub(super) const USER_BYTES: u64 = 1_024;
/// For each role that a user holds.
pub(super) const MEMBERSHIP_BYTES: u64 = 160;
pub(super) const ROLE_BYTES: u64 = 640;
pub(super) const PERMISSION_BYTES: u64 = 448;
const TENANT_BYTES: u64 = 640;
/// How often the names, keys and hashes of access control are in memory: encoded, decoded, indexed, and while they change.
const ACCESS_COPIES: u64 = 8;

/// What stands in for the memory quota until a leader has set one.
const UNSET_QUOTA_BYTES: u64 = 256 << 20;
/// Even a small quota leaves room for the old state of a usual compaction.
const MARGIN_BYTES_MIN: u64 = 16 << 20;

/// Allocators have four sizes for each doubling.
fn allocation(bytes: usize) -> u64 {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(16)) as u64
}

fn index_bytes(key: &[u8]) -> u64 {
    INDEX_BYTES + key.len() as u64 / KEYS_PER_LEAF
}

impl Row {
    /// What it takes for as long as the store or anybody else has it. A large value is the cache's.
    #[must_use]
    pub fn footprint(&self) -> u64 {
        let (key, value_bytes) = (self.key(), self.value_len());
        let before_value = ROW_BYTES + self.head_bytes() + key.len();
        let own = if value_bytes >= LARGE_VALUE_BYTES {
            allocation(before_value + FRAME_LENGTH_BYTES) + STUB_BYTES
        } else {
            allocation(before_value + value_bytes)
        };
        let time = if self.revision().sub == 0 { TIME_BYTES } else { 0 };
        // A deletion keeps its key in the index until it is compacted.
        let index = if self.is_deletion() { index_bytes(key) } else { 0 };
        own + CHANGE_BYTES + time + index
    }

    /// What its key takes besides while this is its newest row: its places in the trees, and all that deleting it will need. A
    /// committed delete cannot be refused, and may be of all keys.
    pub(super) fn key_footprint(&self) -> u64 {
        if self.is_deletion() {
            return 0;
        }
        let (key, trees) = (self.key(), if self.lease() == LeaseId::NONE { 1 } else { 2 });
        let deletion = allocation(ROW_BYTES + DELETION_HEAD_BYTES + key.len()) + CHANGE_BYTES;
        // A large delete changes a copy of the index, and lists its rows.
        let while_deleting = index_bytes(key) + size_of::<u64>() as u64;
        trees * index_bytes(key) + deletion + while_deleting
    }
}

impl RowChange {
    /// What whoever has it keeps in memory.
    #[must_use]
    pub fn footprint(&self) -> u64 {
        self.row.footprint() + self.previous().map_or(0, Row::footprint)
    }
}

impl StateRecord {
    /// About what it has added to the state.
    #[must_use]
    pub fn footprint(&self) -> u64 {
        match self {
            Self::Row(row) => row.footprint(),
            Self::Deletions(rows) => rows.iter().map(Row::footprint).sum(),
            Self::Lease(_) => LEASE_BYTES,
            other => other.size_bytes() as u64,
        }
    }
}

impl View {
    /// What keys, leases and access control take, without history.
    #[must_use]
    pub fn footprint(&self) -> u64 {
        let live = self.live_rows();
        live.footprint + live.key_footprint + self.lease_count() * LEASE_BYTES + self.access_footprint()
    }

    /// What all rows take, which is what a backup keeps.
    #[must_use]
    pub fn rows_footprint(&self) -> u64 {
        self.live_rows().footprint + self.history_footprint()
    }

    /// What only the history keeps.
    pub(super) fn history_footprint(&self) -> u64 {
        self.history_rows().footprint
    }

    fn access_footprint(&self) -> u64 {
        let access = self.access();
        let items = access.users.footprint() + access.roles.footprint();
        items + access.quotas.len() as u64 * TENANT_BYTES + self.in_force.sums().bytes * ACCESS_COPIES
    }

    /// What the state and all old state may take together: half as much again as the memory quota.
    pub(super) fn all_states_bytes_max(&self) -> u64 {
        self.memory_quota_or_default().saturating_add(self.margin_bytes())
    }

    /// What slow clients may keep of rows that the state no longer has. They get the room that the state leaves, so that a
    /// watcher can still receive the deletion of a full store.
    #[must_use]
    pub fn old_state_bytes_max(&self) -> u64 {
        let left = self.all_states_bytes_max().saturating_sub(self.footprint() + self.history_footprint());
        // A state from before these costs can exceed its quota.
        left.max(self.margin_bytes() / 2)
    }

    fn margin_bytes(&self) -> u64 {
        (self.memory_quota_or_default() / 2).max(MARGIN_BYTES_MIN)
    }

    /// The memory quota, or its default until a leader has set one.
    #[must_use]
    pub fn memory_quota_or_default(&self) -> u64 {
        self.memory_quota().map_or(UNSET_QUOTA_BYTES, |quota| quota.bytes)
    }
}

#[cfg(test)]
mod tests;
