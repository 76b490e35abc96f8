//! A revision of the source that is too large for one log entry, without the values that the follower has already.
//!
//! A put with `ignore_value` is a few bytes at the source, but its event has the whole value.

use std::mem;

use kuberaft_types::{FeatureLevel, Revision};

use super::{FollowChange, MirroredChange, MirroredRevision};
use crate::kv::{Row, View};

/// The feature level that an [`AbridgedRevision`] needs.
pub const ABRIDGED_LEVEL: FeatureLevel = FeatureLevel(8);

/// A revision in which some puts keep the value of their key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbridgedRevision {
    pub(in crate::kv) revision: MirroredRevision,
    /// The places of those puts among the changes, in rising order. Their values are empty.
    pub(in crate::kv) kept: Vec<u64>,
}

impl AbridgedRevision {
    /// Leaves out the values that the keys have in `before`, the state that `revision` follows.
    #[must_use]
    pub fn new(mut revision: MirroredRevision, before: &View) -> Self {
        let mut kept = Vec::new();
        for (place, change) in (0..).zip(&mut revision.changes) {
            if let MirroredChange::Put { key, value, .. } = change
                && before.get(key).is_some_and(|row| has_value(row, value))
            {
                mem::take(value);
                kept.push(place);
            }
        }
        Self { revision, kept }
    }

    /// Returns its number.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision.revision
    }

    /// Returns an upper bound for its encoding.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.revision.size_bytes() + size_of_val(&self.kept[..])
    }

    /// Puts the values back. It may wait for the disk, so call it within [`Store::loading`](crate::kv::Store::loading).
    pub(in crate::kv) fn completed(&self, before: &View) -> FollowChange {
        let mut revision = self.revision.clone();
        // Any other revision is skipped or refused, whatever its values.
        if revision.revision == before.revision().next() {
            for (place, change) in (0..).zip(&mut revision.changes) {
                if let MirroredChange::Put { key, value, .. } = change
                    && self.kept.binary_search(&place).is_ok()
                    && let Some(row) = before.get(key)
                {
                    *value = before.loaded(row).shared_value();
                }
            }
        }
        FollowChange::Mirror(vec![revision])
    }
}

/// Compares by the checksum and the digest, which a stub has too, so that no value is read from the disk.
fn has_value(row: &Row, value: &[u8]) -> bool {
    let same =
        || Row::put(row.revision(), row.key(), value, row.create_revision(), row.version(), row.lease());
    row.value_len() == value.len()
        && row.value_crc() == crc32c::crc32c(value)
        && row.digest() == same().digest()
}
