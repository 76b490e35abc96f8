//! Voids the old cluster's tokens while its state is written for the new one.

use crate::kv::access::ACCESS_LEVEL;
use crate::kv::internal::{AccessRecord, StateRecord, without_logins};
use crate::membership::Refounding;
use crate::storage::StorageError;
use crate::storage::internal::StagingArea;
use crate::types::{LogIndex, Revision};

/// A staging area that raises the auth revision of what passes through it.
pub(super) struct VoidingLogins<G> {
    pub(super) staging: G,
    first: Revision,
    /// A state from before the first user needs a record, too: old tokens would fit users that are added again. It precedes the
    /// outcomes, and the state's own record replaces it.
    needs_record: bool,
}

impl<G: StagingArea> VoidingLogins<G> {
    /// `first` is a reading of the clock that a new cluster's revisions begin at. It becomes the first auth revision.
    pub(super) fn new(staging: G, first: Revision, plan: &Refounding) -> Self {
        let needs_record =
            plan.configuration.feature_level >= ACCESS_LEVEL && plan.covered().index > LogIndex(0);
        Self { staging, first, needs_record }
    }

    fn write_access(&mut self, old: Option<&AccessRecord>) -> Result<(), StorageError> {
        self.needs_record = false;
        self.staging.write(&[StateRecord::Access(without_logins(old, self.first.0))])
    }
}

impl<G: StagingArea> StagingArea for VoidingLogins<G> {
    fn disk_bytes_max(record_bytes: u64) -> u64 {
        G::disk_bytes_max(record_bytes)
    }

    fn write(&mut self, records: &[StateRecord]) -> Result<(), StorageError> {
        for run in records.chunk_by(|a, b| std::mem::discriminant(a) == std::mem::discriminant(b)) {
            match run {
                [.., StateRecord::Access(old)] => {
                    self.write_access(Some(old))?;
                    continue;
                }
                [StateRecord::Outcome(first), ..] if first.index == LogIndex(1) => self.needs_record = false,
                [StateRecord::Outcome(_), ..] if self.needs_record => self.write_access(None)?,
                _ => {}
            }
            self.staging.write(run)?;
        }
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StorageError> {
        if self.needs_record {
            self.write_access(None)?;
        }
        self.staging.seal()
    }
}
