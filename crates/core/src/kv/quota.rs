//! Keeps the state within its quota. This is decided while entries are applied, so all replicas decide the same.

use kuberaft_types::{FeatureLevel, LogIndex, Revision};

use super::footprint::{FOOTPRINT_LEVEL, LEASE_BYTES};
use super::values::LARGE_VALUE_BYTES;
use super::{QuotaRecord, Row, StateRecord, Store, View};

/// From this level on, a second quota bounds what stays in memory.
pub const MEMORY_QUOTA_LEVEL: FeatureLevel = FeatureLevel(7);
/// What that quota counts for a large value below [`FOOTPRINT_LEVEL`].
const STUB_BYTES: usize = 128;

/// What it counts there for a row whose record has `bytes`.
pub(super) fn resident_bytes(row: &Row, bytes: usize) -> usize {
    if bytes >= LARGE_VALUE_BYTES && row.value_len() >= LARGE_VALUE_BYTES {
        bytes - row.value_len() + STUB_BYTES
    } else {
        bytes
    }
}

impl View {
    /// What the memory quota counts, without history.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        if self.level >= FOOTPRINT_LEVEL { self.footprint() } else { self.resident_bytes() }
    }

    /// The leases' part of that.
    #[must_use]
    pub fn lease_memory_bytes(&self) -> u64 {
        if self.level >= FOOTPRINT_LEVEL { self.lease_count() * LEASE_BYTES } else { self.leases.bytes() }
    }

    fn history_memory_bytes(&self) -> u64 {
        if self.level >= FOOTPRINT_LEVEL {
            self.history_footprint()
        } else {
            self.history_rows().resident_bytes
        }
    }

    /// What the memory quota will count once the upgrade is finalized, if it still counts less.
    #[must_use]
    pub fn coming_memory_bytes(&self) -> Option<u64> {
        (self.level < FOOTPRINT_LEVEL).then(|| self.footprint())
    }

    /// Whether a follower must pause, since it cannot compact by itself. A source with the same quotas holds a tenth more than they.
    #[must_use]
    pub fn has_outgrown_quota(&self) -> bool {
        let exceeds = |quota: Option<QuotaRecord>, bytes: u64| {
            quota.is_some_and(|quota| bytes - bytes / 6 > quota.bytes)
        };
        exceeds(self.quota(), self.live_bytes() + self.history_bytes())
            || exceeds(self.memory_quota(), self.memory_bytes() + self.history_memory_bytes())
    }

    /// Returns whether the state can grow by `bytes` before a quota has it compact its history.
    #[must_use]
    pub fn keeps_history(&self, bytes: u64) -> bool {
        let fits =
            |quota: Option<QuotaRecord>, used: u64| quota.is_none_or(|quota| used + bytes <= quota.bytes);
        fits(self.quota(), self.live_bytes() + self.history_bytes())
            && fits(self.memory_quota(), self.memory_bytes() + self.history_memory_bytes())
    }
}

impl Store {
    /// Whether nothing can be added until keys are deleted, or until an administrator clears an alarm.
    pub(super) fn is_full(&self) -> bool {
        self.is_over_quota() || self.is_over_memory_quota() || !self.access().alarms().is_empty()
    }

    fn is_over_quota(&self) -> bool {
        self.quota().is_some_and(|quota| quota.is_exceeded)
    }

    fn is_over_memory_quota(&self) -> bool {
        self.memory_quota().is_some_and(|quota| quota.is_exceeded)
    }

    pub(super) fn set_memory_quota(&mut self, index: LogIndex, bytes: u64, changes: &mut Vec<StateRecord>) {
        self.change_memory_quota(
            QuotaRecord { index, bytes: bytes.max(1), is_exceeded: self.is_over_memory_quota() },
            changes,
        );
        self.keep_quota(index, changes);
    }

    fn change_memory_quota(&mut self, quota: QuotaRecord, changes: &mut Vec<StateRecord>) {
        self.now.memory_quota = Some(quota);
        changes.push(StateRecord::MemoryQuota(quota));
    }

    /// Sets the quota. [`Store::keep_quota`] must follow.
    pub(super) fn set_quota(&mut self, index: LogIndex, bytes: u64, changes: &mut Vec<StateRecord>) {
        self.change_quota(QuotaRecord { index, bytes, is_exceeded: self.is_over_quota() }, changes);
    }

    /// After each entry: forgets history early if it takes too much, and raises or clears the alarm.
    ///
    /// Only keys and leases raise it, never history. So clients that overwrite a few keys are never refused, and a
    /// deletion counts at once, although watchers still need the deleted rows. A tenth of the quota is always left to
    /// history: otherwise nobody could watch, or list keys page by page to delete them, while the store is full.
    pub(super) fn keep_quota(&mut self, index: LogIndex, changes: &mut Vec<StateRecord>) {
        if let Some(quota) = self.quota()
            && let Some(is_exceeded) = self.keep(quota, self.live_bytes(), View::history_bytes, changes)
        {
            self.change_quota(QuotaRecord { index, is_exceeded, ..quota }, changes);
        }
        if let Some(quota) = self.memory_quota()
            && let Some(is_exceeded) =
                self.keep(quota, self.memory_bytes(), View::history_memory_bytes, changes)
        {
            self.change_memory_quota(QuotaRecord { index, is_exceeded, ..quota }, changes);
        }
    }

    /// Returns the new state of the quota's alarm, if it changes.
    fn keep(
        &mut self,
        quota: QuotaRecord,
        live_bytes: u64,
        history_bytes: impl Fn(&View) -> u64,
        changes: &mut Vec<StateRecord>,
    ) -> Option<bool> {
        let compacted = self.compact_revision();
        let tenth = quota.bytes / 10;
        let history_bytes_max = quota.bytes.saturating_sub(live_bytes).max(tenth);
        while history_bytes(self) > history_bytes_max
            && self.compact_revision() < self.revision()
            && !self.access().follow().is_passive()
        {
            // Half of the revisions at a time. Otherwise each write would be a compaction from now on.
            let (first, last) = (self.compact_revision().0, self.revision().0);
            self.now.compact(Revision(first + (last - first).div_ceil(2)));
        }
        if self.compact_revision() > compacted {
            changes.push(StateRecord::Compaction(self.compact_revision()));
        }
        // A follower copies many revisions in one entry, so it can miss the low usage that cleared its source's alarm.
        // It has no writers that a margin would keep from flapping.
        let has_margin = self.level < FOOTPRINT_LEVEL || self.access().follow().following().is_none();
        let is_exceeded = if quota.is_exceeded && has_margin {
            live_bytes >= quota.bytes - tenth
        } else {
            live_bytes > quota.bytes
        };
        (is_exceeded != quota.is_exceeded).then_some(is_exceeded)
    }

    fn change_quota(&mut self, quota: QuotaRecord, changes: &mut Vec<StateRecord>) {
        self.now.quota = Some(quota);
        changes.push(StateRecord::Quota(quota));
    }
}

#[cfg(test)]
mod tests;
