//! Keeps the state within its quota. This is decided while entries are applied, so all replicas decide the same.

use super::{QuotaRecord, StateRecord, Store};
use crate::types::{LogIndex, Revision};

impl Store {
    /// Whether nothing can be added until keys are deleted, or until an administrator clears an alarm.
    pub(super) fn is_full(&self) -> bool {
        self.is_over_quota() || !self.access().alarms().is_empty()
    }

    fn is_over_quota(&self) -> bool {
        self.quota().is_some_and(|quota| quota.is_exceeded)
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
        let Some(quota) = self.quota() else { return };
        let (live_bytes, compacted) = (self.live_bytes(), self.compact_revision());
        let tenth = quota.bytes / 10;
        let history_bytes_max = quota.bytes.saturating_sub(live_bytes).max(tenth);
        while self.history_bytes() > history_bytes_max && self.compact_revision() < self.revision() {
            // Half of the revisions at a time. Otherwise each write would be a compaction from now on.
            let (first, last) = (self.compact_revision().0, self.revision().0);
            self.now.compact(Revision(first + (last - first).div_ceil(2)));
        }
        if self.compact_revision() > compacted {
            changes.push(StateRecord::Compaction(self.compact_revision()));
        }
        let is_exceeded =
            if quota.is_exceeded { live_bytes >= quota.bytes - tenth } else { live_bytes > quota.bytes };
        if is_exceeded != quota.is_exceeded {
            self.change_quota(QuotaRecord { index, is_exceeded, ..quota }, changes);
        }
    }

    fn change_quota(&mut self, quota: QuotaRecord, changes: &mut Vec<StateRecord>) {
        self.now.quota = Some(quota);
        changes.push(StateRecord::Quota(quota));
    }
}

#[cfg(test)]
mod tests;
