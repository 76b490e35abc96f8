//! The applied state, and how it is made of records.

use std::ops::Deref;

use kuberaft_types::{FeatureLevel, Revision, RowRevision, StateDigest, Term};

use super::digest::DIGEST_SCHEME;
use super::{Command, StateRecord, StoreRules, View};

/// The applied state.
#[derive(Debug)]
pub struct Store {
    pub(super) now: View,
    /// Revision of the last row that was restored.
    restored: RowRevision,
}

impl Default for Store {
    /// A store that nothing was written to.
    fn default() -> Self {
        Self::at(Revision::EMPTY_STORE)
    }
}

impl Store {
    /// A store at `revision`, without keys. Its records are to be restored next.
    #[must_use]
    pub fn at(revision: Revision) -> Self {
        Self::of(View::at(revision))
    }

    pub(super) fn of(now: View) -> Self {
        Self { now, restored: RowRevision::default() }
    }

    /// A store to try changes of `view` on.
    #[must_use]
    pub fn copy_of(view: &View) -> Self {
        Self::of(view.clone())
    }

    /// The same store with these rules.
    #[must_use]
    pub fn with_rules(mut self, rules: StoreRules) -> Self {
        self.now.set_rules(rules);
        self
    }

    /// Whether a command does nothing in an entry of this term.
    #[must_use]
    pub fn ignores(&self, command: &Command, entry_term: Term) -> bool {
        self.rules().ignores(command.is_void(entry_term, self.level))
    }

    /// Takes the place of this store with its rules, and returns it.
    #[must_use = "freeing the old one takes time: not while others wait"]
    pub fn replace(&mut self, new: Self) -> Self {
        let new = new.with_rules(self.rules());
        std::mem::replace(self, new)
    }

    /// Takes a record of a checkpoint or a snapshot: rows in rising order of revision, outcomes in rising order of
    /// index. A lease comes before the rows that name it, and a compaction after rows up to its revision or before all.
    ///
    /// # Panics
    /// Records that do not rise, or a row above the store's revision.
    pub fn load(&mut self, record: StateRecord) {
        match record {
            StateRecord::Row(row) => {
                let (at, last, revision) = (row.revision(), self.restored, self.revision());
                assert!(at > last, "row of revision {at} after {last}");
                assert!(at.main <= revision, "row of revision {at} at {revision}");
                self.restored = at;
                let change = self.now.change(row.clone().key(), |_| row);
                self.now.remember(change);
            }
            StateRecord::Deletions(rows) => rows.into_iter().for_each(|row| self.load(StateRecord::Row(row))),
            StateRecord::Compaction(revision) => {
                // A checkpoint may have one again that a snapshot came with.
                if revision > self.compact_revision() {
                    self.now.compact(revision);
                    while self.now.sweep() {}
                }
            }
            StateRecord::Quota(quota) => self.now.quota = Some(quota),
            StateRecord::MemoryQuota(quota) => self.now.memory_quota = Some(quota),
            StateRecord::Lease(lease) => self.now.leases.change(lease),
            StateRecord::Owner(record) => self.now.leases.set_owner(&record),
            StateRecord::Eviction(index) => self.now.outcomes.remove(index),
            StateRecord::Time(mark) => self.now.times.push(mark),
            StateRecord::Access(record) => self.restore_access(record),
            StateRecord::AccessDelta(delta) => self.restore_delta(&delta),
            StateRecord::Outcome(outcome) => self.now.outcomes.add(outcome),
        }
    }

    /// Takes the cluster's feature level, so that [`View::memory_bytes`] is right before the next command.
    pub fn set_level(&mut self, level: FeatureLevel) {
        self.now.level = level;
    }

    /// Frees some memory of what a compaction made the store forget: some microseconds of work. False if there is no more
    /// to do. What can be read does not depend on it.
    pub fn sweep(&mut self) -> bool {
        self.now.sweep()
    }

    /// The state as it is now, unaffected by later writes. Costs the same for any number of keys.
    #[must_use]
    pub fn view(&self) -> View {
        self.now.clone()
    }

    /// Returns an equal store that is changed independently. Costs as little as [`Store::view`].
    #[must_use]
    pub fn fork(&self) -> Self {
        Self { now: self.view(), restored: self.restored }
    }

    /// [`View::hash`], to be compared with other replicas'.
    #[must_use]
    pub fn digest(&self) -> StateDigest {
        StateDigest { scheme: DIGEST_SCHEME, value: self.now.hash() }
    }
}

/// What can be read of a view can be read of the store.
impl Deref for Store {
    type Target = View;

    fn deref(&self) -> &View {
        &self.now
    }
}
